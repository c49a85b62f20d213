//! The task that restores a mempool, and carries its frames.
//!
//! The streams are apart from the group's links, so that a full mempool delays no vote.

use std::{collections::BTreeMap, fmt, sync::Arc, time::Duration};

use aether_core::{PublicKey, backoff::Backoff};
use aether_light::{GroupId, Validators};
use aether_mesh::{Clock, Node, Stream, identity::peer_id};
use aether_task::spawn_blocking;
use futures::{
    StreamExt as _,
    future::{BoxFuture, abortable},
    stream::{self, BoxStream, FuturesUnordered},
};
use tokio::{
    sync::{Notify, mpsc, watch},
    time::{sleep, timeout},
};

use super::{
    handle::{Offer, Pool, Sharing, State},
    journal::{Journal, Rows},
    metrics::Metrics,
    proto::{Board, Bookmarks, Frame, Held, Rounds},
    switchboard::{self, Line, Switchboard},
};
use crate::{
    env::wall,
    error::SubmitError,
    execution::machine::StateMachine,
    group::{erased::ErasedGroup, handle::Group, redial::reconnected},
    participants::Participants,
};

/// The maximum number of followers that are served.
const MAX_FOLLOWERS: usize = 64;
/// The number of stored transactions that the mempool gets at once.
const RESTORE_BATCH: usize = 256;
/// The first and the longest pause before another attempt.
const MIN_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(2);
/// How often the group is asked for its validators.
const POLL: Duration = Duration::from_secs(1);

/// The work behind a [`Sharing`]. It holds up the node's shutdown until it is run or dropped.
pub struct SharingTask {
    journal: Journal,
    stored: Vec<(u64, Held)>,
    /// Ends when the member stops.
    validators: BoxStream<'static, Validators>,
    link_id: GroupId,
    participants: Participants,
}

impl Sharing {
    /// Reads the journal of a group's mempool. Nothing is shared until the task runs.
    ///
    /// # Errors
    /// The member has stopped, or can't read its disk.
    pub async fn open<S: StateMachine>(
        group: &Group<S>,
    ) -> Result<(Self, SharingTask), SubmitError> {
        Self::open_boxed(&group.member).await
    }

    /// Boxed, so that it is compiled in this crate.
    fn open_boxed(member: &ErasedGroup) -> BoxFuture<'_, Result<(Self, SharingTask), SubmitError>> {
        Box::pin(async move {
            let set = member.status().await?.validators;
            let node = Node::clone(&*member.beside.upgrade().ok_or(SubmitError::Closed)?);
            let id = member.id;
            let store = node.store().clone();
            let opened = spawn_blocking(move || Rows::open(store, &id)).await;
            let (rows, stored) = opened
                .map_err(|_| SubmitError::Closed)?
                .map_err(|error| SubmitError::Read { reason: error.to_string() })?;
            let first = stored.last().map_or(0, |(number, _)| number + 1);
            let state = watch::Sender::new(State {
                board: Board::starting_at(first),
                rounds: Rounds::new(node.secret_key().public(), &set),
                bookmarks: Bookmarks::default(),
                clock: Clock::start(),
                is_restored: stored.is_empty(),
                written: first,
                synced: first,
                removed: Vec::new(),
                failure: None,
            });
            let later = stream::unfold(member.clone(), |member| async move {
                sleep(POLL).await;
                let set = member.status().await.ok()?.validators;
                Some((set, member))
            });
            let metrics = Arc::new(Metrics::new(&node, &id));
            let task = SharingTask {
                journal: Journal { rows, state: state.clone() },
                stored,
                validators: stream::iter([set]).chain(later).boxed(),
                link_id: member.link_id,
                participants: Participants::new(&node, id.as_hash()),
            };
            Ok((Self { state, metrics }, task))
        })
    }
}

