//! The public door: what anybody may use of an app, without an invite.

use aether_node_api::{
    apps::{AppDoor, AppGrant, AppResource},
    problem::Problem,
};
use axum::{extract::Request, http::Method};
use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};

use super::{authorship::FILES, forbidden, grants::Target, invalid, registry::Record};

const MAX_VISITORS: u32 = 100_000;
/// No quota counts the names of maps.
const MAX_MAP_NAME: usize = 128;

/// An open door.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Door {
    /// By id, so that nothing else becomes public by taking over a grant's name.
    public: Vec<(AppResource, String)>,
    pub(super) sign_up: bool,
    pub(super) quota: u64,
    pub(super) rate: u32,
    pub(super) max_visitors: u32,
}

impl Record {
    pub(super) fn open_door(&mut self, terms: &AppDoor) -> Result<(), Problem> {
        let AppDoor { sign_up, quota, rate, max_visitors, .. } = *terms;
        if rate == 0 || max_visitors > MAX_VISITORS {
            return Err(invalid(format!(
                "invalid rate {rate} or number of visitors {max_visitors}: expected at least 1 \
                 write a minute, and at most {MAX_VISITORS} visitors"
            )));
        }
        let find = |text: &String| {
            use AppResource::{Chain, Ledger, Pipeline, Service, Space, Topic};
            let target: Target = text.parse().map_err(invalid)?;
            if !matches!(target.kind, Space | Ledger | Chain | Pipeline | Topic | Service) {
                return Err(invalid(format!(
                    "{target} can't be public: name a space, ledger, chain, pipeline, topic or \
                     service; the public gets pictures as files of a space"
                )));
            }
            let grant = self.grants.iter().find(|grant| Target::of(grant) == target);
            let advice = || format!("the app isn't granted {target}: run `aether app grant` first");
            let grant = grant.ok_or_else(|| Problem::conflict(advice()))?;
            Ok((grant.kind, grant.id.clone()))
        };
        let public = terms.public.iter().map(find).collect::<Result<_, _>>()?;
        self.door = Some(Door { public, sign_up, quota, rate, max_visitors });
        Ok(())
    }

    pub(super) fn describe_door(&self) -> Option<AppDoor> {
        let Door { sign_up, quota, rate, max_visitors, .. } = *self.door.as_ref()?;
        let public = self.public_grants(false).into_iter();
        let public = public.filter(|grant| grant.kind != AppResource::Origin);
        let public = public.map(|grant| Target::of(&grant).to_string()).collect();
        Some(AppDoor { public, sign_up, quota, rate, max_visitors })
    }

    /// Returns the grants of an anonymous visitor, or of one who has signed up and so may write.
    pub(super) fn public_grants(&self, may_write: bool) -> Vec<AppGrant> {
        let Some(door) = &self.door else { return Vec::new() };
        let limit = |grant: &AppGrant| {
            let is_public = door.public.contains(&(grant.kind, grant.id.clone()));
            match grant.kind {
                AppResource::Origin => Some(grant.clone()),
                _ => {
                    is_public.then(|| AppGrant { write: grant.write && may_write, ..grant.clone() })
                }
            }
        };
        self.grants.iter().filter_map(limit).collect()
    }

    /// Keeps what is no longer granted from being public when it is granted again.
    pub(super) fn narrow_door(&mut self) {
        let is_granted = |(kind, id): &(AppResource, String)| {
            self.grants.iter().any(|grant| grant.kind == *kind && grant.id == *id)
        };
        if let Some(door) = &mut self.door {
            door.public.retain(is_granted);
        }
    }
}

/// The library's own maps name members, except the one that lists files.
pub(super) fn is_public_map(name: &str) -> bool {
    name.len() <= MAX_MAP_NAME && (name == FILES || !name.starts_with("aether "))
}

/// Refuses those routes of a public space that name its members, cost as much as the whole space,
/// or write what can't be taken back.
pub(super) fn check_public_route(
    request: &Request,
    map_in_body: Option<&str>,
) -> Result<(), Problem> {
    let path = request.uri().path();
    let Some(rest) = path.strip_prefix("/v1/spaces/") else { return Ok(()) };
    let is_get = request.method() == Method::GET;
    let is_offered = match rest.split('/').skip(1).collect::<Vec<_>>()[..] {
        [] => request.uri().query().is_none(),
        ["authors"] => map_in_body.is_some_and(is_public_map),
        ["documents", ..] => is_get,
        ["maps" | "events" | "changes", map, ..] => {
            is_public_map(&percent_decode_str(map).decode_utf8_lossy())
        }
        _ => false,
    };
    is_offered.then_some(()).ok_or_else(|| {
        let method = request.method();
        forbidden(format!("{method} {path} is only for invited guests: ask the owner for a link"))
    })
}
