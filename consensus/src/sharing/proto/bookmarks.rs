//! The bookmarks that a member knows, and what it tells the validators about them.
//!
//! A member asks a quorum for a bookmark before it uses it, and tells a quorum that it has moved it
//! before it answers the client. Each keeps the furthest that it has seen. The two quorums share an
//! honest validator, and a dishonest one can't sign without the client's secret.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use aether_core::{PublicKey, Time};

use super::{
    Frame,
    bookmark::{Bookmark, MAX_DATA, key_of},
};

/// The most bookmarks that a member's own clients may add.
pub const MAX_BOOKMARKS: usize = 1024;
/// The most that another member may bring, and the most bytes of their data.
const MAX_BROUGHT: usize = 4096;
const MAX_BROUGHT_BYTES: usize = 4 << 20;
/// The number of members with bookmarks beyond which only validators may bring any.
const MAX_SHELVES: usize = 64;
/// The time after which a bookmark that nobody moves is forgotten.
const LIFETIME: Duration = Duration::from_secs(300);
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// How long frames wait for a slow or a new stream, and how many bytes of them.
const OUTBOX_TIME: Duration = Duration::from_secs(10);
const MAX_OUTBOX_BYTES: usize = 16 << 20;
/// The memory that a frame takes besides its data.
const FRAME_BYTES: usize = 256;

#[derive(Debug)]
struct Kept {
    bookmark: Bookmark,
    expires: Time,
}

type Shelf = BTreeMap<PublicKey, Kept>;

/// A member's bookmarks.
#[derive(Debug, Default)]
pub struct Bookmarks {
    /// By the member that first brought them, or `None` for this one. Each has its own room.
    shelves: BTreeMap<Option<PublicKey>, Shelf>,
    swept: Time,
    /// The frames for all validators, by number.
    outbox: BTreeMap<u64, (Time, Frame)>,
    outbox_bytes: usize,
}

impl Bookmarks {
    /// Adds a client's bookmark. Returns whether there was room.
    pub fn add(&mut self, now: Time, secret: &[u8], position: u64, data: &[u8]) -> bool {
        self.sweep(now);
        let bookmark = Bookmark::sign(secret, position.min(Bookmark::REMOVED - 1), 0, data.into());
        let is_added = self.shelve(now, None, bookmark.clone());
        if is_added {
            self.send(now, Frame::Bookmark(bookmark));
        }
        is_added
    }

    /// Asks the validators for a bookmark. They answer within the next round.
    pub fn ask(&mut self, now: Time, secret: &[u8]) {
        self.send(now, Frame::WantBookmark(key_of(secret).public()));
    }

    /// Returns the latest state of a bookmark that this member has seen.
    pub fn get(&self, now: Time, secret: &[u8]) -> Option<Bookmark> {
        self.find(now, &key_of(secret).public()).filter(|found| !found.is_removed()).cloned()
    }

    /// Moves and renews a bookmark, if it is still at the position `from`. Returns whether it was.
    pub fn advance(&mut self, now: Time, secret: &[u8], from: u64, to: u64) -> bool {
        let kept = self.kept_mut(&key_of(secret).public());
        let Some(kept) = kept.filter(|kept| kept.bookmark.position == from) else { return false };
        let Bookmark { moves, data, .. } = &kept.bookmark;
        let data = if to == Bookmark::REMOVED { Arc::default() } else { Arc::clone(data) };
        let bookmark = Bookmark::sign(secret, to.max(from), moves.saturating_add(1), data);
        *kept = Kept { bookmark: bookmark.clone(), expires: now + LIFETIME };
        self.send(now, Frame::Bookmark(bookmark));
        true
    }

    /// Returns the answer to a member that wants a bookmark.
    pub fn on_want(&self, now: Time, key: &PublicKey) -> Option<Frame> {
        let found = self.find(now, key).filter(|found| found.data.len() <= MAX_DATA);
        found.cloned().map(Frame::Bookmark)
    }

    /// Takes a bookmark from another member, if it is news and has room. Returns `false` if it
    /// turns out to be forged.
    pub fn on_bookmark(
        &mut self,
        now: Time,
        from: PublicKey,
        is_validator: bool,
        new: Bookmark,
    ) -> bool {
        self.sweep(now);
        let has_shelf = self.shelves.len() < MAX_SHELVES || self.shelves.contains_key(&Some(from));
        match self.kept_mut(&new.key) {
            Some(kept) if !new.replaces(&kept.bookmark) => {}
            None if !is_validator && !has_shelf => {}
            _ if !new.is_signed() => return false,
            Some(kept) => *kept = Kept { bookmark: new, expires: now + LIFETIME },
            None => _ = self.shelve(now, Some(from), new),
        }
        true
    }

    /// Returns the next frame for a validator. A new stream's `cursor` is 0.
    pub fn next_frame(&self, now: Time, cursor: &mut u64) -> Option<Frame> {
        self.outbox.range(*cursor..).find_map(|(number, (since, frame))| {
            *cursor = number + 1;
            (now.since(*since) <= OUTBOX_TIME).then(|| frame.clone())
        })
    }

    fn find(&self, now: Time, key: &PublicKey) -> Option<&Bookmark> {
        let kept = self.shelves.values().find_map(|shelf| shelf.get(key))?;
        (kept.expires > now).then_some(&kept.bookmark)
    }

    fn kept_mut(&mut self, key: &PublicKey) -> Option<&mut Kept> {
        self.shelves.values_mut().find_map(|shelf| shelf.get_mut(key))
    }

    /// Keeps a new bookmark, in the place of the oldest removed one if the shelf is full.
    fn shelve(&mut self, now: Time, from: Option<PublicKey>, bookmark: Bookmark) -> bool {
        let shelf = self.shelves.entry(from).or_default();
        let bytes: usize = shelf.values().map(|kept| kept.bookmark.data.len()).sum();
        if from.is_some() && bytes + bookmark.data.len() > MAX_BROUGHT_BYTES {
            return false;
        }
        if shelf.len() >= from.map_or(MAX_BOOKMARKS, |_| MAX_BROUGHT) {
            let removed = shelf.values().filter(|kept| kept.bookmark.is_removed());
            let oldest = removed.min_by_key(|kept| kept.expires).map(|kept| kept.bookmark.key);
            let Some(oldest) = oldest else { return false };
            shelf.remove(&oldest);
        }
        shelf.insert(bookmark.key, Kept { bookmark, expires: now + LIFETIME });
        true
    }

    fn sweep(&mut self, now: Time) {
        if now.since(self.swept) >= SWEEP_INTERVAL {
            self.swept = now;
            self.shelves.retain(|_, shelf| {
                shelf.retain(|_, kept| kept.expires > now);
                !shelf.is_empty()
            });
        }
    }

    fn send(&mut self, now: Time, frame: Frame) {
        if data_bytes(&frame) > MAX_DATA {
            return;
        }
        let number = self.outbox.last_key_value().map_or(0, |(number, _)| number + 1);
        self.outbox_bytes += FRAME_BYTES + data_bytes(&frame);
        self.outbox.insert(number, (now, frame));
        while let Some(oldest) = self.outbox.first_entry()
            && (self.outbox_bytes > MAX_OUTBOX_BYTES || now.since(oldest.get().0) > OUTBOX_TIME)
        {
            self.outbox_bytes -= FRAME_BYTES + data_bytes(&oldest.remove().1);
        }
    }
}

fn data_bytes(frame: &Frame) -> usize {
    match frame {
        Frame::Bookmark(bookmark) => bookmark.data.len(),
        _ => 0,
    }
}

#[cfg(test)]
mod tests;
