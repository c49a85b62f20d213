//! Section `traces`: where spans go, and which are recorded.

use aether_mesh::traces::Options;
use aether_node_frame::{
    settings::{Key, Section, SettingsError, Sources, key, values},
    typed,
};
use percent_encoding::percent_decode_str;
use reqwest::{
    Url,
    header::{HeaderMap, HeaderName, HeaderValue},
};
use serde::{Deserialize, Deserializer, Serialize, de::Error as _};

/// The path of OTLP's traces below a collector's base URL.
const PATH: &str = "/v1/traces";

/// Section `traces`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TracesSettings {
    endpoint: Option<String>,
    #[serde(deserialize_with = "ratio")]
    sample: f64,
    #[serde(serialize_with = "values::hidden")]
    headers: Option<String>,
    pub(super) service_name: String,
    #[serde(deserialize_with = "values::word")]
    remote_rate: u32,
    #[serde(deserialize_with = "values::word")]
    trust_visitors: bool,
}

impl Default for TracesSettings {
    fn default() -> Self {
        let options = Options::sampling(1.0);
        Self {
            endpoint: None,
            sample: options.ratio,
            headers: None,
            service_name: "aether".to_owned(),
            remote_rate: options.remote_rate,
            trust_visitors: options.trusts_visitors,
        }
    }
}

/// Deserializes a number from 0 to 1, also from its text form.
fn ratio<'de, D: Deserializer<'de>>(deserializer: D) -> Result<f64, D::Error> {
    let given = serde_json::Value::deserialize(deserializer)?;
    let written = given
        .as_str()
        .map(typed::decimal)
        .transpose()
        .map_err(|why| D::Error::custom(format!("{why}, from 0 to 1")))?;
    let number = written.or(given.as_f64());
    number.filter(|number| (0.0..=1.0).contains(number)).ok_or_else(|| {
        D::Error::custom(format!("{given}: expected a number from 0 to 1, such as 0.01"))
    })
}

impl TracesSettings {
    pub(super) const fn options(&self) -> Options {
        let mut options = Options::sampling(self.sample);
        options.remote_rate = self.remote_rate;
        options.trusts_visitors = self.trust_visitors;
        options
    }

    /// Returns the URL that spans are posted to, or `None` if traces are off.
    pub(super) fn url(&self) -> Result<Option<Url>, &'static str> {
        let Some(endpoint) = self.endpoint.as_ref().filter(|text| !text.is_empty()) else {
            return Ok(None);
        };
        let url = Url::parse(endpoint).ok().filter(|url| ["http", "https"].contains(&url.scheme()));
        let mut url = url.ok_or("expected a collector's URL, such as http://127.0.0.1:4318")?;
        // The URL is shown in logs, in findings and by `aether config`.
        if !url.username().is_empty() || url.password().is_some() || url.query().is_some() {
            return Err("expected no user, password or query: put credentials in traces.headers");
        }
        let path = url.path().trim_end_matches('/');
        let path = format!("{}{PATH}", path.strip_suffix(PATH).unwrap_or(path));
        url.set_path(&path);
        Ok(Some(url))
    }

    /// Parses the headers, which are written as in `OTEL_EXPORTER_OTLP_HEADERS`. The error shows
    /// none of them.
    pub(super) fn headers(&self) -> Result<HeaderMap, &'static str> {
        let parse = |pair: &str| {
            let (name, value) = pair.split_once('=')?;
            let value: Vec<u8> = percent_decode_str(value.trim()).collect();
            let mut value = HeaderValue::from_bytes(&value).ok()?;
            value.set_sensitive(true);
            Some((HeaderName::try_from(name.trim()).ok()?, value))
        };
        let pairs = self.headers.iter().flat_map(|text| text.split(','));
        let headers = pairs.filter(|pair| !pair.trim().is_empty()).map(parse);
        headers.collect::<Option<_>>().ok_or("expected NAME=VALUE pairs, separated by commas")
    }
}

impl Section for TracesSettings {
    const NAME: &str = "traces";
    const KEYS: &[Key] = &[
        key(
            "traces.endpoint",
            "URL of a collector that takes OTLP over HTTP. Default: none, and no span is recorded.",
            "\"http://127.0.0.1:4318\"",
        ),
        key(
            "traces.sample",
            "Fraction of the traces beginning at this node that are recorded. Default: 1.",
            "0.01",
        ),
        key(
            "traces.headers",
            "Headers for the collector, as NAME=VALUE pairs separated by commas. Default: none.",
            "\"authorization=Bearer long-and-random\"",
        ),
        key("traces.service_name", "The service.name of this node's spans.", "\"aether\""),
        key(
            "traces.remote_rate",
            "Maximum requests per second that are recorded because their sender asks for it.",
            "2000",
        ),
        key(
            "traces.trust_visitors",
            "Let the visitors of sites decide whether their requests are recorded.",
            "false",
        ),
    ];

    fn check(&self, sources: &Sources) -> Result<(), SettingsError> {
        self.url().map_err(|reason| sources.invalid("traces.endpoint", reason))?;
        self.headers().map_err(|reason| sources.invalid("traces.headers", reason))?;
        if self.service_name.is_empty() {
            return Err(sources.invalid("traces.service_name", "expected a name, such as aether"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(settings: serde_json::Value) -> TracesSettings {
        serde_json::from_value(settings).unwrap()
    }

    #[test]
    fn the_path_of_traces_is_added_once() {
        let url = |endpoint: &str| read(json!({ "endpoint": endpoint })).url();
        for endpoint in ["https://a/otlp", "https://a/otlp/", "https://a/otlp/v1/traces"] {
            assert_eq!(url(endpoint).unwrap().unwrap().as_str(), "https://a/otlp/v1/traces");
        }
        assert_eq!(url(""), Ok(None));
        for endpoint in ["localhost:4318", "grpc://a", "http://me:secret@a", "http://a?key=secret"]
        {
            assert!(url(endpoint).is_err(), "{endpoint}");
        }
    }

    #[test]
    fn headers_are_decoded_and_hidden() {
        let settings = read(json!({ "headers": "Authorization=Basic%20c2VjcmV0==, team = a," }));
        let headers = settings.headers().unwrap();
        assert_eq!(headers["authorization"], "Basic c2VjcmV0==");
        assert_eq!(headers["team"], "a");
        assert!(!json!(settings).to_string().contains("c2VjcmV0"));
        for text in ["secret", "a b=c", "a=b%0Ac"] {
            assert!(read(json!({ "headers": text })).headers().is_err(), "{text}");
        }
    }

    #[test]
    fn a_ratio_is_from_0_to_1() {
        assert_eq!(read(json!({ "sample": "0.25" })).options().ratio, 0.25);
        for sample in [json!(5), json!(-0.1), json!("NaN"), json!("1%")] {
            assert!(serde_json::from_value::<TracesSettings>(json!({ "sample": sample })).is_err());
        }
    }
}
