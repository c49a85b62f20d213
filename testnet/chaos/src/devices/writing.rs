//! What the devices write, and what their answers promise.

use std::{thread, time::Duration};

use anyhow::{Context as _, Result};

use super::{Devices, notes};
use crate::{
    clock::note,
    http::status_of,
    proto::{
        devices::promises::{Item, Write},
        laws::Rule,
    },
};

/// The time for a write to reach the next device, which then builds on it. It needn't suffice.
const GAP: Duration = Duration::from_millis(30);
/// The writes that a device is in the middle of when it is killed.
const LAST_WRITES: usize = 4;
/// The longest time from their start to the kill, in microseconds.
const MAX_KILL_DELAY: usize = 20_000;

impl Devices {
    /// Writes at each device that is awake, in any order.
    pub(super) fn write_everywhere(&mut self) -> Result<()> {
        for device in self.dice.some(usize::MAX, &Vec::from_iter(self.awake.clone())) {
            self.write_at(device)?;
        }
        Ok(())
    }

    pub(super) fn write_at(&mut self, device: usize) -> Result<()> {
        let letter = Write::Add(Item::Letter(self.next_number()));
        for write in [letter, self.draw_write(device)] {
            let answer = notes::write(self.machines[device].api, write);
            self.on_answer(device, write, answer)?;
        }
        thread::sleep(GAP);
        Ok(())
    }

    pub(super) fn kill_while_writing(&mut self, device: usize) -> Result<()> {
        let api = self.machines[device].api;
        let writes = [(); LAST_WRITES].map(|()| Write::Add(self.draw_item(device)));
        let writer = thread::spawn(move || writes.map(|write| (write, notes::write(api, write))));
        thread::sleep(Duration::from_micros(self.dice.below(MAX_KILL_DELAY) as u64));
        self.kill(device);
        let mut answers = writer.join().expect("no writer panics").into_iter();
        answers.try_for_each(|(write, answer)| self.on_answer(device, write, answer))
    }

    pub(super) const fn next_number(&mut self) -> u32 {
        self.number += 1;
        self.number
    }

    fn draw_item(&mut self, device: usize) -> Item {
        let kinds = [Item::Key, Item::Key, Item::Letter, Item::File];
        let known = if self.is_current(device) { &kinds[..] } else { &kinds[..3] };
        self.dice.pick(known)(self.next_number())
    }

    fn draw_write(&mut self, device: usize) -> Write {
        let is_removable =
            |write: &Write| matches!(write, Write::Add(Item::Key(_) | Item::File(_)));
        let removable: Vec<_> = self.promises.held_by(device).filter(is_removable).collect();
        if !removable.is_empty() && self.dice.one_in(5) {
            return Write::Remove(self.dice.pick(&removable).item());
        }
        Write::Add(self.draw_item(device))
    }

    fn on_answer(&mut self, device: usize, write: Write, answer: Result<()>) -> Result<()> {
        self.promises.on_write(device, write, answer.is_ok());
        if !self.is_current(device) && matches!(write.item(), Item::Letter(_)) {
            self.typed_by_last_release.push(write);
        }
        let Err(error) = answer else {
            note(&format!("node {device}: {write:?}"));
            self.count("writes acknowledged");
            return Ok(());
        };
        note(&format!("node {device}: {write:?} -> {error:#}"));
        if status_of(&error).is_none() || self.promises.expelled() == Some(device) {
            return Ok(());
        }
        Err(error).context(format!("{write:?} at node {device}")).context(Rule::REFUSED)
    }
}
