//! A member's backup: its key, a [cut](Store::cut) of its store, and its blobs.
//!
//! The file is [`MAGIC`] and then frames. A frame is its kind (1 byte), its length (4 bytes, big
//! endian) and its content. The last frame has the hash of all bytes before it.

use std::{
    fs::{self, File},
    io::{self, BufReader, BufWriter, Read, Write},
    path::Path,
};

use aether_consensus::{Restored, mark_restored};
use aether_core::{Domain, Hasher, SecretKey};
use aether_mesh::{Node, access::membership_file, identity};
use aether_store::{
    Batch, Durability, MAX_VALUE, Options, Store,
    files::{self, AtomicFile, Readers},
};

use super::error::{Cause, MemberError};

const MAGIC: &[u8; 23] = b"aether member backup 1\n";
const CHECKSUM: Domain = Domain::new("aether 2027-01 ledger member backup v1");

/// The node's secret key.
const SECRET: u8 = 1;
/// The name of the keyspace of the following rows.
const KEYSPACE: u8 = 2;
/// A row's key. Its value follows in one frame of data.
const ROW: u8 = 3;
/// A path in the data folder. The file's content follows in frames of data, up to an empty one.
const FILE: u8 = 4;
const DATA: u8 = 5;
const END: u8 = 6;

/// The size of a file's frames, and of the batches in which rows are restored.
const CHUNK: usize = 1 << 20;

const FOREIGN: &str = "it is not from `Member::back_up`, or is from a later release";
const DAMAGED: &str = "it is truncated or damaged: restore another backup";

pub(super) async fn create(node: Node, file: &Path) -> Result<(), MemberError> {
    let target = file.to_owned();
    let saved = blocking(move || save(&node, &target)).await;
    saved.map_err(|reason| MemberError::Backup { file: file.to_owned(), reason })
}

/// Turns a [backup](crate::Member::back_up) into a data folder, which must be missing or empty, and
/// no mount point. Start the member on it as before, and never on its old folder again.
///
/// **Consistency.** The folder appears only when all is checked and synced. With
/// [`Restored::Member`], a validator fetches what it lacks and only follows until the others admit
/// it, so it never signs twice. [`Restored::WholeMesh`] is for an only validator, or for restoring
/// all of them: they go on from the newest backup, and later blocks are lost.
///
/// # Errors
/// The file is no intact backup, or the folder is in use or can't be written.
pub async fn restore_backup(
    file: impl AsRef<Path>,
    folder: impl AsRef<Path>,
    how: Restored,
) -> Result<(), MemberError> {
    let (file, folder) = (file.as_ref().to_owned(), folder.as_ref().to_owned());
    let (source, target) = (file.clone(), folder.clone());
    let restored = blocking(move || restore(&source, &target, how)).await;
    restored.map_err(|reason| MemberError::Restore { file, folder, reason })
}

async fn blocking(work: impl FnOnce() -> Result<(), Cause> + Send + 'static) -> Result<(), Cause> {
    aether_task::spawn_blocking(work).await?
}

struct FrameWriter {
    out: BufWriter<AtomicFile>,
    hasher: Hasher,
}

impl FrameWriter {
    fn frame(&mut self, kind: u8, content: &[u8]) -> Result<(), Cause> {
        for part in [&[kind][..], &u32::try_from(content.len())?.to_be_bytes(), content] {
            self.hasher.update(part);
            self.out.write_all(part)?;
        }
        Ok(())
    }

    fn file(&mut self, path: &str, mut content: impl Read) -> Result<(), Cause> {
        self.frame(FILE, path.as_bytes())?;
        loop {
            let mut chunk = Vec::new();
            content.by_ref().take(CHUNK as u64).read_to_end(&mut chunk)?;
            self.frame(DATA, &chunk)?;
            if chunk.is_empty() {
                return Ok(());
            }
        }
    }

    /// Adds a file that is only ever replaced, unless it is missing.
    fn file_if_present(&mut self, path: &str, source: &Path) -> Result<(), Cause> {
        match File::open(source) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            file => self.file(path, file?),
        }
    }
}

fn save(node: &Node, file: &Path) -> Result<(), Cause> {
    let data = node.config().data.as_ref().ok_or("the node has no data folder: give it one")?;
    let mut out = BufWriter::new(AtomicFile::create(file, Readers::Owner)?);
    out.write_all(MAGIC)?;
    let mut writer = FrameWriter { out, hasher: CHECKSUM.hasher() };
    writer.frame(SECRET, &node.secret_key().to_bytes())?;
    let cut = node.store().cut()?;
    for keyspace in &cut.keyspaces {
        writer.frame(KEYSPACE, keyspace.name().as_bytes())?;
        for row in cut.snapshot.prefix(keyspace, b"") {
            let (key, value) = row?;
            writer.frame(ROW, &key)?;
            writer.frame(DATA, &value)?;
        }
    }
    drop(cut.snapshot);
    for (name, content) in cut.files {
        writer.file(&format!("store/{name}"), content)?;
    }
    writer.file_if_present("membership", &membership_file(data))?;
    save_blobs(&mut writer, &data.join("blobs"))?;
    let hash = writer.hasher.finish();
    writer.frame(END, hash.as_bytes())?;
    Ok(writer.out.into_inner().map_err(io::IntoInnerError::into_error)?.commit()?)
}

