//! What a node concludes from the other nodes' replies in one round.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{
    Answer, Copy,
    terms::{Terms, difference},
};

/// The most nodes outside the members that a message names.
const MAX_NAMED: usize = 4;

/// What a node tells the others of its cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Statement {
    /// By label.
    pub(crate) answers: BTreeMap<String, Answer>,
    /// The settings that concern the whole cluster.
    pub(crate) settings: Option<Terms>,
    /// The settings of each resource that isn't open, by label.
    pub(crate) terms: BTreeMap<String, Terms>,
    /// The labels of the resources that the node has joined by its settings.
    pub(crate) joined: BTreeSet<String>,
}

#[derive(Clone, Debug)]
pub(crate) enum Heard {
    Silence,
    OtherSecret,
    Statement(Statement),
}

#[derive(Clone, Debug)]
pub(crate) struct Peer {
    pub(crate) name: String,
    pub(crate) heard: Heard,
}

pub(crate) struct Survey {
    /// This node's own [settings](Statement::settings).
    pub(crate) settings: Terms,
    /// The other members, in the order of the settings.
    pub(crate) members: Vec<Peer>,
    /// The other nodes of the mesh that are in some cluster.
    pub(crate) guests: Vec<Peer>,
}

impl Peer {
    pub(crate) const fn statement(&self) -> Option<&Statement> {
        match &self.heard {
            Heard::Statement(statement) => Some(statement),
            Heard::Silence | Heard::OtherSecret => None,
        }
    }

    fn answer(&self, label: &str) -> Option<&Answer> {
        self.statement()?.answers.get(label)
    }

    fn open_copy(&self, label: &str) -> Option<&Copy> {
        self.answer(label)?.open_copy()
    }
}

impl Survey {
    /// Returns the members' answers. One that objects takes part in no founding, but the copy that
    /// it has opened still counts.
    pub(crate) fn answers(&self, label: &str, terms: &Terms) -> Vec<Answer> {
        let answer = |member: &Peer| {
            let counts =
                member.open_copy(label).is_some() || self.objection(member, label, terms).is_none();
            member.answer(label).filter(|_| counts).cloned().unwrap_or(Answer::Unknown)
        };
        self.members.iter().map(answer).collect()
    }

    /// Returns the answers of the other nodes that may have a copy.
    pub(crate) fn guests_answers(&self, label: &str) -> Vec<Answer> {
        let answer = |guest: &Peer| match guest.heard {
            Heard::Silence => Some(Answer::Unknown),
            _ => guest.answer(label).cloned(),
        };
        self.guests.iter().filter_map(answer).collect()
    }

    /// Returns the open copies with their holders' names, the members' first.
    pub(crate) fn open_copies(&self, label: &str) -> Vec<(&str, &Copy)> {
        let peers = self.members.iter().chain(&self.guests);
        peers.filter_map(|peer| Some((peer.name.as_str(), peer.open_copy(label)?))).collect()
    }

    /// Names a node that got another copy than `id` from the cluster, and not by hand.
    pub(crate) fn has_joined_another(&self, label: &str, id: &str) -> Option<&str> {
        let holder = self.members.iter().chain(&self.guests).find(|peer| {
            peer.open_copy(label).is_some_and(|copy| copy.id != id)
                && peer.statement().is_some_and(|said| said.joined.contains(label))
        });
        holder.map(|peer| peer.name.as_str())
    }

    /// Whether most of `members` members have opened the copy with this id.
    pub(crate) fn is_accepted(&self, label: &str, id: &str, members: usize) -> bool {
        let copies = self.members.iter().filter_map(|member| member.open_copy(label));
        2 * copies.filter(|copy| copy.id == id).count() > members
    }

    /// Describes each member whose settings for the whole cluster differ from this node's.
    pub(crate) fn disagreements(&self) -> Vec<String> {
        self.members.iter().filter_map(|member| self.disagreement(member)).collect()
    }

    fn disagreement(&self, member: &Peer) -> Option<String> {
        let what = match &member.heard {
            Heard::Silence => return None,
            Heard::OtherSecret => "another cluster.secret".to_owned(),
            Heard::Statement(said) => difference(said.settings.as_ref()?, &self.settings)?,
        };
        Some(format!("member {} has {what}", member.name))
    }

    /// Returns why a member that has replied can't found a resource with this node.
    fn objection(&self, member: &Peer, label: &str, terms: &Terms) -> Option<String> {
        if let Some(disagreement) = self.disagreement(member) {
            return Some(disagreement);
        }
        let name = &member.name;
        let said = member.statement()?;
        if !said.answers.contains_key(label) {
            return Some(format!("member {name} doesn't list the {label} in its settings"));
        }
        let what = difference(said.terms.get(label)?, terms)?;
        Some(format!("for the {label}, member {name} has {what}"))
    }

