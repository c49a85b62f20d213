//! Fuzzing of the addresses in forms, redirects and cookies.

use http::{HeaderMap, Request, Response, Uri};

use super::translation::Translation;

pub(crate) fn translate<B>(mut request: Request<B>, fields: &HeaderMap) {
    let server = Uri::from_static("http://origin.example:8080");
    let Some(translation) = Translation::new(&request, &server) else { return };
    translation.inbound(&mut request);
    let mut response = Response::new(());
    response.headers_mut().clone_from(fields);
    translation.outbound(&mut response);
}
