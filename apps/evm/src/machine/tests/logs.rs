//! The index of logs, compared with reading every block.

use std::collections::BTreeMap;

use alloy_primitives::{B256, Log};
use alloy_rpc_types_eth::Filter;

use super::*;
use crate::{
    log_index::{self, Search},
    steering::{Action, encode},
};

/// Logs the first three words of its input as topics, and then all four in reverse.
const EMITTER: &[u8] = &hex!("604035 602035 5f35 5f5f a3  5f35 602035 604035 606035 5f5f a4");

/// A block, a transaction's index in it, and a log.
type Found = Vec<(u64, u64, Log)>;

/// Draws transactions and filters from a hash chain.
struct Generator {
    seed: B256,
    emitters: [Address; 2],
}

impl Generator {
    fn new(trial: &mut Trial<'_, '_>) -> Self {
        Self { seed: B256::ZERO, emitters: [(); 2].map(|()| trial.deploy(MEMBER, EMITTER)) }
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.seed = keccak256(self.seed);
        U256::from_be_bytes(self.seed.0).wrapping_to::<u64>() % bound
    }

    /// Small topics are common, and large ones rare.
    fn topic(&mut self) -> B256 {
        let bound = 1 << self.below(6);
        U256::from(self.below(bound)).into()
    }

    fn emitter(&mut self) -> Address {
        self.emitters[usize::from(self.below(4) == 0)]
    }

    fn filter(&mut self) -> Filter {
        let mut filter = Filter::new();
        filter.address = (0..self.below(3)).map(|_| self.emitter()).collect();
        for topics in &mut filter.topics {
            *topics = (0..self.below(5).saturating_sub(2)).map(|_| self.topic()).collect();
        }
        filter
    }

    fn blocks(&mut self, trial: &mut Trial<'_, '_>, sizes: &[u64]) {
        for size in sizes {
            let mut commands = vec![Command::Tick];
            for nonce in 0..*size {
                let input = [(); 4].map(|()| self.topic()).concat();
                let unsigned = TxEip1559 { nonce, ..call(self.emitter(), &input) };
                commands.push(Command::Transaction(trial.sign(MEMBER, unsigned)));
            }
            assert!(trial.block(commands).iter().all(Result::is_ok));
        }
    }

    /// Compares some searches. Returns whether the index is whole, and then checks its rows too.
    fn compare(&mut self, trial: &mut Trial<'_, '_>) -> bool {
        let head = trial.head();
        let genesis = trial.machine.vm.config.first_block;
        let local = &trial.state.local();
        let oldest = Kept::read(local, genesis, &head).first_block();
        let blocks: Vec<_> =
            (oldest..=head.number).map(|at| (at, rows::transactions(local, at))).collect();
        let mut matches = 0;
        for _ in 0..30 {
            let filter = self.filter();
            let first = oldest + self.below(4);
            let last = head.number - self.below(3);
            let mut plain = Found::new();
            for (number, all) in blocks.iter().filter(|(at, _)| (first..=last).contains(at)) {
                collect(&mut plain, &filter, *number, (0..).zip(all.iter().cloned()));
            }
            let mut indexed = Found::new();
            for (number, some) in walk(Search::new(local, &head, &filter, last), first, last) {
                collect(&mut indexed, &filter, number, some);
            }
            assert!(indexed == plain, "{filter:?} from {first} to {last}");
            matches += plain.len();
        }
        assert!(matches > 0);
        let lacking = log_index::lacking(local, &head);
        if lacking.start >= lacking.end {
            let all = blocks.iter().flat_map(|(at, all)| log_index::rows_of(*at, all));
            assert!(local.scan(b"y") == all.collect::<BTreeMap<_, _>>(), "other rows");
        }
        lacking.start >= lacking.end
    }
}

fn collect(
    found: &mut Found,
    filter: &Filter,
    number: u64,
    transactions: impl IntoIterator<Item = (u64, Executed)>,
) {
    for (index, executed) in transactions {
        let logs = executed.logs.into_iter().filter(|log| filter.matches(log));
        found.extend(logs.map(|log| (number, index, log)));
    }
}

/// Returns the transactions that a search reads, by block.
fn walk(mut search: Search<'_>, mut number: u64, last: u64) -> Vec<(u64, Vec<(u64, Executed)>)> {
    let mut read = Vec::new();
    while number <= last {
        let next = search.skip(number);
        if next == number {
            read.push((number, search.transactions(number)));
        }
        number = next.max(number + 1);
    }
    read
}

/// Leaves the member as an earlier release would have.
fn erase_index(trial: &mut Trial<'_, '_>) {
    let mut local = trial.state.local();
    for key in local.scan(b"y").into_keys().chain([rows::INDEXED.to_vec()]) {
        local.remove(&key);
    }
}

#[test]
fn a_search_is_right_before_while_and_after_old_blocks_are_indexed() {
    for config in [config(1), ChainConfig { first_block: 900, ..config(2) }] {
        run(&config, |trial| {
            let mut generator = Generator::new(trial);
            generator.blocks(trial, &[3, 0, 35, 1, 18, 0, 4, 20, 2]);
            assert!(generator.compare(trial));
            erase_index(trial);
            let mut steps = 0;
            while !generator.compare(trial) {
                generator.blocks(trial, &[2]);
                steps += 1;
                assert!(steps < 9, "the index is never whole");
            }
            assert!(steps > 1, "one block has indexed all");
        });
    }
}

#[test]
fn a_rare_topic_costs_one_row_of_transactions() {
    run(&config(2), |trial| {
        let mut generator = Generator::new(trial);
        generator.blocks(trial, &[3, 3]);
        let token = generator.emitters[0];
        let holder = B256::repeat_byte(7);
        let transfer = |nonce| {
            let input = [B256::ZERO, if nonce == 17 { holder } else { B256::ZERO }].concat();
            Command::Transaction(trial.sign(MEMBER, TxEip1559 { nonce, ..call(token, &input) }))
        };
        let commands: Vec<_> = (0..35).map(transfer).collect();
        trial.block(commands);
        generator.blocks(trial, &[3]);
        let head = trial.head();
        let filter = Filter::new().address(token).event_signature(B256::ZERO).topic1(holder);
        let local = trial.state.local();
        let read = walk(Search::new(&local, &head, &filter, head.number), 0, head.number);
        let sizes: Vec<_> = read.iter().map(|(number, some)| (*number, some.len())).collect();
        assert_eq!(sizes, [(head.number - 1, rows::PER_ROW)]);
    });
}

#[test]
fn pruned_blocks_leave_the_index() {
    run(&config(2), |trial| {
        trial.keep_for(4);
        let mut generator = Generator::new(trial);
        generator.blocks(trial, &[3; 10]);
        assert!(rows::transactions(&trial.state.local(), 3).is_empty());
        assert!(generator.compare(trial));
    });
}

#[test]
fn dropped_blocks_leave_the_index() {
    run(&ChainConfig { is_dev: true, first_block: 900, ..config(2) }, |trial| {
        let mut generator = Generator::new(trial);
        generator.blocks(trial, &[3; 9]);
        trial.apply(Command::Transaction(encode(&Action::Rollback(3)))).unwrap();
        assert!(generator.compare(trial));
        generator.blocks(trial, &[2; 4]);
        assert!(generator.compare(trial));
        assert_refused(trial.apply(Command::Transaction(encode(&Action::Rollback(13)))), "most 12");
        trial.apply(Command::Transaction(encode(&Action::Reset))).unwrap();
        assert_eq!((trial.head().number, trial.state.local().scan(b"y").len()), (900, 0));
    });
}
