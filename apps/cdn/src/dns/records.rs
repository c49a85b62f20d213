//! Checking, adding and removing a site's fixed DNS records.

use hickory_proto::{
    rr::{Name, RData, Record, RecordType, rdata::TXT},
    serialize::binary::{BinDecodable as _, BinEncodable as _},
};

use crate::edge::{DnsRecord, Edge, EdgeError, Receipt};

/// Maximum number of fixed records per site.
const MAX_RECORDS: usize = 1000;
/// Maximum size of the values of one name and type, in bytes, so that an answer stays small.
const MAX_SET: usize = 16 << 10;
/// The longest string in a `TXT` record.
const MAX_STRING: usize = 255;
const MAX_TTL: u32 = 7 * 24 * 3600;

/// The types that can be added, each with an example of a value.
const KINDS: [(RecordType, &str); 10] = [
    (RecordType::A, "203.0.113.25"),
    (RecordType::AAAA, "2001:db8::25"),
    (RecordType::CAA, "0 issue letsencrypt.org"),
    (RecordType::CNAME, "other.example.net"),
    (RecordType::HTTPS, "1 . alpn=h2"),
    (RecordType::MX, "10 mail.example.org"),
    (RecordType::SRV, "0 1 993 mail.example.org"),
    (RecordType::SSHFP, "4 2 0123456789abcdef"),
    (RecordType::TLSA, "3 1 1 0123456789abcdef"),
    (RecordType::TXT, "v=spf1 mx -all"),
];

fn invalid(name: &str, reason: impl Into<String>) -> EdgeError {
    EdgeError::DnsRecord { name: name.to_owned(), reason: reason.into() }
}

impl DnsRecord {
    /// How many seconds resolvers may cache a record by default.
    pub const DEFAULT_TTL: u32 = 300;

    /// Checks a record, and brings it into its usual spelling. All names are full names, with or
    /// without the final dot. A `TXT` value that doesn't begin with a quote is taken literally,
    /// however long it is.
    ///
    /// ```
    /// let record = aether_cdn::DnsRecord::new("Example.org", "mx", "10 mail.example.org")?;
    /// assert_eq!(record.to_string(), "example.org. 300 MX 10 mail.example.org.");
    /// # Ok::<(), aether_cdn::EdgeError>(())
    /// ```
    ///
    /// # Errors
    /// Fails if the name or the value is invalid, or the type isn't supported.
    pub fn new(name: &str, kind: &str, value: &str) -> Result<Self, EdgeError> {
        let name = full_name(name)?;
        let (kind, example) = known_kind(&name, kind)?;
        let Some(value) = spell(kind, value.trim(), example) else {
            let reason =
                format!("invalid {kind} value {value:?}: expected one such as {example:?}");
            return Err(invalid(&name, reason));
        };
        Ok(Self { name, kind: kind.to_string(), value, ttl: Self::DEFAULT_TTL })
    }

    /// Whether the record says where its name leads.
    pub(super) fn is_address(&self) -> bool {
        ["A", "AAAA", "CNAME"].contains(&self.kind.as_str())
    }

    /// Returns the record's data, unless a later release has stored one that this can't read.
    pub(super) fn data(&self) -> Option<RData> {
        RData::try_from_str(self.kind.parse().ok()?, &self.value).ok()
    }
}

fn full_name(text: &str) -> Result<String, EdgeError> {
    let name = text.trim().trim_end_matches('.').to_ascii_lowercase();
    let is_letter = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    let is_label = |label: &str| !label.is_empty() && label.bytes().all(is_letter);
    let labels = name.strip_prefix("*.").unwrap_or(&name);
    if labels.contains('.') && labels.split('.').all(is_label) && Name::from_ascii(&name).is_ok() {
        return Ok(name);
    }
    let reason = "expected a full name such as mail.example.org, in Punycode if it isn't ASCII";
    Err(invalid(text, reason))
}

fn known_kind(name: &str, text: &str) -> Result<(RecordType, &'static str), EdgeError> {
    let is_meant = |(kind, _): &(RecordType, _)| kind.to_string().eq_ignore_ascii_case(text.trim());
    KINDS.into_iter().find(is_meant).ok_or_else(|| {
        let known = KINDS.map(|(kind, _)| kind.to_string()).join(", ");
        invalid(name, format!("unsupported type {text:?}: expected one of {known}"))
    })
}

