//! `aether repair`.
//!
//! A new store is built next to the damaged one, and replaces it once complete and synced. Between
//! the two renames there is no store: in that state a node refuses to start, and running the
//! command again finishes the repair.

use std::{
    fs,
    io::{self, IsTerminal as _},
    path::{Path, PathBuf},
};

use aether_consensus::raft;
use aether_crdt::{REPAIRED, Repaired, StartError, repair_spaces};
use aether_mesh::{access::SecretKey, identity};
use aether_store::{CopyStats, DamagedStore, Options, Store, files};
use anyhow::{Context as _, ensure};
use indicatif::{ProgressBar, ProgressStyle};
use serde::Serialize;

use crate::{
    cli::{Common, Output},
    output,
};

const STORE: &str = "store";
/// Suffixes of the new store while it is being built, and once it is complete.
const NEW: &str = ".repairing";
const COMPLETE: &str = ".repaired";
/// The suffix of the damaged store. A number is appended if the name is taken.
const DAMAGED: &str = ".damaged";

#[derive(Serialize)]
struct Report {
    /// The new path of the damaged store; `None` for a dry run.
    damaged: Option<PathBuf>,
    /// Whether the storage engine could be opened. If not, only the logs are recovered.
    engine: bool,
    /// The number of engine journals whose tail was discarded.
    journals: usize,
    rows: Vec<Rows>,
    spaces: Vec<Space>,
}

/// Counts of the rows that were copied verbatim.
#[derive(Serialize)]
struct Rows {
    name: String,
    kept: u64,
    lost: u64,
}

#[derive(Serialize)]
struct Space {
    id: String,
    name: String,
    kept: u64,
    lost: u64,
    waiting: u64,
}

impl From<CopyStats> for Rows {
    fn from(CopyStats { name, copied, lost }: CopyStats) -> Self {
        Self { name, kept: copied, lost }
    }
}

impl From<Repaired> for Space {
    fn from(Repaired { space, name, entries, lost, left }: Repaired) -> Self {
        Self { id: space.to_string(), name, kept: entries, lost, waiting: left }
    }
}

/// Returns the store's path plus a suffix. A store symlinked to another disk is repaired there.
fn store(data: &Path, suffix: &str) -> PathBuf {
    let path = data.join(fs::read_link(data.join(STORE)).unwrap_or_else(|_| STORE.into()));
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(suffix);
    path.with_file_name(name)
}

/// Whether a repair was interrupted between the two renames, leaving no store.
pub(crate) fn is_interrupted(data: &Path) -> bool {
    !data.join(STORE).exists() && store(data, COMPLETE).exists()
}

pub(crate) fn repair(common: &Common, is_dry: bool) -> anyhow::Result<()> {
    let data = common.settings()?.settings.data;
    #[cfg(unix)]
    crate::system::raise_file_limit();
    let key = data.join("identity.key");
    let [old, new, whole] = ["", NEW, COMPLETE].map(|suffix| store(&data, suffix));
    if is_interrupted(&data) {
        rename(&whole, &old)?;
        output::note("a repair that was interrupted is finished now; run it again to repair more");
        return Ok(());
    }
    ensure!(old.exists(), "there is nothing to repair: {} isn't there", old.display());
    let key = identity::load(&key)?;
    // The damaged store stays locked until the new one has replaced it.
    let wreck = DamagedStore::open(&old, &Options::default())?;
    for left in [&new, &whole] {
        remove(left)?;
    }
    let made = rebuild(&wreck, &new, &key);
    if is_dry || made.is_err() {
        let removed = remove(&new);
        let report = made?;
        removed?;
        return show(common, &report);
    }
    // The repair may run as root, and the node as another user.
    #[cfg(unix)]
    crate::system::give(&new, &fs::metadata(&old)?)
        .with_context(|| format!("can't give {} to the node's user", new.display()))?;
    // Windows can't rename a folder with open files, which also protects a running node's store.
    #[cfg(windows)]
    drop(wreck);
    let damaged = unused_path(&data);
    rename(&new, &whole)?;
    rename(&old, &damaged).with_context(|| {
        let (old, whole) = (old.display(), whole.display());
        format!("if {old} is a mount point, move its files away and those of {whole} into it")
    })?;
    rename(&whole, &old)?;
    show(common, &Report { damaged: Some(damaged), ..made? })
}

/// Removes a folder, if it exists.
fn remove(folder: &Path) -> anyhow::Result<()> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.with_context(|| format!("can't remove {}", folder.display())),
    }
}

