//! Who asks at an app's origin, and what they may do now.

use std::{net::IpAddr, sync::Arc};

use aether_node_api::{
    apps::{AppGrant, AppResource, AppSource},
    problem::Problem,
};
use aether_node_frame::server::Trust;
use aether_node_spaces::users::{Caller, guest_name};
use axum::{extract::Request, http::header};

use super::{
    Audience, Origins,
    guard::{host, text},
    limits::{Client, address_of},
};
use crate::apps::{forbidden, grants::Target, registry::Record, urls::Pattern};

/// The most links that a browser collects.
const MAX_TOKENS: usize = 64;

#[derive(Clone)]
pub(super) struct Visit {
    pub(super) origins: Arc<Origins>,
    pub(super) app: String,
    way: Way,
    trust: Trust,
    pub(super) host: String,
    address: IpAddr,
    bearer: Option<String>,
    /// The tokens of the links that the browser has opened under one name, separated by dots.
    cookie: String,
}

/// How a request has come.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Way {
    /// At `NAME.localhost` and the API's port.
    Api,
    /// Through the app's listener for visitors.
    Listener,
    /// As a visitor's, at one of these origins.
    Pattern(Pattern),
}

/// Who asks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Who {
    /// The node's own user, or a guest.
    Invited(Caller),
    /// The visitor with this key, who came by the public door.
    SignedUp(String),
    Anonymous,
}

impl Who {
    pub(super) const fn is_public(&self) -> bool {
        !matches!(self, Self::Invited(_))
    }

    /// Returns the caller for the API's routes. An anonymous one writes nothing, and is a guest
    /// only so that it is never taken for the node's user.
    pub(super) fn caller(&self) -> Caller {
        match self {
            Self::Invited(caller) => caller.clone(),
            Self::SignedUp(key) => Caller::Guest(key.clone()),
            Self::Anonymous => Caller::Guest("anonymous".to_owned()),
        }
    }
}

pub(super) fn no_invite() -> Problem {
    forbidden(
        "no valid invite to this app: it is missing, expired or revoked; ask the node's owner for \
         a new link",
    )
}

/// Cookies ignore ports, so each app's has its own name.
fn cookie_prefix(app: &str) -> String {
    format!("aether-invite-{app}=")
}

fn guests_with(app: &Record, tokens: &str) -> impl Iterator<Item = String> {
    tokens.split('.').take(MAX_TOKENS).filter_map(|token| app.guest_with(token))
}

impl Visit {
    pub(super) fn new(origins: Arc<Origins>, app: String, way: Way, request: &Request) -> Self {
        let headers = request.headers();
        let prefix = cookie_prefix(&app);
        let bearer = text(headers, "authorization").and_then(|value| value.strip_prefix("Bearer "));
        let lines = headers.get_all(header::COOKIE).into_iter();
        let mut cookies = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        let cookie =
            cookies.find_map(|cookie| str::from_utf8(cookie).ok()?.trim().strip_prefix(&prefix));
        let bearer = bearer.map(str::to_owned);
        let cookie = cookie.unwrap_or_default().to_owned();
        let address = address_of(request);
        let trust = Trust::of(request);
        Self { origins, app, way, trust, host: host(headers).to_owned(), address, bearer, cookie }
    }

    pub(super) fn cookie_prefix(&self) -> String {
        cookie_prefix(&self.app)
    }

    pub(super) fn bearer(&self) -> Option<&str> {
        self.bearer.as_deref()
    }

    pub(super) fn tokens(&self) -> &str {
        self.bearer().unwrap_or(&self.cookie)
    }

    /// Returns the guests whose valid tokens the request has. The caller acts as the first.
    pub(super) fn guests(&self, app: &Record) -> impl Iterator<Item = String> {
        guests_with(app, self.tokens())
    }

    pub(super) fn guests_in_cookie(&self, app: &Record) -> impl Iterator<Item = String> {
        guests_with(app, &self.cookie)
    }

    /// Whether it came to the API's port, which takes its sender for the node's user.
    pub(super) fn is_owner(&self) -> bool {
        self.way == Way::Api && self.trust.is_full()
    }

    pub(super) fn audience(&self) -> &Audience {
        if self.is_owner() { &self.origins.owner } else { &self.origins.visitors }
    }

    /// Whether it came on the way that the app's developer takes.
    pub(super) fn is_local(&self) -> bool {
        self.way == Way::Api
    }

    /// Returns the origin at which the caller reaches an app, or the wallet.
    pub(super) fn url_of(&self, app: &str) -> Option<String> {
        let urls = &self.origins.host.urls;
        match &self.way {
            Way::Api => Some(urls.local(Some(app), &self.host)),
            Way::Listener => urls.public.get(app).cloned(),
            Way::Pattern(pattern) => Some(pattern.origin_of(app)),
        }
    }

    pub(super) fn public_url(&self) -> Option<String> {
        self.url_of(&self.app).filter(|_| !self.is_local())
    }

