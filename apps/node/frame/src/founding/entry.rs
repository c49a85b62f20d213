//! One resource of the cluster: its stored stage, and the steps that change it.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use aether_mesh::Node;
use aether_node_api::{
    problem::Problem,
    replication::{ReplicationState, kind::Kind},
};
use aether_store::{Batch, Durability, Keyspace, Store};
use anyhow::anyhow;
use serde::{Deserialize, Serialize};
use tokio::{
    sync::Mutex,
    time::{Instant, timeout},
};

use super::{
    KEYSPACE, Notice, Resource, Terms,
    proto::{Answer, Copy, Progress, Role, Stage, Step, View, survey::Survey, terms::difference},
};

/// How long a new resource may have no majority, with all members up, before it is founded anew.
const STUCK_AFTER: Duration = Duration::from_secs(15);
/// How long an answer waits for a step to end.
const STEP_WAIT: Duration = Duration::from_millis(300);

/// What all resources' steps in one round are decided by.
#[derive(Clone, Copy)]
pub(super) struct Round<'a> {
    pub(super) role: Role,
    pub(super) survey: &'a Survey,
    /// The number of members.
    pub(super) members: usize,
    /// Why this node must take part in no founding now.
    pub(super) veto: Option<&'a str>,
}

/// What is stored besides the stage, in a row of its own.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Record {
    /// Whether the node took part in the founding of the copy that it has yet to open.
    is_founder: bool,
    /// The id of the copy that the node founded as the only member.
    founded_alone: Option<String>,
    /// The name of a node that has shown that the cluster had the resource before that copy.
    earlier_holder: Option<String>,
    /// Whether the node has an open copy. One that goes while the node runs was given up by an
    /// operator, and one that goes in between is lost.
    is_held: bool,
}

pub(super) struct Entry {
    /// The kind and the name, such as `store default`. It is the key on disk and between nodes.
    pub(super) label: String,
    pub(super) kind: &'static Kind,
    pub(super) terms: Terms,
    /// Whether the resource was open when the node started.
    pub(super) was_open: bool,
    is_lost: AtomicBool,
    record: Mutex<Record>,
    resource: Box<dyn Resource>,
    node: Node,
    stages: Keyspace,
    /// Locked during a step, so that a peer never sees one copy with the stage of another.
    stage: Mutex<Stage>,
    unavailable_since: Mutex<Option<Instant>>,
}

fn failed(problem: Problem) -> anyhow::Error {
    anyhow!(problem.detail)
}

fn record_key(label: &str) -> String {
    format!("record of {label}")
}

/// Notes in a repaired store that the node has held the resources of these kinds and names. The
/// damage may have taken the notes of that too, and the node would then found empty ones instead.
pub fn note_held(store: &Store, resources: &[(&str, &str)]) -> anyhow::Result<()> {
    let stages = store.keyspace(KEYSPACE)?;
    let record = serde_json::to_vec(&Record { is_held: true, ..Record::default() })?;
    let open = serde_json::to_vec(&Stage::Open)?;
    let mut batch = Batch::new();
    for (kind, name) in resources {
        let label = format!("{kind} {name}");
        batch.put(&stages, record_key(&label), &record).put(&stages, label, &open);
    }
    Ok(store.commit(batch, Durability::Synced).wait()?)
}

impl Entry {
    pub(super) async fn load(
        node: &Node,
        kind: &'static Kind,
        name: &str,
        resource: Box<dyn Resource>,
    ) -> anyhow::Result<Self> {
        let label = format!("{} {name}", kind.id.as_str());
        let stages = node.store().keyspace(KEYSPACE)?;
        let record: Record = match stages.get(record_key(&label).as_bytes())? {
            Some(stored) => serde_json::from_slice(&stored)?,
            None => Record::default(),
        };
        let stage = match stages.get(label.as_bytes())? {
            Some(stored) => serde_json::from_slice(&stored)?,
            // A copy without a stage was made by hand, and must never be discarded.
            None if record.is_held || !matches!(resource.ticket().await, Ok(None)) => Stage::Open,
            None => Stage::Joining,
        };
        if stage != Stage::Open {
            resource.withhold().await;
        }
        let was_open = stage == Stage::Open;
        let is_lost = AtomicBool::new(was_open && record.is_held && !resource.is_held().await);
        let entry = Self {
            label,
            kind,
            terms: resource.terms(),
            was_open,
            is_lost,
            record: Mutex::new(record),
            resource,
            node: node.clone(),
            stages,
            stage: Mutex::new(stage),
            unavailable_since: Mutex::default(),
        };
        entry.stop_if_second().await;
        Ok(entry)
    }

    /// Whether the node got its copy from other nodes by its settings.
    pub(super) async fn has_joined(&self) -> bool {
        let is_by_settings = matches!(self.stages.get(self.label.as_bytes()), Ok(Some(_)));
        is_by_settings && self.record.lock().await.founded_alone.is_none()
    }

