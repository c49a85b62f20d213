//! Patterns, and the paths that they match.
//!
//! A path with `..` as a segment, however encoded, gets neither a rule's lifetime nor a rule's
//! origin.

use percent_encoding::percent_decode_str;

use crate::rules::addresses::normal;

/// Stands for any text in an example path. No pattern in normal form contains it.
const ANY: &str = "\0";

/// Returns the text matched by each `*` of a pattern, if the whole text matches.
pub(super) fn capture<'a>(pattern: &str, text: &'a str) -> Option<Vec<&'a str>> {
    let mut parts = pattern.split('*');
    let mut rest = text.strip_prefix(parts.next()?)?;
    let Some(last) = parts.next_back() else { return rest.is_empty().then(Vec::new) };
    rest = rest.strip_suffix(last)?;
    let mut captures = Vec::new();
    for part in parts {
        let (before, after) = rest.split_once(part)?;
        captures.push(before);
        rest = after;
    }
    captures.push(rest);
    Some(captures)
}

/// Whether the whole text matches a pattern in which `*` stands for any text.
pub(super) fn matches(pattern: &str, text: &str) -> bool {
    capture(pattern, text).is_some()
}

/// Decodes a text twice, as some servers do.
fn decode(text: &str) -> String {
    let once = percent_decode_str(text).decode_utf8_lossy();
    percent_decode_str(&once).decode_utf8_lossy().into_owned()
}

fn split_query(address: &str) -> (&str, Option<&str>) {
    address.split_once('?').map_or((address, None), |(path, query)| (path, Some(query)))
}

/// Whether a path has a segment that a server might interpret as `..`, in any encoding. The target
/// of such a path is unknown, so neither a rule's lifetime nor its origin applies.
pub(in crate::edge) fn leaves_its_folder(address: &str) -> bool {
    decode(split_query(address).0)
        .split(['/', '\\'])
        .any(|segment| segment.split(';').next().is_some_and(|name| name.trim() == ".."))
}

/// A path without the differences that some server ignores: encoding, case, the kind and number of
/// slashes, `.` segments, and dots and spaces at the end of a name.
pub(super) struct LoosePath {
    /// The names in the path, each after a slash, and a last slash if the path has one.
    path: String,
    query: Option<String>,
    /// Whether servers disagree on which names count, as they do for `..` and `;parameters`.
    is_ambiguous: bool,
}

impl LoosePath {
    pub(super) fn new(address: &str) -> Self {
        const ENDS: [char; 4] = [';', '?', '#', '\0'];
        let (path, query) = split_query(address);
        let decoded = decode(path).to_lowercase();
        let mut loose = Self {
            path: String::with_capacity(decoded.len() + 1),
            query: query.map(|query| decode(query).to_lowercase()),
            is_ambiguous: decoded.contains(ENDS),
        };
        let mut is_folder = false;
        for segment in decoded.split(['/', '\\']).flat_map(|segment| segment.split(ENDS)) {
            loose.is_ambiguous |= segment.trim() == "..";
            let name =
                segment.trim_end_matches(|letter: char| letter == '.' || letter.is_whitespace());
            is_folder = name.is_empty();
            if !is_folder {
                loose.path.extend(["/", name]);
            }
        }
        loose.path.extend(is_folder.then_some('/'));
        loose
    }
}

/// A prefix, or a whole path in which `*` stands for any text.
pub(super) struct Pattern {
    /// The pattern in normal form.
    text: String,
    is_prefix: bool,
    /// Patterns for a [`LoosePath`]: for the path itself, and for the paths below it, which servers
    /// hand to the same script.
    loose: [String; 2],
    loose_query: Option<String>,
}

impl Pattern {
    /// In a prefix, `*` is a literal character.
    pub(super) fn new(text: &str, is_prefix: bool) -> Self {
        let text = normal(text).into_owned();
        let (path, query) = split_query(&text);
        // The closing star keeps a prefix such as `/.` from losing its dot.
        let star = if is_prefix && query.is_none() { "*" } else { "" };
        let loose = LoosePath::new(&format!("{path}{star}")).path;
        let loose = if path.starts_with('*') { loose[1..].to_owned() } else { loose };
        let below = format!("{}/*", loose.trim_end_matches('/'));
        let loose_query = query.map(|query| decode(query).to_lowercase());
        Self { is_prefix, loose: [loose, below], loose_query, text }
    }

