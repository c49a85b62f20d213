//! A key-value store. A write puts its number under a key of its own.

use std::collections::BTreeSet;

use anyhow::Result;

use super::{BULK, Workload};
use crate::{
    http::{Api, list, text},
    proto::{
        laws::View,
        plan::{Family, Setting},
    },
};

pub(super) struct Store;

impl Workload for Store {
    fn name(&self) -> &'static str {
        "store"
    }

    fn family(&self) -> Family {
        Family::Raft
    }

    fn command(&self, verb: &str) -> String {
        format!("kv {verb}")
    }

    fn create(&self, _setting: &Setting, voters: usize) -> String {
        format!("kv create --members {voters}")
    }

    fn settings(&self, _is_mistyped: bool) -> String {
        r#"stores = ["default"]"#.to_owned()
    }

    fn write(&self, api: Api, write: u64) -> Result<View> {
        put(api, "/v1/stores/default", write)
    }

    fn age(&self, api: Api) -> Result<()> {
        overwrite(api, "/v1/stores/default")
    }

    fn read(&self, api: Api, _asked: &BTreeSet<u64>) -> Result<View> {
        Ok(View { is_own: true, ..scan(api, "/v1/stores/default")? })
    }

    fn confirm(&self, api: Api, mut writes: BTreeSet<u64>) -> Result<BTreeSet<u64>> {
        for write in writes.clone() {
            match api.get(&format!("/v1/stores/default/keys/{write}")) {
                Ok(value) if value == write => {}
                Err(error) if !error.to_string().starts_with("404") => return Err(error),
                _ => _ = writes.remove(&write),
            }
        }
        Ok(writes)
    }
}

pub(super) fn put(api: Api, path: &str, write: u64) -> Result<View> {
    api.send("PUT", &format!("{path}/keys/{write}"), write.to_string().as_bytes())?;
    Ok(View { writes: [write].into(), ..View::default() })
}

/// Gives a large value to a key that no write has, and deletes it, so that reads stay small.
pub(super) fn overwrite(api: Api, path: &str) -> Result<()> {
    let path = format!("{path}/keys/0");
    api.send("PUT", &path, &vec![b'x'; BULK])?;
    api.send("DELETE", &path, &[]).map(drop)
}

/// Reads all keys. One with a wrong value counts as missing.
pub(super) fn scan(api: Api, path: &str) -> Result<View> {
    let mut view = View { is_linearizable: true, ..View::default() };
    let mut query = String::new();
    loop {
        let page = api.get(&format!("{path}/items{query}"))?;
        for entry in list(&page["entries"])? {
            let write: u64 = text(&entry["key"])?.parse()?;
            if entry["value"] == write || entry["value"] == entry["key"] {
                view.writes.insert(write);
            }
        }
        let Some(next) = page["next"].as_str() else { return Ok(view) };
        query = format!("?after={next}");
    }
}
