//! What a node remembers about the names of a space's documents.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
    sync::{Arc, Mutex},
};

use super::unlisted::UnlistedTemplates;
use super::{Problem, ProblemKind};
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
    /// The warning about a document's hidden edits, by its name.
    hidden: BTreeMap<String, String>,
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

    /// Records the edits that were hidden when a document was last read.
    pub(crate) fn set_hidden(&mut self, name: &str, hidden: &[impl Display]) {
        let Some(first) = hidden.first() else { return drop(self.hidden.remove(name)) };
        let is_known = self.hidden.contains_key(name);
        if !is_known && self.hidden.len() >= MAX_CLASHES {
            return;
        }
        if !is_known {
            // The content stays out of the log.
            tracing::warn!(document = name, count = hidden.len(), "a merge hides edits");
        }
        self.hidden.insert(name.to_owned(), hidden_warning(name, first, hidden.len()));
    }

    pub(super) fn problems(&self) -> Vec<Problem> {
        let problem = |kind, message| Problem { kind, peer: None, message };
        let clash = |name: &String| problem(ProblemKind::OtherTemplate, warning(name));
        let hidden = |warning: &String| problem(ProblemKind::HiddenField, warning.clone());
        self.clashes.iter().map(clash).chain(self.hidden.values().map(hidden)).collect()
    }
}

fn hidden_warning(name: &str, first: &impl Display, count: usize) -> String {
    let more = if count > 1 { format!(", and {} more", count - 1) } else { String::new() };
    format!(
        "a merge hides an edit of the document {name:?}: {first}{more}; read all with \
         `Document::hidden_edits`, copy what you need, and discard them"
    )
}

fn warning(name: &str) -> String {
    format!(
        "the name {name:?} has another document than the one opened, from another template, a \
         revoked deletion or two renewals at once: `Space::documents_named` opens all; after \
         renewals, renew it again, and find the other in the trash; to add fields, keep the first \
         template and use `Template::migrate`"
    )
}
