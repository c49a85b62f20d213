//! Histories of edits, removals and two versions of an app, on devices that meet in pairs and are
//! killed in the middle. No remaining member's edit is lost, and all devices agree.

#![expect(clippy::unwrap_used, reason = "a test that can't go on has failed")]

mod cases;
mod checkpoints;
mod device;
mod editor;
mod keeps;
mod network;
mod private;
mod rivals;
mod rollbacks;

use std::collections::{BTreeMap, BTreeSet};

use aether_crdt::proto::{map::Action, replica::Change, space::Role};
use aether_sim::{Draw, Outcome, Run, Runner, Sometimes};

use self::{
    device::{Device, SETTING, Setting, counter, map},
    network::{ADMIN, DEVICES, FRIEND, GUEST, Network, OWNER, PHONE, SERVER},
};

const STEPS: u8 = 14;

/// A write to the map: a put of its step's number, or a deletion.
struct Write {
    by: usize,
    is_put: bool,
    /// The values that the device saw replaced, by this write or by the ones that it replaces.
    over: BTreeSet<u8>,
}

struct History {
    network: Network,
    draw: Draw,
    /// The devices that anybody has ever removed.
    removed: BTreeSet<usize>,
    /// Whether the friend has gone offline for good.
    has_friend_left: bool,
    writes: BTreeMap<u8, Write>,
    added: [u8; DEVICES],
    /// The device that was last active. Histories follow it, so that edits build on each other.
    current: usize,
}

impl History {
    fn online(&self) -> Vec<usize> {
        let has_joined = |device| device != GUEST || self.network.has_guest();
        let is_gone = |device| device == FRIEND && self.has_friend_left;
        (0..DEVICES).filter(|device| has_joined(*device) && !is_gone(*device)).collect()
    }

    fn step(&mut self, step: u8) {
        match self.draw.below(12) {
            0..7 => self.travel(),
            7..10 => return self.change_access(),
            10 => self.network.devices[self.current].restart(self.draw.chance(0.3)),
            // In a private space, only its author can uphold an edit whose keys were revoked.
            _ if self.current == FRIEND && SETTING.get() == Setting::Granted => {
                self.network.devices[FRIEND].finish_edits();
                self.network.meet(FRIEND, SERVER);
                self.network.story.push(format!("{FRIEND} leaves"));
                self.has_friend_left = true;
                self.current = SERVER;
            }
            _ => self.network.devices[self.current].close(),
        }
        self.edit(step);
    }

    fn travel(&mut self) {
        let mut others = self.online();
        others.retain(|other| *other != self.current && (*other != OWNER || self.draw.chance(0.3)));
        let other = *self.draw.pick(&others).unwrap();
        match self.draw.chance(0.2) {
            true => self.network.meet_and_kill(self.current, other, self.draw.below(12)),
            false => self.network.meet(self.current, other),
        }
        self.current = other;
    }

    fn edit(&mut self, step: u8) {
        let device = &mut self.network.devices[self.current];
        if !device.may_write() {
            return;
        }
        let letter = char::from(b'a' + step);
        device.is_upgraded |= self.draw.chance(0.3);
        let kind = self.draw.below(10);
        self.network.story.push(format!("{}: edit {step} of kind {kind}", self.current));
        match kind {
            0..4 => device.write(letter),
            4 => device.type_letter(letter),
            5 => device.draft(letter),
            6 => {
                let is_written = device.edit(counter(), Action::Add(1 << (8 * self.current)));
                self.added[self.current] += u8::from(is_written);
            }
            _ => {
                let mut over = device.values();
                over.extend(device.values().iter().flat_map(|seen| &self.writes[seen].over));
                let is_put = kind < 9;
                if device.edit(map(), if is_put { Action::Put(vec![step]) } else { Action::Remove })
                {
                    self.writes.insert(step, Write { by: self.current, is_put, over });
                }
            }
        }
    }

    fn change_access(&mut self) {
        let by = if self.draw.chance(0.7) { OWNER } else { ADMIN };
        let member = *self.draw.pick(&[PHONE, PHONE, PHONE, ADMIN, ADMIN, FRIEND]).unwrap();
        if self.network.change(by, member, Change::Remove) {
            self.removed.insert(member);
        }
        if self.draw.chance(0.3) {
            let role = *self.draw.pick(&[Role::Reader, Role::Writer]).unwrap();
            self.network.change(by, member, Change::Grant(role));
        }
    }

    /// Lets all members meet until they hold the same entries, and returns them.
    fn heal(&mut self) -> Vec<usize> {
        if self.network.has_guest() {
            self.network.change(OWNER, GUEST, Change::Grant(Role::Writer));
        }
        let mut online = self.online();
        self.draw.shuffle(&mut online);
        online.iter().for_each(|device| self.network.devices[*device].finish_edits());
        self.network.heal(&online)
    }

    /// Checks that a device has the edits of all members that were never removed.
    fn check_edits(&self, device: &mut Device) {
        let letters = device.letters();
        let total = device.total().to_le_bytes();
        for member in (0..DEVICES).filter(|member| !self.removed.contains(member)) {
            for letter in &self.network.devices[member].written {
                assert_eq!(letters.matches(*letter).count(), 1, "{letter} by {member}: {letters}");
            }
            assert_eq!(total[member], self.added[member], "the count of {member}");
        }
        let values = device.values();
        for (step, write) in self.writes.iter().filter(|(_, of)| !self.removed.contains(&of.by)) {
            let is_replaced = self.writes.values().any(|other| other.over.contains(step));
            assert!(!write.is_put || is_replaced || values.contains(step), "{step} is lost");
            assert!(write.over.is_disjoint(&values), "one of {values:?} is back after {step}");
        }
    }
}

fn history(run: Run) -> Outcome {
    let mut history = History {
        network: Network::new(),
        draw: run.draw,
        removed: BTreeSet::new(),
        has_friend_left: false,
        writes: BTreeMap::new(),
        added: [0; DEVICES],
        current: PHONE,
    };
    if history.draw.chance(0.3) {
        history.network.admit_guest();
    }
    history.edit(0);
    (1..STEPS).for_each(|step| history.step(step));
    let members = history.heal();
    let mut late = history.network.agreed(&members);
    history.check_edits(&mut late);

    let mut sometimes = Sometimes::default();
    sometimes.add("copied", late.copies() as u64);
    sometimes.add("left for good", history.has_friend_left.into());
    sometimes.add("several removed", (history.removed.len() > 1).into());
    sometimes.add("added field", late.note().summary.len() as u64);
    Outcome { events: history.network.messages, trace: late.replica.digest(), sometimes }
}

#[test]
fn no_remaining_members_edit_is_lost() {
    Runner::new(env!("CARGO_PKG_NAME"), "no_remaining_members_edit_is_lost")
        .seeds_up_to(40)
        .regressions(&[185, 1464, 2595, 1_799_422_249_633_826])
        .sometimes(&["copied", "left for good", "several removed", "added field"])
        .run(history);
}

#[test]
fn no_edit_is_lost_in_a_private_space() {
    Runner::new(env!("CARGO_PKG_NAME"), "no_edit_is_lost_in_a_private_space")
        .seeds_up_to(12)
        .sometimes(&["copied", "several removed"])
        .run(|run| {
            SETTING.set(Setting::Private);
            history(run)
        });
}
