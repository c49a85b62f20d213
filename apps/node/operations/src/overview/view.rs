//! Assembles the API's answers from the known nodes and their cached answers.

use std::{collections::BTreeMap, time::Duration};

use aether_core::Time;
use aether_mesh::PeerId;
use aether_node_api::{
    diagnosis::Diagnosis,
    overview::{
        Gathered, Overview, OverviewAnswer as Answer, OverviewNode, OverviewState as State,
    },
    replication::Replication,
};

use super::{
    cache::{Cache, STALE, Slot},
    history::History,
    links::{End, links},
    problems::{self, Observed},
    report::Report,
    roll::Roll,
    wire::Miss,
};

/// The routes that the overview is made of. The last is asked of this node only, for the leaders.
pub(super) const REPORT: &str = "/v1/overview/report";
pub(super) const DOCTOR: &str = "/v1/doctor?brief=true";
pub(super) const REPLICATION: &str = "/v1/replication";

/// The age up to which a node's findings count.
const FINDINGS_VALID: Duration = Duration::from_secs(30);

/// What this node knows at one moment.
pub(super) struct View<'a> {
    pub(super) now: Time,
    /// The same moment in milliseconds since 1970.
    pub(super) time: u64,
    /// The connected peers, each with the time since it was last heard.
    pub(super) silences: BTreeMap<PeerId, Duration>,
    pub(super) roll: &'a Roll,
    pub(super) cache: &'a Cache,
}

