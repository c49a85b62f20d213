//! HTTP compatibility with clients in other languages.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::io::Write as _;

use aether_node_api::blobs::BlobUploaded;
use flate2::{Compression, write::GzEncoder};
use futures::future::join_all;
use reqwest::{Method, RequestBuilder, Response, StatusCode, header};
use serde_json::{Value, json};

use crate::support::{Node, http, soon};

const FORM: &str = "Multipart/Form-Data; boundary=Edge";

/// Builds a browser-style multipart form with these file names and contents.
fn form(files: &[(&str, &[u8])]) -> Vec<u8> {
    let mut body = b"--Edge\r\nContent-Disposition: form-data; name=go\r\n\r\nUpload\r\n".to_vec();
    for (name, content) in files {
        let head = format!(
            "--Edge\r\nContent-Disposition: form-data; name=\"file\"; filename=\"{name}\"\r\n\
             Content-Type: application/octet-stream\r\n\r\n"
        );
        body.extend(head.into_bytes());
        body.extend(*content);
        body.extend(b"\r\n");
    }
    body.extend(b"--Edge--\r\n");
    body
}

fn packed(text: &[u8]) -> Vec<u8> {
    let mut packer = GzEncoder::new(Vec::new(), Compression::best());
    packer.write_all(text).unwrap();
    packer.finish().unwrap()
}

async fn uploaded(request: RequestBuilder) -> BlobUploaded {
    let response = request.send().await.unwrap();
    assert_eq!(response.status(), StatusCode::OK, "{:?}", response.text().await);
    response.json().await.unwrap()
}