    /// Returns what keeps the nodes from founding a resource, if anything.
    pub(crate) fn obstacle(&self, label: &str, terms: &Terms) -> Option<String> {
        let objection = self.members.iter().find_map(|member| self.objection(member, label, terms));
        let deciding = if self.members.is_empty() { &self.guests } else { &self.members };
        objection.or_else(|| self.silence(deciding)).or_else(|| {
            let peer = deciding.iter().find(|peer| peer.answer(label) == Some(&Answer::Unknown))?;
            Some(format!("node {} has left the {label}, or can't hand it over now", peer.name))
        })
    }

    /// Names the silent ones among `peers`. A member with a wrong secret or name has another key,
    /// so the nodes that it may be are named too.
    fn silence(&self, peers: &[Peer]) -> Option<String> {
        let silent = peers.iter().filter(|peer| matches!(peer.heard, Heard::Silence));
        let silent: Vec<_> = silent.map(|peer| peer.name.as_str()).collect();
        let suspect = |Peer { name, heard }: &Peer| match heard {
            Heard::Silence => None,
            Heard::OtherSecret => Some(format!("; node {name} has another cluster.secret")),
            Heard::Statement(said) => {
                let what = said.settings.as_ref().and_then(|all| difference(all, &self.settings));
                let what = what.unwrap_or_else(|| "no entry in cluster.members".to_owned());
                Some(format!("; node {name} has {what}"))
            }
        };
        let suspects: String = self.guests.iter().filter_map(suspect).take(MAX_NAMED).collect();
        (!silent.is_empty()).then(|| format!("no answer from {}{suspects}", silent.join(", ")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LABEL: &str = "chain shop";

    fn terms(value: &str) -> Terms {
        [("key".to_owned(), value.to_owned())].into()
    }

    fn says(label: &str, settings: &str, own: &str) -> Heard {
        Heard::Statement(Statement {
            answers: [(label.to_owned(), Answer::Nothing)].into(),
            settings: Some(terms(settings)),
            terms: [(label.to_owned(), terms(own))].into(),
            ..Statement::default()
        })
    }

    fn survey(member: Heard, guest: Heard) -> Survey {
        let peer = |name: &str, heard| vec![Peer { name: name.to_owned(), heard }];
        Survey { settings: terms("1"), members: peer("b", member), guests: peer("x", guest) }
    }

    #[test]
    fn each_difference_stops_the_founding_and_is_named() {
        for (member, guest, expected) in [
            (Heard::Silence, Heard::Silence, "no answer from b"),
            (Heard::Silence, Heard::OtherSecret, "x has another cluster.secret"),
            (Heard::Silence, says(LABEL, "1", "1"), "x has no entry in cluster.members"),
            (Heard::Silence, says(LABEL, "2", "1"), "x has other key (2 there, 1 here)"),
            (Heard::OtherSecret, Heard::Silence, "b has another cluster.secret"),
            (says("chain shp", "1", "1"), Heard::Silence, "b doesn't list the chain shop"),
            (says(LABEL, "2", "1"), Heard::Silence, "b has other key (2 there, 1 here)"),
            (says(LABEL, "1", "3"), Heard::Silence, "b has other key (3 there, 1 here)"),
        ] {
            let survey = survey(member, guest);
            let why = survey.obstacle(LABEL, &terms("1")).unwrap();
            assert!(why.contains(expected), "{why}");
            assert_eq!(survey.answers(LABEL, &terms("1")), [Answer::Unknown], "{why}");
        }
    }

    #[test]
    fn only_another_copy_that_was_joined_by_settings_is_an_earlier_one() {
        for (id, is_joined, holder) in
            [("1", true, Some("x")), ("1", false, None), ("2", true, None)]
        {
            let stage = super::super::Stage::Open;
            let copy = Copy { id: id.to_owned(), ticket: String::new(), stage };
            let mut said = Statement::default();
            said.answers.insert(LABEL.to_owned(), Answer::Has(copy));
            said.joined.extend(is_joined.then(|| LABEL.to_owned()));
            let survey = survey(Heard::Silence, Heard::Statement(said));
            assert_eq!(survey.has_joined_another(LABEL, "2"), holder);
        }
    }

    #[test]
    fn a_statement_without_terms_and_another_cluster_stop_nothing() {
        let answers = [(LABEL.to_owned(), Answer::Nothing)].into();
        let earlier = Heard::Statement(Statement { answers, ..Statement::default() });
        let survey = survey(earlier, Heard::OtherSecret);
        assert_eq!(survey.obstacle(LABEL, &terms("1")), None);
        assert_eq!(survey.answers(LABEL, &terms("1")), [Answer::Nothing]);
        assert_eq!(survey.guests_answers(LABEL), []);
    }
}
