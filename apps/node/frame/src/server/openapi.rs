//! Post-processing of the OpenAPI document, for client generators and their users.
//!
//! Each handler describes itself. This module derives the common parts by rule: operation ids and
//! tags, generic error responses, and the schemas of non-JSON bodies.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, LazyLock},
};

use axum::Extension;
use serde_json::{Map, Value, json};
use utoipa::openapi::{
    OpenApiBuilder,
    path::{Operation, PathItem},
};

use super::{Route, When, auth};

type Object = Map<String, Value>;

/// The description of the API as a whole.
const ABOUT: &str = "The HTTP API of a running node.\n\nErrors are problem documents (RFC 9457). \
    Responses have entity tags: send one as `If-None-Match` to get 304 if nothing changed. Bodies \
    may be compressed with gzip. Streams whose events have ids resume after the id sent as \
    `Last-Event-ID`. A 503 response includes `Retry-After`.";

/// The serialized document. It is made at the first request, which most nodes never get.
#[derive(Clone, Debug)]
pub struct Document(Arc<LazyLock<String, Box<dyn FnOnce() -> String + Send>>>);

impl Document {
    pub(super) fn new(descriptions: Vec<String>, routes: Vec<Route>) -> Self {
        Self(Arc::new(LazyLock::new(Box::new(move || finish(&descriptions, &routes)))))
    }
}

/// Returns this OpenAPI document.
#[utoipa::path(get, path = "/v1/openapi.json", responses((status = 200, body = serde_json::Value)))]
#[expect(clippy::unused_async, reason = "axum requires it")]
pub async fn document(
    Extension(Document(json)): Extension<Document>,
) -> ([(&'static str, &'static str); 1], String) {
    ([("content-type", "application/json")], String::clone(&json))
}

/// Returns the operations of a path, with their methods.
pub(super) fn operations(
    path: &mut PathItem,
) -> impl Iterator<Item = (&'static str, &mut Operation)> {
    let PathItem { get, put, post, delete, patch, head, .. } = path;
    let methods = ["get", "put", "post", "delete", "patch", "head"].into_iter();
    let operations = methods.zip([get, put, post, delete, patch, head]);
    operations.filter_map(|(method, operation)| Some((method, operation.as_mut()?)))
}

/// Returns one document with the paths and the schemas of all features.
fn combine(descriptions: &[String]) -> Value {
    let mut openapi = OpenApiBuilder::new().build();
    auth::describe_scheme(&mut openapi);
    openapi.info.title = "Aether node".to_owned();
    openapi.info.version = env!("CARGO_PKG_VERSION").to_owned();
    openapi.info.description = Some(ABOUT.to_owned());
    let mut document = serde_json::to_value(openapi).expect("it is made of plain strings and maps");
    for description in descriptions {
        let mut part: Value = serde_json::from_str(description).expect("it was written as JSON");
        for (path, operations) in members(&mut part["paths"]) {
            for (method, operation) in members(operations) {
                document["paths"][path][method] = operation.take();
            }
        }
        for (name, schema) in members(&mut part["components"]["schemas"]) {
            let known = &mut document["components"]["schemas"][name];
            if known.is_null() {
                *known = schema.take();
            }
        }
    }
    document
}

/// Returns the members of an object, or none if it is absent.
fn members(value: &mut Value) -> impl Iterator<Item = (&String, &mut Value)> {
    value.as_object_mut().into_iter().flatten()
}

/// Completes and serializes the document generated from the handlers.
fn finish(descriptions: &[String], routes: &[Route]) -> String {
    let mut document = combine(descriptions);
    let tags: BTreeMap<_, _> =
        routes.iter().map(|route| (route.tag.name, route.tag.description)).collect();
    let tag = |(name, description)| json!({ "name": name, "description": description });
    document["tags"] = tags.into_iter().map(tag).collect();
    let inputs = request_schemas(&document);
    for (name, schema) in object(&mut document["components"]["schemas"]) {
        if !inputs.contains(name) {
            require_nullable(schema);
        }
    }
    flatten(object(&mut document["components"]["schemas"]));
    for route in routes {
        complete(route, object(&mut document["paths"][&route.path][route.method]));
    }
    document.to_string()
}

fn object(value: &mut Value) -> &mut Object {
    value.as_object_mut().expect("an object is here in each OpenAPI document")
}

