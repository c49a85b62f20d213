//! Integration tests of the public API.

#![expect(clippy::unwrap_used, reason = "a test that can't go on has failed")]

#[cfg(feature = "net")]
mod archives;
#[cfg(feature = "net")]
mod attachments;
#[cfg(feature = "net")]
mod authors;
#[cfg(feature = "net")]
mod checkpoints;
mod chunks;
#[cfg(feature = "net")]
mod compaction;
mod confirming;
mod document;
#[cfg(feature = "net")]
mod documents;
#[cfg(feature = "net")]
mod embedding;
#[cfg(feature = "net")]
mod expelling;
mod hostile;
#[cfg(feature = "net")]
mod kills;
#[cfg(feature = "net")]
mod lanes;
mod mutants;
mod oracle;
#[cfg(feature = "net")]
mod outsiders;
#[cfg(feature = "net")]
mod partitions;
mod past;
#[cfg(feature = "net")]
mod presence;
#[cfg(feature = "net")]
mod private;
#[cfg(feature = "net")]
mod removal;
mod script;
#[cfg(feature = "net")]
mod shutdown;
#[cfg(feature = "net")]
mod spaces;
#[cfg(feature = "net")]
mod standing;
mod trace;
#[cfg(feature = "net")]
mod twins;
#[cfg(feature = "net")]
mod versions;
