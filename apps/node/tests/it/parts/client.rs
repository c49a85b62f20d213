//! The client of the HTTP API, without a node.

use std::time::Duration;

use aether_mesh::access::{Genesis, Invite, Issuer, Role, SecretKey, TokenError, wall_now};
use aether_node_api::client::{Client, ClientError, ClientOptions, sse::EventReader};
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::support::{DEADLINE, soon};

#[test]
fn urls_are_checked() {
    assert_eq!(Client::new("http://127.0.0.1:7070/").unwrap().url(), "http://127.0.0.1:7070");
    for wrong in ["127.0.0.1:7070", "ftp://127.0.0.1", "http://", "", "file:///etc"] {
        assert!(matches!(Client::new(wrong), Err(ClientError::Url { .. })), "{wrong}");
    }
}

#[test]
fn any_text_is_one_segment_and_arrives_as_it_is() {
    let client = Client::new("http://127.0.0.1:1/below/").unwrap();
    for c in (0..0x2000).chain([0xfeff, 0x1f600]).filter_map(char::from_u32) {
        for name in [format!("a{c}b"), format!("{c}x"), format!("x{c}")] {
            let url = client.path(["v1", &name, "end"]).unwrap();
            let found = url.path().strip_prefix("/below/v1/").unwrap();
            let found = found.strip_suffix("/end").unwrap();
            assert!(!found.contains('/'));
            let found = percent_encoding::percent_decode_str(found).decode_utf8().unwrap();
            assert_eq!(found, name);
        }
    }
    for step in [".", ".."] {
        assert!(matches!(client.path(["v1", step]), Err(ClientError::Name { .. })));
    }
}

#[tokio::test]
async fn a_connection_that_the_node_is_about_to_close_is_not_reused() {
    let node = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = Client::new(&format!("http://{}", node.local_addr().unwrap())).unwrap();
    let answer_new_connection = async || {
        let (mut connection, _) = node.accept().await.unwrap();
        connection.read_u8().await.unwrap();
        connection.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.unwrap();
        connection
    };
    let request = async || client.get("/").timeout(DEADLINE).send().await.unwrap();
    let _kept_open = tokio::join!(answer_new_connection(), request());
    tokio::time::sleep(Duration::from_secs(8)).await;
    let (_, response) = tokio::join!(answer_new_connection(), request());
    assert_eq!(response.status(), 204);
}

#[tokio::test]
async fn empty_and_overlong_keys_are_refused_before_they_are_sent() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let client = Client::new(&format!("http://{}", silent.local_addr().unwrap())).unwrap();
    let empty = client.put_in_store("default", "", Vec::new()).await;
    assert!(matches!(empty, Err(ClientError::EmptyName)), "{empty:?}");
    let slashes = "/".repeat(30_000);
    let in_path = client.store_value("default", &slashes).await;
    assert!(matches!(in_path, Err(ClientError::TooLong { bytes: 90_000.. })), "{in_path:?}");
    let in_query = client.map_page("space", "map", &slashes, None, 1).await;
    assert!(matches!(in_query, Err(ClientError::TooLong { .. })), "{in_query:?}");
}

/// Returns the head of the request that `call` sends, and the client.
async fn sent(options: &ClientOptions, call: impl AsyncFnOnce(&Client)) -> (String, Client) {
    let node = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = Client::with(&format!("http://{}", node.local_addr().unwrap()), options).unwrap();
    let read = async {
        let (mut connection, _) = node.accept().await.unwrap();
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            head.push(connection.read_u8().await.unwrap().into());
        }
        head
    };
    let (head, ()) = tokio::join!(soon("a request", read), call(&client));
    (head, client)
}

#[tokio::test]
async fn tokens_are_read_before_they_are_sent_and_never_shown() {
    let key = SecretKey::from_bytes([1; 32]);
    let issuer = Issuer::root(&Genesis::closed("api", [key.public()]).unwrap(), key).unwrap();
    let now = wall_now();
    let term = Duration::from_secs(60);
    let secret = SecretKey::from_bytes([2; 32]);
    let token = Invite::new(&issuer, secret, Role::Reader, now, now + term, term, Vec::new());
    let token = token.unwrap().to_text();
    let folded = format!(" {}\n{}\n", &token[..50], &token[50..]);
    let options = ClientOptions::default().token(&folded);
    let (head, client) = sent(&options, async |client| drop(client.status().await)).await;
    assert!(head.contains(&format!("authorization: Bearer {token}\r\n")), "{head}");
    for shown in [format!("{options:?}"), format!("{client:?}")] {
        assert!(!shown.contains(&token[..50]) && !shown.contains(&token[50..]), "{shown}");
    }
    let torn = ClientOptions::default().token(&token[..60]);
    let torn = Client::with(client.url(), &torn).unwrap_err();
    assert!(matches!(torn, ClientError::Token(TokenError::Torn { .. })), "{torn}");
}

#[test]
fn files_are_read_only_if_they_matter() {
    let options = ClientOptions::default().ca("nowhere").identity("nowhere", "nowhere");
    assert!(Client::with("http://127.0.0.1:1", &options).is_ok());
    assert!(matches!(Client::with("https://127.0.0.1:1", &options), Err(ClientError::Tls(_))));
}

#[tokio::test]
async fn a_topic_is_one_segment() {
    let subscribe = async |client: &Client| drop(client.subscribe("a/b c?d").await);
    let (head, _) = sent(&ClientOptions::default(), subscribe).await;
    assert_eq!(head.split([' ', '?']).nth(1), Some("/v1/topics/a%2Fb%20c%3Fd/messages"));
}

#[tokio::test]
async fn events_are_whole_however_they_come() {
    let text = ": comment\n\nevent: message\ndata: {\"ä\":1}\n\ndata:a\r\ndata: b\r\n\r\ndata: cut";
    for size in 1..=text.len() {
        let chunks = text.as_bytes().chunks(size).map(Bytes::from_static).map(Ok::<_, ()>);
        let events = EventReader::new(stream::iter(chunks)).with_ids();
        let data: Vec<_> = events.map(|event| event.unwrap().data.unwrap()).collect().await;
        assert_eq!(data, ["{\"ä\":1}", "a\nb"], "chunks of {size}");
    }
}
