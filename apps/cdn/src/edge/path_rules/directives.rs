//! How a rule's caching directives combine with the origin's.

use http::{HeaderMap, HeaderValue, Response};

use super::{CompiledRule, leaves_its_folder, set::is_lasting};
use crate::{
    body::Body,
    clock::clock,
    origin::Born,
    rules::control::{CDN_CONTROL, Control, hide},
};

/// Returns the directive by which the origin keeps a response from other clients, if any.
fn prohibition(fields: &HeaderMap) -> Option<&'static str> {
    let effective = Control::effective(fields);
    // Only a lifetime that is meant for CDNs outweighs what the origin says in other headers.
    let is_meant = Control::targeted(fields).and_then(|targeted| targeted.lifetime());
    let others = [Control::of(fields), Control::of_header(fields, &CDN_CONTROL)];
    let others = others.into_iter().filter(|_| is_meant.is_none_or(|lifetime| lifetime.is_zero()));
    let said = [effective].into_iter().chain(others).find(|said| said.private || said.no_store)?;
    Some(if said.no_store { "no-store" } else { "private" })
}

impl CompiledRule {
    /// Gives the origin's response this rule's directives, as far as they may replace its own.
    pub(in crate::edge) fn apply_directives(&self, address: &str, response: &mut Response<Body>) {
        let Some(directives) = self.directives.clone() else { return };
        if self.forbids_sharing {
            response.headers_mut().insert(CDN_CONTROL, directives);
            return;
        }
        if !is_lasting(response.status()) || leaves_its_folder(address) {
            return;
        }
        let fields = response.headers_mut();
        if let Some(directive) = prohibition(fields).filter(|_| !self.rule.shares_private) {
            // In a 304, this also replaces the rule's directives in the stored response.
            fields.insert(CDN_CONTROL, HeaderValue::from_static(directive));
            return;
        }
        let hidden = [Control::effective(fields).hidden, Control::of(fields).hidden].concat();
        fields.insert(CDN_CONTROL, directives);
        hide(fields, &hidden);
        // The lifetime is the edge's own, so neither a slow origin nor its clock shortens it.
        response.extensions_mut().insert(Born(clock()));
    }
}
