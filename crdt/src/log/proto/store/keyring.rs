//! The keys of a private space that this node has, and an index of the records that give them out.
//!
//! | first bytes | rest of the key | value |
//! |---|---|---|
//! | 43, 0 | key id (32) | the key (64), and the hash of the recipients that all have it, if known |
//! | 43, 1 | recipient (32), key id (32), position (8) | the record (177), and 1 if it is true |
//! | 43, 7 | hash of grounds (32) | the grounds |
//! | 43, 8 | key id (32) | a key (64) that waits for the removals in its grounds |
//! | 43, 9 | key id (32) | nothing: the key has opened an entry |
//! | 43, 10 | digest of a feed (32), member (32) | nothing: the feed has lost its removal |
//!
//! A key stays when the entry that brought it is revoked. One that waits only for removals which a
//! fork may have evicted has both rows: it opens entries, but isn't passed on.

use std::{collections::BTreeSet, mem};

use aether_core::{Hash, PublicKey, SecretKey};

use super::{Catalog, EntryStore};
use crate::log::proto::{
    access::Access,
    change,
    entry::{AccessOp, ContentKey, Entry, Grounds, KeyRecord},
    id::{EntryId, FeedId, Position, SpaceId},
    rows::{Base, PrivateTable, Rows, prefix_end, scan_prefix},
};

const KEYS: [u8; 2] = PrivateTable::Keys.prefix();
const RECORDS: [u8; 2] = PrivateTable::Records.prefix();
const GROUNDS: [u8; 2] = PrivateTable::Grounds.prefix();
const WAITING: [u8; 2] = PrivateTable::WaitingKeys.prefix();
const USED: [u8; 2] = PrivateTable::UsedKeys.prefix();
const LOST_REMOVALS: [u8; 2] = PrivateTable::LostRemovals.prefix();

const UNCHECKED: u8 = 0;
const TRUE: u8 = 1;

fn row(prefix: [u8; 2], id: &Hash) -> Vec<u8> {
    [&prefix, id.as_ref()].concat()
}

fn lost_removal(feed: &FeedId, member: &PublicKey) -> Vec<u8> {
    [&LOST_REMOVALS[..], feed.digest().as_bytes(), member.as_bytes()].concat()
}

fn read_key(value: &[u8]) -> ContentKey {
    ContentKey::from_bytes(
        *value.first_chunk().expect("rows written by this store are well-formed"),
    )
}

fn records_of(recipient: &PublicKey, key: &Hash) -> Vec<u8> {
    [&RECORDS[..], recipient.as_bytes(), key.as_ref()].concat()
}

fn record_row(record: &KeyRecord, at: Position) -> Vec<u8> {
    [&records_of(&record.recipient, &record.key)[..], &at.as_number().to_be_bytes()].concat()
}

fn record_value(record: &KeyRecord, verdict: u8) -> Vec<u8> {
    [&record.encode()[..], &[verdict]].concat()
}

fn read_record(value: &[u8]) -> Option<KeyRecord> {
    KeyRecord::decode(value.split_last()?.1)
}

/// Returns a key by its id, if this node has it.
pub(super) fn find_key<B: Base>(rows: &B, id: &Hash) -> Result<Option<ContentKey>, B::Error> {
    Ok(rows.get(&row(KEYS, id))?.map(|value| read_key(&value)))
}

/// Returns an encrypted entry with its plaintext, if this node has the key and it is valid.
pub(super) fn try_open<B: Base>(rows: &B, entry: &Entry) -> Result<Option<Entry>, B::Error> {
    let Some(id) = entry.key_id().filter(|_| entry.opened().is_none()) else { return Ok(None) };
    Ok(find_key(rows, &id)?.and_then(|key| change::op::open(entry, &key)))
}

/// Returns an entry with its plaintext, or else as it is.
pub(crate) fn opened<B: Base>(rows: &B, entry: Entry) -> Result<Entry, B::Error> {
    Ok(try_open(rows, &entry)?.unwrap_or(entry))
}

/// The keyring's state in memory. It stays empty in a space that isn't private.
#[derive(Clone, Debug, Default)]
pub(super) struct Keyring {
    /// The key that opens this node's records.
    identity: Option<SecretKey>,
    has_unshared_keys: bool,
    /// The keys whose grounds haven't been checked yet.
    arrived: Vec<ContentKey>,
    /// Whether a fork was found since the waiting keys were checked.
    has_new_evidence: bool,
}

impl Keyring {
    pub(super) fn read<B: Base>(rows: &B) -> Result<Self, B::Error> {
        let has_unshared_keys = scan_prefix(rows, &KEYS).next().transpose()?.is_some();
        Ok(Self { has_unshared_keys, ..Self::default() })
    }

