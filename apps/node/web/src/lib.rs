//! The features that serve browsers: web apps, and sites behind the edge cache.
//!
//! This crate is a part of the `aether` program, and has no stable interface.
//!
//! # Source layout
//!
//! A module imports only from the modules in the rows above it.
//!
//! | module | job |
//! |---|---|
//! | `apps` | web apps: their origins, grants and visitors |
//! | `sites` | the edge cache |
//! | `commands` | the entry points of the commands |

#![allow(missing_docs, missing_debug_implementations, reason = "only the program uses this crate")]
#![allow(rustdoc::private_intra_doc_links, reason = "its readers see the private items")]
#![allow(rustdoc::bare_urls, reason = "comments on flags are their help")]

pub mod apps;
pub mod commands;
pub mod sites;

use aether_crdt::Spaces;
use aether_node_chains::groups::Groups;
use aether_node_frame::feature::{Opening, Startup};

/// Opens these features. Apps can be granted only routes that are mounted by now.
pub fn open<'a>(
    start: &'a mut Startup<'_>,
    spaces: &'a Spaces,
    groups: &'a Groups,
) -> Opening<'a, ()> {
    Box::pin(async move {
        let apps = apps::AppsFeature::open(start, spaces, groups).await?;
        start.add(apps);
        let sites = Box::pin(sites::SitesFeature::open(start, spaces)).await?;
        start.add(sites);
        Ok(())
    })
}
