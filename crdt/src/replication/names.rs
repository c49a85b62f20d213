//! What a node remembers about the names of a space's documents.

use std::{
    collections::{BTreeMap, BTreeSet},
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
    /// The path of a field that hides another, by the name of its document.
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

    /// Records which field of a document was last seen to hide another.
    pub(crate) fn set_hidden(&mut self, name: &str, path: Option<String>) {
        let Some(path) = path else { return drop(self.hidden.remove(name)) };
        if self.hidden.len() < MAX_CLASHES && !self.hidden.contains_key(name) {
            tracing::warn!("{}", hidden_warning(name, &path));
            self.hidden.insert(name.to_owned(), path);
        }
    }

    pub(super) fn problems(&self) -> Vec<Problem> {
        let problem = |kind, message| Problem { kind, peer: None, message };
        let clash = |name: &String| problem(ProblemKind::OtherTemplate, warning(name));
        let hidden = |(name, path): (&String, &String)| {
            problem(ProblemKind::HiddenField, hidden_warning(name, path))
        };
        self.clashes.iter().map(clash).chain(self.hidden.iter().map(hidden)).collect()
    }
}

fn hidden_warning(name: &str, path: &str) -> String {
    format!(
        "the field {path:?} of the document {name:?} was created twice, and one hides the other: \
         read both with `View::conflicts` and put the field again; keep a field's default the \
         same in all versions"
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
