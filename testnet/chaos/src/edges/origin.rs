//! The site's origin servers. A former one keeps running, so that a return to it shows.

use std::{
    collections::BTreeSet,
    io::{BufRead as _, BufReader, Write as _},
    net::{IpAddr, Ipv4Addr, TcpListener, TcpStream},
    sync::{Arc, Mutex, MutexGuard},
    thread,
};

use anyhow::Result;

use super::places::ORIGIN;
use crate::proto::edges::pages::{self, NOBODY, PRIVATE};

/// The port of the first origin. Each later one has the next.
const FIRST_PORT: u32 = 9000;

#[derive(Default)]
pub(super) struct Content {
    pub(super) edition: u32,
    /// The addresses at which every request fails.
    pub(super) failing: BTreeSet<IpAddr>,
}

#[derive(Clone, Default)]
pub(super) struct Origins(Arc<Mutex<Content>>);

pub(super) fn url(version: u32) -> String {
    format!("http://{ORIGIN}:{}", FIRST_PORT + version)
}

impl Origins {
    pub(super) fn content(&self) -> MutexGuard<'_, Content> {
        self.0.lock().expect("no thread panics")
    }

    /// Starts a server, whose threads end with the seed's process.
    pub(super) fn start(&self, version: u32) -> Result<()> {
        let port = u16::try_from(FIRST_PORT + version)?;
        let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, port))?;
        let origins = self.clone();
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let origins = origins.clone();
                thread::spawn(move || origins.serve(version, &stream));
            }
        });
        Ok(())
    }

    fn serve(&self, version: u32, mut stream: &TcpStream) -> Result<()> {
        let address = stream.local_addr()?.ip();
        let mut lines = BufReader::new(stream).lines().map_while(Result::ok);
        while let Some(first) = lines.next() {
            let fields: Vec<String> = lines.by_ref().take_while(|line| !line.is_empty()).collect();
            let user = fields.iter().find_map(|field| field.split_once(": user="));
            let user = user.map_or(NOBODY, |(_, user)| user);
            let path = first.split([' ', '?']).nth(1).unwrap_or_default();
            let (head, body) = self.respond(version, address, user, path);
            let length = body.len();
            let body = if first.starts_with("HEAD") { "" } else { &body };
            let response = format!("HTTP/1.1 {head}\r\nContent-Length: {length}\r\n\r\n{body}");
            stream.write_all(response.as_bytes())?;
        }
        Ok(())
    }

    /// Returns the status with one header, and the body.
    fn respond(&self, version: u32, address: IpAddr, user: &str, path: &str) -> (String, String) {
        let content = self.content();
        if content.failing.contains(&address) {
            return ("503 Service Unavailable".to_owned(), String::new());
        }
        let (header, user) = match PRIVATE.iter().find(|(private, _)| *private == path) {
            Some((_, header)) => (*header, user),
            None => ("Cache-Control: max-age=600", NOBODY),
        };
        (format!("200 OK\r\n{header}"), pages::body(version, content.edition, user, path))
    }
}
