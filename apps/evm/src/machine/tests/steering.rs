//! The actions of a developer's chain.

use std::collections::BTreeMap;

use alloy_consensus::{SignableTransaction as _, TxEnvelope};
use alloy_eips::eip2718::Encodable2718 as _;
use alloy_primitives::B256;

use super::*;
use crate::{
    steering::{Action, Controls, Edit, encode},
    transaction::impersonation,
};

fn dev() -> ChainConfig {
    ChainConfig { is_dev: true, ..config(2) }
}

const fn mine(count: u64) -> Action {
    Action::Mine { count, interval: None, transactions: Vec::new() }
}

/// Returns an action of each kind that leads forward, with an edit of each kind.
fn actions(number: u64) -> [Action; 6] {
    let word = U256::from(number);
    let edits = vec![
        Edit::Balance(address(POOR), word),
        Edit::AddBalance(address(MEMBER), word),
        Edit::Nonce(address(POOR), number),
        Edit::Code(address(POOR), number.to_be_bytes().into()),
        Edit::Slot(address(POOR), U256::ONE, word),
        Edit::GasPrice(number),
        Edit::GasLimit(2_000_000 + number),
        Edit::Coinbase(address(8)),
    ];
    [
        Action::Edit(edits),
        Action::IncreaseTime(1 << 30),
        Action::NextTime(number),
        Action::TimeStep(Some(number)),
        Action::NextRandom(B256::from(word)),
        mine(2),
    ]
}

fn impersonated() -> Bytes {
    TxEnvelope::from(ping().into_signed(impersonation(address(MEMBER)))).encoded_2718().into()
}

impl Trial<'_, '_> {
    fn act(&mut self, action: &Action) -> Result<(), Refusal> {
        self.apply(Command::Transaction(encode(action)))
    }

    /// Returns the head's hash, and all rows but code and those that count on.
    fn contents(&self) -> (B256, BTreeMap<Vec<u8>, Vec<u8>>) {
        let mut all = self.state.scan(b"");
        // The head keeps a past value for each edit that was undone, which changes no reading.
        let latest = self.head().number.to_be_bytes();
        all.retain(|key, _| match key[0] {
            b'c' | b'D' | b'F' | b'H' => false,
            b'p' | b'q' => !key.ends_with(&latest),
            _ => true,
        });
        (self.head().hash, all)
    }
}

#[test]
fn other_chains_refuse_every_action_and_impersonation() {
    for rules in [1, 2] {
        run(&config(rules), |trial| {
            let before = trial.state.scan(b"");
            let revert = Action::Revert { number: 0, controls: Controls::default() };
            for action in actions(1).into_iter().chain([revert, Action::Rollback(0), Action::Reset])
            {
                assert_refused(trial.send_raw(encode(&action)), "type not supported");
            }
            assert!(trial.send_raw(impersonated()).is_err());
            assert_eq!(trial.state.scan(b""), before);
        });
    }
    run(&dev(), |trial| {
        assert_eq!(trial.send_raw(impersonated()).unwrap().sender, address(MEMBER))
    });
}

#[test]
fn going_back_restores_every_row() {
    run(&dev(), |trial| {
        let start = trial.contents();
        for (number, before) in (2..).zip(actions(1)) {
            trial.act(&before).unwrap();
            let controls = trial.state.read(rows::CONTROLS).unwrap();
            let revert = Action::Revert { number: trial.head().number, controls };
            let saved = trial.contents();
            for round in [number, 0] {
                actions(round).iter().for_each(|action| trial.act(action).unwrap());
                // Stores its caller, and logs it.
                let contract = trial.deploy(MEMBER, &hex!("33 80 5f55 5f5f a1"));
                assert!(trial.send(STRANGER, call(contract, &[])).unwrap().success);
            }
            trial.act(&revert).unwrap();
            assert_eq!(trial.contents(), saved);
            trial.act(&mine(3)).unwrap();
            trial.act(&Action::Rollback(3)).unwrap();
            assert_eq!(trial.contents(), saved);
        }
        assert_refused(trial.act(&Action::Rollback(9)), "invalid depth 9");
        trial.act(&Action::Reset).unwrap();
        assert_eq!(trial.contents(), start);
    });
}

#[test]
fn an_edit_changes_only_the_latest_state_and_ends_the_ticks() {
    run(&dev(), |trial| {
        trial.apply(Command::Tick).unwrap();
        trial.act(&Action::Edit(vec![Edit::Nonce(address(POOR), 5)])).unwrap();
        trial.apply(Command::Tick).unwrap();
        assert_eq!(trial.head().number, 1);
        let nonce =
            |at| trial.machine.vm.state(&*trial.state).after(at).account(&address(POOR)).nonce;
        assert_eq!([0, 1].map(nonce), [0, 5]);
        let schedule = Edit::Slot(GOVERNANCE, U256::ONE, U256::MAX);
        assert_refused(trial.act(&Action::Edit(vec![schedule])), "holds the chain's settings");
    });
}
