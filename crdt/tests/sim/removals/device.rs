//! A device: a replica with a disk that syncs at once.

use std::{
    cell::Cell,
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::{Arc, LazyLock},
};

use aether_core::{Protocol as _, PublicKey, SecretKey, Time};
use aether_crdt::proto::{
    archive::{Decoder, Export, Part},
    entry::{Collection, Kind},
    id::{EntryId, Position},
    map::{self, Action, Edit},
    replica::{Amendment, Config, Input, Keys, Output, Replica},
    space::{Genesis, Mode, Role},
    time::Wall,
};

use super::{editor::Editor, network::OWNER};

pub(super) type Disk = BTreeMap<Vec<u8>, Vec<u8>>;

pub(super) const WALL: Wall = Wall::from_millis(1_800_000_000_000);
pub(super) const OWNER_KEY: usize = 7;

pub(super) static KEYS: LazyLock<Vec<SecretKey>> =
    LazyLock::new(|| (1..=8).map(|seed| SecretKey::from_bytes([seed; 32])).collect());

/// The kind of space that a thread's devices have.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Setting {
    Granted,
    Private,
    /// A private space whose server is a keeper.
    Kept,
}

thread_local! {
    pub(super) static SETTING: Cell<Setting> = const { Cell::new(Setting::Granted) };
}

pub(super) fn genesis() -> Genesis {
    let mode = if SETTING.get() == Setting::Granted { Mode::Granted } else { Mode::Private };
    Genesis::new(mode, [7; 16], "notes", [KEYS[OWNER_KEY].public()]).unwrap()
}

pub(super) fn map() -> Collection {
    Collection::new(Kind::Map, "settings")
}

pub(super) fn counter() -> Collection {
    Collection::new(Kind::Counter, "visits")
}

pub(super) struct Device {
    number: usize,
    pub(super) replica: Replica<Disk>,
    pub(super) now: Time,
    tips: BTreeMap<PublicKey, EntryId>,
    /// Messages for the device that this one is meeting.
    pub(super) outbox: VecDeque<Vec<u8>>,
    pub(super) editor: Option<Editor>,
    /// The last actor slot used.
    pub(super) slot: u8,
    /// Whether the device runs version 2 of the app.
    pub(super) is_upgraded: bool,
    /// The letters whose entries were acknowledged.
    pub(super) written: Vec<char>,
}

fn open(number: usize, disk: Disk, tips: impl IntoIterator<Item = EntryId>) -> Replica<Disk> {
    let owner = (number == OWNER).then(|| KEYS[OWNER_KEY].clone());
    let keys = Keys { own: KEYS[number].clone(), owner };
    // A device that has written draws other feed ids after its restart.
    let mut seed = [u8::try_from(number).unwrap(); 32];
    seed[..8].copy_from_slice(&(disk.len() as u64).to_be_bytes());
    let mut replica = Replica::open(Config::default(), genesis(), keys, seed, disk, tips).unwrap();
    replica.handle(Time::ZERO, Input::Wall(WALL));
    replica
}

impl Device {
    pub(super) fn new(number: usize) -> Self {
        Self::of(number, open(number, Disk::new(), None))
    }

    pub(super) fn of(number: usize, replica: Replica<Disk>) -> Self {
        Self {
            number,
            replica,
            now: Time::ZERO,
            tips: BTreeMap::new(),
            outbox: VecDeque::new(),
            editor: None,
            slot: 0,
            is_upgraded: false,
            written: Vec::new(),
        }
    }

    /// Kills the device and starts it again.
    pub(super) fn restart(&mut self, starts_new_feed: bool) {
        if starts_new_feed {
            self.tips.clear();
        }
        let disk = std::mem::take(self.replica.base_mut());
        self.replica = open(self.number, disk, self.tips.values().copied());
        self.editor = None;
        self.outbox.clear();
        self.tick();
    }

    /// Has the device take its disk for a restored copy. It signs no keeps until it has synced.
    pub(super) fn mark_restored(&mut self) {
        self.replica.note_restored();
        self.handle(Input::Timeout);
    }

