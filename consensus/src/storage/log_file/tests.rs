use std::sync::Arc;

use aether_core::{MeshId, SecretKey, wire::Writer};
use aether_light::{Applied, Choice, Genesis, StateRoot, Validator, Validators, Vote};
use aether_store::{Durability, Options};

use super::*;
use crate::{
    simplex::proto::block::{Block, Payload},
    storage::{
        block_row::BlockRow,
        chain::{Chain, StoredBlock, remove_segments},
    },
};

/// Enough full blocks to exceed [`MAX_BYTES`].
const BUSY: u64 = (MAX_BYTES / MAX_PAYLOAD + 1) as u64;
const FULL: usize = MAX_PAYLOAD - 3;

/// A member's log and chain, driven in the same way as by the group's task.
struct Member {
    store: Store,
    genesis: Genesis,
    group: GroupId,
    file: LogFile,
    state: LogState,
    chain: Chain,
    blocks: Vec<Arc<Block>>,
}

impl Member {
    fn read(&self, after: u64) -> Vec<Arc<Block>> {
        self.chain.read(after).map(Result::unwrap).collect()
    }

    fn new() -> Self {
        let key = SecretKey::from_bytes([1; 32]).public();
        let genesis = Genesis {
            mesh: MeshId::from_hash(Hash::from_bytes([9; 32])),
            name: "test".to_owned(),
            time: 0,
            validators: Validators::new([Validator { key, stake: 1 }]).unwrap(),
            application: Vec::new(),
        };
        let (store, group) = (Store::temporary(Options::default()).unwrap(), genesis.id().unwrap());
        let (file, _) = LogFile::open(&store, &group).unwrap();
        let chain = Chain::open(&store, group, &genesis).unwrap();
        let (state, blocks) = (LogState::replay(0, []), Vec::new());
        Self { store, genesis, group, file, state, chain, blocks }
    }

    fn reopen(&mut self) {
        let (file, records) = LogFile::open(&self.store, &self.group).unwrap();
        assert_eq!(LogState::replay(0, &records), self.state);
        self.file = file;
        self.chain = Chain::open(&self.store, self.group, &self.genesis).unwrap();
    }

    fn next_block(&mut self, len: usize) -> Arc<Block> {
        let (height, zero) = (self.blocks.len() as u64 + 1, Hash::from_bytes([0; 32]));
        let header = Header {
            height,
            epoch: 0,
            view: height,
            parent_view: height - 1,
            parent: zero,
            proposer: 0,
            time: 0,
            items: 0,
            payload: zero,
            applied: Applied { height: 0, root: zero, snapshot: zero },
            next: None,
        };
        let mut payload = Payload::default();
        assert!(payload.push(&vec![height.to_le_bytes()[0]; len]));
        self.blocks.push(Arc::new(Block::new(&self.group, header, payload)));
        self.blocks.last().unwrap().clone()
    }

    /// Writes records, without calling `on_synced`.
    fn start(&mut self, records: &[Record]) {
        records.iter().for_each(|record| self.state.apply(record));
        let batch = self.file.write(records, &self.state, self.chain.height());
        self.store.commit(batch, Durability::Synced).wait().unwrap();
    }

    fn log(&mut self, records: &[Record]) {
        self.start(records);
        self.file.on_synced();
    }

    fn store(&mut self, block: &Arc<Block>) {
        let (height, mut batch) = (block.header().height, Batch::new());
        let stored = StoredBlock { view: height, finalization: None, block: block.clone() };
        self.chain.push(block.clone(), None);
        self.chain.take();
        self.chain.on_applied(stored, StateRoot::first(&self.group));
        self.chain.write(&mut batch, |block| self.file.position(block));
        self.store.commit(batch, Durability::Synced).wait().unwrap();
        self.chain.on_written(height);
    }

    /// Votes for blocks and stores them. Returns how many block rows point into the log.
    fn finalize(&mut self, count: u64, len: usize) -> u64 {
        let mut shared = 0;
        for _ in 0..count {
            let block = self.next_block(len);
            let choice = Choice::Notarize(*block.hash());
            let vote = Vote { epoch: 0, view: block.header().view, choice };
            self.log(&[Record::Block(block.clone()), Record::Vote(vote)]);
            shared += u64::from(self.file.position(block.hash()).is_some());
            self.store(&block);
        }
        self.log(&[Record::Floor { through: (0, self.blocks.len() as u64) }]);
        shared
    }

    fn segments(&self) -> Vec<u64> {
        self.file.segments.list().unwrap()
    }

    fn path(&self, rest: &str) -> std::path::PathBuf {
        self.store.path().join(format!("logs/{}.{rest}", log_name(&self.group)))
    }
}

#[test]
fn a_busy_member_writes_its_blocks_once_and_reads_both_kinds_of_rows() {
    let mut member = Member::new();
    assert_eq!(member.finalize(BUSY, FULL), 0);
    assert_eq!(member.finalize(BUSY, FULL), BUSY);
    assert_eq!(member.segments(), [BUSY]);
    member.reopen();
    assert_eq!(member.finalize(1, FULL), 0, "the file may have been replaced meanwhile");
    assert_eq!(member.finalize(2, 10), 2);
    assert_eq!(member.segments().len(), 2);
    std::fs::remove_file(member.path("log")).unwrap();
    assert!(member.read(0) == member.blocks);
}

#[test]
fn a_log_that_is_mostly_votes_is_not_kept() {
    let mut member = Member::new();
    member.finalize(BUSY, FULL);
    let vote = Record::Vote(Vote { epoch: 0, view: 99, choice: Choice::Nullify });
    member.log(&vec![vote; MAX_RECORDS]);
    assert_eq!(member.finalize(2, FULL), 0);
    assert_eq!(member.segments(), [BUSY]);
}

