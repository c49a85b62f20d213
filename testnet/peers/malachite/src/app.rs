//! The application: pending commands, the values built from them, and decided values.
//!
//! A validator proposes the commands submitted to it, so that they cross the network once. A
//! decided value is written to a file before the next height starts and before submitters are
//! notified.

use std::{
    collections::{BTreeMap, VecDeque},
    fs::File,
    io::Write as _,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use anyhow::Context as _;
use arc_malachitebft_app_channel::{
    AppMsg, Channels, NetworkMsg,
    app::{
        engine::host::{HeightParams, Next, SyncedValueOutcome},
        streaming::{StreamContent, StreamId, StreamMessage},
        types::{
            LocallyProposedValue, ProposedValue,
            core::{
                CommitCertificate, Context as _, Height as _, LinearTimeouts, Round,
                Validator as _, Validity,
            },
            sync::RawDecidedValue,
        },
    },
};
use bytes::Bytes;
use peer_sample::group::{COMMAND, Member};
use tokio::sync::{mpsc, oneshot};

use crate::{
    codec::decided,
    context::{Group, Height, Id, Part, Validators, Value},
};

/// The maximum bytes of pending commands per validator, as in Aether. More are refused.
const MAX_WAITING: usize = 32 << 20;
/// The number of decided values retained for lagging validators.
const KEPT: usize = 32;

/// A pending command and the channel that notifies its submitter.
type Waiting = (Vec<u8>, oneshot::Sender<()>);

#[derive(Debug, Default)]
struct Shared {
    waiting: VecDeque<Waiting>,
    /// The number of decided commands, and the hash of their sequence.
    applied: (usize, [u8; 32]),
}

/// A handle for submitting commands to a validator.
#[derive(Clone, Debug, Default)]
pub(crate) struct AppHandle(Arc<Mutex<Shared>>);

impl AppHandle {
    fn lock(&self) -> MutexGuard<'_, Shared> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Member for AppHandle {
    async fn submit(&self, command: Vec<u8>) -> bool {
        let (done, answer) = oneshot::channel();
        {
            let mut shared = self.lock();
            if shared.waiting.len() * COMMAND >= MAX_WAITING {
                return false;
            }
            shared.waiting.push_back((command, done));
        }
        answer.await.is_ok()
    }

    async fn standing(&self) -> anyhow::Result<String> {
        let (count, hash) = self.lock().applied;
        Ok(format!("{count} {}", Id(hash)))
    }
}

pub(crate) struct App {
    pub(crate) validators: Validators,
    pub(crate) handle: AppHandle,
    /// The maximum number of commands per value.
    pub(crate) batch: usize,
    /// The file to which decided values are written.
    pub(crate) file: Arc<File>,
    pub(crate) is_synced: bool,
    /// Values that are proposed but not yet decided.
    pub(crate) proposed: BTreeMap<(Height, Id), Value>,
    /// The commands in this validator's own undecided proposals.
    pub(crate) own: BTreeMap<(Height, Id), Vec<Waiting>>,
    pub(crate) kept: BTreeMap<Height, RawDecidedValue<Group>>,
}

impl App {
    /// Handles Malachite's requests until it stops.
    pub(crate) async fn run(mut self, mut channels: Channels<Group>) -> anyhow::Result<()> {
        while let Some(message) = channels.consensus.recv().await {
            // The requester may have moved on or stopped.
            let _ = match message {
                AppMsg::ConsensusReady { reply } => {
                    reply.send((Height::INITIAL, self.params())).map_err(drop)
                }
                AppMsg::StartedRound { reply_value, .. } => reply_value.send(vec![]).map_err(drop),
                AppMsg::GetValue { height, round, reply, .. } => {
                    let value = self.make_value(height);
                    let commands = value.commands.clone();
                    let _ = reply.send(LocallyProposedValue::new(height, round, value));
                    publish(&channels.network, Part { height, round, commands }).await
                }
                AppMsg::RestreamProposal { height, round, value_id, .. } => {
                    match self.proposed.get(&(height, value_id)) {
                        Some(value) => {
                            let commands = value.commands.clone();
                            publish(&channels.network, Part { height, round, commands }).await
                        }
                        None => Ok(()),
                    }
                }
                AppMsg::ReceivedProposalPart { part, reply, .. } => {
                    let part = part.content.into_data();
                    reply.send(part.map(|part| self.take(part))).map_err(drop)
                }
                AppMsg::Decided { certificate, reply, .. } => {
                    self.decide(certificate).await?;
                    reply.send(()).map_err(drop)
                }
                AppMsg::Finalized { certificate, reply, .. } => {
                    let next = Next::Start(certificate.height.increment(), self.params());
                    reply.send(next).map_err(drop)
                }
                AppMsg::GetHistoryMinHeight { reply } => {
                    let first = self.kept.keys().next().copied();
                    reply.send(first.unwrap_or_default()).map_err(drop)
                }
                AppMsg::GetDecidedValues { range, reply } => {
                    let values = self.kept.range(range).map(|(_, value)| value.clone());
                    reply.send(values.collect()).map_err(drop)
                }
                AppMsg::ProcessSyncedValue {
                    height, round, value_bytes: commands, reply, ..
                } => {
                    let value = self.take(Part { height, round, commands });
                    reply.send(SyncedValueOutcome::Verdict(value)).map_err(drop)
                }
                AppMsg::ExtendVote { reply, .. } => reply.send(None).map_err(drop),
                AppMsg::VerifyVoteExtensions { extensions, reply, .. } => {
                    let all = extensions.into_iter().map(|(place, ())| (place, Ok(())));
                    reply.send(all.collect()).map_err(drop)
                }
            };
        }
        Ok(())
    }

    fn params(&self) -> HeightParams<Group> {
        // Without a target time, a height starts as soon as the previous one is decided.
        HeightParams::new(self.validators.clone(), LinearTimeouts::default(), None)
    }

    /// Builds a value from the oldest pending commands.
    fn make_value(&mut self, height: Height) -> Value {
        let commands: Vec<Waiting> = {
            let mut shared = self.handle.lock();
            let count = shared.waiting.len().min(self.batch);
            shared.waiting.drain(..count).collect()
        };
        let mut bytes = Vec::with_capacity(commands.len() * COMMAND);
        commands.iter().for_each(|(command, _)| bytes.extend_from_slice(command));
        let value = Value::new(height, bytes.into());
        self.own.insert((height, value.id), commands);
        self.proposed.insert((height, value.id), value.clone());
        value
    }

    /// Accepts another validator's value. The signed hash ties it to the proposal.
    fn take(&mut self, part: Part) -> ProposedValue<Group> {
        let Part { height, round, commands } = part;
        let value = Value::new(height, commands);
        self.proposed.insert((height, value.id), value.clone());
        let proposer = *Group.select_proposer(&self.validators, height, round).address();
        let validity = Validity::Valid;
        ProposedValue { height, round, valid_round: Round::Nil, proposer, value, validity }
    }

    async fn decide(&mut self, certificate: CommitCertificate<Group>) -> anyhow::Result<()> {
        let (height, id) = (certificate.height, certificate.value_id);
        let value = self.proposed.remove(&(height, id)).context("what is decided was proposed")?;
        let (commands, is_synced) = (value.commands.clone(), self.is_synced);
        let file = Arc::clone(&self.file);
        let write = move || {
            (&*file).write_all(&commands)?;
            if is_synced { file.sync_data() } else { Ok(()) }
        };
        tokio::task::spawn_blocking(write).await??;
        let later = (height.increment(), Id([0; 32]));
        self.proposed = self.proposed.split_off(&later);
        let later = self.own.split_off(&later);
        let own = std::mem::replace(&mut self.own, later);
        let mut shared = self.handle.lock();
        for ((_, proposed), commands) in own.into_iter().rev() {
            if proposed == id {
                for (_, done) in commands {
                    // The submitter may be gone.
                    let _ = done.send(());
                }
            } else {
                commands.into_iter().rev().for_each(|command| shared.waiting.push_front(command));
            }
        }
        let (count, hash) = &mut shared.applied;
        if !value.commands.is_empty() {
            *count += value.commands.len() / COMMAND;
            *hash = *blake3::hash(&[*hash, id.0].concat()).as_bytes();
        }
        drop(shared);
        self.kept.insert(height, decided(value.commands, certificate));
        while self.kept.len() > KEPT {
            self.kept.pop_first();
        }
        Ok(())
    }
}

/// Broadcasts the commands of a value.
async fn publish(network: &mpsc::Sender<NetworkMsg<Group>>, part: Part) -> Result<(), ()> {
    let round = part.round.as_u32().unwrap_or(0);
    let stream = [&part.height.0.to_be_bytes()[..], &round.to_be_bytes()].concat();
    let stream = StreamId::new(Bytes::from(stream));
    let message = StreamMessage::new(stream, 0, StreamContent::Data(part));
    network.send(NetworkMsg::PublishProposalPart(message)).await.map_err(drop)
}