/// Returns the one spelling of a value that is stored, so that equal records are found equal.
fn spell(kind: RecordType, value: &str, example: &str) -> Option<String> {
    let words = |text: &str| text.split_whitespace().count();
    let data = match kind {
        _ if value.is_empty() || value.len() > MAX_SET || value.contains(char::is_control) => None,
        RecordType::TXT if !value.starts_with('"') => {
            Some(RData::TXT(TXT::new(vec![value.into()])))
        }
        RecordType::TXT | RecordType::CAA | RecordType::HTTPS => {
            RData::try_from_str(kind, value).ok()
        }
        // A single label would be taken for a top-level domain.
        RecordType::CNAME | RecordType::MX | RecordType::SRV if !value.contains('.') => None,
        // The parser would ignore further words.
        _ if words(value) != words(example) => None,
        _ => RData::try_from_str(kind, value).ok(),
    }?;
    if let RData::TXT(text) = &data {
        return quote(text);
    }
    // Names are absolute after a trip through the wire format.
    let bytes = Record::from_rdata(Name::root(), 0, data).to_bytes().ok()?;
    let data = Record::<RData>::from_bytes(&bytes).ok()?.data;
    let spelling = data.to_string();
    (RData::try_from_str(kind, &spelling).ok()? == data).then_some(spelling)
}

/// Writes the strings of a `TXT` record as in a zone file, and splits those that are too long.
fn quote(text: &TXT) -> Option<String> {
    let mut strings = Vec::new();
    for string in &text.txt_data {
        let mut rest = str::from_utf8(string).ok()?;
        loop {
            let end = (0..=MAX_STRING).rev().find(|end| rest.is_char_boundary(*end))?;
            let escaped = rest[..end].replace('\\', "\\\\").replace('"', "\\\"");
            strings.push(format!("\"{escaped}\""));
            rest = &rest[end..];
            if rest.is_empty() {
                break;
            }
        }
    }
    Some(strings.join(" "))
}

/// Whether `name` is `zone`, or lies below it.
pub(super) fn is_within(name: &str, zone: &str) -> bool {
    name.strip_suffix(zone).is_some_and(|front| front.is_empty() || front.ends_with('.'))
}

/// Returns why a record would never be served, or would hide others.
fn conflict(record: &DnsRecord, known: &[DnsRecord], steered: &[String]) -> Option<String> {
    let mut zones: Vec<&str> = steered.iter().map(|name| name.trim_start_matches("*.")).collect();
    zones.dedup();
    let others: Vec<_> = known.iter().filter(|other| other.row() != record.row()).collect();
    let of_name = || others.iter().filter(|other| other.name == record.name);
    let of_kind = of_name().filter(|other| other.kind == record.kind);
    let size = of_kind.map(|other| other.value.len()).sum::<usize>() + record.value.len();
    let beside_alias = of_name().find(|other| other.kind == "CNAME" || record.kind == "CNAME");
    if !zones.is_empty() && !zones.iter().any(|zone| is_within(&record.name, zone)) {
        let zones = zones.join(", ");
        Some(format!(
            "the site answers only for {zones} and the names below: choose the name's own site"
        ))
    } else if record.is_address() && steered.contains(&record.name) {
        Some("this name leads to the site's edges, so it has no fixed address or CNAME".to_owned())
    } else if let Some(other) = beside_alias {
        Some(format!("a CNAME must be its name's only record: remove the {} first", other.kind))
    } else if !(1..=MAX_TTL).contains(&record.ttl) {
        Some(format!("the TTL is {} seconds: expected 1 to {MAX_TTL}", record.ttl))
    } else if size > MAX_SET {
        Some(format!("its {} records would have {size} bytes, the limit is {MAX_SET}", record.kind))
    } else if others.len() >= MAX_RECORDS {
        Some(format!("the site has reached the limit of {MAX_RECORDS} records: remove some"))
    } else {
        None
    }
}

impl Edge {
    /// Adds a fixed record to the site's DNS, or changes its TTL. The edges that the receipt counts
    /// serve it when this returns, and the others once they receive it.
    ///
    /// # Errors
    /// Fails if the record is invalid, lies outside the site's names, or conflicts with another, or
    /// if this node may not write to the space.
    pub async fn add_dns_record(&self, record: DnsRecord) -> Result<Receipt, EdgeError> {
        let checked = DnsRecord::new(&record.name, &record.kind, &record.value)?;
        let record = DnsRecord { ttl: record.ttl, ..checked };
        if let Some(reason) = conflict(&record, &self.dns_records(), &self.names()) {
            return Err(invalid(&record.name, reason));
        }
        self.change_dns_records(Some(record), &[]).await
    }

