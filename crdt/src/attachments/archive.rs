//! The content of files in the archive of a space. Everything here blocks.

use std::{collections::BTreeSet, io::Read as _};

use aether_store::ReadError;

use super::{
    disk::Upload, error::AttachmentError, files::Files, proto::Holding, record, service::Service,
};
use crate::{
    log::proto::{archive::FilePiece, rows::Base},
    replication::Space,
};

/// Writes the pieces of each file that `rows` name and this node holds.
pub(crate) fn export_files<E: From<AttachmentError>>(
    space: &Space,
    rows: &impl Base<Error = ReadError>,
    mut write: impl FnMut(&FilePiece) -> Result<(), E>,
) -> Result<(), E> {
    let files = Service::files_of(space);
    files.disk().load(files.space())?;
    let mut held = BTreeSet::new();
    record::visit_held(rows, &files.space().feeds, |file| {
        if files.holding(&file) != Holding::Missing {
            held.insert((file.id, file.stored_size()));
        }
    })?;
    // All are leased first, so that a file that is replaced during the export is still in it.
    let leases = held.into_iter().map(|(id, size)| files.disk().lease(files.space(), id, size));
    for lease in leases.collect::<Result<Vec<_>, _>>()? {
        if !lease.verify() {
            // The node doesn't hold it after all. It fetches the file again, or warns.
            files.followed.fetch.notify_one();
            continue;
        }
        let mut reader = lease.folder.store.reader(&lease.id).map_err(AttachmentError::storage)?;
        let size = reader.size();
        for _ in 0..size.div_ceil(FilePiece::MAX).max(1) {
            let mut bytes = Vec::new();
            let read = reader.by_ref().take(FilePiece::MAX).read_to_end(&mut bytes);
            read.map_err(AttachmentError::storage)?;
            write(&FilePiece { id: lease.id, size, bytes })?;
        }
    }
    Ok(())
}

/// Stores the files of an archive whose entries are imported. Content is stored under its own
/// hash, so forged content has no name, and is deleted.
pub(crate) struct FileImport {
    upload: Option<Upload>,
    /// Bytes of the current file that have been read.
    read: u64,
    files: Files,
}

impl FileImport {
    pub(crate) fn new(space: &Space) -> Self {
        Self { upload: None, read: 0, files: Service::files_of(space) }
    }

    pub(crate) fn push(&mut self, piece: &FilePiece) -> Result<(), AttachmentError> {
        let disk = self.files.disk();
        let is_intact = || {
            let holding = disk.ledger().holding(self.files.id(), piece.id, piece.size);
            let lease = || disk.lease(self.files.space(), piece.id, piece.size);
            holding == Holding::Kept && lease().is_ok_and(|lease| lease.verify())
        };
        if self.read == 0 && !is_intact() {
            self.upload = Some(Upload::begin(disk, self.files.space())?);
        }
        if let Some(upload) = &mut self.upload {
            upload.write(&piece.bytes)?;
        }
        self.read += piece.bytes.len() as u64;
        if self.read >= piece.size {
            self.read = 0;
            self.upload.take().map(Upload::finish).transpose()?;
            self.files.followed.sweep.notify_one();
        }
        Ok(())
    }
}
