//! The first bytes of all row keys. They are stored, so a number never changes or is used again.

/// The first byte of a row's key. Each table's layout is described where the table is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Table {
    MapKeys = 1,
    MissingDots = 2,
    Headers = 3,
    Payloads = 4,
    Order = 5,
    Feeds = 6,
    Witnesses = 7,
    LastPosition = 8,
    Stale = 9,
    DocumentChanges = 10,
    DocumentFiles = 11,
    AccessOperations = 12,
    Uncounted = 13,
    Credentials = 14,
    Staged = 15,
    MapSlots = 16,
    Discarded = 17,
    Spares = 25,
    SpareChanges = 26,
    UncheckedDocuments = 27,
    /// Only read, by a migration.
    Shelved = 28,
    Traces = 29,
    Repairs = 30,
    ExpulsionProof = 31,
    Trash = 32,
    /// The second byte is a [`KeepingTable`].
    Keeping = 33,
    /// The second byte is a [`CheckpointTable`].
    Checkpoints = 34,
    Origins = 40,
    CheckedPosition = 41,
    RestoredOwner = 42,
    /// The second byte is a [`PrivateTable`].
    Private = 43,
    #[cfg(feature = "net")]
    SavedTips = 255,
}

impl Table {
    pub(crate) const fn byte(self) -> u8 {
        self as u8
    }

    pub(crate) const fn prefix(self) -> [u8; 1] {
        [self.byte()]
    }

    /// Returns the first key after the table's rows.
    pub(crate) const fn end(self) -> [u8; 1] {
        [self.byte() + 1]
    }
}

/// The second byte of the rows that only a private space has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum PrivateTable {
    Keys = 0,
    Records = 1,
    Locked = 2,
    LockedCounts = 3,
    LastChanges = 4,
    OpenedLate = 5,
    Size = 6,
    Grounds = 7,
    WaitingKeys = 8,
    UsedKeys = 9,
    LostRemovals = 10,
    Cards = 11,
}

impl PrivateTable {
    pub(crate) const fn prefix(self) -> [u8; 2] {
        [Table::Private.byte(), self as u8]
    }
}

/// The second byte of the rows that say whether a node signs keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum KeepingTable {
    AwaitsFirstSync = 0,
    /// Only deleted, by a migration.
    PeerVersions = 1,
}

impl KeepingTable {
    pub(crate) const fn prefix(self) -> [u8; 2] {
        [Table::Keeping.byte(), self as u8]
    }
}

/// The second byte of the rows about checkpoints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum CheckpointTable {
    Pages = 0,
    Unswept = 1,
    Swept = 2,
    Enabled = 3,
    SharedKey = 4,
    Survey = 5,
}

impl CheckpointTable {
    pub(crate) const fn prefix(self) -> [u8; 2] {
        [Table::Checkpoints.byte(), self as u8]
    }
}
