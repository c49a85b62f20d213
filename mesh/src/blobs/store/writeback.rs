//! Background writeback during a download, so that the final sync has little left to wait for.

use std::{
    io,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    thread,
};

use super::blob::Files;

/// Bytes written between background syncs.
const SYNC_THRESHOLD: u64 = 16 * 1024 * 1024;

/// The background writeback state of a file.
#[derive(Debug, Default)]
pub(super) struct Writeback {
    bytes: AtomicU64,
    is_syncing: AtomicBool,
    /// The error of a failed sync. The OS reports it only once and the next sync would appear to
    /// succeed, so it is retained while the files are open.
    failed: Mutex<Option<io::ErrorKind>>,
}

impl Writeback {
    /// Records written bytes, and syncs on a separate thread once enough have accumulated.
    pub(super) fn on_write(files: &Arc<Files>, bytes: u64) {
        let writeback = &files.writeback;
        let before = writeback.bytes.fetch_add(bytes, Ordering::Relaxed);
        if before + bytes < SYNC_THRESHOLD || writeback.is_syncing.swap(true, Ordering::AcqRel) {
            return;
        }
        writeback.bytes.store(0, Ordering::Relaxed);
        let syncing = files.clone();
        let sync = move || {
            // Hold the lock during the sync, so that `check` waits for the result.
            let mut failed =
                syncing.writeback.failed.lock().unwrap_or_else(PoisonError::into_inner);
            if let Err(error) = syncing.data.sync_data() {
                tracing::warn!(
                    file = %syncing.path.display(),
                    %error,
                    "failed to sync a download to disk"
                );
                *failed = Some(error.kind());
            }
            drop(failed);
            syncing.writeback.is_syncing.store(false, Ordering::Release);
        };
        if thread::Builder::new().name("aether-writeback".to_owned()).spawn(sync).is_err() {
            // If the thread can't be spawned, the final sync writes everything.
            writeback.is_syncing.store(false, Ordering::Release);
        }
    }

    /// Fails if written data may not have reached the disk, even if a later sync succeeds.
    pub(super) fn check(&self) -> io::Result<()> {
        let failed = *self.failed.lock().unwrap_or_else(PoisonError::into_inner);
        failed.map_or(Ok(()), |kind| Err(kind.into()))
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use super::*;

    fn files(data: File) -> Arc<Files> {
        Arc::new(Files { data, part: None, path: "file".into(), writeback: Writeback::default() })
    }

    /// Waits for the sync in progress.
    fn synced(files: &Files) {
        while files.writeback.is_syncing.load(Ordering::Acquire) {
            thread::yield_now();
        }
    }

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: /dev/null can't be synced")]
    fn a_stretch_is_synced_and_a_failure_is_never_forgotten() {
        let files = files(File::open("/dev/null").unwrap());
        Writeback::on_write(&files, SYNC_THRESHOLD - 1);
        synced(&files);
        assert!(files.writeback.check().is_ok(), "nothing was synced");
        Writeback::on_write(&files, 1);
        synced(&files);
        // This kind of file can't be synced.
        assert!(files.writeback.check().is_err() && files.writeback.check().is_err());
    }

    #[test]
    fn what_can_be_synced_is() {
        let files = files(tempfile::tempfile().unwrap());
        Writeback::on_write(&files, 3 * SYNC_THRESHOLD);
        synced(&files);
        assert!(files.writeback.check().is_ok());
        assert_eq!(files.writeback.bytes.load(Ordering::Relaxed), 0);
    }
}