/// Adds the pins and the complete blobs, among which are the snapshots that late members fetch.
fn save_blobs(writer: &mut FrameWriter, blobs: &Path) -> Result<(), Cause> {
    writer.file_if_present("blobs/FORMAT", &blobs.join("FORMAT"))?;
    for part in ["pins", "blobs"] {
        for entry in fs::read_dir(blobs.join(part))? {
            let entry = entry?;
            let is_partial = part == "blobs" && entry.path().extension().is_some();
            if !is_partial {
                let path = format!("blobs/{part}/{}", entry.file_name().display());
                writer.file_if_present(&path, &entry.path())?;
            }
        }
    }
    Ok(())
}

struct FrameReader {
    input: BufReader<File>,
    hasher: Hasher,
}

impl FrameReader {
    fn open(file: &Path) -> Result<Self, Cause> {
        let mut reader =
            Self { input: BufReader::new(File::open(file)?), hasher: CHECKSUM.hasher() };
        let mut magic = Vec::new();
        reader.input.by_ref().take(MAGIC.len() as u64).read_to_end(&mut magic)?;
        if magic == MAGIC { Ok(reader) } else { Err(FOREIGN.into()) }
    }

    fn bytes(&mut self, len: usize) -> Result<Vec<u8>, Cause> {
        let mut bytes = Vec::new();
        self.input.by_ref().take(len.min(MAX_VALUE) as u64).read_to_end(&mut bytes)?;
        self.hasher.update(&bytes);
        if bytes.len() == len { Ok(bytes) } else { Err(DAMAGED.into()) }
    }

    /// Returns the next frame, or `None` after the last one, if the hash matches.
    fn frame(&mut self) -> Result<Option<(u8, Vec<u8>)>, Cause> {
        let hash = self.hasher.finish();
        let [kind, len @ ..] = <[u8; 5]>::try_from(self.bytes(5)?).map_err(|_| DAMAGED)?;
        let content = self.bytes(u32::from_be_bytes(len) as usize)?;
        match kind {
            END if content == hash.as_bytes() && self.input.read(&mut [0])? == 0 => Ok(None),
            END => Err(DAMAGED.into()),
            _ => Ok(Some((kind, content))),
        }
    }

    fn data(&mut self) -> Result<Vec<u8>, Cause> {
        match self.frame()? {
            Some((DATA, content)) => Ok(content),
            _ => Err(DAMAGED.into()),
        }
    }
}

fn restore(file: &Path, folder: &Path, how: Restored) -> Result<(), Cause> {
    if folder.exists() && fs::read_dir(folder)?.next().is_some() {
        return Err("the folder is not empty: choose another".into());
    }
    // All is checked first, so that the store gets no damaged name or row.
    let mut checked = FrameReader::open(file)?;
    while checked.frame()?.is_some() {}

    let parent = files::parent(folder);
    fs::create_dir_all(parent)?;
    let unfinished = tempfile::Builder::new().prefix(".restoring-").tempdir_in(parent)?;
    let new = unfinished.path().join("data");
    files::create_private_dir(&new)?;
    fill(&new, FrameReader::open(file)?, how)?;
    if folder.exists() {
        fs::remove_dir(folder)?;
    }
    fs::rename(&new, folder)?;
    Ok(files::sync_dir(parent)?)
}

fn fill(folder: &Path, mut reader: FrameReader, how: Restored) -> Result<(), Cause> {
    let store = Store::open(folder.join("store"), Options::default())?;
    let mut keyspace = None;
    let mut batch = Batch::new();
    let mut batched = 0;
    while let Some((kind, content)) = reader.frame()? {
        match (kind, &keyspace) {
            (SECRET, _) => {
                let key = SecretKey::from_bytes(content.try_into().map_err(|_| DAMAGED)?);
                identity::save(&folder.join("identity.key"), &key)?;
            }
            (KEYSPACE, _) => keyspace = Some(store.keyspace(str::from_utf8(&content)?)?),
            (ROW, Some(keyspace)) => {
                let value = reader.data()?;
                batched += content.len() + value.len();
                batch.put(keyspace, content, &value);
            }
            (FILE, _) => restore_file(folder, str::from_utf8(&content)?, &mut reader)?,
            _ => return Err(FOREIGN.into()),
        }
        if batched >= CHUNK {
            store.commit(std::mem::take(&mut batch), Durability::Buffered).wait()?;
            batched = 0;
        }
    }
    store.commit(batch, Durability::Synced).wait()?;
    mark_restored(&store, how)
}

fn restore_file(folder: &Path, name: &str, reader: &mut FrameReader) -> Result<(), Cause> {
    if !name.split('/').all(files::is_file_name) {
        return Err(format!("it has the invalid path {name:?}").into());
    }
    let path = folder.join(name);
    files::create_private_dir(files::parent(&path))?;
    let mut file = files::create_private(&path)?;
    while let Some(chunk) = Some(reader.data()?).filter(|chunk| !chunk.is_empty()) {
        file.write_all(&chunk)?;
    }
    file.sync_all()?;
    let mut parents = path.ancestors().skip(1).take_while(|parent| parent.starts_with(folder));
    Ok(parents.try_for_each(files::sync_dir)?)
}
