//! The example apps that every node of a testnet serves.

use aether_node_api::apps::AppSource;
use aether_node_web::apps::folder::upload;
use futures::future::try_join_all;

use super::layout::Manifest;

pub(super) struct Example {
    /// The name of the app, and of its space.
    pub(super) name: &'static str,
    files: &'static [(&'static str, &'static str)],
    grants: &'static [&'static str],
}

macro_rules! files {
    ($app:literal: $($file:literal),+) => {
        &[$(($file, include_str!(concat!("../../../../../examples/", $app, "/", $file)))),+]
    };
}

pub(super) const EXAMPLES: &[Example] = &[
    Example {
        name: "flat",
        files: files!("flat": "index.html", "app.js", "style.css"),
        grants: &["space:flat", "ledger:dev"],
    },
    #[cfg(feature = "evm")]
    Example {
        name: "tickets",
        files: files!(
            "tickets": "index.html", "app.js", "contract.js", "style.css", "Tickets.json"
        ),
        grants: &["space:tickets", "chain:evm", "blobs"],
    },
];

/// Installs the examples on the nodes that lack them.
pub(super) async fn install(manifest: &Manifest) -> anyhow::Result<()> {
    let on_node = async |node| {
        let client = super::summary::client(manifest, node)?;
        let present = client.apps().await?;
        for Example { name, files, grants } in EXAMPLES {
            if present.iter().all(|app| app.name != *name) {
                let own = |&(path, text): &(&str, &str)| Ok((path.to_owned(), text.into()));
                let source = AppSource::Files(upload(&client, files.iter().map(own)).await?);
                client.serve_app(name, &source, None).await?;
                for grant in *grants {
                    client.grant_app(name, grant, true).await?;
                }
            }
        }
        Ok(())
    };
    try_join_all((1..=manifest.nodes).map(on_node)).await.map(drop)
}
