//! Registry queries.

use aether_consensus::View;
use aether_core::PublicKey;

use super::{Entry, OFFENDERS, row};

/// A validator proven to have equivocated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Offender {
    pub(crate) key: PublicKey,
    /// The height of the block that recorded the offence.
    pub(crate) height: u64,
    pub(crate) epoch: u64,
    pub(crate) view: u64,
}

/// Returns the entry at a name.
pub(crate) fn entry(view: &View<'_>, name: &str) -> Option<Entry> {
    view.read(&row(name))
}

/// Returns the entries whose names have a prefix, in ascending byte order.
pub(crate) fn entries(view: &View<'_>, prefix: &str) -> impl Iterator<Item = (String, Entry)> {
    view.scan(&row(prefix)).into_iter().filter_map(|(key, value)| {
        let name = String::from_utf8(key[1..].to_vec()).ok()?;
        Some((name, ciborium::from_reader(&value[..]).ok()?))
    })
}

/// Returns the validators proven to have equivocated.
pub(crate) fn offenders(view: &View<'_>) -> Vec<Offender> {
    let liars = view.scan(&[OFFENDERS]).into_iter().filter_map(|(key, value)| {
        let key = PublicKey::from_bytes(key[1..].try_into().ok()?);
        let (height, epoch, view) = ciborium::from_reader(&value[..]).ok()?;
        Some(Offender { key, height, epoch, view })
    });
    liars.collect()
}
