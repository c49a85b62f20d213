//! Three devices that are killed 20 times a day, at any step of a write. They also lose power, and
//! are restored from old copies. `AETHER_DAYS=3653` makes it ten years.

use std::{cell::Cell, convert::Infallible, fmt};

use rand::RngExt as _;

use super::{members::exchange, *};
use crate::{
    log::proto::{
        map::{self, counter},
        rows::Scanned,
    },
    replication::proto::lineage::{Lineage, MAX_DOUBTS, Mark, Start},
};

const KILLS_A_DAY: u64 = 20;
/// The folders have seen most of their doubtful reboots, so that a short run gets past the last.
const DOUBTS_LEFT: u16 = 8;

/// What a store keeps beside the replica's rows.
#[derive(Clone, Copy)]
struct Saved {
    lineage: Option<Lineage>,
    tip: Option<EntryId>,
}

struct Device {
    seed: u8,
    node: Node,
    saved: Saved,
    marker: Mark,
    boot: Option<Hash>,
    state: Start,
}

/// The steps of a write, before any of which the device may be killed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    Sign,
    Commit,
    Rename,
    Nothing,
}

fn all(kind: Kind) -> Collection {
    Collection::new(kind, "all")
}

fn random_hash(rng: &mut ChaCha12Rng) -> Hash {
    Hash::from_bytes(rng.random())
}

impl Device {
    fn new(seed: u8) -> Self {
        let node = Node::open(seed, Config::default(), Memory::new(), None);
        let boot = Some(Hash::from_bytes([0; 32]));
        let mark = Mark { identity: Hash::from_bytes([0; 32]), commits: 0 };
        let marker = Mark { identity: Hash::from_bytes([1; 32]), ..mark };
        let lineage = Lineage { generation: 0, mark, doubts: MAX_DOUBTS - DOUBTS_LEFT, boot: None };
        let saved = Saved { lineage: Some(lineage), tip: None };
        Self { seed, node, saved, marker, boot, state: Start::decide(saved.lineage, marker, boot) }
    }

    /// Kills the device and starts it again.
    fn restart(&mut self, wall: Wall, rng: &mut ChaCha12Rng) {
        self.state = Start::decide(self.saved.lineage, self.marker, self.boot);
        let mut own = None;
        if let Start::Continue(lineage) = self.state {
            self.marker = lineage.mark;
            own = self.saved.tip;
        }
        let disk = mem::take(self.node.replica.base_mut());
        let keys = key(self.seed).into();
        self.node.replica =
            Replica::open(Config::default(), genesis(), keys, rng.random(), disk, own).unwrap();
        self.node.unsynced.clear();
        self.node.handle(NOW, Input::Wall(wall));
    }

    /// Adds a key to a set and counts it, as far as a step. Returns whether that was committed.
    fn write(&mut self, key: u64, killed_before: Step, rng: &mut ChaCha12Rng) -> bool {
        if killed_before == Step::Sign {
            return false;
        }
        let edits = vec![
            Edit::new(all(Kind::Set), key.to_be_bytes().to_vec(), Action::Put(Vec::new())).unwrap(),
            Edit::new(all(Kind::Counter), vec![self.seed], Action::Add(1)).unwrap(),
        ];
        assert_eq!(self.node.handle(NOW, Input::Edit { token: 1, edits }), []);
        let mut lineage = match self.state {
            Start::Continue(lineage) => lineage,
            Start::Anew { doubts } => {
                Lineage { generation: rng.random(), mark: self.marker, doubts, boot: None }
            }
        };
        if killed_before == Step::Commit {
            return false;
        }
        lineage.count_commit(self.boot);
        self.saved = Saved { lineage: Some(lineage), tip: self.node.own };
        self.node.sync(NOW);
        if killed_before != Step::Rename {
            self.marker = lineage.mark;
        }
        true
    }

    /// Returns the rows that a start reads, and the size of the state that it builds, as printed.
    fn cost_of_start(&mut self) -> (usize, usize) {
        let reads = Cell::new(0);
        let base = Counted(self.node.replica.base_mut(), &reads);
        let keys = key(self.seed).into();
        let replica =
            Replica::open(Config::default(), genesis(), keys, [0; 32], base, self.saved.tip);
        (reads.get(), format!("{:?}", replica.unwrap()).len())
    }
}

