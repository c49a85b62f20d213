//! Reads the numbers, switches and JSON of requests with the parsers of [`typed`].
//!
//! Their kinds come from each route's OpenAPI description, so that no route is left out.

use std::sync::Arc;

use aether_node_api::problem::Problem;
use axum::{
    body::{Body, Bytes},
    extract::{FromRequest as _, Request, State},
    http::{StatusCode, Uri, header},
};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use utoipa::openapi::{
    Content, Ref, ResponseBuilder,
    path::{Operation, ParameterIn},
};

use crate::typed;

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Switch,
    Unsigned,
    Signed,
    Seconds,
}

/// The typed input of one operation.
pub(super) struct Expected {
    method: &'static str,
    query: Vec<(String, Kind)>,
    is_json: bool,
}

impl Expected {
    /// Returns the operation's typed input, if it has any, and documents how that is refused.
    pub(super) fn of(
        method: &'static str,
        operation: &mut Operation,
        is_streamed: bool,
    ) -> Option<Self> {
        let parameters = json!(operation.parameters);
        let query: Vec<_> = parameters.as_array().into_iter().flatten().filter_map(kind).collect();
        if query.iter().any(|(name, kind)| *kind == Kind::Seconds || name == "limit") {
            let problem = Content::new(Some(Ref::from_schema_name("Problem")));
            let refusal = ResponseBuilder::new()
                .description("The request is invalid, or a parameter is out of range.")
                .content("application/json", problem);
            operation.responses.responses.entry("422".to_owned()).or_insert(refusal.build().into());
        }
        let body = json!(operation.request_body);
        let types = body["content"].as_object().filter(|_| !is_streamed);
        let is_json = types.is_some_and(|types| types.keys().eq(["application/json"]));
        (is_json || !query.is_empty()).then_some(Self { method, query, is_json })
    }

    /// Returns `NAME=VALUE` in the one spelling that handlers read.
    fn respell(&self, pair: &str) -> Result<String, Problem> {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let name = percent_decode_str(name).decode_utf8_lossy();
        let Some((_, kind)) = self.query.iter().find(|(known, _)| *known == name) else {
            return Ok(pair.to_owned());
        };
        let value = value.replace('+', " ");
        let text = percent_decode_str(&value).decode_utf8_lossy();
        let value = match kind {
            Kind::Switch => typed::truth(&text).map(|switch| switch.to_string()),
            Kind::Signed => typed::number::<i64>(&text).map(|number| number.to_string()),
            Kind::Unsigned => typed::number::<u64>(&text).map(|number| number.to_string()),
            Kind::Seconds => typed::seconds(&text).map(|time| time.as_secs_f64().to_string()),
        };
        value.map(|value| format!("{name}={value}")).map_err(|why| {
            let status = match *kind == Kind::Seconds && text.parse::<f64>().is_ok() {
                true => StatusCode::UNPROCESSABLE_ENTITY,
                false => StatusCode::BAD_REQUEST,
            };
            Problem::new(status, format!("`{name}`: {why}"))
        })
    }

    fn respell_query(&self, uri: &mut Uri) -> Result<(), Problem> {
        let Some(given) = uri.query() else { return Ok(()) };
        let pairs = given.split('&').map(|pair| self.respell(pair));
        let query = pairs.collect::<Result<Vec<_>, _>>()?.join("&");
        if query != given {
            *uri = format!("{}?{query}", uri.path()).parse().map_err(malformed)?;
        }
        Ok(())
    }
}

fn kind(parameter: &Value) -> Option<(String, Kind)> {
    let name =
        parameter["name"].as_str().filter(|_| parameter["in"] == json!(ParameterIn::Query))?;
    let types = &parameter["schema"]["type"];
    let kind = match types.as_str().or_else(|| types[0].as_str())? {
        "boolean" => Kind::Switch,
        "integer" if parameter["schema"]["minimum"].as_f64() >= Some(0.0) => Kind::Unsigned,
        "integer" => Kind::Signed,
        "number" if name.ends_with("_seconds") => Kind::Seconds,
        _ => return None,
    };
    Some((name.to_owned(), kind))
}

fn malformed(why: impl ToString) -> Problem {
    Problem::new(StatusCode::BAD_REQUEST, why)
}

/// Respells a request's query, and converts its JSON to UTF-8 without a byte order mark.
pub(super) async fn normalize(
    State(all): State<Arc<[Expected]>>,
    mut request: Request,
) -> Result<Request, Problem> {
    let method = if request.method() == "HEAD" { "get" } else { request.method().as_str() };
    let Some(expected) = all.iter().find(|one| one.method.eq_ignore_ascii_case(method)) else {
        return Ok(request);
    };
    expected.respell_query(request.uri_mut())?;
    // The handler refuses another media type without reading the body.
    let media = request.headers().get(header::CONTENT_TYPE).and_then(|media| media.to_str().ok());
    if !(expected.is_json && media.is_some_and(|media| media.contains("json"))) {
        return Ok(request);
    }
    let (head, body) = request.into_parts();
    let mut limited = Request::new(body);
    // The extensions have the route's limit on its body.
    limited.extensions_mut().clone_from(&head.extensions);
    let bytes = Bytes::from_request(limited, &()).await;
    let bytes = bytes.map_err(|refusal| Problem::new(refusal.status(), refusal.body_text()))?;
    let text =
        typed::decode(&bytes).map_err(|error| malformed(format!("invalid body: {error}")))?;
    Ok(Request::from_parts(head, Body::from(text)))
}
