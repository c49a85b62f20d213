//! Interprets a sequence of numbers as ledger calls, and independently tracks every balance.

use std::{collections::BTreeMap, time::Duration};

use aether_core::{Domain, SecretKey};
use aether_ledger::{
    Account, Address, Prices, Sandbox, Stake, Staking, TransactionId,
    tokens::{Call, Escrow, Symbol, Tokens, TransferEvent, holding},
};

const DICE: Domain = Domain::new("aether test years v1");
/// The number of member accounts, and the initial balance of each.
const ACCOUNTS: u64 = 12;
const COINS: u64 = 10_000;
/// The maximum number of days between calls. The average gap is two days.
const DAYS: u64 = 4;

pub(crate) struct Audit {
    chain: Sandbox<Tokens>,
    /// Each account's expected balance, from its events and fees.
    owned: BTreeMap<Address, u64>,
    escrows: Vec<(TransactionId, u64)>,
    /// The keys that are permanently lost, along with their funds.
    lost: Vec<u64>,
    done: usize,
}

/// Pseudo-random numbers derived from a command.
struct Dice(Vec<u8>);

impl Dice {
    fn next(&mut self, below: u64) -> u64 {
        u64::from(self.0.pop().expect("a hash is long enough")) % below
    }
}

impl Audit {
    pub(crate) fn new() -> Self {
        let coins = [COINS; 12];
        let chain = Sandbox::with(Tokens, coins, |beginning| {
            beginning.prices = Prices { base: 2, ..Prices::default() };
            beginning.staking = Some(Staking { least: 10, term: 30 * 86_400_000, lost: 10 });
        });
        let owned = (0..ACCOUNTS).map(|number| (chain.address(number), COINS)).collect();
        Self { chain, owned, escrows: Vec::new(), lost: Vec::new(), done: 0 }
    }

    /// Executes the call that a number encodes, if its account still has a key.
    pub(crate) fn apply(&mut self, command: u64) {
        let mut dice = Dice(DICE.hash(&command.to_be_bytes()).as_bytes().to_vec());
        self.chain.pass(Duration::from_secs(dice.next(DAYS * 24) * 3600));
        let who = dice.next(ACCOUNTS);
        if dice.next(100) == 0 && self.lost.len() < 3 {
            self.lost.push(who);
        }
        if self.lost.contains(&who) {
            return;
        }
        let (key, own) = (self.chain.key(who), self.chain.address(who));
        let call = self.call(&mut dice, &own);
        let node = |call: &Call| match call {
            Call::Redeem { validator } => Some(Stake::row(&validator.0)),
            _ => None,
        };
        let staked = node(&call).and_then(|row| self.chain.rows().get(&row).cloned());
        let staked: Option<Stake> = staked.and_then(|row| ciborium::from_reader(&row[..]).ok());
        let transaction = self.chain.signed(&key, &call);
        let Ok(receipt) = self.chain.submit(&transaction) else { return };
        self.done += 1;
        self.change(&own, -i128::from(transaction.fee));
        self.change(&self.chain.proposer(), transaction.fee.into());
        for TransferEvent { from, to, token, amount } in self.transfers(&receipt.id) {
            if token.is_none() {
                self.change(&from, -i128::from(amount));
                self.change(&to, amount.into());
            }
        }
        let stakes = Address::of_application("stakes");
        match call {
            Call::Stake { coins, .. } => {
                self.change(&own, -i128::from(coins));
                self.change(&stakes, coins.into());
            }
            Call::Redeem { .. } => {
                let coins = staked.expect("it was there").coins;
                self.change(&own, coins.into());
                self.change(&stakes, -i128::from(coins));
            }
            Call::Hold(_) => self.escrows.push((receipt.id, who)),
            _ => {}
        }
    }

