//! What the owner keeps to itself. Each part has one marker in it, which no outsider may ever see.

use std::fs;

use anyhow::{Result, anyhow, ensure};
use serde_json::{Value, json};

use super::World;
use crate::{
    clock::until,
    http::{list, text},
    proto::privacy::{
        OWNER,
        laws::{CHANGED, LEAKED},
    },
};

/// An entry of the owner's own space.
pub(super) const ENTRY: &str = "/v1/spaces/diary/maps/days/first";
/// The owner's own app.
pub(super) const APP: &str = "album";

pub(super) struct Belongings {
    pub(super) marker: String,
    /// The id of the blob. Empty until it is stored.
    pub(super) blob: String,
    /// The id of the space.
    pub(super) space: String,
}

impl Belongings {
    pub(super) fn new(seed: u64) -> Self {
        let marker = format!("m{:.19}", blake3::hash(&seed.to_be_bytes()).to_hex().as_str());
        Self { marker, blob: String::new(), space: String::new() }
    }

    /// Fails if these bytes have the marker.
    pub(super) fn ensure_absent(&self, bytes: &[u8], place: &str) -> Result<()> {
        let has_marker = String::from_utf8_lossy(bytes).contains(&self.marker);
        ensure!(!has_marker, anyhow!("the owner's marker is in {place}").context(LEAKED));
        Ok(())
    }
}

impl World {
    pub(super) fn stow(&mut self) -> Result<()> {
        let api = self.api(OWNER);
        let marker = self.belongings.marker.clone();
        let space = api.post("/v1/spaces", &json!({ "name": "diary" }))?;
        text(&space["id"])?.clone_into(&mut self.belongings.space);
        api.put(ENTRY, &json!(marker))?;
        let blob = api.send("POST", "/v1/blobs", marker.as_bytes())?;
        text(&blob["id"])?.clone_into(&mut self.belongings.blob);
        let pin = format!("/v1/blobs/{}/pins/{marker}", self.belongings.blob);
        api.put(&pin, &json!({ "content": false }))?;
        if !self.plan.has_services {
            return Ok(());
        }
        fs::create_dir(APP)?;
        fs::write(format!("{APP}/index.html"), &marker)?;
        self.must(OWNER, &format!("app publish {APP} --link"))?;
        self.must(OWNER, &format!("group create {marker} --validators 1"))?;
        self.must(OWNER, "queue create --members 1")?;
        self.must(OWNER, "kv create --members 1")?;
        until(|| api.put("/v1/stores/default/keys/a", &json!(marker))).map(drop)
    }

    /// Checks that the owner's space and blob are as they were stored.
    pub(super) fn check_belongings(&self) -> Result<()> {
        let api = self.api(OWNER);
        let has_marker = |answer: Value| answer.to_string().contains(&self.belongings.marker);
        ensure!(has_marker(api.get(ENTRY)?), anyhow!("the diary differs").context(CHANGED));
        let blobs = api.get("/v1/blobs")?["blobs"].take();
        let is_held = list(&blobs)?.iter().any(|blob| blob["id"] == self.belongings.blob);
        ensure!(is_held, anyhow!("the blob is gone").context(CHANGED));
        Ok(())
    }
}