impl SharingTask {
    /// Serves a mempool until the member stops, or the future is dropped.
    pub fn run(self, pool: &dyn Pool) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let Self { participants, link_id, journal, stored, validators } = self;
            let participants = &participants;
            let node = participants.node();
            let state = &journal.state;
            let streams = Streams { participants, link_id, state, pool, returned: Notify::new() };
            let sharing = async {
                streams.restore(stored).await;
                let switchboard = Switchboard::of(node);
                let incoming = switchboard.listen(&link_id).await;
                let channel = switchboard::channel(&link_id);
                let Ok(proved) = participants.listen_proved(&channel).await else { return };
                tokio::select! {
                    () = switchboard.run(node) => {}
                    () = streams.serve(incoming, proved) => {}
                    () = streams.dial_all(validators) => {}
                }
            };
            tokio::select! {
                () = sharing => {}
                () = journal.run() => {}
                () = node.stopping() => {}
            }
        })
    }
}

impl fmt::Debug for SharingTask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SharingTask").field("group", &self.link_id).finish_non_exhaustive()
    }
}

struct Streams<'a> {
    participants: &'a Participants,
    link_id: GroupId,
    state: &'a watch::Sender<State>,
    pool: &'a dyn Pool,
    /// Signals that a validator has opened a stream, and so is worth dialing at once.
    returned: Notify,
}

