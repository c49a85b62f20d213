//! What goes into a debug bundle. Only the routes listed here do, and all that they return passes
//! the [`Redactor`].

use std::{path::Path, time::Duration};

use aether_node_api::client::ClientError;
use aether_node_frame::{
    settings::{self, Sources},
    terminal::{Common, Connected, Remote, output},
};
use anyhow::{Context as _, ensure};
use futures::future::join_all;
use serde_json::{Value, json};

use crate::diagnostics::{audit, redact::Redactor, survey};

/// The largest answer that is taken.
const MAX_PART: usize = 16 << 20;

const AUDIT_ENTRIES: usize = 1000;

struct Part {
    file: &'static str,
    route: &'static str,
    about: &'static str,
    /// The fields that have users' data, at any depth.
    omitted: &'static [&'static str],
}

const fn part(file: &'static str, route: &'static str, about: &'static str) -> Part {
    Part { file, route, about, omitted: &[] }
}

impl Part {
    const fn without(self, omitted: &'static [&'static str]) -> Self {
        Self { omitted, ..self }
    }
}

const PARTS: &[Part] = &[
    part("system.json", "/v1/debug/system", "the version, the system and its limits"),
    part("settings.json", "/v1/debug/settings", "each setting, and where it was set"),
    part("files.json", "/v1/debug/files", "the sizes in the data folder"),
    part("audit.json", "/v1/debug/audit?limit=1000", "the newest entries of the audit log")
        .without(&["path"]),
    part("log.txt", "/v1/debug/log/lines", "the last lines of the log"),
    part("log-level.json", "/v1/debug/log", "what is logged"),
    part("status.json", "/v1/status", "the node"),
    part("peers.json", "/v1/peers", "its peers"),
    part("doctor.json", "/v1/doctor", "what `aether doctor` finds"),
    part("replication.json", "/v1/replication", "the health of the replicas"),
    part("metrics.txt", "/metrics", "the metrics"),
    part("features/access.json", "/v1/access", "the members of a closed mesh"),
    part("features/topics.json", "/v1/topics", "the topics"),
    part("features/services.json", "/v1/services", "the instances of services"),
    part("features/blobs.json", "/v1/blobs", "the space that blobs take").without(&["blobs"]),
    part("features/spaces.json", "/v1/spaces", "the spaces"),
    part("features/pmaps.json", "/v1/pmaps", "the partitioned maps"),
    part("features/groups.json", "/v1/groups", "the groups"),
    part("features/ledgers.json", "/v1/ledgers", "the ledgers"),
    part("features/chains.json", "/v1/chains", "the EVM chains"),
    part("features/stores.json", "/v1/stores", "the stores"),
    part("features/shardmaps.json", "/v1/shardmaps", "the sharded maps"),
    part("features/broker.json", "/v1/broker", "the broker"),
    part("features/queues.json", "/v1/queues?stale=true", "the queues, in the node's replica"),
    part("features/workers.json", "/v1/workers?stale=true", "their workers").without(&["about"]),
    part("features/schedules.json", "/v1/schedules?stale=true", "their schedules"),
    part("features/streams.json", "/v1/streams?stale=true", "the streams"),
    part("features/apps.json", "/v1/apps", "the web apps").without(&["guests", "source"]),
    part("features/cdn.json", "/v1/cdn", "the site").without(&["example"]),
];

