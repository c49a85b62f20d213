//! Reading and editing a document as an application's own type.

use autosurgeon::{Hydrate, Reconcile};

use super::{
    ChangeError, Document, DocumentError,
    proto::{content::ObjId, edit::EditError, hidden::HiddenEdit},
};

impl Document {
    /// Reads the entire document as an application type. See [`document`]. Absent fields that the
    /// template's [migrations](crate::document::Template::migrate) add read as their defaults.
    ///
    /// If a merge [hides an edit](Self::hidden_edits) from the value, the space
    /// [warns](crate::Space::warnings) of that.
    ///
    /// # Errors
    /// The document can't be opened, doesn't match the type, or has
    /// [another template](Self::check_template).
    ///
    /// [`document`]: crate::document#your-own-types
    pub async fn read<T: Hydrate + Send + 'static>(&self) -> Result<T, DocumentError> {
        Ok(self.read_with_hidden().await?.0)
    }

    /// Returns what people wrote and [`read`](Self::read) doesn't show, because of a merge. An
    /// edit stays listed until somebody [discards](crate::document::Edit::discard) it.
    ///
    /// # Errors
    /// As [`read`](Self::read).
    pub async fn hidden_edits<T: Hydrate + Send + 'static>(
        &self,
    ) -> Result<Vec<HiddenEdit>, DocumentError> {
        Ok(self.read_with_hidden::<T>().await?.1)
    }

    async fn read_with_hidden<T: Hydrate + Send + 'static>(
        &self,
    ) -> Result<(T, Vec<HiddenEdit>), DocumentError> {
        let template = self.template.clone();
        let listing = self.listing.clone();
        self.view(move |view| {
            listing.check_template()?;
            let (value, hidden) = view.hidden_from(&template)?;
            listing.on_read(&hidden);
            Ok((value, hidden))
        })
        .await?
    }

    /// Edits the document as an application type. Only the closure's modifications are written, and
    /// they merge with concurrent writes as described in [`document`]. Atomic, like
    /// [`change`](Self::change). It takes time in proportion to the whole value.
    ///
    /// # Errors
    /// Fails if the closure fails, and with the errors of [`read`](Self::read) and
    /// [`change`](Self::change).
    ///
    /// [`document`]: crate::document#your-own-types
    pub async fn update<T, R>(
        &self,
        update: impl FnOnce(&mut T) -> Result<R, EditError> + Send + 'static,
    ) -> Result<R, ChangeError>
    where
        T: Hydrate + Reconcile,
        R: Send + 'static,
    {
        self.update_at(ObjId::Root, update).await
    }

    /// Like [`update`](Self::update), but reads and writes only one object, such as an
    /// [item of a list](crate::document::MovableList::id).
    ///
    /// # Errors
    /// As `update`, or [`EditError::NotFound`] if the object has been removed.
    pub async fn update_at<T, R>(
        &self,
        object: ObjId,
        update: impl FnOnce(&mut T) -> Result<R, EditError> + Send + 'static,
    ) -> Result<R, ChangeError>
    where
        T: Hydrate + Reconcile,
        R: Send + 'static,
    {
        self.try_update_at(object, |value| Ok(update(value)?)).await
    }

    /// Like [`update`](Self::update), for a closure with your own error type.
    ///
    /// # Errors
    /// As `update`.
    pub async fn try_update<T, R, E>(
        &self,
        update: impl FnOnce(&mut T) -> Result<R, E> + Send + 'static,
    ) -> Result<R, E>
    where
        T: Hydrate + Reconcile,
        R: Send + 'static,
        E: From<ChangeError> + Send + 'static,
    {
        self.try_update_at(ObjId::Root, update).await
    }

    /// Like [`update_at`](Self::update_at), for a closure with your own error type.
    ///
    /// # Errors
    /// As `update_at`.
    pub async fn try_update_at<T, R, E>(
        &self,
        object: ObjId,
        update: impl FnOnce(&mut T) -> Result<R, E> + Send + 'static,
    ) -> Result<R, E>
    where
        T: Hydrate + Reconcile,
        R: Send + 'static,
        E: From<ChangeError> + Send + 'static,
    {
        let template = self.template.clone();
        let listing = self.listing.clone();
        let updated = self.run(move |open_doc| {
            listing.check_template().map_err(ChangeError::from)?;
            let mut own_error = None;
            let updated = open_doc.update(&template, object, |value| {
                update(value).map_err(|error| {
                    own_error = Some(error);
                    EditError::Unsupported
                })
            });
            updated.map_err(|error| own_error.unwrap_or_else(|| ChangeError::from(error).into()))
        });
        updated.await.map_err(ChangeError::from)?
    }
}