    fn call(&mut self, dice: &mut Dice, own: &Address) -> Call {
        let other = self.chain.address(dice.next(ACCOUNTS));
        let (amount, own_token) = (1 + dice.next(50), self.token(own));
        let validator = self.chain.key(100 + dice.next(6)).public().into();
        match dice.next(12) {
            0..=4 => Call::Pay { token: None, to: vec![(other, amount), (*own, 1)] },
            5 => Call::Pay { token: Some(own_token), to: vec![(other, amount)] },
            6 if self.chain.read::<aether_ledger::tokens::Token>(&row_of(&own_token)).is_none() => {
                Call::Issue { token: own_token, amount }
            }
            6 => Call::Mint { token: own_token, amount },
            7 => {
                let until = self.chain.passed() + 40 * 86_400_000;
                let (payer, payee, arbiter) = (*own, other, None);
                Call::Hold(Escrow { payer, payee, arbiter, token: None, amount, until })
            }
            8 => match self.escrows.first().copied() {
                Some((escrow, _)) => {
                    self.escrows.rotate_left(1);
                    Call::Settle { escrow, is_paid: dice.next(2) == 0 }
                }
                None => Call::Burn { token: own_token, amount },
            },
            9 => Call::Stake { validator, coins: 10 + amount },
            10 => Call::Unstake { validator },
            _ => Call::Redeem { validator },
        }
    }

    /// Returns the token that an account issues.
    fn token(&self, own: &Address) -> Symbol {
        let number = (0..ACCOUNTS).find(|number| self.chain.address(*number) == *own);
        format!("TEA{}", number.expect("it is a member's")).parse().unwrap()
    }

    fn change(&mut self, account: &Address, by: i128) {
        let has = self.owned.entry(*account).or_default();
        *has = u64::try_from(i128::from(*has) + by).expect("nobody owes anything");
    }

    /// Returns a transaction's transfer events, looked up by each payer's address.
    fn transfers(&self, id: &TransactionId) -> Vec<TransferEvent> {
        let rows = self.chain.rows().range(b"e".to_vec()..b"f".to_vec());
        let of_it = rows.filter_map(|(key, value)| {
            let data = value.strip_prefix(id.0.as_ref() as &[u8])?;
            let news: TransferEvent = ciborium::from_reader(data).unwrap();
            key[2..].starts_with(news.from.as_bytes()).then_some(news)
        });
        of_it.collect()
    }

    /// Asserts that every coin and token is accounted for.
    pub(crate) fn check(&mut self) {
        let years = self.chain.passed() / (365 * 86_400_000);
        assert!(years >= 2 && self.done > 200, "{years} years, {} transactions", self.done);
        let accounts = self.chain.rows().range(b"a".to_vec()..b"b".to_vec());
        let accounts = accounts.map(|(key, value)| {
            let address = Address::from_bytes(key[1..].try_into().unwrap());
            (address, Account::read(Some(value)).unwrap().coins)
        });
        let accounts: BTreeMap<Address, u64> = accounts.filter(|(_, coins)| *coins > 0).collect();
        // One validator starts with a stake that comes from no account.
        let (issued, first) = (ACCOUNTS * COINS, 10);
        assert_eq!(accounts.values().sum::<u64>(), issued + first, "coins were made or lost");
        self.change(&Address::of_application("stakes"), first.into());
        self.owned.retain(|_, coins| *coins > 0);
        assert_eq!(accounts, self.owned, "a history doesn't add up");
        for number in 0..ACCOUNTS {
            let token = self.token(&self.chain.address(number));
            let known: Option<aether_ledger::tokens::Token> = self.chain.read(&row_of(&token));
            let holders = (0..ACCOUNTS).map(|it| {
                let row = aether_ledger::row_key(&holding(&token, &self.chain.address(it)));
                let held = self.chain.rows().get(&row).cloned();
                held.map_or(0, |held| u64::from_be_bytes(held.try_into().unwrap()))
            });
            assert_eq!(holders.sum::<u64>(), known.map_or(0, |token| token.supply), "{token}");
        }
        // The ledger still accepts payments.
        let rich = (0..ACCOUNTS).find(|it| self.chain.account(&self.chain.address(*it)).coins > 9);
        let key: SecretKey = self.chain.key(rich.expect("somebody has some"));
        let to = vec![(self.chain.address(0), 1)];
        self.chain.call(&key, &Call::Pay { token: None, to }).unwrap();
    }
}

fn row_of(token: &Symbol) -> Vec<u8> {
    aether_ledger::tokens::Token::row(token)
}
