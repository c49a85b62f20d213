use std::{collections::BTreeSet, fs};

use tempfile::TempDir;

use super::*;

/// The settings of one start: a name, `open`, and a secret.
type Settings = (Option<&'static str>, Option<bool>, Option<&'static str>);

const BARE: Settings = (None, None, None);

fn choice(home: &TempDir, (name, open, secret): Settings) -> Choice {
    Choice {
        name: name.map(str::to_owned),
        open,
        secret: secret.map(Secret::new),
        data: Some(home.path().join("data")),
        account_file: Some(home.path().join("aether.secret")),
        ..Choice::default()
    }
}

fn start(home: &TempDir, settings: Settings) -> Chosen {
    choice(home, settings).start(Vec::new).unwrap()
}

fn is_open(chosen: &Chosen) -> bool {
    chosen.terms.as_ref().is_none_or(|terms| terms.is_open)
}

fn all_settings() -> Vec<Settings> {
    let mut all = Vec::new();
    for name in [None, Some("aether"), Some("shop")] {
        for open in [None, Some(false), Some(true)] {
            all.extend([None, Some("a secret")].map(|secret| (name, open, secret)));
        }
    }
    all
}

#[test]
fn a_bare_start_keeps_the_folders_mesh() {
    for settings in all_settings() {
        let home = tempfile::tempdir().unwrap();
        let first = start(&home, settings);
        let second = start(&home, BARE);
        assert_eq!((first.name, first.terms), (second.name, second.terms), "{settings:?}");
    }
}

#[test]
fn a_private_folder_opens_only_by_a_name_or_by_asking() {
    let home = tempfile::tempdir().unwrap();
    for before in all_settings() {
        let before = choice(&home, before).decide(None);
        for settings @ (name, open, secret) in all_settings() {
            let record = choice(&home, settings).decide(Some(&before));
            let is_new_name = name.is_some_and(|name| name == "aether" || name != before.name);
            let may_open = open.unwrap_or(secret.is_none() && (is_new_name || before.is_open));
            assert_eq!(record.is_open, may_open, "{settings:?} in {}", before.name);
        }
    }
}

#[test]
fn a_development_mesh_is_private_on_one_machine() {
    for name in DEVELOPMENT_MESHES {
        for (preset, is_open) in [(Preset::Local, false), (Preset::Lan, true)] {
            let mut config = Config::new(preset);
            config.genesis = aether_core::Genesis::open(name).unwrap();
            assert_eq!(Choice::new(&config).decide(None).is_open, is_open, "{name}");
        }
    }
}

#[test]
fn a_folder_without_a_record_keeps_its_peers_until_it_is_closed() {
    let home = tempfile::tempdir().unwrap();
    let peer = PeerId::random();
    let kept = |remembered| choice(&home, BARE).start(|| remembered).unwrap().terms.unwrap().kept;
    assert_eq!(kept(vec![peer]), [peer].into());
    assert_eq!(kept(vec![PeerId::random()]), [peer].into());
    choice(&home, BARE).close().unwrap();
    assert_eq!(kept(vec![peer]), BTreeSet::new());
}

#[test]
fn a_start_with_the_wrong_settings_loses_no_kept_peer() {
    let home = tempfile::tempdir().unwrap();
    let peer = PeerId::random();
    choice(&home, BARE).start(|| vec![peer]).unwrap();
    let chosen = start(&home, (Some("shop"), None, Some("a secret")));
    assert_eq!(chosen.terms.unwrap().kept, [peer].into());
}

#[test]
fn a_trial_in_an_open_mesh_leaves_the_folder_private() {
    let home = tempfile::tempdir().unwrap();
    start(&home, BARE);
    let mut trial = Choice { is_trial: true, ..choice(&home, (Some("shop"), None, None)) };
    assert!(is_open(&trial.start(Vec::new).unwrap()));
    assert!(!is_open(&start(&home, BARE)));
}

#[test]
fn a_changed_secret_admits_until_the_mesh_is_closed() {
    let home = tempfile::tempdir().unwrap();
    let previous = |secret| start(&home, (None, None, Some(secret))).terms.unwrap().previous;
    assert_eq!(previous("first"), None);
    assert_eq!(
        [previous("second"), previous("second")],
        [(); 2].map(|()| Some(Secret::new("first")))
    );
    choice(&home, (None, None, Some("second"))).close().unwrap();
    assert_eq!(previous("second"), None);
}

