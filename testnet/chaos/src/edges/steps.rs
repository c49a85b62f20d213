//! Brings faults about, ends them, and makes the operator's changes.

use std::fs;

use anyhow::{Result, ensure};

use super::{Edges, HEALTH_PATH, authority, origin, places};
use crate::{
    clock::{self, PATIENCE, note, now, until},
    http::text,
    machine::Machine,
    proto::edges::{
        Change, Outage, Source, Step,
        pages::{self, FILES, NEWS, NOBODY, RULES_HEADER},
    },
};

impl Edges {
    pub(super) fn take(&mut self, step: Step) -> Result<()> {
        self.count(step);
        match step {
            Step::Join(edge) => self.join(edge)?,
            Step::Kill(edge) => self.machines[edge].kill(),
            Step::Stop(edge) => self.machines[edge].signal("TERM")?,
            Step::Restart(edge) => {
                self.machines[edge].kill();
                self.start(edge)?;
            }
            Step::Freeze(edge) => self.machines[edge].signal("STOP")?,
            Step::Drain(edge) => self.must(edge, "cdn drain")?,
            Step::Cut(edge) => {
                let mut others: Vec<_> = self.machines.iter().map(Machine::endpoint).collect();
                self.sandbox.cut(&[others.remove(edge)], &others)?;
            }
            Step::Wipe(edge) | Step::LoseDisk(edge) => {
                let machine = &mut self.machines[edge];
                machine.kill();
                // An edge that has only just joined may have no folder yet.
                fs::create_dir_all(machine.data())?;
                match step {
                    Step::Wipe(_) => machine.wipe()?,
                    _ => fs::remove_dir_all(machine.data())?,
                }
                self.with_origin.insert(edge);
                self.start(edge)?;
            }
            Step::FillDisk(edge) => until(|| self.sandbox.fill_disk(&self.machines[edge].name))?,
            Step::LoseOrigin(edge, outage) => {
                let all = 0..self.machines.len();
                for edge in all.filter(|one| edge.is_none_or(|edge| edge == *one)) {
                    self.lose_origin(edge, outage)?;
                }
            }
            Step::LoseAuthority => {
                self.sandbox.refuse(&format!("tcp dport {}", authority::PORT))?
            }
            Step::Change(change, edge) => self.change(change, edge)?,
        }
        Ok(())
    }

    fn count(&self, step: Step) {
        let mut judge = self.record.judge();
        let facts = &judge.facts;
        let is_folder = self.plan.setting.source == Source::Folder;
        let what = match step {
            Step::Join(_) if facts.is_authority_away => "joins without the authority",
            Step::Join(_) => "other joins",
            Step::Kill(_) => "kills",
            Step::Stop(_) => "stops",
            Step::Restart(_) => "restarts",
            Step::Freeze(_) => "freezes",
            Step::Drain(_) => "drains",
            Step::Cut(_) => "cuts",
            Step::Wipe(_) | Step::LoseDisk(_) if facts.edges() == 1 => "wipes of the only edge",
            Step::Wipe(edge) | Step::LoseDisk(edge) if facts.edge(edge).is_cut => {
                "wipes of an edge that is cut off"
            }
            Step::Wipe(_) | Step::LoseDisk(_) => "other wipes",
            Step::FillDisk(_) => "full disks",
            Step::LoseOrigin(Some(_), _) => "losses of the origin at one edge",
            Step::LoseOrigin(None, _) => "losses of the origin at all edges",
            Step::LoseAuthority => "losses of the authority",
            Step::Change(Change::Source, _) if is_folder => "new folders",
            Step::Change(Change::Source, _) => "new origins",
            Step::Change(Change::Rules, _) => "new rules",
            Step::Change(Change::Purge, _) => "purges",
        };
        if let Step::Kill(_) | Step::LoseDisk(_) | Step::Wipe(_) = step
            && facts.must_serve_new_folder()
        {
            judge.count("losses of an edge just after publishing");
        }
        judge.count(what);
    }

    fn lose_origin(&self, edge: usize, outage: Outage) -> Result<()> {
        let address = places::origin_of(edge);
        match outage {
            Outage::Refused => self.sandbox.refuse(&format!("ip daddr {address}"))?,
            Outage::Silent => self.sandbox.swallow(&format!("ip daddr {address}"))?,
            Outage::Failing => drop(self.origins.content().failing.insert(address.into())),
        }
        Ok(())
    }

