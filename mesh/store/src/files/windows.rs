//! File operations for Windows.

use std::{
    env,
    fs::{self, File},
    io,
    os::windows::{
        fs::{FileExt as _, OpenOptionsExt as _},
        process::CommandExt as _,
    },
    path::Path,
    process::Command,
    thread,
    time::Duration,
};

const FILE_SHARE_READ: u32 = 1;
const FILE_SHARE_WRITE: u32 = 2;
/// Required for opening a folder.
const FILE_FLAG_BACKUP_SEMANTICS: u32 = 0x0200_0000;
const CREATE_NO_WINDOW: u32 = 0x0800_0000;
const ERROR_INVALID_FUNCTION: i32 = 1;
const ERROR_ACCESS_DENIED: i32 = 5;
const ERROR_SHARING_VIOLATION: i32 = 32;

/// The security ids of a file's owner, of the system and of the administrators.
const TRUSTED: [&str; 3] = ["S-1-3-4", "S-1-5-18", "S-1-5-32-544"];

/// Reads and writes at an offset, as on Unix, except that they move the file's cursor.
pub trait FileExt {
    /// Reads some bytes, and returns 0 at the end of the file.
    fn read_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Fills the buffer.
    fn read_exact_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()>;
    /// Writes all bytes.
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
}

impl FileExt for File {
    fn read_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<usize> {
        self.seek_read(bytes, offset)
    }

    fn read_exact_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        let mut done = 0;
        while done < bytes.len() {
            match self.seek_read(&mut bytes[done..], offset + done as u64)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                read => done += read,
            }
        }
        Ok(())
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut done = 0;
        while done < bytes.len() {
            match self.seek_write(&bytes[done..], offset + done as u64)? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                written => done += written,
            }
        }
        Ok(())
    }
}

/// Writes all parts, one after the other.
pub fn write_parts_at(
    file: &File,
    parts: &mut [io::IoSlice<'_>],
    mut offset: u64,
) -> io::Result<()> {
    for part in parts {
        file.write_all_at(part, offset)?;
        offset += part.len() as u64;
    }
    Ok(())
}

/// Creates a file that other users can't read, and opens it for reading and writing.
pub fn create_private(path: &Path) -> io::Result<File> {
    // Disallow sharing, so that no one can open the file before its ACL is set.
    let file = File::options().read(true).write(true).create_new(true).share_mode(0).open(path)?;
    restrict(path, "F");
    Ok(file)
}

/// Creates a folder that other users can't read, and its parents. An existing one is unchanged.
pub fn create_private_dir(path: &Path) -> io::Result<()> {
    if !path.is_dir() {
        fs::create_dir_all(path)?;
        restrict(path, "(OI)(CI)F");
    }
    Ok(())
}

/// Replaces the inherited ACL by running `icacls`, which avoids unsafe code. FAT has no ACLs, just
/// as it has no modes on Unix, so a failure is only a warning.
fn restrict(path: &Path, rights: &str) {
    let windows = env::var_os("SystemRoot").unwrap_or_else(|| r"C:\Windows".into());
    let mut icacls = Command::new(Path::new(&windows).join(r"System32\icacls.exe"));
    icacls.arg(path).args(["/inheritance:r", "/grant:r"]);
    icacls.args(TRUSTED.map(|id| format!("*{id}:{rights}"))).creation_flags(CREATE_NO_WINDOW);
    if !icacls.output().is_ok_and(|output| output.status.success()) {
        tracing::warn!(
            path = %path.display(),
            "failed to restrict access, so other users may be able to read this path: use an NTFS \
             volume"
        );
    }
}

/// Renames a file or a folder, replacing any file of the new name. Waits up to five seconds for a
/// reader, such as a virus scanner, that keeps Windows from doing so.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    for _ in 0..250 {
        match fs::rename(from, to) {
            Err(error)
                if matches!(
                    error.raw_os_error(),
                    Some(ERROR_ACCESS_DENIED | ERROR_SHARING_VIOLATION)
                ) =>
            {
                thread::sleep(Duration::from_millis(20));
            }
            renamed => return renamed,
        }
    }
    fs::rename(from, to)
}

/// Makes a folder's entries durable.
pub fn sync_dir(path: &Path) -> io::Result<()> {
    let folder = File::options().write(true).custom_flags(FILE_FLAG_BACKUP_SEMANTICS).open(path)?;
    match folder.sync_all() {
        // Network shares can't flush folders.
        Err(error) if error.raw_os_error() == Some(ERROR_INVALID_FUNCTION) => Ok(()),
        synced => synced,
    }
}

/// Waits for an exclusive lock on a folder, held until the returned file is dropped.
pub fn lock_dir(path: &Path) -> io::Result<File> {
    // Only files can be locked.
    let file = File::options().create(true).truncate(false).write(true).open(path.join(".lock"))?;
    file.lock()?;
    Ok(file)
}

/// Prevents a folder from being deleted or renamed until the returned file is dropped.
pub fn hold_dir(path: &Path) -> io::Result<File> {
    open_dir(path, FILE_SHARE_READ | FILE_SHARE_WRITE)
}

/// Whether some process might have marked a folder as [in use](hold_dir).
pub fn is_held(path: &Path) -> bool {
    open_dir(path, 0).is_err()
}

/// Whether `path` no longer refers to the folder that is marked as [in use](hold_dir). Always
/// false, because Windows can't rename or delete such a folder.
pub(crate) const fn is_replaced(_held: &File, _path: &Path) -> bool {
    false
}

fn open_dir(path: &Path, share: u32) -> io::Result<File> {
    File::options().read(true).share_mode(share).custom_flags(FILE_FLAG_BACKUP_SEMANTICS).open(path)
}

/// Returns the bytes available to this user on a folder's disk.
pub fn free_space(path: &Path) -> io::Result<u64> {
    fs4::available_space(path)
}

/// Whether `name` is a plain file name, which can't refer to another folder, a drive, a device or
/// an alternate data stream.
pub fn is_file_name(name: &str) -> bool {
    let stem = name.split('.').next().unwrap_or(name).trim_end().to_ascii_uppercase();
    let port = stem.strip_prefix("COM").or_else(|| stem.strip_prefix("LPT"));
    let is_device = ["CON", "PRN", "AUX", "NUL", "CONIN$", "CONOUT$"].contains(&stem.as_str())
        || port.is_some_and(|port| port.parse().is_ok_and(char::is_numeric));
    let is_reserved = |c: char| c.is_control() || r#"<>:"/\|?*"#.contains(c);
    !(name.is_empty() || is_device || name.ends_with(['.', ' ']) || name.contains(is_reserved))
}

/// Returns a file's id.
pub(crate) fn number(file: &File) -> io::Result<u64> {
    Ok(winapi_util::file::information(file)?.file_index())
}

/// Fails, because Windows has no time that copying can't preserve.
pub fn change_stamp(_: &Path) -> io::Result<Vec<u8>> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Returns `None`: sparse files are opt-in on Windows, and the engine doesn't use them.
pub(crate) fn last_hole(_: &File) -> Option<u64> {
    None
}

/// Does nothing: Windows has no call to drop an open file's cached pages.
pub(crate) fn uncache(_: &File, _: std::num::NonZeroU64) {}
