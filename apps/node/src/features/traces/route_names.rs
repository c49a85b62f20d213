//! The names of the API's routes, such as `/v1/spaces/{space}`.

use std::collections::BTreeMap;

use axum::{
    Router,
    body::{Body, to_bytes},
    extract::Request,
};
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;
use serde::{Deserialize, de::IgnoredAny};
use tokio::sync::OnceCell;

#[derive(Deserialize)]
struct OpenApi {
    paths: BTreeMap<String, IgnoredAny>,
}

/// The paths in a router's OpenAPI document, which is read when the first name is needed.
pub(super) struct RouteNames {
    router: Router,
    document: OnceCell<OpenApi>,
}

impl RouteNames {
    pub(super) fn new(router: Router) -> Self {
        Self { router, document: OnceCell::new() }
    }

    /// Returns the name of the route that serves a path.
    pub(super) async fn find(&self, path: &str) -> Option<&str> {
        self.document.get_or_try_init(|| self.read()).await.ok()?.find(path)
    }

    async fn read(&self) -> anyhow::Result<OpenApi> {
        let request = Request::get("/v1/openapi.json").body(Body::empty())?;
        let response = TowerToHyperService::new(self.router.clone()).call(request).await?;
        Ok(serde_json::from_slice(&to_bytes(response.into_body(), usize::MAX).await?)?)
    }
}

impl OpenApi {
    /// `{` sorts after letters, so a literal segment wins over a parameter, as in the router.
    fn find(&self, path: &str) -> Option<&str> {
        let fits = |(own, given): (&str, &str)| own == given || own.starts_with('{');
        self.paths.keys().map(String::as_str).find(|name| {
            name.split('/').zip(path.split('/')).all(fits)
                && name.split('/').count() == path.split('/').count()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_literal_wins_over_a_parameter() {
        let paths = r#"{"paths": {"/a/{x}": 0, "/a/join": 0, "/a/{x}/keys/{y}": 0}}"#;
        let document: OpenApi = serde_json::from_str(paths).unwrap();
        assert_eq!(document.find("/a/join"), Some("/a/join"));
        assert_eq!(document.find("/a/keys/keys/keys"), Some("/a/{x}/keys/{y}"));
        assert_eq!(document.find("/a/mine/keys"), None);
    }
}
