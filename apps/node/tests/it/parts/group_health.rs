//! Every condition and concern of a group, against every reader.

use std::time::Duration;

use aether_consensus::{Activity, Concern, Condition, Halt, Health};
use aether_core::{PublicKey, SecretKey};
use aether_mesh::identity::peer_id;
use aether_node_api::replication::{Replication, ReplicationState};
use aether_node_chains::groups::{
    cli,
    commands::members::trouble,
    health::{GROUP, concerns, describe},
};
use aether_node_frame::replication::{Subject, readers};
use clap::{Command, Subcommand as _};

const LONG: Duration = Duration::from_secs(90);
/// The overview cuts longer texts.
const MAX_TEXT: usize = 600;

/// Each with its name, its state, and a part of its advice.
const CONDITIONS: [(Condition, &str, &str, &str); 18] = [
    (Condition::Voting, "working", "healthy", ""),
    (Condition::Following, "working", "healthy", ""),
    (Condition::FollowingFew, "working", "healthy", ""),
    (Condition::NotVotingYet, "not_voting_yet", "degraded", ""),
    (Condition::TooFewUp(1), "no_quorum", "unavailable", "recover sales`"),
    (Condition::NoQuorum, "no_quorum", "unavailable", "recover sales`"),
    (Condition::LostVotes, "lost_votes", "unavailable", "recover sales`"),
    (Condition::Stalled(LONG), "stalled", "unavailable", "recover sales`"),
    (Condition::Unadmitted, "unadmitted", "unavailable", "recover sales`"),
    (Condition::Behind(LONG), "behind", "unavailable", "--dry-run"),
    (Condition::CatchingUp(9), "behind", "unavailable", "wait"),
    (Condition::WaitingForDisk, "disk_full", "unavailable", "free up"),
    (Condition::Disputed, "disputed", "stopped", "restart all"),
    (Condition::Halted(Halt::Failure), "failed", "stopped", "aether repair"),
    (Condition::Halted(Halt::Fork), "forked", "stopped", "resync sales`"),
    (Condition::Halted(Halt::Diverged), "diverged", "stopped", "resync sales`"),
    (Condition::Halted(Halt::UnknownRules), "unknown_rules", "stopped", "aether upgrade"),
    (Condition::Halted(Halt::DuplicateKey), "duplicate_key", "stopped", "stop one"),
];

fn key(number: u8) -> PublicKey {
    SecretKey::from_bytes([number; 32]).public()
}

fn subject() -> Subject<'static> {
    Subject { kind: &GROUP, name: "sales", me: key(0) }
}

fn health(condition: Condition) -> Health {
    let mut health = Health::default();
    health.condition = condition;
    health.validators = 40;
    health
}

/// Each with its name, and the member concerned.
fn all_concerns() -> Vec<(Concern, &'static str, Option<PublicKey>)> {
    let validator = key(1);
    let not_voting = |activity| Concern::NotVoting { validator, activity };
    let mut all = vec![
        (Concern::Differs { validator, height: 7 }, "differs"),
        (not_voting(None), "not_voting"),
        (not_voting(Some(Activity::Starting)), "not_voting"),
        (not_voting(Some(Activity::Unadmitted)), "not_voting"),
        (not_voting(Some(Activity::Abstaining)), "not_voting"),
        (not_voting(Some(Activity::WaitingForDisk)), "not_voting"),
        (not_voting(Some(Activity::CutOff)), "not_voting"),
        (not_voting(Some(Activity::CatchingUp)), "behind"),
        (Concern::Clock { member: validator, by: LONG, is_ahead: true }, "clock"),
        (Concern::OlderRules { member: validator, rules: 1, newest: 2 }, "rules"),
        (Concern::DuplicateKey { validator }, "duplicate_key"),
        (Concern::FailingLeader { validator }, "failing_leader"),
        (Concern::Equivocated { validator }, "equivocated"),
    ];
    for (condition, ..) in CONDITIONS {
        if let Condition::Halted(halt) = condition {
            all.push((Concern::Halted { validator, halt }, "halted"));
        }
    }
    let own = [
        (Concern::TimeJump { by: LONG }, "time_jump", Some(key(0))),
        (Concern::BlockTimeAhead { by: LONG }, "block_time", None),
        (Concern::ClocksDiffer { validator, by: LONG, is_ahead: true }, "clock", None),
    ];
    all.into_iter().map(|(concern, name)| (concern, name, Some(validator))).chain(own).collect()
}

