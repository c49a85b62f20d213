//! Histories of a private space whose devices lag, whose admin is a thief, and whose keeper is full
//! or lies, with removals in any order.
//!
//! All replicas agree. What a remaining writer has read stays, and what any other remaining device
//! has held can be restored. Nothing opens with the key of a member whom its author knew to be out.

use std::collections::{BTreeMap, BTreeSet};

use aether_core::wire::Writer;
use aether_crdt::proto::{
    entry::{Authority, Collection, Kind},
    id::EntryId,
    map::{self, Action},
    replica::{Amendment, Change, DEFAULT_KEEPER_QUOTA, Input},
    space::Role,
    sync::Notice,
};
use aether_sim::{Draw, Outcome, Run, Runner, Sometimes};

use super::{
    device::{Device, KEYS, SETTING, Setting},
    network::{ADMIN, DEVICES, FRIEND, GUEST, Network, OWNER, PHONE, SERVER},
    private::{Eavesdropper, contains, secret},
};

const STEPS: u8 = 20;

fn drawer(number: u8) -> Collection {
    Collection::new(Kind::Map, &format!("drawer {number}"))
}

impl Device {
    fn shows(&self, number: u8) -> bool {
        !self.live(drawer(number)).is_empty()
    }

    /// Writes a secret, and returns its entry.
    fn put(&mut self, number: u8) -> Option<EntryId> {
        self.edit(drawer(number), Action::Put(secret(number))).then_some(())?;
        let feed = self.replica.own()?;
        let tip = self.replica.store().known(&feed)?.feed().tips().pop()?;
        Some(EntryId { feed, number: tip.number, hash: tip.hash })
    }

    fn expel(&mut self, member: usize) -> bool {
        self.replica.amend(self.now, 0, &[Amendment::Remove(KEYS[member].public())]);
        self.drain()
    }

    /// Restores all revoked writes that it knows of, and returns whether there were any.
    fn restore(&mut self) -> bool {
        let Ok(chains) = self.replica.revoked();
        self.replica.keep(self.now, 0, chains.iter().map(|chain| chain.tip).collect());
        self.drain();
        !chains.is_empty()
    }

    /// Returns the keeper's report that it has this entry of another device.
    fn lie_about(&self, entry: EntryId) -> Option<Input> {
        let Authority::Grant(grant) = self.replica.store().known(&entry.feed)?.authority() else {
            return None;
        };
        let mut writer = Writer::default();
        entry.write(&mut writer);
        grant.write(&mut writer);
        writer.u64(1).u64(0);
        let bytes = Notice::Trashed { chains: writer.finish().into() }.encode();
        Some(Input::Message { from: KEYS[SERVER].public(), bytes })
    }
}

/// Returns devices that have all completed their first sync.
fn family() -> Network {
    SETTING.set(Setting::Kept);
    let mut network = Network::new();
    [OWNER, ADMIN, PHONE, FRIEND].into_iter().for_each(|device| network.meet(device, SERVER));
    network
}

struct History {
    network: Network,
    draw: Draw,
    entries: BTreeMap<u8, (usize, EntryId)>,
    /// The secrets that each device has read, and those whose entries it has held.
    read: [BTreeSet<u8>; DEVICES],
    held: [BTreeSet<u8>; DEVICES],
    /// Who has removed whom.
    removals: BTreeSet<(usize, usize)>,
    readmitted: BTreeSet<usize>,
    /// The secrets whose authors knew that a device was out.
    withheld: Vec<(u8, usize)>,
    eavesdropper: Eavesdropper,
    sometimes: Sometimes,
}

impl History {
    fn step(&mut self, step: u8) {
        let device = self.draw.below(DEVICES);
        let other = (device + 1 + self.draw.below(DEVICES - 1)) % DEVICES;
        match self.draw.below(16) {
            0..4 if device != SERVER => self.network.meet(device, SERVER),
            0..8 => self.network.meet(device, other),
            8 => self.network.meet_and_kill(device, other, self.draw.below(12)),
            9..13 => self.change_access(),
            13 => {
                let quota = *self.draw.pick(&[0, DEFAULT_KEEPER_QUOTA]).unwrap();
                self.network.story.push(format!("the keeper's quota is {quota}"));
                self.network.devices[SERVER].replica.set_keeper_quota(quota);
            }
            14 if device != SERVER => self.lie_to(device),
            _ => self.network.devices[device].restart(self.draw.chance(0.3)),
        }
        self.write(device, step);
        self.observe();
    }