    /// Returns the notice that this node's copy is a second one, if the node has noted that.
    async fn second(&self) -> Option<Notice> {
        let Record { founded_alone, earlier_holder, .. } = self.record.lock().await.clone();
        let holder = earlier_holder?;
        // A copy that has stopped may give no ticket.
        let is_replaced =
            self.resource.ticket().await.is_ok_and(|own| own.unzip().0 != founded_alone);
        (!is_replaced).then(|| Notice::Twice { label: self.label.clone(), holder, is_second: true })
    }

    async fn stop_if_second(&self) {
        if let Some(notice) = self.second().await {
            self.resource.stop(format!("{}; {}", notice.says(), notice.advice())).await;
        }
    }

    /// Stops a copy that only this node has, if others have joined an earlier one.
    async fn give_way(&self, survey: &Survey) -> anyhow::Result<()> {
        let record = self.record.lock().await.clone();
        if let Some(id) = &record.founded_alone
            && record.earlier_holder.is_none()
            && survey.open_copies(&self.label).iter().all(|(_, copy)| copy.id != *id)
            && let Some(holder) = survey.has_joined_another(&self.label, id)
            && matches!(self.resource.ticket().await, Ok(Some((own, _))) if own == *id)
        {
            let earlier_holder = Some(holder.to_owned());
            self.remember(|record| Record { earlier_holder, ..record }).await?;
            self.stop_if_second().await;
        }
        Ok(())
    }

    pub(super) async fn is_open(&self) -> bool {
        *self.stage.lock().await == Stage::Open
    }

    /// Whether the node still has to join the resource, or to join it again.
    pub(super) async fn is_lacking(&self) -> bool {
        !self.is_open().await || self.is_lost.load(Ordering::Relaxed)
    }

    pub(super) async fn answer(&self) -> Answer {
        if self.second().await.is_some() {
            return Answer::Unknown;
        }
        // A slow step must not hold up the answers about the other resources.
        let Ok(stage) = timeout(STEP_WAIT, self.stage.lock()).await else { return Answer::Unknown };
        match self.resource.ticket().await {
            Ok(Some((id, ticket))) => Answer::Has(Copy { id, ticket, stage: *stage }),
            // This node has left or lost the resource, which may well go on.
            Ok(None) if *stage == Stage::Open => Answer::Unknown,
            Ok(None) => Answer::Nothing,
            Err(_) => Answer::Unknown,
        }
    }

    /// Takes the step that follows from a round, and returns what is in the way, if anything.
    pub(super) async fn advance(&self, round: Round<'_>) -> Option<String> {
        let stepped = match self.is_open().await {
            false => self.step(round).await,
            true if self.is_lost.load(Ordering::Relaxed) => self.rejoin(round).await,
            true => self.give_way(round.survey).await.map(|()| None),
        };
        let label = &self.label;
        stepped.unwrap_or_else(|error| Some(format!("failed to set up the {label}: {error:#}")))
    }

    async fn step(&self, round: Round<'_>) -> anyhow::Result<Option<String>> {
        let label = &self.label;
        let stage = *self.stage.lock().await;
        let own = self.resource.ticket().await.map_err(failed)?;
        let own = own.map(|(id, ticket)| Copy { id, ticket, stage });
        let others = &round.survey.answers(label, &self.terms);
        let guests = &round.survey.guests_answers(label);
        let view = View { role: round.role, own: own.as_ref(), others, guests };
        let step = view.next(self.progress(view).await);
        let veto = round.veto.map(str::to_owned);
        let mut stage = self.stage.lock().await;
        match step {
            Step::Wait => return Ok(round.survey.obstacle(label, &self.terms).or(veto)),
            Step::Found if veto.is_some() => return Ok(veto),
            Step::Join(_) if veto.is_some() && view.is_founding() => return Ok(veto),
            Step::Found => {
                self.start_over(&mut stage, true).await?;
                tracing::info!("founding the {label}");
                self.resource.found().await.map_err(failed)?;
            }
            Step::Join(copy) => {
                if let Some(refusal) = self.refusal(copy, round) {
                    return Ok(Some(refusal));
                }
                self.start_over(&mut stage, view.is_founding()).await?;
                tracing::info!("joining the {label}");
                self.resource.join(&copy.ticket).await.map_err(failed)?;
            }
            Step::Mark(Stage::Open) => {
                let alone = own.as_ref().filter(|_| others.is_empty()).map(|own| own.id.clone());
                self.open(&mut stage, alone).await?;
            }
            Step::Mark(next) => self.store(&mut stage, next).await?,
        }
        Ok(None)
    }

    /// `alone` is the copy's id if the cluster has no other member.
    async fn open(&self, stage: &mut Stage, alone: Option<String>) -> anyhow::Result<()> {
        let is_founder = self.record.lock().await.is_founder;
        if is_founder {
            self.resource.start_voting().await.map_err(failed)?;
        }
        let founded_alone = alone.filter(|_| is_founder);
        self.remember(|_| Record { founded_alone, is_held: true, ..Record::default() }).await?;
        self.store(stage, Stage::Open).await?;
        self.resource.open().await;
        tracing::info!("the {} is open", self.label);
        Ok(())
    }

