//! The replicated state machine and its rows.

mod decoding;
mod local;

use std::{collections::BTreeMap, ops::Range, sync::Arc, time::Duration};

use aether_core::{Hash, PublicKey};
use aether_light::{Evidence, GroupId, Validators};
use aether_store::{MAX_VALUE, ReadError};
use serde::{Serialize, de::DeserializeOwned};

use self::decoding::or_missing;
pub use self::{
    decoding::{RowError, decode_row},
    local::LocalRows,
};
use crate::{
    simplex::proto::item::MAX_COMMAND,
    storage::source::{Changes, RowIter, RowSource, Span},
};

/// The maximum length of a row's key in a Simplex group. The limit comes from the snapshot format.
const MAX_KEY: usize = 1024;

/// The application that a group replicates.
///
/// All members apply the same commands in the same order, and must reach the same rows.
/// [`apply`](Self::apply) may therefore depend only on its arguments and the rows it reads: no
/// clock, no randomness, no hash map iteration order. A member whose rows diverge stops
/// serving, and executes the blocks again when it is reopened.
/// [`conformance`](crate::conformance) tests for this.
///
/// ```
/// use aether_consensus::{Context, RowError, State, StateMachine};
///
/// /// Adds numbers up.
/// struct Counter;
///
/// impl StateMachine for Counter {
///     type Command = u64;
///     type Reply = Result<u64, RowError>;
///
///     fn apply(&self, _: &Context<'_>, add: u64, state: &mut State<'_>) -> Self::Reply {
///         let total = state.try_read::<u64>(b"total")?.unwrap_or(0) + add;
///         state.write(b"total", &total);
///         Ok(total)
///     }
/// }
/// ```
pub trait StateMachine: Send + 'static {
    /// A command that members submit. Encoded as CBOR: at most 8 MiB, and under Simplex at most
    /// [`max_command`](Self::max_command).
    type Command: Serialize + DeserializeOwned + Send + 'static;
    /// The result returned to a command's submitter. It is never sent: each member computes its
    /// own.
    type Reply: Send + 'static;

    /// Checks against this member's latest state that a command may be proposed. Called before
    /// submitting a command and before accepting one from a peer. This only avoids wasted work: a
    /// command that passes may still fail when it is applied.
    ///
    /// # Errors
    /// The reason for refusal, which is returned to the submitter.
    fn check(&self, command: &Self::Command, state: &View<'_>) -> Result<(), String> {
        let _ = (command, state);
        Ok(())
    }

    /// Returns the maximum length of an encoded command in the next block of a Simplex group. The
    /// default is 64 KiB, and the result is clamped to between 64 KiB and 8 MiB. Raft groups always
    /// accept 8 MiB.
    ///
    /// Like [`apply`](Self::apply), this must be deterministic: it may depend only on `state`, and
    /// members that disagree on it diverge. A new group can return a constant. In a running group,
    /// read the limit from a row, and raise it by a command once all members have been upgraded.
    ///
    /// A command above 64 KiB is split into parts, and takes about two
    /// blocks per MiB. Only its submitter [checks](Self::check) it, and it is not
    /// [prepared](Self::prepare).
    fn max_command(&self, state: &View<'_>) -> usize {
        let _ = state;
        MAX_COMMAND
    }

    /// Returns a hook for stateless work on commands ahead of execution, such as verifying
    /// signatures. Each call receives the commands that arrived from other members during the
    /// previous call. The hook may run on several threads. The state machine may cache the hook's
    /// results, but must behave the same without them.
    fn prepare(&self) -> Option<Prepare<Self::Command>> {
        None
    }

    /// Whether the row with this key can be [proved](crate::Group::prove_row) to clients that run
    /// no node. The result must depend only on the key, be the same on all members, and never
    /// change.
    ///
    /// With `n` provable rows, each change costs about log₁₆ `n` extra reads and writes of up to 1
    /// KiB, partly shared within a block. Use it for data such as accounts and names, not for rows
    /// that are only read locally.
    fn is_proved(&self, key: &[u8]) -> bool {
        let _ = key;
        false
    }

    /// Returns how many bytes of changed rows this member keeps in memory for
    /// [subscriptions](crate::RowChanges). Called when the group opens; the value may differ
    /// between members. With 0, the default, there are no subscriptions and writes cost nothing
    /// extra.
    ///
    /// Each written row is copied once, and counts as its key and value plus about 100 bytes. The
    /// latest block that changed rows is kept even if it is larger. The history starts empty when
    /// the group opens or installs a snapshot.
    fn change_history(&self) -> usize {
        0
    }

    /// Returns for how long this member keeps [local rows](State::local) about past blocks:
    /// [`Duration::MAX`] for ever, and `None`, the default, if the state machine writes none, or
    /// can [make them](crate::Group::blocks_down_from) from old blocks. The time may differ between
    /// members.
    ///
    /// Snapshots lack those rows. So a member that is less than this time behind executes the
    /// blocks that it has missed, if a peer has them. A limited time also delays the
    /// [pruning](crate::Options::archives) of its own blocks, so that others can do the same.
    fn local_history(&self) -> Option<Duration> {
        None
    }

    /// Checks that this program can apply the next block. Use it to refuse a block if the members
    /// have agreed on new rules that this program does not support.
    ///
    /// # Errors
    /// The reason for refusal. This member halts before the block, and resumes from it when
    /// reopened with a state machine that supports it.
    fn knows(&self, context: &Context<'_>, state: &View<'_>) -> Result<(), String> {
        let _ = (context, state);
        Ok(())
    }

    /// Returns the version of the newest rules that this program has. Members report it to each
    /// other, so that operators see who has yet to upgrade.
    fn rules(&self) -> u64 {
        0
    }

    /// Called at the start of each block, before its commands.
    fn begin(&self, context: &Context<'_>, state: &mut State<'_>) {
        let _ = (context, state);
    }

    /// Called in the block of a [recovery](crate::Group::recover), after [`begin`](Self::begin).
    /// [`State::validators`] are those that the operator has named. A state machine that derives
    /// its validators from rows must update those here, or its next change would undo the recovery.
    fn recovered(&self, context: &Context<'_>, state: &mut State<'_>) {
        let _ = (context, state);
    }

    /// Applies a command.
    fn apply(
        &self,
        context: &Context<'_>,
        command: Self::Command,
        state: &mut State<'_>,
    ) -> Self::Reply;

    /// Called when a validator is proved to have equivocated: once per validator and epoch, after
    /// the block's commands.
    fn punish(
        &self,
        context: &Context<'_>,
        offender: &PublicKey,
        proof: &Evidence,
        state: &mut State<'_>,
    ) {
        let _ = (context, offender, proof, state);
    }

    /// Called at the end of each block, after its commands and [`punish`](Self::punish).
    fn end(&self, context: &Context<'_>, state: &mut State<'_>) {
        let _ = (context, state);
    }

    /// Whether the block that this member is about to propose, with these `commands`, should
    /// state that a quorum has the [rules](Self::rules) up to
    /// `version`. `state` may lack the last few blocks. Never called under Raft.
    fn wants_quorum_rules(
        &self,
        version: u64,
        commands: &mut dyn Iterator<Item = Self::Command>,
        state: &View<'_>,
    ) -> bool {
        let _ = (version, commands, state);
        false
    }

    /// Called after [`end`](Self::end), if the block states that a quorum has the rules up to
    /// `version`. A quorum has vouched for that by its votes, though it may have later rules too.
    /// Use it to let new rules wait until enough validators can execute them.
    fn on_quorum_rules(&self, context: &Context<'_>, version: u64, state: &mut State<'_>) {
        let _ = (context, version, state);
    }

    /// Whether block 1 is to have the [mark](crate::proto::quorum_rules::FIRST_BLOCK_MARK).
    #[doc(hidden)]
    fn wants_first_block_mark(&self, state: &View<'_>) -> bool {
        let _ = state;
        false
    }

    /// Called before [`begin`](Self::begin) in block 1, if that block is
    /// [marked](Self::wants_first_block_mark).
    #[doc(hidden)]
    fn on_first_block_mark(&self, state: &mut State<'_>) {
        let _ = state;
    }
}

