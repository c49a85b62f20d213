//! Exporting spaces to archives, and importing them.

use std::{
    collections::VecDeque,
    fmt,
    io::{self, Read, Write},
    mem,
};

use aether_store::ReadError;
use tokio::sync::oneshot;

use super::Spaces;
use crate::{
    attachments::{AttachmentError, FileImport, export_files},
    log::proto::{
        archive::{ArchiveError, Contents, Decoder, Export, FilePiece, Part, Record},
        id::SpaceId,
    },
    replication::{
        OpenError, Request, Space, WriteFailed,
        proto::replica::{Fault, Offered},
    },
};

/// Size of the buffer for reading an archive, in bytes.
const READ_BUFFER: usize = 64 << 10;
/// Maximum records and bytes per batch sent to the driver. The last record may take the batch over
/// the byte limit.
const MAX_RECORDS: usize = 64;
const MAX_BYTES: usize = 256 << 10;
/// Maximum number of batches in flight. They share disk syncs.
const MAX_IN_FLIGHT: usize = 16;

/// The progress of an export.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ExportProgress {
    /// Entries processed so far, including evicted ones.
    pub done: u64,
    /// Total number of entries.
    pub of: u64,
}

/// The outcome of an import.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Imported {
    /// Number of entries and fork proofs that were new to this node.
    pub taken: u64,
    /// Records that this node already had.
    pub known: u64,
    /// Number of valid records that couldn't be accepted, because another branch of a forked feed
    /// takes precedence, or because this node's clock is behind their author's. Import the archive
    /// again to retry.
    pub left: u64,
    /// Bytes that were read.
    pub bytes: u64,
}

impl fmt::Display for Imported {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { taken, known, left, .. } = self;
        write!(f, "{taken} new, {known} already present, {left} skipped for now")
    }
}

