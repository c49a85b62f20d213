//! `aether upgrade check`: what this program would do to a data folder. It only reads a few small
//! files and takes no lock, so the node may be running. This feature has no HTTP routes.

pub mod cli;

use std::{fs, io, path::Path};

use aether_node_frame::{
    settings::Sources,
    terminal::{Common, Output, output},
};
use anyhow::{Context as _, bail, ensure};
use serde::Serialize;

use crate::maintenance::repair;

/// The only release that a node can go back to, by its version and by its commit.
const LAST_VERSION: &str = "0.1.2";
const LAST_COMMIT: &str = "d76f7a59";
/// The settings that keep the last release from starting.
const NEW_SETTINGS: &[&str] = &["access.open", "access.secret_file", "metrics.trust_network"];
/// What the last release can't take over, and what a check can't see in the folder.
const AVOID: &[&str] = &[
    "going back where others can reach the node: that release opens a private mesh to anybody, and \
     its API to every account of the machine; nodes that have closed their mesh take it for an \
     outsider",
    "pipelines with --encoding utf-16le or utf-16be, which that release can't read",
];

/// The latest versions in `store/FORMAT` and `blobs/FORMAT`. The last release has the same, and a
/// test fails when they change.
const STORE_FORMAT: u32 = 2;
const BLOBS_FORMAT: u32 = 1;

/// The result of a check of a folder that this program opens.
#[derive(Debug, Serialize)]
struct Report {
    /// The last release.
    release: &'static str,
    /// Whether that release opens all of the folder after this program has run on it.
    way_back: bool,
    /// Why there is no way back.
    obstacles: Vec<String>,
    /// What to do before going back.
    steps: Vec<String>,
    /// What to avoid for as long as the way back is to stay open.
    avoid: &'static [&'static str],
}

pub fn upgrade(common: &Common, command: &cli::Upgrade) -> anyhow::Result<()> {
    let cli::Upgrade::Check { to } = command;
    let settings = match common.system_config()? {
        Some(file) => Sources::load(common.sections, Some(&file), std::env::vars_os(), Vec::new()),
        None => common.settings(),
    }?;
    let report = check(&settings, to.as_deref())?;
    if common.output == Output::Json {
        return Ok(output::json(&report)?);
    }
    let mut lines = vec![
        ("upgrade", format!("this program opens {}", settings.node.data.display())),
        ("way back", format!("yes, to release {}", report.release)),
    ];
    lines.extend(report.steps.iter().map(|text| ("to go back", output::sanitize(text))));
    lines.extend(report.avoid.iter().map(|text| ("avoid", (*text).to_owned())));
    Ok(output::fields(lines)?)
}

fn check(settings: &Sources, to: Option<&str>) -> anyhow::Result<Report> {
    let data = &settings.node.data;
    ensure!(
        !repair::is_interrupted(data),
        "a repair was interrupted: run `aether repair` again to finish it"
    );
    if let Some(name) = to.filter(|name| ![LAST_VERSION, LAST_COMMIT].contains(name)) {
        bail!("can't go back to release {name:?}: going back reaches only {LAST_VERSION}");
    }
    check_formats(data)?;
    let steps = settings.given.iter().filter(|key| !last_release_knows(key));
    let steps = steps.map(|key| format!("remove the setting {key}, which that release refuses"));
    Ok(Report {
        release: LAST_COMMIT,
        way_back: true,
        obstacles: Vec::new(),
        steps: steps.collect(),
        avoid: AVOID,
    })
}

/// Whether the last release accepts a key of the settings.
pub fn last_release_knows(key: &str) -> bool {
    !NEW_SETTINGS.contains(&key)
}

/// Fails if this program doesn't open the folder's formats.
fn check_formats(data: &Path) -> anyhow::Result<()> {
    let store = format_of(data, "store")?.with_context(|| {
        format!("{} has no node's data: name the data folder with --data", data.display())
    })?;
    let blobs = format_of(data, "blobs")?.unwrap_or(BLOBS_FORMAT);
    ensure!(
        (1..=STORE_FORMAT).contains(&store) && blobs == BLOBS_FORMAT,
        "this program doesn't open {}, which has store format {store} and blob format {blobs}: use \
         the release that wrote it, or a later one",
        data.display()
    );
    Ok(())
}

/// Reads `PART/FORMAT`, which holds `aether PART VERSION`.
fn format_of(data: &Path, part: &str) -> anyhow::Result<Option<u32>> {
    let path = data.join(part).join("FORMAT");
    let bytes = match fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => read.with_context(|| {
            format!("can't read {} (run the command as the node's user)", path.display())
        })?,
    };
    let text = String::from_utf8_lossy(&bytes);
    let rest = text.strip_prefix(&format!("aether {part} "));
    match rest.and_then(|rest| rest.split_whitespace().next()?.parse().ok()) {
        Some(version) => Ok(Some(version)),
        None => bail!("{} is corrupt: see `aether repair --help`", path.display()),
    }
}