#[derive(Default)]
pub(super) struct Collected {
    /// The name, description and text of each file.
    pub(super) found: Vec<(&'static str, &'static str, String)>,
    /// The name of each file that could not be had, and why.
    pub(super) missing: Vec<(&'static str, String)>,
}

pub(super) async fn collect(common: &Common, remote: &Remote, timeout: Duration) -> Collected {
    let sources = common.settings();
    let redactor = Redactor::new(sources.as_ref().map(Sources::secrets).unwrap_or_default());
    // Settings that don't load may be the very reason why the node is down.
    let data = sources.as_ref().map(|sources| sources.node.data.clone()).ok();
    let data = data.or_else(|| common.data.clone()).or_else(settings::default_data);
    let sources = sources.map_err(|error| without_value(&error));
    let node = Connected::new(common, remote).map_err(|error| match &sources {
        Err(why) if remote.api.is_none() => why.clone(),
        _ => format!("{error:#}"),
    });
    let answers = PARTS.iter().map(|part| async {
        let node = node.as_ref().map_err(|why| anyhow::anyhow!("{why}"))?;
        let answer = tokio::time::timeout(timeout, ask(node, part)).await;
        answer.ok().with_context(|| format!("no answer within {timeout:?}"))?
    });
    let mut collected = Collected::default();
    for (part, answer) in PARTS.iter().zip(join_all(answers).await) {
        // With --api, the node may be on another machine.
        let answer = answer.or_else(|error| match data.as_ref().filter(|_| remote.api.is_none()) {
            Some(data) => look(part, data, &sources, &redactor).unwrap_or(Err(error)),
            None => Err(error),
        });
        match answer {
            Ok(value) => {
                collected.found.push((part.file, part.about, render(part, value, &redactor)))
            }
            Err(error) if is_unused(part, &error) => {}
            Err(error) => {
                let why = output::sanitize(&redactor.text(&format!("{error:#}")));
                collected.missing.push((part.file, why));
            }
        }
    }
    collected
}

/// The message for an invalid setting may quote its value, which may be a secret.
fn without_value(error: &settings::SettingsError) -> String {
    match error {
        settings::SettingsError::Value { origin, key, .. } => {
            format!("{origin}: `{key}` is invalid; see `aether config check`")
        }
        error => error.to_string(),
    }
}

/// Whether the node has nothing of a feature, such as no broker.
fn is_unused(part: &Part, error: &anyhow::Error) -> bool {
    let is_absent = matches!(
        error.downcast_ref(),
        Some(ClientError::Refused(problem)) if matches!(problem.status, 404 | 409)
    );
    is_absent && part.file.starts_with("features/")
}

async fn ask(node: &Connected, part: &Part) -> anyhow::Result<Value> {
    let mut response = node.explain(node.client.send(node.client.get(part.route)).await)?;
    let mut bytes = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        bytes.extend_from_slice(&chunk);
        ensure!(bytes.len() <= MAX_PART, "the answer is larger than {MAX_PART} bytes");
    }
    match part.route {
        "/metrics" => Ok(String::from_utf8_lossy(&bytes).lines().collect()),
        _ => Ok(serde_json::from_slice(&bytes)?),
    }
}

/// Gets a part without the node, if that can be done.
fn look(
    part: &Part,
    data: &Path,
    sources: &Result<Sources, String>,
    redactor: &Redactor,
) -> Option<anyhow::Result<Value>> {
    let unreadable = || format!("can't read {}", data.display());
    Some(match part.file {
        "system.json" => Ok(json!(survey::system(Some(data)))),
        "settings.json" => {
            survey::settings(sources.as_ref().ok()?, redactor).map(|settings| json!(settings))
        }
        "files.json" => survey::files(data).map(|files| json!(files)).with_context(unreadable),
        "audit.json" => audit::files::read(data, None, AUDIT_ENTRIES)
            .map(|entries| json!({ "entries": entries }))
            .with_context(unreadable),
        _ => return None,
    })
}

fn render(part: &Part, mut value: Value, redactor: &Redactor) -> String {
    omit(&mut value, part.omitted);
    redactor.json(&mut value);
    match value.as_array().filter(|_| part.file.ends_with(".txt")) {
        Some(lines) => {
            lines.iter().filter_map(Value::as_str).flat_map(|line| [line, "\n"]).collect()
        }
        None => format!("{value:#}\n"),
    }
}

fn omit(value: &mut Value, names: &[&str]) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| omit(item, names)),
        Value::Object(fields) => {
            fields.retain(|name, _| !names.contains(&name.as_str()));
            fields.values_mut().for_each(|field| omit(field, names));
        }
        _ => {}
    }
}