impl View<'_> {
    pub(super) fn overview(&self, mesh: &str, history: &mut History) -> Overview {
        let own = self.roll.own;
        let names = self.roll.names();
        let leaders = self.leaders();
        let report = |(peer, _): &(PeerId, String)| self.cache.get(peer, REPORT)?.parse::<Report>();
        let reports: Vec<_> = names.iter().map(report).collect();
        let observe = |((peer, name), report): (&(PeerId, String), &Option<Report>)| {
            let mut observed = self.observe(*peer, name, report.as_ref());
            let led = leaders.iter().filter(|(_, leader)| **leader == Some(*peer));
            let is_live = observed.node.state == State::Live;
            observed.node.leads = led.filter(|_| is_live).map(|(led, _)| led.clone()).collect();
            observed
        };
        let all: Vec<_> = names.iter().zip(&reports).map(observe).collect();
        let ends = all.iter().zip(&reports).map(|(one, report)| self.end(one, report.as_ref()));
        let links = links(&ends.collect::<Vec<_>>());
        let mut problems = problems::problems(own, &all, &links);
        history.note_leaders(self.time, &leaders);
        history.note_problems(self.time, &mut problems, self.is_complete());
        let name = names.iter().find(|(peer, _)| *peer == own).map(|(_, name)| name.clone());
        Overview {
            time: self.time,
            peer: own,
            name: name.unwrap_or_default(),
            mesh: mesh.to_owned(),
            problems,
            nodes: all.into_iter().map(|one| one.node).collect(),
            omitted: self.roll.omitted,
            links,
            events: history.events(&names),
        }
    }

    /// Returns the answers to a path of all nodes, or of one.
    pub(super) fn gathered(&self, path: &str, only: Option<PeerId>) -> Vec<Gathered> {
        let gathered = |(peer, name)| {
            let slot = self.cache.get(&peer, path);
            let last = slot.and_then(|slot| slot.answer.as_ref());
            let (answer, note) = self.outcome(peer, slot);
            Gathered {
                peer,
                name,
                answer,
                note,
                status: last.map(|(_, last)| last.status),
                body: last.map(|(_, last)| last.body.clone()),
                age_seconds: last.map(|(at, _)| self.now.since(*at).as_secs_f64()),
                stale: self.is_stale(peer, slot),
            }
        };
        let names = self.roll.names().into_iter();
        names.filter(|(peer, _)| only.is_none_or(|only| only == *peer)).map(gathered).collect()
    }

    fn is_stale(&self, peer: PeerId, slot: Option<&Slot>) -> bool {
        let answered = slot.filter(|slot| slot.answer.is_some());
        answered.is_some_and(|slot| slot.is_stale(self.now) || self.roll.nodes[&peer].is_gone())
    }

    /// Whether no node's old report or findings are about to be replaced.
    fn is_complete(&self) -> bool {
        let is_awaited = |peer, path| {
            self.cache.get(peer, path).is_some_and(|slot| slot.is_awaited(self.now, STALE))
        };
        !self.roll.nodes.keys().any(|peer| is_awaited(peer, REPORT) || is_awaited(peer, DOCTOR))
    }

    /// Returns what came of the last request, and an explanation.
    fn outcome(&self, peer: PeerId, slot: Option<&Slot>) -> (Answer, Option<String>) {
        let miss = slot.and_then(|slot| slot.failure.as_ref()).map(|failure| &failure.miss);
        let (answer, note) = match miss {
            _ if self.roll.nodes[&peer].is_gone() => {
                (Answer::Silent, "it is down, or cut off from this node".to_owned())
            }
            _ if slot.is_some_and(Slot::may_be_starting) => return (Answer::Pending, None),
            None if slot.is_some_and(|slot| slot.answer.is_some()) => return (Answer::Ok, None),
            None => return (Answer::Pending, None),
            Some(Miss::TimedOut) => (Answer::Silent, "it did not answer in time".to_owned()),
            Some(Miss::Failed(why)) => (Answer::Silent, why.clone()),
            Some(Miss::Refused) => {
                let advice = problems::admit(self.roll.own);
                (Answer::Refused, format!("it doesn't let this node see it: {advice}"))
            }
            Some(Miss::Unsupported) => (
                Answer::Unsupported,
                format!("it runs another program than `aether`: {}", problems::ASK_THERE),
            ),
        };
        (answer, Some(note))
    }

    /// The roster's probes take seconds to fail. So a node is also suspect if it has just lost the
    /// connection on which it answered, or hasn't been seen since requests to it began to fail.
    fn state(&self, peer: PeerId, slot: Option<&Slot>) -> State {
        let entry = &self.roll.nodes[&peer];
        let failure = slot.and_then(|slot| slot.failure.as_ref());
        let is_lost = failure.is_some_and(|failure| {
            !failure.miss.is_reply() && !failure.was_heard && entry.seen < failure.since
        });
        let has_dropped = !self.silences.contains_key(&peer)
            && slot.and_then(|slot| slot.age(self.now)).is_some_and(|age| age <= STALE);
        match entry.state {
            State::Live if (is_lost || has_dropped) && peer != self.roll.own => State::Suspect,
            state => state,
        }
    }

    fn observe(&self, peer: PeerId, name: &str, report: Option<&Report>) -> Observed {
        let slot = self.cache.get(&peer, REPORT);
        let (answer, note) = match self.outcome(peer, slot) {
            (Answer::Ok, _) if report.is_none() => {
                (Answer::Silent, Some("it answers, but not with a valid report".to_owned()))
            }
            outcome => outcome,
        };
        let state = self.state(peer, slot);
        let age = slot.and_then(|slot| slot.age(self.now));
        let node = OverviewNode {
            peer,
            name: name.to_owned(),
            is_self: peer == self.roll.own,
            state,
            answer,
            note,
            answered: age.map(|age| self.time.saturating_sub(age.as_millis() as u64)),
            stale: self.is_stale(peer, slot) || report.is_some() && state != State::Live,
            version: self.roll.nodes[&peer].agent.clone(),
            uptime_seconds: report.map(|report| report.uptime_seconds),
            cpu: report.and_then(|report| report.cpu),
            memory_bytes: report.and_then(|report| report.memory_bytes),
            disk_free_bytes: report.and_then(|report| report.disk_free_bytes),
            leads: Vec::new(),
        };
        let is_valid = |slot: &&Slot| {
            state == State::Live && slot.age(self.now).is_some_and(|age| age <= FINDINGS_VALID)
        };
        let diagnosis = self.cache.get(&peer, DOCTOR).filter(is_valid);
        let diagnosis = diagnosis.and_then(Slot::parse::<Diagnosis>);
        let failure = slot.and_then(|slot| slot.failure.as_ref());
        Observed {
            node,
            findings: diagnosis.map(|diagnosis| diagnosis.findings).unwrap_or_default(),
            unanswered: failure.map(|failure| self.now.since(failure.since)).unwrap_or_default(),
        }
    }

    fn end<'a>(&self, one: &Observed, report: Option<&'a Report>) -> End<'a> {
        let OverviewNode { peer, is_self, state, stale, .. } = one.node;
        let slot = self.cache.get(&peer, REPORT);
        let failure = slot.and_then(|slot| slot.failure.as_ref());
        End {
            peer,
            is_self,
            state,
            report: report.filter(|_| !stale).zip(slot.and_then(|slot| slot.age(self.now))),
            ignores: failure.filter(|failure| failure.was_heard).map(|_| one.unanswered),
        }
    }

    /// Returns the leaders of this node's stores, sharded maps and broker.
    fn leaders(&self) -> BTreeMap<String, Option<PeerId>> {
        let slot = self.cache.get(&self.roll.own, REPLICATION);
        let all: Vec<Replication> = slot.and_then(Slot::parse).unwrap_or_default();
        let leader = |Replication { kind, name, members, .. }| {
            let led = if name == kind.as_str() { name } else { format!("{kind} {name}") };
            (led, members.iter().find(|member| member.is_leader).map(|member| member.peer))
        };
        all.into_iter().map(leader).collect()
    }
}
