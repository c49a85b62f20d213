//! Converting what earlier releases stored, once, at opening.
//!
//! Signed entries can't be converted. Their readers belong to the formats, and stay with those.

#[cfg(feature = "net")]
pub(crate) mod saved_tips;

use crate::log::proto::{
    entry::Authority,
    rows::{KeepingTable, Rows, Table, scan_prefix},
    store::{EntryStore, unpack_staged},
};

/// Converts the rows of a space. The replica's next commit stores the result.
pub(crate) fn convert_rows<R: Rows>(store: &mut EntryStore<R>) -> Result<(), R::Error> {
    // Before 0.1.2 there was no trash. Other authors' revoked entries had a table of their own, and
    // local ones were only staged.
    for value in take_rows(store.rows_mut(), &Table::Shelved.prefix())? {
        store.put_in_trash(&unpack_staged(&value), Authority::Genesis)?;
    }
    store.trash_own_staged()?;
    // 0.1.2 stored no credential of a revoked feed that it imported.
    for feed in store.trash().feeds().map(|(feed, _)| *feed).collect::<Vec<_>>() {
        store.save_trashed_credential(&feed)?;
    }
    // 0.1.2 noted the peers that ran earlier releases.
    take_rows(store.rows_mut(), &KeepingTable::PeerVersions.prefix()).map(drop)
}

/// Deletes the rows with a prefix, and returns their values.
fn take_rows<R: Rows>(rows: &mut R, prefix: &[u8]) -> Result<Vec<Vec<u8>>, R::Error> {
    let found = scan_prefix(&*rows, prefix).collect::<Result<Vec<_>, _>>()?;
    found.into_iter().map(|(key, value)| rows.delete(&key).map(|()| value)).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use aether_core::SecretKey;

    use super::*;
    use crate::log::proto::{
        entry::{Draft, Place},
        id::FeedId,
        space::{Genesis, Mode},
        time::Wall,
    };

    #[test]
    fn shelved_entries_move_to_the_trash_and_peer_versions_are_deleted() {
        let key = SecretKey::from_bytes([1; 32]);
        let genesis = Genesis::new(Mode::Open, [7; 16], "old", [key.public()]).unwrap();
        let feed = FeedId { author: key.public(), incarnation: 1 };
        let place = Place::first(genesis.space_id(), feed, Authority::Genesis);
        let entry = Draft::new().sign(&key, place, Wall::from_millis(1)).unwrap();
        let header = entry.header().encode();
        let len = u32::try_from(header.len()).unwrap().to_be_bytes();
        let shelved = (vec![28, 0], [&len[..], &header, entry.payload().as_bytes()].concat());
        let version = ([&[33, 1][..], &[2; 32]].concat(), vec![0; 8]);
        let Ok(mut store) = EntryStore::open(BTreeMap::from([shelved.clone(), version.clone()]));
        let Ok(()) = convert_rows(&mut store);
        assert_eq!(store.trashed(&feed), Ok(vec![entry.header().id()]));
        assert_eq!(store.credential(&feed), Ok(Some(header)));
        assert!(!store.rows().contains_key(&shelved.0) && !store.rows().contains_key(&version.0));
    }
}
