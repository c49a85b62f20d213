//! Escrowed funds are always accounted for, and go where the parties or their arbiter decide.

use std::time::Duration;

use aether_ledger::{
    Address, Refused, Sandbox, TransactionId,
    tokens::{Call, Escrow, Refusal, Symbol, Tokens},
};

const PAYER: u64 = 0;
const PAYEE: u64 = 1;
const ARBITER: u64 = 2;

/// Returns a chain on which the first account has escrowed 40 coins for the second, for an hour.
fn held(token: Option<&Symbol>) -> (Sandbox<Tokens>, TransactionId) {
    let mut chain = Sandbox::new(Tokens, [100; 4]);
    if let Some(token) = token {
        let issue = Call::Issue { token: token.clone(), amount: 100 };
        chain.call(&chain.key(PAYER), &issue).unwrap();
    }
    let escrow = Escrow {
        payer: chain.address(PAYER),
        payee: chain.address(PAYEE),
        arbiter: Some(chain.address(ARBITER)),
        token: token.cloned(),
        amount: 40,
        until: 3_600_000,
    };
    let others = Call::Hold(Escrow { payer: chain.address(3), ..escrow.clone() });
    let refused = chain.call(&chain.key(PAYER), &others);
    assert_eq!(refused, Err(Refused::Application(Refusal::Party)), "it is another's money");
    let id = chain.call(&chain.key(PAYER), &Call::Hold(escrow.clone())).unwrap().id;
    assert_eq!(chain.read(&Escrow::row(&id)), Some(escrow));
    (chain, id)
}

fn settle(
    chain: &mut Sandbox<Tokens>,
    by: u64,
    escrow: TransactionId,
    is_paid: bool,
) -> Result<(), Refusal> {
    match chain.call(&chain.key(by), &Call::Settle { escrow, is_paid }) {
        Ok(_) => Ok(()),
        Err(Refused::Application(refusal)) => Err(refusal),
        Err(other) => panic!("{other}"),
    }
}

#[test]
fn each_party_may_give_to_the_other_and_the_arbiter_to_both() {
    for (by, is_paid, may) in [
        (PAYER, true, true),
        (PAYER, false, false),
        (PAYEE, true, false),
        (PAYEE, false, true),
        (ARBITER, true, true),
        (ARBITER, false, true),
        (3, true, false),
        (3, false, false),
    ] {
        let (mut chain, escrow) = held(None);
        assert_eq!(chain.account(&chain.address(PAYER)).coins, 60);
        let settled = settle(&mut chain, by, escrow, is_paid);
        assert_eq!(settled, if may { Ok(()) } else { Err(Refusal::Party) }, "{by} {is_paid}");
        let coins = [PAYER, PAYEE].map(|who| chain.account(&chain.address(who)).coins);
        let expected = match (may, is_paid) {
            (false, _) => [60, 100],
            (true, true) => [60, 140],
            (true, false) => [100, 100],
        };
        assert_eq!(coins, expected);
        if may {
            let again = settle(&mut chain, by, escrow, is_paid);
            assert_eq!(again, Err(Refusal::Settled { escrow }));
        }
    }
}

#[test]
fn in_the_end_the_payer_has_it_back() {
    let tea: Symbol = "TEA".to_owned().try_into().unwrap();
    let (mut chain, escrow) = held(Some(&tea));
    assert_eq!(settle(&mut chain, PAYER, escrow, false), Err(Refusal::Party));
    chain.pass(Duration::from_secs(3600));
    assert_eq!(settle(&mut chain, PAYEE, escrow, true), Err(Refusal::Party));
    settle(&mut chain, PAYER, escrow, false).unwrap();
    let all = Call::Pay { token: Some(tea), to: vec![(chain.address(3), 100)] };
    chain.call(&chain.key(PAYER), &all).unwrap();
}

#[test]
fn what_nobody_could_ever_spend_is_refused() {
    let mut chain = Sandbox::new(Tokens, [1000, 0]);
    let (key, payer, payee) = (chain.key(0), chain.address(0), chain.address(1));
    let now = 50 * 365 * 86_400_000;
    chain.pass(Duration::from_millis(now));
    let refusal = |chain: &mut Sandbox<Tokens>, call: &Call| match chain.call(&key, call) {
        Err(Refused::Application(refusal)) => Some(refusal),
        other => other.map(|_| None).unwrap(),
    };
    let hold = |payee, until| {
        Call::Hold(Escrow { payer, payee, arbiter: None, token: None, amount: 1, until })
    };
    let later = now + 86_400_000;
    let pots = ["escrow", "stakes", "lost stakes"].map(Address::of_application);
    for account in pots.into_iter().chain([Address::from_bytes([0; 32])]) {
        let lost = Some(Refusal::Lost { account });
        let pay = Call::Pay { token: None, to: vec![(payee, 1), (account, 1)] };
        assert_eq!(refusal(&mut chain, &pay), lost);
        assert_eq!(refusal(&mut chain, &hold(account, later)), lost);
    }
    // Try a deadline in seconds, a deadline in microseconds, and a correct one.
    let over = refusal(&mut chain, &hold(payee, later / 1000));
    assert!(matches!(over, Some(Refusal::Over { .. })), "{over:?}");
    let until = later * 1000;
    assert_eq!(refusal(&mut chain, &hold(payee, until)), Some(Refusal::Far { until }));
    assert_eq!(refusal(&mut chain, &hold(payee, later)), None);
    assert_eq!(chain.account(&payer).coins, 999);
}
