//! The record of members that a node has seen, and their expiry.

use std::{collections::BTreeMap, time::Duration};

use aether_core::{
    PublicKey,
    wire::{Reader, WireError, Writer},
};

use super::{Pass, Role, Wall};

/// Maximum members recorded. The least recently seen is evicted first.
pub const MAX_MEMBERS: usize = 4096;

/// Minimum interval between updates of an unchanged member's last-seen time.
const UPDATE_INTERVAL: Duration = Duration::from_secs(3600);

/// A member as last seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Member {
    /// The claims of its last presented capability.
    pub pass: Pass,
    /// Time first seen.
    pub first: Wall,
    /// Time last seen.
    pub last: Wall,
}

/// The members that a node has seen, by key. These records are not proof of membership.
#[derive(Clone, Debug, Default)]
pub struct Members(BTreeMap<PublicKey, Member>);

impl Members {
    /// Records that a member was seen. Returns the record to persist, if it changed, and the
    /// evicted key, if any.
    pub fn met(&mut self, pass: Pass, now: Wall) -> (Option<Member>, Option<PublicKey>) {
        let before = self.0.get(&pass.peer);
        if before.is_some_and(|before| before.pass == pass && now < before.last + UPDATE_INTERVAL) {
            return (None, None);
        }
        let first = before.map_or(now, |before| before.first);
        let full = before.is_none() && self.0.len() >= MAX_MEMBERS;
        let oldest = self.0.iter().min_by_key(|(_, member)| member.last).map(|(key, _)| *key);
        let forgotten = oldest.filter(|_| full);
        if let Some(forgotten) = &forgotten {
            self.0.remove(forgotten);
        }
        let member = Member { pass, first, last: now };
        self.0.insert(pass.peer, member);
        (Some(member), forgotten)
    }

    /// Restores a persisted record.
    pub fn insert(&mut self, member: Member) {
        if self.0.len() < MAX_MEMBERS {
            self.0.insert(member.pass.peer, member);
        }
    }

    /// Returns a member's record.
    pub fn get(&self, key: &PublicKey) -> Option<&Member> {
        self.0.get(key)
    }

    /// Iterates over the members in key order.
    pub fn iter(&self) -> impl Iterator<Item = &Member> {
        self.0.values()
    }
}

impl Member {
    /// Encodes the record for storage: version 1, key, role, provisional flag, the invite's key or
    /// zeros, then the times and the term in seconds.
    pub fn encode(&self) -> Vec<u8> {
        let Pass { peer, role, issued, expires, term, origin, provisional } = &self.pass;
        let mut writer = Writer::default();
        writer.u8(1).array(peer.as_bytes()).u8(role.byte()).u8((*provisional).into());
        writer.array(&origin.map_or([0; 32], |key| *key.as_bytes()));
        for time in [issued, expires, &self.first, &self.last] {
            writer.u64(time.as_secs());
        }
        writer.u64(term.as_secs());
        writer.finish()
    }

    /// Decodes the output of [`encode`](Self::encode).
    pub fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        let mut reader = Reader::new(bytes);
        let version = reader.u8()?;
        let peer = PublicKey::from_bytes(reader.array()?);
        let role = Role::from_byte(reader.u8()?).filter(|_| version == 1);
        let role = role.ok_or(WireError::Cbor)?;
        let provisional = reader.u8()? != 0;
        let origin: [u8; 32] = reader.array()?;
        let origin = (origin != [0; 32]).then_some(PublicKey::from_bytes(origin));
        let mut time = || reader.u64().map(Wall::from_secs);
        let (issued, expires, first, last) = (time()?, time()?, time()?, time()?);
        let term = Duration::from_secs(reader.u64()?);
        reader.end()?;
        let pass = Pass { peer, role, issued, expires, term, origin, provisional };
        Ok(Self { pass, first, last })
    }
}
