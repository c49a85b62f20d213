//! Selection among the stored variants of a URL (RFC 9111, section 4.1).

use http::{HeaderMap, HeaderName, HeaderValue, header};

use super::fields::members;

/// The request headers named by a response's `Vary`, normalized so that equivalent values compare
/// equal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selection(Vec<(HeaderName, Vec<u8>)>);

impl Selection {
    /// Builds the selection for a request and its response. Returns `None` if the response varies
    /// on something other than request headers.
    pub fn new(request: &HeaderMap, response: &HeaderMap) -> Option<Self> {
        let mut chosen = Vec::new();
        for name in members(response, &header::VARY) {
            if name == b"*" {
                return None;
            }
            let name = HeaderName::from_bytes(name).ok()?;
            let value = normalize(request, &name);
            chosen.push((name, value));
        }
        chosen.sort_by(|(a, _), (b, _)| a.as_str().cmp(b.as_str()));
        chosen.dedup();
        Some(Self(chosen))
    }

    /// Whether the response with this selection also matches `request`.
    pub fn fits(&self, request: &HeaderMap, response: &HeaderMap) -> bool {
        self.0.iter().all(|(name, value)| {
            normalize(request, name) == *value
                || name == header::ACCEPT_LANGUAGE && is_preferred(request, response)
        })
    }

    /// Iterates over the header names and their normalized values.
    pub fn iter(&self) -> impl Iterator<Item = (&HeaderName, &[u8])> {
        self.0.iter().map(|(name, value)| (name, &value[..]))
    }

    /// Returns the size in bytes.
    pub fn len(&self) -> usize {
        self.0.iter().map(|(name, value)| name.as_str().len() + value.len()).sum()
    }

    /// Whether the selection is empty, and so matches every request.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Rebuilds a selection from the output of [`Selection::iter`].
impl FromIterator<(HeaderName, Vec<u8>)> for Selection {
    fn from_iter<I: IntoIterator<Item = (HeaderName, Vec<u8>)>>(fields: I) -> Self {
        Self(fields.into_iter().collect())
    }
}

/// Adds `Accept-Encoding` to a response's `Vary`, unless it is already listed.
pub(crate) fn vary_on_encoding(fields: &mut HeaderMap) {
    if !members(fields, &header::VARY).any(|name| name.eq_ignore_ascii_case(b"accept-encoding")) {
        fields.append(header::VARY, HeaderValue::from_static("Accept-Encoding"));
    }
}

/// Normalizes a list header: strips whitespace, and sorts and lowercases preferences.
fn normalize(request: &HeaderMap, name: &HeaderName) -> Vec<u8> {
    if [header::ACCEPT_LANGUAGE, header::ACCEPT_ENCODING].contains(name) {
        let mut wanted = preferences(request, name);
        wanted.sort();
        return wanted
            .into_iter()
            .flat_map(|(weight, what)| {
                [what, vec![b';'], weight.to_string().into_bytes(), vec![b',']].concat()
            })
            .collect();
    }
    if !request.contains_key(name) {
        return Vec::new();
    }
    // Distinguish an empty header from an absent one.
    let listed: Vec<&[u8]> = members(request, name).collect();
    [b"=", &listed.join(&b',')[..]].concat()
}

/// Parses a list of preferences. Each weight is `1 - q` in thousandths, so lower is better (RFC
/// 9110, section 12.4.2).
pub(crate) fn preferences(request: &HeaderMap, name: &HeaderName) -> Vec<(u16, Vec<u8>)> {
    let read = |member: &[u8]| {
        let mut parts = member.split(|byte| *byte == b';').map(<[u8]>::trim_ascii);
        let what = parts.next().unwrap_or_default().to_ascii_lowercase();
        let weight = parts.find_map(|part| part.strip_prefix(b"q=").or(part.strip_prefix(b"Q=")));
        let weight = weight.and_then(|it| std::str::from_utf8(it).ok()?.parse::<f32>().ok());
        let weight = weight.filter(|it| (0.0..=1.0).contains(it)).unwrap_or(1.0);
        (1000 - (weight * 1000.0) as u16, what)
    };
    members(request, name).map(read).collect()
}

/// Whether the response is in the request's single most preferred language, so that no other
/// variant could match better.
fn is_preferred(request: &HeaderMap, response: &HeaderMap) -> bool {
    let mut languages = members(response, &header::CONTENT_LANGUAGE);
    let (Some(language), None) = (languages.next(), languages.next()) else { return false };
    let mut wanted = preferences(request, &header::ACCEPT_LANGUAGE);
    wanted.sort();
    match &wanted[..] {
        [] => false,
        [(most, what), others @ ..] => {
            *what == language.to_ascii_lowercase() && others.iter().all(|(weight, _)| weight > most)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::fields_of as fields;

    #[test]
    fn only_named_fields_count_and_space_does_not() {
        let vary = fields(&[("vary", "Foo, bar")]);
        let one = Selection::new(&fields(&[("foo", "1, 2"), ("x", "3")]), &vary).unwrap();
        let fits = |lines| one.fits(&fields(lines), &vary);
        assert!(fits(&[("foo", "1,2")]) && fits(&[("foo", " 1 ,  2 "), ("x", "4")]));
        assert!(!fits(&[("foo", "2,1")]) && !fits(&[("foo", "1, 2"), ("bar", "")]) && !fits(&[]));
        for all in ["*", "foo, *", ", *"] {
            assert_eq!(Selection::new(&fields(&[]), &fields(&[("vary", all)])), None);
        }
    }

    #[test]
    fn languages_are_compared_by_what_they_mean() {
        let vary = fields(&[("vary", "accept-language"), ("content-language", "de")]);
        let of = |wanted| fields(&[("accept-language", wanted)]);
        let one = Selection::new(&of("en, de;q=0.5"), &vary).unwrap();
        let fits = |wanted| one.fits(&of(wanted), &vary);
        assert!(fits("De;q=0.5 , EN"));
        assert!(fits("fr;q=0.5, de"), "it is in the language that is wanted most");
        assert!(!fits("fr, de") && !fits("en") && !fits("fr, de;q=0.5"));
    }
}
