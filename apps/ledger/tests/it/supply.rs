//! No sequence of calls creates or destroys coins or tokens, except explicitly.

use std::collections::BTreeMap;

use aether_ledger::{
    Account, Address, Prices, Sandbox, row_key,
    tokens::{Call, Symbol, Token, Tokens, holding},
};
use proptest::{collection::vec, prelude::*};

const ACCOUNTS: u64 = 4;
const COINS: u64 = 500;

fn symbol(number: u64) -> Symbol {
    ["TEA", "GIN"][usize::try_from(number % 2).unwrap()].to_owned().try_into().unwrap()
}

/// Generates a mix of valid and invalid calls.
fn call() -> impl Strategy<Value = (u64, u64, u64, u64, u64)> {
    (0..6_u64, 0..ACCOUNTS, 0..ACCOUNTS, 0..2_u64, prop_oneof![0..90_u64, Just(u64::MAX)])
}

fn all(chain: &Sandbox<Tokens>) -> impl Iterator<Item = Address> {
    let addresses: Vec<Address> = (0..ACCOUNTS).map(|number| chain.address(number)).collect();
    addresses.into_iter().chain([chain.proposer()])
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(aether_checks::size(48, 256)))]

    #[test]
    fn nothing_is_made_or_lost(calls in vec(call(), 1..60)) {
        let prices = Prices { base: 1, ..Prices::default() };
        let mut chain = Sandbox::with(Tokens, [COINS; 4], |beginning| beginning.prices = prices);
        let mut supply = BTreeMap::new();
        for (kind, sender, other, token, amount) in calls {
            let (token, account) = (symbol(token), chain.address(other));
            let own = chain.address(sender);
            let call = match kind {
                0 => Call::Pay { token: None, to: vec![(account, amount), (own, 1)] },
                1 => Call::Pay { token: Some(token.clone()), to: vec![(account, amount)] },
                2 => Call::Issue { token: token.clone(), amount },
                3 => Call::Mint { token: token.clone(), amount },
                4 => Call::Burn { token: token.clone(), amount },
                _ => Call::Freeze { token: token.clone(), account, is_frozen: amount % 2 == 0 },
            };
            let made = if chain.call(&chain.key(sender), &call).is_err() { 0 } else {
                match kind {
                    2 | 3 => i128::from(amount),
                    4 => -i128::from(amount),
                    _ => 0,
                }
            };
            *supply.entry(token).or_default() += made;
            let coins: u64 = all(&chain).map(|it| chain.account(&it).coins).sum();
            prop_assert_eq!(coins, COINS * ACCOUNTS);
            for (token, supply) in &supply {
                let found: Option<Token> = chain.read(&Token::row(token));
                prop_assert_eq!(i128::from(found.map_or(0, |token| token.supply)), *supply);
                let row = |it| chain.rows().get(&own_row(token, &it)).cloned();
                let held = all(&chain).filter_map(row);
                let held = held.map(|row| i128::from(u64::from_be_bytes(row.try_into().unwrap())));
                prop_assert_eq!(held.sum::<i128>(), *supply);
            }
        }
    }
}

fn own_row(token: &Symbol, account: &Address) -> Vec<u8> {
    row_key(&holding(token, account))
}

#[test]
fn fees_go_to_the_proposer() {
    let prices = Prices { base: 3, byte: 1, work: 5, most_work: 9 };
    let mut chain = Sandbox::with(Tokens, [COINS], |beginning| beginning.prices = prices);
    let call = Call::Pay { token: None, to: vec![(chain.address(1), 20)] };
    let transaction = chain.signed(&chain.key(0), &call);
    let fee = 3 + u64::try_from(transaction.encode().len()).unwrap() + 5;
    assert_eq!(transaction.fee, fee);
    chain.submit(&transaction).unwrap();
    let account = |nonce, coins| Account { nonce, coins };
    assert_eq!(chain.account(&chain.address(0)), account(1, COINS - 20 - fee));
    assert_eq!(chain.account(&chain.address(1)), account(0, 20));
    assert_eq!(chain.account(&chain.proposer()), account(0, fee));
}
