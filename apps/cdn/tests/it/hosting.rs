//! Hosting sites through the library alone.

use std::{
    fs, io,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    time::{Duration, SystemTime},
};

use aether_cdn::{
    Source,
    hosting::{
        AccessLogOptions, CertificateFiles, DnsOptions, HostError, HostOptions, Port, Site,
        SiteHost, Sites,
    },
};
use aether_crdt::Spaces;
use aether_mesh::{Node, Preset};
use rcgen::{CertifiedKey, generate_simple_self_signed};
use reqwest::{Certificate, Client, Response, redirect::Policy};

use crate::{dns::by_tcp, response, until, web::Web};

const ANY_PORT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// Starts a host on a new node without a data folder.
async fn start(mesh: &str, sites: &Sites, options: HostOptions) -> Result<SiteHost, HostError> {
    let node = Node::builder(Preset::Local).mesh(mesh).spawn().await.unwrap();
    SiteHost::start(&node, &Spaces::open(&node).await.unwrap(), sites, options).await
}

/// Starts an origin that answers with the site's name.
async fn site(name: &'static str) -> (Site, Web) {
    let web = Web::new(move |_| response(200, "cache-control: max-age=3600", name)).await;
    (Site::named(name).source(Source::server(web.address().as_str())), web)
}

fn certificate(domain: &str) -> CertifiedKey {
    generate_simple_self_signed([domain.to_owned()]).unwrap()
}

/// Requests `/page` of a domain from one of the host's ports. With a certificate, it uses HTTPS and
/// trusts only that one.
async fn visit(
    host: &SiteHost,
    port: Port,
    domain: &str,
    trusted: Option<&CertifiedKey>,
) -> Response {
    let address = host.address(port).unwrap();
    let client = Client::builder()
        .no_proxy()
        .resolve(domain, address)
        .redirect(Policy::none())
        .timeout(Duration::from_secs(60))
        .tls_certs_only(trusted.map(|pair| Certificate::from_der(pair.cert.der()).unwrap()));
    let scheme = if trusted.is_some() { "https" } else { "http" };
    let url = format!("{scheme}://{domain}:{}/page", address.port());
    client.build().unwrap().get(url).send().await.unwrap()
}

