//! The changes that documents lose to a fork, and the operations that bring them back.
//!
//! A change is *lost* if it is only on the losing branch, or depends on a lost change. It is
//! rewritten for the same actor slot of a *rescue feed*. The author of the fork has one for each
//! feed with lost changes. All of this is a function of the entries, so the log itself shows what
//! is left to do.
//!
//! A change that is lost to two forks is rewritten for one, and the result for the other. The fork
//! whose author has begun goes first, or else the one of the smaller feed.
//!
//! Maps, sets and registers keep the writes of both branches. A document's lost changes are hidden
//! until the fork's author has synced and rewritten them, and the history then names it as their
//! author.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
};

use aether_core::{Domain, Hash};

use super::{Catalog, Source, changes, documents, entry, visit_entries, walk};
use crate::log::proto::{
    change::{
        ActorId, ChangeHash, derived, detached, op,
        outline::{Form, Outline, Turn, changes_in, chunks_in},
        rewrite::Rewriter,
    },
    entry::Collection,
    feed::{Branch, Shape, Tip},
    id::{FeedId, Position, SpaceId},
    map::Feeds as _,
    rows::Base,
};

const RESCUE: Domain = Domain::new("aether 2026-12 rescue feed v1");
/// Maximum number of other forks in a document that are considered. Any writer can add some.
const MAX_RIVALS: usize = 8;

/// The branch of a forked feed that documents leave out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LosingBranch {
    feed: FeedId,
    branch: Branch,
    /// Its entries, if it is a checkpoint that makes it lose.
    displaced: Option<BTreeSet<Hash>>,
}

/// Returns the range that has a feed and all of its rescue feeds.
pub(super) const fn may_rescue(feed: &FeedId) -> RangeInclusive<FeedId> {
    let first = FeedId { incarnation: feed.incarnation & !0xff_ffff, ..*feed };
    first..=FeedId { incarnation: feed.incarnation | 0xff_ffff, ..*feed }
}

/// What one document has lost to one fork.
#[derive(Debug)]
pub(crate) struct Lost {
    /// The lost changes, and those that others wait for.
    pub(crate) changes: BTreeSet<ChangeHash>,
    /// The operations that are still to be written, in order, each with its rescue feed.
    pub(crate) ops: Vec<(FeedId, Vec<u8>)>,
}

/// A change in a document's log.
struct Logged {
    outline: Outline,
    chunk: Vec<u8>,
    feed: FeedId,
    form: Form,
    /// Whether it is in any entry that isn't on a losing branch.
    counts: bool,
}

/// The new form of a lost change, as an operation of a rescue feed.
struct Rewritten {
    turn: Turn,
    feed: FeedId,
    op: Vec<u8>,
}

impl LosingBranch {
    /// Returns the losing branch of a feed that is forked and open.
    pub(crate) fn of(catalog: &Catalog, feed: FeedId) -> Option<Self> {
        let Shape::Open(branches) = catalog.known(&feed)?.feed().shape() else { return None };
        branches.fork().map(|[_, branch]| Self { feed, branch: *branch, displaced: None })
    }

    /// Returns the branch of these ascending entries, which a checkpoint is about to displace.
    pub(crate) fn displaced(feed: FeedId, entries: &[Tip]) -> Option<Self> {
        let branch = Branch { head: entries.first()?.hash, tip: *entries.last()? };
        Some(Self { feed, branch, displaced: Some(entries.iter().map(|tip| tip.hash).collect()) })
    }

    /// Returns the documents that the branch changes. Reads all its entries.
    pub(crate) fn documents<B: Base>(
        &self,
        rows: &B,
        catalog: &Catalog,
    ) -> Result<BTreeSet<Collection>, B::Error> {
        let mut found = BTreeSet::new();
        let Some(local) = catalog.local(&self.feed) else { return Ok(found) };
        let mut next = Some(self.branch.tip);
        while let Some(tip) = next {
            found.extend(entry(rows, local, tip)?.iter().flat_map(documents::of));
            next = walk::parent(rows, local, tip)?.filter(|_| tip.hash != self.branch.head);
        }
        Ok(found)
    }

    /// Finds what a document has lost to this fork. Reads its whole log.
    pub(crate) fn lost<B: Base>(
        &self,
        rows: &B,
        catalog: &Catalog,
        space: &SpaceId,
        document: Collection,
    ) -> Result<Lost, B::Error> {
        let mut log = logged(rows, document, self)?;
        let counted = log.iter().filter(|change| change.counts);
        let mut taken: BTreeSet<Turn> = counted.map(|change| change.outline.turn()).collect();
        let mut changes = retain_complete(&mut log);
        let mut ours = rewrite(space, document, &log, self);
        changes.extend(ours.keys().map(|index| log[*index].outline.hash));
        let rivals = log.iter().filter(|change| !change.counts && change.feed != self.feed);
        let rivals: BTreeSet<FeedId> = rivals.map(|change| change.feed).collect();
        let rivals = rivals.into_iter().filter_map(|feed| Self::of(catalog, feed));
        for rival in rivals.take(MAX_RIVALS) {
            let theirs = rewrite(space, document, &log, &rival);
            let shared = theirs
                .keys()
                .filter(|index| ours.contains_key(*index) && log[**index].form != Form::Derived);
            let shared: BTreeSet<usize> = shared.copied().collect();
            let [we_wait, they_wait] = [&ours, &theirs]
                .map(|all| !shared.iter().any(|index| taken.contains(&all[index].turn)));
            if (they_wait, rival.feed) < (we_wait, self.feed) {
                ours.retain(|index, _| !shared.contains(index));
            }
        }
        let missing = ours.into_values().filter(|new| taken.insert(new.turn));
        Ok(Lost { changes, ops: missing.map(|new| (new.feed, new.op)).collect() })
    }