    /// Reads the app if the caller may use it, also by its public door.
    pub(super) fn admit_any<T>(&self, read: impl FnOnce(&Record, Who) -> T) -> Result<T, Problem> {
        self.origins.host.registry.read(|apps| {
            // Strangers don't learn which apps there are.
            let hide = |missing| if self.is_owner() { missing } else { no_invite() };
            let app = apps.get(&self.app).map_err(hide)?;
            Ok(read(app, self.who_in(app)?))
        })
    }

    fn who_in(&self, app: &Record) -> Result<Who, Problem> {
        if self.is_owner() {
            return Ok(Who::Invited(Caller::Page));
        } else if let Some(guest) = self.guests(app).next() {
            return Ok(Who::Invited(Caller::Guest(guest)));
        } else if app.door.is_none() {
            return Err(no_invite());
        }
        let visitor = self.origins.host.visitors.with_token(&app.instance, self.tokens())?;
        Ok(visitor.map_or(Who::Anonymous, Who::SignedUp))
    }

    /// Reads the app if the caller is its user or has an invite.
    pub(super) fn admit<T>(&self, read: impl FnOnce(&Record, Caller) -> T) -> Result<T, Problem> {
        self.admit_any(|app, who| match who {
            Who::Invited(caller) => Ok(read(app, caller)),
            _ => Err(forbidden("this is only for invited guests: ask the node's owner for a link")),
        })?
    }

    pub(super) fn who(&self) -> Result<Who, Problem> {
        self.admit_any(|_, who| who)
    }

    /// Returns the limits of a caller who came by the public door.
    pub(super) fn limits(&self, who: &Who) -> Option<Arc<Client>> {
        let client = match who {
            Who::Invited(_) => return None,
            Who::SignedUp(key) => format!("{} visitor {key}", self.app),
            Who::Anonymous => format!("{} address {}", self.app, self.address),
        };
        let rate = self.origins.host.registry.read(|apps| {
            apps.get(&self.app).ok().and_then(|app| app.door.as_ref()).map_or(0, |door| door.rate)
        });
        Some(self.origins.limits.of(client, rate))
    }

    /// Returns the outside servers that the caller's pages may use.
    pub(super) fn outside_origins(&self) -> Vec<String> {
        let granted = self.admit_any(|app, _| {
            let origins = app.grants.iter().filter(|grant| grant.kind == AppResource::Origin);
            origins.map(|grant| grant.name.clone()).collect()
        });
        granted.unwrap_or_default()
    }

    /// Gives the node's user the spaces and the id that have come from their other devices.
    pub(super) async fn follow_hints(&self) {
        if self.is_owner() {
            let host = &self.origins.host;
            host.follow_hints(&self.app).await;
            host.learn_own_id(&host.resources.spaces.list().await.unwrap_or_default()).await;
        }
    }

    pub(super) fn caller(&self) -> Result<Caller, Problem> {
        self.admit(|_, caller| caller)
    }

    pub(super) fn grants(&self) -> Result<Vec<AppGrant>, Problem> {
        self.admit_any(|app, who| self.grants_in(app, &who))
    }

    /// Returns what the caller may use, by any of their links.
    pub(super) fn grants_in(&self, app: &Record, who: &Who) -> Vec<AppGrant> {
        let Who::Invited(caller) = who else { return app.public_grants(*who != Who::Anonymous) };
        let mut all = app.grants_of(caller.guest());
        for grant in self.guests(app).skip(1).flat_map(|guest| app.grants_of(Some(&guest))) {
            match all.iter_mut().find(|known| Target::of(known) == Target::of(&grant)) {
                Some(known) => known.write |= grant.write,
                None => all.push(grant),
            }
        }
        all
    }

    /// The public gets no draft of a released app, also at the API's port.
    pub(super) fn source_in(&self, app: &Record, who: &Who) -> AppSource {
        app.source_for(self.is_local() && !who.is_public())
    }

    /// Returns what the caller is served, and the versions that they may ask for, that one first.
    pub(super) fn source(&self) -> Result<(AppSource, Vec<String>), Problem> {
        self.admit_any(|app, who| {
            let source = self.source_in(app, &who);
            let versions = match &source {
                AppSource::Files(_) => app.served_releases(),
                // A draft must not work only because a release has a file that it lacks.
                draft => draft.files().map(str::to_owned).into_iter().collect(),
            };
            (source, versions)
        })
    }

    /// Returns the browser's tokens with the new one. A link for another name replaces them all.
    pub(super) fn collect_tokens(&self, app: &Record, caller: &Caller) -> String {
        let name = caller.guest().map(guest_name);
        let is_namesake =
            |token: &&str| app.guest_with(token).is_some_and(|of| Some(guest_name(&of)) == name);
        let earlier = self.cookie.split('.').take(MAX_TOKENS - 1);
        let mut tokens: Vec<_> = earlier.filter(is_namesake).collect();
        let new = self.bearer.as_deref().filter(|new| !tokens.contains(new));
        tokens.extend(new);
        tokens.join(".")
    }
}