async fn page(host: &SiteHost, domain: &str, trusted: Option<&CertifiedKey>) -> String {
    visit(host, Port::Sites, domain, trusted).await.text().await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sites_are_cached_reloaded_and_logged() {
    let (shop, shop_origin) = site("shop").await;
    let (blog, _blog_origin) = site("blog").await;
    let log = tempfile::NamedTempFile::new().unwrap();
    let mut options = HostOptions::new(ANY_PORT);
    options.access_log = Some(AccessLogOptions::new(log.path()));
    let sites = Sites::new(shop);
    let host = start("cdn hosts", &sites, options).await.unwrap();
    assert_eq!(page(&host, "blog.example", None).await, "shop");

    host.reload(&sites.clone().host("Blog.example", blog)).await.unwrap();
    assert_eq!(page(&host, "blog.example", None).await, "blog");
    let missing = sites.clone().host("news.example", Site::existing("news"));
    assert!(matches!(host.reload(&missing).await, Err(HostError::Open { .. })));
    assert!(host.site("BLOG.example").is_some(), "a failed reload removes nothing");

    host.reload(&sites).await.unwrap();
    assert_eq!(page(&host, "blog.example", None).await, "shop");
    assert_eq!(shop_origin.asked(), 1);
    host.shutdown().await;
    let logged = || fs::read_to_string(log.path()).unwrap().matches("GET /page").count();
    until("the access log", async || logged() == 3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_host_name_may_lead_to_the_first_site() {
    let (shop, _origin) = site("shop").await;
    let sites = Sites::new(shop).host("shop.example", Site::existing("shop"));
    let host = start("cdn first", &sites, HostOptions::new(ANY_PORT)).await.unwrap();
    assert_eq!(page(&host, "shop.example", None).await, "shop");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_site_that_is_served_may_be_named_by_its_ticket() {
    let (shop, _shop_origin) = site("shop").await;
    let (blog, _blog_origin) = site("blog").await;
    let sites = Sites::new(shop);
    let before = sites.clone().host("blog.example", blog);
    let host = start("cdn named twice", &before, HostOptions::new(ANY_PORT)).await.unwrap();

    let shop = Site::existing(host.first().ticket().await.unwrap());
    let blog = Site::existing(host.site("blog.example").unwrap().ticket().await.unwrap());
    host.reload(&sites.host("shop.example", shop).host("blog.example", blog)).await.unwrap();
    assert_eq!(page(&host, "shop.example", None).await, "shop");
    assert_eq!(page(&host, "blog.example", None).await, "blog");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reload_with_a_torn_ticket_changes_no_source_and_hides_the_ticket() {
    let (shop, _shop_origin) = site("shop").await;
    let (blog, _blog_origin) = site("blog").await;
    let (moved, _moved_origin) = site("blog").await;
    let sites = Sites::new(shop);
    let before = sites.clone().host("blog.example", blog);
    let host = start("cdn torn", &before, HostOptions::new(ANY_PORT)).await.unwrap();
    let source = || host.site("blog.example").unwrap().edge().source();
    let old_source = source();

    let ticket = host.first().ticket().await.unwrap();
    let torn = &ticket[..ticket.len() - 3];
    let after = sites.host("blog.example", moved).host("news.example", Site::existing(torn));
    let error = host.reload(&after).await.unwrap_err();
    assert!(!format!("{error} {error:?}").contains(torn), "{error}");
    assert_eq!(source(), old_source);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_from_files_is_served_and_plain_http_is_redirected() {
    let (shop, _origin) = site("shop").await;
    let pair = certificate("shop.example");
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, pair.cert.pem() + &pair.key_pair.serialize_pem()).unwrap();
    let mut options = HostOptions::new(ANY_PORT);
    options.certificate = Some(CertificateFiles::new(file.path(), file.path()));
    options.redirect = Some(ANY_PORT);
    let host = start("cdn files", &Sites::new(shop), options).await.unwrap();

    assert_eq!(page(&host, "shop.example", Some(&pair)).await, "shop");
    let redirect = visit(&host, Port::Redirect, "shop.example", None).await;
    let port = host.address(Port::Sites).unwrap().port();
    assert_eq!(redirect.headers()["location"], format!("https://shop.example:{port}/page"));
    let status = host.certificates().remove(0);
    assert_eq!(status.domain, "files");
    assert!(status.expires > Some(SystemTime::UNIX_EPOCH) && status.next_order.is_none());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stored_certificates_are_chosen_by_name_and_missing_ones_are_ordered() {
    let (shop, _origin) = site("shop").await;
    let authority = Web::new(|_| response(429, "retry-after: 3600", "")).await;
    let data = tempfile::tempdir().unwrap();
    let node = Node::builder(Preset::Local).mesh("cdn orders").data(data.path());
    let node = node.spawn().await.unwrap();
    let folder = data.path().join("acme");
    fs::create_dir(&folder).unwrap();
    let stored = ["a.example", "b.example"].map(|domain| (domain, certificate(domain)));
    for (domain, CertifiedKey { cert, key_pair }) in &stored {
        let text =
            format!("# {} \n{}{}", authority.address(), cert.pem(), key_pair.serialize_pem());
        fs::write(folder.join(format!("{domain}.pem")), text).unwrap();
    }
    let mut options = HostOptions::new(ANY_PORT);
    options.acme.directory = Some(authority.address());
    // Any root will do, so that the test needs none of the system's.
    options.acme.roots = Some(folder.join("a.example.pem"));
    let sites = Sites::new(shop).domain("a.example").domain("b.example");
    let spaces = Spaces::open(&node).await.unwrap();
    let host = SiteHost::start(&node, &spaces, &sites, options).await.unwrap();

    host.reload(&sites.domain("c.example")).await.unwrap();
    let failed = || host.certificates().into_iter().find(|status| status.problem.is_some());
    until("the order to fail", async || failed().is_some()).await;
    assert_eq!(failed().unwrap().domain, "c.example");
    assert_eq!(authority.asked(), 1);
    assert!(folder.join("c.example.failures").exists());
    for (domain, pair) in &stored {
        assert_eq!(page(&host, domain, Some(pair)).await, "shop");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dns_names_an_edge_that_joined_by_ticket_until_it_leaves() {
    let located = |site, address: &str| {
        let mut sites = Sites::new(site);
        sites.dns_names.push("shop.example".to_owned());
        sites.location.addresses.push(address.parse().unwrap());
        sites
    };
    let (shop, _origin) = site("shop").await;
    let sites = located(shop, "192.0.2.1");
    let mut options = HostOptions::new(ANY_PORT);
    options.dns = Some(DnsOptions::new(ANY_PORT));
    let first = loop {
        match start("cdn joins", &sites, options.clone()).await {
            // The port that was free for UDP may be taken for TCP.
            Err(HostError::Bind { source, .. }) if source.kind() == io::ErrorKind::AddrInUse => {}
            started => break started.unwrap(),
        }
    };
    let sites = located(Site::existing(first.first().ticket().await.unwrap()), "192.0.2.2");
    let mut options = HostOptions::new(ANY_PORT);
    options.linger = Some(Duration::ZERO);
    let second = start("cdn joins", &sites, options).await.unwrap();

    let named = || by_tcp(first.address(Port::Dns).unwrap(), "10.0.0.0/24");
    until("both edges", async || named().await.len() == 2).await;
    second.leave().await;
    until("one edge", async || named().await == ["192.0.2.1"]).await;
    assert_eq!(page(&second, "shop.example", None).await, "shop");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unusable_settings_are_refused() {
    let taken = Web::new(|_| response(500, "", "")).await;
    let refusal = async |domain: Option<&str>, change: &dyn Fn(&mut HostOptions)| {
        let mut sites = Sites::new(Site::named("shop"));
        sites.domains.extend(domain.map(str::to_owned));
        let mut options = HostOptions::new(ANY_PORT);
        options.acme.directory = Some(taken.address());
        change(&mut options);
        start("cdn refusals", &sites, options).await.unwrap_err()
    };
    let error = refusal(None, &|options| options.listen = taken.at).await;
    assert!(matches!(error, HostError::Bind { port: Port::Sites, .. }), "{error}");
    let error = refusal(None, &|options| options.redirect = Some(ANY_PORT)).await;
    assert!(matches!(error, HostError::RedirectWithoutHttps), "{error}");
    let error = refusal(None, &|options| options.proxy_protocol = true).await;
    assert!(matches!(error, HostError::NoTrustedProxies), "{error}");
    assert!(matches!(refusal(Some("*.example"), &|_| ()).await, HostError::Domain(_)));
    assert!(matches!(refusal(Some("a.example"), &|_| ()).await, HostError::NoAcmeFolder));
    let files = |options: &mut HostOptions| {
        options.certificate = Some(CertificateFiles::new("missing.pem", "missing.key"));
    };
    assert!(matches!(refusal(None, &files).await, HostError::TlsFile(_)));
    assert!(matches!(refusal(Some("a.example"), &files).await, HostError::DomainsAndFiles));
}
