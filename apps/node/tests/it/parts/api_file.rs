//! The file that tells commands where the API is.

#[cfg(unix)]
use std::os::unix::fs::MetadataExt as _;

use aether_node_api::client::ApiFile;

fn file() -> ApiFile {
    let api = "http://a".into();
    let peer = "p".into();
    ApiFile { api, pid: 1, peer, token: Some("secret".into()), certificate: None }
}

#[test]
fn the_file_is_its_owners_and_removed_by_its_writer_only() {
    let data = tempfile::tempdir().unwrap();
    let mine = file();
    mine.write(data.path()).unwrap();
    #[cfg(unix)]
    assert_eq!(ApiFile::path(data.path()).metadata().unwrap().mode() & 0o777, 0o600);
    let other = ApiFile { pid: 2, ..mine.clone() };
    other.remove(data.path());
    assert_eq!(ApiFile::read(data.path()).unwrap(), Some(mine.clone()));
    let renewed = ApiFile { token: Some("renewed".into()), ..mine.clone() };
    renewed.write(data.path()).unwrap();
    mine.remove(data.path());
    assert_eq!(ApiFile::read(data.path()).unwrap(), None);
    assert_eq!(std::fs::read_dir(data.path()).unwrap().count(), 0);
}

#[test]
fn a_file_of_before_has_neither_token_nor_certificate() {
    let old: ApiFile = serde_json::from_str(r#"{"api":"http://a","pid":1,"peer":"p"}"#).unwrap();
    assert_eq!(old, ApiFile { token: None, ..file() });
    assert!(serde_json::to_string(&old).unwrap().find("token").is_none());
}

#[test]
fn the_token_is_not_shown() {
    let shown = format!("{:?}", file());
    assert!(shown.contains("(hidden)") && !shown.contains("secret"), "{shown}");
}
