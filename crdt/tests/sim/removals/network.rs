//! Devices that meet in pairs.

use std::{cell::RefCell, collections::BTreeMap, thread, time::Duration};

use aether_crdt::proto::{
    replica::{Change, Input, Replica},
    space::Role,
};

use super::device::{Device, Disk, KEYS, SETTING, Setting};

pub(super) const OWNER: usize = 0;
pub(super) const ADMIN: usize = 1;
pub(super) const PHONE: usize = 2;
pub(super) const FRIEND: usize = 3;
/// A member that may only read.
pub(super) const SERVER: usize = 4;
/// A device that the admin may let in.
pub(super) const GUEST: usize = 5;
pub(super) const DEVICES: usize = 6;

thread_local! {
    static FOUNDED: RefCell<BTreeMap<Setting, Vec<Replica<Disk>>>> = RefCell::default();
}

/// Returns the replicas once the owner has granted the roles. The last one is for a late import.
fn found() -> Vec<Replica<Disk>> {
    let mut owner = Device::new(OWNER);
    let roles = [Role::Admin, Role::Admin, Role::Writer, Role::Writer, Role::Reader];
    for (key, role) in KEYS.iter().zip(roles) {
        if role == Role::Reader && SETTING.get() == Setting::Kept {
            owner.grant_keeper(SERVER);
            continue;
        }
        owner.handle(Input::Change { token: 0, member: key.public(), change: Change::Grant(role) });
    }
    let disk = owner.replica.base_mut().clone();
    let others = (1..=DEVICES).map(|number| {
        let mut device = Device::new(number);
        device.import(disk.clone());
        device.replica
    });
    [owner.replica].into_iter().chain(others).collect()
}

fn founded(number: usize) -> Device {
    FOUNDED.with_borrow_mut(|all| {
        Device::of(number, all.entry(SETTING.get()).or_insert_with(found)[number].clone())
    })
}

pub(super) struct Network {
    pub(super) devices: Vec<Device>,
    pub(super) messages: u64,
    has_guest: bool,
    /// What has happened, to be printed if a test fails.
    pub(super) story: Vec<String>,
}

impl Drop for Network {
    fn drop(&mut self) {
        if thread::panicking() {
            eprintln!("{}", self.story.join("; "));
            self.devices.iter().for_each(|device| eprintln!("{}", device.describe()));
        }
    }
}

impl Network {
    pub(super) fn new() -> Self {
        let devices = (0..DEVICES).map(founded);
        Self { devices: devices.collect(), messages: 0, has_guest: false, story: Vec::new() }
    }

    pub(super) fn admit_guest(&mut self) {
        self.has_guest = self.change(ADMIN, GUEST, Change::Grant(Role::Writer));
        self.meet(ADMIN, GUEST);
    }

    pub(super) const fn has_guest(&self) -> bool {
        self.has_guest
    }

    pub(super) fn change(&mut self, by: usize, member: usize, change: Change) -> bool {
        self.story.push(format!("{by}: {change:?} {member}"));
        let member = KEYS[member].public();
        let is_written = self.devices[by].handle(Input::Change { token: 0, member, change });
        self.rest();
        is_written
    }

    pub(super) fn pass(&mut self, time: Duration) {
        for device in &mut self.devices {
            device.now = device.now + time;
            device.tick();
        }
    }

    /// Waits for all rebuilds.
    pub(super) fn rest(&mut self) {
        self.pass(Duration::from_secs(3600));
    }

    pub(super) fn connect(&mut self, one: usize, other: usize) {
        self.story.push(format!("{one} meets {other}"));
        self.devices[one].handle(Input::Connected { peer: KEYS[other].public(), opens: true });
        self.devices[other].handle(Input::Connected { peer: KEYS[one].public(), opens: false });
    }

    /// Delivers a message in each direction. Returns whether there was any.
    pub(super) fn deliver(&mut self, one: usize, other: usize) -> bool {
        let before = self.messages;
        for (from, to) in [(one, other), (other, one)] {
            if let Some(bytes) = self.devices[from].outbox.pop_front() {
                self.devices[to].handle(Input::Message { from: KEYS[from].public(), bytes });
                self.messages += 1;
            }
        }
        self.messages > before
    }

    /// Connects two devices for a few seconds.
    pub(super) fn meet(&mut self, one: usize, other: usize) {
        self.meet_and(one, other, |_| {});
    }

    /// Like [`meet`](Self::meet). The first device acts once they have compared.
    pub(super) fn meet_and(&mut self, one: usize, other: usize, act: impl FnOnce(&mut Device)) {
        self.connect(one, other);
        while self.deliver(one, other) {}
        act(&mut self.devices[one]);
        for _ in 0..3 {
            self.pass(Duration::from_secs(2));
            while self.deliver(one, other) {}
        }
        self.devices[one].handle(Input::Disconnected { peer: KEYS[other].public() });
        self.devices[other].handle(Input::Disconnected { peer: KEYS[one].public() });
        self.rest();
    }

    /// Connects two devices, and kills both after some rounds of messages.
    pub(super) fn meet_and_kill(&mut self, one: usize, other: usize, rounds: usize) {
        self.connect(one, other);
        for _ in 0..rounds {
            self.deliver(one, other);
        }
        self.story.push(format!("killed after {rounds} rounds"));
        self.devices[one].restart(false);
        self.devices[other].restart(false);
        self.rest();
    }

    /// Lets the members among these devices meet the owner until all hold the same entries.
    /// Returns those members.
    pub(super) fn heal(&mut self, online: &[usize]) -> Vec<usize> {
        for round in 0..8 {
            let access = self.devices[OWNER].replica.access();
            let mut members = online.to_vec();
            members.retain(|device| access.role_of(&KEYS[*device].public()).is_some());
            let before = self.messages;
            for member in members.iter().copied().filter(|member| *member != OWNER) {
                let digest = self.devices[member].replica.digest();
                if round == 0 || digest != self.devices[OWNER].replica.digest() {
                    self.meet(OWNER, member);
                }
            }
            if self.messages == before {
                return members;
            }
        }
        panic!("the members don't converge");
    }

    /// Checks that the members agree with a new device that imports the owner's archive, and
    /// returns that device.
    pub(super) fn agreed(&mut self, members: &[usize]) -> Device {
        // Only a member's key opens a private archive.
        let mut late = founded(if SETTING.get() == Setting::Granted { DEVICES } else { SERVER });
        late.now = self.devices[OWNER].now;
        late.import(self.devices[OWNER].replica.base_mut().clone());
        late.tick();
        let state = |device: &mut Device| (device.version(), device.values(), device.total());
        let expected = state(&mut late);
        for member in members {
            assert_eq!(state(&mut self.devices[*member]), expected, "device {member}");
        }
        late
    }
}