#[test]
fn a_row_refers_only_to_a_record_that_is_synced() {
    let mut member = Member::new();
    let early = member.next_block(10);
    member.blocks.clear();
    member.finalize(BUSY, FULL);
    let block = member.next_block(10);
    member.start(&[Record::Block(early.clone())]);
    member.start(&[Record::Block(block.clone())]);
    member.file.on_synced();
    assert!(member.file.position(early.hash()).is_some());
    assert_eq!(member.file.position(block.hash()), None);
    member.file.on_synced();
    assert!(member.file.position(block.hash()).is_some());
}

#[test]
fn a_block_that_is_not_final_yet_moves_to_the_new_segment() {
    let mut member = Member::new();
    let blocks: Vec<_> = (0..BUSY).map(|_| member.next_block(FULL)).collect();
    member.log(&blocks.iter().cloned().map(Record::Block).collect::<Vec<_>>());
    member.store(&blocks[0]);
    member.log(&[Record::Floor { through: (0, 1) }]);
    for block in &blocks[1..] {
        assert!(member.file.position(block.hash()).is_some());
        member.store(block);
    }
    assert!(member.read(0) == blocks);
}

#[test]
fn without_hard_links_rows_hold_their_blocks() {
    let mut member = Member::new();
    let blocks: Vec<_> = (0..BUSY).map(|_| Record::Block(member.next_block(FULL))).collect();
    member.log(&blocks);
    member.start(&[Record::Floor { through: (0, 1) }]);
    std::fs::remove_file(member.path("segments/1")).unwrap();
    member.file.on_synced();
    assert_eq!(member.file.position(member.blocks[1].hash()), None);
    assert_eq!(member.finalize(BUSY, FULL) + member.finalize(1, FULL), 0);
}

#[test]
fn a_damaged_segment_costs_only_its_payloads() {
    let mut member = Member::new();
    member.finalize(BUSY, FULL);
    member.finalize(2, 1000);
    std::fs::remove_file(member.path("log")).unwrap();
    let segment = member.path(&format!("segments/{BUSY}"));
    let mut bytes = std::fs::read(&segment).unwrap();
    let at = member.file.position(member.blocks.last().unwrap().hash()).unwrap().offset;
    bytes[at as usize + 500] ^= 1;
    std::fs::write(segment, bytes).unwrap();
    let chain = Chain::open(&member.store, member.group, &member.genesis).unwrap();
    assert_eq!(chain.height(), BUSY + 2);
    assert_eq!(chain.headers(BUSY, 9).unwrap().len(), 2);
    let mut read = chain.read(BUSY);
    assert!(read.next().unwrap().is_ok());
    let Some(Err(OpenError::Block { height, source })) = read.next() else { panic!() };
    assert!(height == BUSY + 2 && source.to_string().contains("segments"), "{source}");
}

#[test]
fn pruning_frees_a_segment_once_no_row_refers_to_it() {
    let mut member = Member::new();
    for _ in 0..4 {
        member.reopen();
        member.finalize(BUSY, FULL);
        member.finalize(2, 10);
    }
    let all = member.segments();
    assert_eq!(all.len(), 4);
    let second = 2 * (BUSY + 2) - 1;
    for (through, left) in [(second - 1, &all[..]), (second, &all[1..])] {
        let mut batch = Batch::new();
        member.chain.prune(through, u64::MAX, &mut batch).unwrap();
        member.store.commit(batch, Durability::Synced).wait().unwrap();
        remove_segments(&member.chain.segments(), member.chain.take_pruned_segment().unwrap());
        assert_eq!(member.segments(), left);
        assert!(member.read(through) == member.blocks[through as usize..]);
    }
    member.chain.wipe(&member.store).unwrap();
    assert_eq!(member.segments(), all[3..], "the log is still writing that one");
}

#[test]
fn a_reopened_chain_knows_each_root_from_its_base_on() {
    let mut member = Member::new();
    member.finalize(3, 10);
    for base in 0..3 {
        let mut batch = Batch::new();
        member.chain.prune(base, u64::MAX, &mut batch).unwrap();
        member.store.commit(batch, Durability::Synced).wait().unwrap();
        member.reopen();
        for height in 1..=4 {
            let is_known = member.chain.root_at(height).unwrap().is_some();
            assert_eq!(is_known, (base..=3).contains(&height), "{height} with the base {base}");
        }
        assert_eq!(member.chain.root_at(0).unwrap(), Some(StateRoot::first(&member.group)));
    }
}

#[test]
fn segments_after_a_loss_are_numbered_above_the_lost_ones() {
    let mut member = Member::new();
    member.finalize(BUSY, FULL);
    member.finalize(1, FULL);
    let lost = member.segments();
    std::fs::remove_dir_all(member.path("segments")).unwrap();
    member.reopen();
    member.finalize(BUSY, FULL);
    assert!(member.segments() > lost, "pruning the old rows would delete the new segment");
}

#[test]
fn the_layouts_of_a_row_are_pinned() {
    let mut member = Member::new();
    let (block, root) = (member.next_block(5), StateRoot::first(&member.group));
    let stored = StoredBlock { view: 7, finalization: None, block: block.clone() };
    let mut writer = Writer::default();
    root.write(writer.u64(7));
    writer.u16(0);
    let (common, whole) = (writer.finish(), block.encode());
    assert_eq!(BlockRow::encode(&stored, &root, None), [&common[..], &whole].concat());
    let position = Position { segment: 1, offset: 2, len: 3 };
    let reference = b"\xff\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x02\0\0\0\x03";
    let expected = [&reference[..], &common, &block.header().encode()].concat();
    assert_eq!(BlockRow::encode(&stored, &root, Some(position)), expected);
}
