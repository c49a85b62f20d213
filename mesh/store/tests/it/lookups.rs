//! The amount of data that a lookup reads.

use std::fs;

use aether_store::{Batch, Durability, Options, Store};

const ROWS: u64 = 300_000;
const LOOKUPS: u64 = 200;

/// Derives a key from `number`, such that consecutive numbers give scattered keys.
fn key(number: u64) -> [u8; 16] {
    let scattered = number.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes();
    [scattered, number.to_be_bytes()].concat().try_into().unwrap()
}

/// Returns the bytes that this thread has read through system calls.
fn read() -> u64 {
    let counts = fs::read_to_string("/proc/thread-self/io").unwrap();
    counts.lines().find_map(|line| line.strip_prefix("rchar: ")).unwrap().parse().unwrap()
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: counts reads in /proc")]
fn a_lookup_reads_little_however_many_rows_there_are() {
    let options = Options { cache: 64 << 10, write_buffer: 256 << 10, ..Options::default() };
    let store = Store::temporary(options).unwrap();
    let keyspace = store.keyspace("k").unwrap();
    for begin in (0..ROWS).step_by(10_000) {
        let mut batch = Batch::new();
        for number in begin..begin + 10_000 {
            batch.put(&keyspace, &key(number)[..], b"value");
        }
        store.commit(batch, Durability::Buffered).wait().unwrap();
    }

    let before = read();
    for number in 0..LOOKUPS {
        assert!(keyspace.get(&key(number * 1_000)).unwrap().is_some());
        assert!(keyspace.get(&key(ROWS + number)).unwrap().is_none());
    }
    let each = (read() - before) / (2 * LOOKUPS);
    assert!(each < 15_000, "a lookup reads {each} bytes");
}
