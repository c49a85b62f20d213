//! Authorization: compares a token's role with the role that a route requires. A client with
//! full [`Trust`] needs no token.

use std::{sync::Arc, time::Duration};

use aether_listener::account::Stranger;
use aether_mesh::{
    AccessError, Node,
    access::{Invite, Refusal, Role, wall_now},
};
use aether_node_api::problem::Problem;
use axum::{
    body::Body,
    extract::{MatchedPath, Request, State},
    http::{HeaderMap, HeaderValue, StatusCode, header},
    middleware::{self, Next},
    response::{IntoResponse, Response},
};
use futures::StreamExt as _;
use utoipa::openapi::{
    Content, OpenApi, Ref, RefOr, ResponseBuilder,
    security::{Http, HttpAuthScheme, SecurityRequirement, SecurityScheme},
};
use utoipa_axum::router::OpenApiRouter;

use super::{
    Trust,
    openapi::operations,
    tokens::{ApiTokens, Caller, CallerSlot},
};

/// The name of the scheme in the OpenAPI document.
const SCHEME: &str = "token";

const REVOKED: &str = "the token was revoked";

/// Interval at which an event stream's token is checked again.
const RECHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The verifier of bearer tokens.
#[derive(Clone)]
pub(crate) struct Auth(Arc<Inner>);

struct Inner {
    node: Node,
    tokens: Arc<ApiTokens>,
    /// Whether every client needs a token, which the OpenAPI document says.
    needs_token: bool,
}

/// Routes that require the same role.
struct Gate {
    auth: Auth,
    role: Role,
}

/// The reason a request was denied.
#[derive(Debug, PartialEq, Eq)]
enum Denied {
    /// There is no token.
    Missing,
    /// There is no token, and the client isn't known as the node's own account.
    Stranger(Stranger),
    /// The token is invalid.
    Invalid(String),
    /// The token's role is insufficient.
    Forbidden { has: Role, needs: Role },
}

impl Auth {
    /// Creates a verifier.
    pub(super) fn new(node: Node, tokens: Arc<ApiTokens>, needs_token: bool) -> Self {
        Self(Arc::new(Inner { node, tokens, needs_token }))
    }

    /// Makes routes require a role, and records the requirement in the OpenAPI document.
    pub(super) fn require<S>(&self, role: Role, mut routes: OpenApiRouter<S>) -> OpenApiRouter<S>
    where
        S: Clone + Send + Sync + 'static,
    {
        describe(routes.get_openapi_mut(), role, self.0.needs_token);
        let gate = Arc::new(Gate { auth: self.clone(), role });
        routes.route_layer(middleware::from_fn_with_state(gate, authorize))
    }

    /// Checks a request's token, and notes in `caller` whose it is.
    fn check(&self, trust: &Trust, headers: &HeaderMap, caller: &mut Caller) -> Result<(), Denied> {
        let token = match (trust, bearer_token(headers)) {
            _ if trust.is_full() => return Ok(()),
            (Trust::Stranger(why), Err(_)) => return Err(Denied::Stranger(why.clone())),
            (_, token) => Invite::parse(token?),
        };
        let token = token.map_err(|error| Denied::Invalid(error.to_string()))?;
        caller.key = Some(token.id());
        caller.is_invite = token.genesis() != self.0.tokens.genesis();
        let has = self.role(&token).map_err(Denied::Invalid)?;
        caller.has = Some(has);
        let needs = caller.needs;
        if has < needs { Err(Denied::Forbidden { has, needs }) } else { Ok(()) }
    }

    fn is_revoked(&self, headers: &HeaderMap) -> bool {
        let token = bearer_token(headers).ok().and_then(|token| Invite::parse(token).ok());
        token.is_some_and(|token| self.role(&token).is_err_and(|why| why == REVOKED))
    }