/// Checks that an advice is shown whole, and that `aether group` takes its commands.
fn assert_usable(advice: &str) {
    assert!(advice.len() <= MAX_TEXT, "{advice}");
    let advice = advice.replace("NEW", &peer_id(&key(9)).to_string());
    for line in advice.split('`').filter_map(|part| part.strip_prefix("aether group ")) {
        let group = cli::Group::augment_subcommands(Command::new("group").no_binary_name(true));
        let parsed = group.try_get_matches_from(line.split(' '));
        assert!(parsed.is_ok(), "{line}: {parsed:?}");
    }
}

#[test]
fn all_readers_agree_on_each_condition() {
    for (condition, name, state, advised) in CONDITIONS {
        let mut health = health(condition);
        let report = describe(subject(), &health, None);
        assert_eq!(report.condition.to_string(), name);
        assert_eq!(Replication::from(report.clone()).state.to_string(), state);
        let serves = health.is_available();
        assert_eq!(readers::unready(report.kind, report.condition).is_none(), serves, "{name}");
        assert_eq!(trouble(&report, &peer_id(&key(0)), true).is_none(), serves, "{name}");
        assert_eq!(readers::need(&report).is_none(), state == "stopped", "{name}");
        assert_eq!(readers::rows(&report).len(), if serves { 1 } else { 2 }, "{name}");
        let finding = readers::findings(&report).remove(0);
        assert_eq!((finding.hinders, finding.critical), (state != "healthy", !serves), "{name}");
        assert!(finding.advice.unwrap_or_default().contains(advised), "{name}");

        health.may_stop = true;
        health.absent = (1..30).map(key).collect();
        let report = describe(subject(), &health, None);
        assert_eq!(readers::need(&report), None);
        assert_usable(&report.advice.unwrap_or_default());
    }
}

#[test]
fn all_readers_name_each_concern_in_each_condition() {
    for (concern, name, member) in all_concerns() {
        let peer = member.as_ref().map(peer_id);
        assert_usable(&concerns::explain(subject(), concern).advice);
        for (condition, ..) in CONDITIONS {
            let mut health = health(condition);
            health.concerns.push(concern);
            let report = describe(subject(), &health, None);
            let found = &report.concerns[0];
            let says = found.summary.as_str();
            assert_eq!((found.kind.to_string().as_str(), found.peer), (name, peer));
            assert!(peer.is_none_or(|peer| says.contains(&peer.to_string())), "{says}");
            assert!(peer.is_none_or(|peer| trouble(&report, &peer, false).is_some()), "{says}");
            assert_ne!(report.state, ReplicationState::Healthy);
            let is_ready = readers::unready(report.kind, report.condition).is_none();
            assert_eq!(is_ready, health.is_available(), "{says}");
            let finding = readers::findings(&report).remove(1);
            assert!(finding.hinders && finding.says.contains(says) && finding.advice.is_some());
            assert!(readers::rows(&report).contains(&("concern", says)));
            assert!(readers::need(&report).is_none_or(|why| why.contains(says)));
            assert!(Replication::from(report.clone()).summary.contains(says));
        }
    }
}

#[test]
fn a_recovery_elsewhere_comes_first_in_the_advice_but_stops_nobody() {
    for (condition, ..) in CONDITIONS {
        let health = health(condition);
        let split = concerns::recovered(subject(), peer_id(&key(1)));
        let report = describe(subject(), &health, Some(split));
        assert_eq!(report.condition.is_outage(), !health.is_available());
        let advice = Replication::from(report).advice.unwrap();
        assert!(advice.starts_with("if you agree, run `aether group ticket sales`"), "{advice}");
        assert_usable(&advice);
    }
}

#[test]
fn a_lone_validator_without_memory_is_told_how_to_admit_itself() {
    let mut health = health(Condition::Unadmitted);
    health.validators = 1;
    let advice = describe(subject(), &health, None).advice.unwrap();
    assert!(advice.ends_with("`aether group admit sales`"), "{advice}");
    assert_usable(&advice);
}

#[test]
fn commands_quote_a_name_for_the_shell() {
    let subject = Subject { name: "our books", ..subject() };
    assert_eq!(subject.command("resync", ""), "`aether group resync 'our books'`");
}
