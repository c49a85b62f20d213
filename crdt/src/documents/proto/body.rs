//! An in-memory document: the Automerge state, and the [index] that validates changes to it.
//!
//! There are three invariants.
//!
//! First, every change in the document, local or remote, satisfies the encoding rules (A) and the
//! causal rules (B). Second, a saved document can be loaded, with the same heads and values. Third,
//! a panic inside Automerge invalidates only this `Body` ([`Broken`]); a new one can be built from
//! the document's changes.
//!
//! The index may be ahead of the Automerge state. A remote change is validated on arrival
//! ([`Body::take`]) but applied later in a batch ([`Body::apply`]), since Automerge fully traverses
//! each object that a batch touches. Validation depends only on a change's transitive dependencies,
//! so unapplied changes don't affect a local change made in the meantime.
//!
//! Local edits are pending operations in an open transaction. They are visible immediately and
//! become one change when [committed](Body::commit). Until then the calls are recorded: Automerge
//! can only roll back a whole transaction, so when an edit fails halfway, everything is rolled back
//! and the earlier calls are replayed. The same calls on the same document yield the same
//! operations.
//!
//! [index]: super::Index

mod cache;
mod fork;
mod indexed;
mod patches;
mod pending;
mod removals;
mod transaction;
mod types;

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::OnceLock,
};

use automerge::{
    Automerge, LoadOptions, ReadDoc,
    transaction::{CommitOptions, OwnedTransaction},
};

use cache::Cache;
pub(super) use cache::{Object, Values};
use indexed::Indexed;
use pending::Pending;
pub use types::{Broken, CommitError, Committed, LoadError, Refused, Settings};

use patches::{Baseline, Touched};
pub(super) use pending::{Call, Mark as Savepoint, Usage};

use super::{
    ActorId, Change, ChangeHash, MAX_TIME,
    patch::Patch,
    view::{Source, View},
};

enum Core {
    Idle(Box<Automerge>),
    Open(Box<OwnedTransaction>),
    Broken,
}

/// An in-memory document. See the [module](self) for its invariants.
pub struct Body {
    settings: Settings,
    core: Core,
    indexed: OnceLock<Result<Indexed, Broken>>,
    /// Accepted changes: in the index, but not yet applied to the document.
    accepted: Vec<automerge::Change>,
    /// The locations that the accepted changes write to.
    touched: Touched,
    /// The highest operation number among the accepted changes.
    accepted_op: u32,
    pending: Pending,
    cache: Cache,
}

impl std::fmt::Debug for Body {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Body").field("actor", &self.settings.actor).finish_non_exhaustive()
    }
}

/// Calls into Automerge, catching panics.
pub(super) fn guarded<T>(call: impl FnOnce() -> T) -> Result<T, Broken> {
    // On error, the caller drops any state that the call may have left inconsistent.
    catch_unwind(AssertUnwindSafe(call)).map_err(|_| Broken)
}

fn to_automerge(hash: &ChangeHash) -> automerge::ChangeHash {
    automerge::ChangeHash(hash.0)
}

impl Body {
    /// Creates an empty document.
    pub fn new(settings: Settings) -> Self {
        let document = Automerge::new_with_encoding(settings.unit.to_automerge());
        let document = document.with_actor(settings.actor.0.into());
        Self {
            settings,
            core: Core::Idle(Box::new(document)),
            indexed: Ok(Indexed::default()).into(),
            accepted: Vec::new(),
            touched: Touched::default(),
            accepted_op: 0,
            pending: Pending::default(),
            cache: Cache::default(),
        }
    }

    /// Loads the output of [`save`](Self::save). The snapshot must be this node's own: an untrusted
    /// one can consume unbounded time and memory.
    ///
    /// Costs one Automerge load. The [index](Self::index) is built on first use, or [ahead of
    /// time](Self::make_ready).
    pub fn load(bytes: &[u8], settings: Settings) -> Result<Self, LoadError> {
        let options = LoadOptions::new().text_encoding(settings.unit.to_automerge());
        let loaded = guarded(|| {
            let mut document = Automerge::load_with_options(bytes, options).ok()?;
            // Loading assigns a random actor.
            document.set_actor(settings.actor.0.into());
            Some(document)
        });
        let document = loaded.ok().flatten().ok_or(LoadError)?;
        Ok(Self::of(document, settings))
    }