fn complete(route: &Route, operation: &mut Object) {
    let given = operation["operationId"].as_str().filter(|id| id.contains(char::is_uppercase));
    let is_stream = operation["responses"]["200"]["content"].get("text/event-stream").is_some();
    let name =
        given.map_or_else(|| operation_id(&route.path, route.method, is_stream), str::to_owned);
    operation.insert("operationId".to_owned(), name.into());
    operation.insert("tags".to_owned(), json!([route.tag.name]));
    let has_body = operation.contains_key("requestBody");
    if has_body {
        operation["requestBody"]["required"] = true.into();
        fix_content(&mut operation["requestBody"]);
    }
    if route.input.is_conditional {
        let of = |name: &str, about: &str| {
            let text = json!({ "type": "string" });
            json!({ "name": name, "in": "header", "schema": text, "description": about })
        };
        let both = [
            of("if-match", "Fail with 412 unless this entity tag, or `*`, matches."),
            of("if-none-match", "Fail with 412 if this entity tag, or `*`, matches."),
        ];
        let all = operation.entry("parameters").or_insert(json!([]));
        all.as_array_mut().expect("parameters are a list").extend(both);
    }
    let has_parameters = operation.contains_key("parameters");
    let responses = object(&mut operation["responses"]);
    for (status, what) in failures(route, has_body, has_parameters) {
        responses.entry(status).or_insert_with(|| {
            let problem = json!({ "schema": schema_ref("Problem") });
            json!({ "description": what, "content": { "application/problem+json": problem } })
        });
    }
    for (status, response) in responses {
        let description = response["description"].as_str().unwrap_or_default();
        if description.is_empty() {
            response["description"] = success(status).into();
        }
        fix_content(response);
    }
}

const fn success(status: &str) -> &'static str {
    match status.as_bytes() {
        b"201" => "Created.",
        b"202" => "Accepted.",
        b"204" => "Done.",
        b"206" => "The requested range.",
        _ => "Success.",
    }
}

/// Returns the generic errors that apply to a route, each as a status and a description. If a
/// status appears more than once, the first entry wins.
fn failures(
    route: &Route,
    has_body: bool,
    has_parameters: bool,
) -> impl Iterator<Item = (&'static str, &'static str)> {
    let has_name = route.path.contains('{');
    let applies = move |when| match when {
        When::Always => true,
        When::PathHasName => has_name,
        When::HasBody => has_body,
    };
    let of_tag =
        route.tag.errors.iter().map(move |&(when, status, text)| (applies(when), status, text));
    let of_all = [
        (has_body || has_parameters, "400", "The path, query or body is malformed."),
        (route.input.is_conditional, "412", "`If-Match` or `If-None-Match` failed."),
        (has_body, "408", "The body arrived too slowly."),
        (has_body, "413", "The body is too large."),
        (has_body, "415", "Unsupported content type, or an encoding other than gzip."),
        (has_body, "422", "The request is invalid for this operation."),
        (route.path.starts_with("/v1/"), "503", "Overloaded or shutting down."),
    ];
    of_tag.chain(of_all).filter_map(|(applies, status, text)| applies.then_some((status, text)))
}

/// Fixes up body descriptions: problems have their own media type, and non-JSON bodies are binary
/// or text.
fn fix_content(of: &mut Value) {
    let Some(contents) = of.get_mut("content").and_then(Value::as_object_mut) else { return };
    for (kind, mut content) in std::mem::take(contents) {
        let is_problem = content["schema"]["$ref"] == "#/components/schemas/Problem";
        let kind = if is_problem { "application/problem+json".to_owned() } else { kind };
        if kind == "application/octet-stream" {
            content["schema"] = json!({ "type": "string", "format": "binary" });
        }
        if kind == "text/event-stream" {
            let event = content["schema"]["$ref"]
                .as_str()
                .and_then(|reference| reference.rsplit('/').next());
            let event = event.unwrap_or("value");
            let about = format!("Server-sent events. The data of each is a `{event}` in JSON.");
            content["schema"] = json!({ "type": "string", "description": about });
        }
        contents.insert(kind, content);
    }
}

