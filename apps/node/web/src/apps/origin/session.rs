//! What a page is told on each connection. `Session` in apps/web/src/types.ts describes the fields.

use std::collections::{BTreeMap, BTreeSet};

use aether_crdt::{LastingLane, ProblemKind, Role, Space, Standing};
use aether_node_api::{
    apps::{AppGrant, AppResource, AppSource},
    problem::Problem,
    spaces::SpaceUser,
};
use aether_node_spaces::{spaces::routes::members::access_of, users::guest_user};
use data_encoding::HEXLOWER;
use futures::{StreamExt as _, stream};
use serde::Serialize;

use super::{
    receipts,
    visit::{Visit, Who},
};
use crate::apps::{WALLET, hints::title, registry::Record};

#[derive(Debug, Serialize)]
pub(super) struct Session {
    #[serde(flatten)]
    pub(super) terms: Terms,
    spaces: BTreeMap<String, SpaceView>,
    now: u64,
}

/// The part of a session that is known without asking a space.
#[derive(Debug, PartialEq, Serialize)]
pub(super) struct Terms {
    app: String,
    instance: String,
    run: String,
    version: Option<String>,
    release: Option<String>,
    pub(super) grants: Vec<AppGrant>,
    denied: Vec<String>,
    consent: Option<String>,
    wallet: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<SpaceUser>,
    lanes: String,
    visitor: Option<&'static str>,
    may_sign_up: bool,
    author_only: BTreeSet<String>,
    #[serde(skip)]
    pub(super) who: Who,
    /// The spaces whose members the user manages, as far as the node may.
    #[serde(skip)]
    managed: Vec<String>,
}

/// A space, as one user has it.
#[derive(Debug, Serialize)]
struct SpaceView {
    name: String,
    access: &'static str,
    role: Option<String>,
    may_invite: bool,
    may_invite_guests: bool,
    #[serde(skip)]
    node_role: Option<Role>,
    #[serde(skip)]
    space: Space,
}

impl Terms {
    fn read(visit: &Visit) -> Result<Self, Problem> {
        let own = visit.is_owner().then(|| visit.origins.host.own_user());
        visit.admit_any(|app, who| Self::of(visit, app, who, own))
    }

    fn of(visit: &Visit, app: &Record, who: Who, own: Option<SpaceUser>) -> Self {
        let host = &visit.origins.host;
        let caller = who.caller();
        let source = visit.source_in(app, &who);
        let files = source.files().map(str::to_owned);
        let is_draft = matches!(source, AppSource::Draft(_));
        let grants = visit.grants_in(app, &who);
        let ids = grants.iter().map(|grant| grant.id.clone()).filter(|_| !who.is_public());
        let consent = || format!("{}/apps#{}", host.urls.local(None, &visit.host), visit.app);
        let lanes = LastingLane::free_prefix(&host.node.secret_key().public(), caller.guest());
        Self {
            app: visit.app.clone(),
            instance: app.instance.clone(),
            run: visit.origins.run.clone(),
            version: files.clone().filter(|_| is_draft),
            release: files.filter(|_| !is_draft),
            managed: ids.filter(|id| app.is_managed_by(id, caller.guest())).collect(),
            grants,
            denied: app.denied.iter().map(ToString::to_string).collect(),
            consent: (visit.is_local() && !who.is_public()).then(consent),
            wallet: visit.url_of(WALLET),
            user: match caller.guest() {
                _ if who == Who::Anonymous => None,
                Some(guest) => Some(guest_user(host.node.id(), guest)),
                None => own,
            },
            lanes: HEXLOWER.encode(&lanes),
            visitor: match who {
                Who::Invited(_) => None,
                Who::SignedUp(_) => Some("signed_up"),
                Who::Anonymous => Some("anonymous"),
            },
            may_sign_up: who == Who::Anonymous
                && app.door.as_ref().is_some_and(|door| door.sign_up),
            author_only: app.author_only.clone(),
            who,
        }
    }

    fn space_grants(&self) -> impl Iterator<Item = &AppGrant> {
        self.grants.iter().filter(|grant| grant.kind == AppResource::Space)
    }
}

/// Returns the role with which the node reads a space. A keeper doesn't.
pub(super) fn role_in(standing: &Standing) -> Option<Role> {
    standing.role.filter(|_| standing.problems.iter().all(|one| one.kind != ProblemKind::Keeper))
}

fn name_of(space: &Space, grant: &AppGrant) -> String {
    if grant.name == grant.id { title(space) } else { grant.name.clone() }
}

impl Session {
    pub(super) async fn read(visit: &Visit) -> Result<Self, Problem> {
        visit.follow_hints().await;
        let terms = Terms::read(visit)?;
        let mut spaces = BTreeMap::new();
        for grant in terms.space_grants() {
            let Ok(space) = visit.origins.host.resources.spaces.get(&grant.id).await else {
                continue;
            };
            if visit.is_owner() {
                // A node that only reads has no edits to name.
                let _ = visit.origins.host.state_own_id(&space).await;
            }
            let node_role = space.standing().await.ok().as_ref().and_then(role_in);
            let is_managed = terms.managed.contains(&grant.id);
            let highest =
                visit.admit_any(|app, who| app.highest_role(grant, who.caller().guest()))?;
            let view = SpaceView {
                name: name_of(&space, grant),
                access: access_of(&space),
                role: node_role.map(|role| role.min(highest).to_string()),
                may_invite: is_managed && node_role >= Some(Role::Admin),
                may_invite_guests: is_managed && node_role.is_some() && visit.is_owner(),
                node_role,
                space,
            };
            spaces.insert(grant.id.clone(), view);
        }
        Ok(Self { terms, spaces, now: receipts::now() })
    }

    pub(super) fn space(&self, id: &str) -> Option<&Space> {
        self.spaces.get(id).map(|view| &view.space)
    }

    /// Whether a new session would have the same terms and spaces.
    pub(super) async fn is_current(&self, visit: &Visit) -> bool {
        for grant in self.terms.space_grants() {
            let spaces = &visit.origins.host.resources.spaces;
            let has_changed = match self.spaces.get(&grant.id) {
                Some(view) => view.name != name_of(&view.space, grant),
                None => spaces.get(&grant.id).await.is_ok(),
            };
            if has_changed {
                return false;
            }
        }
        Terms::read(visit).is_ok_and(|now| now == self.terms)
    }

    /// Waits until the node has another role in one of the spaces, or has closed it.
    pub(super) async fn role_changed(&self) {
        let changes: stream::FuturesUnordered<_> =
            self.spaces.values().map(SpaceView::role_changed).collect();
        changes.chain(stream::pending()).next().await;
    }
}

impl SpaceView {
    async fn role_changed(&self) {
        let Ok(mut standings) = self.space.watch_standing().await else { return };
        while standings.next().await.is_some_and(|now| role_in(&now) == self.node_role) {}
    }
}