/// Copies the rows that need no rebuilding. Those of key-value stores are copied whole or not at
/// all: a member with holes in its state would serve them as the truth.
fn copy(wreck: &DamagedStore, new: &Path) -> anyhow::Result<(Store, Vec<CopyStats>)> {
    let store = Store::open(new, Options::default())?;
    let mut rows = wreck.copy(&store, &REPAIRED)?;
    let is_raft = |stats: &CopyStats| raft::KEYSPACES.contains(&stats.name.as_str());
    if !rows.iter().any(|it| is_raft(it) && (it.lost > 0 || wreck.journals() > 0)) {
        return Ok((store, rows));
    }
    drop(store);
    remove(new)?;
    let store = Store::open(new, Options::default())?;
    wreck.copy(&store, &[&REPAIRED[..], &raft::KEYSPACES].concat())?;
    for stats in rows.iter_mut().filter(|it| is_raft(it)) {
        stats.lost += std::mem::take(&mut stats.copied);
    }
    output::note(
        "the copies of key-value stores are damaged, and left out: join them again with `aether kv \
         join`, or restore a backup",
    );
    Ok((store, rows))
}

fn rebuild(wreck: &DamagedStore, new: &Path, key: &SecretKey) -> anyhow::Result<Report> {
    let failed = || format!("can't make the new store in {}", new.display());
    let (store, rows) = copy(wreck, new).with_context(failed)?;
    let bar = bar();
    let spaces = repair_spaces(wreck.store(), &store, key, |progress| {
        if progress.done % 256 == 0 {
            bar.set_length(progress.of);
            bar.set_position(progress.done);
            bar.set_message(output::sanitize(progress.name));
        }
    });
    bar.finish_and_clear();
    let spaces = spaces.with_context(failed)?;
    let engine = wreck.store().is_some();
    let journals = wreck.journals();
    Ok(Report {
        damaged: None,
        engine,
        journals,
        rows: rows.into_iter().map(Rows::from).collect(),
        spaces: spaces.into_iter().map(Space::from).collect(),
    })
}

fn bar() -> ProgressBar {
    if !io::stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    let style = "repairing {msg} {wide_bar} {pos} of {len} entries, {eta} left";
    let style = ProgressStyle::with_template(style).expect("the template is sound");
    ProgressBar::new(0).with_style(style)
}

/// Returns an unused path for the damaged store.
fn unused_path(data: &Path) -> PathBuf {
    let names = (1_u32..).map(|number| match number {
        1 => DAMAGED.to_owned(),
        _ => format!("{DAMAGED}-{number}"),
    });
    let mut paths = names.map(|suffix| store(data, &suffix));
    paths.find(|path| !path.exists()).expect("there are more numbers than files")
}

/// Renames a folder durably.
fn rename(from: &Path, to: &Path) -> anyhow::Result<()> {
    let renamed = fs::rename(from, to).and_then(|()| files::sync_dir(files::parent(to)));
    renamed.with_context(|| format!("can't rename {} to {}", from.display(), to.display()))
}

fn show(common: &Common, report: &Report) -> anyhow::Result<()> {
    if common.output == Output::Json {
        return Ok(output::json(report)?);
    }
    let mut table = output::table(&["WHAT", "KEPT", "LOST", "WAITING"]);
    for Rows { name, kept, lost } in &report.rows {
        table.add_row([&format!("rows of {name}"), &kept.to_string(), &lost.to_string(), ""]);
    }
    for Space { name, kept, lost, waiting, .. } in &report.spaces {
        let what = format!("entries of space {}", output::sanitize(name));
        table.add_row([&what, &kept.to_string(), &lost.to_string(), &waiting.to_string()]);
    }
    output::line(&table.to_string())?;
    if !report.engine {
        output::note("the engine's files can't be read at all: what isn't in logs is lost");
    } else if report.journals > 0 {
        output::note("a journal is damaged: what was written last may be lost");
    }
    let Some(damaged) = &report.damaged else {
        output::note("nothing was changed; without --dry-run this is what a repair keeps");
        return Ok(());
    };
    output::note(&format!(
        "what is lost of spaces, and what waits for it, comes from their other members once the \
         node runs; the damaged store is in {}, to be deleted when nothing is missed",
        damaged.display()
    ));
    Ok(())
}

/// Whether a repair might fix this error.
pub(crate) fn may_help(error: &anyhow::Error) -> bool {
    use aether_store::{LogError, OpenError, ReadError};
    error.chain().any(|cause| {
        matches!(
            cause.downcast_ref::<OpenError>(),
            Some(OpenError::Damaged { .. } | OpenError::Engine { .. } | OpenError::Missing { .. })
        ) || matches!(cause.downcast_ref::<LogError>(), Some(LogError::Corrupt { .. }))
            || matches!(
                cause.downcast_ref::<StartError>(),
                Some(StartError::Log(LogError::Corrupt { .. }))
            )
            || matches!(
                cause.downcast_ref::<ReadError>(),
                Some(ReadError::Corrupt { .. } | ReadError::Engine { .. })
            )
    })
}
