//! The node's apps with their grants and invites, which `apps.json` in the data folder keeps.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use aether_mesh::{BlobId, PeerId};
use aether_node_api::{
    apps::{AppGrant, AppSource},
    problem::Problem,
};
use aether_node_frame::{feature::StoredAccess, terminal::output::quote};
use aether_store::files::{self, Readers};
use anyhow::{Context as _, ensure};
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex, watch};

use super::{
    WALLET,
    door::Door,
    grants::{MAX_GRANTS, Target},
    guests::{AppSpace, GroupLink, Invite},
    invalid,
    link::Series,
    random_id,
    ticket::Offer,
};

const VERSION: u32 = 1;
const MAX_NAME: usize = 40;
/// The number of releases whose files open pages can still load.
const MAX_RELEASES: usize = 8;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) publisher: PeerId,
    /// Drawn when the app is added, so that its pages notice a node that has started over.
    pub(super) instance: String,
    pub(super) source: AppSource,
    /// The ids of the files of its last releases, the current one first.
    #[serde(default)]
    pub(super) releases: Vec<String>,
    /// The release that is served while later ones wait for new grants.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) accepted: Option<Accepted>,
    /// The number of the latest release that has withdrawn those before it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) withdrawn_before: Option<u64>,
    /// What its link leads to.
    pub(super) series: Option<Series>,
    /// The [id](Series::id) that its latest ticket names, with or without the link.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) series_id: Option<String>,
    pub(super) project: Option<String>,
    pub(super) grants: Vec<AppGrant>,
    /// The latest grants that were taken back, so that the name of a space keeps its meaning.
    #[serde(default)]
    pub(super) revoked: Vec<AppGrant>,
    #[serde(default)]
    pub(super) denied: Vec<Target>,
    /// The spaces that its pages have created or joined, by id.
    #[serde(default)]
    pub(super) spaces: BTreeMap<String, AppSpace>,
    /// What its ticket brings.
    pub(super) offers: BTreeMap<Target, Offer>,
    /// By the name of the guest.
    pub(super) invites: BTreeMap<String, Invite>,
    /// The guests, by the hashes of their tokens.
    #[serde(skip)]
    pub(super) by_token: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) group_links: BTreeMap<String, GroupLink>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) door: Option<Door>,
    /// The maps in which guests change only what they wrote.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) author_only: BTreeSet<String>,
    /// What its pages have asked for, and whether to write. They ask on each connection.
    #[serde(skip)]
    pub(super) wants: BTreeMap<Target, bool>,
    /// The same of visitors, whose requests must not look like the app's own.
    #[serde(skip)]
    pub(super) visitor_wants: BTreeMap<Target, bool>,
}

/// A release whose requests the user has answered.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Accepted {
    files: String,
    offers: BTreeMap<Target, Offer>,
}

impl Record {
    /// Returns the release that is served, unless it still waits for an answer to a request.
    pub(super) fn accepted_release(&self) -> Option<Accepted> {
        let is_answered =
            |target| self.current_grant(target).is_some() || self.denied.contains(target);
        self.accepted.clone().or_else(|| {
            let files = self.releases.first().filter(|_| self.offers.keys().all(is_answered))?;
            Some(Accepted { files: files.clone(), offers: self.offers.clone() })
        })
    }

    /// Returns what the latest release needs and lacks, beyond what the served one asks for.
    pub(super) fn awaited_grants(&self) -> impl Iterator<Item = &Target> {
        let is_new = |target, offer: &Offer| {
            let accepted = self.accepted.as_ref();
            accepted.is_some_and(|old| old.offers.get(target).is_none_or(|old| old.id != offer.id))
        };
        let new = self.offers.iter().filter(move |(target, offer)| is_new(*target, offer));
        new.map(|(target, _)| target).filter(|target| self.current_grant(target).is_none())
    }

    /// Returns the releases whose files pages can load, the served one first.
    pub(super) fn served_releases(&self) -> Vec<String> {
        let Some(Accepted { files, .. }) = &self.accepted else { return self.releases.clone() };
        let older = self.releases.iter().skip_while(|other| *other != files).skip(1);
        [files].into_iter().chain(older).cloned().collect()
    }

    /// Returns the grant of a target, unless the app's ticket brings another thing of that name.
    pub(super) fn current_grant(&self, target: &Target) -> Option<&AppGrant> {
        let grant = self.grants.iter().find(|grant| Target::of(grant) == *target)?;
        self.offers.get(target).is_none_or(|offer| offer.id == grant.id).then_some(grant)
    }

