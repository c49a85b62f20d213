//! The two text formats of metrics: choosing one, converting, and reading samples.

use axum::http::{HeaderMap, header};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    OpenMetrics,
    /// Prometheus' text format, version 0.0.4.
    Plain,
}

impl Format {
    /// Returns the format that a request prefers. That is OpenMetrics if it prefers neither.
    pub(super) fn asked_by(request: &HeaderMap) -> Self {
        let fields = request.get_all(header::ACCEPT).iter().filter_map(|field| field.to_str().ok());
        let accept = fields.collect::<Vec<_>>().join(",");
        let plain = weight(&accept, ["text/plain", "text/*", "*/*"]);
        let open = weight(&accept, ["application/openmetrics-text", "application/*", "*/*"]);
        if plain > open { Self::Plain } else { Self::OpenMetrics }
    }

    pub(super) const fn content_type(self) -> &'static str {
        match self {
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
            Self::Plain => "text/plain; version=0.0.4; charset=utf-8",
        }
    }

    /// Converts the registry's OpenMetrics to this format.
    pub(super) fn convert(self, open_metrics: String) -> String {
        match self {
            Self::OpenMetrics => open_metrics,
            Self::Plain => to_plain(&open_metrics),
        }
    }
}

/// Returns the weight that `Accept` gives to the first of `ranges` that it names (RFC 9110, section
/// 12.5.1). A scraper may name one type several times, with different versions.
fn weight(accept: &str, ranges: [&str; 3]) -> f32 {
    let of_entry = |entry: &str, range: &str| {
        let mut parts = entry.split(';').map(str::trim);
        parts.next().filter(|name| name.eq_ignore_ascii_case(range))?;
        let weight = parts.find_map(|part| part.strip_prefix("q=").or(part.strip_prefix("Q=")));
        weight.map_or(Some(1.0), |weight| weight.parse().ok())
    };
    let of_range =
        |range| accept.split(',').filter_map(|entry| of_entry(entry, range)).reduce(f32::max);
    ranges.into_iter().find_map(of_range).unwrap_or(0.0)
}

/// The formats differ only in their comments, as no metric has exemplars or timestamps: the plain
/// one names a family as its samples are named, has fewer types, and has no units and no last line.
fn to_plain(open_metrics: &str) -> String {
    let mut plain = String::with_capacity(open_metrics.len());
    let mut help = "";
    for line in open_metrics.split_inclusive('\n') {
        let Some(comment) = line.strip_prefix("# ") else {
            plain += line;
            continue;
        };
        match comment.trim_end().splitn(3, ' ').collect::<Vec<_>>()[..] {
            ["HELP", _, text] => help = text,
            ["TYPE", name, kind] => {
                let (suffix, kind) = match kind {
                    "counter" => ("_total", kind),
                    "info" => ("_info", "gauge"),
                    "gauge" | "histogram" => ("", kind),
                    _ => ("", "untyped"),
                };
                let help = std::mem::take(&mut help);
                plain += &format!("# HELP {name}{suffix} {help}\n# TYPE {name}{suffix} {kind}\n");
            }
            _ => {}
        }
    }
    plain
}

/// One line of either format.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample<'a> {
    pub(super) name: &'a str,
    /// The labels with their braces, or nothing.
    labels: &'a str,
    pub(super) value: f64,
}

impl<'a> Sample<'a> {
    /// Returns a label's value, in which escapes remain.
    pub(super) fn label(&self, wanted: &str) -> Option<&'a str> {
        let mut rest = self.labels;
        loop {
            let (name, value) = rest.get(1..)?.split_once("=\"")?;
            let mut is_escaped = false;
            let end = value.bytes().position(|byte| {
                let is_end = byte == b'"' && !is_escaped;
                is_escaped = byte == b'\\' && !is_escaped;
                is_end
            })?;
            if name == wanted {
                return Some(&value[..end]);
            }
            rest = &value[end + 1..];
        }
    }
}

/// Returns the samples whose names are wanted.
pub(super) fn samples(
    text: &str,
    is_wanted: impl Fn(&str) -> bool,
) -> impl Iterator<Item = Sample<'_>> {
    text.lines().filter(|line| !line.starts_with('#')).filter_map(move |line| {
        let (name, rest) = line.split_at(line.bytes().position(|byte| b"{ ".contains(&byte))?);
        let (labels, value) = is_wanted(name).then_some(rest)?.rsplit_once(' ')?;
        Some(Sample { name, labels, value: value.parse().ok()? })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_plain_format_is_sent_only_when_preferred() {
        let asked = |accept: &str| {
            Format::asked_by(&HeaderMap::from_iter([(header::ACCEPT, accept.parse().unwrap())]))
        };
        assert_eq!(Format::asked_by(&HeaderMap::new()), Format::OpenMetrics);
        for accept in [
            "*/*",
            "application/json",
            "application/json, text/plain, */*",
            "text/plain;q=0",
            "text/plain;q=high",
            "application/openmetrics-text;version=0.0.1;q=0.3,text/plain;version=0.0.4;q=0.5,\
             application/openmetrics-text;version=1.0.0,*/*;q=0.1",
        ] {
            assert_eq!(asked(accept), Format::OpenMetrics, "{accept}");
        }
        for accept in [
            "Text/Plain",
            "text/*",
            "text/plain;version=0.0.4;q=1,*/*;q=0.1",
            "application/openmetrics-text; q=0, */*",
        ] {
            assert_eq!(asked(accept), Format::Plain, "{accept}");
        }
    }

    #[test]
    fn plain_families_are_named_as_their_samples() {
        let open = "# HELP a_bytes Sent so far.\n# TYPE a_bytes counter\n# UNIT a_bytes bytes\n\
                    a_bytes_total{x=\"# EOF\"} 1\n# HELP b Build.\n# TYPE b info\nb_info 1\n\
                    # EOF\n";
        let plain = "# HELP a_bytes_total Sent so far.\n# TYPE a_bytes_total counter\n\
                     a_bytes_total{x=\"# EOF\"} 1\n# HELP b_info Build.\n# TYPE b_info gauge\n\
                     b_info 1\n";
        assert_eq!(to_plain(open), plain);
    }

    #[test]
    fn a_label_cannot_pose_as_another() {
        let text = r#"tasks{queue="é\",state=\"dead\"} 9 \\",state="ready"} 2.5"#;
        let sample = samples(text, |name| name == "tasks").next().unwrap();
        assert_eq!((sample.label("state"), sample.value), (Some("ready"), 2.5));
        assert_eq!(sample.label("ate"), None);
        assert_eq!(samples("up 1", |_| true).next().unwrap().label("state"), None);
    }
}
