//! Validator selection by stake.

use std::time::Duration;

use aether_core::PublicKey;
use aether_ledger::{
    GenesisConfig, Overdraft, Refused, Sandbox, StakeError, Staking, Testbed, lost_coins,
    tokens::{Call, Refusal, Tokens},
};

const RULES: Staking = Staking { least: 100, term: 86_400_000, lost: 10 };

fn chain() -> Sandbox<Tokens> {
    Sandbox::with(Tokens, [1000, 1000], |beginning| beginning.staking = Some(RULES))
}

fn call(chain: &mut Sandbox<Tokens>, by: u64, call: &Call) -> Result<(), StakeError> {
    match chain.call(&chain.key(by), call) {
        Ok(_) => Ok(()),
        Err(Refused::Application(Refusal::Stake(error))) => Err(error),
        Err(other) => panic!("{other}"),
    }
}

fn stake(validator: &PublicKey, coins: u64) -> Call {
    Call::Stake { validator: (*validator).into(), coins }
}

/// Returns the voting weight of each key.
fn weights(chain: &Sandbox<Tokens>, keys: &[PublicKey]) -> Vec<u64> {
    let set = chain.validators().unwrap();
    assert!(set.iter().all(|validator| keys.contains(&validator.key)));
    keys.iter().map(|key| set.index(key).map_or(0, |place| set.stake(place))).collect()
}

#[test]
fn coins_at_stake_vote_and_come_back_after_their_term() {
    let mut chain = chain();
    let first = chain.key(u64::MAX).public();
    let (node, other) = (chain.key(50).public(), chain.key(51).public());
    let nodes = [first, node, other];
    assert_eq!(weights(&chain, &nodes), [100, 0, 0]);
    assert_eq!(call(&mut chain, 0, &stake(&node, 99)), Err(StakeError::Few { least: 100 }));
    let much = Overdraft { has: 1000, needs: 1001 };
    assert_eq!(call(&mut chain, 0, &stake(&node, 1001)), Err(much.into()));
    call(&mut chain, 0, &stake(&node, 300)).unwrap();
    call(&mut chain, 0, &stake(&node, 50)).unwrap();
    assert_eq!(weights(&chain, &nodes), [100, 350, 0]);
    let owner = chain.address(0);
    assert_eq!(call(&mut chain, 1, &stake(&node, 100)), Err(StakeError::Owner { owner }));
    let (leave, back) =
        (Call::Unstake { validator: node.into() }, Call::Redeem { validator: node.into() });
    assert_eq!(call(&mut chain, 1, &leave), Err(StakeError::Owner { owner }));
    assert!(matches!(call(&mut chain, 0, &back), Err(StakeError::Leaving { .. })));
    call(&mut chain, 0, &leave).unwrap();
    assert_eq!(weights(&chain, &nodes), [100, 0, 0]);
    for early in [&leave, &back, &stake(&node, 100)] {
        assert!(matches!(call(&mut chain, 0, early), Err(StakeError::Leaving { .. })));
    }
    chain.pass(Duration::from_millis(RULES.term));
    call(&mut chain, 0, &back).unwrap();
    assert_eq!(chain.account(&owner).coins, 1000);
    assert_eq!(call(&mut chain, 0, &back), Err(StakeError::None));
}

#[test]
fn a_liar_loses_coins_and_its_vote_and_the_last_validator_stays() {
    let mut chain = chain();
    let (first, node) = (chain.key(u64::MAX).public(), chain.key(50).public());
    call(&mut chain, 0, &stake(&node, 500)).unwrap();
    chain.punish(&node);
    assert_eq!(weights(&chain, &[first, node]), [100, 0]);
    assert_eq!(chain.account(&lost_coins()).coins, 50);
    chain.punish(&first);
    assert_eq!(weights(&chain, &[first, node]), [90, 0]);
    let leave = Call::Unstake { validator: first.into() };
    assert_eq!(call(&mut chain, u64::MAX, &leave), Err(StakeError::Last));
    // The rest of the stake can be redeemed.
    chain.pass(Duration::from_millis(RULES.term));
    call(&mut chain, 0, &Call::Redeem { validator: node.into() }).unwrap();
    assert_eq!(chain.account(&chain.address(0)).coins, 950);
}

/// A chain of the second edition, on which any amount can be staked.
fn second_edition() -> Sandbox<Tokens> {
    let accounts = vec![(Testbed::address(0), u64::MAX - 1)];
    let staking = Some(Staking { least: 1, ..RULES });
    Sandbox::found(Tokens, GenesisConfig { accounts, staking, ..GenesisConfig::default() }.into())
}

#[test]
fn slashing_takes_its_share_of_any_stake() {
    for coins in (1..=201).chain([u64::MAX - 1]) {
        let mut chain = second_edition();
        let node = chain.key(50).public();
        call(&mut chain, 0, &stake(&node, coins)).unwrap();
        chain.punish(&node);
        assert_eq!(chain.account(&lost_coins()).coins, coins.div_ceil(10), "{coins}");
    }
}

#[test]
fn a_stake_that_is_unbonding_can_be_staked_again() {
    let mut chain = second_edition();
    let nodes = [u64::MAX, 50].map(|number| chain.key(number).public());
    call(&mut chain, 0, &stake(&nodes[1], 30)).unwrap();
    call(&mut chain, 0, &Call::Unstake { validator: nodes[1].into() }).unwrap();
    call(&mut chain, 0, &stake(&nodes[1], 1)).unwrap();
    assert_eq!(weights(&chain, &nodes), [1, 31]);
    chain.pass(Duration::from_millis(RULES.term));
    let redeem = Call::Redeem { validator: nodes[1].into() };
    assert!(matches!(call(&mut chain, 0, &redeem), Err(StakeError::Leaving { .. })));
}

#[test]
fn without_staking_validators_are_for_ever() {
    let mut chain = Sandbox::new(Tokens, [1000]);
    let node = chain.key(50).public();
    assert_eq!(call(&mut chain, 0, &stake(&node, 500)), Err(StakeError::Fixed));
    assert_eq!(chain.validators(), None);
}
