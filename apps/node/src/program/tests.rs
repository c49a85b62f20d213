mod kinds;
mod settings;
mod values;

use aether_node_frame::{
    server::{Listeners, Route, Shutdown},
    settings::{Sources, keys},
};

use super::*;

#[test]
fn the_command_line_is_sound() {
    Cli::command().debug_assert();
}

#[test]
fn every_flag_of_run_is_a_key() {
    let line = "aether run --preset local --mesh m --listen /a /b --seed /c --seed /d --relay \
                --rendezvous --api x --log info --log-format json --invite i --admin a \
                --api-auth token --api-tls --api-certificate c --api-key k --api-client-ca ca";
    let cli = Cli::try_parse_from(line.split_whitespace()).unwrap();
    let Command::Run(run) = cli.command else { panic!("not run") };
    let given = run.overrides();
    assert_eq!(given.len(), 16);
    for one in &given {
        assert!(keys::all(SECTIONS).iter().any(|key| key.name == one.key), "{one:?}");
    }
    let seeds = given.iter().find(|one| one.origin == "--seed").unwrap();
    assert!(
        format!("{seeds:?}").contains("/c") && format!("{seeds:?}").contains("/d"),
        "{seeds:?}"
    );
    let listen = given.iter().find(|one| one.origin == "--listen").unwrap();
    assert!(
        format!("{listen:?}").contains("/a") && format!("{listen:?}").contains("/b"),
        "{listen:?}"
    );
}

#[test]
fn flags_that_take_bytes_take_units() {
    for line in ["kv quota 8GiB", "queue quota 8GiB", "kv map create m --split-size 8GiB"] {
        let cli = Cli::try_parse_from(["aether"].into_iter().chain(line.split(' '))).unwrap();
        assert!(format!("{cli:?}").contains("8589934592"), "{line}");
    }
}

#[test]
fn the_last_release_is_said_to_know_as_many_settings_as_it_had() {
    let known = keys::all(SECTIONS).into_iter().filter(|key| upgrade::last_release_knows(key.name));
    assert_eq!(known.count(), 146, "add new settings to `NEW_SETTINGS`");
}

#[test]
fn the_settings_override_the_defaults_of_flags() {
    let ports = |flags: &str, settings: &str| {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, format!("data = 'data'\n[cdn]\n{settings}")).unwrap();
        let line = format!("aether cdn run --origin http://127.0.0.1:9 {flags}");
        let cli = Cli::try_parse_from(line.split_whitespace()).unwrap();
        let Command::Cdn(sites::cli::Cdn::Run(serve)) = cli.command else { panic!("not run") };
        assert!(serve.node.overrides().is_empty(), "a flag of `run` has a default");
        let loaded = Sources::load(SECTIONS, Some(file.path()), [], serve.flags().into_overrides());
        let cdn: sites::config::Cdn = loaded.unwrap().section().unwrap();
        [cdn.listen, cdn.redirect].map(|address| address.map(|address| address.port()))
    };
    let listen = "listen = '127.0.0.1:1'";
    assert_eq!(ports("", ""), [Some(8080), None]);
    assert_eq!(ports("", listen), [Some(1), None]);
    assert_eq!(ports("--http 127.0.0.1:2", listen), [Some(2), None]);
    assert_eq!(ports("--domain a.example", ""), [Some(443), Some(80)]);
    assert_eq!(ports("--domain a.example", "redirect = '127.0.0.1:3'"), [Some(443), Some(3)]);
}

#[test]
fn a_token_is_not_shown() {
    let line = ["aether", "status", "--token", "aether_invite1_secret"];
    let shown = format!("{:?}", Cli::try_parse_from(line).unwrap());
    assert!(shown.contains("(hidden)") && !shown.contains("secret"), "{shown}");
    let line = ["aether", "api", "revoke", "aether_invite1_secret"];
    let shown = format!("{:?}", Cli::try_parse_from(line).unwrap());
    assert!(shown.contains("(hidden)") && !shown.contains("secret"), "{shown}");
    let alone = Cli::try_parse_from(["aether", "status", "--cert", "c.pem"]).unwrap_err();
    assert!(alone.to_string().contains("--key"), "{alone}");
}

/// Pins each route's method, path, role and body limit. Changing a line is a breaking API change.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn routes_keep_their_roles_and_limits() {
    let data = tempfile::tempdir().unwrap();
    let file = data.path().join("config.toml");
    std::fs::write(&file, format!("preset = 'local'\ndata = {:?}", data.path())).unwrap();
    let settings = Sources::load(SECTIONS, Some(&file), [], Vec::new()).unwrap();
    let node = settings.node.builder().spawn().await.unwrap();
    let (_stop, stopping) = Shutdown::new();
    let mut listeners = Listeners::new(stopping.clone());
    let (_, server) = run::open(&node, &settings, &mut listeners, stopping).await.unwrap();
    let mut routes = server.routes().to_vec();
    routes.sort_by_key(|route| (route.path.clone(), route.method));
    let line = |route: &Route| {
        let role = route.role.map_or_else(|| "none".to_owned(), |role| role.to_string());
        let limit = match route.input.limit {
            None => "streamed".to_owned(),
            Some(bytes) if bytes >= 1 << 20 => format!("{} MiB", bytes >> 20),
            Some(bytes) => format!("{} KiB", bytes >> 10),
        };
        format!("{:6} {:56} {role:6} {limit}\n", route.method.to_uppercase(), route.path)
    };
    let table: String = routes.iter().map(line).collect();
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/routes.txt");
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(path, &table).unwrap();
    }
    let golden = std::fs::read_to_string(path).unwrap();
    let diff = similar::TextDiff::from_lines(&golden, &table).unified_diff().to_string();
    assert!(diff.is_empty(), "{diff}\nif lines are only added, run with UPDATE_GOLDEN=1");
    node.shutdown().await;
}
