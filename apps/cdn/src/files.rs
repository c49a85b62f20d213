//! An origin that serves a published folder.

use std::{fmt, ops::Range, sync::Arc, time::Duration};

use aether_core::BlobId;
use aether_mesh::blobs::{BlobStatus, Blobs, Collection, Entry, MAX_READ};
use futures::stream;
use http::{Method, Request, Response, StatusCode, header};
use http_body::Frame;
use tokio::{sync::OnceCell, time::timeout};

use crate::{
    body::{Body, CHUNK, Failure},
    origin::{OnDisk, Origin, OwnContent},
    rules::ranges,
};

/// Number of bytes read from a file at a time.
const CHUNK_SIZE: u64 = 1 << 20;
// A chunk must fit in a single read.
const _: () = assert!(CHUNK_SIZE <= MAX_READ);
/// How long a request waits for the list of the previous version's files.
const PREVIOUS_TIMEOUT: Duration = Duration::from_secs(2);

/// The files of a [`Collection`], each fetched from any peer that has it and verified by hash.
#[derive(Clone)]
pub struct Files {
    blobs: Blobs,
    root: BlobId,
    list: Arc<OnceCell<Collection>>,
    /// The version before, whose assets are still served.
    previous: Option<Arc<Self>>,
}

impl fmt::Debug for Files {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Files({})", self.root)
    }
}

impl Files {
    /// Serves the collection with the id `root`.
    pub fn new(blobs: Blobs, root: BlobId) -> Self {
        Self { blobs: blobs.within(root), root, list: Arc::default(), previous: None }
    }

    /// Also serves the assets that only the previous version has, for pages that are still open.
    pub(crate) fn after(self, previous: Option<Self>) -> Self {
        Self { previous: previous.map(Arc::new), ..self }
    }

    /// Looks up a path, and returns the version that has answered.
    async fn look_up(&self, path: &str) -> Result<(&Self, Found), Failure> {
        let found = find(self.list().await?, path);
        let (Found::Missing(_), Some(previous)) = (&found, &self.previous) else {
            return Ok((self, found));
        };
        // A version that this edge doesn't have yet must not delay the answer for long.
        let list = match is_asset(path) {
            true => timeout(PREVIOUS_TIMEOUT, previous.list()).await.ok().and_then(Result::ok),
            false => None,
        };
        Ok(match list.map(|list| find(list, path)) {
            Some(file @ Found::File(..)) => (previous, file),
            _ => (self, found),
        })
    }

    async fn list(&self) -> Result<&Collection, Failure> {
        let read = async {
            self.blobs.get(self.root).await?;
            Ok(self.blobs.collection(self.root).await?)
        };
        self.list.get_or_try_init(|| read).await
    }

    /// Returns a file's media type. Text that isn't UTF-8 gets no charset, since that would
    /// override the one that the page declares.
    async fn media_type(&self, name: &str, entry: Entry) -> Result<String, Failure> {
        let kind = mime_guess::from_path(name).first_or_octet_stream();
        if kind.type_() != mime_guess::mime::TEXT {
            return Ok(kind.to_string());
        }
        let start = self.blobs.read(entry.id, 0..CHUNK_SIZE).await?;
        Ok(match std::str::from_utf8(&start) {
            Err(error) if error.error_len().is_some() || entry.size <= CHUNK_SIZE => {
                kind.to_string()
            }
            _ => format!("{kind}; charset=utf-8"),
        })
    }
}

/// Whether a path names something that a page loads, unlike a page, data or a hidden file.
fn is_asset(path: &str) -> bool {
    let kind = mime_guess::from_path(path).first_or_octet_stream();
    let is_media = ["audio", "font", "image", "video"].contains(&kind.type_().as_str());
    let endings = ["css", "javascript", "wasm", "font-woff", "font-sfnt"];
    let path = percent_encoding::percent_decode_str(path).decode_utf8_lossy();
    (is_media || endings.contains(&kind.subtype().as_str())) && !path.contains("/.")
}

/// Returns a body that streams a part of a blob, in pieces of this size.
fn body(blobs: Blobs, id: BlobId, part: Range<u64>, piece: u64) -> Body {
    let pieces = stream::try_unfold(part.start, move |at| {
        let blobs = blobs.clone();
        async move {
            let end = part.end.min(at + piece);
            if at == end {
                return Ok(None);
            }
            let bytes = blobs.read(id, at..end).await?;
            if bytes.is_empty() {
                return Err(Failure::from(
                    "the file is shorter than its size in the folder listing",
                ));
            }
            let next = at + u64::try_from(bytes.len())?;
            Ok(Some((Frame::data(bytes), next)))
        }
    });
    Body::sized(pieces, part.end - part.start)
}

