//! A sharded map, which is used like the store. A read needs every shard.

use std::collections::BTreeSet;

use anyhow::Result;

use super::{NAME, Workload, store};
use crate::{
    http::{Api, list, text},
    proto::{
        laws::View,
        plan::{Family, Setting},
    },
};

pub(super) struct Map;

impl Workload for Map {
    fn name(&self) -> &'static str {
        "map"
    }

    fn family(&self) -> Family {
        Family::Shards
    }

    fn command(&self, verb: &str) -> String {
        match verb {
            "join" | "verify" => format!("kv map {verb}"),
            "remove" => format!("kv map drain {NAME}"),
            _ => format!("kv map {verb} {NAME}"),
        }
    }

    fn create(&self, _setting: &Setting, _voters: usize) -> String {
        format!("kv map create {NAME} --shards 4")
    }

    fn settings(&self, _is_mistyped: bool) -> String {
        format!("sharded_maps = [{NAME:?}]")
    }

    fn write(&self, api: Api, write: u64) -> Result<View> {
        store::put(api, &format!("/v1/shardmaps/{NAME}"), write)
    }

    /// Only one shard gets old.
    fn age(&self, api: Api) -> Result<()> {
        store::overwrite(api, &format!("/v1/shardmaps/{NAME}"))
    }

    fn read(&self, api: Api, _asked: &BTreeSet<u64>) -> Result<View> {
        store::scan(api, &format!("/v1/shardmaps/{NAME}"))
    }

    fn confirm(&self, api: Api, writes: BTreeSet<u64>) -> Result<BTreeSet<u64>> {
        let mut listed = BTreeSet::new();
        let mut query = String::new();
        loop {
            let page = api.get(&format!("/v1/shardmaps/{NAME}/keys{query}"))?;
            for key in list(&page["keys"])? {
                listed.insert(text(key)?.parse()?);
                query = format!("?after={}", text(key)?);
            }
            if page["more"] != true {
                return Ok(&writes & &listed);
            }
        }
    }
}