    /// Wraps a document whose index hasn't been built yet.
    fn of(document: Automerge, settings: Settings) -> Self {
        let core = Core::Idle(Box::new(document));
        Self { core, indexed: OnceLock::new(), ..Self::new(settings) }
    }

    /// Returns the settings that the document was opened with.
    pub const fn settings(&self) -> &Settings {
        &self.settings
    }

    pub(super) const fn cache(&self) -> &Cache {
        &self.cache
    }

    /// Returns the number of pending operations.
    pub fn pending(&self) -> usize {
        self.pending.operations()
    }

    /// Returns the size of the pending values and keys in bytes.
    pub const fn pending_bytes(&self) -> usize {
        self.pending.bytes()
    }

    /// Returns the number of changes accepted but not yet applied.
    pub const fn taken(&self) -> usize {
        self.accepted.len()
    }

    /// Whether Automerge panicked, or the snapshot contained data that [`save`](Self::save) can't
    /// have written.
    pub fn is_broken(&self) -> bool {
        matches!(self.core, Core::Broken) || matches!(self.indexed.get(), Some(Err(Broken)))
    }

    /// Validates a change's encoding (rules A) and references (rules B), and accepts it. It becomes
    /// visible after the next [`apply`](Self::apply). A duplicate is accepted without effect.
    ///
    /// `covers` returns whether a dependency is in the causal past of the entry that carries the
    /// change. See [`Index::judge`](super::Index::judge).
    pub fn take(
        &mut self,
        bytes: &[u8],
        actor: &ActorId,
        covers: impl Fn(&ChangeHash) -> bool,
    ) -> Result<ChangeHash, Refused> {
        let (change, last_op) = self.validate(bytes, actor, self.settings.limit, covers)?;
        if let Some(last_op) = last_op {
            self.accepted_op = self.accepted_op.max(last_op);
            self.touched.add(&change);
            // The encoding is canonical, so Automerge can decode it. If decoding fails anyway, the
            // document lacks a change that the index has, and becomes unusable.
            match guarded(|| automerge::Change::try_from(bytes)) {
                Ok(Ok(change)) => self.accepted.push(change),
                _ => self.core = Core::Broken,
            }
        }
        Ok(change.hash)
    }