    fn lie_to(&mut self, device: usize) {
        let Some((author, entry)) = self.entries.values().next_back() else { return };
        let Some(lie) = self.network.devices[*author].lie_about(*entry) else { return };
        self.network.meet_and(device, SERVER, |device| _ = device.handle(lie));
    }

    fn write(&mut self, author: usize, number: u8) {
        let device = &mut self.network.devices[author];
        let Some(entry) = device.may_write().then(|| device.put(number)).flatten() else { return };
        self.entries.insert(number, (author, entry));
        self.network.story.push(format!("{author} writes {number}"));
        let is_out =
            |from: &usize| device.replica.access().role_of(&KEYS[*from].public()).is_none();
        self.withheld.extend((0..GUEST).filter(is_out).map(|from| (number, from)));
    }

    fn change_access(&mut self) {
        let by = *self.draw.pick(&[OWNER, ADMIN]).unwrap();
        let member = *self.draw.pick(&[ADMIN, PHONE, FRIEND, FRIEND, GUEST, GUEST]).unwrap();
        let is_removed = self.network.devices[by].expel(member);
        if is_removed {
            self.network.story.push(format!("{by} removes {member}"));
            self.removals.insert((by, member));
        }
        if !is_removed || self.draw.chance(0.2) {
            let role = *self.draw.pick(&[Role::Reader, Role::Writer, Role::Writer]).unwrap();
            if self.network.change(by, member, Change::Grant(role)) {
                self.readmitted.insert(member);
            }
        }
        self.network.rest();
    }

    fn observe(&mut self) {
        self.eavesdropper.listen(&self.network);
        for (number, (_, entry)) in &self.entries {
            for (index, device) in self.network.devices.iter().enumerate() {
                let Ok(position) = device.replica.store().position(entry);
                self.held[index].extend(position.map(|_| number));
                self.read[index].extend(device.shows(*number).then_some(number));
            }
        }
    }

    /// Lets the members meet until they agree, and returns them.
    fn agree(&mut self) -> Vec<usize> {
        let all = Vec::from_iter(0..DEVICES);
        // Keeps and key records follow a meeting.
        let mut members = Vec::new();
        (0..3).for_each(|_| members = self.network.heal(&all));
        let state = |device: &Device| {
            let store = device.replica.store();
            assert_eq!(store.locked(), 0, "a member lacks keys");
            map::state_hash(store.rows(), store.catalog())
        };
        for member in members.iter().filter(|member| **member != SERVER) {
            let devices = &self.network.devices;
            assert_eq!(state(&devices[*member]), state(&devices[OWNER]), "device {member}");
        }
        members
    }

    fn check(&mut self) {
        self.network.devices[SERVER].replica.set_keeper_quota(DEFAULT_KEEPER_QUOTA);
        let members = self.agree();
        let is_untouched = |device: &usize| self.removals.iter().all(|(_, of)| of != device);
        for writer in [OWNER, ADMIN, PHONE, FRIEND].into_iter().filter(is_untouched) {
            for number in &self.read[writer] {
                assert!(self.network.devices[OWNER].shows(*number), "{number} of {writer} is lost");
            }
        }
        let has_keeps = self.network.devices[OWNER].replica.access().has_keeps();
        self.sometimes.add("kept", has_keeps.into());
        for member in members.iter().filter(|member| **member != OWNER) {
            self.network.meet_and(OWNER, *member, |owner| {
                self.sometimes.add("restored", owner.restore().into());
            });
        }
        self.agree();
        for number in members.iter().flat_map(|member| &self.held[*member]) {
            assert!(self.network.devices[OWNER].shows(*number), "{number} can't be restored");
        }
        self.eavesdropper.listen(&self.network);
        let opened = Vec::from_iter((0..GUEST).map(|device| self.eavesdropper.opens_as(device)));
        for (number, from) in &self.withheld {
            // A member that returns reads all history.
            let may_lapse = self.removals.is_superset(&[(ADMIN, *from), (OWNER, ADMIN)].into());
            if !may_lapse && !self.readmitted.contains(from) {
                assert!(!contains(&opened[*from], &secret(*number)), "{from} opens {number}");
                self.sometimes.add("withheld", 1);
            }
        }
    }
}