    /// Returns the role granted by an API token or by an invite to the node's closed mesh.
    fn role(&self, token: &Invite) -> Result<Role, String> {
        if token.genesis() == self.0.tokens.genesis() {
            return self.0.tokens.role(token, wall_now()).map_err(refusal_message);
        }
        match self.0.node.access_by(token) {
            Ok(access) => Ok(access.role),
            Err(AccessError::Refused(refusal)) => Err(refusal_message(refusal)),
            Err(_) => Err(refusal_message(Refusal::OtherMesh)),
        }
    }
}

fn refusal_message(refusal: Refusal) -> String {
    match refusal {
        Refusal::OtherMesh => {
            "the token was issued by another node, or is an invite to a different mesh".to_owned()
        }
        Refusal::NotYet { issued } => {
            format!("the token is not valid until {issued}; check the system clocks")
        }
        Refusal::Expired { at } => format!("the token expired at {at}"),
        Refusal::Revoked { .. } => REVOKED.to_owned(),
        refusal => refusal.to_string(),
    }
}

/// Extracts the token from the `Authorization` header (RFC 6750, section 2.1).
fn bearer_token(headers: &HeaderMap) -> Result<&str, Denied> {
    let value = headers.get(header::AUTHORIZATION).ok_or(Denied::Missing)?;
    let value = value.to_str().unwrap_or_default();
    match value.split_once(' ') {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => Ok(token.trim()),
        _ => Err(Denied::Missing),
    }
}

impl IntoResponse for Denied {
    /// Sets `WWW-Authenticate` as specified in RFC 6750, section 3.
    fn into_response(self) -> Response {
        let next = |role: &str| {
            format!(
                "create a token with `aether api token{role}` on the node's machine, or ask the \
                 node's operator"
            )
        };
        let (status, challenge, detail) = match self {
            Self::Missing => (
                StatusCode::UNAUTHORIZED,
                "Bearer realm=\"aether\"".to_owned(),
                format!(
                    "missing API token: send the header `Authorization: Bearer TOKEN` (on the \
                     command line, use --token or AETHER_TOKEN); {}",
                    next("")
                ),
            ),
            Self::Stranger(why) => (
                StatusCode::UNAUTHORIZED,
                "Bearer realm=\"aether\"".to_owned(),
                format!(
                    "missing API token, and {why}: send the header `Authorization: Bearer TOKEN` \
                     (on the command line, use AETHER_TOKEN); {}",
                    next("")
                ),
            ),
            Self::Invalid(why) => (
                StatusCode::UNAUTHORIZED,
                "Bearer realm=\"aether\", error=\"invalid_token\"".to_owned(),
                format!("{why}; {}", next("")),
            ),
            Self::Forbidden { has, needs } => (
                StatusCode::FORBIDDEN,
                format!("Bearer realm=\"aether\", error=\"insufficient_scope\", scope=\"{needs}\""),
                format!(
                    "this request requires the {needs} role, but the token has the {has} role; {}",
                    next(&format!(" --role {needs}"))
                ),
            ),
        };
        let mut response = Problem::new(status, detail).into_response();
        let challenge = HeaderValue::from_str(&challenge).expect("the challenge is ASCII text");
        response.headers_mut().insert(header::WWW_AUTHENTICATE, challenge);
        response
    }
}

async fn authorize(State(gate): State<Arc<Gate>>, request: Request, next: Next) -> Response {
    let auth = gate.auth.clone();
    // The route only labels the request: the role is the gate's.
    let route = request.extensions().get().map_or("", MatchedPath::as_str).into();
    let trust = Trust::of(&request);
    let mut caller = Caller {
        is_own_account: trust == Trust::OwnAccount,
        key: None,
        is_invite: false,
        has: None,
        needs: gate.role,
        route,
        is_refused: false,
    };
    let checked = auth.check(&trust, request.headers(), &mut caller);
    if let Some(slot) = request.extensions().get::<CallerSlot>() {
        slot.get_or_init(|| Caller { is_refused: checked.is_err(), ..caller.clone() });
    }
    if let Err(denied) = checked {
        // The path may name a user's key, and the log goes into debug bundles.
        tracing::debug!(route = &*caller.route, ?denied, "API request denied");
        return denied.into_response();
    }
    let headers = (!trust.is_full()).then(|| request.headers().clone());
    let response = next.run(request).await;
    let kind = response.headers().get(header::CONTENT_TYPE);
    let is_stream = kind.is_some_and(|kind| kind.as_bytes().starts_with(b"text/event-stream"));
    let Some(headers) = headers.filter(|_| is_stream) else { return response };
    let revoked = async move {
        while !auth.is_revoked(&headers) {
            tokio::time::sleep(RECHECK_INTERVAL).await;
        }
    };
    response.map(|body| Body::from_stream(body.into_data_stream().take_until(revoked)))
}

