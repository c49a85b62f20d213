//! The cards of people that a private space holds beside its entries, so that even a keeper or a
//! reader can pass them on. The replica doesn't read a card. It is told which devices are lost.
//!
//! | first bytes | rest of the key | value |
//! |---|---|---|
//! | 43, 11 | person (32) | the number of lost devices (1), their keys (32 each), and the card |

use std::collections::BTreeMap;

use aether_core::PublicKey;

use super::SpaceLog;
use crate::log::proto::{
    rows::{Base, PrivateTable, scan_prefix},
    space::Role,
};

const CARDS: [u8; 2] = PrivateTable::Cards.prefix();
const WELL_FORMED: &str = "rows written by this store are well-formed";

/// Splits a row's value into the lost devices' keys and the card.
fn split(value: &[u8]) -> (&[u8], &[u8]) {
    let (count, rest) = value.split_first().expect(WELL_FORMED);
    rest.split_at(usize::from(*count) * PublicKey::LEN)
}

/// Returns each lost device with its person.
pub(super) fn read_lost<B: Base>(rows: &B) -> Result<BTreeMap<PublicKey, PublicKey>, B::Error> {
    let key = |bytes: &[u8]| PublicKey::from_bytes(*bytes.last_chunk().expect(WELL_FORMED));
    let mut lost = BTreeMap::new();
    for found in scan_prefix(rows, &CARDS) {
        let (row, value) = found?;
        lost.extend(split(&value).0.chunks(PublicKey::LEN).map(|device| (key(device), key(&row))));
    }
    Ok(lost)
}

impl<B: Base> SpaceLog<B> {
    pub(crate) fn is_lost(&self, device: &PublicKey) -> bool {
        self.lost.contains_key(device)
    }

    /// Whether a device's person owns the space, and has lost a device that is still an admin. That
    /// one can read all that is written, and only the person's words can expel it.
    pub(crate) fn has_lost_admin_beside(&self, device: &PublicKey) -> bool {
        self.lost.iter().any(|(lost, person)| {
            self.genesis.is_owner(person)
                && self.access.role_of(lost) == Some(Role::Admin)
                && self.access.grants(device).any(|grant| grant.person == Some(*person))
        })
    }
}

#[cfg(feature = "net")]
impl<B: Base> SpaceLog<B> {
    fn card_row(person: &PublicKey) -> Vec<u8> {
        [&CARDS[..], person.as_bytes()].concat()
    }

    pub(crate) fn card(&self, person: &PublicKey) -> Result<Option<Vec<u8>>, B::Error> {
        Ok(self.store.rows().get(&Self::card_row(person))?.map(|value| split(&value).1.to_vec()))
    }

    /// Stores a person's card in place of the last. Its lost devices are no longer served.
    pub(crate) fn put_card(
        &mut self,
        person: PublicKey,
        card: &[u8],
        lost: &[PublicKey],
    ) -> Result<(), B::Error> {
        use crate::log::proto::rows::Rows as _;
        let mut value = vec![u8::try_from(lost.len()).expect("a card has at most 255 nodes")];
        value.extend(lost.iter().flat_map(PublicKey::as_bytes).chain(card));
        self.lost.extend(lost.iter().map(|device| (*device, person)));
        self.has_new_readers = true;
        self.store.rows_mut().put(Self::card_row(&person), value)
    }
}
