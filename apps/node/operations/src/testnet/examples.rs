//! The example apps that a testnet's servers serve.

use aether_node_api::{apps::AppSource, client::Client, spaces::MapBatch};
use aether_node_web::apps::folder::upload;
use futures::future::try_join_all;
use serde_json::json;

use super::layout::Folder;

pub(super) struct Example {
    /// The name of the app, and of its space.
    pub(super) name: &'static str,
    files: &'static [(&'static str, &'static str)],
    grants: &'static [&'static str],
    /// What its space starts with: a map's name and a text for each entry.
    samples: &'static [(&'static str, &'static str)],
}

macro_rules! files {
    ($app:literal: $($file:literal),+ $(; $other:expr)?) => {
        &[
            $(($file, include_str!(concat!("../../../../../examples/", $app, "/", $file))),)+
            $($other)?
        ]
    };
}

pub(super) const EXAMPLES: &[Example] = &[
    Example {
        name: "flat",
        files: files!("flat": "index.html", "app.js", "style.css"),
        grants: &["space:flat", "ledger:dev"],
        samples: &[
            ("items", "Coffee"),
            ("items", "Dish soap"),
            ("notes", "Open this app on another node, and move in there too."),
        ],
    },
    #[cfg(feature = "evm")]
    Example {
        name: "tickets",
        files: files!(
            "tickets": "index.html", "app.js", "contract.js", "style.css", "Tickets.json";
            ("testnet.js", include_str!("../../../../web/built/tickets.js"))
        ),
        grants: &["space:tickets", "chain:evm"],
        // Its first page hosts an event, so that the chain is unused until then.
        samples: &[],
    },
];

/// Installs the examples on the servers that lack them.
pub(super) async fn install(folder: &Folder) -> anyhow::Result<()> {
    let manifest = folder.manifest()?;
    let on_node = async |node| {
        let client = super::summary::client(folder, node)?;
        let present = client.apps().await?;
        for Example { name, files, grants, samples } in EXAMPLES {
            if present.iter().all(|app| app.name != *name) {
                let own = |&(path, text): &(&str, &str)| Ok((path.to_owned(), text.into()));
                let source = AppSource::Files(upload(&client, files.iter().map(own)).await?);
                client.serve_app(name, &source, None).await?;
                for grant in *grants {
                    client.grant_app(name, grant, true).await?;
                }
                if node == 1 {
                    add_samples(&client, name, samples).await?;
                }
            }
        }
        Ok(())
    };
    let servers = (1..=manifest.nodes).filter(|node| manifest.is_server(*node));
    try_join_all(servers.map(on_node)).await.map(drop)
}

async fn add_samples(client: &Client, space: &str, samples: &[(&str, &str)]) -> anyhow::Result<()> {
    for (number, (map, text)) in samples.iter().enumerate() {
        // These keys sort before those that pages make.
        let entry = (format!("00-sample-{number}"), json!({ "text": text, "by": "a sample" }));
        let batch = MapBatch { put: [entry].into(), remove: Vec::new() };
        client.write_map(space, map, &batch).await?;
    }
    Ok(())
}
