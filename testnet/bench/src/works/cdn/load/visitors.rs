//! The visitors other than `wrk`, with or without TLS.

use std::{net::Ipv4Addr, ops::Range, sync::Arc, time::Duration};

use anyhow::{Result, ensure};
use rustls::{ClientConfig, RootCertStore, crypto::aws_lc_rs, pki_types::CertificateDer};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::TcpStream,
    time::sleep,
};
use tokio_rustls::TlsConnector;

/// With this header, requests by TLS get the objects that were stored without it.
pub(super) const SCHEME: (&str, &str) = ("x-forwarded-proto", "http");

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Where visitors reach a cache.
pub(super) struct Entrance {
    pub(super) port: u16,
    tls: Option<TlsConnector>,
}

impl Entrance {
    pub(super) const fn plain(port: u16) -> Self {
        Self { port, tls: None }
    }

    /// Uses TLS from now on.
    pub(super) fn trust(&mut self, certificate: CertificateDer<'static>) -> Result<()> {
        let mut roots = RootCertStore::empty();
        roots.add(certificate)?;
        let config = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()));
        let config = config.with_safe_default_protocol_versions()?.with_root_certificates(roots);
        self.tls = Some(Arc::new(config.with_no_client_auth()).into());
        Ok(())
    }

    /// Returns the URL of the most popular object.
    pub(super) fn url(&self) -> String {
        format!("{}://127.0.0.1:{}/1", if self.tls.is_some() { "https" } else { "http" }, self.port)
    }

    /// Sends requests for objects, with further header lines. The last one ends the connection.
    async fn request(&self, objects: Range<u64>, lines: &str) -> Result<Box<dyn Stream>> {
        let plain = TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)).await?;
        let mut stream: Box<dyn Stream> = match &self.tls {
            Some(tls) => Box::new(tls.connect(Ipv4Addr::LOCALHOST.into(), plain).await?),
            None => Box::new(plain),
        };
        let lines =
            format!("host: 127.0.0.1:{}\r\n{}: {}\r\n{lines}", self.port, SCHEME.0, SCHEME.1);
        let heads: Vec<_> =
            objects.map(|object| format!("GET /{object} HTTP/1.1\r\n{lines}")).collect();
        stream.write_all((heads.join("\r\n") + "connection: close\r\n\r\n").as_bytes()).await?;
        stream.flush().await?;
        Ok(stream)
    }

    /// Downloads objects one after another.
    pub(super) async fn fetch(&self, objects: Range<u64>, lines: &str) -> Result<()> {
        let mut responses = Vec::new();
        self.request(objects, lines).await?.read_to_end(&mut responses).await?;
        ensure!(responses.starts_with(b"HTTP/1.1 200"), "the cache refuses a request");
        Ok(())
    }

    /// Downloads an object at 50 kB/s, again and again. Returns only with an error.
    pub(super) async fn download_slowly(&self, object: u64) -> Result<()> {
        loop {
            let mut stream = self.request(object..object + 1, "").await?;
            while tokio::io::copy(&mut (&mut stream).take(50_000), &mut tokio::io::sink()).await?
                > 0
            {
                sleep(Duration::from_secs(1)).await;
            }
        }
    }
}
