//! What a seed draws for the devices that share a space.
//!
//! A plan has an expulsion and a restore, in either order, amid devices that come and go. Every
//! device that is awake writes before each step. In the end all are upgraded, and meet.
//!
//! With `--private`, the space is private and has a keeper. In the end all devices are lost, and
//! the recovery words must bring everything back. No seed migrates or deletes a document, or sleeps
//! for more than seconds.

pub(crate) mod promises;

use std::{collections::BTreeSet, fmt};

use super::dice::Dice;

pub(crate) const FOUNDER: usize = 0;
pub(crate) const ADMIN: usize = 1;
/// The writer that is expelled.
pub(crate) const PHONE: usize = 2;

const PRIVATE: &str = "private";

/// How a device's data is saved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Saving {
    Backup,
    /// A plain copy of the folder, of which the node isn't told.
    Copy,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Suspends the process.
    Sleep(usize),
    /// Kills the process while it writes.
    Kill(usize),
    /// Ends the process cleanly.
    Quit(usize),
    /// Continues or starts the process.
    Wake(usize),
    /// Ends a device of the last release, cleanly or not, and starts the present program.
    Upgrade(usize),
    Save(usize, Saving),
    /// Kills a device and puts its saved data back, perhaps once another device has its writes.
    Restore {
        device: usize,
        from: Saving,
        waits: bool,
    },
    /// This device expels the phone.
    ExpelAt(usize),
    /// The founder compacts the space.
    Compact,
    /// All devices wake up, and must agree.
    Meet,
    /// Each device is on by itself, twice in turn, with only the keeper.
    Relay,
    /// The admin deletes all keys and files, and the founder restores them from the trash.
    Wreck,
    /// All devices are lost, and the words bring the space back from the keeper.
    Recover,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    pub(crate) seed: u64,
    pub(crate) devices: usize,
    pub(crate) access: &'static str,
    /// The devices that begin with the last release.
    pub(crate) released: BTreeSet<usize>,
    pub(crate) steps: Vec<Step>,
}

impl Plan {
    pub(crate) fn draw(seed: u64) -> Self {
        let mut dice = Dice::new(seed);
        let devices = dice.pick(&[3, 3, 4]);
        let access = dice.pick(&["granted", "granted", "readable", "open"]);
        let count = dice.pick(&[0, 0, 0, 1, 1, 2, devices]);
        let released = BTreeSet::from_iter(dice.some(count, &Vec::from_iter(0..devices)));
        let mut planner = Planner {
            dice,
            devices,
            away: BTreeSet::new(),
            released: released.clone(),
            steps: Vec::new(),
        };
        planner.life();
        Self { seed, devices, access, released, steps: planner.steps }
    }

    /// Draws the same life for a private space, which no earlier release has.
    pub(crate) fn draw_private(seed: u64) -> Self {
        let mut plan = Self { access: PRIVATE, released: BTreeSet::new(), ..Self::draw(seed) };
        plan.steps.retain(|step| !matches!(step, Step::Upgrade(_)));
        plan.steps.extend(seed.is_multiple_of(3).then_some(Step::Relay));
        plan.steps.push(Step::Meet);
        plan.steps.extend((seed % 4 == 1).then_some(Step::Wreck));
        plan.steps.push(Step::Recover);
        plan
    }

    /// Returns the machine of a private space's keeper, which is none of the devices.
    pub(crate) fn keeper(&self) -> Option<usize> {
        (self.access == PRIVATE).then_some(self.devices)
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, devices, access, released, steps } = self;
        write!(f, "seed {seed}: {devices} devices, access {access}, last release on {released:?}")?;
        steps.iter().try_for_each(|step| write!(f, "\n  {step:?}"))
    }
}

/// Draws steps, and follows which devices run what after each.
struct Planner {
    dice: Dice,
    devices: usize,
    away: BTreeSet<usize>,
    released: BTreeSet<usize>,
    steps: Vec<Step>,
}