/// A hook that [prepares](StateMachine::prepare) commands for execution.
pub type Prepare<C> = Arc<dyn Fn(&[C]) + Send + Sync>;

/// Information about the block being applied. Under Raft, a block is a log entry: the height is the
/// entry's index, the epoch is its term, the time comes from the leader's clock, and the proposer
/// is the member that submitted the entry.
#[derive(Clone, Copy, Debug)]
pub struct Context<'a> {
    /// The block height, starting at 1.
    pub height: u64,
    /// The block's epoch, starting at 0.
    pub epoch: u64,
    /// The agreed block time, in milliseconds since 1970. It never decreases, and is at most a few
    /// seconds ahead of most members' clocks.
    pub time: u64,
    /// The proposer's key.
    pub proposer: &'a PublicKey,
}

/// A read-only view of the application's rows.
///
/// If a disk read fails, the row appears to be missing, and no result that depends on it is
/// returned or written.
#[derive(Debug)]
pub struct View<'a> {
    rows: &'a dyn RowSource,
    height: u64,
    failed: std::cell::RefCell<Option<ReadError>>,
}

impl<'a> View<'a> {
    pub(crate) const fn new(rows: &'a dyn RowSource, height: u64) -> Self {
        Self { rows, height, failed: std::cell::RefCell::new(None) }
    }

