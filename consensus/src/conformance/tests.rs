use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::*;
use crate::{
    execution::machine::{Context, State, View},
    storage::chain::PARTS,
};

/// A counter with a configurable update function.
struct Counter {
    how: fn(&AtomicU64, u64, &mut State<'_>),
    memory: AtomicU64,
}

impl StateMachine for Counter {
    type Command = u64;
    type Reply = ();

    fn apply(&self, _: &Context<'_>, add: u64, state: &mut State<'_>) {
        (self.how)(&self.memory, add, state);
    }
}

fn run(how: fn(&AtomicU64, u64, &mut State<'_>)) -> Result<(), Violation> {
    check(|| Counter { how, memory: AtomicU64::new(0) }, [vec![1, 2], vec![], vec![3], vec![4]])
}

#[test]
fn what_is_determined_by_rows_conforms() {
    let add = |_: &AtomicU64, add: u64, state: &mut State<'_>| {
        let total = state.read::<u64>(b"total").unwrap_or(0) + add;
        state.write(b"total", &total);
        state.put(&add.to_be_bytes(), vec![1]);
    };
    assert_eq!(run(add), Ok(()));
    let none: [Vec<u64>; 0] = [];
    assert_eq!(check(|| Counter { how: add, memory: AtomicU64::new(0) }, none), Ok(()));
}

#[test]
fn what_remembers_beside_its_rows_is_found_out() {
    let remembers = |memory: &AtomicU64, add, state: &mut State<'_>| {
        let total = memory.fetch_add(add, Relaxed) + add;
        state.write(b"total", &total);
    };
    let row = "total".to_owned();
    let which = "reopened from its rows";
    assert_eq!(run(remembers), Err(Violation::State { height: 3, which, row }));
}

#[test]
fn what_differs_from_one_to_the_next_is_found_out() {
    static MADE: AtomicU64 = AtomicU64::new(0);
    let differs = |_: &AtomicU64, _, state: &mut State<'_>| {
        state.write(b"drawn", &MADE.fetch_add(1, Relaxed));
    };
    assert!(matches!(run(differs), Err(Violation::State { height: 1, .. })));
}

#[test]
fn a_command_that_is_not_read_back_is_found_out() {
    /// A command that loses a field when it is deserialized.
    #[derive(serde::Serialize, serde::Deserialize)]
    struct Lossy {
        #[serde(skip_deserializing)]
        number: u64,
    }
    struct Machine;
    impl StateMachine for Machine {
        type Command = Lossy;
        type Reply = ();

        fn apply(&self, _: &Context<'_>, _: Lossy, _: &mut State<'_>) {}
    }
    let odd = |number| Lossy { number };
    let broken = check(|| Machine, [vec![odd(0)], vec![odd(0), odd(7)]]);
    assert_eq!(broken, Err(Violation::Command { height: 2, index: 1 }));
}

/// A state machine that stores the last command, which may be any CBOR value of up to this length.
struct Last(usize);

impl StateMachine for Last {
    type Command = ciborium::Value;
    type Reply = ();

    fn max_command(&self, _: &View<'_>) -> usize {
        self.0
    }

    fn apply(&self, _: &Context<'_>, command: ciborium::Value, state: &mut State<'_>) {
        state.write(b"last", &command);
    }
}

fn one_command(len: usize) -> [Vec<ciborium::Value>; 1] {
    [vec![vec![7; len].into()]]
}

fn blocks_of_one_command(len: usize) -> Vec<Arc<Block>> {
    chain_of(&genesis().id().unwrap(), one_command(len)).unwrap()
}

fn count_rows(instance: &Instance, space: u8) -> usize {
    instance.chain.rows.prefix(&row(&instance.group, ROWS, &[space])).count()
}

#[test]
fn the_parts_of_a_command_survive_restarts_and_snapshots() {
    assert_eq!(check(|| Last(usize::MAX), one_command(2 << 20)), Ok(()));
}

#[test]
#[should_panic = "a command is too long"]
fn a_command_above_the_limit_does_not_pass_unapplied() {
    let _ = check(|| Last(1 << 20), one_command(1 << 20));
}

#[test]
fn the_parts_of_a_command_above_the_limit_leave_no_trace() {
    for (limit, applied) in [(MAX_COMMAND, 0), (1 << 20, 0), (2 << 20, 1)] {
        let mut instance = Instance::new(Box::new(Last(limit)), &genesis());
        for block in blocks_of_one_command(1 << 20) {
            assert_eq!(count_rows(&instance, PARTS) > 0, applied > 0 && block.header().height > 1);
            instance.apply_unchecked(&block);
        }
        assert_eq!([APP, PARTS].map(|space| count_rows(&instance, space)), [applied, 0]);
    }
}

#[test]
fn a_block_drops_expired_parts() {
    let (mut instance, blocks) =
        (Instance::new(Box::new(Last(usize::MAX)), &genesis()), blocks_of_one_command(1 << 20));
    instance.apply(&blocks[0]);
    let header = Header { time: 2 * LASTING, ..*blocks[1].header() };
    instance.apply(&Arc::new(Block::new(&instance.group, header, Payload::default())));
    assert_eq!(count_rows(&instance, PARTS), 0);
}

#[test]
fn a_snapshot_has_the_parts_of_its_height_however_late_it_is_built() {
    let blobs = BlobStore::temporary(blobs::Options::default()).unwrap();
    let mut instance = Instance::new(Box::new(Last(usize::MAX)), &genesis());
    let build = |it: &Instance| {
        snapshots::build(&it.group, &it.store, &blobs, &it.chain.rows, &CancellationToken::new())
    };
    let mut on_time = None;
    for block in blocks_of_one_command(6 << 20) {
        instance.apply(&block);
        if on_time.is_none() && instance.execution.checkpoints().wanted().is_some() {
            assert!(count_rows(&instance, PARTS) > 0);
            on_time = build(&instance).ok();
        }
    }
    assert_eq!(Some(build(&instance).unwrap()), on_time);
}
