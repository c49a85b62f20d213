//! Rules version 2. Commands go straight to `apply`, as those of a dishonest leader would.

mod fees;
mod lists;
mod logs;
mod steering;
mod upgrades;
mod voting;

use std::time::Duration;

use aether_consensus::{Context, State, StateMachine, conformance};
use aether_core::SecretKey;
use alloy_consensus::TxEip1559;
use alloy_primitives::{Address, Bytes, TxKind, U256, b256, hex, keccak256};
use revm::context::TxEnv;

use super::{Command, Machine, Schedule};
use crate::{
    config::ChainConfig,
    contracts::GOVERNANCE,
    decision::{Decision, Right},
    dev::Key,
    refusal::Refusal,
    retention::{Kept, Retention},
    rows::{self, Account, Executed, Head, Position},
    settings::{Settings, word_of},
    votes::proto::{self, Support, Vote},
};

const GWEI: u64 = 1_000_000_000;
/// The test keys of the governor, of two more funded accounts, and of an empty one.
const GOVERNOR: usize = 0;
const MEMBER: usize = 1;
const STRANGER: usize = 2;
const POOR: usize = 3;
/// How long the tests' votes count, in milliseconds.
const LIFETIME: u64 = 1_000_000;

fn address(key: usize) -> Address {
    Key::test(key).address()
}

fn config(rules: u64) -> ChainConfig {
    let mut config = ChainConfig::new(7).with_rules(rules);
    config.accounts = (0..POOR).map(|key| (address(key), U256::from(GWEI * GWEI))).collect();
    config.governor = Some(address(GOVERNOR));
    config
}

/// Returns the key of a validator of [`conformance`], from 1 to 4.
fn validator(seed: u8) -> SecretKey {
    SecretKey::from_bytes([seed; 32])
}

fn call(to: impl Into<TxKind>, input: &[u8]) -> TxEip1559 {
    TxEip1559 {
        chain_id: 7,
        gas_limit: 500_000,
        max_fee_per_gas: u128::from(10 * GWEI),
        to: to.into(),
        input: Bytes::copy_from_slice(input),
        ..TxEip1559::default()
    }
}

fn ping() -> TxEip1559 {
    call(address(9), &[])
}

fn govern(function: &str, arguments: &[U256]) -> TxEip1559 {
    let mut input = keccak256(function)[..4].to_vec();
    input.extend(arguments.iter().flat_map(U256::to_be_bytes::<32>));
    call(GOVERNANCE, &input)
}

