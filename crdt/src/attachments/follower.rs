//! The task that makes a space's stored files follow its names.
//!
//! It has no timer unless a file is missing, is in the trash or couldn't be deleted.

use std::{sync::Mutex, time::Duration};

use aether_core::backoff::Backoff;
use aether_mesh::{Clock, PeerId, blobs::Circle as _};
use futures::{StreamExt as _, stream};
use tokio::time::{sleep, timeout};

use super::{
    disk::lock,
    error::{AttachmentError, Result},
    files::Files,
    proto::{Holding, MAX_ASKED, Request},
    record::{self, Attachment, List},
};

/// Bounds on the pause after reading all names, which lasts twenty times as long as the reading.
const MIN_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_secs(10);
/// Bounds on the delay before a retry, which doubles.
const FIRST_RETRY: Duration = Duration::from_secs(1);
const MAX_RETRY: Duration = Duration::from_secs(300);
/// The delay from which files that no peer has are worth a warning.
const WARN_FROM: Duration = Duration::from_secs(30);
/// How often files in the trash are checked for expiry.
const TRASH_INTERVAL: Duration = Duration::from_secs(3600);
/// Maximum concurrent downloads of one space.
const MAX_DOWNLOADS: usize = 4;

pub(super) async fn run(files: Files) {
    tokio::select! {
        _ = keep_sweeping(&files) => {}
        () = keep_fetching(&files) => {}
        _ = keep_mirroring(&files), if files.space().genesis.is_private() => {}
    }
    files.service.forget(files.id());
}

fn warn(files: &Files, slot: &Mutex<Option<String>>, warning: Option<String>) {
    let mut slot = lock(slot);
    if let (None, Some(warning), false) = (&*slot, &warning, files.space().storage.is_left()) {
        tracing::warn!(space = %files.id(), "{warning}");
    }
    *slot = warning;
}

/// Sweeps after each change, and wakes the fetching, until the space is closed.
async fn keep_sweeping(files: &Files) -> Result<()> {
    let mut events = files.space().events.subscribe();
    let mut wanted = None;
    loop {
        let permit = files.service.scans.acquire().await;
        let timed = files.blocking(|files| {
            let clock = Clock::start();
            let start = clock.now();
            Ok((files.sweep(), clock.now().since(start)))
        });
        let (swept, took) = timed.await?;
        drop(permit);
        let warning = swept.as_ref().err().map(AttachmentError::describe);
        warn(files, &files.followed.sweep_warning, warning);
        if let Ok(swept) = &swept
            && std::mem::replace(&mut wanted, swept.wanted) != swept.wanted
        {
            files.followed.fetch.notify_one();
        }
        let has_trash = swept.as_ref().is_ok_and(|swept| swept.has_trash);
        let is_done = swept.is_ok_and(|swept| swept.is_done);
        sleep((took * 20).clamp(MIN_PAUSE, MAX_PAUSE)).await;
        tokio::select! {
            changed = files.changed(&mut events) => changed?,
            () = files.followed.sweep.notified() => {}
            () = sleep(FIRST_RETRY), if !is_done => {}
            () = sleep(TRASH_INTERVAL), if has_trash => {}
        }
    }
}

/// Mends the list for keepers a while after each change, until the space is closed.
#[expect(clippy::disallowed_methods, reason = "writers shouldn't all mend it at once")]
async fn keep_mirroring(files: &Files) -> Result<()> {
    let mut events = files.space().events.subscribe();
    loop {
        sleep(MAX_PAUSE.mul_f64(0.5 + rand::random::<f64>())).await;
        if files.members().may_write().await {
            let permit = files.service.scans.acquire().await;
            // The sweep meets the same errors, and reports them.
            let edits = files.blocking(Files::mirror_edits).await.unwrap_or_default();
            drop(permit);
            files.members().edit(edits).await;
        }
        files.changed(&mut events).await?;
    }
}

async fn keep_fetching(files: &Files) {
    loop {
        files.followed.fetch.notified().await;
        // Boxed, so that an idle space holds no memory for it.
        Box::pin(fetch_all(files)).await;
    }
}

/// Returns once no file is wanted.
async fn fetch_all(files: &Files) {
    let mut backoff = Backoff::new(FIRST_RETRY, MAX_RETRY);
    let mut partners = 2;
    loop {
        let delay = backoff.next_delay();
        let peers = files.members().peers().await;
        let freed = files.disk().ledger().freed();
        let mut failures = Failures::default();
        let read = fetch_once(files, &mut failures).await;
        failures.note(read);
        warn(files, &files.followed.fetch_warning, failures.warning(delay >= WARN_FROM));
        // A file may have lost its name while it was fetched.
        files.followed.sweep.notify_one();
        sleep(MIN_PAUSE).await;
        if failures.count == 0 {
            return;
        }
        if !failures.is_local() {
            files.members().seek_more(&mut partners).await;
        }
        let interval = (delay / 8).clamp(FIRST_RETRY / 2, MAX_PAUSE);
        let freed = failures.is_local().then_some(freed);
        if timeout(delay, news(files, peers, freed, interval)).await.is_ok() {
            backoff.reset();
        }
    }
}