impl Streams<'_> {
    async fn restore(&self, stored: Vec<(u64, Held)>) {
        let offer = |(_, held): &(u64, Held)| Offer {
            bytes: Arc::clone(&held.bytes),
            age: wall().saturating_sub(held.since),
            is_own: held.is_own,
            prevails: false,
        };
        for some in stored.chunks(RESTORE_BATCH) {
            let offers: Vec<_> = some.iter().map(offer).collect();
            while self.pool.take(offers.clone()).await.is_err() {
                sleep(MAX_BACKOFF).await;
            }
        }
        self.state.send_modify(|state| {
            state.removed.extend(stored.iter().map(|(number, held)| (*number, held.id)));
            state.is_restored = true;
        });
    }

    fn is_validator(&self, key: &PublicKey) -> bool {
        self.state.borrow().rounds.is_validator(key)
    }

    /// Serves each member's latest stream.
    async fn serve(&self, mut incoming: mpsc::Receiver<Line>, mut proved: mpsc::Receiver<Stream>) {
        let mut running = FuturesUnordered::new();
        let mut open = BTreeMap::new();
        loop {
            let line = tokio::select! {
                line = incoming.recv() => line,
                Some(stream) = proved.recv() => match Line::new(stream) {
                    None => continue,
                    line => line,
                },
                Some(ended) = running.next() => {
                    if let Ok(key) = ended {
                        open.remove(&key);
                    }
                    continue;
                }
            };
            let Some(line) = line else { return };
            let key = line.peer;
            let is_other_follower =
                |other: &&PublicKey| **other != key && !self.is_validator(other);
            if self.is_validator(&key) {
                self.returned.notify_waiters();
            } else if open.keys().filter(is_other_follower).count() >= MAX_FOLLOWERS {
                continue;
            }
            let (carrying, handle) = abortable(async move {
                self.carry(line, true).await;
                key
            });
            running.push(carrying);
            if let Some(older) = open.insert(key, handle) {
                older.abort();
            }
        }
    }

    /// Keeps a stream to each validator.
    async fn dial_all(&self, mut validators: BoxStream<'static, Validators>) {
        let me = self.participants.node().secret_key().public();
        let mut running = FuturesUnordered::new();
        let mut dialed = BTreeMap::new();
        loop {
            let set = tokio::select! {
                set = validators.next() => set,
                Some(_) = running.next() => continue,
            };
            let Some(set) = set else { return };
            self.state.send_modify(|state| state.rounds.set_validators(&set));
            for key in set.iter().map(|validator| validator.key).filter(|key| *key != me) {
                dialed.entry(key).or_insert_with(|| {
                    let (dialing, handle) = abortable(self.dial(key));
                    running.push(dialing);
                    handle
                });
            }
            dialed.retain(|key, handle| {
                if set.index(key).is_none() {
                    handle.abort();
                }
                !handle.is_aborted()
            });
        }
    }

    async fn dial(&self, key: PublicKey) {
        let mut backoff = Backoff::new(MIN_BACKOFF, MAX_BACKOFF);
        loop {
            if let Some(line) = Line::open(self.participants, key, &self.link_id).await {
                self.state.send_modify(|state| state.rounds.on_stream(&key, true));
                self.carry(line, false).await;
            }
            self.state.send_modify(|state| state.rounds.on_stream(&key, false));
            let delay = backoff.next_delay();
            let pause = async {
                tokio::join!(sleep(MIN_BACKOFF), timeout(delay, self.returned.notified()))
            };
            tokio::select! {
                _ = pause => {}
                () = reconnected(self.participants.node(), peer_id(&key)) => backoff.reset(),
            }
        }
    }

    /// Carries frames both ways until the stream ends.
    async fn carry(&self, line: Line, serves: bool) {
        let Line { peer, mut writer, mut reader } = line;
        let (pings, mut pinged) = watch::channel(0);
        let (answers, mut answered) = mpsc::channel(1);
        let writing = async {
            let mut changes = self.state.subscribe();
            let mut cursor = changes.borrow().board.cursor(serves);
            // Only validators are told of bookmarks.
            let mut told = if serves { u64::MAX } else { 0 };
            loop {
                let frame = {
                    let asked = *pinged.borrow_and_update();
                    let state = changes.borrow_and_update();
                    let round = if serves { asked } else { state.rounds.latest() };
                    let answer = answered.try_recv().ok();
                    answer
                        .or_else(|| state.bookmarks.next_frame(state.clock.now(), &mut told))
                        .or_else(|| state.board.next_frame(&mut cursor, round, wall()))
                };
                if let Some(frame) = frame {
                    if writer.send(frame.encode().into()).await.is_err() {
                        return;
                    }
                } else {
                    tokio::select! {
                        _ = changes.changed() => {}
                        _ = pinged.changed() => {}
                    }
                }
            }
        };
        let reading = async {
            while let Ok(Some(bytes)) = reader.next().await {
                match Frame::decode(&bytes) {
                    Ok(Some(Frame::Ping(round))) => pings.send_modify(|asked| *asked = round),
                    Ok(Some(Frame::WantBookmark(key))) if serves => {
                        if let Some(answer) = self.on_want(&key) {
                            // The writer, which this wakes, lives as long as the reader.
                            let _ = answers.send(answer).await;
                            pings.send_modify(|_| ());
                        }
                    }
                    Ok(Some(frame)) => {
                        if let Err(error) = self.on_frame(frame, &peer, serves).await {
                            return tracing::debug!(%error, "failed to take transactions");
                        }
                    }
                    Ok(None) => {}
                    Err(error) => return tracing::debug!(%error, "malformed frame from a mempool"),
                }
                // A busy peer must leave time for the others.
                tokio::task::yield_now().await;
            }
        };
        tokio::select! {
            () = writing => {}
            () = reading => {}
        }
    }

    fn on_want(&self, key: &PublicKey) -> Option<Frame> {
        let state = self.state.borrow();
        state.bookmarks.on_want(state.clock.now(), key)
    }

    async fn on_frame(
        &self,
        frame: Frame,
        peer: &PublicKey,
        serves: bool,
    ) -> Result<(), SubmitError> {
        match frame {
            Frame::Transactions(transactions) => {
                let prevails = !serves && self.state.borrow().rounds.arbiter() == Some(peer);
                let offer = |(age, bytes)| Offer { bytes, age, is_own: false, prevails };
                let offers = transactions.into_iter().map(offer).collect();
                self.pool.take(offers).await?;
            }
            Frame::Asked(accounts) => {
                accounts.iter().for_each(|account| self.pool.on_asked(account));
                // Followers have no streams to each other.
                if serves && !self.is_validator(peer) {
                    self.state.send_modify(|state| {
                        accounts.iter().for_each(|account| state.board.on_asked(*account, false));
                    });
                }
            }
            Frame::Pong(round) if !serves => {
                self.state.send_modify(|state| state.rounds.on_pong(peer, round));
            }
            Frame::Bookmark(new) => {
                let is_validator = self.is_validator(peer);
                let mut is_sound = true;
                self.state.send_if_modified(|state| {
                    let now = state.clock.now();
                    is_sound = state.bookmarks.on_bookmark(now, *peer, is_validator, new);
                    false
                });
                if !is_sound {
                    return Err(SubmitError::Refused { reason: "forged bookmark".to_owned() });
                }
            }
            Frame::Ping(_) | Frame::Pong(_) | Frame::WantBookmark(_) => {}
        }
        Ok(())
    }
}