fn ballot(votes: &[Vote]) -> Command {
    Command::Ballot(proto::encode(votes).into())
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(result: Result<T, Refusal>, words: &str) {
    let reason = result.unwrap_err().to_string();
    assert!(reason.contains(words), "expected {words:?}: {reason}");
}

/// A chain whose blocks the test makes.
struct Trial<'a, 'b> {
    machine: Machine,
    state: &'a mut State<'b>,
    context: Context<'a>,
    /// The milliseconds between the group's blocks.
    interval: u64,
    /// The rules that each block states a quorum to have.
    quorum: u64,
}

impl Trial<'_, '_> {
    fn block(&mut self, commands: impl IntoIterator<Item = Command>) -> Vec<Result<(), Refusal>> {
        let schedule = Schedule::read(&self.machine.vm, &*self.state);
        assert!(schedule.is_none_or(|one| one.rules() <= U256::from(2)), "the chain has halted");
        self.context.height += 1;
        self.context.time += self.interval;
        self.machine.begin(&self.context, self.state);
        let apply = |command| self.machine.apply(&self.context, command, self.state);
        let replies = commands.into_iter().map(apply).collect();
        self.machine.end(&self.context, self.state);
        self.machine.on_quorum_rules(&self.context, self.quorum, self.state);
        replies
    }

    fn apply(&mut self, command: Command) -> Result<(), Refusal> {
        self.block([command]).remove(0)
    }

    /// Lets the member prune blocks after some seconds.
    fn keep_for(&mut self, seconds: u64) {
        let retention = Retention { state: None, blocks: Some(Duration::from_secs(seconds)) };
        self.machine = Machine::keeping(self.machine.vm.config.clone(), retention);
    }

    fn head(&self) -> Head {
        rows::read(&*self.state, rows::HEAD).unwrap()
    }

    fn settings(&self) -> Settings {
        self.machine.vm.settings(&*self.state)
    }

    fn account(&self, address: Address) -> Account {
        self.machine.vm.state(&*self.state).account(&address)
    }

    /// Signs a transaction whose nonce counts from its sender's next.
    fn sign(&self, key: usize, mut transaction: TxEip1559) -> Bytes {
        transaction.nonce += self.account(address(key)).nonce;
        Key::test(key).sign(transaction)
    }

    fn send(&mut self, key: usize, transaction: TxEip1559) -> Result<Executed, Refusal> {
        self.send_raw(self.sign(key, transaction))
    }

    /// Executes a transaction in its own block, and checks that a mempool would have judged alike.
    fn send_raw(&mut self, raw: Bytes) -> Result<Executed, Refusal> {
        let key = rows::transaction_hash_key(&keccak256(&raw));
        let admitted = self.machine.vm.admit(&*self.state, raw.clone()).map(drop);
        assert_eq!(self.apply(Command::Transaction(raw)), admitted);
        admitted?;
        let position: Position = rows::read(&*self.state, &key).unwrap();
        Ok(rows::transaction(&self.state.local(), position).unwrap())
    }

    fn deploy(&mut self, key: usize, code: &[u8]) -> Address {
        let contract = address(key).create(self.account(address(key)).nonce);
        let len = u8::try_from(code.len()).unwrap();
        // Copies the code behind these nine bytes, and returns it.
        let input = [&[0x60, len], &hex!("80 6009 5f 39 5f f3")[..], code].concat();
        assert!(self.send(key, call(TxKind::Create, &input)).unwrap().success);
        contract
    }

    /// Returns what a function of the governance contract answers.
    fn ask(&self, function: &str, arguments: &[U256]) -> U256 {
        let state = self.machine.vm.state(&*self.state);
        let mut env = self.machine.vm.next_env(&state, &self.head(), 0);
        env.block.basefee = 0;
        env.settings.restricts_senders = false;
        let question = TxEnv {
            kind: GOVERNANCE.into(),
            data: govern(function, arguments).input,
            gas_limit: 100_000,
            chain_id: None,
            ..TxEnv::default()
        };
        let result = env.execute(&state, question).unwrap().result;
        assert!(result.is_success(), "{function}");
        U256::from_be_slice(result.output().unwrap())
    }

    fn support(&self, decisions: &[Decision]) -> Support {
        Support { decisions: decisions.to_vec(), expires: self.context.time + LIFETIME }
    }

    fn sign_vote(&self, voter: u8, support: Support) -> Vote {
        let number = if self.settings().rules < 2 { 0 } else { self.context.height };
        Vote::new(&self.state.group(), &validator(voter), number, support)
    }

    fn vote(&mut self, voter: u8, decisions: &[Decision]) -> Result<(), Refusal> {
        self.apply(ballot(&[self.sign_vote(voter, self.support(decisions))]))
    }

    /// Has three validators vote.
    fn decide(&mut self, decisions: &[Decision]) {
        for voter in 1..=3 {
            self.vote(voter, &proto::proposal(decisions).unwrap()).unwrap();
        }
    }
}

/// Runs a script twice on a new chain. Both runs must leave the same rows.
fn run(config: &ChainConfig, script: fn(&mut Trial<'_, '_>)) {
    conformance::check(|| Scripted(config.clone(), script), [vec![0]]).unwrap();
}

/// Runs a whole trial as one command, which saves writing each block to a disk.
struct Scripted(ChainConfig, fn(&mut Trial<'_, '_>));

impl StateMachine for Scripted {
    type Command = u8;
    type Reply = ();

    fn apply(&self, context: &Context<'_>, _: u8, state: &mut State<'_>) {
        let machine = Machine::new(self.0.clone());
        let mut trial = Trial { machine, state, context: *context, interval: 1000, quorum: 2 };
        trial.block([]);
        (self.1)(&mut trial);
    }
}

/// A change of this hash is a fork: it needs a new version of the rules.
#[test]
fn the_hashes_of_blocks_never_change() {
    run(&config(2), |trial| {
        let factory = trial.deploy(MEMBER, lists::FACTORY);
        trial.decide(&[
            Decision::GasPrice(3),
            Decision::FeeRecipient(Some(address(8))),
            Decision::Restrict(Right::Deploy, true),
            Decision::Allow(Right::Deploy, address(MEMBER), true),
        ]);
        let mint = govern("mint(address,uint256)", &[word_of(Some(factory)), U256::ONE]);
        trial.send(GOVERNOR, mint).unwrap();
        trial.send(MEMBER, call(factory, &[])).unwrap();
        trial.send(STRANGER, call(factory, &[])).unwrap();
        trial.apply(Command::Tick).unwrap();
        let vote = trial.sign_vote(1, trial.support(&[Decision::Governor(None)]));
        assert_eq!(
            [trial.head().hash, keccak256(proto::encode(&[vote]))],
            [
                b256!("0x80cd34b2f9aeb2af9426c4f4814f19576f9a0566cd077dda6d662f78d0c05264"),
                b256!("0x848016d309d16f83b4c7954450a9211b653b859bf9b6b4975a1d1cb63f0e20b2"),
            ]
        );
    });
}

#[test]
fn numbers_times_and_pruning_go_on_from_the_first_block() {
    const FIRST: u64 = 5_000_000;
    const TIME: u64 = 9_000_000_000;
    run(&ChainConfig { first_block: FIRST, first_time: TIME, ..config(2) }, |trial| {
        assert_eq!((trial.head().number, trial.head().time), (FIRST, TIME * 1000));
        assert_eq!(trial.ask("gasPrice()", &[]), U256::from(GWEI));
        let genesis = trial.head().hash;
        // Logs the block's number and time, and the hashes of the second and third before it.
        let witness = trial.deploy(MEMBER, &hex!("6003 43 03 40 6002 43 03 40 42 43 5f5f a4"));
        let seen = trial.send(MEMBER, call(witness, &[])).unwrap().logs.remove(0);
        let [number, time, zero] = [FIRST + 2, TIME, 0].map(|word| U256::from(word).into());
        assert_eq!(seen.topics(), [number, time, genesis, zero]);

        let kept = |trial: &mut Trial<'_, '_>| {
            let head = trial.head();
            let kept = Kept::read(&trial.state.local(), FIRST, &head);
            (kept.first_block(), kept.first_state)
        };
        assert_eq!(kept(trial), (FIRST, FIRST));
        trial.keep_for(10);
        trial.context.time = TIME * 1000;
        for _ in 0..270 {
            trial.apply(Command::Tick).unwrap();
        }
        assert_eq!(kept(trial), (FIRST + 261, FIRST + 261));
        assert_eq!(trial.state.scan(&[rows::HEADER]).len(), 257);
        assert_eq!(rows::block_hash(&*trial.state, FIRST), Some(genesis));
    });
}

#[test]
fn empty_blocks_come_on_demand_and_at_most_four_a_second() {
    run(&config(2), |trial| {
        trial.send(MEMBER, ping()).unwrap();
        assert_eq!(super::next_tick(&trial.head(), 2), trial.head().time + 60_000);
        trial.interval = 50;
        for _ in 0..60 {
            trial.block([Command::Tick, Command::Tick]);
        }
        assert_eq!(trial.head().number, 1 + 12);
    });
}
