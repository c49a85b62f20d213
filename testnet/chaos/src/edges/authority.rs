//! Pebble, the test authority of Let's Encrypt. It finds the site by the edges' own name servers.

use std::{
    fs::{self, File},
    net::{Ipv4Addr, UdpSocket},
    process::{Command, Stdio},
    thread,
};

use anyhow::{Context as _, Result};
use serde_json::json;

use super::{
    browser::Browser,
    record::Record,
    resolver::{self, MAX_MESSAGE, Resolver},
};
use crate::{
    clock::until,
    proto::edges::pages::{NOBODY, Request},
};

pub(super) const PORT: u16 = 14_000;
const MANAGEMENT_PORT: u16 = 15_000;
const HOST: &str = "127.0.0.1";
/// The certificate of Pebble's own ports.
const CERTIFICATE: &str = "pebble.pem";
const LOG: &str = "pebble.log";
const SHORT_LIFE_SECONDS: u64 = 60;
const LONG_LIFE_SECONDS: u64 = 90 * 24 * 3600;

/// Returns the settings by which an edge orders from this authority.
pub(super) fn settings() -> String {
    format!("acme_directory = 'https://{HOST}:{PORT}/dir'\nacme_ca = '{CERTIFICATE}'\n")
}

/// Returns how many certificates have been issued.
pub(super) fn issued() -> u64 {
    fs::read_to_string(LOG).unwrap_or_default().matches("Issued certificate").count() as u64
}

/// Starts the authority, which ends with the seed's namespaces. Returns a browser that trusts it.
pub(super) fn start(renews: bool, record: &Record) -> Result<Browser> {
    let own = rcgen::generate_simple_self_signed([HOST.to_owned()])?;
    fs::write(CERTIFICATE, own.cert.pem())?;
    fs::write("pebble.key", own.key_pair.serialize_pem())?;
    let settings = json!({"pebble": {
        "listenAddress": format!("{HOST}:{PORT}"),
        "managementListenAddress": format!("{HOST}:{MANAGEMENT_PORT}"),
        "certificate": CERTIFICATE,
        "privateKey": "pebble.key",
        "httpPort": 80,
        "tlsPort": 443,
        "certificateValidityPeriod": if renews { SHORT_LIFE_SECONDS } else { LONG_LIFE_SECONDS },
    }});
    fs::write("pebble.json", settings.to_string())?;
    start_resolver(record.clone())?;

    let log = File::create(LOG)?;
    let mut command = Command::new("pebble");
    command.args(["-config", "pebble.json", "-dnsserver", &format!("{HOST}:{}", resolver::PORT)]);
    command.envs([("PEBBLE_VA_NOSLEEP", "1"), ("PEBBLE_WFE_NONCEREJECT", "0")]);
    command.env("PEBBLE_AUTHZREUSE", "0").stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
    command.spawn().context("can't start pebble")?;

    let manager = Browser::trusting(&own.cert.pem())?;
    let address = (Ipv4Addr::LOCALHOST, MANAGEMENT_PORT).into();
    let request = Request { target: "/roots/0".to_owned(), user: NOBODY };
    let root = until(|| manager.get(address, HOST, &request)).context("pebble doesn't answer")?;
    Browser::trusting(&root.body)
}

/// Passes Pebble's queries on to the edges, each in a thread of its own.
fn start_resolver(record: Record) -> Result<()> {
    let socket = UdpSocket::bind((HOST, resolver::PORT))?;
    thread::spawn(move || -> Result<()> {
        let mut buffer = [0; MAX_MESSAGE];
        for turn in 0.. {
            let (length, client) = socket.recv_from(&mut buffer)?;
            let socket = socket.try_clone()?;
            let servers = record.judge().facts.edges();
            thread::spawn(move || -> Result<usize> {
                let mut resolver = Resolver::new(Ipv4Addr::LOCALHOST, turn);
                let reply = resolver.forward(servers, &buffer[..length])?;
                Ok(socket.send_to(&reply.to_vec()?, client)?)
            });
        }
        Ok(())
    });
    Ok(())
}
