//! `aether cdn warm`.

use std::{
    collections::BTreeSet,
    io::{self, IsTerminal as _},
    path::Path,
};

use aether_node_api::sites::SiteWarmed;
use aether_node_frame::terminal::{Common, Connected, Output, output};
use indicatif::{ProgressBar, ProgressStyle};

use super::support::read_list;
use crate::sites::cli::SiteArgs;

/// The number of paths per prefetch request.
const WARM_BATCH: usize = 100;

pub(super) async fn run(
    common: &Common,
    place: &SiteArgs,
    mut paths: Vec<String>,
    from: Option<&Path>,
) -> anyhow::Result<()> {
    if let Some(from) = from {
        paths.extend(read_list(from)?);
    }
    if let Some(wrong) = paths.iter().find(|path| !path.starts_with('/')) {
        anyhow::bail!("invalid path {wrong:?}: expected a leading / and no host name");
    }
    let node = Connected::new(common, &place.remote)?;
    let bar = match io::stderr().is_terminal() {
        true => ProgressBar::new(paths.len() as u64),
        false => ProgressBar::hidden(),
    };
    const STYLE: &str = "fetching {wide_bar} {pos} of {len} pages, {eta} left";
    bar.set_style(ProgressStyle::with_template(STYLE).expect("the template is valid"));
    let mut edges = 0;
    let mut done = usize::MAX;
    let mut missing = BTreeSet::new();
    for some in paths.chunks(WARM_BATCH) {
        let warmed = node.explain(node.client.warm(place.host.as_deref(), some).await)?;
        (edges, done) = (warmed.edges.max(edges), warmed.done.min(done));
        missing.extend(warmed.missing);
        bar.inc(some.len() as u64);
    }
    bar.finish_and_clear();
    let missing: Vec<String> = missing.into_iter().collect();
    if common.output == Output::Json {
        return Ok(output::json(&SiteWarmed { edges, done: done.min(edges), missing })?);
    }
    let there = paths.len() - missing.len();
    output::line(&format!("{there} pages cached by {} of {edges} edges", done.min(edges)))?;
    for path in missing {
        output::note(&format!("could not cache {}", output::sanitize(&path)));
    }
    Ok(())
}
