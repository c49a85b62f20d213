//! A site with an edge node in each of three distant regions, behind a real DNS resolver.

use std::{
    fs,
    path::Path,
    process::Stdio,
    time::{Duration, Instant},
};

use aether_lab::hosts::Host;

use super::{Node, full, sh, until, world};

/// The one-way delay into or out of a region. A round trip between two regions takes four times
/// this.
const DELAY: Duration = Duration::from_millis(25);

fn output(host: &Host, program: &str, args: &[&str]) -> String {
    let output = host.command(program).args(args).stderr(Stdio::null()).output().unwrap();
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

/// Starts an origin, and a DNS resolver that delegates the site's name to the edge nodes.
fn serve(host: &Host, address: &str, folder: &Path, edges: &[&str]) {
    let servers: String = edges.iter().map(|edge| format!("stub-addr: {edge}\n")).collect();
    let settings = format!(
        "server:\ninterface: {address}\naccess-control: 0.0.0.0/0 allow\ndo-ip6: no\n\
         username: ''\nchroot: ''\npidfile: ''\nuse-syslog: no\n\
         module-config: 'subnetcache iterator'\nsend-client-subnet: 0.0.0.0/0\n\
         max-client-subnet-ipv4: 32\nstub-zone:\nname: shop.example\n{servers}"
    );
    fs::write(folder.join("unbound.conf"), settings).unwrap();
    fs::create_dir(folder.join("www")).unwrap();
    fs::write(folder.join("www/page"), "hello").unwrap();
    let folder = folder.display();
    sh(
        host,
        &format!(
            "PATH=$PATH:/usr/sbin unbound -c {folder}/unbound.conf >/dev/null 2>&1
         python3 -m http.server -d {folder}/www 8000 >/dev/null 2>&1 &"
        ),
    );
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: network namespaces")]
fn each_visitor_gets_a_near_edge_that_is_alive() {
    let Some(mut world) = world() else { return };
    let (center, resolver) = world.public().unwrap();
    let find_tools = "PATH=$PATH:/usr/sbin; test -w /dev/net/tun && which unbound dig";
    if output(&center, "sh", &["-c", find_tools]).lines().count() < 2 {
        return super::skip("lab/regions", "unbound, dig and a writable /dev/net/tun are needed");
    }
    let (folder, mut edges) = (tempfile::tempdir().unwrap(), Vec::<Node>::new());
    let regions = [(); 3].map(|()| (world.public().unwrap(), world.public().unwrap()));
    serve(&center, &resolver, folder.path(), &regions.each_ref().map(|((_, edge), _)| &edge[..]));
    for (number, ((host, address), (visitor, near))) in regions.iter().enumerate() {
        world.region(&[host, visitor], DELAY).unwrap();
        let site = match edges.first() {
            Some(first) => {
                format!("cdn.site = {}", first.ask(&["cdn", "status"]).unwrap()["ticket"])
            }
            None => format!("cdn.origin = 'http://{resolver}:8000'"),
        };
        let file = folder.path().join(format!("{number}.toml"));
        let settings = format!(
            "{site}\ncdn.listen = '{address}:80'\n[edge]\ndns = '{address}:53'\n\
             dns_names = ['shop.example']\naddresses = ['{address}']\nnetworks = ['{near}/32']"
        );
        fs::write(&file, settings).unwrap();
        let args = ["--preset", "internet", "--config", file.to_str().unwrap()];
        edges.push(Node::start_with(host, folder.path(), &number.to_string(), args));
    }
    for edge in &edges {
        until("the edges to meet", || {
            (edge.run(&["cdn", "status"]).matches(" ready").count() == 3).then_some(())
        });
    }
    let address = |number: usize| &regions[number].0.1;
    let resolve = |number: usize| {
        output(
            &regions[number].1.0,
            "dig",
            &["+short", "+tries=1", &format!("@{resolver}"), "shop.example"],
        )
    };
    for (number, (_, (visitor, _))) in regions.iter().enumerate() {
        until("the near edge", || (resolve(number) == *address(number)).then_some(()));
        assert_eq!(
            output(
                visitor,
                "curl",
                &["-s", "--noproxy", "*", &format!("http://{}/page", address(number))]
            ),
            "hello"
        );
    }
    time_misses(&regions[0].1.0, address(0));

    edges[1].run(&["cdn", "drain"]);
    let others = until("an answer", || Some(resolve(1)).filter(|it| it.starts_with("203.")));
    assert!(!others.contains(address(1)), "{others}");
    let begun = Instant::now();
    edges[2].kill();
    until("the killed edge to go", || (resolve(2) == *address(0)).then_some(()));
    println!("a killed edge was out of the answers after {:?}", begun.elapsed());
}

/// Prints the latency of cache misses. This edge owns a third of the requested URLs.
fn time_misses(visitor: &Host, edge: &str) {
    let urls = format!("http://{edge}/page?[1-{}]", full(60, 3));
    let args = ["-s", "--noproxy", "*", "-o", "/dev/null", "-w", "%{time_starttransfer}\\n", &urls];
    let mut times: Vec<f64> =
        output(visitor, "curl", &args).lines().map(|it| it.parse().unwrap()).collect();
    times.sort_by(f64::total_cmp);
    let [own, other] = [times.len() / 8, times.len() * 2 / 3].map(|at| times[at] * 1000.0);
    println!(
        "a miss begins after {own:.0} ms at its owner, and {other:.0} ms elsewhere; \
         a round trip takes {:?}",
        4 * DELAY
    );
}
