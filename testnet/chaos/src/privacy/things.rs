//! The parts of a shared thing, each of which takes numbered writes.

use std::{collections::BTreeSet, fs};

use anyhow::{Context as _, Result};
use serde_json::json;

use super::{
    World,
    accounts::{ask, page_request},
};
use crate::{
    http::{list, text},
    proto::privacy::{OWNER, Story, Thing},
    workloads::LEDGER,
};

/// The name of the space, and of the app.
pub(super) const CLUB: &str = "club";
pub(super) const SPACE: &str = "/v1/spaces/club";
const MAP: &str = "/v1/spaces/club/maps/notes";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Part {
    Space,
    Ledger,
    /// The page of an app. A write is a release, whose page lists all writes.
    Page,
}

impl World {
    pub(super) fn thing(&self) -> Result<Thing> {
        let Story::Friends(thing) = self.plan.story else { anyhow::bail!("nothing is shared") };
        Ok(thing)
    }

    pub(super) fn parts(&self) -> &'static [Part] {
        match self.plan.story {
            Story::Friends(Thing::Space) => &[Part::Space],
            Story::Friends(Thing::Ledger { .. }) => &[Part::Ledger],
            Story::Friends(Thing::App { has_ledger: false }) => &[Part::Space, Part::Page],
            Story::Friends(Thing::App { .. }) => &[Part::Space, Part::Ledger, Part::Page],
            _ => &[],
        }
    }

    /// Whether a participant can write to a part now.
    pub(super) fn can_write(&self, node: usize, part: Part) -> bool {
        let has_quorum = self.plan.story == Story::Friends(Thing::Ledger { validators: 4 })
            || self.running().contains(&OWNER);
        match part {
            Part::Space => self.sharing.reader != Some(node),
            Part::Ledger => has_quorum,
            Part::Page => node == OWNER,
        }
    }

    pub(super) fn write(&self, node: usize, part: Part, number: u64) -> Result<()> {
        match part {
            Part::Space => self.api(node).put(&format!("{MAP}/{number}"), &json!(number)).map(drop),
            Part::Ledger => LEDGER.write(self.api(node), number).map(drop),
            Part::Page => {
                let mut numbers = self.sharing.written(part);
                numbers.insert(number);
                self.publish(&numbers, "").map(drop)
            }
        }
    }

    /// Publishes the app, and returns its link.
    pub(super) fn publish(&self, numbers: &BTreeSet<u64>, grants: &str) -> Result<String> {
        fs::create_dir_all(CLUB)?;
        fs::write(format!("{CLUB}/index.html"), format!("<p>{}</p>", json!(numbers)))?;
        self.must(OWNER, &format!("app publish {CLUB} --link {grants}"))
    }

    pub(super) fn read(&self, node: usize, part: Part) -> Result<BTreeSet<u64>> {
        let api = self.api(node);
        match part {
            Part::Space => {
                let entries = api.get(MAP)?["entries"].take();
                list(&entries)?.iter().map(|entry| Ok(text(&entry["key"])?.parse()?)).collect()
            }
            Part::Ledger => Ok(LEDGER.read(api, &BTreeSet::new())?.writes),
            Part::Page => {
                let request = page_request(&format!("{CLUB}.localhost"), "/");
                let page = ask(self.account(node)?, api.port, &request)?;
                let numbers = page.split_once("<p>").and_then(|(_, rest)| rest.split_once("</p>"));
                let (numbers, _) = numbers.with_context(|| format!("no page in {page:.200}"))?;
                Ok(serde_json::from_str(numbers)?)
            }
        }
    }
}
