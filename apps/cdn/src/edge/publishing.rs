//! Publishing a folder: the other edges fetch its files first, and only then it becomes the site.
//!
//! Only files that have changed are written and sent. Once enough edges hold the folder, slower
//! edges get ten more seconds. An edge that was shut down has left the site, and is not counted.

use std::{
    collections::BTreeMap,
    num::NonZeroUsize,
    path::PathBuf,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use aether_core::BlobId;
use aether_mesh::PeerId;
use futures::future::join_all;
use tokio::time::sleep;

use super::{Edge, EdgeError, PEER_TIMEOUT, Receipt, Source, copies::CopyState};
use crate::clock::instant;

/// The number of edges that must hold a folder by default, if the site has that many.
const COPIES: usize = 2;
/// How long publishing waits for further edges once enough hold the files, and for an edge to come
/// back while too few do.
const PATIENCE: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The only hidden name that belongs on the web (RFC 8615).
const WELL_KNOWN: &str = ".well-known";

/// How a folder is [published](Edge::publish_folder).
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct PublishOptions {
    /// Whether to publish all files and folders whose names begin with a dot. By default, only
    /// `.well-known` is.
    pub hidden: bool,
    /// The hidden files and folders to publish, by name or by their path in the folder.
    pub include: Vec<String>,
    /// How many of the site's own edges must hold the files, this one included. Default: 2, unless
    /// the site has no second edge with room for them.
    pub copies: Option<NonZeroUsize>,
    /// Whether to delete the previous version at once. By default its scripts, styles and media are
    /// still served, for pages that are open, and the site can [go back](Edge::roll_back) to it.
    pub drops_previous: bool,
    /// Whether a folder without files may replace what the site serves. By default it may not,
    /// since a failed build leaves such a folder.
    pub allows_empty: bool,
}

impl PublishOptions {
    /// Whether to publish a file or to look into a folder, given its path.
    fn admits(&self, path: &str) -> bool {
        let name = path.rsplit('/').next().unwrap_or(path);
        let is_named = |given: &String| {
            let given = given.trim_start_matches("./").trim_matches('/');
            given == name || given == path
        };
        !is_hidden(name) || self.hidden || self.include.iter().any(is_named)
    }
}

fn is_hidden(name: &str) -> bool {
    name.starts_with('.') && name != WELL_KNOWN
}

/// How far [publishing](Edge::publish_folder) has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PublishProgress {
    /// This many bytes of the folder have been read.
    Read(u64),
    /// The other edges are fetching the files.
    #[non_exhaustive]
    Copying {
        /// The number of edges that hold them, this one included.
        holders: usize,
        /// The number of edges that were asked to.
        edges: usize,
    },
}

/// A folder that has been [published](Edge::publish_folder).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Published {
    /// The folder's id, as in [`Source::Files`].
    pub id: String,
    /// The number of files.
    pub files: usize,
    /// The paths of the hidden files and folders that were left out, in ascending order.
    pub left_out: Vec<String>,
    /// The number of edges that hold all files, this one included.
    pub holders: usize,
    /// How many edges have switched to the folder.
    pub receipt: Receipt,
}

/// What an edge has answered when asked to hold a folder.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Answer {
    Copy(CopyState),
    Silent,
}

impl Answer {
    const HELD: Self = Self::Copy(CopyState::Held);
    const FETCHING: Self = Self::Copy(CopyState::Fetching);

    /// Whether waiting for this edge could help.
    const fn may_hold(self) -> bool {
        !matches!(self, Self::Copy(CopyState::TooLarge | CopyState::Unwritable))
    }

    const fn describe(self) -> &'static str {
        match self {
            Self::Copy(CopyState::Held) => "holds them",
            Self::Copy(CopyState::Fetching) => "is still fetching them",
            Self::Copy(CopyState::TooLarge) => "has no room in its quota for blobs",
            Self::Copy(CopyState::Unavailable) => "failed to fetch them",
            Self::Copy(CopyState::Unwritable) => "failed to write them to its disk",
            Self::Silent => "doesn't answer",
        }
    }
}

