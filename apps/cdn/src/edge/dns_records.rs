//! A site's fixed DNS records, as its edges store them. The name server checks and serves them.

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};

use super::Edge;

/// Key prefix of the rows that hold DNS records. The rest of the key identifies the record.
const DNS: &str = "dns ";

/// A DNS record that every name server of a site serves, such as an `MX` record for mail.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DnsRecord {
    /// The full name, in lower case and without a final dot. Its first label may be `*`.
    pub name: String,
    /// The type, such as `MX`.
    pub kind: String,
    /// The value as in a zone file, such as `10 mail.example.org.`.
    pub value: String,
    /// How many seconds resolvers may cache the record.
    pub ttl: u32,
}

#[cfg(feature = "dns")]
impl DnsRecord {
    /// Returns the key of the record's row. A long value would exceed the limit for keys.
    pub(crate) fn row(&self) -> String {
        let value = super::claims::short_hash(self.value.as_bytes());
        format!("{DNS}{} {} {value:016x}", self.name, self.kind)
    }
}

impl fmt::Display for DnsRecord {
    /// Writes a line of a zone file.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}. {} {} {}", self.name, self.ttl, self.kind, self.value)
    }
}

/// The records by their reversed name and their row, so that the names below one are adjacent.
#[derive(Default)]
pub(super) struct DnsRecords(BTreeMap<(String, String), DnsRecord>);

/// Turns `a.example.org` into `org.example.a.`.
fn reversed(name: &str) -> String {
    name.rsplit('.').flat_map(|label| [label, "."]).collect()
}

impl DnsRecords {
    pub(super) fn apply(&mut self, row: String, record: Option<DnsRecord>) {
        let name = row.strip_prefix(DNS).and_then(|rest| rest.split(' ').next());
        let key = (reversed(name.unwrap_or_default()), row);
        match record {
            Some(record) => self.0.insert(key, record),
            None => self.0.remove(&key),
        };
    }

    /// Returns the records of a name, and then those of the names below it.
    #[cfg(feature = "dns")]
    fn from(&self, name: &str) -> impl Iterator<Item = &DnsRecord> {
        let start = reversed(name);
        let later = self.0.range((start.clone(), String::new())..);
        later.take_while(move |((name, _), _)| name.starts_with(&start)).map(|(_, record)| record)
    }
}

impl Edge {
    /// Returns the site's fixed DNS records, as this edge knows them.
    pub fn dns_records(&self) -> Vec<DnsRecord> {
        self.state().dns.0.values().cloned().collect()
    }

    #[cfg(feature = "dns")]
    pub(crate) fn dns_records_of(&self, name: &str) -> Vec<DnsRecord> {
        self.state().dns.from(name).take_while(|record| record.name == name).cloned().collect()
    }

    /// Whether a name, or one below it, has a fixed record.
    #[cfg(feature = "dns")]
    pub(crate) fn has_dns_records_within(&self, name: &str) -> bool {
        self.state().dns.from(name).next().is_some()
    }

    /// Adds and removes records on all edges.
    #[cfg(feature = "dns")]
    pub(crate) async fn change_dns_records(
        &self,
        added: Option<DnsRecord>,
        removed: &[DnsRecord],
    ) -> Result<super::Receipt, super::EdgeError> {
        use super::state::Record;

        let removed = removed.iter().map(|record| (record.row(), Record::Dns(None)));
        let added = added.map(|record| (record.row(), Record::Dns(Some(record))));
        self.publish_settings(removed.chain(added).collect()).await
    }
}
