//! Histories of a private space with a keeper: grants, removals, forks, compactions and crashes.
//!
//! An eavesdropper has every entry that any device ever held. With the key of a device, it opens
//! nothing that an author wrote while it knew that device to be expelled or a keeper. The remaining
//! members read everything, and agree.

mod cases;

use std::collections::{BTreeMap, BTreeSet};

use aether_core::Hash;
use aether_crdt::proto::{
    compact,
    entry::{Collection, Entry, Kind},
    id::{EntryId, Position},
    map::{self, Action},
    replica::{Change, Input},
    space::Role,
};
use aether_sim::{Draw, Outcome, Run, Runner, Sometimes};

use super::{
    device::{Device, KEYS, SETTING, Setting, genesis},
    network::{ADMIN, DEVICES, FRIEND, GUEST, Network, OWNER, PHONE, SERVER},
    rollbacks::{roll_back, snapshot},
};

const STEPS: u8 = 24;
const SECRET: &[u8] = b"this is secret number ";

pub(super) fn secret(number: u8) -> Vec<u8> {
    [SECRET, &[number]].concat()
}

pub(super) fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}

fn drawer(number: u8) -> Collection {
    Collection::new(Kind::Map, &format!("drawer {}", number % 4))
}

impl Device {
    fn entries(&self) -> Vec<Entry> {
        let store = self.replica.store();
        let order = store.order(Position::ZERO);
        order.map(|Ok((_, local, tip))| store.entry(local, tip).unwrap().unwrap()).collect()
    }

    fn put_secret(&mut self, number: u8) -> bool {
        self.edit(drawer(number), Action::Put(secret(number)))
    }

    fn reads(&self, number: u8) -> bool {
        self.live(drawer(number)).contains(&secret(number))
    }

    fn compact(&mut self) -> u64 {
        let Ok(found) = compact::find(self.replica.store(), |_, _| {});
        self.handle(Input::Discard { token: 0, runs: found.runs });
        found.entries
    }
}

#[derive(Default)]
pub(super) struct Eavesdropper(BTreeMap<Hash, Entry>);

impl Eavesdropper {
    pub(super) fn listen(&mut self, network: &Network) {
        for entry in network.devices.iter().flat_map(Device::entries) {
            self.0.entry(entry.header().hash()).or_insert(entry);
        }
    }

    /// Returns all plaintexts that a device's key leads to, joined.
    pub(super) fn opens_as(&self, device: usize) -> Vec<u8> {
        let records = self.0.values().flat_map(Entry::key_records);
        let own = records.filter(|record| record.recipient == KEYS[device].public());
        let keys = own.filter_map(|record| record.open(&genesis().space_id(), &KEYS[device]));
        let keys: BTreeMap<_, _> = keys.map(|key| (key.id(), key)).collect();
        let opened = self.0.values().filter_map(|entry| entry.open(keys.get(&entry.key_id()?)?));
        opened.flat_map(|entry| entry.plain().as_bytes().to_vec()).collect()
    }

    fn check_ciphertexts(&self) {
        let mut seen = BTreeMap::new();
        for entry in self.0.values() {
            assert!(!contains(entry.payload().as_bytes(), SECRET), "a plaintext was signed");
            if let Some((_, op)) = entry.key_id().and(entry.payload().ops().next()) {
                let (key_and_nonce, ciphertext) = op.split_at(1 + 32 + 24);
                let first = seen.entry(key_and_nonce).or_insert(ciphertext);
                assert_eq!(*first, ciphertext, "a nonce was repeated");
            }
        }
    }
}

/// A secret that its author meant to keep from a device, of whose new grants it had so many.
struct Withheld {
    secret: u8,
    from: usize,
    grants: usize,
}

struct History {
    network: Network,
    draw: Draw,
    eavesdropper: Eavesdropper,
    withheld: Vec<Withheld>,
    grants: [BTreeSet<EntryId>; DEVICES],
    /// Who has removed whom.
    removals: BTreeSet<(usize, usize)>,
    snapshot: Option<(usize, Device)>,
    sometimes: Sometimes,
}

impl History {
    fn step(&mut self, step: u8) {
        let device = self.draw.below(DEVICES);
        let other = (device + 1 + self.draw.below(DEVICES - 1)) % DEVICES;
        match self.draw.below(16) {
            0..4 if device != SERVER => self.network.meet(device, SERVER),
            0..7 => self.network.meet(device, other),
            7..9 => self.network.meet_and_kill(device, other, self.draw.below(12)),
            9..12 => self.change_access(),
            12 => self.network.devices[device].restart(self.draw.chance(0.3)),
            13 => self.sometimes.add("discarded", self.network.devices[OWNER].compact()),
            _ => self.roll(step),
        }
        self.write(device, step);
        self.eavesdropper.listen(&self.network);
    }