impl Edge {
    /// Makes a folder the site's content, without its hidden files. Returns when another edge has
    /// synced all files to its disk, so this edge may then stop for good. Until then, the site
    /// stays as it was. Edges that are slow or away fetch the files later. If no other edge has
    /// room, this one is the only [holder](Published::holders), and must go on running.
    ///
    /// # Errors
    /// Fails if the folder can't be read, it would empty the site, too few edges can hold it, or
    /// this node may not write to the space. The site is then unchanged.
    pub async fn publish_folder(
        &self,
        folder: impl Into<PathBuf>,
        options: PublishOptions,
        progress: impl Fn(PublishProgress) + Clone + Send + 'static,
    ) -> Result<Published, EdgeError> {
        self.check_may_write()?;
        let folder = folder.into();
        let PublishOptions { copies, drops_previous, allows_empty, .. } = options;
        let left_out = Arc::new(Mutex::new(Vec::new()));
        let noted = Arc::clone(&left_out);
        let admits = move |path: &str| {
            let is_admitted = options.admits(path);
            if !is_admitted {
                noted.lock().unwrap_or_else(PoisonError::into_inner).push(path.to_owned());
            }
            is_admitted
        };
        let on_read = progress.clone();
        let on_read = move |bytes| on_read(PublishProgress::Read(bytes));
        let added = self.inner.node.blobs().as_cache().add_folder(&folder, admits, on_read).await;
        let added = added.map_err(|source| EdgeError::Folder { path: folder.clone(), source })?;
        let mut left_out = left_out.lock().unwrap_or_else(PoisonError::into_inner).clone();
        left_out.sort();
        let id = added.id().to_string();
        let source = Source::Files(id.clone());
        let is_replacing = self.source().is_some_and(|served| served != source);
        if added.files() == 0 && !allows_empty && (is_replacing || !left_out.is_empty()) {
            return Err(EdgeError::NoFiles { path: folder, hidden: left_out.len() });
        }
        let holders = self.spread(added.id(), copies, progress).await?;
        let receipt = self.switch_source(source, !drops_previous).await?;
        Ok(Published { id, files: added.files(), left_out, holders, receipt })
    }

    /// Has all edges fetch a folder, and returns how many hold it.
    pub(super) async fn spread(
        &self,
        root: BlobId,
        copies: Option<NonZeroUsize>,
        progress: impl Fn(PublishProgress),
    ) -> Result<usize, EdgeError> {
        let mut last_needed = instant();
        loop {
            let answers = self.ask_to_hold(root).await;
            let holders = answers.values().filter(|answer| **answer == Answer::HELD).count();
            progress(PublishProgress::Copying { holders, edges: answers.len() });
            let own = self.of_own_edges(&answers);
            let count = |wanted| own.iter().filter(|(_, answer)| *answer == wanted).count();
            let able = own.iter().filter(|(_, answer)| answer.may_hold()).count();
            let needed = copies.map_or(able.clamp(1, COPIES), NonZeroUsize::get);
            let held = count(Answer::HELD);
            // An edge that has failed to fetch the files tries again.
            let uncertain = count(Answer::Silent) + count(Answer::Copy(CopyState::Unavailable));
            let is_late = last_needed.elapsed() > PATIENCE;
            if held >= needed {
                if is_late || answers.values().all(|answer| *answer != Answer::FETCHING) {
                    return Ok(holders);
                }
            } else if held + count(Answer::FETCHING) >= needed {
                last_needed = instant();
            } else if is_late || held + count(Answer::FETCHING) + uncertain < needed {
                let others = own.iter().filter(|(_, answer)| *answer != Answer::HELD);
                let reasons = others.map(|(peer, answer)| format!("{peer} {}", answer.describe()));
                return Err(EdgeError::TooFewCopies { held, needed, reasons: reasons.collect() });
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Leaves out partners, whose copies the site can't count on.
    fn of_own_edges(&self, answers: &BTreeMap<PeerId, Answer>) -> Vec<(PeerId, Answer)> {
        let state = self.state();
        let own = answers.iter().filter(|(peer, _)| state.is_trusted(peer));
        own.map(|(peer, answer)| (*peer, *answer)).collect()
    }

    /// Asks each edge that hasn't left to hold a folder, this one included.
    async fn ask_to_hold(&self, root: BlobId) -> BTreeMap<PeerId, Answer> {
        let ask = async |peer: PeerId| {
            let call = self.call(&peer, "hold", &root.to_string());
            let answer = call.deadline(PEER_TIMEOUT).idempotent().await;
            (peer, answer.map_or(Answer::Silent, Answer::Copy))
        };
        let me = self.inner.node.id();
        self.hold(me, root);
        let live = join_all(self.peers().into_iter().map(ask)).await;
        let own = (me, Answer::Copy(self.hold(me, root)));
        let state = self.state();
        let missed = state.roster.missed().filter(|peer| state.is_member(peer));
        missed.map(|peer| (peer, Answer::Silent)).chain(live).chain([own]).collect()
    }

    /// Returns the hidden files among those that the site serves, as far as this edge knows.
    pub async fn hidden_files(&self) -> Vec<String> {
        let Some(Source::Files(id)) = self.source() else { return Vec::new() };
        let Ok(root) = id.parse() else { return Vec::new() };
        let list = self.inner.node.blobs().collection(root).await.unwrap_or_default();
        let paths = list.iter().map(|(path, _)| path);
        paths.filter(|path| path.split('/').any(is_hidden)).map(str::to_owned).collect()
    }
}
