//! The entries of private spaces.
//!
//! [`Entry::payload`] is always what was signed, and is all that sync, export and salvage see. The
//! plaintext is reached only through [`Entry::plain`].

use std::sync::LazyLock;

use aether_core::Hash;

use super::{Collection, ContentKey, Entry, Grounds, KeyRecord, Kind, Payload, cipher};

/// The collection whose only operation is an encrypted payload.
pub const SEALED: Collection = Collection::from_parts(*b"aether sealed v1", Kind::Register);
/// The collection whose operations are one [`Grounds`], and then [`KeyRecord`]s that name it.
pub const KEY_RECORDS: Collection = Collection::from_parts(*b"aether keyrec v1", Kind::Register);
/// The one map that a private space doesn't encrypt. It lists the files that keepers should hold.
pub(crate) static KEPT_FILES: LazyLock<Collection> =
    LazyLock::new(|| Collection::from_parts(*b"aether hashes v1", Kind::Map));

/// Maximum number of key records in an entry.
pub const MAX_KEY_RECORDS: usize = 512;

static EMPTY: LazyLock<Payload> = LazyLock::new(Payload::default);

/// A decrypted payload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Opened {
    pub(crate) key: ContentKey,
    pub(crate) payload: Payload,
}

/// Whether a collection stands outside the ciphertext.
pub(super) fn is_unencrypted(collection: &Collection) -> bool {
    [SEALED, KEY_RECORDS, *KEPT_FILES].contains(collection)
}

impl Entry {
    /// Returns the operations that take effect. In a private space those are the decrypted ones,
    /// and none until the entry is [opened](Self::open).
    pub fn plain(&self) -> &Payload {
        match &self.opened {
            Some(opened) => &opened.payload,
            None if self.is_only(&SEALED) || self.has_key_records() => &EMPTY,
            None => &self.payload,
        }
    }

    /// Whether the payload has one of the forms that a private space allows.
    pub fn is_fit_for_private_space(&self) -> bool {
        match self.payload.groups() {
            [] => true,
            [group] if *group.collection() == SEALED => group.len() == 1,
            [group] if *group.collection() == KEY_RECORDS => group.len() <= 1 + MAX_KEY_RECORDS,
            _ => self.is_only(&KEPT_FILES),
        }
    }

    fn is_only(&self, collection: &Collection) -> bool {
        matches!(self.payload.groups(), [group] if group.collection() == collection)
    }

    pub(crate) fn has_key_records(&self) -> bool {
        self.is_only(&KEY_RECORDS)
    }

    pub(crate) fn grounds(&self) -> Option<Grounds> {
        Grounds::decode(self.payload.ops().next().filter(|_| self.has_key_records())?.1)
    }

    /// Returns the well-formed key records.
    pub fn key_records(&self) -> impl Iterator<Item = KeyRecord> {
        let grounds = self.grounds().map(|grounds| grounds.hash());
        let ops = self.payload.ops().take_while(move |_| grounds.is_some());
        ops.filter_map(|(_, op)| KeyRecord::decode(op))
            .filter(move |of| Some(of.grounds) == grounds)
    }

    fn ciphertext(&self) -> Option<&[u8]> {
        self.payload.ops().next().filter(|_| self.is_only(&SEALED)).map(|(_, op)| op)
    }

    /// Returns the id of the key that opens the entry, if it has a well-formed ciphertext.
    pub fn key_id(&self) -> Option<Hash> {
        cipher::key_of(self.ciphertext()?)
    }

    pub(crate) fn plaintext_len(&self) -> Option<usize> {
        self.ciphertext()?.len().checked_sub(cipher::CIPHERTEXT_OVERHEAD)
    }

    /// Returns the entry with its plaintext, or `None` if the key yields no valid payload.
    pub fn open(&self, key: &ContentKey) -> Option<Self> {
        let header = &self.header;
        let bytes =
            key.decrypt(&header.space(), &header.feed(), header.number(), self.ciphertext()?)?;
        let payload = Payload::decode(bytes).ok()?;
        let is_nested = payload.groups().iter().any(|group| is_unencrypted(group.collection()));
        (!is_nested).then(|| self.clone().with_opened(Opened { key: key.clone(), payload }))
    }

    pub(crate) fn opened(&self) -> Option<&Opened> {
        self.opened.as_deref()
    }

    pub(crate) fn with_opened(self, opened: Opened) -> Self {
        Self { opened: Some(Box::new(opened)), ..self }
    }
}
