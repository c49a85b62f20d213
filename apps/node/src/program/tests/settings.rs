use std::ffi::OsString;

use aether_node_frame::settings::{
    Api, Auth, Override, Preset, SettingsError, Sources, keys, values,
};
use aether_node_stores::queues::config::nats::Nats;
use aether_node_web::sites::config::Cdn;

use crate::program::SECTIONS;

fn environment(pairs: &[(&str, &str)]) -> Vec<(OsString, OsString)> {
    pairs.iter().map(|(name, value)| (name.into(), value.into())).collect()
}

/// Loads from a file with this text, variables and flags.
fn load_from(
    text: &str,
    variables: &[(&str, &str)],
    flags: Vec<Override>,
) -> Result<Sources, SettingsError> {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("aether.toml");
    std::fs::write(&path, text).unwrap();
    Sources::load(SECTIONS, Some(&path), environment(variables), flags)
}

fn error_from(text: &str, variables: &[(&str, &str)]) -> String {
    load_from(text, variables, Vec::new()).unwrap_err().to_string()
}

#[test]
fn later_sources_win_and_origins_are_known() {
    let file = "mesh = 'file'\npreset = 'local'\n[network]\nseeds = ['/ip4/10.0.0.1/tcp/1']\n";
    let variables = [("AETHER_MESH", "42"), ("AETHER_NETWORK__TARGET_PEERS", "7")];
    let flags = vec![Override::flag("--relay", "roles.relay", true)];
    let loaded = load_from(file, &variables, flags).unwrap();
    let settings = &loaded.node;
    assert_eq!(settings.preset, Preset::Local);
    assert_eq!(settings.mesh, "42", "text stays text");
    assert_eq!(settings.network.target_peers, Some(7));
    assert!(settings.roles.relay);
    assert!(!settings.roles.rendezvous);
    assert!(loaded.origin("network.seeds").ends_with("aether.toml:4"));
    assert_eq!(loaded.origin("mesh"), "AETHER_MESH");
    assert_eq!(loaded.origin("roles.relay"), "--relay");
    assert_eq!(loaded.origin("api.listen"), "default");
}

#[test]
fn sizes_may_have_units() {
    let file = "[blobs]\nquota = '1.5 G'\n[cdn]\ndisk = 4096\nmemory = '8GiB'\n";
    let variables = [("AETHER_NETWORK__MAX_MEMORY", "500MB")];
    let loaded = load_from(file, &variables, Vec::new()).unwrap();
    let settings = &loaded.node;
    let cdn: Cdn = loaded.section().unwrap();
    assert_eq!(settings.blobs.quota, Some(1_500_000_000));
    assert_eq!(cdn.disk, Some(4096));
    assert_eq!(cdn.memory, Some(8 << 30));
    assert_eq!(settings.network.max_memory, Some(500_000_000));
    for wrong in ["", "-1", "GiB", "8 gigs", "1,5G"] {
        let error = error_from("", &[("AETHER_BLOBS__QUOTA", wrong)]);
        assert!(error.contains("such as 500MB or 8GiB"), "{wrong}: {error}");
    }
    assert!(error_from("", &[("AETHER_BLOBS__QUOTA", "16EiB")]).contains("too large"));
}

#[test]
fn a_list_may_be_text() {
    let seeds = "/ip4/10.0.0.1/tcp/1, /ip4/10.0.0.2/tcp/2";
    let loaded = load_from("", &[("AETHER_NETWORK__SEEDS", seeds)], Vec::new()).unwrap();
    assert_eq!(loaded.node.network.seeds.len(), 2);
    let loaded = load_from("", &[("AETHER_NETWORK__LISTEN", "")], Vec::new()).unwrap();
    assert_eq!(loaded.node.network.listen, Some(Vec::new()), "only dials");
}

