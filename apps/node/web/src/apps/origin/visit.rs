//! Who asks at an app's origin, and what they may do now.

use std::sync::Arc;

use aether_node_api::{
    apps::{AppGrant, AppSource},
    problem::Problem,
};
use aether_node_spaces::users::{Caller, guest_name};
use axum::{
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse as _, Response},
};

use super::{
    Audience, Origins,
    guard::{host, text},
};
use crate::apps::{forbidden, grants::Target, registry::Record, urls::Pattern};

/// How long a browser keeps an invite, in seconds: the most that browsers allow.
const COOKIE_AGE: u64 = 400 * 86_400;
/// The most links that a browser collects.
const MAX_TOKENS: usize = 64;

pub(super) struct Visit {
    pub(super) origins: Arc<Origins>,
    pub(super) app: String,
    way: Way,
    pub(super) host: String,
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

/// Cookies ignore ports, so each app's has its own name.
fn cookie_prefix(app: &str) -> String {
    format!("aether-invite-{app}=")
}

impl Visit {
    pub(super) fn new(origins: Arc<Origins>, app: String, way: Way, headers: &HeaderMap) -> Self {
        let prefix = cookie_prefix(&app);
        let bearer = text(headers, "authorization").and_then(|value| value.strip_prefix("Bearer "));
        let lines = headers.get_all(header::COOKIE).into_iter();
        let mut cookies = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        let cookie =
            cookies.find_map(|cookie| str::from_utf8(cookie).ok()?.trim().strip_prefix(&prefix));
        let bearer = bearer.map(str::to_owned);
        let cookie = cookie.unwrap_or_default().to_owned();
        Self { origins, app, way, host: host(headers).to_owned(), bearer, cookie }
    }

    /// Returns the guests whose valid tokens the request has. The caller acts as the first.
    fn guests(&self, app: &Record) -> impl Iterator<Item = String> {
        let tokens = self.bearer.as_ref().unwrap_or(&self.cookie).split('.').take(MAX_TOKENS);
        tokens.filter_map(|token| app.guest_with(token))
    }

    /// Whether it came through an API that takes everyone for the node's user.
    pub(super) fn is_owner(&self) -> bool {
        self.way == Way::Api && !self.origins.host.urls.needs_invite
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

    /// Reads the app if the caller may use it.
    pub(super) fn admit<T>(&self, read: impl FnOnce(&Record, Caller) -> T) -> Result<T, Problem> {
        self.origins.host.registry.read(|apps| {
            let app = apps.get(&self.app);
            if self.is_owner() {
                return Ok(read(app?, Caller::Page));
            }
            let invited =
                app.ok().and_then(|app| Some(read(app, Caller::Guest(self.guests(app).next()?))));
            invited.ok_or_else(|| {
                forbidden(
                    "no valid invite to this app: it is missing, expired or revoked; ask the \
                     node's owner for a new link",
                )
            })
        })
    }

    /// Gives the node's user the spaces that have come from their other devices.
    pub(super) async fn follow_hints(&self) {
        if self.is_owner() {
            self.origins.host.follow_hints(&self.app).await;
        }
    }

    pub(super) fn caller(&self) -> Result<Caller, Problem> {
        self.admit(|_, caller| caller)
    }

    pub(super) fn grants(&self) -> Result<Vec<AppGrant>, Problem> {
        self.admit(|app, caller| self.grants_in(app, &caller))
    }

    /// Returns what the caller may use, by any of their links.
    pub(super) fn grants_in(&self, app: &Record, caller: &Caller) -> Vec<AppGrant> {
        let mut all = app.grants_of(caller.guest());
        for grant in self.guests(app).skip(1).flat_map(|guest| app.grants_of(Some(&guest))) {
            match all.iter_mut().find(|known| Target::of(known) == Target::of(&grant)) {
                Some(known) => known.write |= grant.write,
                None => all.push(grant),
            }
        }
        all
    }

    /// Returns what the caller is served, and the versions that they may ask for, that one first.
    pub(super) fn source(&self) -> Result<(AppSource, Vec<String>), Problem> {
        self.admit(|app, _| {
            let source = app.source_for(self.is_local());
            let versions = match &source {
                AppSource::Files(_) => app.served_releases(),
                // A draft must not work only because a release has a file that it lacks.
                draft => draft.files().map(str::to_owned).into_iter().collect(),
            };
            (source, versions)
        })
    }

    /// Returns the browser's tokens with the new one. A link for another name replaces them all.
    fn collect_tokens(&self, app: &Record, caller: &Caller) -> String {
        let name = caller.guest().map(guest_name);
        let is_namesake =
            |token: &&str| app.guest_with(token).is_some_and(|of| Some(guest_name(&of)) == name);
        let earlier = self.cookie.split('.').take(MAX_TOKENS - 1);
        let mut tokens: Vec<_> = earlier.filter(is_namesake).collect();
        let new = self.bearer.as_deref().filter(|new| !tokens.contains(new));
        tokens.extend(new);
        tokens.join(".")
    }

    /// Gives the browser its invites as a cookie, which the app's scripts can't read.
    pub(super) fn set_cookie(&self) -> Result<Response, Problem> {
        let tokens = self.admit(|app, caller| self.collect_tokens(app, &caller))?;
        let url = self.public_url();
        let is_tls = url.as_deref().unwrap_or(self.origins.host.urls.scheme).starts_with("https");
        let cookie = format!(
            "{}{}; Path=/; Max-Age={COOKIE_AGE}; HttpOnly; SameSite=Lax{}",
            cookie_prefix(&self.app),
            tokens,
            if is_tls { "; Secure" } else { "" }
        );
        Ok((StatusCode::NO_CONTENT, [(header::SET_COOKIE, cookie)]).into_response())
    }
}
