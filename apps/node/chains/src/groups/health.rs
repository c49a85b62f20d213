//! A group's [`Health`] as the report that all readers share.

pub mod concerns;
mod conditions;

use aether_consensus::{Health, Status};
use aether_core::PublicKey;
use aether_node_api::replication::{
    ReplicaConcern, ReplicaCondition, ReplicaHealth, ReplicationKind,
    kind::{Cluster, Kind, Membership, Selector},
};
use aether_node_frame::replication::{Replicated, Subject, Verdict, advice};
use futures::future::{BoxFuture, FutureExt as _};

use super::GroupEntry;

/// The kind reported for registry groups, and for any group whose application is unknown.
pub const GROUP: Kind = Kind {
    id: ReplicationKind::Group,
    command: "aether group",
    path: "groups",
    selector: Selector::Argument,
    membership: Membership::Voters,
    namespace: None,
};

impl Replicated for GroupEntry {
    fn cluster(&self) -> Cluster<'_> {
        Cluster { kind: self.kind(), name: self.name() }
    }

    fn halt(&self) -> BoxFuture<'_, Option<ReplicaCondition>> {
        self.condition().map(|condition| condition.is_halt().then_some(condition)).boxed()
    }

    fn has_member(&self, node: PublicKey) -> BoxFuture<'_, bool> {
        let is_validator = move |status: Status| status.validators.index(&node).is_some();
        self.status().map(move |status| status.is_some_and(is_validator)).boxed()
    }

    fn is_ready<'a>(&'a self, _: Subject<'a>) -> BoxFuture<'a, bool> {
        self.condition().map(|condition| !condition.is_outage() && !self.is_importing()).boxed()
    }

    fn describe<'a>(&'a self, subject: Subject<'a>) -> BoxFuture<'a, ReplicaHealth> {
        async move {
            let report = match self.health().await {
                Some(health) if health.is_available() && self.is_importing() => {
                    let verdict =
                        Verdict::new(ReplicaCondition::Founding, "importing its genesis file");
                    let verdict = verdict.advise(subject.advice(advice::IMPORTING));
                    ReplicaHealth { may_stop: true, ..subject.report(verdict) }
                }
                Some(health) => describe(subject, &health, self.split(subject)),
                None => ReplicaHealth { may_stop: true, ..subject.report(self.closed(subject)) },
            };
            ReplicaHealth { id: Some(self.id().to_string()), ..report }
        }
        .boxed()
    }
}

impl GroupEntry {
    fn is_importing(&self) -> bool {
        self.member().is_ok_and(|member| member.is_importing())
    }

    async fn condition(&self) -> ReplicaCondition {
        let health = self.health().await;
        health.as_ref().map_or_else(|| self.closed_condition(), conditions::condition)
    }

    /// Returns the concern that a member is on the other side of a recovery.
    fn split(&self, subject: Subject<'_>) -> Option<ReplicaConcern> {
        let member = self.member().ok()?;
        let group = member.recovery();
        match group.recovered_by() {
            Some(peer) => Some(concerns::recovered(subject, peer)),
            None => Some(concerns::left_behind(subject, group.left_behind()?)),
        }
    }

    /// Returns why no member answers.
    fn closed_condition(&self) -> ReplicaCondition {
        if self.failure().is_some() || self.member().is_ok() {
            ReplicaCondition::Failed
        } else if self.genesis().is_some() {
            // The group has started, and is being opened.
            ReplicaCondition::Behind
        } else {
            ReplicaCondition::Founding
        }
    }

    fn closed(&self, subject: Subject<'_>) -> Verdict {
        let condition = self.closed_condition();
        if !condition.is_halt() {
            let verdict = Verdict::new(condition, "not started yet");
            return Verdict { advice: self.next_step(), ..verdict };
        }
        let verdict = subject.stopped_verdict(self.failure().unwrap_or("see the node's log"), None);
        verdict.advise(subject.advice(advice::RESYNC))
    }
}

/// Describes a running group.
pub fn describe(
    subject: Subject<'_>,
    health: &Health,
    split: Option<ReplicaConcern>,
) -> ReplicaHealth {
    let mut verdict = conditions::verdict(subject, health);
    if let Some(concern) = split {
        // A second recovery would split the group, so joining the first comes before it.
        verdict.advice = verdict.advice.map(|own| format!("{}; otherwise {own}", concern.advice));
        verdict.concerns.push(concern);
    }
    verdict.concerns.extend(health.concerns.iter().map(|found| concerns::explain(subject, *found)));
    verdict
        .concerns
        .extend(health.history.awaited.map(|archive| concerns::last_copy(subject, &archive)));
    ReplicaHealth {
        missing_blocks: health.history.missing,
        is_fetching_blocks: health.history.is_fetching,
        lost_blocks: health.history.lost,
        has_last_copy: health.history.is_last_copy,
        spare: health.spare,
        has_joined: health.has_joined,
        may_stop: health.may_stop || verdict.condition.is_halt(),
        ..subject.report(verdict)
    }
}