    /// Returns the height of the last applied block, or 0 before the first.
    pub const fn height(&self) -> u64 {
        self.height
    }

    /// Returns the value of a row.
    pub fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.ok_or_record(self.rows.get(key)).flatten()
    }

    /// Decodes a row stored by [`State::write`]; `None` if it is missing.
    ///
    /// # Errors
    /// The row exists, but is not a `T`.
    pub fn try_read<T: DeserializeOwned>(&self, key: &[u8]) -> Result<Option<T>, RowError> {
        self.get(key).map(|value| decode_row(key, &value)).transpose()
    }

    /// Like [`try_read`](Self::try_read), but logs an error and returns `None` for it. Use it only
    /// for a row whose type never changes.
    pub fn read<T: DeserializeOwned>(&self, key: &[u8]) -> Option<T> {
        or_missing(self.try_read(key))
    }

    /// Collects all rows with this key prefix into memory, in ascending order.
    pub fn scan(&self, prefix: &[u8]) -> BTreeMap<Vec<u8>, Vec<u8>> {
        self.until_error(self.rows.iter(Span::prefix(prefix, &mut Vec::new()))).collect()
    }

    /// Returns the first `most` rows of a range, in ascending order.
    pub fn first(&self, range: Range<&[u8]>, most: usize) -> Vec<(Vec<u8>, Vec<u8>)> {
        self.range(range).take(most).collect()
    }

    /// Returns the last `most` rows of a range, in descending order.
    pub fn last(&self, range: Range<&[u8]>, most: usize) -> Vec<(Vec<u8>, Vec<u8>)> {
        self.until_error(self.rows.iter(Span::new(range).reversed())).take(most).collect()
    }

    /// Iterates over the rows of a range in ascending order, reading them as needed.
    pub fn range(&self, range: Range<&[u8]>) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> + use<'_> {
        self.until_error(self.rows.iter(Span::new(range)))
    }

    fn until_error<'s>(
        &'s self,
        rows: RowIter<'s>,
    ) -> Box<dyn Iterator<Item = (Vec<u8>, Vec<u8>)> + 's> {
        Box::new(rows.map_while(|row| self.ok_or_record(row)))
    }

    fn ok_or_record<T>(&self, read: Result<T, ReadError>) -> Option<T> {
        match read {
            Ok(value) => Some(value),
            Err(error) => {
                self.failed.borrow_mut().get_or_insert(error);
                None
            }
        }
    }

    /// Returns the message of the first read error, if any.
    pub(crate) fn failure(&self) -> Option<String> {
        self.failed.borrow().as_ref().map(ToString::to_string)
    }

    pub(crate) fn into_error(self) -> Option<ReadError> {
        self.failed.into_inner()
    }
}

/// Mutable access to the application's rows and the validator set. A block's changes are stored
/// atomically.
#[derive(Debug)]
pub struct State<'a> {
    group: GroupId,
    view: View<'a>,
    changes: Changes,
    pub(crate) local_rows: Option<&'a dyn RowSource>,
    pub(crate) local_changes: Changes,
    validators: &'a Validators,
    elected: Option<Validators>,
    pub(crate) max_key: usize,
}

impl<'a> State<'a> {
    pub(crate) const fn new(
        group: GroupId,
        rows: &'a dyn RowSource,
        height: u64,
        validators: &'a Validators,
    ) -> Self {
        let view = View::new(rows, height);
        Self {
            group,
            view,
            changes: Changes::new(),
            local_rows: None,
            local_changes: Changes::new(),
            validators,
            elected: None,
            max_key: MAX_KEY,
        }
    }

    /// Returns the group's id, which signed commands should cover to prevent replay elsewhere.
    pub const fn group(&self) -> GroupId {
        self.group
    }

