//! The broker. A write pushes a task that no worker takes.

use std::collections::BTreeSet;

use anyhow::Result;
use serde_json::json;

use super::{BULK, NAME, Workload};
use crate::{
    http::{Api, list},
    proto::{
        laws::View,
        plan::{Family, Setting},
    },
};

pub(super) struct Broker;

impl Workload for Broker {
    fn name(&self) -> &'static str {
        "broker"
    }

    fn family(&self) -> Family {
        Family::Raft
    }

    fn command(&self, verb: &str) -> String {
        format!("queue {verb}")
    }

    fn create(&self, _setting: &Setting, voters: usize) -> String {
        format!("queue create --members {voters}")
    }

    fn settings(&self, _is_mistyped: bool) -> String {
        "broker = true".to_owned()
    }

    fn write(&self, api: Api, write: u64) -> Result<View> {
        api.post("/v1/tasks", &json!({ "queue": NAME, "payload": { "text": write.to_string() } }))?;
        Ok(View { writes: [write].into(), ..View::default() })
    }

    fn age(&self, api: Api) -> Result<()> {
        let task = json!({ "queue": "old", "payload": { "text": "x".repeat(BULK) } });
        api.post("/v1/tasks", &task).map(drop)
    }

    fn read(&self, api: Api, _asked: &BTreeSet<u64>) -> Result<View> {
        let tasks = api.get(&format!("/v1/queues/{NAME}/tasks?state=ready&limit=1000000"))?;
        let payloads = list(&tasks)?.iter().filter_map(|task| task["payload"]["text"].as_str());
        let writes = payloads.filter_map(|payload| payload.parse().ok()).collect();
        Ok(View { writes, is_linearizable: true, is_own: true, ..View::default() })
    }
}
