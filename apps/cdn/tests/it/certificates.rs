//! Certificates that pass between the edges of a site. Orders that succeed need a real authority:
//! see `apps/node/tests/acme.sh`.

use std::{
    fs,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use aether_cdn::{
    Source,
    hosting::{CertificateStatus, HostOptions, Port, Site, SiteHost, Sites},
};
use aether_crdt::Spaces;
use aether_mesh::{CallFailed, Node, Preset};
use ciborium::{Value, cbor};
use rcgen::{CertificateParams, CertifiedKey, KeyPair, date_time_ymd};
use reqwest::{Certificate, Client};
use rustls::{ClientConfig, RootCertStore};
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::{response, until, web::Web};

const ANY_PORT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// Returns a certificate that is valid from the start of a year.
fn certificate(domain: &str, year: i32) -> CertifiedKey {
    let mut params = CertificateParams::new([domain.to_owned()]).unwrap();
    params.not_before = date_time_ymd(year, 1, 1);
    let key_pair = KeyPair::generate().unwrap();
    CertifiedKey { cert: params.self_signed(&key_pair).unwrap(), key_pair }
}

/// A mesh with an origin, and an authority that refuses everything for an hour.
struct World {
    mesh: &'static str,
    origin: Web,
    authority: Web,
}

struct Host {
    host: SiteHost,
    node: Node,
    data: TempDir,
}

impl World {
    async fn new(mesh: &'static str) -> Self {
        let origin = Web::new(|_| response(200, "", "hello")).await;
        let authority = Web::new(|_| response(429, "retry-after: 3600", "")).await;
        Self { mesh, origin, authority }
    }

    fn site(&self, name: &str) -> Site {
        Site::named(name).source(Source::server(&self.origin.address()))
    }

    /// Starts a host whose folder has certificates, each given with its file's name.
    async fn start(&self, sites: Sites, stored: &[(&str, &CertifiedKey)]) -> Host {
        let data = tempfile::tempdir().unwrap();
        let node = Node::builder(Preset::Local).mesh(self.mesh).spawn().await.unwrap();
        let directory = self.authority.address();
        for (name, CertifiedKey { cert, key_pair }) in stored {
            let text = format!("# {directory} \n{}{}", cert.pem(), key_pair.serialize_pem());
            fs::write(data.path().join(format!("{name}.pem")), text).unwrap();
        }
        // Any root will do, so that the test needs none of the system's.
        let roots = data.path().join("roots");
        fs::write(&roots, certificate("root.example", 2000).cert.pem()).unwrap();
        let mut options = HostOptions::new(ANY_PORT);
        options.redirect = (!sites.domains.is_empty()).then_some(ANY_PORT);
        options.acme.directory = Some(directory);
        options.acme.roots = Some(roots);
        options.acme.folder = Some(data.path().to_owned());
        let spaces = Spaces::open(&node).await.unwrap();
        let host = SiteHost::start(&node, &spaces, &sites, options).await.unwrap();
        Host { host, node, data }
    }
}

impl Host {
    async fn joined(&self) -> Sites {
        Sites::new(Site::existing(self.host.first().ticket().await.unwrap()))
    }

    /// Whether a client that trusts only this certificate is served.
    async fn shows(&self, name: &str, trusted: &CertifiedKey) -> bool {
        let address = self.host.address(Port::Sites).unwrap();
        let client = Client::builder()
            .no_proxy()
            .resolve(name, address)
            .timeout(Duration::from_secs(60))
            .tls_certs_only([Certificate::from_der(trusted.cert.der()).unwrap()]);
        client
            .build()
            .unwrap()
            .get(format!("https://{name}:{}", address.port()))
            .send()
            .await
            .is_ok()
    }

    fn status(&self, domain: &str) -> CertificateStatus {
        self.host.certificates().into_iter().find(|status| status.domain == domain).unwrap()
    }

    async fn until_problem(&self, domain: &str, words: &str) {
        let says = || self.status(domain).problem.is_some_and(|problem| problem.contains(words));
        until(words, async || says()).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn edges_get_the_latest_certificate_from_each_other_without_the_authority() {
    let world = World::new("cdn shares").await;
    let older = certificate("*.shop.example", 2001);
    let newer = certificate("*.shop.example", 2002);
    let sites = Sites::new(world.site("shop")).domain("*.shop.example");
    let first = world.start(sites, &[("+.shop.example", &older)]).await;
    let joined = first.joined().await.domain("*.shop.example");
    let empty = world.start(joined.clone(), &[]).await;
    until("the handover", async || empty.shows("a.shop.example", &older).await).await;

    let third = world.start(joined, &[("+.shop.example", &newer)]).await;
    for edge in [&first, &empty, &third] {
        until("the newer one", async || edge.shows("b.shop.example", &newer).await).await;
    }
    let file = || fs::read_to_string(empty.data.path().join("+.shop.example.pem")).unwrap();
    until("the file", async || file().contains(&newer.cert.pem())).await;
    assert_eq!(world.authority.asked(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refusal_holds_for_all_edges() {
    let world = World::new("cdn refused").await;
    let first = world.start(Sites::new(world.site("shop")).domain("shop.example"), &[]).await;
    let joined = first.joined().await.domain("shop.example");
    let (second, third) = tokio::join!(world.start(joined.clone(), &[]), world.start(joined, &[]));
    for edge in [&first, &second, &third] {
        edge.until_problem("shop.example", "429").await;
    }
    assert_eq!(world.authority.asked(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wildcard_needs_an_edge_that_answers_dns() {
    let world = World::new("cdn wildcard").await;
    let edge = world.start(Sites::new(world.site("shop")).domain("*.shop.example"), &[]).await;
    edge.until_problem("*.shop.example", "no edge of the site answers DNS").await;
    assert_eq!(world.authority.asked(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partner_gets_certificates_only_while_it_is_allowed() {
    let world = World::new("cdn partner keys").await;
    let shop = certificate("shop.example", 2001);
    let sites = Sites::new(world.site("shop")).domain("shop.example");
    let own = world.start(sites, &[("shop.example", &shop)]).await;
    let edge = own.host.first().edge().clone();
    let ticket = edge.invite("friend").await.unwrap().to_string();
    let sites = Sites::new(Site::existing(ticket)).domain("shop.example");
    let partner = world.start(sites.clone(), &[]).await;
    partner.until_problem("shop.example", "doesn't hand its certificates").await;
    assert_eq!(partner.status("shop.example").expires, None);

    edge.allow_certificates("friend", true).await.unwrap();
    assert_eq!(edge.partners_with_certificates(), ["friend"]);
    until("the handover", async || partner.shows("shop.example", &shop).await).await;

    edge.allow_certificates("friend", false).await.unwrap();
    let later = world.start(sites, &[]).await;
    later.until_problem("shop.example", "doesn't hand its certificates").await;
    assert_eq!(later.status("shop.example").expires, None);
    assert_eq!(world.authority.asked(), 0);

    edge.allow_certificates("friend", true).await.unwrap();
    edge.revoke("friend").await.unwrap();
    assert!(edge.allow_certificates("friend", true).await.is_err());
    edge.invite("friend").await.unwrap();
    assert!(edge.partners_with_certificates().is_empty(), "a new ticket inherits nothing");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_goes_only_to_the_edges_of_its_domains_site() {
    let world = World::new("cdn two sites").await;
    let shop = certificate("shop.example", 2001);
    let blog = certificate("blog.example", 2001);
    let both = |sites: Sites| sites.domain("shop.example").domain("blog.example");
    let sites = both(Sites::new(world.site("shop")).host("blog.example", world.site("blog")));
    let first = world.start(sites, &[("shop.example", &shop), ("blog.example", &blog)]).await;
    let ticket = first.host.site("blog.example").unwrap().ticket().await.unwrap();
    let of_blog = world.start(both(Sites::new(Site::existing(ticket))), &[]).await;
    until("the handover", async || of_blog.shows("blog.example", &blog).await).await;
    of_blog.until_problem("shop.example", "429").await;
    assert_eq!(of_blog.status("shop.example").expires, None);

    // The same question gets the key at an edge of the site, and is refused to any other node.
    let of_shop = world.start(first.joined().await, &[]).await;
    let service = first.host.first().edge().host();
    let authority = world.authority.address();
    let request = cbor!({
        "Certificate" => {"domain" => "shop.example", "authority" => authority, "note" => {}}
    });
    let request = request.unwrap();
    let ask = async |asker: &Host| {
        let call = (service.to_str().unwrap(), "host", &request);
        asker.node.client("cdn").call::<Value>("site", &call).peer(&first.node.id()).await
    };
    let has_key = |reply: Value| format!("{reply:?}").contains("PRIVATE KEY");
    until("the key", async || ask(&of_shop).await.is_ok_and(has_key)).await;
    until("the refusal", async || matches!(ask(&of_blog).await, Err(CallFailed::Service(_)))).await;
}

#[tokio::test]
async fn an_edge_answers_a_challenge_that_only_another_edge_was_given() {
    let world = World::new("late challenges").await;
    let shop = certificate("shop.example", 2020);
    let with_domain = |mut sites: Sites| {
        sites.domains.push("shop.example".to_owned());
        sites
    };
    let stored = [("shop.example", &shop)];
    let first = world.start(with_domain(Sites::new(world.site("shop"))), &stored).await;
    let second = world.start(with_domain(first.joined().await), &[]).await;
    until("the handover", async || second.shows("shop.example", &shop).await).await;
    let service = first.host.first().edge().host();
    let give_to_first = async |key: &str| {
        let request =
            cbor!({"Publish" => {"domain" => "shop.example", "key" => key, "value" => "proof"}});
        let call = (service.to_str().unwrap(), "host", &request.unwrap());
        let client = second.node.client("cdn");
        assert!(client.call::<bool>("site", &call).peer(&first.node.id()).await.unwrap());
    };

    give_to_first("token").await;
    let address = second.host.address(Port::Redirect).unwrap();
    let client = Client::builder().no_proxy().resolve("shop.example", address).build().unwrap();
    let url = format!("http://shop.example:{}/.well-known/acme-challenge/token", address.port());
    assert_eq!(client.get(url).send().await.unwrap().text().await.unwrap(), "proof");

    give_to_first("shop.example").await;
    let config = ClientConfig::builder_with_provider(aether_listener::tls::provider());
    let config = config.with_safe_default_protocol_versions().unwrap();
    let mut config = config.with_root_certificates(RootCertStore::empty()).with_no_client_auth();
    config.alpn_protocols = vec![b"acme-tls/1".to_vec()];
    let stream = TcpStream::connect(second.host.address(Port::Sites).unwrap()).await.unwrap();
    let name = "shop.example".try_into().unwrap();
    let error = TlsConnector::from(Arc::new(config)).connect(name, stream).await.unwrap_err();
    // The client knows the challenge's certificate by its critical extension, and refuses it.
    assert!(error.to_string().contains("UnsupportedCriticalExtension"), "{error}");
}