    /// Returns what the developer is served, or else what visitors are: no draft of a released app.
    pub(super) fn source_for(&self, is_developer: bool) -> AppSource {
        let accepted = self.accepted.as_ref().map(|accepted| &accepted.files);
        let release = accepted.or_else(|| self.releases.first().filter(|_| !is_developer));
        release.cloned().map_or_else(|| self.source.clone(), AppSource::Files)
    }

    /// Makes some files the current release.
    pub(super) fn release(&mut self, files: String) {
        self.releases.retain(|other| *other != files);
        self.releases.insert(0, files);
        self.releases.truncate(MAX_RELEASES);
    }

    /// Stops serving all releases but the current one, unless this withdrawal is known already.
    pub(super) fn withdraw_before(&mut self, number: Option<u64>) {
        if number > self.withdrawn_before {
            self.withdrawn_before = number;
            self.releases.truncate(1);
            self.accepted = None;
        }
    }

    /// Updates what follows from the other fields.
    fn settle(&mut self) {
        if self.awaited_grants().next().is_none() {
            self.accepted = None;
        }
        self.narrow_door();
        self.index_tokens();
    }

    /// Releases the source, unless it is a draft.
    fn release_source(&mut self) {
        if let AppSource::Files(files) = &self.source {
            self.release(files.clone());
        }
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Apps {
    version: u32,
    pub(super) served: BTreeMap<String, Record>,
    /// The publishers of removed apps. Browsers still have what was stored at those origins.
    pub(super) removed: BTreeMap<String, PeerId>,
    /// The id that the node's user had in apps before they had a person: this node's, or that of
    /// their first device.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) first_id: Option<PeerId>,
}

impl Apps {
    pub(super) fn get(&self, name: &str) -> Result<&Record, Problem> {
        self.served.get(name).ok_or_else(|| missing(name))
    }

    pub(super) fn get_mut(&mut self, name: &str) -> Result<&mut Record, Problem> {
        self.served.get_mut(name).ok_or_else(|| missing(name))
    }

    /// Checks that a publisher may have a name: an origin never passes to another one.
    pub(super) fn check_free(&self, name: &str, publisher: PeerId) -> Result<(), Problem> {
        check_name(name).map_err(invalid)?;
        let served = self.served.get(name).map(|app| &app.publisher);
        match served.or_else(|| self.removed.get(name)) {
            Some(other) if *other != publisher => Err(Problem::conflict(format!(
                "the name {name:?} belongs to an app from {other}, whose data browsers may still \
                 have: choose another with --name"
            ))),
            _ => Ok(()),
        }
    }

    /// Adds an app, or replaces its source.
    pub(super) fn serve(
        &mut self,
        name: &str,
        publisher: PeerId,
        source: AppSource,
    ) -> Result<&mut Record, Problem> {
        self.check_free(name, publisher)?;
        let record = self.served.entry(name.to_owned()).or_insert(Record {
            publisher,
            instance: random_id()?,
            source: source.clone(),
            releases: Vec::new(),
            accepted: None,
            withdrawn_before: None,
            series: None,
            series_id: None,
            project: None,
            grants: Vec::new(),
            revoked: Vec::new(),
            denied: Vec::new(),
            spaces: BTreeMap::new(),
            offers: BTreeMap::new(),
            invites: BTreeMap::new(),
            by_token: BTreeMap::new(),
            group_links: BTreeMap::new(),
            door: None,
            author_only: BTreeSet::new(),
            wants: BTreeMap::new(),
            visitor_wants: BTreeMap::new(),
        });
        record.source = source;
        record.release_source();
        Ok(record)
    }
}

fn missing(name: &str) -> Problem {
    Problem::new(StatusCode::NOT_FOUND, format!("no app {name:?}: see `aether app list`"))
}

/// Checks that a name can be a label of a host.
pub(super) fn check_name(name: &str) -> Result<(), String> {
    let is_word = |word: &str| {
        !word.is_empty() && word.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9'))
    };
    if name.len() <= MAX_NAME && name.split('-').all(is_word) && name != WALLET {
        return Ok(());
    }
    Err(format!(
        "invalid app name {name:?}: expected up to {MAX_NAME} of a-z, 0-9 and single hyphens \
         between them, and not {WALLET:?}; choose one with --name"
    ))
}

/// Lists the guests and grants of the apps in a data folder.
pub fn stored_access(data: &Path) -> anyhow::Result<Vec<StoredAccess>> {
    let right = |write| if write { "writes" } else { "reads" };
    let mut all = Vec::new();
    for (app, record) in Registry::open(data, |_| None)?.read(|apps| apps.served.clone()) {
        let guests = record.invites.iter().filter(|(_, invite)| invite.is_valid());
        all.extend(guests.map(|(guest, invite)| StoredAccess {
            kind: "guest",
            what: format!("{guest} {} in the app {app}", right(invite.write)),
            revoke: format!("aether app uninvite {app} {}", quote(guest)),
        }));
        all.extend(record.valid_group_links().map(|(group, link)| StoredAccess {
            kind: "guest",
            what: format!(
                "anybody with the link {group} {} in the app {app}",
                right(link.invite.write)
            ),
            revoke: format!("aether app uninvite {app} {}", quote(group)),
        }));
        all.extend(record.door.as_ref().map(|_| StoredAccess {
            kind: "grant",
            what: format!(
                "by which anybody uses the app {app}; `aether app visitors {app}` lists who writes"
            ),
            revoke: format!("aether app door {app} --shut"),
        }));
        all.extend(record.grants.iter().map(|grant| {
            let target = Target::of(grant).to_string();
            StoredAccess {
                kind: "grant",
                what: format!("by which the app {app} {} {target}", right(grant.write)),
                revoke: format!("aether app revoke {app} {}", quote(&target)),
            }
        }));
    }
    Ok(all)
}

pub(super) struct Registry {
    apps: watch::Sender<Apps>,
    /// Locked by each change.
    file: Arc<Mutex<PathBuf>>,
}

impl Registry {
    /// `published` returns the files of an app's last ticket, for a file that lists no releases.
    pub(super) fn open(
        data: &Path,
        published: impl Fn(&str) -> Option<BlobId>,
    ) -> anyhow::Result<Self> {
        let path = data.join("apps.json");
        let unreadable = || {
            let path = path.display();
            format!("can't read {path}; restore it, or delete it and add the apps again")
        };
        let mut apps = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Apps { version: VERSION, ..Apps::default() }
            }
            read => {
                serde_json::from_slice(&read.with_context(unreadable)?).with_context(unreadable)?
            }
        };
        ensure!(apps.version == VERSION, "{} is of a later release: upgrade", path.display());
        for (name, app) in &mut apps.served {
            if app.releases.is_empty() {
                app.releases.extend(published(name).map(|files| files.to_string()));
            }
            app.release_source();
            app.index_tokens();
        }
        Ok(Self { apps: watch::Sender::new(apps), file: Arc::new(Mutex::new(path)) })
    }