impl Planner {
    fn life(&mut self) {
        let restored = self.dice.below(self.devices);
        let from = self.dice.pick(&[Saving::Backup, Saving::Copy]);
        let expeller = self.dice.pick(&[FOUNDER, ADMIN]);
        self.come_and_go();
        self.wake(restored);
        self.steps.push(Step::Save(restored, from));
        self.come_and_go();
        if self.dice.one_in(2) {
            let waits = self.dice.one_in(2);
            self.restore(restored, from, waits);
            // The device that has the writes may be the phone.
            self.pause(waits);
            self.expel(expeller);
        } else {
            self.expel(expeller);
            // The expulsion must outlive the restore.
            self.pause(restored == expeller);
            self.restore(restored, from, false);
        }
        self.come_and_go();
        if !self.released.is_empty() {
            self.meet();
        }
        self.steps.extend(self.released.iter().copied().map(Step::Upgrade));
        self.meet();
    }

    fn come_and_go(&mut self) {
        for _ in 0..self.dice.below(4) {
            let device = self.dice.below(self.devices);
            if self.away.contains(&device) {
                self.wake(device);
            } else if self.dice.one_in(2) && self.released.remove(&device) {
                self.steps.push(Step::Upgrade(device));
            } else if device == FOUNDER && self.dice.one_in(2) {
                if self.dice.one_in(2) {
                    self.fall_behind(FOUNDER);
                }
                self.steps.push(Step::Compact);
            } else {
                let ways = [Step::Sleep, Step::Sleep, Step::Kill, Step::Kill, Step::Quit];
                let way = self.dice.pick(&ways);
                self.leave(device, way);
            }
        }
    }

    fn restore(&mut self, device: usize, from: Saving, waits: bool) {
        if waits {
            self.wake(device);
            self.wake((device + 1) % self.devices);
        }
        self.steps.push(Step::Restore { device, from, waits });
        self.away.insert(device);
        if self.dice.one_in(2) {
            // It writes before any peer can tell it what it has forgotten.
            self.wake_alone(device);
        }
    }

    fn expel(&mut self, expeller: usize) {
        self.wake(expeller);
        if !self.dice.one_in(3) {
            // The others build on writes of the phone that the expeller never sees.
            self.fall_behind(expeller);
        }
        self.steps.push(Step::ExpelAt(expeller));
    }

    /// Lets all others write while a device is off, which then returns without meeting them.
    fn fall_behind(&mut self, device: usize) {
        self.leave(device, Step::Kill);
        for other in (0..self.devices).filter(|other| *other != device) {
            self.wake(other);
        }
        self.wake_alone(device);
    }

    fn pause(&mut self, must_meet: bool) {
        self.come_and_go();
        if must_meet || self.dice.one_in(3) {
            self.meet();
        }
    }

    fn meet(&mut self) {
        self.away.clear();
        self.steps.push(Step::Meet);
    }

    fn leave(&mut self, device: usize, way: fn(usize) -> Step) {
        if self.away.insert(device) {
            self.steps.push(way(device));
        }
    }

    fn wake(&mut self, device: usize) {
        if self.away.remove(&device) {
            self.steps.push(Step::Wake(device));
        }
    }

    fn wake_alone(&mut self, device: usize) {
        (0..self.devices).for_each(|other| self.leave(other, Step::Sleep));
        self.wake(device);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_devices_that_are_awake_act_and_all_meet_upgraded() {
        for plan in (0..500).map(Plan::draw) {
            let mut away = BTreeSet::new();
            let mut released = plan.released.clone();
            for step in &plan.steps {
                let is_possible = match *step {
                    Step::Sleep(one) | Step::Kill(one) | Step::Quit(one) => away.insert(one),
                    Step::Wake(one) => away.remove(&one),
                    Step::Upgrade(one) => released.remove(&one) && !away.contains(&one),
                    Step::Save(one, _) | Step::ExpelAt(one) => !away.contains(&one),
                    Step::Restore { device, waits, .. } => {
                        (away.insert(device) && away.len() < plan.devices) || !waits
                    }
                    Step::Compact => !away.contains(&FOUNDER),
                    Step::Meet | Step::Relay | Step::Wreck | Step::Recover => {
                        away.clear();
                        true
                    }
                };
                assert!(is_possible, "{step:?} in {plan}");
            }
            assert!(released.is_empty() && plan.steps.ends_with(&[Step::Meet]), "{plan}");
        }
    }
}