/// Waits for a reason to try again: other names, an offer, a new peer or more room. Sends nothing.
async fn news(files: &Files, mut peers: Vec<PeerId>, freed: Option<u64>, interval: Duration) {
    let has_more_room = || freed.is_some_and(|freed| files.disk().ledger().freed() > freed);
    while timeout(interval, files.followed.fetch.notified()).await.is_err() {
        let now = files.members().peers().await;
        if now.iter().any(|peer| !peers.contains(peer)) || has_more_room() {
            return;
        }
        peers = now;
    }
}

/// The files that one pass didn't get.
#[derive(Default)]
struct Failures {
    count: u64,
    /// Whether the node had one of them, and has lost it.
    has_lost: bool,
    /// One of the errors; one of this node's own, if there is any.
    error: Option<AttachmentError>,
}

impl Failures {
    const fn is_local(&self) -> bool {
        !matches!(self.error, None | Some(AttachmentError::Unavailable(_)))
    }

    fn note(&mut self, outcome: Result<()>) {
        let Err(error) = outcome else { return };
        self.count += 1;
        if !self.is_local() {
            self.error = Some(error);
        }
    }

    fn warning(&self, is_late: bool) -> Option<String> {
        let error =
            self.error.as_ref().filter(|_| is_late || self.has_lost || self.is_local())?.describe();
        Some(format!("this node lacks {} of the space's attachments: {error}", self.count))
    }
}

async fn fetch_once(files: &Files, failures: &mut Failures) -> Result<()> {
    for list in List::to_hold(&files.space().storage)? {
        fetch_list(files, *list, failures).await?;
    }
    Ok(())
}

/// Tries each wanted file once, a page of names at a time.
async fn fetch_list(files: &Files, list: List, failures: &mut Failures) -> Result<()> {
    let mut from = String::new();
    loop {
        let permit = files.service.scans.acquire().await;
        let page = files.blocking(move |files| wanted_from(files, list, &from)).await?;
        drop(permit);
        let Some(last) = page.last() else { return Ok(()) };
        from = format!("{}\0", last.name);
        for some in page.chunks(MAX_ASKED) {
            let found = stream::iter(locate(files, some, failures).await);
            let downloads = found.map(|(file, holder)| download(files, file, holder));
            let mut downloads = downloads.buffer_unordered(MAX_DOWNLOADS);
            while let Some(outcome) = downloads.next().await {
                failures.note(outcome);
            }
        }
    }
}

fn wanted_from(files: &Files, list: List, from: &str) -> Result<Vec<Attachment>> {
    let mut page = Vec::new();
    for named in record::scan(list, &files.space().storage, &files.space().feeds, from) {
        page.extend(named?.into_iter().filter(|file| files.wants(file)));
        if page.len() >= MAX_ASKED {
            break;
        }
    }
    Ok(page)
}

/// Returns the files that fit and can be had, smallest first, each with a holder unless it is here.
async fn locate(
    files: &Files,
    wanted: &[Attachment],
    failures: &mut Failures,
) -> Vec<(Attachment, Option<PeerId>)> {
    let mut found = Vec::new();
    let mut sought = Vec::new();
    for file in wanted {
        let needed = files.disk().ledger().needed(files.id(), file.id, file.stored_size());
        let room = files.disk().ledger().check_room(files.id(), needed);
        match room {
            Err(full) => failures.note(Err(AttachmentError::full(full))),
            Ok(()) if files.holding(file) == Holding::Missing => sought.push(file),
            Ok(()) => found.push((file.clone(), None)),
        }
    }
    let ask =
        Request::Ask(files.id(), sought.iter().map(|file| (file.id, file.stored_size())).collect());
    let _permit = files.service.searches.acquire().await;
    let holders = files.holders(&ask, Holding::Cached, 1).await;
    for (file, mut holders) in sought.into_iter().zip(holders) {
        match holders.pop() {
            None => {
                failures.has_lost |= files.is_kept(file);
                failures.note(Err(file.unavailable()));
            }
            holder => found.push((file.clone(), holder)),
        }
    }
    found.sort_by_key(|(file, _)| file.size);
    found
}

/// Fetches and keeps a file, unless it loses its name first.
async fn download(files: &Files, file: Attachment, holder: Option<PeerId>) -> Result<()> {
    let _permit = files.service.downloads.acquire().await;
    let unnamed = async {
        while record::get(file.list, files.space(), &file.name)?.contains(&file) {
            sleep(FIRST_RETRY).await;
        }
        // It may have another name now.
        files.followed.fetch.notify_one();
        Ok(())
    };
    tokio::select! {
        biased;
        unnamed = unnamed => unnamed,
        kept = files.keep(&file, holder) => kept,
    }
}