#[test]
fn without_a_usable_home_the_folder_has_its_own_secret() {
    let home = tempfile::tempdir().unwrap();
    fs::write(home.path().join("file"), "").unwrap();
    let account_file = Some(home.path().join("file/aether.secret"));
    let first = Choice { account_file, ..choice(&home, BARE) }.start(Vec::new).unwrap();
    assert!(!is_open(&first));
    assert_eq!(start(&home, BARE).terms, first.terms);
}

#[test]
fn joining_a_named_mesh_leaves_the_accounts_secret_alone() {
    let home = tempfile::tempdir().unwrap();
    start(&home, BARE);
    let of_account = || fs::read(home.path().join("aether.secret")).unwrap();
    let before = of_account();
    let mut joining = choice(&home, BARE);
    let file = joining.prepare_join("shop").unwrap();
    let secret = Secret::new("the secret of the shop");
    assert!(joining.join("shop", &file, secret.clone(), Vec::new()).unwrap());
    assert_eq!(of_account(), before);
    for settings in [BARE, (Some("shop"), None, None)] {
        let chosen = start(&home, settings);
        assert!(chosen.name == "shop" && !is_open(&chosen));
        assert_eq!(chosen.terms.unwrap().secret, secret);
    }
}

#[test]
fn settings_that_would_undo_a_join_refuse_it() {
    for settings in all_settings() {
        let home = tempfile::tempdir().unwrap();
        let mut joining = choice(&home, settings);
        let Ok(file) = joining.prepare_join("aether") else { continue };
        let secret = Secret::new("the secret of the inviter");
        joining.join("aether", &file, secret.clone(), Vec::new()).unwrap();
        let chosen = start(&home, settings);
        assert!(chosen.name == "aether" && !is_open(&chosen), "{settings:?}");
        assert_eq!(chosen.terms.unwrap().secret, secret, "{settings:?}");
    }
}

fn join(home: &TempDir, secret: &Secret) -> Result<bool, JoinError> {
    let mut joining = choice(home, BARE);
    let file = joining.prepare_join("aether")?;
    joining.join("aether", &file, secret.clone(), Vec::new())
}

fn secret_of(home: &TempDir) -> Secret {
    start(home, BARE).terms.unwrap().secret
}

#[test]
fn no_line_brings_a_replaced_secret_back() {
    let [desk, phone] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let mut replaced = Vec::new();
    for _ in 0..3 {
        replaced.push(secret_of(&desk));
        choice(&desk, BARE).rekey().unwrap();
    }
    let current = secret_of(&desk);
    join(&phone, &current).unwrap();
    for home in [&desk, &phone] {
        for old in &replaced {
            assert!(matches!(join(home, old), Err(JoinError::Replaced { .. })));
        }
        assert_eq!(secret_of(home), current);
    }
}

#[test]
fn a_folder_remembers_the_file_of_its_secret() {
    let home = tempfile::tempdir().unwrap();
    let secret_file = Some(home.path().join("given"));
    let mut with_file = Choice { secret_file, ..choice(&home, BARE) };
    assert_eq!(with_file.start(Vec::new).unwrap().terms.unwrap().secret, secret_of(&home));
    let secret = Secret::new("the secret of the inviter");
    join(&home, &secret).unwrap();
    assert_eq!(with_file.reload().unwrap().unwrap().terms.unwrap().secret, secret);
}

#[test]
fn an_unreadable_secret_begins_no_other_mesh() {
    let home = tempfile::tempdir().unwrap();
    fs::create_dir(home.path().join("aether.secret")).unwrap();
    let error = choice(&home, BARE).start(Vec::new).unwrap_err().to_string();
    assert!(error.contains("aether.secret"), "{error}");
}

#[test]
fn a_damaged_file_stops_the_start_instead_of_changing_the_mesh() {
    for file in ["data/mesh.record", "aether.secret"] {
        let home = tempfile::tempdir().unwrap();
        start(&home, BARE);
        fs::write(home.path().join(file), "").unwrap();
        let error = choice(&home, BARE).start(Vec::new).unwrap_err().to_string();
        assert!(error.contains(file.rsplit('/').next().unwrap()), "{error}");
    }
}