async fn refused(response: Response, status: u16) -> String {
    assert_eq!(response.headers()[header::CONTENT_TYPE], "application/problem+json");
    assert_eq!(response.status(), status);
    let problem: Value = response.json().await.unwrap();
    problem["detail"].as_str().unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_form_is_taken_for_the_files_in_it() {
    let node = Node::start("forms", &[]).await;
    let (http, blobs) = (http(), format!("{}/v1/blobs", node.client.url()));
    let send = |body: Vec<u8>| http.post(&blobs).header(header::CONTENT_TYPE, FORM).body(body);
    // Sizes at which a read buffer ends inside the multipart boundary.
    for size in [0, 1, 16_384, 65_530, 193_535, 1_000_000] {
        let content = vec![b'-'; size];
        let added = uploaded(send(form(&[("a.txt", &content)]))).await;
        assert_eq!((added.size, added.files), (size as u64, 1));
        let alone = uploaded(http.post(&blobs).body(content.clone())).await;
        assert_eq!(added.id, alone.id, "{size} bytes");
    }
    let added = uploaded(send(form(&[("b/two", b"two"), ("one", b"one")]))).await;
    let names: Vec<_> = added.content.iter().map(|it| (it.name.as_str(), it.size)).collect();
    assert_eq!((added.files, names), (2, vec![("b/two", 3), ("one", 3)]));
    let target = node.home.path().join("folder");
    node.client.export_blob(&added.id, &target).await.unwrap();
    assert_eq!(std::fs::read_to_string(target.join("b/two")).unwrap(), "two");
    let detail = refused(send(form(&[])).send().await.unwrap(), 422).await;
    assert!(detail.contains("no file"), "{detail}");
    let twice = send(form(&[("a", b"1"), ("a", b"2")])).send().await.unwrap();
    refused(twice, 422).await;
    let torn = form(&[("a", b"1")]);
    refused(send(torn[..torn.len() - 12].to_vec()).send().await.unwrap(), 400).await;
    // A route that accepts one file also accepts a form with one file.
    let import = |files: &[(&str, &[u8])]| {
        let request = http.post(format!("{}/v1/spaces/import", node.client.url()));
        request.header(header::CONTENT_TYPE, FORM).body(form(files)).send()
    };
    let space = node.client.create_space("forms").await.unwrap().id;
    let archive = format!("{}/v1/spaces/{space}/archive", node.client.url());
    let archive = http.get(archive).send().await.unwrap();
    assert_eq!(archive.headers()[header::CONTENT_TYPE], "application/octet-stream");
    let archive = archive.bytes().await.unwrap();
    assert_eq!(import(&[("a", &archive)]).await.unwrap().status(), StatusCode::OK);
    let detail = refused(import(&[("a", &archive), ("b", b"")]).await.unwrap(), 400).await;
    assert!(detail.contains("several files"), "{detail}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whoever_sends_much_at_once_gets_an_answer_to_each() {
    let node = Node::start("at once", &[]).await;
    let http = http();
    let blobs = format!("{}/v1/blobs", node.client.url());
    let topic = format!("{}/v1/topics/t/messages", node.client.url());
    let upload = |number: u32| http.post(&blobs).body(vec![1; 1000 + number as usize]).send();
    let publish = |number: u32| {
        let body = Value::String(number.to_string()).to_string();
        http.post(&topic).header(header::CONTENT_TYPE, "application/json").body(body).send()
    };
    let all = join_all((0..100).map(async |n| {
        let (uploaded, published) = tokio::join!(upload(n), publish(n));
        [uploaded.unwrap().status(), published.unwrap().status()]
    }));
    for statuses in soon("all answers", all).await {
        assert_eq!(statuses, [StatusCode::OK; 2]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_is_refused_hears_why() {
    let node = Node::start("heard", &[]).await;
    let post = |path: &str, kind: &'static str, body: Vec<u8>| {
        let request = http().post(format!("{}{path}", node.client.url())).body(body);
        request.header(header::CONTENT_TYPE, kind).send()
    };
    // Larger than the socket buffer, so an immediate close would cut off the client.
    let large = || vec![b'x'; 20_000_000];
    let detail = refused(post("/v1/spaces", "text/plain", large()).await.unwrap(), 415).await;
    assert!(detail.contains("application/json"), "{detail}");
    refused(post("/v1/nothing", "application/json", large()).await.unwrap(), 404).await;
    refused(post("/v1/spaces", "application/json", large()).await.unwrap(), 413).await;
    let kind = "Application/JSON; Charset=UTF-8";
    let made = post("/v1/spaces", kind, br#"{"name": "any case"}"#.to_vec()).await.unwrap();
    assert_eq!(made.status(), StatusCode::CREATED);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bodies_come_packed_and_no_larger_than_they_may() {
    let node = Node::start("packed", &[]).await;
    let post = |path: &str, packing: &'static str, body: Vec<u8>| {
        let request = http().post(format!("{}{path}", node.client.url())).body(body);
        let request = request.header(header::CONTENT_TYPE, "application/json");
        request.header(header::CONTENT_ENCODING, packing).send()
    };
    let made = post("/v1/spaces", "gzip", packed(br#"{"name": "packed"}"#)).await.unwrap();
    assert_eq!(made.status(), StatusCode::CREATED);
    let other = post("/v1/spaces", "br", Vec::from("{}")).await.unwrap();
    assert_eq!(other.headers()[header::ACCEPT_ENCODING], "gzip");
    refused(other, 415).await;
    let text = b"one line of a log and another one\n".repeat(1000);
    let added = post("/v1/blobs", "gzip", packed(&text)).await.unwrap();
    assert_eq!(added.json::<BlobUploaded>().await.unwrap().size, text.len() as u64);
    let both = [packed(b"one "), packed(b"two")].concat();
    let added = post("/v1/blobs", "gzip", both.clone()).await.unwrap();
    assert_eq!(added.json::<BlobUploaded>().await.unwrap().size, 7, "files are concatenated");
    refused(post("/v1/blobs", "gzip", both[..both.len() - 3].to_vec()).await.unwrap(), 400).await;
    let bomb = packed(&vec![0; 64 << 20]);
    assert!(bomb.len() < 1 << 20);
    let detail = refused(post("/v1/blobs", "gzip", bomb).await.unwrap(), 400).await;
    assert!(detail.contains("gzip ratio too high"), "{detail}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_client_has_is_not_sent_again() {
    let node = Node::start("tags", &[]).await;
    let (http, url) = (http(), node.client.url());
    let content = vec![7; 300_000];
    let id = uploaded(http.post(format!("{url}/v1/blobs")).body(content.clone())).await.id;
    let blob = format!("{url}/v1/blobs/{id}");
    let ask = async |method: Method, headers: &[(&str, &str)]| {
        let request = http.request(method, &blob);
        let request = headers.iter().fold(request, |it, (name, value)| it.header(*name, *value));
        request.send().await.unwrap()
    };
    let head = ask(Method::HEAD, &[]).await;
    let said = |name: &str| head.headers()[name].to_str().unwrap().to_owned();
    assert_eq!((said("content-length"), said("accept-ranges")), ("300000".into(), "bytes".into()));
    let tag = said("etag");
    for known in [tag.clone(), format!("W/{tag}"), format!("\"x\", {tag}"), "*".to_owned()] {
        let response = ask(Method::GET, &[("if-none-match", &known)]).await;
        assert_eq!(response.status(), StatusCode::NOT_MODIFIED, "{known}");
        assert_eq!(response.headers()["etag"], tag);
    }
    assert_eq!(ask(Method::GET, &[("if-match", "\"x\"")]).await.status(), 412);
    let part = ask(Method::GET, &[("range", "bytes=-5"), ("if-range", &tag)]).await;
    assert_eq!(
        (part.status(), part.bytes().await.unwrap().len()),
        (StatusCode::PARTIAL_CONTENT, 5)
    );
    let all = ask(Method::GET, &[("range", "bytes=-5"), ("if-range", "\"x\"")]).await;
    assert_eq!((all.status(), all.bytes().await.unwrap()), (StatusCode::OK, content.into()));
    let beyond = ask(Method::GET, &[("range", "bytes=300000-")]).await;
    assert_eq!(beyond.headers()["content-range"], "bytes */300000");
    refused(beyond, 416).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_depends_on_what_is_there() {
    let node = Node::start("conditions", &[]).await;
    let (http, space) = (http(), node.client.create_space("conditions").await.unwrap().id);
    let base = format!("{}/v1/spaces/{space}", node.client.url());
    let key = format!("{base}/maps/ages/ada");
    let put = async |name: &str, tag: &str, value: Value| {
        let request = http.put(&key).header(name, tag).json(&value).send();
        request.await.unwrap().status().as_u16()
    };
    assert_eq!(put("if-match", "*", json!(35)).await, 412, "nothing is there");
    assert_eq!(put("if-none-match", "*", json!(35)).await, 204);
    assert_eq!(put("if-none-match", "*", json!(36)).await, 412);
    let found = http.get(&key).send().await.unwrap();
    let tag = found.headers()["etag"].to_str().unwrap().to_owned();
    assert_eq!(http.head(&key).send().await.unwrap().headers()["etag"], tag);
    assert_eq!(http.head(&key).header("if-none-match", &tag).send().await.unwrap().status(), 304);
    assert_eq!(put("if-match", &tag, json!(36)).await, 204);
    assert_eq!(put("if-match", &tag, json!(37)).await, 412);
    assert_eq!(http.get(&key).send().await.unwrap().json::<Value>().await.unwrap(), json!(36));
    let text = format!("{base}/documents/notes/text");
    let read = http.get(&text).send().await.unwrap().headers()["etag"].clone();
    let write = async |body: &'static str| {
        let request = http.put(&text).header("if-match", read.clone()).body(body).send();
        request.await.unwrap().status().as_u16()
    };
    assert_eq!((write("one").await, write("two").await), (200, 412));
    assert_eq!(http.get(&text).send().await.unwrap().text().await.unwrap(), "one");
    let mut others = vec![(Method::PUT, "presence/a"), (Method::DELETE, "documents/notes")];
    let posts = ["maps/ages", "documents", "documents/notes/undo", "documents/notes/renew"];
    others.extend(posts.map(|path| (Method::POST, path)));
    for (method, path) in others {
        let request = http.request(method, format!("{base}/{path}")).header("if-match", "*");
        let answer = request.json(&json!({})).send().await.unwrap();
        assert_eq!(answer.status(), 400, "{path}");
        assert!(answer.text().await.unwrap().contains("remove these headers"), "{path}");
    }
}
