//! Which requests get a fallback page in place of status 404.
//!
//! A fallback page replaces status 404, from an origin or a published folder, for a `GET` that
//! wants a page. A request wants a page if it accepts HTML by name. So does a request from outside
//! a browser that accepts anything and names no known kind of file. A missing script, style sheet,
//! picture, font, sound, video or JSON file stays missing.

use http::{Method, header, request::Parts};
use mime_guess::mime;

/// Whether a client wants a page, as opposed to a script, a picture or data.
pub(super) fn wants_a_page(request: &Parts) -> bool {
    let kind =
        mime_guess::from_path(request.uri.path()).first().filter(|kind| *kind != mime::TEXT_HTML);
    let is_asset = kind.as_ref().is_some_and(|kind| {
        [mime::IMAGE, mime::AUDIO, mime::VIDEO, mime::FONT].contains(&kind.type_())
            || [mime::JAVASCRIPT, mime::CSS, mime::JSON].contains(&kind.subtype())
    });
    if is_asset || !matches!(request.method, Method::GET | Method::HEAD) {
        return false;
    }
    let accepted = request.headers.get(header::ACCEPT).and_then(|accepted| accepted.to_str().ok());
    match accepted.unwrap_or("*/*") {
        // Browsers name HTML when they navigate. Other clients get a page unless they name a file.
        "*/*" => kind.is_none() && !request.headers.contains_key("sec-fetch-dest"),
        accepted => accepted.contains("text/html"),
    }
}
