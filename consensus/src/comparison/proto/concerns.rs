//! What is wrong with the validators, by their reports.

use std::time::Duration;

use aether_core::{PublicKey, Time};

use super::{Activity, Comparison, Halt, MAX_CLOCK_DRIFT, Report, Reporter, stake};
use crate::clocks::proto::Median;

/// How long a validator may take to start voting, as after a restart or in a new epoch.
const START_GRACE: Duration = Duration::from_secs(5);
/// How long a key counts as used twice, after two processes were last seen with it.
const DUPLICATE_LIFETIME: Duration = Duration::from_secs(30);

/// Something that needs an operator, although the group may still work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Concern {
    /// Another validator has halted.
    Halted {
        /// Its key.
        validator: PublicKey,
        /// The reason.
        halt: Halt,
    },
    /// Another validator has a different block or state than this member.
    Differs {
        /// Its key.
        validator: PublicKey,
        /// The height at which the two were compared.
        height: u64,
    },
    /// Another validator is linked, but doesn't vote.
    NotVoting {
        /// Its key.
        validator: PublicKey,
        /// What it does instead, or `None` if it has stopped reporting.
        activity: Option<Activity>,
    },
    /// The clock of a validator, or of this member, differs from most of these clocks.
    Clock {
        /// The member's key.
        member: PublicKey,
        /// The difference.
        by: Duration,
        /// Whether the clock is fast.
        is_ahead: bool,
    },
    /// A validator's clock differs from this member's, and no majority shows which is right.
    ClocksDiffer {
        /// The validator's key.
        validator: PublicKey,
        /// The difference.
        by: Duration,
        /// Whether the validator's clock shows the later time.
        is_ahead: bool,
    },
    /// The program of a validator, or of this member, has older rules than another validator's.
    OlderRules {
        /// The member's key.
        member: PublicKey,
        /// The newest rules that it has.
        rules: u64,
        /// The newest rules that any validator has.
        newest: u64,
    },
    /// Two processes run with the key of one validator.
    DuplicateKey {
        /// The key.
        validator: PublicKey,
    },
    /// A validator's turns to lead have failed repeatedly, so that it is skipped for a while.
    FailingLeader {
        /// Its key.
        validator: PublicKey,
    },
    /// A validator has signed conflicting votes in this epoch.
    Equivocated {
        /// Its key.
        validator: PublicKey,
    },
    /// The clock has jumped ahead, and blocks don't follow until an operator confirms the time.
    TimeJump {
        /// The size of the jump.
        by: Duration,
    },
    /// The latest block is dated in the future, so that block time stands still.
    BlockTimeAhead {
        /// How far.
        by: Duration,
    },
}

impl Reporter {
    /// Returns why this validator's vote can't be counted on.
    fn lacking_vote(&self, now: Time, validator: PublicKey) -> Option<Concern> {
        let is_recent = now.since(self.active_since) < START_GRACE;
        match (self.report.activity, self.differs_at) {
            _ if !self.is_linked => None,
            _ if !self.is_heard(now) => Some(Concern::NotVoting { validator, activity: None }),
            (Activity::Halted(halt), _) => Some(Concern::Halted { validator, halt }),
            (_, Some(height)) => Some(Concern::Differs { validator, height }),
            // A validator that follows is just entering this member's epoch, or has left it.
            (Activity::Voting | Activity::Following, _) => None,
            (Activity::Starting | Activity::CutOff, _) if is_recent => None,
            (activity, _) => Some(Concern::NotVoting { validator, activity: Some(activity) }),
        }
    }
}

impl Comparison {
    /// Whether to skip a leader because of its reports. If that is true of many, none is skipped,
    /// since views would then pass as fast as they can.
    pub fn should_skip(&self, now: Time, leader: &PublicKey) -> bool {
        let lacks_vote = |key: &PublicKey| {
            self.peers.get(key).is_some_and(|peer| peer.lacking_vote(now, *key).is_some())
        };
        let all = self.peers.keys().filter(|key| lacks_vote(key));
        lacks_vote(leader) && stake(&self.validators, all) <= self.validators.faulty()
    }

    /// Returns the concerns that follow from the validators' reports and this member's `own`.
    pub fn concerns(&self, now: Time, own: &Report) -> Vec<Concern> {
        let mut concerns = Vec::new();
        let mut members = vec![(self.me, own.clock, own.rules)];
        for validator in self.validators.iter().map(|validator| validator.key) {
            let Some(peer) = self.peers.get(&validator) else { continue };
            // Where there is no quorum, every validator waits for one, and none is to blame.
            let waits = |concern: &Concern| {
                matches!(
                    concern,
                    Concern::NotVoting {
                        activity: Some(Activity::Starting | Activity::CutOff),
                        ..
                    }
                )
            };
            let lacking = peer.lacking_vote(now, validator);
            concerns.extend(
                lacking.filter(|concern| !(own.activity == Activity::CutOff && waits(concern))),
            );
            if peer.seen_twice.is_some_and(|at| now.since(at) < DUPLICATE_LIFETIME) {
                concerns.push(Concern::DuplicateKey { validator });
            }
            if peer.is_heard(now) {
                members.push((validator, peer.clock.at(now), peer.report.rules));
            }
        }
        let clocks = members.iter().map(|(_, clock, _)| (*clock, 1)).collect();
        let majority = Median::of(clocks, self.block_time)
            .filter(|median| 2 * median.support > members.len() as u64);
        let reference = majority.map_or(own.clock, |median| median.time);
        let newest = members.iter().map(|(.., rules)| *rules).max().unwrap_or(own.rules);
        for (member, clock, rules) in members {
            if clock.abs_diff(reference) > MAX_CLOCK_DRIFT {
                let by = Duration::from_millis(clock.abs_diff(reference));
                let is_ahead = clock > reference;
                concerns.push(match majority {
                    Some(_) => Concern::Clock { member, by, is_ahead },
                    None => Concern::ClocksDiffer { validator: member, by, is_ahead },
                });
            }
            if rules < newest {
                concerns.push(Concern::OlderRules { member, rules, newest });
            }
        }
        concerns
    }
}