    pub(super) fn read<T>(&self, read: impl FnOnce(&Apps) -> T) -> T {
        read(&self.apps.borrow())
    }

    pub(super) fn get(&self, name: &str) -> Result<Record, Problem> {
        self.read(|apps| apps.get(name).cloned())
    }

    pub(super) fn changes(&self) -> watch::Receiver<Apps> {
        self.apps.subscribe()
    }

    /// Has open pages check whether they may still use what they do.
    pub(super) fn announce(&self) {
        self.apps.send_modify(|_| {});
    }

    /// Makes a change, which takes effect once it is synced. No other change runs meanwhile.
    pub(super) async fn change<T>(
        &self,
        change: impl FnOnce(&mut Apps) -> Result<T, Problem>,
    ) -> Result<T, Problem> {
        let path = Arc::clone(&self.file).lock_owned().await;
        let mut apps = self.read(Apps::clone);
        let result = change(&mut apps)?;
        apps.served.values_mut().for_each(Record::settle);
        let current = self.apps.clone();
        // The thread goes on if the client leaves, so the file and the memory stay equal.
        let saved = aether_task::spawn_blocking(move || {
            let bytes = serde_json::to_vec_pretty(&apps).expect("all keys are text");
            files::replace(&path, &bytes, Readers::Owner).map_err(|error| {
                let detail = format!("failed to write {}: {error}", path.display());
                Problem::new(StatusCode::INSUFFICIENT_STORAGE, detail)
            })?;
            current.send_replace(apps);
            Ok(())
        });
        saved.await.map_err(Problem::busy)?.map(|()| result)
    }

    /// Notes what a page asks for. Beyond the limit, it replaces what other pages have asked for.
    pub(super) async fn want(&self, name: &str, wants: BTreeMap<Target, bool>, is_owner: bool) {
        let add = |app: &mut Record| {
            let known = if is_owner { &mut app.wants } else { &mut app.visitor_wants };
            if known.len() + wants.len() > MAX_GRANTS {
                known.clear();
            }
            known.extend(wants.into_iter().take(MAX_GRANTS));
        };
        self.note(name, add).await;
    }

    /// Changes what is neither stored nor a part of sessions.
    pub(super) async fn note(&self, name: &str, change: impl FnOnce(&mut Record)) {
        let _file = self.file.lock().await;
        self.apps.send_if_modified(|apps| {
            if let Ok(app) = apps.get_mut(name) {
                change(app);
            }
            false
        });
    }
}
