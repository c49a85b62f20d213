//! How a browser gets its cookie and loses it: by a link, by signing up, and by logging out.

use aether_node_api::problem::Problem;
use axum::{
    Json,
    extract::Request,
    http::{StatusCode, header},
    response::{IntoResponse as _, Response},
};
use serde::Deserialize;
use serde_json::json;

use super::{
    spaces::read_json,
    visit::{Visit, Who, no_invite},
};
use crate::apps::{
    forbidden,
    guests::{link_with, token_hash},
    invalid, random_id,
};

/// How long a browser keeps an invite, in seconds: the most that browsers allow.
const COOKIE_AGE: u64 = 400 * 86_400;
const MAX_NAME: usize = 64;
const TOKEN_LEN: usize = 32;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SignUp {
    name: String,
    /// A secret from which the token is derived, so that a repeated request makes no second user.
    attempt: Option<String>,
}

impl SignUp {
    fn token(&self, app: &str) -> Result<String, Problem> {
        match &self.attempt {
            None => random_id(),
            Some(secret) if secret.len() >= TOKEN_LEN => {
                let hash = token_hash(&json!(["sign-up", app, secret, self.name]).to_string());
                Ok(hash[..TOKEN_LEN].to_owned())
            }
            Some(_) => Err(invalid(format!("invalid attempt: expected {TOKEN_LEN} random digits"))),
        }
    }
}

/// Returns the header that sets tokens as a cookie, which the app's scripts can't read.
fn cookie(visit: &Visit, tokens: &str) -> [(header::HeaderName, String); 1] {
    let url = visit.public_url();
    let is_tls = url.as_deref().unwrap_or(visit.origins.host.urls.scheme).starts_with("https");
    let secure = if is_tls { "; Secure" } else { "" };
    let age = if tokens.is_empty() { 0 } else { COOKIE_AGE };
    let name = visit.cookie_prefix();
    [(
        header::SET_COOKIE,
        format!("{name}{tokens}; Path=/; Max-Age={age}; HttpOnly; SameSite=Lax{secure}"),
    )]
}

/// Trades the token of a link for a cookie.
pub(super) fn open_link(visit: &Visit) -> Result<Response, Problem> {
    let token = visit.bearer().unwrap_or_default();
    let (is_group_link, has_joined) = visit.origins.host.registry.read(|apps| {
        let Ok(app) = apps.get(&visit.app) else { return (false, false) };
        let group = Some(token_hash(token));
        let mut known = visit.guests_in_cookie(app).filter_map(|guest| app.invites.get(&guest));
        (app.group_with(token).is_some(), known.any(|invite| invite.group == group))
    });
    if has_joined {
        return Ok(StatusCode::NO_CONTENT.into_response());
    } else if is_group_link {
        let detail = "this is a group link: choose a name, and sign up with it";
        return Err(Problem::new(StatusCode::PRECONDITION_REQUIRED, detail));
    }
    let tokens = visit.admit_any(|app, who| match who {
        Who::Invited(caller) => Ok(visit.collect_tokens(app, &caller)),
        Who::SignedUp(_) => Ok(visit.tokens().to_owned()),
        Who::Anonymous => Err(no_invite()),
    })??;
    // The node's own user has no token, and nothing to forget.
    let cookie = (!tokens.is_empty()).then(|| cookie(visit, &tokens));
    Ok((StatusCode::NO_CONTENT, cookie, ()).into_response())
}

/// Makes a guest by a group link, or else a visitor of the public door.
pub(super) async fn sign_up(visit: &Visit, request: Request) -> Result<Response, Problem> {
    let host = &visit.origins.host;
    let is_group_link = |token: &&str| {
        host.registry.read(|apps| apps.get(&visit.app).ok()?.group_with(token)).is_some()
    };
    let group_link = visit.bearer().filter(is_group_link);
    // Whoever came for a group must not become a mere visitor.
    if group_link.is_none() && visit.who()? == Who::Anonymous && visit.bearer().is_some() {
        return Err(no_invite());
    }
    let new: SignUp = read_json(request).await?;
    let token = new.token(&visit.app)?;
    let name = new.name.trim();
    if !(1..=MAX_NAME).contains(&name.len()) || name.contains(char::is_control) {
        return Err(invalid(format!(
            "invalid name {name:?}: expected one line of 1 to {MAX_NAME} bytes"
        )));
    }
    match group_link {
        Some(link) => {
            host.registry
                .change(|apps| apps.get_mut(&visit.app)?.join_group(link, name, &token))
                .await?;
        }
        None => add_visitor(visit, name, &token).await?,
    }
    let link = link_with(&visit.url_of(&visit.app).unwrap_or_default(), &token);
    Ok((cookie(visit, &token), Json(json!({ "link": link }))).into_response())
}

async fn add_visitor(visit: &Visit, name: &str, token: &str) -> Result<(), Problem> {
    let (app, who) = visit.admit_any(|app, who| (app.clone(), who))?;
    let door = app.door.as_ref().filter(|door| door.sign_up);
    let door =
        door.ok_or_else(|| forbidden("this app has no sign-up: ask its owner for a link"))?;
    let limits = visit.limits(&who).filter(|_| who == Who::Anonymous);
    limits
        .ok_or_else(|| Problem::conflict("you have a name here already: log out first"))?
        .sign_up()?;
    visit.origins.host.visitors.add(&app, name, token, door.max_visitors).await
}

/// Takes the cookie away. The links that gave it stay valid.
pub(super) fn log_out(visit: &Visit) -> Response {
    (StatusCode::NO_CONTENT, cookie(visit, "")).into_response()
}