/// Derives an operation id, which generated clients use as the function name: a verb, then the
/// path's nouns.
///
/// `GET /v1/blobs` is `listBlobs`, and `POST /v1/spaces/{space}/close` is `closeSpace`.
fn operation_id(path: &str, method: &str, is_stream: bool) -> String {
    let parts: Vec<&str> =
        path.split('/').filter(|part| !part.is_empty() && *part != "v1").collect();
    let (last, before) = parts.split_last().expect("each path has a part");
    let mut words: Vec<&str> = Vec::new();
    for (at, part) in before.iter().enumerate() {
        match part.strip_prefix('{') {
            // The previous segment names the resource, unless it is a parameter too.
            Some(name) if parts[at - 1].starts_with('{') => words.push(name.trim_end_matches('}')),
            Some(_) => {}
            None => words.push(singular(part)),
        }
    }
    let is_name = last.starts_with('{');
    let is_list = !is_name && singular(last) != *last;
    let mut what = last.split('.').next().unwrap_or(last);
    if is_name {
        let is_second = before.last().is_some_and(|part| part.starts_with('{'));
        what = if is_second { last.trim_matches(['{', '}']) } else { "" };
    }
    let verb = match method {
        "get" if is_stream => "watch",
        "get" if is_list => "list",
        "get" => "get",
        "delete" => "delete",
        "put" => "set",
        _ if is_name || is_list => "create",
        _ => std::mem::take(&mut what),
    };
    let what = if method == "get" { what } else { singular(what) };
    let words = words.into_iter().chain([what]).filter(|word| !word.is_empty());
    verb.to_owned() + &words.map(capitalized).collect::<String>()
}

/// Returns the singular of a word.
fn singular(word: &str) -> &str {
    let is_one = ["ss", "us", "is"].iter().any(|end| word.ends_with(end));
    word.strip_suffix('s').filter(|_| !is_one).unwrap_or(word)
}

fn capitalized(word: &str) -> String {
    let (first, rest) = word.split_at(1);
    first.to_uppercase() + rest
}

/// Returns the names of the schemas used in request bodies.
fn request_schemas(document: &Value) -> BTreeSet<String> {
    let paths = document["paths"].as_object().into_iter().flatten();
    let operations = paths.filter_map(|(_, item)| item.as_object()).flatten();
    let mut left: Vec<&Value> =
        operations.filter_map(|(_, operation)| operation.get("requestBody")).collect();
    let mut found = BTreeSet::new();
    while let Some(value) = left.pop() {
        match value {
            Value::Array(all) => left.extend(all),
            Value::Object(all) => left.extend(all.values()),
            Value::String(text) => {
                if let Some(name) = text.strip_prefix("#/components/schemas/")
                    && found.insert(name.to_owned())
                {
                    left.push(&document["components"]["schemas"][name]);
                }
            }
            _ => {}
        }
    }
    found
}

/// Marks nullable properties as required, because responses always include them. Only non-nullable
/// properties are ever omitted.
fn require_nullable(schema: &mut Value) {
    let is_nullable = |schema: &Value| {
        let types = schema["type"].as_array().into_iter().flatten();
        let choices = schema["oneOf"].as_array().into_iter().flatten();
        types.chain(choices.map(|choice| &choice["type"])).any(|kind| kind == "null")
    };
    for inner in ["oneOf", "allOf"] {
        schema
            .get_mut(inner)
            .and_then(Value::as_array_mut)
            .into_iter()
            .flatten()
            .for_each(require_nullable);
    }
    let properties = schema["properties"].as_object().into_iter().flatten();
    let nullable =
        properties.filter(|(_, schema)| is_nullable(schema)).map(|(name, _)| json!(name));
    let nullable: Vec<Value> = nullable.collect();
    if !nullable.is_empty() {
        let required = object(schema).entry("required").or_insert(json!([]));
        required.as_array_mut().expect("what is required is a list").extend(nullable);
    }
}

/// Inlines `allOf` parts and names each `oneOf` variant. Generators support objects and unions of
/// objects, but not every combination of the two.
fn flatten(schemas: &mut Object) {
    let all = schemas.clone();
    let mut named = Object::new();
    for (name, schema) in schemas.iter_mut() {
        *schema = flat(schema, &all);
        for choice in schema.get_mut("oneOf").and_then(Value::as_array_mut).into_iter().flatten() {
            let Some(properties) = choice.get_mut("properties").and_then(Value::as_object_mut)
            else {
                continue;
            };
            let mut tag = None;
            for (property, inner) in properties {
                if inner.get("properties").is_some() {
                    let name = name.clone() + &capitalized(property);
                    named.insert(name.clone(), std::mem::replace(inner, schema_ref(&name)));
                }
                let only = inner["enum"].as_array().filter(|values| values.len() == 1);
                tag = tag.or(only.and_then(|values| values[0].as_str()).map(str::to_owned));
            }
            if let Some(tag) = tag {
                let name = name.clone() + &tag.split('_').map(capitalized).collect::<String>();
                named.insert(name.clone(), std::mem::replace(choice, schema_ref(&name)));
            }
        }
    }
    let is_new = |(name, _): &(String, Value)| !all.contains_key(name);
    schemas.extend(named.into_iter().filter(is_new));
}