    /// Takes a snapshot of a device, or rolls that device back to it.
    fn roll(&mut self, step: u8) {
        let device = match self.snapshot.take() {
            Some((device, copy)) => {
                self.network.meet(device, SERVER);
                self.eavesdropper.listen(&self.network);
                roll_back(&mut self.network, device, copy);
                device
            }
            None => {
                let device = *self.draw.pick(&[ADMIN, PHONE, FRIEND]).unwrap();
                self.snapshot = Some((device, snapshot(&mut self.network, device)));
                device
            }
        };
        self.network.story.push(format!("{device}: snapshot or rollback"));
        self.write(device, STEPS + step);
    }

    fn write(&mut self, author: usize, secret: u8) {
        let device = &mut self.network.devices[author];
        if !device.may_write() || !device.put_secret(secret) {
            return;
        }
        if self.draw.chance(0.2) {
            device.write(char::from(b'A' + secret));
        }
        self.network.story.push(format!("{author} writes {secret}"));
        for from in 0..DEVICES {
            if device.replica.access().grants(&KEYS[from].public()).all(|of| of.role.is_none()) {
                let is_held =
                    |id: &&EntryId| device.replica.store().position(id).unwrap().is_some();
                let grants = self.grants[from].iter().filter(is_held).count();
                self.withheld.push(Withheld { secret, from, grants });
            }
        }
    }

    fn change_access(&mut self) {
        let by = *self.draw.pick(&[OWNER, ADMIN]).unwrap();
        let member = *self.draw.pick(&[ADMIN, PHONE, PHONE, FRIEND, GUEST, GUEST]).unwrap();
        if self.network.change(by, member, Change::Remove) {
            self.removals.insert((by, member));
            if self.draw.chance(0.3) {
                self.network.devices[by].grant_keeper(member);
            }
            return;
        }
        let role = *self.draw.pick(&[Role::Reader, Role::Writer]).unwrap();
        if self.network.change(by, member, Change::Grant(role)) {
            let access = self.network.devices[by].replica.access();
            self.grants[member].extend(access.grants(&KEYS[member].public()).map(|of| of.entry));
        }
    }

    fn check_secrets(&mut self) {
        self.eavesdropper.listen(&self.network);
        self.eavesdropper.check_ciphertexts();
        let opened: Vec<_> =
            (0..DEVICES).map(|device| self.eavesdropper.opens_as(device)).collect();
        for Withheld { secret: number, from, grants } in &self.withheld {
            // A member that returns reads all history.
            let may_lapse = self.removals.is_superset(&[(ADMIN, *from), (OWNER, ADMIN)].into());
            if !may_lapse && *grants == self.grants[*from].len() {
                assert!(!contains(&opened[*from], &secret(*number)), "{from} opens {number}");
                self.sometimes.add("kept from a former reader", (!opened[*from].is_empty()).into());
            }
        }
        let mut rows = self.network.devices[SERVER].replica.base_mut().values();
        assert!(!rows.any(|value| contains(value, SECRET)), "the keeper has a plaintext");
    }

    fn check_agreement(&mut self) {
        let all: Vec<_> = (0..DEVICES).collect();
        // Rescues and key records follow a meeting.
        self.network.heal(&all);
        self.network.heal(&all);
        let mut states = BTreeMap::new();
        for member in self.network.heal(&all) {
            let device = &mut self.network.devices[member];
            if !device.replica.is_keeper() {
                let store = device.replica.store();
                assert_eq!(store.locked(), 0, "device {member} lacks keys");
                let Ok(maps) = map::state_hash(store.rows(), store.catalog());
                states.insert(member, (maps, device.version()));
            }
        }
        assert!(states.values().all(|state| *state == states[&OWNER]), "{states:#?}");
        self.sometimes.add("newcomer", states.contains_key(&GUEST).into());
    }
}

fn history(run: Run) -> Outcome {
    SETTING.set(Setting::Kept);
    let mut history = History {
        network: Network::new(),
        draw: run.draw,
        eavesdropper: Eavesdropper::default(),
        withheld: Vec::new(),
        grants: Default::default(),
        removals: BTreeSet::new(),
        snapshot: None,
        sometimes: Sometimes::default(),
    };
    (0..STEPS).for_each(|step| history.step(step));
    history.check_agreement();
    history.check_secrets();
    let History { mut network, mut sometimes, .. } = history;
    let owner = &mut network.devices[OWNER].replica;
    sometimes.add("forked", owner.rows().values().any(|row| row.evidence().is_some()).into());
    Outcome { trace: owner.digest(), events: network.messages, sometimes }
}

#[test]
fn the_expelled_read_nothing_new_and_members_agree() {
    Runner::new(env!("CARGO_PKG_NAME"), "the_expelled_read_nothing_new_and_members_agree")
        .seeds_up_to(12)
        // In 2314 a removal pins a fork. In the others a third branch evicts a removal.
        .regressions(&[894, 1844, 2314, 5227, 8892])
        .sometimes(&["discarded", "forked", "kept from a former reader", "newcomer"])
        .run(history);
}
