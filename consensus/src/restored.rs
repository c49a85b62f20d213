//! Preparing a store that was restored from a backup, so that its node takes back no promise.
//!
//! Peers detect a restored copy only if they have heard from the node since the copy was made: a
//! Raft member votes until it meets such a peer, and a validator passes if its incarnation wasn't
//! renewed in between. A restore knows what it is, and needn't depend on either.

use std::error::Error;

use aether_store::{Batch, Durability, Store};

use crate::{raft, simplex::proto::record::Record, storage::is_vote_log};

/// What became of the other members since the backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Restored {
    /// They may have gone on, and may have votes of this node that the backup lacks.
    Member,
    /// Every one is restored too, or gone for good, so that no later vote exists anywhere.
    /// Otherwise this can fork a group.
    WholeMesh,
}

/// Prepares a restored store, before a node first opens it.
///
/// Each Raft replica gets a new incarnation: it keeps its data, but has no vote until a leader
/// promotes it or the group is recovered. Each validator forgets its incarnation, so that it only
/// follows until the others admit it, and then abstains as after the loss of its log. With
/// [`Restored::WholeMesh`] it also forgets theirs, and votes once it has the blocks of all of them.
///
/// # Errors
/// The store can't be read or written.
pub fn mark_restored(store: &Store, how: Restored) -> Result<(), Box<dyn Error + Send + Sync>> {
    let mut batch = Batch::new();
    raft::reincarnate_all(store, &mut batch)?;
    store.commit(batch, Durability::Synced).wait()?;
    for name in store.logs()?.iter().filter(|name| is_vote_log(name)) {
        let mut opened = store.log_apart(name)?;
        opened.records.retain(|record| match record.first() {
            Some(&Record::LIFE) => false,
            Some(&Record::KNOWN) => how == Restored::Member,
            _ => true,
        });
        opened.records.push(Record::restored(how == Restored::WholeMesh).encode());
        let mut batch = Batch::new();
        batch.rewrite(&opened.log, opened.records);
        store.commit(batch, Durability::Synced).wait()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use aether_store::Options;

    use super::*;

    #[test]
    fn a_validator_forgets_its_incarnation_and_only_with_the_whole_mesh_those_of_others() {
        let life = Record::Life { epoch: 0, number: 5, nonce: [1; 16] }.encode();
        let known = Record::Known { epoch: 0, validator: 1, number: 7, nonce: [2; 16] }.encode();
        let floor = Record::Floor { through: (0, 9) }.encode();
        let all = vec![life, known, floor];
        for (how, forgotten) in [(Restored::Member, 1), (Restored::WholeMesh, 2)] {
            let store = Store::temporary(Options::default()).unwrap();
            let votes = format!("group-{}", "a".repeat(32));
            for name in [votes.as_str(), "group-list"] {
                let mut batch = Batch::new();
                batch.rewrite(&store.log_apart(name).unwrap().log, all.clone());
                store.commit(batch, Durability::Synced).wait().unwrap();
            }
            mark_restored(&store, how).unwrap();
            let mark = [Record::restored(how == Restored::WholeMesh).encode()];
            assert_eq!(
                store.log_apart(&votes).unwrap().records,
                [&all[forgotten..], &mark].concat()
            );
            assert_eq!(store.log_apart("group-list").unwrap().records, all);
        }
    }
}
