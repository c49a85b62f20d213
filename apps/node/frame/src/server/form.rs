//! Multipart file uploads (RFC 7578), as sent by browsers, `curl -F` and
//! `requests.post(files=...)`. Files are streamed and never buffered in full.

use aether_node_api::{errors::error_chain, problem::Problem};
use axum::{
    body::Body,
    extract::Request,
    http::{HeaderMap, HeaderValue, StatusCode, header},
    middleware::Next,
    response::{IntoResponse as _, Response},
};
use bytes::Bytes;
use futures::{Stream, TryStreamExt as _, stream};
use multer::{Field, Multipart};

/// A multipart form with files.
pub struct Form(Multipart<'static>);

impl Form {
    /// Takes the body as a form; `None` if it isn't multipart.
    pub fn from_body(headers: &HeaderMap, body: &mut Body) -> Result<Option<Self>, Problem> {
        let kind = headers.get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
        match kind.map(multer::parse_boundary) {
            None | Some(Err(multer::Error::NoMultipart | multer::Error::DecodeContentType(_))) => {
                Ok(None)
            }
            Some(Err(error)) => Err(malformed(error)),
            Some(Ok(boundary)) => {
                let body = std::mem::take(body).into_data_stream();
                Ok(Some(Self(Multipart::new(body, boundary))))
            }
        }
    }

    /// Returns the next file, skipping other fields such as buttons.
    pub async fn next_file(&mut self) -> Result<Option<Field<'static>>, Problem> {
        while let Some(field) = self.0.next_field().await.map_err(malformed)? {
            let is_content =
                field.content_type().is_some_and(|kind| kind.subtype() == "octet-stream");
            if field.file_name().is_some() || is_content {
                return Ok(Some(field));
            }
        }
        Ok(None)
    }
}

/// Returns the error for a form without files.
pub fn no_file() -> Problem {
    let detail = "the form contains no file: attach one with a file name (`curl -F file=@NAME`), \
                  or send the content as the request body";
    Problem::new(StatusCode::UNPROCESSABLE_ENTITY, detail)
}

fn malformed(error: multer::Error) -> Problem {
    let detail = format!("malformed multipart form: {}", error_chain(&error));
    Problem::new(StatusCode::BAD_REQUEST, detail)
}

/// Middleware for single-file routes that replaces a form body with the file it contains.
pub(super) async fn single_file(request: Request, next: Next) -> Response {
    match extract_file(request).await {
        Ok(request) => next.run(request).await,
        Err(problem) => problem.into_response(),
    }
}

async fn extract_file(request: Request) -> Result<Request, Problem> {
    let (mut head, mut body) = request.into_parts();
    let Some(mut form) = Form::from_body(&head.headers, &mut body)? else {
        return Ok(Request::from_parts(head, body));
    };
    let file = form.next_file().await?.ok_or_else(no_file)?;
    let kind = file.content_type().map_or("application/octet-stream", AsRef::as_ref);
    let kind = HeaderValue::from_str(kind).expect("the content type came from a valid header");
    head.headers.insert(header::CONTENT_TYPE, kind);
    head.headers.remove(header::CONTENT_LENGTH);
    Ok(Request::from_parts(head, Body::from_stream(last_file(file, form))))
}

/// Streams a file's content, then fails if the form has another file.
fn last_file(file: Field<'static>, form: Form) -> impl Stream<Item = Result<Bytes, multer::Error>> {
    let end = stream::try_unfold(Some(form), |form| async move {
        let Some(mut form) = form else { return Ok(None) };
        match form.next_file().await {
            Ok(None) => Ok(None),
            _ => Err(std::io::Error::other("the form has several files, but only one is allowed")),
        }
    });
    let end = end.map_err(|error| multer::Error::StreamReadFailed(error.into()));
    futures::StreamExt::chain(file, end)
}