#[test]
fn unknown_keys_are_refused_with_the_nearest() {
    let error = error_from("[network]\n\nseds = []\n", &[]);
    assert!(error.contains("aether.toml:3: unknown key `network.seds`"), "{error}");
    assert!(error.ends_with("did you mean `network.seeds`?"), "{error}");
    let error = error_from("seeds = []", &[]);
    assert!(error.ends_with("did you mean `network.seeds`?"), "{error}");
    let error = error_from("[netwrok]\nlisten = []", &[]);
    assert!(error.ends_with("did you mean `network.listen`?"), "{error}");
    let error = error_from("[rols]\n", &[]);
    assert!(error.contains("unknown key `rols`"), "{error}");
    let error = error_from("", &[("AETHER_NETWORK__SEDS", "x")]);
    assert!(error.starts_with("AETHER_NETWORK__SEDS: unknown key"), "{error}");
    assert!(error.ends_with("did you mean AETHER_NETWORK__SEEDS?"), "{error}");
}

#[test]
fn wrong_values_name_key_origin_and_value() {
    for (text, key, word) in [
        ("[network]\nseeds = ['nonsense']", "network.seeds", "invalid multiaddress \"nonsense\""),
        ("[network]\ntarget_peers = 'many'", "network.target_peers", "\"many\""),
        ("[network]\nrelays = ['/ip4/10.0.0.1/tcp/1']", "network.relays", "/p2p/<peer id>"),
        ("[network]\nmax_connections = -1", "network.max_connections", "-1"),
        ("network = 3", "network", "3"),
        ("preset = 'moon'", "preset", "moon"),
        ("[api]\nlisten = 'everywhere'", "api.listen", "everywhere"),
        ("[log]\nfilter = 'a=b=c'", "log.filter", "a=b=c"),
    ] {
        let error = error_from(text, &[]);
        assert!(error.contains("aether.toml:"), "{error}");
        assert!(error.contains(&format!("`{key}`")), "{error}");
        assert!(error.contains(word), "{error}");
    }
    let error = error_from("", &[("AETHER_NETWORK__RENDEZVOUS", "/ip4/10.0.0.1/tcp/1")]);
    let expected = "AETHER_NETWORK__RENDEZVOUS: `network.rendezvous`: address /ip4/10.0.0.1/tcp/1 \
                    must end in /p2p/<peer id>";
    assert_eq!(error, expected);
    let error = error_from("mesh = \n", &[]);
    assert!(error.contains("aether.toml:1:"), "{error}");
}

#[test]
fn variables_of_others_are_left_alone() {
    let others = [
        ("AETHER_API", "http://127.0.0.1:1"),
        ("AETHER_CONFIG", "elsewhere"),
        ("AETHER_TOKEN", "secret"),
        ("AETHER_CA", "ca.pem"),
        ("AETHER_CERT", "client.pem"),
        ("AETHER_KEY", "client.key"),
        ("AETHER_SERVICE_HOST", "10.0.0.1"),
        ("AETHER_PORT_7070_TCP", "tcp://10.0.0.1:7070"),
        ("AETHERNET", "x"),
    ];
    assert!(load_from("", &others, Vec::new()).is_ok());
}

#[test]
fn variables_of_any_kubernetes_service_are_left_alone_but_typos_are_not() {
    let links = [
        ("AETHER_API_SERVICE_HOST", "10.0.0.1"),
        ("AETHER_API_SERVICE_PORT_HTTP", "7070"),
        ("AETHER_API_PORT", "tcp://10.0.0.1:7070"),
        ("AETHER_API_PORT_7070_TCP_ADDR", "10.0.0.1"),
    ];
    let load_with = |other| load_from("", &[&links[..], &[other]].concat(), Vec::new());
    assert!(load_with(("AETHER_MEMORY_LIMIT", "512MiB")).is_ok());
    for name in ["AETHER_API_LISTEN", "AETHER_API__PORT", "AETHER_NATS_PORT", "AETHER_MEMORY_LIMIT"]
    {
        let error = load_with((name, "7070")).unwrap_err().to_string();
        assert!(error.starts_with(name), "{error}");
    }
}