    /// Returns the set last passed to [`set_validators`](Self::set_validators), or else the current
    /// epoch's validators.
    pub fn validators(&self) -> &Validators {
        self.elected.as_ref().unwrap_or(self.validators)
    }

    /// Changes the validator set a few blocks from now. The epoch ends with the first block whose
    /// proposer has applied this block, and the next epoch has these validators. The last call
    /// wins.
    ///
    /// Make sure that a quorum of the new set is running: otherwise the group halts until it is
    /// [recovered](crate::Group::recover). A new validator must have the group open.
    ///
    /// Has no effect in a [Raft group](crate::raft::RaftGroup), whose membership is managed by its
    /// operator.
    pub fn set_validators(&mut self, validators: Validators) {
        self.elected = Some(validators);
    }

    /// Returns the value of a row.
    pub fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        match self.changes.get(key) {
            Some(value) => value.clone(),
            None => self.view.get(key),
        }
    }

    /// Decodes a row stored by [`write`](Self::write); `None` if it is missing.
    ///
    /// # Errors
    /// The row exists, but is not a `T`.
    pub fn try_read<T: DeserializeOwned>(&self, key: &[u8]) -> Result<Option<T>, RowError> {
        self.get(key).map(|value| decode_row(key, &value)).transpose()
    }

    /// Like [`try_read`](Self::try_read), but logs an error and returns `None` for it. Use it only
    /// for a row whose type never changes.
    pub fn read<T: DeserializeOwned>(&self, key: &[u8]) -> Option<T> {
        or_missing(self.try_read(key))
    }

    /// Collects all rows with this key prefix into memory, in ascending order.
    pub fn scan(&self, prefix: &[u8]) -> BTreeMap<Vec<u8>, Vec<u8>> {
        self.view.until_error(self.iter(Span::prefix(prefix, &mut Vec::new()))).collect()
    }

    /// Iterates over the rows of a range in ascending order, reading them as needed.
    pub fn range(&self, range: Range<&[u8]>) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> + use<'_> {
        self.view.until_error(self.iter(Span::new(range)))
    }

    fn iter(&self, span: Span<'_>) -> RowIter<'_> {
        span.overlay(self.view.rows.iter(span), self.changes.range::<[u8], _>(span.bounds()))
    }

    /// Sets a row. A key has at most 1,024 bytes under Simplex, and 60,000 under Raft.
    ///
    /// # Panics
    /// If the key is longer, or the value exceeds 256 MiB. This is an application bug, and affects
    /// all members alike.
    pub fn put(&mut self, key: &[u8], value: Vec<u8>) {
        self.check_size(key, &value);
        self.changes.insert(key.to_vec(), Some(value));
    }

    fn check_size(&self, key: &[u8], value: &[u8]) {
        let len = key.len();
        let max = self.max_key;
        assert!(len <= max, "row key too long: {len} bytes, the limit is {max}");
        assert!(
            value.len() <= MAX_VALUE,
            "row too large: {} bytes, the limit is 256 MiB",
            value.len()
        );
    }

    /// Sets a row to the CBOR encoding of `value`.
    ///
    /// # Panics
    /// If the key is too long, or the value can't be encoded.
    pub fn write<T: Serialize>(&mut self, key: &[u8], value: &T) {
        let mut bytes = Vec::new();
        ciborium::into_writer(value, &mut bytes).expect("failed to encode the row's value as CBOR");
        self.put(key, bytes);
    }

    /// Removes a row.
    pub fn remove(&mut self, key: &[u8]) {
        self.changes.insert(key.to_vec(), None);
    }

    /// Returns the rows as they were before this block.
    pub(crate) const fn before_block(&self) -> &View<'a> {
        &self.view
    }

    /// Returns the changed rows and the requested validator set.
    pub(crate) fn finish(self) -> Result<(Changes, Option<Validators>), ReadError> {
        match self.view.into_error() {
            None => Ok((self.changes, self.elected)),
            Some(error) => Err(error),
        }
    }
}

/// The result of a command that was finalized and applied on this member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied<R> {
    /// The block height.
    pub height: u64,
    /// The block hash.
    pub block: Hash,
    /// The item's index in the block.
    pub index: u32,
    /// The index among the item's commands. Commands that a member
    /// submits together form one item.
    pub place: u32,
    /// The state machine's reply.
    pub reply: R,
}
