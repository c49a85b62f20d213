//! Fetches one page on a new connection, and verifies the certificate if there is TLS.

use std::{
    io::{self, ErrorKind, Read, Write},
    net::{SocketAddr, TcpStream},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use rustls::{
    ClientConfig, ClientConnection, RootCertStore, StreamOwned,
    client::Resumption,
    crypto::aws_lc_rs,
    pki_types::{CertificateDer, ServerName, pem::PemObject as _},
};

use crate::{
    clock::now,
    proto::edges::pages::{NOBODY, RULES_HEADER, Request, Response},
};

/// After this time a visitor gives up, and reloads.
const TIMEOUT: Duration = Duration::from_secs(4);

#[derive(Clone, Default)]
pub(crate) struct Browser {
    tls: Option<Arc<ClientConfig>>,
}

impl Browser {
    /// Returns a browser that speaks HTTPS, and trusts only this root.
    pub(super) fn trusting(pem: &str) -> Result<Self> {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(pem.as_bytes())?)?;
        let config = ClientConfig::builder_with_provider(aws_lc_rs::default_provider().into());
        let config = config.with_safe_default_protocol_versions()?.with_root_certificates(roots);
        let mut config = config.with_no_client_auth();
        // A resumed session shows no certificate.
        config.resumption = Resumption::disabled();
        Ok(Self { tls: Some(config.into()) })
    }

    pub(super) const fn port(&self) -> u16 {
        if self.tls.is_some() { 443 } else { 80 }
    }

    pub(crate) fn get(
        &self,
        address: SocketAddr,
        host: &str,
        request: &Request,
    ) -> Result<Response> {
        let deadline = now() + TIMEOUT;
        let stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
        stream.set_read_timeout(Some(TIMEOUT / 16))?;
        stream.set_nodelay(true)?;
        let stream = Timed { stream, deadline };
        let Request { target, user } = request;
        let cookie =
            if *user == NOBODY { String::new() } else { format!("Cookie: user={user}\r\n") };
        let head = format!("GET {target} HTTP/1.0\r\nHost: {host}\r\n{cookie}\r\n");
        let Some(tls) = &self.tls else { return exchange(stream, &head) };
        let name = ServerName::try_from(host.to_owned())?;
        exchange(StreamOwned::new(ClientConnection::new(Arc::clone(tls), name)?, stream), &head)
    }
}

fn exchange(mut stream: impl Read + Write, head: &str) -> Result<Response> {
    stream.write_all(head.as_bytes())?;
    let mut bytes = Vec::new();
    let ended = stream.read_to_end(&mut bytes);
    let text = String::from_utf8_lossy(&bytes);
    let Some((head, body)) = text.split_once("\r\n\r\n") else {
        return Err(ended.err().context("the connection was closed")?.into());
    };
    let status = head.split(' ').nth(1).unwrap_or_default();
    ensure!(status == "200", "status {status} {:.100?}", body.trim());
    let number = |name: &str| {
        let mut fields = head.lines().filter_map(|line| line.split_once(": "));
        fields.find(|(key, _)| key.eq_ignore_ascii_case(name))?.1.parse::<u32>().ok()
    };
    match number("content-length") {
        Some(length) => ensure!(body.len() >= length as usize, "the body was cut off"),
        None => drop(ended?),
    }
    Ok(Response { rules: number(RULES_HEADER).unwrap_or_default(), body: body.to_owned() })
}

/// A connection whose reads fail after a time on the [clock](crate::clock).
struct Timed {
    stream: TcpStream,
    deadline: Duration,
}

impl Read for Timed {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while now() < self.deadline {
            match self.stream.read(buffer) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                result => return result,
            }
        }
        Err(ErrorKind::TimedOut.into())
    }
}

impl Write for Timed {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.stream.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}
