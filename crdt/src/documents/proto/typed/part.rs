//! Finding the part of a document that a typed read or write is about.

use autosurgeon::Reconcile;

use super::{
    merged::{JoinedMap, Shown, Twins},
    reader::{Context, Reader},
    writer::{Place, Writer},
};
use crate::documents::proto::{
    Kind,
    content::{ObjId, Prop},
    edit::{Edit, EditError},
    migration::Gaps,
    template::Template,
    view::{View, ViewError},
};

impl Place {
    pub(super) fn in_map(view: &View<'_>, map: &JoinedMap, key: &str) -> Result<Self, ViewError> {
        let (holder, shown) = map.get(view, key)?.unzip();
        let object = holder.unwrap_or_else(|| map.winner());
        let rivals = map.holders(key).map(|(id, _)| id).filter(|id| *id != object).collect();
        Ok(Self { object, prop: key.into(), shown, rivals })
    }

    /// Returns a key or index of one object, without that object's twins.
    pub(super) fn in_object(view: &View<'_>, object: ObjId, prop: Prop) -> Result<Self, ViewError> {
        let shown = Shown::of(view, &view.conflicts(object, prop.clone())?)?;
        Ok(Self { object, prop, shown, rivals: Vec::new() })
    }
}

/// The whole document, or one object with its twins.
pub(super) struct Part {
    path: Vec<Prop>,
    /// `None` for the whole document.
    place: Option<Place>,
    shown: Shown,
}

impl Part {
    /// Finds an object. Fails if it isn't part of the document any more.
    pub(super) fn find(view: &View<'_>, object: ObjId) -> Result<Self, ViewError> {
        let steps = view.ancestry(object)?;
        let children = steps.iter().skip(1).map(|(parent, _)| *parent).chain([object]);
        let mut twins = Twins::ROOT;
        let mut last = None;
        for ((parent, prop), child) in steps.iter().zip(children) {
            let place = match prop {
                Prop::Key(key) if twins.kind == Kind::Map => {
                    let map = JoinedMap::of(view, &twins)?;
                    if map.members().all(|member| member != *parent) {
                        map.open();
                    }
                    Place::in_map(view, &map, key)?
                }
                prop => Place::in_object(view, *parent, prop.clone())?,
            };
            twins = match &place.shown {
                Some(Shown::Object(twins)) if twins.all().any(|twin| twin == child) => {
                    twins.clone()
                }
                _ => return Err(ViewError::NotFound),
            };
            last = Some(place);
        }
        let path = steps.into_iter().map(|(_, prop)| prop).collect();
        Ok(Self { path, place: last, shown: Shown::Object(twins) })
    }

    /// Returns the object and its twins.
    pub(super) fn objects(&self) -> Vec<ObjId> {
        match &self.shown {
            Shown::Object(twins) => twins.all().collect(),
            Shown::Scalar(_) => Vec::new(),
        }
    }

    /// Returns the fields of a template's migrations that this part lacks.
    pub(super) fn gaps(&self, view: &View<'_>, template: &Template) -> Result<Gaps, ViewError> {
        template.fields.gaps_at(view, &self.path, &self.objects())
    }

    pub(super) fn reader<'a>(&'a self, view: &'a View<'a>, context: &'a Context) -> Reader<'a> {
        let reader = Reader::new(view, context, Some(&self.shown));
        match &self.place {
            Some(place) => reader.at(place.object, &place.prop),
            None => reader,
        }
    }

    pub(super) fn write(
        &self,
        edit: &mut Edit<'_>,
        context: &Context,
        value: &impl Reconcile,
    ) -> Result<(), EditError> {
        let mut writer = Writer { edit, context };
        let written = match self.place.clone() {
            Some(place) => writer.write_in_order(place, value),
            None => writer.write_root(value),
        };
        written.map_err(|error| error.0)
    }
}
