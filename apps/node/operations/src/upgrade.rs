//! `aether upgrade check`: what this program would do to a data folder. It only reads a few small
//! files and takes no lock, so the node may be running. This feature has no HTTP routes.

pub mod cli;
pub mod releases;

use std::{fs, io, path::Path};

use aether_node_chains::groups::marks::{self, KEPT_SPACES, NEW_RULES, NEWER_RULES, RECOVERED};
use aether_node_frame::{
    settings::Sources,
    terminal::{Common, Output, output},
};
use anyhow::{Context as _, bail, ensure};
use serde::Serialize;

use self::releases::{CURRENT, Formats, RELEASES, Release};
use crate::maintenance::{inventory, repair};

/// The result of a check of a folder that this program opens.
#[derive(Debug, Serialize)]
struct Report {
    /// The release that was asked for, or else the last one that has the folder's formats.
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
    let answer = if report.way_back { "yes" } else { "no" };
    let mut lines = vec![
        ("upgrade", format!("this program opens {}", settings.node.data.display())),
        ("way back", format!("{answer}, to release {}", report.release)),
    ];
    lines.extend(report.obstacles.iter().map(|text| ("because", output::sanitize(text))));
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
    let last = release_of(data)?;
    let release = to.map_or(Ok(last), release_named)?;
    if release.formats != CURRENT {
        let why = "the first start changes the folder's format, which that release refuses: to be \
                   able to go back, copy the folder while the node is stopped";
        return Ok(Report::closed(release, vec![why.to_owned()]));
    }
    let stored = inventory::read(data).unwrap_or_default();
    let unknown = stored.iter().filter(|one| release.lacks_kinds.contains(&one.kind.as_str()));
    let mut obstacles: Vec<_> = unknown
        .map(|one| format!("that release can't run the {} {}", one.kind, one.name))
        .collect();
    let kept = marks::list(data, KEPT_SPACES)
        .with_context(|| format!("can't read the marks of spaces in {}", data.display()))?;
    let is_too_new = |id: &String| !release.has_newer_rules && kept.contains(id);
    for one in stored.iter().filter(|one| one.id.as_ref().is_some_and(is_too_new)) {
        let why =
            "has checkpoints or kept writes of a removed member, and that release can't open it";
        obstacles.push(format!("the {} {} {why}", one.kind, one.name));
    }
    for (is_known, mark, why) in [
        (
            release.follows_recoveries,
            RECOVERED,
            "was recovered, and that release can't continue it",
        ),
        (release.has_new_rules, NEW_RULES, "has newer rules than that release"),
        // For the oldest releases, the line above has named the group.
        (
            release.has_newer_rules || !release.has_new_rules,
            NEWER_RULES,
            "has newer rules than that release",
        ),
    ] {
        if !is_known {
            let groups = marks::list(data, mark)
                .with_context(|| format!("can't read the marks of groups in {}", data.display()))?;
            obstacles.extend(groups.iter().map(|title| format!("the {title} {why}")));
        }
    }
    if !obstacles.is_empty() {
        return Ok(Report::closed(release, obstacles));
    }
    let steps = settings.given.iter().filter(|key| !release.knows(key));
    let steps = steps.map(|key| format!("remove the setting {key}, which that release refuses"));
    Ok(Report {
        release: release.name,
        way_back: true,
        obstacles,
        steps: steps.collect(),
        avoid: release.avoid,
    })
}

impl Report {
    const fn closed(release: &Release, obstacles: Vec<String>) -> Self {
        Self { release: release.name, way_back: false, obstacles, steps: Vec::new(), avoid: &[] }
    }
}

fn release_named(name: &str) -> anyhow::Result<&'static Release> {
    RELEASES.iter().find(|release| release.name == name).with_context(|| {
        let names: Vec<_> = RELEASES.iter().map(|release| release.name).collect();
        format!("unknown release {name:?}: pass one of {}", names.join(", "))
    })
}

/// Finds the release by the folder's formats. Fails if this program doesn't open them.
fn release_of(data: &Path) -> anyhow::Result<&'static Release> {
    let store = format_of(data, "store")?.with_context(|| {
        format!("{} has no node's data: name the data folder with --data", data.display())
    })?;
    let found = Formats { store, blobs: format_of(data, "blobs")?.unwrap_or(CURRENT.blobs) };
    RELEASES.iter().rfind(|release| release.formats == found).with_context(|| {
        format!(
            "this program doesn't open {}, which has {found}, while this program has {CURRENT}: \
             use the release that wrote it, or a later one",
            data.display()
        )
    })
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
