//! The validators' votes.

use aether_core::Hash;
use aether_light::{GroupId, Validator, Validators};

use super::*;
use crate::votes;

/// Returns the stake behind each open proposal.
fn open(trial: &Trial<'_, '_>) -> Vec<u64> {
    let tally = votes::read(&*trial.state, trial.state.validators(), trial.context.time);
    tally.open().iter().map(|one| one.stake).collect()
}

#[test]
fn open_votes_stand_side_by_side_and_are_bounded_for_each_validator() {
    run(&config(2), |trial| {
        for price in 0..16 {
            trial.vote(4, &[Decision::GasPrice(price)]).unwrap();
        }
        assert_refused(trial.vote(4, &[Decision::GasPrice(16)]), "16 open votes");
        let before = trial.settings();
        let both = [Decision::GasLimit(2_000_000), Decision::ContractSize(2000)];
        for voter in [1, 1, 2, 4] {
            assert_eq!(trial.settings(), before);
            both.iter().for_each(|decision| trial.vote(voter, &[*decision]).unwrap());
        }
        assert_eq!(trial.settings(), before.with(both[0]).with(both[1]));
        assert_eq!(open(trial), [1; 16]);
    });
}

#[test]
fn a_vote_counts_once() {
    run(&config(2), |trial| {
        let mint = [Decision::Mint(address(POOR), U256::ONE)];
        let cast =
            [1, 2, 3, 4].map(|voter| ballot(&[trial.sign_vote(voter, trial.support(&mint))]));
        assert!(trial.block(cast.clone()).iter().all(Result::is_ok));
        assert!(open(trial).is_empty(), "the late vote proposes nothing");
        trial.block(cast).into_iter().for_each(|again| assert_refused(again, "already counted"));
        assert_eq!(trial.account(address(POOR)).balance, U256::ONE);
        (2..=4).rev().for_each(|voter| trial.vote(voter, &mint).unwrap());
        assert_eq!(trial.account(address(POOR)).balance, U256::from(2));
    });
}

#[test]
fn a_vote_ends_when_it_is_withdrawn_or_old_or_its_voter_leaves() {
    run(&config(2), |trial| {
        let free = [Decision::GasPrice(0)];
        let first = ballot(&[trial.sign_vote(1, trial.support(&free))]);
        let withheld = ballot(&[trial.sign_vote(4, trial.support(&free))]);
        trial.apply(first.clone()).unwrap();
        let withdrawal = trial.sign_vote(1, Support { expires: 0, ..trial.support(&free) });
        trial.apply(ballot(&[withdrawal])).unwrap();
        assert_refused(trial.apply(first), "already counted");
        (2..=3).for_each(|voter| trial.vote(voter, &free).unwrap());
        assert_eq!(open(trial), [2]);
        let next = [1, 3, 4, 5].map(|seed| Validator { key: validator(seed).public(), stake: 1 });
        trial.state.set_validators(Validators::new(next).unwrap());
        trial.vote(5, &free).unwrap();
        assert_eq!(open(trial), [2]);
        trial.context.time += LIFETIME;
        assert_refused(trial.apply(withheld), "expired");
        assert!(open(trial).is_empty());
        assert_eq!(trial.settings().gas_price, GWEI);
    });
}

#[test]
fn an_invalid_vote_changes_nothing() {
    run(&config(2), |trial| {
        let before = trial.state.scan(&[]);
        let free = [Decision::GasPrice(0)];
        assert_refused(trial.vote(5, &free), "only validators");
        for (decisions, reason) in [
            (&[][..], "0 changes"),
            (&[free[0]; 65], "65 changes"),
            (&[free[0], Decision::GasPrice(1)], "clashes"),
            (&[Decision::GasLimit(0)], "expected 1000000 to"),
            (&[Decision::Mint(address(POOR), U256::MAX)], "expected 1 to"),
            (&[Decision::Rules(1)], "expected 2 or later"),
        ] {
            assert_refused(trial.vote(1, decisions), reason);
        }
        let other = GroupId::from_hash(Hash::from_bytes([9; 32]));
        let elsewhere = Vote::new(&other, &validator(1), 1, trial.support(&free));
        assert_refused(trial.apply(ballot(&[elsewhere])), "invalid signature");
        let valid = proto::encode(&[trial.sign_vote(1, trial.support(&free))]);
        for at in 0..valid.len() {
            let mut changed = valid.clone();
            changed[at] ^= 1;
            assert!(trial.apply(Command::Ballot(changed.into())).is_err(), "byte {at}");
        }
        assert_eq!(trial.state.scan(&[]), before);
    });
}

#[test]
fn the_validators_can_undo_the_worst_decisions() {
    run(&config(2), |trial| {
        trial.decide(&[
            Decision::GasPrice(u64::MAX),
            Decision::GasLimit(1_000_000),
            Decision::Restrict(Right::Send, true),
            Decision::Governor(None),
            Decision::Rules(u64::MAX),
        ]);
        assert!(trial.send(GOVERNOR, govern("rules()", &[])).is_err());
        trial.decide(&[
            Decision::GasPrice(1),
            Decision::Governor(Some(address(MEMBER))),
            Decision::Rules(2),
        ]);
        trial.send(MEMBER, govern("restrictSenders(bool)", &[U256::ZERO])).unwrap();
        trial.send(STRANGER, ping()).unwrap();
        assert_eq!(trial.ask("nextRules()", &[]), U256::from(2));
    });
}