    /// Returns the change, and the number of its last operation if it is new.
    fn validate<'b>(
        &mut self,
        bytes: &'b [u8],
        actor: &ActorId,
        limit: u64,
        covers: impl Fn(&ChangeHash) -> bool,
    ) -> Result<(Change<'b>, Option<u32>), Refused> {
        let change = Change::decode(bytes, actor).map_err(Refused::Malformed)?;
        let indexed = self.indexed_mut().map_err(Refused::Broken)?;
        let last_op = indexed.accept(&change, limit, covers).map_err(Refused::Void)?;
        Ok((change, last_op))
    }

    /// Applies the accepted changes and returns the resulting patches.
    ///
    /// # Panics
    /// If local edits are pending. Commit them first.
    pub fn apply(&mut self) -> Result<Vec<Patch>, Broken> {
        if self.accepted.is_empty() {
            return if self.is_broken() { Err(Broken) } else { Ok(Vec::new()) };
        }
        let before = Baseline::of(self, self.touched.clone())?;
        self.apply_quietly()?;
        before.diff(self)
    }

    /// Like [`apply`](Self::apply), but computes no patches.
    pub(super) fn apply_quietly(&mut self) -> Result<(), Broken> {
        if self.accepted.is_empty() {
            return if self.is_broken() { Err(Broken) } else { Ok(()) };
        }
        std::mem::take(&mut self.touched).objects().for_each(|id| self.cache.objects.remove(id));
        let changes = std::mem::take(&mut self.accepted);
        let mut document = self.take_document()?;
        guarded(|| document.apply_changes(changes))?.map_err(|_| Broken)?;
        self.core = Core::Idle(document);
        let taken = std::mem::take(&mut self.accepted_op);
        self.indexed_mut()?.advance_to(taken);
        Ok(())
    }

    /// Returns the patches that turn `earlier`, an older instance of this document, into this one.
    ///
    /// # Panics
    /// If there are accepted changes that haven't been applied.
    pub fn differences(&self, earlier: &Self) -> Result<Vec<Patch>, Broken> {
        assert!(self.accepted.is_empty(), "accepted changes must be applied first");
        let before = earlier.view()?;
        let touched = patches::all_visible(&before, &self.view()?)?;
        Baseline::in_view(&before, touched)?.diff(self)
    }

    /// Moves the Automerge document out of `self`, which counts as broken until it is put back.
    fn take_document(&mut self) -> Result<Box<Automerge>, Broken> {
        match std::mem::replace(&mut self.core, Core::Broken) {
            Core::Idle(document) => Ok(document),
            Core::Broken => Err(Broken),
            Core::Open(_) => panic!("pending local edits must be committed first"),
        }
    }

    /// Commits the pending edits as one change, or returns `None` if there are none. `time` is in
    /// seconds since the Unix epoch.
    ///
    /// The change is validated like a remote one. The checks made during each edit should prevent a
    /// failure. If validation fails anyway, all pending edits are rolled back, which costs as much
    /// as reapplying all changes of the document.
    pub fn commit(&mut self, time: u64) -> Result<Option<Committed>, CommitError> {
        match &self.core {
            Core::Broken => return Err(Broken.into()),
            Core::Idle(_) => return Ok(None),
            Core::Open(_) => self.pending = Pending::default(),
        }
        let last = MAX_TIME.unsigned_abs() - 1;
        let options = CommitOptions::default().with_time(time.min(last).cast_signed());
        let tx = self.take_transaction()?;
        let (document, change) = guarded(|| {
            let (document, hash, _) = tx.commit_with(options);
            let change = hash.and_then(|hash| document.get_change_by_hash(&hash));
            (Box::new(document), change)
        })?;
        let Some(change) = change else {
            self.core = Core::Idle(document);
            return Ok(None);
        };
        let Settings { actor, limit, .. } = self.settings;
        match self.validate(change.raw_bytes(), &actor, limit, |_| true) {
            Ok((own, last_op)) => {
                let hash = own.hash;
                self.core = Core::Idle(document);
                self.indexed_mut()?.advance_to(last_op.unwrap_or(0));
                Ok(Some(Committed { hash, bytes: change.raw_bytes().to_vec() }))
            }
            Err(refused) => {
                self.cache = Cache::default();
                self.core = Core::Idle(self.without(&document, &change)?);
                Err(CommitError::Refused(refused))
            }
        }
    }

    /// Moves the open transaction out of `self`, which counts as broken until `core` is restored.
    fn take_transaction(&mut self) -> Result<OwnedTransaction, Broken> {
        match std::mem::replace(&mut self.core, Core::Broken) {
            Core::Open(tx) => Ok(*tx),
            Core::Idle(_) | Core::Broken => Err(Broken),
        }
    }

    /// Rebuilds the document without its last change.
    fn without(
        &self,
        document: &Automerge,
        last: &automerge::Change,
    ) -> Result<Box<Automerge>, Broken> {
        let changes = guarded(|| document.get_changes(&[]))?;
        let hash = last.hash();
        let mut fresh = Automerge::new_with_encoding(self.settings.unit.to_automerge())
            .with_actor(self.settings.actor.0.into());
        let kept: Vec<_> = changes.into_iter().filter(|change| change.hash() != hash).collect();
        guarded(|| fresh.apply_changes(kept))?.map_err(|_| Broken)?;
        Ok(Box::new(fresh))
    }

    /// Returns a snapshot for [`load`](Self::load). Equal documents may have different snapshots,
    /// so compare [heads](Self::heads) instead.
    ///
    /// # Panics
    /// If local edits are pending, or accepted changes haven't been applied.
    pub fn save(&mut self) -> Result<Vec<u8>, Broken> {
        assert!(self.accepted.is_empty(), "accepted changes must be applied first");
        let document = self.take_document()?;
        let bytes = guarded(|| document.save())?;
        self.core = Core::Idle(document);
        Ok(bytes)
    }

    /// Returns all applied changes with their actors, in causal order. Encodes every change.
    ///
    /// # Panics
    /// If local edits are pending.
    pub fn changes(&mut self) -> Result<Vec<(ActorId, Committed)>, Broken> {
        let document = self.take_document()?;
        let changes = guarded(|| document.get_changes(&[]))?;
        self.core = Core::Idle(document);
        let own = |change: automerge::Change| {
            let actor = ActorId(change.actor_id().to_bytes().try_into().ok()?);
            let (hash, bytes) = (ChangeHash(change.hash().0), change.raw_bytes().to_vec());
            Some((actor, Committed { hash, bytes }))
        };
        // Validation ensures that every actor id has 16 bytes (rule A1).
        Ok(changes.into_iter().filter_map(own).collect())
    }

    /// Returns the applied changes that aren't in the past of `heads`, in causal order. Unknown
    /// heads are ignored. Local edits must be committed first.
    #[cfg(feature = "net")]
    pub(crate) fn changes_since(&self, heads: &[ChangeHash]) -> Result<Vec<Committed>, Broken> {
        let Core::Idle(document) = &self.core else { return Err(Broken) };
        let heads: Vec<_> = heads.iter().map(to_automerge).collect();
        let encode = |change: &automerge::Change| Committed {
            hash: ChangeHash(change.hash().0),
            bytes: change.raw_bytes().to_vec(),
        };
        guarded(|| document.get_changes(&heads).iter().map(encode).collect())
    }

    /// Returns the saved document, if that is less than the changes that a version lacks.
    #[cfg(feature = "net")]
    pub(crate) fn snapshot_for(&self, heads: &[ChangeHash]) -> Result<Option<Vec<u8>>, Broken> {
        /// Saving takes long, so it isn't tried for fewer changes.
        const MIN_CHANGES: usize = 64;
        /// The size of a change of one keystroke.
        const CHANGE_BYTES: usize = 96;
        let Core::Idle(document) = &self.core else { return Err(Broken) };
        let heads: Vec<_> = heads.iter().map(to_automerge).collect();
        guarded(|| {
            let lacking = document.get_changes_meta(&heads).len();
            // A new copy has at most the template, and gains from compression in any case.
            let is_new = lacking > 0 && lacking as u64 + 1 >= document.stats().num_changes;
            let saved = (is_new || lacking >= MIN_CHANGES).then(|| document.save());
            saved.filter(|saved| is_new || saved.len() < lacking * CHANGE_BYTES)
        })
    }

    /// Returns the applied changes that no other applied change depends on, ascending.
    pub fn heads(&self) -> Result<Vec<ChangeHash>, Broken> {
        let heads = match &self.core {
            Core::Idle(document) => guarded(|| document.get_heads())?,
            Core::Open(tx) => guarded(|| tx.get_heads())?,
            Core::Broken => return Err(Broken),
        };
        let mut heads: Vec<_> = heads.iter().map(|head| ChangeHash(head.0)).collect();
        heads.sort_unstable();
        Ok(heads)
    }

    /// Returns a view of the current state, including pending edits.
    pub fn view(&self) -> Result<View<'_>, Broken> {
        Ok(View::new(self.source()?, self, None))
    }

    pub(super) const fn source(&self) -> Result<Source<'_>, Broken> {
        match &self.core {
            Core::Idle(document) => Ok(Source::Document(document)),
            Core::Open(tx) => Ok(Source::Open(tx)),
            Core::Broken => Err(Broken),
        }
    }

    /// Returns an identifier of the current state that changes with every edit.
    pub(super) fn version(&self) -> Vec<automerge::ChangeHash> {
        let heads = self.heads().unwrap_or_default().into_iter();
        let mut version: Vec<_> = heads.map(|head| automerge::ChangeHash(head.0)).collect();
        if self.pending() > 0 {
            let mut pending = [0; 32];
            pending[28..].copy_from_slice(&self.next_op().counter.to_be_bytes());
            version.push(automerge::ChangeHash(pending));
        }
        version
    }

    /// Returns a view at the given heads, or `None` if one of them isn't in the document.
    ///
    /// # Panics
    /// If local edits are pending. Commit them first.
    pub fn view_at<'a>(&'a self, heads: &[ChangeHash]) -> Result<Option<View<'a>>, Broken> {
        let document = match &self.core {
            Core::Idle(document) => document,
            Core::Broken => return Err(Broken),
            Core::Open(_) => panic!("pending local edits must be committed first"),
        };
        let heads: Vec<_> = heads.iter().map(to_automerge).collect();
        let known = |hash| document.get_change_meta_by_hash(hash).is_some();
        if !guarded(|| heads.iter().all(known))? {
            return Ok(None);
        }
        Ok(Some(View::new(Source::Document(document), self, Some(heads))))
    }
}

#[cfg(test)]
mod tests;