    /// Removes a name's fixed records of one type, or only the one with this value.
    ///
    /// # Errors
    /// Fails if there is no such record, or this node may not write to the space.
    pub async fn remove_dns_records(
        &self,
        name: &str,
        kind: &str,
        value: Option<&str>,
    ) -> Result<Receipt, EdgeError> {
        let name = full_name(name)?;
        let kind = known_kind(&name, kind)?.0.to_string();
        let meant = value.map(|value| DnsRecord::new(&name, &kind, value)).transpose()?;
        let mut records = self.dns_records_of(&name);
        records.retain(|record| record.kind == kind);
        records.retain(|record| meant.as_ref().is_none_or(|meant| meant.value == record.value));
        if records.is_empty() {
            return Err(invalid(&name, format!("the site has no such {kind} record")));
        }
        self.change_dns_records(None, &records).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_example_has_one_spelling_and_can_be_served() {
        for (kind, example) in KINDS {
            let record = DnsRecord::new("A.Example.", &kind.to_string().to_lowercase(), example);
            let record = record.unwrap();
            assert_eq!(record.data().unwrap().record_type(), kind);
            assert_eq!(DnsRecord::new(&record.name, &record.kind, &record.value).unwrap(), record);
        }
    }

    #[test]
    fn text_stays_text() {
        let key = format!("v=DKIM1; k=rsa; (é) \\ \"q\" @ $ORIGIN p={}", "é".repeat(300));
        for text in ["v=DMARC1; p=none", "a  b", &key] {
            let record = DnsRecord::new("s._domainkey.a.example", "TXT", text).unwrap();
            let Some(RData::TXT(served)) = record.data() else { panic!("{record}") };
            assert!(served.txt_data.iter().all(|string| string.len() <= MAX_STRING));
            assert_eq!(served.txt_data.concat(), text.as_bytes());
        }
        let quoted = DnsRecord::new("a.example", "TXT", "\"a; b\"  \"c\"").unwrap();
        assert_eq!(quoted.value, "\"a; b\" \"c\"");
    }

    #[test]
    fn typos_are_refused() {
        for (name, kind, value) in [
            ("@", "MX", "10 mail.a.example"),
            ("mail", "A", "192.0.2.1"),
            ("a..example", "A", "192.0.2.1"),
            ("a.*.example", "A", "192.0.2.1"),
            ("bücher.example", "A", "192.0.2.1"),
            ("a.example", "MX", "mail.a.example"),
            ("a.example", "MX", "10 mail.a.example 20 other.a.example"),
            ("a.example", "MX", "10 mail"),
            ("a.example", "A", "2001:db8::1"),
            ("a.example", "CNAME", "https://b.example/"),
            ("a.example", "TXT", "\"open"),
            ("a.example", "TXT", "a\nb"),
            ("a.example", "TXT", " "),
            ("a.example", "NS", "ns.a.example"),
        ] {
            assert!(DnsRecord::new(name, kind, value).is_err(), "{name} {kind} {value}");
        }
    }

    #[test]
    fn records_that_would_not_be_served_are_refused() {
        let record = |name, kind, value| DnsRecord::new(name, kind, value).unwrap();
        let known =
            [record("m.a.example", "A", "192.0.2.1"), record("c.a.example", "CNAME", "b.example")];
        let steered = ["a.example".to_owned(), "*.w.example".to_owned()];
        for (name, kind, value, is_fine) in [
            ("a.example", "MX", "10 m.a.example", true),
            ("x.w.example", "A", "192.0.2.1", true),
            ("c.a.example", "CNAME", "b.example.", true),
            ("c.a.example", "CNAME", "d.example", false),
            ("c.a.example", "TXT", "a", false),
            ("m.a.example", "CNAME", "b.example", false),
            ("a.example", "A", "192.0.2.1", false),
            ("*.w.example", "CNAME", "b.example", false),
            ("nota.example", "TXT", "a", false),
        ] {
            let conflict = conflict(&record(name, kind, value), &known, &steered);
            assert_eq!(conflict.is_none(), is_fine, "{name} {kind} {value}: {conflict:?}");
        }
    }
}