/// Adds each route's required role to the OpenAPI document.
fn describe(openapi: &mut OpenApi, role: Role, needs_token: bool) {
    for (_, operation) in openapi.paths.paths.values_mut().flat_map(operations) {
        let needs = format!("Requires a token with the `{role}` role or higher");
        let needs =
            if needs_token { needs + "." } else { needs + ", if the node requires tokens." };
        operation.description = Some(match operation.description.take() {
            Some(text) if !text.is_empty() => format!("{text}\n\n{needs}"),
            _ => needs,
        });
        // If the node requires no token, generated clients shouldn't require one either.
        operation.security =
            needs_token.then(|| vec![SecurityRequirement::new(SCHEME, [] as [&str; 0])]);
        for (status, description) in [
            ("401", "The token is missing or invalid."),
            ("403", "The token's role is insufficient, or the request is from a web page."),
        ] {
            let body = Content::new(Some(RefOr::Ref(Ref::from_schema_name("Problem"))));
            let response = ResponseBuilder::new()
                .description(description)
                .content("application/problem+json", body)
                .build();
            let responses = &mut operation.responses.responses;
            responses.entry(status.to_owned()).or_insert(RefOr::T(response));
        }
    }
}

/// Adds the bearer scheme to the OpenAPI document.
pub(super) fn describe_scheme(openapi: &mut OpenApi) {
    let mut scheme = Http::new(HttpAuthScheme::Bearer);
    scheme.description = Some(
        "A token from `aether api token` on the node's machine, or an invite to the node's \
             closed mesh. The roles are reader, writer, validator and admin; each includes the \
             ones before it."
            .to_owned(),
    );
    let components = openapi.components.get_or_insert_default();
    components.add_security_scheme(SCHEME, SecurityScheme::Http(scheme));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(value: Option<&str>) -> Result<String, Denied> {
        let mut headers = HeaderMap::new();
        if let Some(value) = value {
            headers.insert(header::AUTHORIZATION, value.parse().unwrap());
        }
        bearer_token(&headers).map(str::to_owned)
    }

    #[test]
    fn the_scheme_is_bearer_in_any_case() {
        for value in ["Bearer abc", "bearer abc", "BEARER  abc "] {
            assert_eq!(token(Some(value)).unwrap(), "abc", "{value}");
        }
        for value in [None, Some(""), Some("Bearer"), Some("Basic YTpi"), Some("abc")] {
            assert_eq!(token(value), Err(Denied::Missing), "{value:?}");
        }
    }

    #[test]
    fn what_is_denied_is_said_in_the_header_too() {
        let challenge = |denied: Denied| {
            let response = denied.into_response();
            let header = response.headers()[header::WWW_AUTHENTICATE].to_str().unwrap().to_owned();
            (response.status().as_u16(), header)
        };
        assert_eq!(challenge(Denied::Missing), (401, "Bearer realm=\"aether\"".to_owned()));
        let (status, header) = challenge(Denied::Invalid("torn".to_owned()));
        assert_eq!(status, 401);
        assert!(header.ends_with("error=\"invalid_token\""), "{header}");
        let narrow = Denied::Forbidden { has: Role::Reader, needs: Role::Admin };
        let (status, header) = challenge(narrow);
        assert_eq!(status, 403);
        assert!(header.contains("error=\"insufficient_scope\", scope=\"admin\""), "{header}");
    }
}