fn schema_ref(name: &str) -> Value {
    json!({ "$ref": format!("#/components/schemas/{name}") })
}

fn flat(schema: &Value, all: &Object) -> Value {
    if let Some(choices) = schema["oneOf"].as_array() {
        let mut schema = schema.clone();
        schema["oneOf"] = choices.iter().map(|choice| flat(choice, all)).collect();
        return schema;
    }
    let Some(parts) = schema["allOf"].as_array() else { return schema.clone() };
    let mut choices = vec![json!({ "type": "object", "properties": {}, "required": [] })];
    for part in parts {
        let name = part["$ref"].as_str().and_then(|reference| reference.rsplit('/').next());
        let part = flat(name.and_then(|name| all.get(name)).unwrap_or(part), all);
        let others = part["oneOf"].as_array().cloned().unwrap_or_else(|| vec![part]);
        let both = |one: &Value| others.iter().map(|other| merge(one, other)).collect::<Vec<_>>();
        choices = choices.iter().flat_map(both).collect();
    }
    let mut whole =
        if choices.len() == 1 { choices.remove(0) } else { json!({ "oneOf": choices }) };
    if let Some(about) = schema.get("description") {
        whole["description"] = about.clone();
    }
    whole
}

/// Merges two object schemas.
fn merge(one: &Value, other: &Value) -> Value {
    let mut both = one.clone();
    let properties = other["properties"].as_object().cloned().unwrap_or_default();
    object(&mut both["properties"]).extend(properties);
    let required = other["required"].as_array().cloned().unwrap_or_default();
    both["required"].as_array_mut().expect("it began with a list").extend(required);
    both
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_read_as_what_is_done() {
        for (method, path, expected) in [
            ("get", "/v1/blobs", "listBlobs"),
            ("get", "/v1/status", "getStatus"),
            ("get", "/v1/openapi.json", "getOpenapi"),
            ("get", "/health/ready", "getHealthReady"),
            ("post", "/v1/spaces", "createSpace"),
            ("post", "/v1/spaces/{space}/close", "closeSpace"),
            ("post", "/v1/spaces/join", "joinSpace"),
            ("put", "/v1/blobs/{id}/pins/{name}", "setBlobPin"),
            ("delete", "/v1/spaces/{space}/maps/{map}/{key}", "deleteSpaceMapKey"),
            ("get", "/v1/spaces/{space}/maps/{map}", "getSpaceMap"),
            (
                "get",
                "/v1/ledgers/{ledger}/accounts/{address}/payments",
                "listLedgerAccountPayments",
            ),
        ] {
            assert_eq!(operation_id(path, method, false), expected);
        }
        assert_eq!(operation_id("/v1/groups/{group}/events", "get", true), "watchGroupEvents");
    }

    #[test]
    fn a_mixture_becomes_a_choice_of_objects() {
        let object = |name: &str| json!({ "properties": { name: {} }, "required": [name] });
        let all = json!({ "Kind": { "oneOf": [object("a"), object("b")] } });
        let link = json!({ "$ref": "#/components/schemas/Kind" });
        let mixed = json!({ "allOf": [link, object("id")], "description": "It." });
        let flat = flat(&mixed, all.as_object().unwrap());
        let required = |at: usize| &flat["oneOf"][at]["required"];
        assert_eq!((required(0), required(1)), (&json!(["a", "id"]), &json!(["b", "id"])));
        assert_eq!(flat["description"], "It.");
    }

    #[test]
    fn what_may_be_null_is_there() {
        let mut schema = json!({
            "properties": { "a": { "type": ["string", "null"] }, "b": { "type": "string" } },
        });
        require_nullable(&mut schema);
        assert_eq!(schema["required"], json!(["a"]));
    }
}
