//! A client of one node's API on the loopback interface.
//!
//! It speaks HTTP/1.0, where a response ends with its connection. So no request is ever repeated
//! or sent on a connection to an earlier process.

use std::{
    fmt,
    io::{Read as _, Write as _},
    net::{Ipv4Addr, TcpStream},
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

/// A write that times out may still take effect.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(8);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Api {
    pub(crate) port: u16,
    /// The port of the workload's own listener, if it has one.
    pub(crate) listener_port: u16,
    pub(crate) timeout: Duration,
}

/// A response of any status.
pub(crate) struct Answer {
    pub(crate) status: u16,
    /// Whether it says that it may be old.
    pub(crate) is_marked: bool,
    body: String,
}

impl Answer {
    pub(crate) fn ensure_success(&self) -> Result<()> {
        ensure!(self.status / 100 == 2, Refusal { status: self.status, reason: self.words() });
        Ok(())
    }

    pub(crate) fn json(&self) -> Result<Value> {
        self.ensure_success()?;
        Ok(if self.body.is_empty() { Value::Null } else { serde_json::from_str(&self.body)? })
    }

    /// Like [`json`](Self::json), but an answer that may be old is an error too.
    pub(crate) fn current(&self) -> Result<Value> {
        let json = self.json()?;
        ensure!(!self.is_marked, "the answer may be old");
        Ok(json)
    }

    /// Returns the telling part of a refusal.
    pub(crate) fn words(&self) -> String {
        let json: Value = serde_json::from_str(&self.body).unwrap_or_default();
        json.get("detail").or(json.get("reasons")).map_or(self.body.clone(), Value::to_string)
    }
}

impl Api {
    pub(crate) const fn listener(self) -> Self {
        Self { port: self.listener_port, ..self }
    }

    pub(crate) const fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    pub(crate) fn get(self, path: &str) -> Result<Value> {
        self.send("GET", path, &[])
    }

    /// Like [`get`](Self::get), but returns any response.
    pub(crate) fn ask(self, path: &str) -> Result<Answer> {
        self.answer("GET", path, "", &[])
    }

    pub(crate) fn post(self, path: &str, body: &Value) -> Result<Value> {
        self.request("POST", path, "application/json", body.to_string().as_bytes())
    }

    pub(crate) fn put(self, path: &str, body: &Value) -> Result<Value> {
        self.request("PUT", path, "application/json", body.to_string().as_bytes())
    }

    pub(crate) fn send(self, method: &str, path: &str, body: &[u8]) -> Result<Value> {
        self.request(method, path, "application/octet-stream", body)
    }

    fn request(self, method: &str, path: &str, kind: &str, body: &[u8]) -> Result<Value> {
        let headers = format!("Content-Type: {kind}\r\n");
        self.answer(method, path, &headers, body)?.json()
    }

    pub(crate) fn connect(self) -> Result<TcpStream> {
        let address = (Ipv4Addr::LOCALHOST, self.port).into();
        let stream = TcpStream::connect_timeout(&address, self.timeout)?;
        stream.set_read_timeout(Some(self.timeout))?;
        stream.set_write_timeout(Some(self.timeout))?;
        Ok(stream)
    }

    /// Returns the status and the body of any response. Each header ends with a line break.
    pub(crate) fn exchange(
        self,
        method: &str,
        path: &str,
        headers: &str,
        body: &[u8],
    ) -> Result<(u16, String)> {
        self.answer(method, path, headers, body).map(|answer| (answer.status, answer.body))
    }

    pub(crate) fn answer(
        self,
        method: &str,
        path: &str,
        headers: &str,
        body: &[u8],
    ) -> Result<Answer> {
        let mut stream = self.connect()?;
        let head = format!(
            "{method} {path} HTTP/1.0\r\nHost: 127.0.0.1:{}\r\n{headers}Content-Length: {}\r\n\r\n",
            self.port,
            body.len()
        );
        stream.write_all(&[head.as_bytes(), body].concat())?;
        let mut response = Vec::new();
        stream.read_to_end(&mut response).context("no answer")?;
        let response = String::from_utf8_lossy(&response);
        let (head, body) = response.split_once("\r\n\r\n").context("no answer")?;
        Ok(Answer {
            status: head.split(' ').nth(1).unwrap_or_default().parse()?,
            is_marked: head.lines().any(|line| line.eq_ignore_ascii_case("aether-stale: true")),
            body: body.to_owned(),
        })
    }
}

#[derive(Debug)]
struct Refusal {
    status: u16,
    reason: String,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {:.300}", self.status, self.reason)
    }
}

/// Returns the status with which a request was refused, or `None` if it got no answer.
pub(crate) fn status_of(error: &anyhow::Error) -> Option<u16> {
    error.downcast_ref::<Refusal>().map(|refusal| refusal.status)
}

pub(crate) fn list(value: &Value) -> Result<&Vec<Value>> {
    value.as_array().with_context(|| format!("expected a list, but got {value}"))
}

pub(crate) fn text(value: &Value) -> Result<&str> {
    value.as_str().with_context(|| format!("expected a string, but got {value}"))
}

pub(crate) fn number(value: &Value) -> Result<u64> {
    value.as_u64().with_context(|| format!("expected a number, but got {value}"))
}
