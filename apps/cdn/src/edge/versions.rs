//! The version before a published folder. Its assets stay for pages that are still open, and the
//! site can go back to it.
//!
//! Between two folders, a second rollback undoes the first. Partners serve only the present
//! version.

use super::{
    Edge, EdgeError, Receipt, SiteOrigin, Source,
    state::{PREVIOUS, Record, State},
};
use crate::files::Files;

/// The source that a site had before a folder.
pub(super) struct Previous {
    /// The id of that folder. The record is void once the site serves another.
    folder: String,
    source: Source,
    files: Option<Files>,
}

impl State {
    fn current_previous(&self) -> Option<&Previous> {
        let Some((Source::Files(served), _)) = &self.source else { return None };
        self.previous.as_ref().filter(|previous| previous.folder == *served)
    }

    pub(super) fn previous_source(&self) -> Option<&Source> {
        self.current_previous().map(|previous| &previous.source)
    }

    /// Returns the origin of the site's source.
    pub(super) fn origin(&self) -> Option<SiteOrigin> {
        Some(match self.source.as_ref()?.1.clone() {
            SiteOrigin::Files(files) => SiteOrigin::Files(
                files.after(self.current_previous().and_then(|it| it.files.clone())),
            ),
            origin => origin,
        })
    }

    /// Returns the row that says what has come before a new source, if that is a folder.
    pub(super) fn previous_row(&self, new: &Source, is_kept: bool) -> Option<(String, Record)> {
        let Source::Files(folder) = new else { return None };
        let current = self.source.as_ref().map(|(source, _)| source);
        let before = if current == Some(new) { self.previous_source() } else { current };
        let source = before.filter(|_| is_kept).cloned();
        Some((PREVIOUS.to_owned(), Record::Previous { folder: folder.clone(), source }))
    }
}

impl Edge {
    pub(super) fn keep_previous(&self, folder: String, source: Source) -> Option<Previous> {
        let files = match &source {
            Source::Files(id) => Some(self.files(id).ok()?),
            Source::Servers { .. } => None,
        };
        Some(Previous { folder, source, files })
    }

    /// Goes back to the source that the site had before its published folder. If that source is a
    /// folder too, a second call undoes the first.
    ///
    /// # Errors
    /// Fails if no previous version is kept, no edge has its files, or this node may not write to
    /// the space. The site is then unchanged.
    pub async fn roll_back(&self) -> Result<Receipt, EdgeError> {
        self.check_may_write()?;
        let source = self.state().previous_source().cloned().ok_or(EdgeError::NoPrevious)?;
        if let Source::Files(id) = &source {
            let root = id.parse().map_err(|_| EdgeError::Files { id: id.clone() })?;
            self.spread(root, Some(std::num::NonZeroUsize::MIN), drop).await?;
        }
        self.switch_source(source, true).await
    }
}
