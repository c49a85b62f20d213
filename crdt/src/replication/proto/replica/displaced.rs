//! Writing this node's entries again after a checkpoint has chosen another branch of its feed, as
//! happens once its disk was rolled back.
//!
//! For each key, the branch's last operation is written to a new feed, at its original time. It
//! names all that the branch had replaced. Changes of documents are [rescued](super::rescuing) as
//! from any fork. The new feeds derive from the branch, so nothing is written twice.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    space_log::SpaceLog,
    writer::{Ops, Writer},
};
use crate::log::proto::{
    directory,
    entry::Collection,
    feed::Tip,
    id::{Dot, EntryId, FeedId},
    map::{self, Change, Feeds as _, Op},
    rows::Base,
    store::{LosingBranch, Walker, map_ops},
    time::Wall,
};

type Key = (Collection, Vec<u8>);

/// What a branch has done to a key.
struct Outcome {
    last: Dot,
    time: Wall,
    change: Change,
    over: BTreeSet<Dot>,
}

/// What is to be written in place of a displaced branch.
pub(super) struct Displaced {
    entries: Vec<EntryId>,
    /// The feed for the operations on maps, and those by their time.
    feed: FeedId,
    maps: BTreeMap<Wall, Ops>,
    documents: Vec<(FeedId, Ops)>,
}

impl Displaced {
    /// Reads a branch while it is still retained. Returns `None` if it is empty.
    pub(super) fn read<B: Base>(
        log: &SpaceLog<B>,
        feed: FeedId,
        tips: &[Tip],
    ) -> Result<Option<Self>, B::Error> {
        let store = log.store();
        let branch = LosingBranch::displaced(feed, tips);
        let Some((branch, local)) = branch.zip(store.catalog().local(&feed)) else {
            return Ok(None);
        };
        let mut documents = Vec::new();
        for document in branch.documents(store.rows(), store.catalog())? {
            if directory::is_deleted(store.rows(), &document)? {
                continue;
            }
            let lost = branch.lost(store.rows(), store.catalog(), &log.space(), document)?;
            for run in lost.ops.chunk_by(|(one, _), (other, _)| one == other) {
                let ops = run.iter().map(|(_, op)| (document, op.clone()));
                documents.push((run[0].0, ops.collect()));
            }
        }
        let [a, b, c, ..] = *tips[0].hash.as_bytes();
        let incarnation = feed.incarnation ^ u64::from(u32::from_be_bytes([0, a | 128, b, c]));
        let id = |tip: &Tip| EntryId { feed, number: tip.number, hash: tip.hash };
        Ok(Some(Self {
            entries: tips.iter().map(id).collect(),
            feed: FeedId { incarnation, ..feed },
            maps: operations(log, outcomes(log, local, tips)?)?,
            documents,
        }))
    }

    /// Writes the operations. If this node may not, the entries stay in its trash.
    pub(super) fn write_again<B: Base>(self, writer: &mut Writer<'_, B>) -> Result<(), B::Error> {
        let mut is_written = writer.may_write() && writer.log.is_open(&self.entries[0].feed);
        let is_new = writer.store().known(&self.feed).is_none();
        for (time, ops) in self.maps.into_iter().filter(|_| is_new) {
            is_written = is_written && writer.write_aside(self.feed, time, ops)?.is_some();
        }
        for (feed, ops) in self.documents {
            is_written = is_written && writer.write_aside(feed, writer.wall, ops)?.is_some();
        }
        let mut written = self.entries.iter().filter(|_| is_written);
        written.try_for_each(|id| writer.store_mut().forget_staged(id))
    }
}

/// Returns what a branch has done to each key. Reads the whole feed.
fn outcomes<B: Base>(
    log: &SpaceLog<B>,
    local: u32,
    tips: &[Tip],
) -> Result<BTreeMap<Key, Outcome>, B::Error> {
    let store = log.store();
    let mut outcomes: BTreeMap<Key, Outcome> = BTreeMap::new();
    for tip in tips {
        let Some(entry) = store.entry(local, *tip)? else { continue };
        let time = entry.header().time().wall();
        for (last, collection, op) in map_ops(&entry) {
            let key = (*collection, op.key().to_vec());
            let mut over = outcomes.remove(&key).map(|before| before.over).unwrap_or_default();
            over.extend(op.over());
            outcomes.insert(key, Outcome { last, time, change: op.change().clone(), over });
        }
    }
    // In another feed, an operation no longer replaces this feed's earlier value by itself.
    let mut earlier = BTreeMap::new();
    let mut walker = Walker::new(local, Tip::ROOT, 0);
    while let Some((_, next)) = store.step(&walker)?
        && next.behind().number < tips[0].number
    {
        walker = next;
        let entry = store.entry(local, next.behind())?;
        for (dot, collection, op) in entry.iter().flat_map(map_ops) {
            let key = (*collection, op.key().to_vec());
            earlier.extend(outcomes.contains_key(&key).then_some((key, dot)));
        }
    }
    for (key, dot) in earlier {
        outcomes.entry(key).and_modify(|outcome| _ = outcome.over.insert(dot));
    }
    Ok(outcomes)
}

/// Returns the operations that have these outcomes. A value that others have replaced is left out.
fn operations<B: Base>(
    log: &SpaceLog<B>,
    outcomes: BTreeMap<Key, Outcome>,
) -> Result<BTreeMap<Wall, Ops>, B::Error> {
    let store = log.store();
    let mut all: BTreeMap<Wall, Ops> = BTreeMap::new();
    for ((collection, key), Outcome { last, time, change, over }) in outcomes {
        let live = map::get(&collection, &key, store.rows(), store.catalog())?;
        let is_live = live.iter().any(|element| element.dot() == last);
        let change = if is_live { change } else { Change::Remove };
        if change != Change::Remove || !over.is_empty() {
            let ops = Op::all(&key, &Vec::from_iter(over), change).expect("the key was decoded");
            all.entry(time).or_default().extend(ops.iter().map(|op| (collection, op.encode())));
        }
    }
    Ok(all)
}