/// An error exporting a space. The partly written archive must be discarded.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ExportError {
    /// The stored space can't be read, or the space was closed or deleted.
    #[error("failed to read the space from the store")]
    Read(#[from] ReadError),
    /// The archive can't be written.
    #[error("failed to write the archive")]
    Write(#[source] io::Error),
    /// The runtime is being shut down.
    #[error("the node has stopped")]
    Closed,
    /// The content of an attachment can't be read.
    #[error(transparent)]
    Attachment(#[from] AttachmentError),
}

/// An error importing an archive. Records before the error are imported and stay, so a complete
/// archive can be imported over a truncated one.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ImportError {
    /// The archive can't be read.
    #[error("failed to read the archive; records so far: {imported}")]
    Read {
        /// The records imported before the error.
        imported: Imported,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// The input isn't an archive, or is corrupt.
    #[error("import failed; records so far: {imported}")]
    Archive {
        /// The records imported before the error.
        imported: Imported,
        /// The cause.
        #[source]
        source: ArchiveError,
    },
    /// The archive contains a record that no author signed, or that breaks the rules of spaces.
    #[error(
        "record {record} of the archive is forged or invalid ({fault:?}): do not trust the \
         archive's source; records so far: {imported}"
    )]
    Forged {
        /// The records imported before the error.
        imported: Imported,
        /// The record's number, starting at 1.
        record: u64,
        /// The violation.
        fault: Fault,
    },
    /// The records can't be stored.
    #[error("import failed; records so far: {imported}")]
    Write {
        /// The records imported before the error.
        imported: Imported,
        /// The cause.
        #[source]
        source: WriteFailed,
    },
    /// The space can't be opened.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The content of an attachment can't be stored.
    #[error("imported all entries, but not all attachments")]
    Attachment(#[source] AttachmentError),
}

impl Space {
    /// Writes an archive of everything synced so far, for [`Spaces::import`], and reports progress.
    /// The format is stable. The space accepts writes during the export,
    /// but they aren't included. The content of attachments is included if this node has it.
    ///
    /// Reads each entry once, on a blocking thread, with one entry in memory at a time. The writer
    /// is flushed; the caller must sync it. Once started, the export continues even if the future
    /// is dropped, unless the writer fails.
    ///
    /// # Errors
    /// The space can't be read, or the archive can't be written.
    pub async fn export(
        &self,
        mut to: impl Write + Send + 'static,
        mut progress: impl FnMut(ExportProgress) + Send + 'static,
    ) -> Result<Contents, ExportError> {
        let space = self.clone();
        let write = move || write(&space, &mut to, &mut progress);
        aether_task::spawn_blocking(write).await.map_err(|_| ExportError::Closed)?
    }
}

fn write(
    space: &Space,
    to: &mut dyn Write,
    progress: &mut dyn FnMut(ExportProgress),
) -> Result<Contents, ExportError> {
    let snapshot = space.storage().snapshot(space.store().snapshot())?;
    let mut export = Export::begin(space.genesis(), snapshot.clone())?;
    while let Some(bytes) = export.next_before_end()? {
        to.write_all(&bytes).map_err(ExportError::Write)?;
        let (of, done) = export.progress();
        progress(ExportProgress { done: done.as_number(), of: of.as_number() });
    }
    export_files(space, &snapshot, |piece| {
        to.write_all(&export.piece(piece)).map_err(ExportError::Write)
    })?;
    to.write_all(&export.next_bytes()?.unwrap_or_default()).map_err(ExportError::Write)?;
    let (of, done) = export.progress();
    progress(ExportProgress { done: done.as_number(), of: of.as_number() });
    to.flush().map_err(ExportError::Write)?;
    Ok(export.contents())
}

impl Spaces {
    /// Imports an archive: opens its space, like [`join`](Self::join), and ingests its records as
    /// if a peer had sent them. Everything is verified, so the archive need not be trusted.
    /// Importing is idempotent.
    ///
    /// This node's later writes start a new feed, even if the archive has entries signed with the
    /// same key, so restoring a backup never forks the author's feed.
    ///
    /// Reads on a blocking thread, uses at most about 20 MiB of memory, and is paced by the disk.
    /// Once started, the import continues even if the future is dropped, until the reader fails or
    /// ends.
    ///
    /// # Errors
    /// See [`ImportError`]. If the archive is damaged, the records before the damage are imported.
    pub async fn import(
        &self,
        mut from: impl Read + Send + 'static,
    ) -> Result<(Space, Imported), ImportError> {
        let (spaces, runtime) = (self.clone(), tokio::runtime::Handle::current());
        let import = move || Import::new(spaces, runtime).run(&mut from);
        aether_task::spawn_blocking(import).await.map_err(|_| OpenError::Closed)?
    }
}

/// The driver's reply to a batch of records.
type BatchReply = oneshot::Receiver<Result<Offered, WriteFailed>>;

/// An import in progress.
struct Import {
    spaces: Spaces,
    runtime: tokio::runtime::Handle,
    space: Option<Space>,
    files: Option<FileImport>,
    decoder: Decoder,
    records: Vec<Record>,
    bytes: usize,
    /// Batches in flight, each with the number of records that precede it.
    in_flight: VecDeque<(u64, BatchReply)>,
    submitted: u64,
    imported: Imported,
}

impl Import {
    fn new(spaces: Spaces, runtime: tokio::runtime::Handle) -> Self {
        Self {
            spaces,
            runtime,
            space: None,
            files: None,
            decoder: Decoder::default(),
            records: Vec::new(),
            bytes: 0,
            in_flight: VecDeque::new(),
            submitted: 0,
            imported: Imported::default(),
        }
    }

    fn run(mut self, from: &mut dyn Read) -> Result<(Space, Imported), ImportError> {
        let read = self.read(from);
        // Records before an error stay imported, so wait for them too.
        let finished = self.finish();
        self.imported.bytes = self.decoder.contents().bytes;
        let imported = self.imported;
        match (finished.and(read), self.space) {
            (Ok(()), Some(space)) => Ok((space, imported)),
            (Ok(()), None) => Err(ImportError::Archive { imported, source: ArchiveError::Other }),
            (Err(stopped), _) => Err(stopped.into_error(imported)),
        }
    }

    fn read(&mut self, from: &mut dyn Read) -> Result<(), StopReason> {
        let mut piece = vec![0; READ_BUFFER];
        loop {
            let len = match from.read(&mut piece) {
                Ok(0) => break,
                Ok(len) => len,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(StopReason::Read(error)),
            };
            self.decoder.push(piece.get(..len).unwrap_or_default());
            let mut pieces = Vec::new();
            while let Some(part) = self.decoder.poll_with(&mut pieces)? {
                self.on_part(part)?;
            }
            pieces.iter().try_for_each(|piece| self.on_piece(piece))?;
        }
        self.decoder.end()?;
        Ok(())
    }

    fn on_part(&mut self, part: Part) -> Result<(), StopReason> {
        match part {
            Part::Genesis(genesis) => {
                self.space = Some(self.runtime.block_on(self.spaces.open_genesis(genesis))?);
            }
            Part::Record(record) => {
                self.bytes += match &record {
                    Record::Entry { header, payload } => header.len() + payload.len(),
                    Record::Evidence { first, second } => first.len() + second.len(),
                    Record::Credential { header } => header.len(),
                };
                self.records.push(record);
                if self.records.len() == MAX_RECORDS || self.bytes >= MAX_BYTES {
                    self.submit()?;
                }
            }
        }
        Ok(())
    }

    fn on_piece(&mut self, piece: &FilePiece) -> Result<(), StopReason> {
        // The names come first, or the content would be deleted for having none.
        self.finish()?;
        let Some(space) = &self.space else { return Ok(()) };
        let files = self.files.get_or_insert_with(|| FileImport::new(space));
        files.push(piece).map_err(StopReason::Attachment)
    }

    /// Sends the buffered records to the driver.
    fn submit(&mut self) -> Result<(), StopReason> {
        while self.in_flight.len() >= MAX_IN_FLIGHT {
            self.wait_oldest()?;
        }
        let Some(space) = self.space.as_ref().map(Space::id) else { return Ok(()) };
        let records = mem::take(&mut self.records);
        self.bytes = 0;
        let (before, count) = (self.submitted, records.len() as u64);
        let answer = self.offer(space, records)?;
        self.submitted += count;
        self.in_flight.push_back((before, answer));
        Ok(())
    }

    fn offer(&self, space: SpaceId, records: Vec<Record>) -> Result<BatchReply, StopReason> {
        let (reply, answer) = oneshot::channel();
        let request = Request::Offer { space, records, reply };
        let sent = self.spaces.requests().blocking_send(request);
        sent.map_err(|_| StopReason::Write(WriteFailed::Closed))?;
        Ok(answer)
    }

    /// Waits for the outcome of the oldest batch in flight.
    fn wait_oldest(&mut self) -> Result<(), StopReason> {
        let Some((before, answer)) = self.in_flight.pop_front() else { return Ok(()) };
        let offered = answer.blocking_recv().unwrap_or(Err(WriteFailed::Closed));
        let Offered { taken, known, left, fault } = offered.map_err(StopReason::Write)?;
        self.imported.taken += taken;
        self.imported.known += known;
        self.imported.left += left;
        match fault {
            Some((place, fault)) => {
                Err(StopReason::Forged { record: before + place as u64 + 1, fault })
            }
            None => Ok(()),
        }
    }

    /// Submits the remaining records and waits for all batches.
    fn finish(&mut self) -> Result<(), StopReason> {
        let mut done = if self.records.is_empty() { Ok(()) } else { self.submit() };
        while !self.in_flight.is_empty() {
            let result = self.wait_oldest();
            done = done.and(result);
        }
        done
    }
}

/// The reason an import stopped.
enum StopReason {
    Read(io::Error),
    Archive(ArchiveError),
    Forged { record: u64, fault: Fault },
    Write(WriteFailed),
    Open(OpenError),
    Attachment(AttachmentError),
}

impl StopReason {
    fn into_error(self, imported: Imported) -> ImportError {
        match self {
            Self::Read(source) => ImportError::Read { imported, source },
            Self::Archive(source) => ImportError::Archive { imported, source },
            Self::Forged { record, fault } => ImportError::Forged { imported, record, fault },
            Self::Write(source) => ImportError::Write { imported, source },
            Self::Open(source) => ImportError::Open(source),
            Self::Attachment(source) => ImportError::Attachment(source),
        }
    }
}

impl From<ArchiveError> for StopReason {
    fn from(error: ArchiveError) -> Self {
        Self::Archive(error)
    }
}

impl From<OpenError> for StopReason {
    fn from(error: OpenError) -> Self {
        Self::Open(error)
    }
}