fn history(run: Run) -> Outcome {
    let mut history = History {
        network: family(),
        draw: run.draw,
        entries: BTreeMap::new(),
        read: Default::default(),
        held: Default::default(),
        removals: BTreeSet::new(),
        readmitted: BTreeSet::new(),
        withheld: Vec::new(),
        eavesdropper: Eavesdropper::default(),
        sometimes: Sometimes::default(),
    };
    (0..STEPS).for_each(|step| history.step(step));
    history.check();
    let History { mut network, sometimes, .. } = history;
    Outcome { trace: network.devices[OWNER].replica.digest(), events: network.messages, sometimes }
}

#[test]
fn what_a_remaining_device_accepted_stays_or_can_be_restored() {
    Runner::new(
        env!("CARGO_PKG_NAME"),
        "what_a_remaining_device_accepted_stays_or_can_be_restored",
    )
    .seeds_up_to(12)
    .sometimes(&["kept", "restored", "withheld"])
    .run(history);
}

/// Returns a family whose friend has written the secret 1, which only `holder` has, and whose owner
/// has then expelled the friend.
fn expelled_behind(holder: usize) -> (Network, EntryId) {
    let mut network = family();
    let entry = network.devices[FRIEND].put(1).unwrap();
    network.meet(FRIEND, holder);
    assert!(network.devices[OWNER].expel(FRIEND));
    (network, entry)
}

#[test]
fn a_keepers_report_restores_nothing_by_itself() {
    let (mut network, _) = expelled_behind(SERVER);
    network.meet(OWNER, SERVER);
    network.meet(OWNER, SERVER);
    assert!(!network.devices[OWNER].replica.access().has_keeps());
    network.meet_and(OWNER, SERVER, |owner| assert!(owner.restore()));
    assert!(network.devices[OWNER].shows(1));
}

#[test]
fn what_a_remaining_writer_has_built_on_is_kept_in_its_absence() {
    let (mut network, _) = expelled_behind(PHONE);
    network.devices[PHONE].put(2).unwrap();
    network.meet(PHONE, SERVER);
    network.heal(&[OWNER, SERVER]);
    assert!(network.devices[OWNER].shows(1) && network.devices[OWNER].shows(2));
}

#[test]
fn a_member_that_returns_does_not_keep_its_own_revoked_writes() {
    for remover in [OWNER, ADMIN] {
        let mut network = family();
        network.devices[FRIEND].put(1).unwrap();
        assert!(network.devices[remover].expel(FRIEND));
        network.meet(OWNER, ADMIN);
        // The owner pushes the grant, which thus arrives before an admin's removal.
        network.meet_and(OWNER, FRIEND, |owner| {
            let change = Change::Grant(Role::Writer);
            assert!(owner.handle(Input::Change {
                token: 0,
                member: KEYS[FRIEND].public(),
                change
            }));
        });
        network.heal(&[OWNER, FRIEND]);
        assert!(!network.devices[OWNER].shows(1) && !network.devices[FRIEND].shows(1));
        network.meet_and(OWNER, FRIEND, |owner| assert!(owner.restore()));
        assert!(network.devices[OWNER].shows(1));
    }
}

#[test]
fn an_archive_has_what_was_kept_whoever_signed_the_removal() {
    let (mut network, _) = expelled_behind(PHONE);
    network.meet(OWNER, PHONE);
    network.heal(&[OWNER, PHONE]);
    let mut late = Device::new(ADMIN);
    late.now = network.devices[OWNER].now;
    late.import(network.devices[OWNER].replica.base_mut().clone());
    assert_eq!(late.replica.digest(), network.devices[OWNER].replica.digest());
}

#[test]
fn a_new_device_keeps_nothing_before_its_first_sync() {
    let (mut network, _) = expelled_behind(SERVER);
    let mut new = Device::new(PHONE);
    new.now = network.devices[OWNER].now;
    new.import(network.devices[FRIEND].replica.base_mut().clone());
    new.import(network.devices[OWNER].replica.base_mut().clone());
    assert!(!new.replica.access().has_keeps() && new.restore());
}

#[test]
fn revoked_writes_expire_thirty_days_after_a_writer_has_heard_of_them() {
    let (mut network, entry) = expelled_behind(SERVER);
    let removal = network.devices[OWNER].replica.base_mut().clone();
    network.devices[SERVER].import(removal);
    let has_after = |network: &mut Network, days: u64| {
        (0..days * 24).for_each(|_| network.rest());
        network.devices[SERVER].handle(Input::Timeout);
        network.devices[SERVER].replica.store().staged(&entry).unwrap().is_some()
    };
    assert!(has_after(&mut network, 40));
    network.meet(PHONE, SERVER);
    assert!(has_after(&mut network, 29));
    assert!(!has_after(&mut network, 2));
}
