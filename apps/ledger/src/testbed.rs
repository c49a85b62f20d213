//! Several replicas of a ledger in memory, for tests with faults and changes of program.

mod error;
mod program;

use std::{collections::BTreeSet, fmt, time::Duration};

use aether_consensus::proto::quorum_rules::QuorumRules;
use aether_core::SecretKey;
use aether_ledger_client::{Account, Address, Receipt, Signers, Transaction};
use aether_light::Genesis;
use serde::{Serialize, de::DeserializeOwned};

pub use self::error::TestbedError;
use self::program::{Block, Executed, Program};
use crate::{
    genesis::{GenesisConfig, Setup},
    host::{BlockInfo, Changes},
    ledger::{
        Application, Ledger, account,
        blocks::{HookFailure, Rows, WriteRows as _},
        read_row,
    },
    sandbox::{genesis, key, seat},
    upgrades::UpgradeError,
};

/// The validators of a ledger, without nodes, disks or a clock.
///
/// Each replica executes each block with its own instance of the application, by the code that
/// members run, and their changes are compared. Consensus is not run: a block is final at once if a
/// quorum is running, connected and has its rules. The validators never change. Transactions pass
/// no mempool, so a refused call pays.
///
/// Replicas are numbered from 0. A method panics if it is given any other number.
///
/// ```
/// use aether_ledger::{Setup, Testbed, TestbedError, tokens::{Call, Tokens}};
///
/// let mut net = Testbed::new(|| Tokens, 4, Setup::new().fund(Testbed::address(0), 100));
/// let pay = Call::Pay { token: None, to: vec![(Testbed::address(1), 5)] };
/// net.crash(3);
/// net.call(0, &pay)?;
/// net.cut([2]);
/// assert_eq!(net.call(0, &pay), Err(TestbedError::NoQuorum));
/// net.restart(3)?;
/// net.call(0, &pay)?;
/// assert_eq!(net.account(&Testbed::address(1)).coins, 10);
/// # Ok::<_, TestbedError>(())
/// ```
pub struct Testbed {
    genesis: Genesis,
    replicas: Vec<Replica>,
    /// The replicas that are cut off from the others.
    cut: BTreeSet<usize>,
    /// The final blocks from height 0, each with the changes of its first execution.
    blocks: Vec<(Block, Changes)>,
    /// The rows after those changes.
    rows: Rows,
    time: u64,
}

struct Replica {
    start: Box<dyn Fn() -> Box<dyn Program>>,
    program: Box<dyn Program>,
    is_running: bool,
    rows: Rows,
    /// The number of blocks that it has executed, which is the height of its next one.
    next: usize,
}

impl Replica {
    fn new<A: Application>(make: impl Fn() -> A + 'static, genesis: Genesis) -> Self {
        let start = Box::new(move || -> Box<dyn Program> {
            Box::new(Ledger::new(make(), &genesis).expect("invalid setup"))
        });
        Self { program: start(), start, is_running: true, rows: Rows::new(), next: 0 }
    }

    fn can_go_on(&self) -> bool {
        let rules = self.program.rules_at(&self.rows, self.next as u64).version;
        self.is_running && rules <= self.program.newest_rules()
    }

    /// Fails if a hook keeps this replica from executing its next block, at this time.
    fn check_hooks(&self, time: u64) -> Result<(), TestbedError> {
        let height = self.next as u64;
        let tried = || self.program.failure_before(&self.rows, BlockInfo { height, time });
        match self.can_go_on().then(tried).flatten() {
            Some(HookFailure { hook, reason }) => Err(TestbedError::Hook { height, hook, reason }),
            None => Ok(()),
        }
    }

    fn store(&mut self, changes: Changes) {
        self.rows.change(changes);
        self.next += 1;
    }
}

/// The results of a block's transactions, in order.
type Results = Vec<Result<Receipt, TestbedError>>;

impl Testbed {
    /// Founds a ledger. `make` creates the application whenever a replica starts.
    ///
    /// # Panics
    /// If the setup or the number of replicas is invalid, or [`Application::init`] fails or
    /// diverges.
    pub fn new<A: Application>(
        make: impl Fn() -> A + Clone + 'static,
        replicas: usize,
        mut setup: Setup,
    ) -> Self {
        let validators = seat(replicas, &mut setup.config);
        Self::open(make, genesis(validators, setup.or_newest(A::RULES).encode()))
    }

    /// Founds a lenient ledger, to test how a stored one gets to
    /// [`STRICT_FROM`](Application::STRICT_FROM).
    ///
    /// # Panics
    /// As [`new`](Self::new).
    pub fn lenient<A: Application>(
        make: impl Fn() -> A + Clone + 'static,
        replicas: usize,
        mut config: GenesisConfig,
    ) -> Self {
        let validators = seat(replicas, &mut config);
        Self::open(make, genesis(validators, config.encode_lenient()))
    }

