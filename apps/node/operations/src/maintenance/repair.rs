//! `aether repair`.
//!
//! A new store is built next to the damaged one. Once it is complete and synced, the damaged store
//! is renamed away and the new one is renamed into place. Between these two renames there is no
//! store: in that state a node refuses to start, and running the command again finishes the repair.

mod losses;

use std::{
    fs,
    io::{self, IsTerminal as _},
    path::{Path, PathBuf},
};

use aether_consensus::{GroupId, Memberships, raft};
use aether_crdt::{REPAIRED, Repaired, StartError, repair_spaces};
use aether_mesh::{access::SecretKey, identity};
use aether_node_api::replication::kind::Kind;
#[cfg(unix)]
use aether_node_frame::system;
use aether_node_frame::{
    founding,
    terminal::{Common, Output, output},
};
use aether_store::{Batch, CopyStats, DamagedStore, Durability, Options, Store, files};
use anyhow::{Context as _, ensure};
use indicatif::{ProgressBar, ProgressStyle};
use serde::Serialize;

use self::losses::{Loss, Losses, Rebuilt};
use super::inventory;

const STORE: &str = "store";

const REVOCATIONS: &str = "revocations";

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
    /// The number of engine journals that were cut at their damage.
    journals: usize,
    /// The number of readable writes after that damage, of which only verifiable rows are kept.
    later_writes: usize,
    /// The files in which damage was undone.
    mended: Vec<PathBuf>,
    rows: Vec<Rows>,
    spaces: Vec<Space>,
    #[serde(flatten)]
    losses: Losses,
    /// Whether the names of the node's replicas were known. If not, `losses` may lack some.
    #[serde(skip)]
    has_inventory: bool,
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

/// Whether a repair was interrupted after moving the damaged store away, but before moving the new
/// one into place.
pub(crate) fn is_interrupted(data: &Path) -> bool {
    !data.join(STORE).exists() && store(data, COMPLETE).exists()
}

pub fn repair(common: &Common, kinds: &[&'static Kind], is_dry: bool) -> anyhow::Result<()> {
    let data = common.node_folder()?;
    #[cfg(unix)]
    system::raise_file_limit();
    let key = data.join("identity.key");
    let [old, new, whole] = ["", NEW, COMPLETE].map(|suffix| store(&data, suffix));
    if is_interrupted(&data) {
        rename(&whole, &old)?;
        output::note(
            "an interrupted repair is finished now; run the command again for a new repair",
        );
        return Ok(());
    }
    ensure!(old.exists(), "there is nothing to repair: {} does not exist", old.display());
    let key = identity::load(&key)?;
    // The damaged store stays locked until the new one has replaced it.
    let damaged_store = DamagedStore::open(&old, &Options::default())?;
    for left in [&new, &whole] {
        remove(left)?;
    }
    let made = rebuild(&damaged_store, &new, &key, &data, kinds);
    if is_dry || made.is_err() {
        let removed = remove(&new);
        let report = made?;
        removed?;
        return show(common, &report);
    }
    let damaged = unused_path(&data);
    let report = Report { damaged: Some(damaged.clone()), ..made? };
    // Losses are named first, so that no interruption can leave them untold.
    if common.output != Output::Json {
        show_losses(&report)?;
    }
    // Give the new store the old store's owner: the repair may run as root, and the node as another
    // user.
    #[cfg(unix)]
    system::give(&new, &fs::metadata(&old)?).with_context(|| {
        format!("failed to change the owner of {} to the node's user", new.display())
    })?;
    // Windows can't rename a folder with open files, which also protects a running node's store.
    #[cfg(windows)]
    drop(damaged_store);
    rename(&new, &whole)?;
    rename(&old, &damaged).with_context(|| {
        let old = old.display();
        let whole = whole.display();
        format!("if {old} is a mount point, move its files away and those of {whole} into it")
    })?;
    rename(&whole, &old)?;
    show(common, &report)?;
    if report.has_inventory {
        let written = inventory::write(&data, &report.losses.kept);
        written.with_context(|| format!("repaired, but failed to update {}", inventory::FILE))?;
        // Root may have written it.
        #[cfg(unix)]
        system::give(&data.join(inventory::FILE), &fs::metadata(&old)?)?;
    }
    Ok(())
}

/// Removes a folder, if it exists.
fn remove(folder: &Path) -> anyhow::Result<()> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.with_context(|| format!("can't remove {}", folder.display())),
    }
}