    /// Returns the number of characters that aren't wildcards.
    pub(super) fn fixed_len(&self) -> usize {
        self.text.bytes().filter(|byte| *byte != b'*').count()
    }

    /// Matches a normalized path and query. Only a prefix pattern can match part of the query.
    pub(super) fn capture<'a>(&self, address: &'a str) -> Option<Vec<&'a str>> {
        match self.is_prefix {
            true => address.strip_prefix(&self.text).map(|rest| vec![split_query(rest).0]),
            false => capture(&self.text, split_query(address).0),
        }
    }

    /// Whether some server might take a path for one that matches.
    pub(super) fn covers(&self, asked: &LoosePath) -> bool {
        let has_query =
            |start: &String| asked.query.as_ref().is_some_and(|all| all.starts_with(start));
        if !self.loose_query.as_ref().is_none_or(has_query) {
            return false;
        }
        if !asked.is_ambiguous {
            return self.loose.iter().any(|pattern| matches(pattern, &asked.path));
        }
        // Whichever names a server drops, it leaves the others in their order.
        let spread = format!("{}/*", self.loose[0].trim_end_matches('/').replace('/', "/*/"));
        matches(&spread, &format!("{}//", asked.path.replace('/', "//")))
    }

    /// Returns a matching path, with `filler` wherever the pattern allows any text.
    pub(super) fn example(&self, filler: &str) -> String {
        match self.is_prefix {
            true => format!("{}{filler}", self.text),
            false if self.text.starts_with('*') => format!("/{}", self.text.replace('*', filler)),
            false => self.text.replace('*', filler),
        }
    }

    /// Whether this pattern matches all that `other` does.
    pub(super) fn contains(&self, other: &Self) -> bool {
        self.capture(&other.example(ANY)).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pattern(text: &str) -> Pattern {
        Pattern::new(text, !text.contains('*'))
    }

    #[test]
    fn containment_agrees_with_the_paths_that_match() {
        let patterns =
            ["/", "/*", "*", "/a", "/a/", "/a/*", "/a/b", "*.b", "/a/*.b", "/*/b", "/a*b", "*a*"];
        let mut paths = vec!["/".to_owned()];
        for _ in 0..5 {
            let longer = paths
                .iter()
                .flat_map(|path| "ab/.x".chars().map(move |end| format!("{path}{end}")));
            paths = longer.chain(["/".to_owned()]).collect();
        }
        for (outer, inner) in
            patterns.iter().flat_map(|outer| patterns.map(|inner| (*outer, inner)))
        {
            let [around, within] = [outer, inner].map(pattern);
            let holds = paths
                .iter()
                .all(|path| within.capture(path).is_none() || around.capture(path).is_some());
            assert_eq!(around.contains(&within), holds, "{inner} in {outer}");
        }
        assert_eq!(capture("a*a", "a"), None);
    }

    #[test]
    fn a_loose_match_leaves_other_paths_alone() {
        for (text, path) in [
            ("/admin/", "/administration/"),
            ("/admin/", "/shop/admin/"),
            ("/admin/", "/administration;session=1"),
            ("/admin/", "/a/../b?admin/"),
            ("/.", "/index.html"),
            ("/.", "/"),
            ("*.php", "/a.phpx"),
            ("*.php", "/a?b.php"),
            ("/s?edit", "/s?view"),
            ("/s?edit", "/shop?edit"),
        ] {
            assert!(!pattern(text).covers(&LoosePath::new(path)), "{text} covers {path}");
        }
        for (text, path) in [
            ("/.", "//.env"),
            ("*.php", "/a.PHP/b"),
            ("*.php", "/a.php%00.png"),
            ("/s?edit", "/S/?%65dit=1"),
        ] {
            assert!(pattern(text).covers(&LoosePath::new(path)), "{text} misses {path}");
        }
    }
}
