//! What three edges do if the machine of one has a clock that is hours off, or a full disk.

use std::{fs, net::Ipv4Addr};

use anyhow::{Result, ensure};

use super::fleet::Fleet;
use crate::{
    clock::{self, PATIENCE, note, until},
    edges::{
        browser::Browser,
        places::{self, NAME},
        resolver,
    },
    http::{status_of, text},
    machine::{contains, faketime_library},
    proto::edges::pages::{NOBODY, Request},
};

const ALL: [usize; 3] = [0, 1, 2];
const VICTIM: usize = 2;
const OTHERS: [usize; 2] = [0, 1];
/// How far the victim's clock is off, in seconds.
const SKEW: i64 = 2 * 3600;

pub(super) fn run(fleet: &mut Fleet) -> Result<()> {
    let sandbox = fleet.use_own_disks()?;
    fs::create_dir("site")?;
    add_edge(fleet, "")?;
    publish(fleet, "first")?;
    let site = format!("--site {}", text(&fleet[0].ask("cdn status")?["ticket"])?);
    add_edge(fleet, &site)?;
    add_edge(fleet, &site)?;
    until(|| all_name(&ALL))?;

    note("an edge whose clock is behind is left out once it misses a change");
    restart_victim(fleet, -SKEW)?;
    contains(&publish(fleet, "second")?, "2 of 3 edges")?;
    until(|| all_name(&OTHERS))?;

    note("an edge whose clock is ahead takes changes, and makes none");
    restart_victim(fleet, SKEW)?;
    publish(fleet, "third")?;
    let request = Request { target: "/".to_owned(), user: NOBODY };
    until(|| {
        let page = Browser::default().get((places::edge(VICTIM), 80).into(), NAME, &request)?;
        ensure!(page.body == "third", "the edge serves {:?}", page.body);
        Ok(())
    })?;
    let purge = fleet[VICTIM].command("cdn purge --all", PATIENCE)?;
    ensure!(!purge.is_ok(), "a purge was dated two hours ahead");
    contains(&purge.text(), "minutes ahead")?;

    note("a load balancer keeps an edge on a full disk until it misses a change");
    restart_victim(fleet, 0)?;
    let ready = |query| fleet[VICTIM].api.get(&format!("/health/ready{query}"));
    let is_unready = |query| ready(query).is_err_and(|error| status_of(&error) == Some(503));
    until(|| sandbox.fill_disk(&fleet[VICTIM].name))?;
    ensure!(clock::wait(PATIENCE, || is_unready("")), "a node with a full disk stays ready");
    until(|| ready("?local=true"))?;
    publish(fleet, "fourth")?;
    ensure!(clock::wait(PATIENCE, || is_unready("?local=true")), "a stale edge stays ready");
    until(|| all_name(&OTHERS))?;
    fleet.time("all faults handled after", clock::now());
    Ok(())
}

/// Starts an edge that knows the others only by the ticket.
fn add_edge(fleet: &mut Fleet, site: &str) -> Result<()> {
    let edge = fleet.add(1, None)?[0];
    let ip = places::edge(edge);
    fleet[edge].role =
        format!("cdn run --http {ip}:80 --address {ip} --dns {ip}:53 --dns-name {NAME} {site}");
    fleet[edge].variables.push(("AETHER_EDGE__LINGER", "0s"));
    fleet.start(&[edge])?;
    until(|| fleet[edge].must("cdn status")).map(drop)
}

fn restart_victim(fleet: &mut Fleet, seconds_ahead: i64) -> Result<()> {
    fleet.stop(VICTIM, "TERM")?;
    fleet[VICTIM].faketime = Some(faketime_library()?);
    fleet[VICTIM].set_clock(seconds_ahead)?;
    fleet.start(&[VICTIM])?;
    until(|| fleet[VICTIM].must("cdn status"))?;
    until(|| all_name(&ALL))
}

/// Fails unless every name server names exactly these edges.
fn all_name(edges: &[usize]) -> Result<()> {
    for server in ALL {
        let mut named = resolver::ask(Ipv4Addr::LOCALHOST, server)?.edges;
        named.sort_unstable();
        ensure!(named == edges, "edge {server} names {named:?} instead of {edges:?}");
    }
    Ok(())
}

fn publish(fleet: &Fleet, page: &str) -> Result<String> {
    fs::write("site/index.html", page)?;
    Ok(fleet[0].must("cdn publish site")?.text())
}
