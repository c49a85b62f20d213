//! HTTP API setup for `aether run`: the socket, certificates, and `api.json`, which tells the
//! user's CLI commands where the API is.

use std::path::{Path, PathBuf};

use aether_listener::{
    Tls,
    tls::{Certificates, ClientCa, Source},
};
use aether_mesh::{
    PeerId,
    access::{MAX_TERM, Role, SecretKey, Wall, wall_now},
};
use aether_node_api::{
    client::ApiFile,
    tls::{self_signed, to_pem},
};
use aether_node_frame::{server::tokens, settings::Api};
use anyhow::Context as _;
use tokio::net::TcpListener;

/// The name under which the API's certificate is registered for reloading.
const LISTENER: &str = "api";

/// Binds the API's listening socket.
pub(super) async fn bind(api: &Api) -> anyhow::Result<TcpListener> {
    let address = api.listen;
    let listener = TcpListener::bind(address).await.with_context(|| {
        format!(
            "failed to bind the HTTP API to {address}; choose another address with --api, or \
             a free port with --api 127.0.0.1:0"
        )
    })?;
    if !address.ip().is_loopback() && !api.is_tls() {
        tracing::warn!(
            %address,
            "the HTTP API is reachable from other machines without TLS, so tokens are sent in \
             cleartext and can be stolen; set api.tls = true"
        );
    }
    Ok(listener)
}

/// Returns the API's TLS configuration, if TLS is enabled.
pub(super) fn setup_tls(
    api: &Api,
    data: &Path,
    certificates: &Certificates,
    peer: PeerId,
) -> anyhow::Result<Option<Tls>> {
    if !api.is_tls() {
        return Ok(None);
    }
    let source =
        Source::files(api.certificate.as_deref(), api.key.as_deref()).unwrap_or_else(|| {
            let data = data.to_owned();
            let names = api.names();
            Source::new(move || self_signed(&data, &peer, &names, wall_now()))
        });
    // Optional at the TLS layer, because health probes have no client certificate.
    let client_ca = api.client_ca.clone().map(ClientCa::optional);
    let tls = certificates.add(LISTENER, source, client_ca, |config| {
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
    });
    tls.map(Some).context("failed to set up TLS for the HTTP API")
}

/// The writer that keeps `api.json` up to date while the node runs.
pub(super) struct ApiFileWriter {
    file: ApiFile,
    data: PathBuf,
    /// The key that signs the token.
    key: SecretKey,
    issued: Wall,
    certificates: Certificates,
}

impl ApiFileWriter {
    /// Writes the file, with a fresh token.
    pub(super) fn write(
        file: ApiFile,
        data: PathBuf,
        key: SecretKey,
        certificates: Certificates,
    ) -> anyhow::Result<Self> {
        let mut writer = Self { file, data, key, issued: Wall::default(), certificates };
        writer.rewrite(wall_now()).context("can't write api.json into the data folder")?;
        Ok(writer)
    }

    fn rewrite(&mut self, now: Wall) -> anyhow::Result<()> {
        let mut file = self.file.clone();
        file.token = Some(tokens::token(&self.key, Role::Admin, now, now + MAX_TERM)?.to_text());
        file.certificate = self.certificates.shown_by(LISTENER).as_ref().map(to_pem);
        file.write(&self.data)?;
        (self.file, self.issued) = (file, now);
        Ok(())
    }

    /// Whether half the token's lifetime has passed, or the clock was set back to before the token
    /// was issued.
    fn is_due(&self, now: Wall) -> bool {
        now < self.issued || now.since(self.issued) > MAX_TERM / 2
    }

    /// Writes the file again if the certificate has changed, or the token needs renewal.
    pub(super) fn refresh(&mut self, now: Wall) {
        let shown = self.certificates.shown_by(LISTENER).as_ref().map(to_pem);
        if shown == self.file.certificate && !self.is_due(now) {
            return;
        }
        match self.rewrite(now) {
            Ok(()) => tracing::info!("refreshed api.json"),
            Err(error) => tracing::warn!(%error, "failed to refresh api.json"),
        }
    }

    pub(super) const fn file(&self) -> &ApiFile {
        &self.file
    }

    /// Removes the file.
    pub(super) fn remove(&self) {
        self.file.remove(&self.data);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn an_unspecified_address_is_reached_over_loopback() {
        let reached =
            |text: &str, tls| aether_node_frame::settings::api::url(text.parse().unwrap(), tls);
        assert_eq!(reached("0.0.0.0:1", false), "http://127.0.0.1:1");
        assert_eq!(reached("[::]:1", true), "https://[::1]:1");
        assert_eq!(reached("10.0.0.1:1", false), "http://10.0.0.1:1");
    }

    #[test]
    fn the_token_of_the_file_is_replaced_in_time() {
        let data = tempfile::tempdir().unwrap();
        let api = "http://a".to_owned();
        let peer = "p".to_owned();
        let file = ApiFile { api, pid: 1, peer, token: None, certificate: None };
        let key = SecretKey::from_bytes([1; 32]);
        let mut writer =
            ApiFileWriter::write(file, data.path().into(), key, Certificates::default()).unwrap();
        let first = ApiFile::read(data.path()).unwrap().unwrap().token.unwrap();
        let now = writer.issued;
        assert!(!writer.is_due(now) && !writer.is_due(now + MAX_TERM / 3));
        assert!(writer.is_due(now - Duration::from_secs(1)) && writer.is_due(now + MAX_TERM));
        let late = now + (MAX_TERM / 2 + Duration::from_secs(1));
        assert!(writer.is_due(late));
        writer.rewrite(late).unwrap();
        assert!(!writer.is_due(late));
        assert_ne!(ApiFile::read(data.path()).unwrap().unwrap().token.unwrap(), first);
        writer.remove();
        assert_eq!(ApiFile::read(data.path()).unwrap(), None);
    }
}
