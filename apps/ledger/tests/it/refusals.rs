//! Every kind of refusal has its own error and changes nothing.

use std::time::Duration;

use aether_core::{Hash, SecretKey};
use aether_ledger::{
    Address, Application, Host, Overdraft, Prices, Refused, Sandbox, Signers, Transaction,
    Unsigned,
    tokens::{Call, MAX_PAYEES, Refusal, Symbol, Tokens},
};
use aether_light::GroupId;

const PRICES: Prices = Prices { base: 10, byte: 0, work: 1, most_work: 200 };

fn symbol(name: &str) -> Symbol {
    name.to_owned().try_into().unwrap()
}

/// Returns a chain on which the first account has issued the token TEA and frozen the third
/// account's balance.
fn chain() -> Sandbox<Tokens> {
    let coins = [1000, 1000, 1000, 5];
    let mut chain = Sandbox::with(Tokens, coins, |beginning| beginning.prices = PRICES);
    let (issuer, third) = (chain.key(0), chain.address(2));
    let freeze = Call::Freeze { token: symbol("TEA"), account: third, is_frozen: true };
    for call in [Call::Issue { token: symbol("TEA"), amount: 50 }, pay_tea(third, 7), freeze] {
        chain.call(&issuer, &call).unwrap();
    }
    chain
}

fn pay(to: Address, coins: u64) -> Call {
    Call::Pay { token: None, to: vec![(to, coins)] }
}

fn pay_tea(to: Address, amount: u64) -> Call {
    Call::Pay { token: Some(symbol("TEA")), to: vec![(to, amount)] }
}

/// Re-signs a transaction after applying `change`.
fn changed(
    chain: &Sandbox<Tokens>,
    call: &Call,
    change: impl FnOnce(&mut Transaction),
) -> Transaction {
    let mut transaction = chain.signed(&chain.key(1), call);
    transaction.signatures.clear();
    change(&mut transaction);
    transaction.sign(chain.ledger().chain(), &chain.key(1)).unwrap();
    transaction
}

fn refused(chain: &mut Sandbox<Tokens>, transaction: &Transaction, expected: Refused<Refusal>) {
    let before = chain.rows().clone();
    assert_eq!(chain.submit(transaction), Err(expected));
    assert!(*chain.rows() == before, "it changed something: {transaction:?}");
}

#[test]
fn what_is_not_the_accounts_will() {
    let mut chain = chain();
    let call = pay(chain.address(0), 1);
    let good = chain.signed(&chain.key(1), &call);
    let unsigned = |why| Refused::Unsigned(why);
    let mut forged = good.clone();
    forged.fee += 1;
    refused(&mut chain, &forged, unsigned(Unsigned::Signature));
    let mut nobodys = good.clone();
    nobodys.signatures.clear();
    refused(&mut chain, &nobodys, unsigned(Unsigned::Count));
    let other = GroupId::from_hash(Hash::from_bytes([9; 32]));
    let mut elsewhere = Transaction::new(&other, good.signers.clone(), 0, &call).unwrap();
    elsewhere.sign(&other, &chain.key(1)).unwrap();
    refused(&mut chain, &elsewhere, unsigned(Unsigned::Chain));
    // With a threshold of two, one signature is not enough.
    let pair = Signers::new(2, [0, 1].map(|number| chain.key(number).public())).unwrap();
    let mut half = Transaction::new(chain.ledger().chain(), pair, 0, &call).unwrap();
    assert_eq!(half.sign(chain.ledger().chain(), &chain.key(1)), Ok(false));
    refused(&mut chain, &half, unsigned(Unsigned::Count));
    chain.submit(&good).unwrap();
    refused(&mut chain, &good, Refused::Used { nonce: 0, next: 1 });
}