    /// Returns why a copy isn't joined: it has other settings, which most members haven't accepted.
    fn refusal(&self, copy: &Copy, round: Round<'_>) -> Option<String> {
        let label = &self.label;
        let theirs = self.resource.terms_of(&copy.ticket, copy.stage != Stage::Open);
        let what = difference(&theirs, &self.terms)?;
        let is_accepted = round.survey.is_accepted(label, &copy.id, round.members);
        (!is_accepted).then(|| format!("the {label} that another node offers has {what}"))
    }

    /// Replaces a lost copy. It is never founded again.
    async fn rejoin(&self, round: Round<'_>) -> anyhow::Result<Option<String>> {
        let Some(&(_, copy)) = round.survey.open_copies(&self.label).first() else {
            return Ok(Some("no node that answers has a copy".to_owned()));
        };
        let refusal = self.refusal(copy, round);
        if refusal.is_none() && !self.resource.is_held().await {
            self.resource.rejoin(&copy.ticket).await.map_err(failed)?;
            tracing::info!("joined the {} again", self.label);
        }
        Ok(refusal)
    }

    /// Stores whether the node has an open copy, if that has changed.
    pub(super) async fn note_holding(&self) -> anyhow::Result<()> {
        if !self.is_open().await {
            return Ok(());
        }
        let is_held = self.resource.is_held().await;
        let was_lost = self.is_lost.fetch_and(!is_held, Ordering::Relaxed);
        self.remember(|record| Record { is_held: is_held || was_lost, ..record }).await
    }

    /// Returns the notices about an open resource. `why` explains why a lost one isn't back.
    pub(super) async fn notices(&self, survey: &Survey, why: &str) -> Vec<Notice> {
        let label = self.label.clone();
        let command = self.kind.command;
        if !self.resource.is_held().await {
            return vec![match self.is_lost.load(Ordering::Relaxed) {
                true => Notice::Lost { label, command, why: why.to_owned() },
                false => Notice::Left { label, command },
            }];
        }
        if let Some(second) = self.second().await {
            return vec![second];
        }
        let Ok(Some((id, _))) = self.resource.ticket().await else { return Vec::new() };
        let copies = survey.open_copies(&label);
        let holders = 1 + copies.iter().filter(|(_, copy)| copy.id == id).count();
        let is_second =
            holders == 1 && self.record.lock().await.founded_alone.as_ref() == Some(&id);
        let other = copies.iter().find(|(_, copy)| copy.id != id);
        let twice = other.map(|&(name, _)| Notice::Twice { label, holder: name.into(), is_second });
        twice.into_iter().chain(self.resource.check_voters(holders).await).collect()
    }

    /// Describes how this node's copy differs from its settings, if it does.
    pub(super) async fn edits(&self) -> Option<String> {
        let (_, ticket) = self.resource.ticket().await.ok()??;
        difference(&self.resource.terms_of(&ticket, false), &self.terms)
    }

    #[expect(clippy::disallowed_methods, reason = "the driver owns the clock")]
    async fn progress(&self, view: View<'_>) -> Progress {
        let state = match view.is_gathered() {
            true => self.resource.state(view.others.len() + 1).await,
            false => ReplicationState::Joining,
        };
        let mut since = self.unavailable_since.lock().await;
        *since = (state == ReplicationState::Unavailable).then(|| since.unwrap_or(Instant::now()));
        match state {
            ReplicationState::Healthy => Progress::Complete,
            _ if since.take_if(|since| since.elapsed() > STUCK_AFTER).is_some() => Progress::Stuck,
            _ => Progress::Pending,
        }
    }

    async fn start_over(&self, stage: &mut Stage, is_founder: bool) -> anyhow::Result<()> {
        self.store(stage, Stage::Joining).await?;
        self.resource.discard().await.map_err(failed)?;
        self.remember(|_| Record { is_founder, ..Record::default() }).await
    }

    async fn remember(&self, change: impl FnOnce(Record) -> Record) -> anyhow::Result<()> {
        let mut record = self.record.lock().await;
        let next = change(record.clone());
        if *record != next {
            let mut batch = Batch::new();
            batch.put(&self.stages, record_key(&self.label), &serde_json::to_vec(&next)?);
            self.node.store().commit(batch, Durability::Synced).await?;
            *record = next;
        }
        Ok(())
    }

    async fn store(&self, stage: &mut Stage, next: Stage) -> anyhow::Result<()> {
        let mut batch = Batch::new();
        batch.put(&self.stages, self.label.as_str(), &serde_json::to_vec(&next)?);
        self.node.store().commit(batch, Durability::Synced).await?;
        *stage = next;
        Ok(())
    }
}