    /// Returns the rescue feed for the lost changes of `source`: the forked feed, with the lowest
    /// three bytes of its incarnation replaced by a hash of the branch's head and of `source`.
    fn rescue_feed(&self, source: &FeedId) -> FeedId {
        let mut hasher = RESCUE.hasher();
        hasher.update(self.branch.head.as_bytes()).update(source.digest().as_bytes());
        let mut incarnation = self.feed.incarnation.to_be_bytes();
        incarnation[5..].copy_from_slice(&hasher.finish().as_bytes()[..3]);
        FeedId { incarnation: u64::from_be_bytes(incarnation), ..self.feed }
    }

    /// Whether another feed of the same author can be one of the rescue feeds.
    pub(crate) fn may_rescue_in(&self, feed: &FeedId) -> bool {
        may_rescue(&self.feed).contains(feed)
    }
}

/// Whether a change that was stored after a position is one of `lost`, or depends on one.
pub(crate) fn has_built_on<B: Base>(
    rows: &B,
    document: Collection,
    lost: &BTreeSet<ChangeHash>,
    after: Position,
) -> Result<bool, B::Error> {
    for found in changes(rows, &document, after) {
        let (_, local, tip) = found?;
        let Some(entry) = entry(rows, local, tip)? else { continue };
        let mut named = changes_in(&entry, document)
            .flat_map(|(change, _)| change.deps.into_iter().chain([change.hash]));
        if named.any(|hash| lost.contains(&hash)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns a document's changes by their first operation, so each follows its dependencies.
fn logged<B: Base>(
    rows: &B,
    document: Collection,
    losing: &LosingBranch,
) -> Result<Vec<Logged>, B::Error> {
    let mut log = BTreeMap::new();
    visit_entries(rows, document, |_, entry, source| {
        let header = entry.header();
        let counts = match losing.displaced.as_ref().filter(|_| header.feed() == losing.feed) {
            Some(displaced) => !displaced.contains(&header.hash()),
            None => source != Source::LosingBranch,
        };
        for (form, chunk) in chunks_in(entry, document) {
            let Some(outline) = Outline::of(chunk) else { continue };
            let logged = log.entry((outline.start_op, outline.hash)).or_insert_with(|| Logged {
                outline,
                chunk: chunk.to_vec(),
                feed: entry.header().feed(),
                form,
                counts: false,
            });
            logged.counts |= counts;
        }
    })?;
    Ok(log.into_values().collect())
}

/// Leaves out the changes whose past hasn't all arrived, since their new form depends on it.
/// Returns the dependencies that they wait for.
fn retain_complete(log: &mut Vec<Logged>) -> BTreeSet<ChangeHash> {
    // The template is in no entry. It is what the earliest changes depend on.
    let first = log
        .iter()
        .position(|change| change.form != Form::Derived && !change.outline.deps.is_empty());
    let earliest = log.iter().take(first.map_or(log.len(), |first| first + 1));
    let mut complete: BTreeSet<ChangeHash> =
        earliest.flat_map(|change| &change.outline.deps).copied().collect();
    let mut awaited = BTreeSet::new();
    log.retain(|Logged { outline, .. }| {
        let mut missing = outline.deps.iter().filter(|dep| !complete.contains(*dep)).peekable();
        let is_complete = missing.peek().is_none();
        awaited.extend(missing.copied());
        complete.extend(is_complete.then_some(outline.hash));
        is_complete
    });
    awaited
}

/// Rewrites the changes that are lost to a fork. Returns them by their index in the log.
fn rewrite(
    space: &SpaceId,
    document: Collection,
    log: &[Logged],
    losing: &LosingBranch,
) -> BTreeMap<usize, Rewritten> {
    let mut rewriter = Rewriter::default();
    let mut all = BTreeMap::new();
    // An actor that goes on in detached changes keeps one heir.
    let mut heirs = BTreeMap::new();
    for (index, Logged { outline, chunk, feed, form, counts }) in log.iter().enumerate() {
        // A derived change may be on the branches of several feeds.
        let is_on_branch = !counts && (*feed == losing.feed || *form == Form::Derived);
        if !is_on_branch && !outline.deps.iter().any(|dep| rewriter.has_replaced(dep)) {
            continue;
        }
        let (feed, form) = *heirs.entry(outline.actor).or_insert((losing.rescue_feed(feed), *form));
        let lane = [&feed.incarnation.to_be_bytes()[..], &outline.actor.0].concat();
        let actor = match form {
            Form::Slot(slot) => Some(ActorId::of(space, &document, &feed, slot)),
            Form::Detached => Some(detached::actor(space, &document, &feed.author, &lane)),
            Form::Derived => None,
        };
        if let Some(chunk) = rewriter.rewrite(outline, chunk, actor)
            && let Some(new) = Outline::of(&chunk)
        {
            let op = match form {
                Form::Slot(slot) => op::write_op(slot, &chunk),
                Form::Detached => detached::write_op(&lane, &chunk),
                Form::Derived => derived::write_op(&chunk),
            };
            all.insert(index, Rewritten { turn: new.turn(), feed, op });
        }
    }
    all
}
