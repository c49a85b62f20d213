//! Who asks at an app's origin, and what they may do now.

use std::sync::Arc;

use aether_node_api::{
    apps::{AppGrant, AppSource},
    problem::Problem,
};
use axum::{
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse as _, Response},
};
use serde::Serialize;

use super::{
    Audience, Origins,
    guard::{host, text},
};
use crate::apps::{WALLET, forbidden, registry::Record};

/// How long a browser keeps an invite, in seconds: the most that browsers allow.
const COOKIE_AGE: u64 = 400 * 86_400;

pub(super) struct Visit {
    pub(super) origins: Arc<Origins>,
    pub(super) app: String,
    /// Whether it came through a listener for visitors.
    is_public: bool,
    host: String,
    token: String,
}

/// `Session` in apps/web/src/types.ts describes the fields.
#[derive(Debug, PartialEq, Serialize)]
pub(super) struct Session {
    app: String,
    instance: String,
    run: String,
    version: Option<String>,
    pub(super) grants: Vec<AppGrant>,
    consent: Option<String>,
    wallet: Option<String>,
}

/// Cookies ignore ports, so each app's has its own name.
fn cookie_prefix(app: &str) -> String {
    format!("aether-invite-{app}=")
}

impl Visit {
    pub(super) fn new(
        origins: Arc<Origins>,
        app: String,
        is_public: bool,
        headers: &HeaderMap,
    ) -> Self {
        let prefix = cookie_prefix(&app);
        let bearer = text(headers, "authorization").and_then(|value| value.strip_prefix("Bearer "));
        let lines = headers.get_all(header::COOKIE).into_iter();
        let mut cookies = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        let cookie =
            cookies.find_map(|cookie| str::from_utf8(cookie).ok()?.trim().strip_prefix(&prefix));
        let token = bearer.or(cookie).unwrap_or_default().to_owned();
        Self { origins, app, is_public, host: host(headers).to_owned(), token }
    }

    /// Whether it came through an API that takes everyone for the node's user.
    pub(super) fn is_owner(&self) -> bool {
        !self.is_public && !self.origins.urls.needs_invite
    }

    pub(super) fn audience(&self) -> &Audience {
        if self.is_owner() { &self.origins.owner } else { &self.origins.visitors }
    }

    pub(super) fn public_url(&self) -> Option<&str> {
        self.origins.urls.public.get(&self.app).map(String::as_str).filter(|_| self.is_public)
    }

    /// Reads the app if the caller may use it. `read` is told whether they may write.
    fn admit<T>(&self, read: impl FnOnce(&Record, bool) -> T) -> Result<T, Problem> {
        self.origins.registry.read(|apps| {
            let app = apps.get(&self.app);
            if self.is_owner() {
                return Ok(read(app?, true));
            }
            let invited = app.ok().and_then(|app| Some(read(app, app.invite(&self.token)?.write)));
            invited.ok_or_else(|| {
                forbidden(
                    "no valid invite to this app: it is missing, expired or revoked; ask the \
                     node's owner for a link from `aether app invite`",
                )
            })
        })
    }

    pub(super) fn source(&self) -> Result<AppSource, Problem> {
        self.admit(|app, _| app.source.clone())
    }

    pub(super) fn session(&self) -> Result<Session, Problem> {
        let urls = &self.origins.urls;
        let consent = || format!("{}/apps#{}", urls.local(None, &self.host), self.app);
        self.admit(|app, may_write| {
            let limit = |grant: AppGrant| AppGrant { write: grant.write && may_write, ..grant };
            let is_draft = matches!(app.source, AppSource::Draft(_));
            Session {
                app: self.app.clone(),
                instance: app.instance.clone(),
                run: self.origins.run.clone(),
                version: app.source.files().filter(|_| is_draft).map(str::to_owned),
                grants: app.grants.iter().cloned().map(limit).collect(),
                consent: (!self.is_public).then(consent),
                wallet: match self.is_public {
                    true => urls.public.get(WALLET).cloned(),
                    false => Some(urls.local(Some(WALLET), &self.host)),
                },
            }
        })
    }

    /// Gives the browser its invite as a cookie, which the app's scripts can't read.
    pub(super) fn set_cookie(&self) -> Result<Response, Problem> {
        self.admit(|_, _| ())?;
        let is_tls = self.public_url().unwrap_or(self.origins.urls.scheme).starts_with("https");
        let cookie = format!(
            "{}{}; Path=/; Max-Age={COOKIE_AGE}; HttpOnly; SameSite=Lax{}",
            cookie_prefix(&self.app),
            self.token,
            if is_tls { "; Secure" } else { "" }
        );
        Ok((StatusCode::NO_CONTENT, [(header::SET_COOKIE, cookie)]).into_response())
    }
}