#[test]
fn what_comes_out_of_turn_or_pays_too_little() {
    let mut chain = chain();
    let call = pay(chain.address(0), 1);
    let early = changed(&chain, &call, |it| it.nonce = 1);
    refused(&mut chain, &early, Refused::Early { nonce: 1, next: 0 });
    let far = changed(&chain, &call, |it| it.nonce = 5000);
    refused(&mut chain, &far, Refused::Early { nonce: 5000, next: 0 });
    let old = changed(&chain, &call, |it| it.expires = 60_000);
    chain.pass(Duration::from_secs(60));
    refused(&mut chain, &old, Refused::Expired);
    let cheap = changed(&chain, &call, |it| it.fee = 10);
    refused(&mut chain, &cheap, Refused::Fee { fee: 10, least: 11 });
    let dear = changed(&chain, &call, |it| it.fee = 1001);
    refused(&mut chain, &dear, Refused::Poor { has: 1000, fee: 1001 });
    let unknown = changed(&chain, &call, |it| it.call = vec![0xf6]);
    refused(&mut chain, &unknown, Refused::Unknown);
    let all = vec![(chain.address(0), 1); 201];
    let much = chain.signed(&chain.key(1), &Call::Pay { token: None, to: all });
    refused(&mut chain, &much, Refused::Full);
}

#[test]
fn what_the_application_refuses() {
    let mut chain = chain();
    let (issuer, third, poor) = (chain.address(0), chain.address(2), chain.address(3));
    let (tea, gin) = (symbol("TEA"), symbol("GIN"));
    let several = |to| Call::Pay { token: None, to };
    let freeze = Call::Freeze { token: tea.clone(), account: poor, is_frozen: true };
    let overdraft = Overdraft { has: 989, needs: 990 };
    let governed = || Refusal::Issuer { token: symbol("TEA"), issuer };
    let frozen = Refusal::Frozen { token: tea.clone(), account: third };
    let cases = [
        (1, pay(poor, 990), Refusal::Coins(overdraft)),
        (1, pay(poor, 0), Refusal::Nothing),
        (1, several(vec![]), Refusal::Payees),
        (
            1,
            several(vec![(poor, 500), (issuer, 489)]),
            Refusal::Coins(Overdraft { has: 488, needs: 489 }),
        ),
        (1, pay_tea(poor, 1), Refusal::Tokens { token: tea.clone(), has: 0, needs: 1 }),
        (2, pay_tea(poor, 1), frozen.clone()),
        (0, pay_tea(third, 1), frozen),
        (1, Call::Issue { token: tea.clone(), amount: 1 }, Refusal::Taken { token: tea.clone() }),
        (1, Call::Mint { token: tea.clone(), amount: 1 }, governed()),
        (1, freeze, governed()),
        (1, Call::Mint { token: gin.clone(), amount: 1 }, Refusal::Unknown { token: gin.clone() }),
        (1, Call::Burn { token: gin.clone(), amount: 1 }, Refusal::Unknown { token: gin }),
        (0, Call::Mint { token: tea.clone(), amount: 0 }, Refusal::Nothing),
        (0, Call::Mint { token: tea.clone(), amount: u64::MAX }, Refusal::Supply { token: tea }),
    ];
    for (sender, call, expected) in cases {
        let transaction = chain.signed(&chain.key(sender), &call);
        refused(&mut chain, &transaction, Refused::Application(expected));
    }
    let mut free = Sandbox::new(Tokens, [1000]);
    let many = several(vec![(poor, 1); MAX_PAYEES + 1]);
    let transaction = free.signed(&free.key(0), &many);
    refused(&mut free, &transaction, Refused::Application(Refusal::Payees));
}

/// An application that adds without checking for overflow.
struct UncheckedAdder;

impl Application for UncheckedAdder {
    type Call = u8;
    type Error = std::convert::Infallible;

    fn execute(&self, call: u8, host: &mut Host<'_>) -> Result<(), Self::Error> {
        host.write(b"seen", &call);
        assert!(call < 200, "it can't count so far");
        Ok(())
    }
}

#[test]
fn a_call_at_which_the_application_panics_is_refused_and_harms_nobody() {
    let mut chain = Sandbox::new(UncheckedAdder, [0]);
    let key: SecretKey = chain.key(0);
    chain.call(&key, &7).unwrap();
    assert_eq!(chain.call(&key, &200), Err(Refused::Failed));
    assert_eq!(chain.read::<u8>(b"seen"), Some(7));
    chain.call(&key, &8).unwrap();
}