/// Copies the rows that need no rebuilding, and finds what is left of the Raft groups.
fn copy(
    damaged_store: &DamagedStore,
    new: &Path,
) -> anyhow::Result<(Store, Vec<CopyStats>, raft::Repaired)> {
    let store = Store::open(new, Options::default())?;
    let mut rows = damaged_store.copy(&store, &REPAIRED)?;
    let repaired = raft::mark_repaired(damaged_store, &store, &rows)?;
    if repaired != raft::Repaired::Unusable {
        return Ok((store, rows, repaired));
    }
    drop(store);
    remove(new)?;
    let store = Store::open(new, Options::default())?;
    damaged_store.copy(&store, &[&REPAIRED[..], &raft::KEYSPACES].concat())?;
    for stats in rows.iter_mut().filter(|stats| raft::KEYSPACES.contains(&stats.name.as_str())) {
        stats.lost += std::mem::take(&mut stats.copied);
    }
    Ok((store, rows, repaired))
}

/// Copies the revocations that follow damage in a journal. The node verifies their signatures.
fn copy_later_revocations(damaged_store: &DamagedStore, new: &Store) -> anyhow::Result<()> {
    let later = damaged_store.with_later_writes().filter(|_| damaged_store.journals() > 0);
    let Some(later) = later else { return Ok(()) };
    let revocations = new.keyspace(REVOCATIONS)?;
    let mut batch = Batch::new();
    for (key, value) in later.keyspace(REVOCATIONS)?.salvage(b"").flatten() {
        batch.put(&revocations, &key[..], &value);
    }
    Ok(new.commit(batch, Durability::Synced).wait()?)
}

