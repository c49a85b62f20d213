//! Finds the pattern of a request's path, such as `/v1/spaces/{space}`, among the API's routes.

use std::collections::BTreeMap;

use axum::{
    Router,
    body::{Body, to_bytes},
    extract::Request,
};
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;
use serde::{Deserialize, de::IgnoredAny};

/// A tree of patterns, with one level for each segment.
#[derive(Debug, Default)]
pub(super) struct Patterns {
    /// The pattern that ends here.
    own: Option<String>,
    literals: BTreeMap<String, Self>,
    parameter: Option<Box<Self>>,
}

impl Patterns {
    /// Returns the paths of a router's OpenAPI document, which has those of all features.
    pub(super) async fn of(router: Router) -> anyhow::Result<Self> {
        #[derive(Deserialize)]
        struct Document {
            paths: BTreeMap<String, IgnoredAny>,
        }
        let request = Request::get("/v1/openapi.json").body(Body::empty())?;
        let response = TowerToHyperService::new(router).call(request).await?;
        let body = to_bytes(response.into_body(), usize::MAX).await?;
        Ok(Self::new(serde_json::from_slice::<Document>(&body)?.paths.into_keys()))
    }

    fn new(patterns: impl IntoIterator<Item = String>) -> Self {
        let mut root = Self::default();
        for pattern in patterns {
            let mut node = &mut root;
            for segment in pattern.split('/') {
                node = match segment.starts_with('{') {
                    true => node.parameter.get_or_insert_default(),
                    false => node.literals.entry(segment.to_owned()).or_default(),
                };
            }
            node.own = Some(pattern);
        }
        root
    }

    /// Prefers a literal segment to a parameter, as the router does.
    pub(super) fn find(&self, path: &str) -> Option<&str> {
        let (segment, rest) = path.split_once('/').map_or((path, None), |(a, b)| (a, Some(b)));
        let parameter = self.parameter.as_deref().filter(|_| !segment.is_empty());
        self.literals.get(segment).into_iter().chain(parameter).find_map(|next| match rest {
            Some(rest) => next.find(rest),
            None => next.own.as_deref(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn literals_go_before_parameters() {
        let patterns = Patterns::new(["/a/join", "/a/{x}", "/a/{x}/b"].map(str::to_owned));
        assert_eq!(patterns.find("/a/join"), Some("/a/join"));
        assert_eq!(patterns.find("/a/mine"), Some("/a/{x}"));
        assert_eq!(patterns.find("/a/join/b"), Some("/a/{x}/b"));
        for path in ["", "*", "/a", "/a/", "/a/mine/b/c"] {
            assert_eq!(patterns.find(path), None, "{path}");
        }
    }
}
