//! The features for state that converges: spaces, documents and partitioned maps.
//!
//! This crate is a part of the `aether` program, and has no stable interface.
//!
//! # Source layout
//!
//! A module imports only from the modules in the rows above it.
//!
//! | module | job |
//! |---|---|
//! | `json_cases` | generated JSON values for tests |
//! | `user_ids` | the id that a user keeps when they create a person |
//! | `users` | who makes a request, and who made an edit |
//! | `rosters` | the guests that each node has named in a space |
//! | `spaces` | replicated state that converges, and its maps |
//! | `documents` | texts and presence in spaces |
//! | `attachments` | files in spaces |
//! | `people` | people, their devices and keepers |
//! | `pmaps` | partitioned maps |
//! | `commands` | the entry points of the commands |

#![allow(missing_docs, missing_debug_implementations, reason = "only the program uses this crate")]
#![allow(rustdoc::private_intra_doc_links, reason = "its readers see the private items")]

pub mod attachments;
pub mod commands;
pub mod documents;
#[cfg(test)]
mod json_cases;
pub mod people;
pub mod pmaps;
pub mod rosters;
pub mod spaces;
pub mod user_ids;
pub mod users;

use aether_crdt::Spaces;
use aether_node_frame::feature::{Opening, Startup};

/// Opens these features, and returns the node's spaces.
pub fn open<'a>(start: &'a mut Startup<'_>) -> Opening<'a, Spaces> {
    Box::pin(async move {
        let files = start.settings.section::<attachments::config::AttachmentsSettings>()?.config();
        let spaces =
            spaces::SpacesFeature::open(start.node, &start.founding.settings, files).await?;
        let spaces = start.add(spaces).spaces.clone();
        start.add(documents::DocumentsFeature::new(&spaces));
        start.add(attachments::AttachmentsFeature::new(&spaces));
        if let Some(bytes) = start.settings.section::<people::config::KeeperSettings>()?.space_quota
        {
            spaces.people().set_keeper_quota(bytes).await?;
        }
        start.add(people::PeopleFeature { people: spaces.people(), node: start.node.clone() });
        start.add(pmaps::PmapsFeature::new(&spaces));
        Ok(spaces)
    })
}
