//! What a page is told on each connection. `Session` in apps/web/src/types.ts describes the fields.

use std::collections::BTreeMap;

use aether_crdt::{LastingLane, ProblemKind, Role, Space, Standing};
use aether_node_api::{
    apps::{AppGrant, AppResource, AppSource},
    problem::Problem,
    spaces::SpaceUser,
};
use aether_node_spaces::{
    spaces::routes::members::access_of,
    users::{Caller, guest_user, own_user},
};
use data_encoding::HEXLOWER;
use futures::{StreamExt as _, stream};
use serde::Serialize;

use super::{spaces::title, visit::Visit};
use crate::apps::{WALLET, registry::Record};

#[derive(Debug, Serialize)]
pub(super) struct Session {
    #[serde(flatten)]
    pub(super) terms: Terms,
    spaces: BTreeMap<String, SpaceView>,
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
    user: SpaceUser,
    lanes: String,
    #[serde(skip)]
    pub(super) caller: Caller,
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
    fn of(visit: &Visit, app: &Record, caller: Caller) -> Self {
        let host = &visit.origins.host;
        let source = app.source_for(visit.is_local());
        let files = source.files().map(str::to_owned);
        let is_draft = matches!(source, AppSource::Draft(_));
        let grants = visit.grants_in(app, &caller);
        let ids = grants.iter().map(|grant| grant.id.clone());
        let consent = || format!("{}/apps#{}", host.urls.local(None, &visit.host), visit.app);
        let person = || host.resources.spaces.people().me().map(|me| (me.id, me.name));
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
            consent: visit.is_local().then(consent),
            wallet: visit.url_of(WALLET),
            user: match caller.guest() {
                Some(guest) => guest_user(host.node.id(), guest),
                None => own_user(host.node.id(), person()),
            },
            lanes: HEXLOWER.encode(&lanes),
            caller,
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

impl Session {
    pub(super) async fn read(visit: &Visit) -> Result<Self, Problem> {
        visit.follow_hints().await;
        let terms = visit.admit(|app, caller| Terms::of(visit, app, caller))?;
        let mut spaces = BTreeMap::new();
        for grant in terms.space_grants() {
            let Ok(space) = visit.origins.host.resources.spaces.get(&grant.id).await else {
                continue;
            };
            let node_role = space.standing().await.ok().as_ref().and_then(role_in);
            let is_managed = terms.managed.contains(&grant.id);
            let highest = visit.admit(|app, caller| app.highest_role(grant, caller.guest()))?;
            let view = SpaceView {
                name: if grant.name == grant.id { title(&space) } else { &grant.name }.to_owned(),
                access: access_of(&space),
                role: node_role.map(|role| role.min(highest).to_string()),
                may_invite: is_managed && node_role >= Some(Role::Admin),
                may_invite_guests: is_managed && node_role.is_some() && visit.is_owner(),
                node_role,
                space,
            };
            spaces.insert(grant.id.clone(), view);
        }
        Ok(Self { terms, spaces })
    }

    pub(super) fn space(&self, id: &str) -> Option<&Space> {
        self.spaces.get(id).map(|view| &view.space)
    }

    /// Whether a new session would have the same terms and spaces.
    pub(super) async fn is_current(&self, visit: &Visit) -> bool {
        for grant in self.terms.space_grants() {
            let spaces = &visit.origins.host.resources.spaces;
            if !self.spaces.contains_key(&grant.id) && spaces.get(&grant.id).await.is_ok() {
                return false;
            }
        }
        visit.admit(|app, caller| Terms::of(visit, app, caller)).is_ok_and(|now| now == self.terms)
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
