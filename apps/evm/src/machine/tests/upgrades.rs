//! From one version of the rules to the next.

use super::*;
use crate::votes::proto::UPGRADE;

fn schedule(version: u64, block: u64) -> TxEip1559 {
    govern("schedule(uint256,uint256)", &[U256::from(version), U256::from(block)])
}

#[test]
fn votes_write_nothing_under_version_1_until_a_quorum_comes_at_once() {
    let config = ChainConfig { governor: None, ..config(1) };
    run(&config, |trial| {
        let before = trial.state.scan(&[]);
        let votes = [1, 2, 3].map(|voter| trial.sign_vote(voter, trial.support(&UPGRADE)));
        for vote in &votes {
            trial.apply(ballot(&vec![vote.clone(); 3])).unwrap();
        }
        trial.apply(ballot(&votes[..2])).unwrap();
        let free = trial.support(&[Decision::GasPrice(0)]);
        let early = [1, 2, 3].map(|voter| trial.sign_vote(voter, free.clone()));
        assert_refused(trial.apply(ballot(&early)), "first vote for rules=2");
        assert_eq!(trial.state.scan(&[]), before);

        let earlier = trial.settings();
        trial.apply(ballot(&votes)).unwrap();
        assert_eq!(trial.settings(), Settings { rules: 2, since: 2, ..earlier });
        assert_eq!(trial.ask("rules()", &[]), U256::from(2));
        assert_eq!(trial.ask("gasPrice()", &[]), U256::from(GWEI));
        assert_refused(trial.apply(ballot(&votes)), "has left");
        assert_refused(trial.apply(ballot(&votes[..1])), "already counted");
    });
}

#[test]
fn a_scheduled_version_2_leaves_no_trace_before_its_block() {
    run(&config(1), |trial| {
        trial.send(GOVERNOR, schedule(2, 5)).unwrap();
        while trial.head().number < 4 {
            trial.send(MEMBER, ping()).unwrap();
        }
        assert_eq!(trial.state.get(rows::QUORUM_RULES), None);
        trial.send(MEMBER, ping()).unwrap();
        trial.send(MEMBER, ping()).unwrap();
        assert_eq!((trial.settings().rules, trial.settings().since), (2, 8));
        // A change of this hash is a fork.
        let hash = b256!("0x69aa047826c67816f96ee3b2bc2cbe61bee39c5e44e9a4e414c93bb830d3ac8b");
        assert_eq!(trial.head().hash, hash);
    });
}

#[test]
fn an_overdue_version_2_begins_once_a_quorum_has_it() {
    run(&config(1), |trial| {
        trial.quorum = 1;
        trial.send(GOVERNOR, schedule(2, 2)).unwrap();
        for quorum in [1, 2] {
            trial.quorum = quorum;
            for _ in 0..4 {
                trial.send(MEMBER, ping()).unwrap();
            }
            assert_eq!(trial.settings().rules, quorum);
            assert_eq!(trial.ask("rules()", &[]), U256::from(quorum));
        }
        trial.send(GOVERNOR, govern("setGasPrice(uint256)", &[U256::ONE])).unwrap();
        assert_eq!(trial.settings().gas_price, 1);
    });
}

#[test]
fn the_block_that_shows_a_new_price_never_lets_unknown_rules_begin() {
    run(&config(2), |trial| {
        let set_price = govern("setGasPrice(uint256)", &[U256::ONE]);
        for distance in 2..7 {
            let unknown = schedule(99, trial.head().number + distance);
            let both = [unknown, TxEip1559 { nonce: 1, ..set_price.clone() }];
            trial.block(both.map(|one| Command::Transaction(trial.sign(GOVERNOR, one))));
            for _ in 0..4 {
                trial.send(GOVERNOR, set_price.clone()).unwrap();
            }
            assert_eq!(trial.ask("nextRules()", &[]), U256::from(99));
            assert_eq!(trial.ask("rules()", &[]), U256::from(2));
        }
    });
}