    pub(super) fn heal(&mut self) -> Result<()> {
        let facts = self.record.judge().facts.clone();
        let edges = || (0..facts.edges()).map(|edge| (edge, facts.edge(edge)));
        for (edge, _) in edges().filter(|(_, state)| state.is_down) {
            let machine = &mut self.machines[edge];
            ensure!(clock::wait(PATIENCE, || !machine.is_running()), "edge {edge} ignores SIGTERM");
        }
        self.sandbox.reconnect()?;
        self.origins.content().failing.clear();
        for (edge, state) in edges() {
            if state.is_full {
                self.sandbox.free_disk(&self.machines[edge].name)?;
            }
            if state.is_down {
                self.start(edge)?;
            }
            if state.is_frozen {
                self.machines[edge].signal("CONT")?;
            }
        }
        self.record.judge().on_healed(now());
        for (edge, _) in edges().filter(|(_, state)| state.is_drained) {
            self.must(edge, "cdn drain --off")?;
        }
        if facts.are_settings_lost() {
            // That is what an edge advises when it is asked to change settings that it lacks.
            note("== the operator starts the only edge without its ticket");
            self.ticket = None;
            self.record.judge().on_step(now(), Step::Restart(0));
            self.machines[0].kill();
            self.start(0)?;
            self.set_up()?;
            self.change(Change::Source, 0)?;
        }
        Ok(())
    }

    /// Takes a new site's ticket, and sets its rules. That for public files matches private pages.
    pub(super) fn set_up(&mut self) -> Result<()> {
        self.await_api(0)?;
        let site = until(|| self.machines[0].api.get("/v1/cdn"))?;
        self.ticket = Some(text(&site["ticket"])?.to_owned());
        self.must(0, "cdn rule /my/ no-store")?;
        self.must(0, "cdn rule *.json max-age=600")?;
        self.change(Change::Rules, 0)
    }

    pub(super) fn change(&mut self, change: Change, edge: usize) -> Result<()> {
        let source = self.plan.setting.source;
        if change == Change::Purge && source == Source::Folder {
            // A folder's pages change only with the folder.
            return self.must(edge, "cdn purge --all");
        }
        let version = self.versions.get(&change).map_or(1, |last| last + 1);
        self.versions.insert(change, version);
        let line = match change {
            Change::Source if source == Source::Folder => {
                format!("cdn publish {}", write_folder(version)?)
            }
            Change::Source => {
                self.origins.start(version)?;
                let health = format!("--health {HEALTH_PATH}");
                let health = if source == Source::CheckedOrigin { &health } else { "" };
                format!("cdn origin {} {health}", origin::url(version))
            }
            Change::Rules => format!("cdn rule / --set-header {RULES_HEADER}:{version}"),
            Change::Purge => {
                self.origins.content().edition = version;
                format!("cdn purge {NEWS}")
            }
        };
        if let Err(error) = self.must(edge, &line) {
            if !line.contains("publish") || !self.record.judge().facts.is_publisher_alone() {
                return Err(error);
            }
            note(&error.to_string());
            self.record.judge().count("folders refused for want of a second copy");
            self.must(edge, &format!("{line} --copies 1"))?;
        }
        self.record.judge().on_changed(change, version);
        Ok(())
    }

    /// Runs a command that must succeed.
    fn must(&self, edge: usize, line: &str) -> Result<()> {
        let reply = self.machines[edge].command(line, PATIENCE)?;
        let said = format!("{} {}", reply.output, reply.errors).replace('\n', " ");
        let said = format!("`aether {line}` at edge {edge}: {}", said.trim());
        ensure!(reply.is_ok(), said);
        note(&said);
        Ok(())
    }
}

/// Writes a folder that shares no file with another version, and returns its name.
fn write_folder(version: u32) -> Result<String> {
    let folder = format!("site{version}");
    fs::create_dir_all(format!("{folder}/files"))?;
    for path in (0..FILES).map(pages::file).chain([NEWS.to_owned()]) {
        fs::write(format!("{folder}{path}"), pages::body(version, 0, NOBODY, &path))?;
    }
    Ok(folder)
}
