//! What a node remembers about the names of a space's documents.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
};

use super::{Problem, ProblemKind};
use crate::earlier::unlisted::UnlistedTemplates;
use crate::log::proto::{directory::Record, entry::Collection};

/// Maximum number of names that a space warns about.
const MAX_CLASHES: usize = 16;

/// The state that all handles of a space share.
#[derive(Debug, Default)]
pub(crate) struct DocumentNames {
    /// This has its own lock, which is held while the disk is read.
    pub(crate) unlisted: Arc<Mutex<UnlistedTemplates>>,
    /// The documents in use, which may have edits that aren't stored yet.
    pub(crate) in_use: BTreeMap<Collection, Record>,
    clashes: BTreeSet<String>,
}

impl DocumentNames {
    /// Records whether a name was last opened beside another document.
    pub(crate) fn set_clash(&mut self, name: &str, clashes: bool) {
        if !clashes {
            self.clashes.remove(name);
        } else if !self.clashes.contains(name) {
            tracing::warn!("{}", warning(name));
            if self.clashes.len() < MAX_CLASHES {
                self.clashes.insert(name.to_owned());
            }
        }
    }

    /// Notes a clash that is about to end, and so needs no line in the log.
    pub(crate) fn expect_clash(&mut self, name: &str) {
        self.clashes.insert(name.to_owned());
    }

    pub(super) fn problems(&self) -> Vec<Problem> {
        let kind = ProblemKind::OtherTemplate;
        self.clashes
            .iter()
            .map(|name| Problem { kind, peer: None, message: warning(name) })
            .collect()
    }
}

fn warning(name: &str) -> String {
    format!(
        "the name {name:?} has another document than the one opened, from another template, a \
         revoked deletion or two renewals at once: `Space::documents_named` opens all; after \
         renewals, renew it again, and find the other in the trash; to add fields, keep the first \
         template and use `Template::migrate`"
    )
}