    /// Handles an input. Returns whether it was a write that is now acknowledged.
    pub(super) fn handle(&mut self, input: Input) -> bool {
        self.replica.handle(self.now, input);
        self.drain()
    }

    pub(super) fn grant_keeper(&mut self, device: usize) -> bool {
        let member = KEYS[device].public();
        self.replica.amend(self.now, 0, &[Amendment::Grant { member, role: None, person: None }]);
        self.drain()
    }

    pub(super) fn drain(&mut self) -> bool {
        let mut is_written = false;
        let mut is_rebuilt = false;
        while let Some(output) = self.replica.poll_output() {
            match output {
                Output::Persist { generation, changes, own } => {
                    let disk = self.replica.base_mut();
                    for (row, value) in Arc::unwrap_or_clone(changes) {
                        match value {
                            Some(value) => disk.insert(row, value),
                            None => disk.remove(&row),
                        };
                    }
                    self.tips.extend(own.into_iter().map(|tip| (tip.feed.author, tip)));
                    self.replica.handle(self.now, Input::Persisted { generation });
                }
                Output::Send { message, .. } => self.outbox.push_back(message.encode()),
                Output::Written { .. } => is_written = true,
                Output::Rebuilt => is_rebuilt = true,
                Output::Close { .. } => panic!("{output:?}"),
                _ => {}
            }
        }
        while let Some((_, notice)) = self.replica.poll_notice() {
            self.outbox.push_back(notice);
        }
        if is_rebuilt {
            self.recount();
        }
        is_written
    }

    pub(super) fn tick(&mut self) {
        if self.replica.poll_timeout().is_some_and(|at| at <= self.now) {
            self.handle(Input::Timeout);
        }
    }

    pub(super) fn may_write(&self) -> bool {
        self.replica.role() >= Some(Role::Writer)
    }

    /// Edits the empty key of a collection.
    pub(super) fn edit(&mut self, collection: Collection, action: Action) -> bool {
        let edits = vec![Edit::new(collection, "", action).unwrap()];
        self.handle(Input::Edit { token: 0, edits })
    }

    /// Returns the live values at the empty key of a collection.
    pub(super) fn live(&self, collection: Collection) -> Vec<Vec<u8>> {
        let store = self.replica.store();
        let Ok(live) = map::get(&collection, b"", store.rows(), store.catalog());
        let mut values: Vec<_> = live.into_iter().map(|element| element.value).collect();
        values.sort();
        values
    }

    pub(super) fn values(&self) -> BTreeSet<u8> {
        self.live(map()).into_iter().flatten().collect()
    }

    pub(super) fn total(&self) -> i128 {
        let Ok(total) = map::counter::value(&counter(), b"", self.replica.store().rows());
        total
    }

    /// Lists the entries as `author.feed#number`, each with the ones that it cites.
    pub(super) fn describe(&self) -> String {
        let name = |id: &EntryId| {
            let author = KEYS.iter().position(|key| key.public() == id.feed.author).unwrap();
            format!("{author}.{}#{}", id.feed.incarnation % 97, id.number)
        };
        let store = self.replica.store();
        let entries = store.order(Position::ZERO).map(|Ok((_, local, tip))| {
            let entry = store.entry(local, tip).unwrap().unwrap();
            let cited: Vec<_> = entry.header().frontier().iter().map(name).collect();
            format!("{}({})", name(&entry.header().id()), cited.join(" "))
        });
        format!("device {}: {}", self.number, entries.collect::<Vec<_>>().join(" "))
    }

    /// Imports an archive of a disk.
    pub(super) fn import(&mut self, disk: Disk) {
        let Ok(mut export) = Export::begin(&genesis(), disk);
        let mut decoder = Decoder::default();
        let mut records = Vec::new();
        while let Ok(Some(bytes)) = export.next_bytes() {
            decoder.push(&bytes);
            while let Some(part) = decoder.poll().unwrap() {
                if let Part::Record(record) = part {
                    records.push(record);
                }
            }
        }
        self.handle(Input::Offer { token: 0, records });
    }
}