#[test]
fn the_table_lists_every_key_and_no_other() {
    let settings = load_from("", &[], Vec::new()).unwrap().to_json().unwrap();
    let mut names = Vec::new();
    for (name, value) in settings.as_object().unwrap() {
        match value.as_object() {
            Some(section) => names.extend(section.keys().map(|key| format!("{name}.{key}"))),
            None => names.push(name.clone()),
        }
    }
    names.sort();
    let mut table: Vec<_> = keys::all(SECTIONS).iter().map(|key| key.name.to_owned()).collect();
    table.sort();
    assert_eq!(table, names);
}

#[test]
fn the_default_file_sets_nothing_and_its_examples_are_valid() {
    let default_file = keys::default_file(&keys::all(SECTIONS));
    let shown = |text: &str| load_from(text, &[], Vec::new()).unwrap().to_json().unwrap();
    assert_eq!(shown(&default_file), shown(""));
    // Examples that abbreviate a peer id with dots are skipped; all others must be valid when
    // uncommented.
    let uncommented: String = default_file
        .lines()
        .filter(|line| !line.starts_with("# ") && !line.contains("..."))
        .map(|line| format!("{}\n", line.trim_start_matches('#')))
        .collect();
    assert!(load_from(&uncommented, &[], Vec::new()).is_ok(), "{uncommented}");
}

#[test]
fn settings_reach_the_node() {
    let text = "mesh = ''";
    let loaded = load_from(text, &[], Vec::new()).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let error = runtime.block_on(loaded.node.builder().spawn()).unwrap_err();
    assert!(error.to_string().contains("invalid mesh name"), "{error}");
}

#[test]
fn an_interface_that_others_reach_needs_tokens() {
    for listen in ["0.0.0.0:7070", "[::]:0", "192.0.2.1:7070", "[::ffff:127.0.0.1]:1"] {
        let error = error_from("", &[("AETHER_API__LISTEN", listen)]);
        assert!(error.starts_with("AETHER_API__LISTEN: `api.listen`: "), "{error}");
        assert!(error.contains("api.auth = \"token\""), "{error}");
        let token = [("AETHER_API__LISTEN", listen), ("AETHER_API__AUTH", "token")];
        assert_eq!(
            load_from("", &token, Vec::new()).unwrap().section::<Api>().unwrap().auth,
            Auth::Token
        );
        let clients = "[api]\ntls = true\nclient_ca = 'ca.pem'\n";
        assert!(error_from(clients, &token[..1]).contains("api.auth"), "certificates aren't roles");
    }
    for listen in ["127.0.0.1:0", "127.1.2.3:1", "[::1]:1"] {
        assert!(load_from("", &[("AETHER_API__LISTEN", listen)], Vec::new()).is_ok());
    }
    let error = error_from("[api]\nauth = 'tokens'\n", &[]);
    assert!(error.contains("aether.toml:2: `api.auth`"), "{error}");
}

#[test]
fn an_interface_is_not_secured_by_halves() {
    for (text, key, word) in [
        ("[api]\ncertificate = 'c.pem'\n", "api.certificate", "must be set together"),
        ("[api]\nkey = 'k.pem'\n", "api.key", "must be set together"),
        ("[api]\nclient_ca = 'ca.pem'\n", "api.client_ca", "api.tls = true"),
    ] {
        let error = error_from(text, &[]);
        assert!(error.contains(&format!("aether.toml:2: `{key}`")), "{error}");
        assert!(error.contains(word), "{error}");
    }
    let both = "[api]\ncertificate = 'c.pem'\nkey = 'k.pem'\nclient_ca = 'ca.pem'\n";
    assert!(load_from(both, &[], Vec::new()).unwrap().section::<Api>().unwrap().is_tls());
    let variable = [("AETHER_API__TLS", "true"), ("AETHER_API__CLIENT_CA", "ca.pem")];
    assert!(load_from("", &variable, Vec::new()).unwrap().section::<Api>().unwrap().is_tls());
    assert!(!Api::default().is_tls());
    let names = |listen: &str| {
        let listen = listen.parse().unwrap();
        let hosts = vec!["Node1.example".to_owned()];
        Api { listen, hosts, ..Api::default() }.names().into_iter().collect::<Vec<_>>()
    };
    assert_eq!(names("[::]:1"), ["127.0.0.1", "::1", "localhost", "node1.example"]);
    assert_eq!(names("192.0.2.1:1")[1], "192.0.2.1");
}