/// The result of looking up a path in a folder.
#[derive(Debug, PartialEq, Eq)]
enum Found {
    File(String, Entry),
    /// A folder requested without the trailing slash that relative links need.
    Folder,
    /// No such file. Holds the 404 page, if there is one.
    Missing(Option<Entry>),
}

fn find(list: &Collection, path: &str) -> Found {
    let path = percent_encoding::percent_decode_str(path).decode_utf8_lossy();
    let name = path.trim_start_matches('/');
    let index = match name.strip_suffix('/') {
        None if !name.is_empty() => format!("{name}/index.html"),
        _ => format!("{name}index.html"),
    };
    let is_folder = name.is_empty() || name.ends_with('/');
    let wanted = if is_folder { &index[..] } else { name };
    match list.get(wanted) {
        Some(entry) => Found::File(wanted.to_owned(), *entry),
        None if !is_folder && list.get(&index).is_some() => Found::Folder,
        None => Found::Missing(list.get("404.html").copied()),
    }
}

impl Origin for Files {
    async fn fetch(&self, request: Request<Body>) -> Result<Response<Body>, Failure> {
        let response = Response::builder().extension(OwnContent);
        // Together with headers set by a rule, this answers a CORS preflight request.
        if request.method() == Method::OPTIONS {
            let allowed = response.status(StatusCode::NO_CONTENT);
            return Ok(allowed.header(header::ALLOW, "GET, HEAD").body(Body::empty())?);
        }
        if ![Method::GET, Method::HEAD].contains(request.method()) {
            let refused = response.status(StatusCode::METHOD_NOT_ALLOWED);
            return Ok(refused.header(header::ALLOW, "GET, HEAD").body(Body::empty())?);
        }
        // Edges purge when a new folder is published; browsers must revalidate.
        let response = response
            .header("cdn-cache-control", "max-age=31536000")
            .header(header::CACHE_CONTROL, "no-cache");
        let (version, found) = self.look_up(request.uri().path()).await?;
        let (status, name, entry) = match found {
            Found::File(name, entry) => (StatusCode::OK, name, entry),
            Found::Missing(Some(entry)) => (StatusCode::NOT_FOUND, "404.html".to_owned(), entry),
            Found::Missing(None) => {
                let response = response.status(StatusCode::NOT_FOUND);
                return Ok(response.body("file not found\n".to_owned().into())?);
            }
            Found::Folder => {
                // A URL with two leading slashes would refer to another host.
                let path = request.uri().path().trim_start_matches('/');
                let query = request.uri().query().map(|query| format!("?{query}"));
                let place = format!("/{path}/{}", query.unwrap_or_default());
                let moved = response.status(StatusCode::MOVED_PERMANENTLY);
                return Ok(moved.header(header::LOCATION, place).body(Body::empty())?);
            }
        };
        let response = response
            .status(status)
            .header(header::CONTENT_TYPE, version.media_type(&name, entry).await?)
            .header(header::CONTENT_LENGTH, entry.size)
            .header(header::ACCEPT_RANGES, "bytes")
            .header(header::ETAG, format!("\"{}\"", entry.id));
        let mut response = response.body(Body::empty())?;
        if request.method() == Method::GET {
            let (status, part) = match status {
                StatusCode::OK => {
                    ranges::select(request.headers(), response.headers_mut(), entry.size)
                }
                _ => (status, 0..entry.size),
            };
            *response.status_mut() = status;
            let blobs = version.blobs.clone();
            // What is here already is read in small pieces, since a slow client holds on to them.
            let is_here = matches!(blobs.status(&entry.id), BlobStatus::Complete { .. });
            let piece = if is_here { CHUNK } else { CHUNK_SIZE };
            *response.body_mut() = body(blobs.clone(), entry.id, part, piece);
            let backing = move |part| Some(body(blobs.clone(), entry.id, part, CHUNK));
            response.extensions_mut().insert(OnDisk(Arc::new(backing)));
        }
        Ok(response)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_finds_a_file_or_what_stands_for_a_folder() {
        let mut list = Collection::new();
        for name in ["index.html", "a/index.html", "a/b c.txt", "404.html"] {
            let id = BlobId::of(name.as_bytes());
            list.insert(name, Entry { id, size: 1 }).unwrap();
        }
        let name = |path| match find(&list, path) {
            Found::File(name, _) => name,
            Found::Folder => "folder".to_owned(),
            Found::Missing(page) => format!("missing {}", page.is_some()),
        };
        assert_eq!(name("/"), "index.html");
        assert_eq!((name("/a/"), name("/a")), ("a/index.html".into(), "folder".into()));
        assert_eq!(name("/a/b%20c.txt"), "a/b c.txt");
        for missing in ["/b", "/b/", "/../index.html", "/a/%2e%2e/index.html", "/a/b c.txt/"] {
            assert_eq!(name(missing), "missing true", "{missing}");
        }
    }
}