    fn open<A: Application>(make: impl Fn() -> A + Clone + 'static, genesis: Genesis) -> Self {
        let replica = |_| Replica::new(make.clone(), genesis.clone());
        let replicas = (0..genesis.validators.len()).map(replica).collect();
        let cut = BTreeSet::new();
        let mut net =
            Self { genesis, replicas, cut, blocks: Vec::new(), rows: Rows::new(), time: 0 };
        net.pass(Duration::ZERO).unwrap_or_else(|error| panic!("{error}"));
        net
    }

    /// Returns a user's key, which is the same in every run, and in a [`Sandbox`](crate::Sandbox).
    pub fn key(user: u64) -> SecretKey {
        key(user)
    }

    /// Returns the address of a user's account.
    pub fn address(user: u64) -> Address {
        Signers::one(key(user).public()).address()
    }

    /// Returns the genesis, whose id transactions are signed for.
    pub const fn genesis(&self) -> &Genesis {
        &self.genesis
    }

    /// Signs a call of any program, with the user's next nonce and the minimum fee.
    ///
    /// # Panics
    /// If the call is too long.
    pub fn signed(&self, user: u64, call: &impl Serialize) -> Transaction {
        let chain = self.genesis.id().expect("the replicas have accepted the genesis");
        let config = GenesisConfig::of(&self.genesis).expect("the genesis is a ledger's");
        let signers = Signers::one(key(user).public());
        let nonce = self.account(&signers.address()).nonce;
        let mut transaction =
            Transaction::new(&chain, signers, nonce, call).expect("the call is too large");
        let fee = self.newest_program().quote(self.rules(), &transaction);
        transaction.fee = fee.unwrap_or(config.prices.least(transaction.signed_len(), 0));
        transaction.sign(&chain, &key(user)).expect("the key is the account's only signer");
        transaction
    }

    /// [Signs](Self::signed) a call, and makes a [block](Self::block) of it.
    ///
    /// # Errors
    /// The call is refused, or the block fails.
    pub fn call(&mut self, user: u64, call: &impl Serialize) -> Result<Receipt, TestbedError> {
        self.block(&[self.signed(user, call)])?.remove(0)
    }

    /// Makes a block, one second after the last. Returns the results of its transactions.
    ///
    /// # Errors
    /// There is no quorum, a replica diverges, or a hook fails.
    pub fn block(&mut self, transactions: &[Transaction]) -> Result<Results, TestbedError> {
        self.time += 1000;
        self.finalize(transactions.to_vec(), None)
    }

    /// Lets time pass, and then makes an empty block.
    ///
    /// # Errors
    /// As for [`block`](Self::block).
    pub fn pass(&mut self, time: Duration) -> Result<(), TestbedError> {
        self.time += u64::try_from(time.as_millis()).expect("the duration is too long");
        self.finalize(Vec::new(), None).map(drop)
    }

    /// Schedules a version of the rules, as the governor or the validators would. It begins as soon
    /// as a quorum has it.
    ///
    /// # Errors
    /// The version is not above the current one, or a [block](Self::block) fails.
    pub fn upgrade(&mut self, rules: u32) -> Result<(), TestbedError> {
        if rules <= self.rules() {
            let reason = UpgradeError::Old { rules: self.rules() }.to_string();
            return Err(TestbedError::Refused { reason });
        }
        self.finalize(Vec::new(), Some(rules))?;
        self.settle()?;
        self.check_hooks()
    }

    /// Stops a replica, which keeps nothing but its rows.
    pub fn crash(&mut self, replica: usize) {
        self.replicas[replica].is_running = false;
    }

    /// Starts a replica with a new instance of its application, and lets it catch up.
    ///
    /// # Errors
    /// A replica diverges, or an upgrade begins and its hook fails.
    pub fn restart(&mut self, replica: usize) -> Result<(), TestbedError> {
        let started = &mut self.replicas[replica];
        started.program = (started.start)();
        started.is_running = true;
        self.settle()?;
        self.replicas[replica].check_hooks(self.time)
    }

    /// Restarts a replica with another program. That program first executes the replica's blocks
    /// again, as a member that joins with it would.
    ///
    /// # Errors
    /// As for [`restart`](Self::restart).
    pub fn install<A: Application>(
        &mut self,
        replica: usize,
        make: impl Fn() -> A + 'static,
    ) -> Result<(), TestbedError> {
        let had = self.replicas[replica].next;
        self.replicas[replica] = Replica::new(make, self.genesis.clone());
        self.advance(replica, had)?;
        self.restart(replica)
    }

    /// Cuts these replicas off from the others, in place of any earlier cut. A side with a quorum
    /// goes on.
    pub fn cut(&mut self, replicas: impl IntoIterator<Item = usize>) {
        self.cut = replicas.into_iter().collect();
        let count = self.replicas.len();
        assert!(self.cut.iter().all(|number| *number < count), "there are only {count} replicas");
    }

    /// Ends the cut, and lets the replicas catch up.
    ///
    /// # Errors
    /// As for [`restart`](Self::restart).
    pub fn heal(&mut self) -> Result<(), TestbedError> {
        self.cut.clear();
        self.settle()
    }

    /// Decodes an application row, or returns `None` if it is missing.
    ///
    /// # Panics
    /// If the row is not a `T`.
    pub fn read<T: DeserializeOwned>(&self, key: &[u8]) -> Option<T> {
        read_row(&self.rows, key).unwrap_or_else(|error| panic!("{error}"))
    }