/// Returns a file with this content, and its path.
fn secret_file(content: &[u8]) -> (tempfile::NamedTempFile, String) {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, content).unwrap();
    let path = file.path().to_str().unwrap().to_owned();
    (file, path)
}

#[test]
fn a_secret_may_be_in_a_file_as_editors_save_it() {
    for content in ["~/hush ", "~/hush \n", "~/hush \r\n\r\n", "\u{feff}~/hush \r\n"] {
        let (_file, path) = secret_file(content.as_bytes());
        let variable = [("AETHER_NATS__CREDENTIALS_FILE", path.as_str())];
        let loaded = load_from("nats.credentials = 'overridden'", &variable, Vec::new()).unwrap();
        assert_eq!(loaded.section::<Nats>().unwrap().credentials.as_deref(), Some("~/hush "));
        assert!(loaded.origin("nats.credentials").contains(&path));
        assert!(!loaded.to_json().unwrap().to_string().contains("hush"));
        assert_eq!(loaded.secrets(), ["~/hush "], "bundles are cleaned of it");
    }
    let (_file, path) = secret_file(b"\xff\xfeh\0\r\0\n\0");
    let loaded = load_from("", &[("AETHER_NATS__CREDENTIALS_FILE", &path)], Vec::new()).unwrap();
    assert_eq!(loaded.secrets(), ["h"], "PowerShell writes UTF-16");
    let variable = [("AETHER_NATS__CREDENTIALS", "later")];
    let loaded = load_from("nats.credentials_file = 'missing'", &variable, Vec::new()).unwrap();
    assert_eq!(loaded.section::<Nats>().unwrap().credentials.as_deref(), Some("later"));
}

#[test]
fn a_file_that_holds_no_secret_is_named() {
    let large = vec![b'h'; 70_000];
    for (content, why) in [(&b"\r\n"[..], "empty"), (b"h\xe9", "UTF-8"), (&large, "64 KiB")] {
        let (_file, path) = secret_file(content);
        let error = error_from("", &[("AETHER_CLUSTER__SECRET_FILE", &path)]);
        assert!(error.contains(&path) && error.contains(why), "{error}");
    }
    for (text, why) in [
        ("cluster.secret_file = 'missing'", "can't use missing"),
        ("cluster.secret_file = 7", "expected a file's path"),
        ("cluster.secret_file = 'a'\ncluster.secret = 'b'", "keep one"),
        ("cluster.secret_flie = 'a'", "did you mean `cluster.secret_file`"),
        ("mesh_file = 'a'", "unknown key"),
    ] {
        let error = error_from(text, &[]);
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn every_secret_has_a_file_form() {
    let file_keys = aether_node_frame::settings::secrets::FILE_KEYS;
    let mut examples = keys::all(SECTIONS);
    examples.retain(|key| !key.example.contains("..."));
    let text: Vec<_> =
        examples.iter().map(|key| format!("{} = {}", key.name, key.example)).collect();
    let shown = load_from(&text.join("\n"), &[], Vec::new()).unwrap().to_json().unwrap();
    for key in examples {
        let value = shown.pointer(&format!("/{}", key.name.replace('.', "/"))).unwrap();
        let has_form = file_keys.iter().any(|form| form.name == format!("{}_file", key.name));
        assert_eq!(has_form, value == values::HIDDEN, "{}", key.name);
    }
}