/// A disk that counts the rows read.
struct Counted<'a>(&'a Memory, &'a Cell<usize>);

impl fmt::Debug for Counted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("disk")
    }
}

impl<'a> Base for Counted<'a> {
    type Error = Infallible;

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Infallible> {
        self.1.update(|reads| reads + 1);
        Base::get(self.0, key)
    }

    fn scan(
        &self,
        from: &[u8],
        below: Option<&[u8]>,
    ) -> impl Iterator<Item = Scanned<Self>> + use<'_, 'a> {
        Base::scan(self.0, from, below).inspect(|_| self.1.update(|reads| reads + 1))
    }
}

fn meet(devices: &mut [Device; 3], pair: [usize; 2]) {
    let [one, other] = devices.get_disjoint_mut(pair).unwrap();
    exchange([(one.seed, &mut one.node), (other.seed, &mut other.node)]);
}

fn meet_all(devices: &mut [Device; 3]) {
    for pair in [[0, 1], [1, 2], [0, 1]] {
        meet(devices, pair);
    }
}

/// Lives through a day, and returns its end. Only the first device ever loses power.
fn live(devices: &mut [Device; 3], day: u64, written: &mut u64, rng: &mut ChaCha12Rng) -> Wall {
    const STEPS: [Step; 4] = [Step::Sign, Step::Commit, Step::Rename, Step::Nothing];
    let mut wall = WALL;
    for life in 0..KILLS_A_DAY {
        wall = Wall::from_millis(WALL.as_millis() + (24 * day + life) * 3_600_000);
        for device in devices.iter_mut() {
            *written += u64::from(device.write(*written, STEPS[rng.random_range(0..4)], rng));
            if device.seed == 1 && rng.random() {
                device.boot = Some(random_hash(rng));
                device.marker.commits = rng.random_range(0..=device.marker.commits);
            }
            device.restart(wall, rng);
        }
        if rng.random_ratio(1, 8) {
            let one = rng.random_range(0..3);
            meet(devices, [one, (one + 1) % 3]);
        }
    }
    wall
}

#[test]
fn every_write_arrives_and_starts_use_nothing_up() {
    let days = std::env::var("AETHER_DAYS").map_or(12, |days| days.parse().unwrap());
    let mut rng = ChaCha12Rng::seed_from_u64(1);
    let mut devices = [1, 2, 3].map(Device::new);
    let mut written = 0;
    let mut restores = 0;
    for day in 0..days {
        let Device { node, saved, marker, .. } = &mut devices[1];
        let is_restored = matches!(day % 730, 3 | 6);
        let copy = is_restored.then(|| (node.replica.base_mut().clone(), *saved, *marker));
        let wall = live(&mut devices, day, &mut written, &mut rng);
        let Some((disk, saved, marker)) = copy else { continue };
        // A restore loses the writes that no other device has.
        meet_all(&mut devices);
        let device = &mut devices[1];
        *device.node.replica.base_mut() = disk;
        device.saved = saved;
        // Every other time, the newer marker survives.
        if restores % 2 == 0 {
            device.marker = Mark { identity: random_hash(&mut rng), ..marker };
        }
        device.restart(wall, &mut rng);
        written += u64::from(device.write(written, Step::Nothing, &mut rng));
        device.restart(wall, &mut rng);
        restores += 1;
    }
    meet_all(&mut devices);
    for device in &mut devices {
        let replica = &device.node.replica;
        let rows = replica.store().rows();
        let count = |seed| counter::value(&all(Kind::Counter), &[seed], rows).unwrap();
        assert_eq!((1..=3).map(count).sum::<i128>(), i128::from(written));
        for key in 0..written {
            assert_eq!(map::find(&all(Kind::Set), &key.to_be_bytes(), rows).unwrap().len(), 1);
        }
        assert!(replica.rows().values().all(|row| row.evidence().is_none()), "a feed is forked");
        let feeds = [1, 2, 3].map(|seed| replica.store().catalog().of(&peer(seed)).count());
        let (reads, size) = device.cost_of_start();
        println!("{written} writes, {feeds:?} feeds; a start reads {reads} rows, size {size}");
        assert_eq!(feeds, [1 + usize::from(DOUBTS_LEFT), 1 + restores, 1]);
        assert!(reads < 100 && size < 50_000, "the same bounds hold for any number of days");
    }
}
