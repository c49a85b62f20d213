//! What a strict ledger charges and refuses, and what a lenient one still doesn't.

use aether_ledger::{
    Account, Application, Host, Receipt, Setup, Testbed, Transaction, refusal_row,
    tokens::{self, Tokens},
};
use serde::{Deserialize, Serialize};

use crate::notary::{Call, No, Notary, config};

fn changed(net: &Testbed, call: Call, change: fn(&mut Transaction)) -> Transaction {
    let mut transaction = net.signed(0, &call);
    change(&mut transaction);
    transaction.signatures.clear();
    transaction.sign(&net.genesis().id().unwrap(), &Testbed::key(0)).unwrap();
    transaction
}

#[test]
fn a_refused_call_pays_once_and_only_on_a_strict_ledger() {
    type Change = fn(&mut Transaction);
    let cases: [(Call, Change, u64); 9] = [
        (Call::Refuse { work: 5 }, |_| {}, 15),
        (Call::Reset, |_| {}, 10),
        (Call::Count, |sent| sent.call = vec![0xf6], 11),
        (Call::Count, |sent| sent.fee = 10, 10),
        (Call::Count, |sent| sent.fee = 9, 0),
        (Call::Count, |sent| sent.fee = 1001, 0),
        (Call::Count, |sent| sent.nonce = 1, 0),
        (Call::Count, |sent| sent.expires = 1, 0),
        (Call::Refuse { work: 101 }, |_| {}, 0),
    ];
    for (call, change, fee) in cases {
        let strict = Testbed::new(|| Notary::<1>, 1, config().into());
        for (mut net, fee) in [(strict, fee), (Testbed::lenient(|| Notary::<1>, 1, config()), 0)] {
            net.block(&[]).unwrap();
            let before = net.rows().clone();
            let sent = changed(&net, call, change);
            let id = sent.id(&net.genesis().id().unwrap());
            assert!(net.block(&[sent.clone(), sent]).unwrap().iter().all(Result::is_err));
            let expected = Account { nonce: (fee > 0).into(), coins: 1000 - fee };
            assert_eq!(net.account(&Testbed::address(0)), expected, "{call:?}");
            assert_eq!(net.rows().contains_key(&refusal_row(&id)), fee > 0);
            assert_eq!(*net.rows() == before, fee == 0);
            assert!(!net.rows().contains_key(&Receipt::row(&id)));
            assert_eq!(net.read(b"count"), Some(0));
        }
    }
}

#[test]
fn refused_work_fills_its_block_and_no_other() {
    let mut net = Testbed::new(|| Notary::<1>, 1, config().into());
    let last = net.signed(2, &Call::Count);
    let block =
        [net.signed(0, &Call::Refuse { work: 99 }), net.signed(1, &Call::Count), last.clone()];
    let results = net.block(&block).unwrap();
    assert!(results[1].is_ok());
    assert!(results[2].clone().unwrap_err().to_string().contains("block is full"));
    assert!(net.block(&[last]).unwrap()[0].is_ok());
}

#[test]
fn a_program_that_cannot_decode_a_call_agrees_with_one_that_refuses_it() {
    let mut net = Testbed::new(|| Reads, 1, config().into());
    let overdraft = tokens::Call::Pay { token: None, to: vec![(Testbed::address(1), 5000)] };
    let mut sent = net.signed(0, &overdraft);
    sent.fee = 11;
    sent.signatures.clear();
    sent.sign(&net.genesis().id().unwrap(), &Testbed::key(0)).unwrap();
    net.block(&[sent]).unwrap();
    net.install(0, || Tokens).unwrap();
    assert_eq!(net.account(&Testbed::address(0)).coins, 989);
}

#[test]
fn the_built_in_ledger_becomes_strict_with_version_3() {
    let mut net = Testbed::lenient(|| Tokens, 1, config());
    for (rules, coins) in [(2, 1000), (3, 990)] {
        net.upgrade(rules).unwrap();
        net.call(0, &tokens::Call::Pay { token: None, to: Vec::new() }).unwrap_err();
        assert_eq!(net.account(&Testbed::address(0)).coins, coins);
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Step {
    AsText,
    AllAsText,
    TryAsText,
    AsNumber,
    AsBytes,
    Write,
    Remove,
}

/// Takes some steps on a row that holds a number.
struct Reads;

impl Application for Reads {
    type Call = Vec<Step>;
    type Error = No;

    fn execute(&self, steps: Vec<Step>, host: &mut Host<'_>) -> Result<(), No> {
        for step in steps {
            match step {
                Step::AsText => drop(host.read::<String>(b"row")),
                Step::AllAsText => drop(host.read_all::<String>(b"r")),
                Step::TryAsText => assert!(host.try_read::<String>(b"row").is_err()),
                Step::AsNumber => assert_eq!(host.read(b"row"), Some(7)),
                Step::AsBytes => drop(host.get(b"row")),
                Step::Write => host.write(b"row", &7),
                Step::Remove => host.remove(b"row"),
            }
        }
        Ok(())
    }
}

#[test]
fn no_way_of_reading_takes_an_undecodable_row_for_a_missing_one() {
    use Step::*;
    let mut strict = Testbed::new(|| Reads, 1, Setup::new().row(b"row", &7));
    let mut lenient = Testbed::lenient(|| Reads, 1, config());
    lenient.call(0, &vec![Write]).unwrap();
    for wrong in [AsText, AllAsText] {
        for steps in [
            vec![wrong],
            vec![wrong, Remove],
            vec![wrong, Write, AsNumber],
            vec![Write, wrong],
            vec![AsBytes, wrong],
            vec![AsNumber, wrong],
        ] {
            let error = strict.call(0, &steps).unwrap_err().to_string();
            assert!(error.contains("failed to decode the row \"row\""), "{steps:?}: {error}");
            lenient.call(0, &steps).unwrap();
        }
        for steps in [vec![wrong, AsNumber, Write], vec![wrong, AsBytes], vec![TryAsText, Write]] {
            strict.call(0, &steps).unwrap();
        }
    }
}