    /// Returns all ledger and application rows.
    pub const fn rows(&self) -> &Rows {
        &self.rows
    }

    /// Returns the state of an account.
    pub fn account(&self, address: &Address) -> Account {
        account(&self.rows, address)
    }

    /// Returns the rules version of the next block.
    pub fn rules(&self) -> u32 {
        self.newest_program().rules_at(&self.rows, self.height() + 1).version
    }

    /// Returns the height of the last block.
    pub const fn height(&self) -> u64 {
        self.blocks.len() as u64 - 1
    }

    /// Returns the height that a replica has reached.
    pub fn height_of(&self, replica: usize) -> u64 {
        self.replicas[replica].next.saturating_sub(1) as u64
    }

    fn check_hooks(&self) -> Result<(), TestbedError> {
        self.replicas.iter().try_for_each(|replica| replica.check_hooks(self.time))
    }

    fn newest_program(&self) -> &dyn Program {
        let newest = self.replicas.iter().max_by_key(|replica| replica.program.newest_rules());
        &*newest.expect("there is a replica").program
    }

    /// Returns the running replicas on each side of the cut.
    fn sides(&self) -> [Vec<usize>; 2] {
        let running = (0..self.replicas.len()).filter(|number| self.replicas[*number].is_running);
        let (inside, outside) = running.partition(|number| self.cut.contains(number));
        [inside, outside]
    }

    /// Returns the leader of the next block, and the newest rules that its quorum has.
    fn quorum(&self) -> Option<(usize, u64)> {
        self.sides().into_iter().find_map(|mut voters| {
            voters.retain(|number| {
                let replica = &self.replicas[*number];
                replica.next == self.blocks.len()
                    && replica.can_go_on()
                    && replica.check_hooks(self.time).is_ok()
            });
            let stated = QuorumRules::of(&self.genesis.validators, |index| {
                let rules = self.replicas[usize::from(index)].program.newest_rules();
                voters.contains(&index.into()).then_some(rules.into())
            })?;
            Some((voters[0], stated.version()))
        })
    }

    fn finalize(
        &mut self,
        transactions: Vec<Transaction>,
        upgrade: Option<u32>,
    ) -> Result<Results, TestbedError> {
        self.catch_up()?;
        let Some((leader, quorum_rules)) = self.quorum() else {
            return self.check_hooks().and(Err(TestbedError::NoQuorum));
        };
        let height = self.blocks.len() as u64;
        let info = BlockInfo { height, time: self.time };
        let proposer = Self::address(u64::MAX - leader as u64);
        let block = Block { info, proposer, transactions, upgrade, quorum_rules };
        let leader = &mut self.replicas[leader];
        leader.program.rehearse(&leader.rows, &block);
        let Executed { changes, results, failure } = leader.program.run(&leader.rows, &block);
        leader.store(changes.clone());
        self.rows.change(changes.clone());
        self.blocks.push((block, changes));
        self.catch_up()?;
        if let Some(HookFailure { hook, reason }) = failure {
            return Err(TestbedError::Hook { height, hook, reason });
        }
        let refused = |reason| TestbedError::Refused { reason };
        Ok(results.into_iter().map(|result| result.map_err(refused)).collect())
    }

    /// Lets the replicas catch up, and makes the blocks with which a waiting upgrade begins.
    fn settle(&mut self) -> Result<(), TestbedError> {
        self.catch_up()?;
        while let Some((leader, rules)) = self.quorum() {
            let program = &self.replicas[leader].program;
            let next = self.height() + 1;
            let begins = program.rules_at(&self.rows, next).follows.is_some();
            if !begins && !program.would_reschedule(&self.rows, next, rules) {
                break;
            }
            self.finalize(Vec::new(), None)?;
        }
        Ok(())
    }

    /// Gives each running replica the blocks that any on its side has.
    fn catch_up(&mut self) -> Result<(), TestbedError> {
        for side in self.sides() {
            let most = side.iter().map(|number| self.replicas[*number].next).max().unwrap_or(0);
            side.into_iter().try_for_each(|number| self.advance(number, most))?;
        }
        Ok(())
    }

    /// Has a replica execute the blocks below `end`, as far as it has their rules.
    fn advance(&mut self, number: usize, end: usize) -> Result<(), TestbedError> {
        let replica = &mut self.replicas[number];
        while replica.next < end && replica.can_go_on() {
            let (block, agreed) = &self.blocks[replica.next];
            if replica.check_hooks(block.info.time).is_err() {
                break;
            }
            let changes = replica.program.run(&replica.rows, block).changes;
            if let Some(row) = error::difference(agreed, &changes) {
                replica.is_running = false;
                let height = block.info.height;
                return Err(TestbedError::Diverged { height, replica: number, row });
            }
            replica.store(changes);
        }
        Ok(())
    }
}

impl fmt::Debug for Testbed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Testbed")
            .field("replicas", &self.replicas.len())
            .field("height", &self.height())
            .finish_non_exhaustive()
    }
}