fn rebuild(
    damaged_store: &DamagedStore,
    new: &Path,
    key: &SecretKey,
    data: &Path,
    kinds: &[&'static Kind],
) -> anyhow::Result<Report> {
    let failed = || format!("failed to create the new store in {}", new.display());
    let (store, rows, raft) = copy(damaged_store, new).with_context(failed)?;
    let listed = Memberships::read(&store, key.public()).unwrap_or_default();
    let started = listed.iter().filter(|group| group.genesis.is_some());
    let ids: Vec<_> = started.map(|group| GroupId::from_hash(group.id())).collect();
    let groups =
        aether_consensus::mark_repaired(damaged_store, &store, &rows, &ids).with_context(failed)?;
    copy_later_revocations(damaged_store, &store).with_context(failed)?;
    let bar = bar();
    let spaces = repair_spaces(damaged_store.with_later_writes(), &store, key, |progress| {
        if progress.done % 256 == 0 {
            bar.set_length(progress.of);
            bar.set_position(progress.done);
            bar.set_message(output::sanitize(progress.name));
        }
    });
    bar.finish_and_clear();
    let spaces = spaces.with_context(failed)?;
    let engine = damaged_store.store().is_some();
    let inventory = inventory::read(data);
    if !engine || damaged_store.journals() > 0 {
        let held: Vec<_> = inventory.iter().flatten().map(|one| (&*one.kind, &*one.name)).collect();
        founding::note_held(&store, &held).with_context(failed)?;
    }
    let rebuilt = Rebuilt {
        damaged: damaged_store,
        new: &store,
        listed: &listed,
        groups: &groups,
        is_list_cut: rows.iter().any(|stats| stats.name == "group-list" && stats.lost > 0),
        spaces: &spaces,
        me: key.public(),
        raft_kinds: kinds,
        raft,
    };
    let losses = rebuilt.losses(inventory.as_deref().unwrap_or_default());
    store.flush().with_context(failed)?;
    Ok(Report {
        damaged: None,
        engine,
        journals: damaged_store.journals(),
        later_writes: damaged_store.later_writes(),
        mended: damaged_store.mended(),
        rows: rows.into_iter().map(Rows::from).collect(),
        spaces: spaces.into_iter().map(Space::from).collect(),
        losses,
        has_inventory: inventory.is_some(),
    })
}

fn bar() -> ProgressBar {
    if !io::stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    let style = "repairing {msg} {wide_bar} {pos} of {len} entries, {eta} left";
    let style = ProgressStyle::with_template(style).expect("the template is valid");
    ProgressBar::new(0).with_style(style)
}

/// Returns an unused path for the damaged store.
fn unused_path(data: &Path) -> PathBuf {
    let names = (1_u32..).map(|number| match number {
        1 => DAMAGED.to_owned(),
        _ => format!("{DAMAGED}-{number}"),
    });
    let mut paths = names.map(|suffix| store(data, &suffix));
    paths.find(|path| !path.exists()).expect("some number is unused")
}

/// Renames a folder durably.
fn rename(from: &Path, to: &Path) -> anyhow::Result<()> {
    let renamed = files::rename(from, to).and_then(|()| files::sync_dir(files::parent(to)));
    renamed.with_context(|| format!("can't rename {} to {}", from.display(), to.display()))
}

fn show_losses(report: &Report) -> anyhow::Result<()> {
    let mut table = output::table(&["WHAT", "KEPT", "LOST", "WAITING"]);
    for Rows { name, kept, lost } in &report.rows {
        table.add_row([&format!("rows of {name}"), &kept.to_string(), &lost.to_string(), ""]);
    }
    for Space { name, kept, lost, waiting, .. } in &report.spaces {
        let what = format!("entries of space {}", output::sanitize(name));
        table.add_row([&what, &kept.to_string(), &lost.to_string(), &waiting.to_string()]);
    }
    output::line(&table.to_string())?;
    let named = |Loss { noun, name, .. }: &Loss| match name {
        Some(name) => format!("{noun} {}", output::sanitize(name)),
        None => format!("{noun} with an unreadable name"),
    };
    for file in &report.mended {
        output::note(&format!("mended damage in {}: check the disk", file.display()));
    }
    for loss in &report.losses.dropped {
        output::note(&format!("dropped this node's copy of the {}: {}", named(loss), loss.advice));
    }
    for loss in &report.losses.incomplete {
        let advice = &loss.advice;
        let extent = loss.extent.as_deref().unwrap_or_default();
        output::note(&format!("the {} {extent}: {advice}", named(loss)));
    }
    if !report.engine {
        output::note(
            "the storage engine's files are unreadable, so this node's copies of all data in the \
             store are lost, but for the blocks in its logs",
        );
    } else if report.journals > 0 {
        output::note(&format!(
            "a journal is corrupt, with {} readable writes after the damage: all that was written \
             since is lost, but for readable blocks, entries of spaces and revocations",
            report.later_writes
        ));
    }
    if !report.has_inventory {
        let file = inventory::FILE;
        output::note(&format!("{file} is missing or unreadable: a lost copy may not be named"));
    }
    Ok(())
}

fn show(common: &Common, report: &Report) -> anyhow::Result<()> {
    if common.output == Output::Json {
        return Ok(output::json(report)?);
    }
    let Some(damaged) = &report.damaged else {
        show_losses(report)?;
        output::note("nothing was changed; without --dry-run this is what a repair keeps");
        return Ok(());
    };
    output::note(&format!(
        "spaces fetch their lost and waiting entries from other members once the node runs; the \
         old files are kept in {}: delete them when you no longer need them",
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
        ) || matches!(
            cause.downcast_ref::<LogError>(),
            Some(LogError::Corrupt { .. } | LogError::Shortened { .. })
        ) || matches!(
            cause.downcast_ref::<StartError>(),
            Some(StartError::Log(LogError::Corrupt { .. } | LogError::Shortened { .. }))
        ) || matches!(
            cause.downcast_ref::<ReadError>(),
            Some(ReadError::Corrupt { .. } | ReadError::Engine { .. })
        )
    })
}