    pub(super) const fn is_private(&self) -> bool {
        self.identity.is_some()
    }

    /// Notes a fork, which may excuse a removal that a key waits for.
    pub(super) const fn on_fork(&mut self) {
        self.has_new_evidence = self.is_private();
    }
}

/// The keyring with its rows.
pub(crate) struct KeyringMut<'a, R> {
    state: &'a mut Keyring,
    rows: &'a mut R,
    catalog: &'a Catalog,
    own: &'a BTreeSet<PublicKey>,
}

impl<R: Rows> EntryStore<R> {
    /// Returns the keys that this node has, by id, after the given one.
    pub fn keys(&self, after: Option<Hash>) -> impl Iterator<Item = Result<ContentKey, R::Error>> {
        let from = after.map_or(KEYS.to_vec(), |id| [&row(KEYS, &id)[..], &[0]].concat());
        self.rows.scan(&from, prefix_end(&KEYS).as_deref()).map(|row| Ok(read_key(&row?.1)))
    }

    pub(crate) const fn keyring_mut(&mut self) -> KeyringMut<'_, R> {
        let Self { keyring, rows, catalog, own, .. } = self;
        KeyringMut { state: keyring, rows, catalog, own }
    }
}

impl<R: Rows> KeyringMut<'_, R> {
    /// Makes this the keyring of a private space, on the node with this key.
    pub(crate) fn decrypt_as(&mut self, identity: SecretKey) {
        self.state.identity = Some(identity);
    }

    /// Indexes the key records of a new entry, and takes the keys that are for this node.
    pub(super) fn put_records(&mut self, entry: &Entry, at: Position) -> Result<(), R::Error> {
        let Some(me) = self.state.identity.clone() else { return Ok(()) };
        let Some(grounds) = entry.grounds() else { return Ok(()) };
        self.rows.put(row(GROUNDS, &grounds.hash()), grounds.encode())?;
        let verdict = if entry.header().author() == me.public() { TRUE } else { UNCHECKED };
        for record in entry.key_records() {
            self.rows.put(record_row(&record, at), record_value(&record, verdict))?;
            if record.recipient == me.public() {
                self.take_key(&entry.header().space(), &record, &me)?;
            }
        }
        Ok(())
    }

    /// Forgets the key records of an entry that is dropped, so that they are written again.
    pub(super) fn drop_records(&mut self, entry: &Entry, at: Position) -> Result<(), R::Error> {
        for record in entry.key_records() {
            self.rows.delete(&record_row(&record, at))?;
            if let Some(key) = find_key(self.rows, &record.key)? {
                self.put_unshared(&key)?;
            }
        }
        Ok(())
    }

    fn take_key(
        &mut self,
        space: &SpaceId,
        record: &KeyRecord,
        recipient: &SecretKey,
    ) -> Result<(), R::Error> {
        if find_key(self.rows, &record.key)?.is_none()
            && let Some(key) = record.open(space, recipient)
        {
            self.rows.put(row(WAITING, &record.key), key.as_bytes().to_vec())?;
            self.state.arrived.push(key);
        }
        Ok(())
    }

    /// Starts to use the new keys whose grounds are met, or with `all`, any such key that waits.
    /// Returns whether there was one.
    pub(super) fn activate(&mut self, access: &Access, all: bool) -> Result<bool, R::Error> {
        let mut has_new = false;
        let mut keys = mem::take(&mut self.state.arrived);
        if mem::take(&mut self.state.has_new_evidence) || all {
            keys = scan_prefix(self.rows, &WAITING)
                .map(|row| Ok(read_key(&row?.1)))
                .collect::<Result<_, R::Error>>()?;
        }
        for key in keys {
            let grounds = self.grounds(&key.grounds())?;
            if access.meets(&grounds, |_| false) {
                self.rows.delete(&row(WAITING, &key.id()))?;
            } else if !access.meets(&grounds, |removal| self.may_be_evicted(removal))
                || find_key(self.rows, &key.id())?.is_some()
            {
                continue;
            }
            self.put_unshared(&key)?;
            has_new = true;
        }
        Ok(has_new)
    }

    fn may_be_evicted(&self, entry: &EntryId) -> bool {
        let evidence = self.catalog.known(&entry.feed).and_then(|known| known.feed().evidence());
        evidence.is_some_and(|evidence| evidence.excuses(entry.number))
    }

    /// Whether this node passes a key on. It must have had each removal of the key's grounds. If a
    /// fork has evicted one since, its member must have been removed again. Its author sees to
    /// that.
    pub(crate) fn may_share(&self, key: &ContentKey, access: &Access) -> Result<bool, R::Error> {
        if !self.is_used(key)? || self.rows.get(&row(WAITING, &key.id()))?.is_some() {
            return Ok(false);
        }
        let grounds = self.grounds(&key.grounds())?;
        let mut repeated = BTreeSet::new();
        for (removal, _) in grounds.0.iter().filter(|(removal, _)| self.may_be_evicted(removal)) {
            if self.own.contains(&removal.feed.author)
                || !self.has_let_back(&removal.feed, access)?
            {
                repeated.insert(removal);
            }
        }
        Ok(access.meets(&grounds, |removal| repeated.contains(removal)))
    }

    /// Whether a member gets keys whose removal a feed has lost.
    fn has_let_back(&self, feed: &FeedId, access: &Access) -> Result<bool, R::Error> {
        for member in access.audience().recipients {
            if self.rows.get(&lost_removal(feed, &member))?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Notes the member that a dropped entry had removed.
    pub(super) fn note_lost_removal(&mut self, entry: &Entry) -> Result<(), R::Error> {
        match entry.header().access() {
            Some(AccessOp::Remove { member, .. }) if self.state.is_private() => {
                self.rows.put(lost_removal(&entry.header().feed(), member), Vec::new())
            }
            _ => Ok(()),
        }
    }

    /// Returns the grounds of a key that has arrived.
    pub(crate) fn grounds(&self, hash: &Hash) -> Result<Grounds, R::Error> {
        let grounds = self.rows.get(&row(GROUNDS, hash))?.and_then(|op| Grounds::decode(&op));
        Ok(grounds.expect("grounds are stored before their keys"))
    }

    /// Whether a key has opened an entry. Others aren't worth passing on.
    fn is_used(&self, key: &ContentKey) -> Result<bool, R::Error> {
        Ok(self.rows.get(&row(USED, &key.id()))?.is_some())
    }

    pub(super) fn note_used(&mut self, key: &ContentKey) -> Result<(), R::Error> {
        if self.is_used(key)? {
            return Ok(());
        }
        self.state.has_unshared_keys = true;
        self.rows.put(row(USED, &key.id()), Vec::new())
    }

    fn put_unshared(&mut self, key: &ContentKey) -> Result<(), R::Error> {
        self.state.has_unshared_keys = true;
        self.rows.put(row(KEYS, &key.id()), key.as_bytes().to_vec())
    }

    /// Takes all keys that were given to another recipient, such as this node's person.
    pub(crate) fn take_keys_of(
        &mut self,
        space: &SpaceId,
        recipient: &SecretKey,
    ) -> Result<(), R::Error> {
        let rows = scan_prefix(self.rows, &[&RECORDS[..], recipient.public().as_bytes()].concat());
        let rows = rows.collect::<Result<Vec<_>, _>>()?;
        let mut records = rows.iter().filter_map(|(_, value)| read_record(value));
        records.try_for_each(|record| self.take_key(space, &record, recipient))
    }

    /// Returns the record that a recipient needs, unless a retained entry has a true one.
    pub(crate) fn missing_record(
        &mut self,
        space: &SpaceId,
        key: &ContentKey,
        recipient: PublicKey,
    ) -> Result<Option<KeyRecord>, R::Error> {
        let prefix = records_of(&recipient, &key.id());
        let mut expected = None;
        loop {
            let first = scan_prefix(self.rows, &prefix).next().transpose()?;
            if first.as_ref().is_some_and(|(_, value)| value.ends_with(&[TRUE])) {
                return Ok(None);
            }
            expected = expected.or_else(|| key.record_for(space, recipient));
            let Some((row, value)) = first else { return Ok(expected) };
            match read_record(&value).filter(|found| Some(found) == expected.as_ref()) {
                Some(record) => self.rows.put(row, record_value(&record, TRUE))?,
                None => self.rows.delete(&row)?,
            }
        }
    }

    /// Whether each of the recipients with this hash is known to have a record of a key.
    pub(crate) fn is_shared(&self, key: &ContentKey, recipients: &Hash) -> Result<bool, R::Error> {
        let value = self.rows.get(&row(KEYS, &key.id()))?.unwrap_or_default();
        Ok(value.get(ContentKey::LEN..) == Some(recipients.as_ref()))
    }

    pub(crate) fn set_shared(
        &mut self,
        key: &ContentKey,
        recipients: &Hash,
    ) -> Result<(), R::Error> {
        self.rows.put(row(KEYS, &key.id()), [key.as_bytes(), recipients.as_ref()].concat())
    }

    /// Whether a key has arrived, or lost a record, since the last call.
    pub(crate) fn take_unshared(&mut self) -> bool {
        mem::take(&mut self.state.has_unshared_keys)
    }
}
