//! The form in which responses are kept on disk.

use aether_core::BlobId;
use bytes::Bytes;
use ciborium::Value;
use http::{HeaderName, StatusCode};
use serde::{Deserialize, Serialize};

use super::{MAX_INLINE, bodies::Bodies};
use crate::{
    body::{Failure, SharedBody},
    clock::generation,
    earlier,
    rules::{control::CDN_CONTROL, freshness::Policy, storing::Audience},
    store::{Slices, Stored},
    wire::{decode_fields, encode_fields},
};

/// The on-disk form of a response.
#[derive(Serialize, Deserialize)]
pub(super) struct Record {
    status: u16,
    fields: Vec<(String, Value)>,
    selection: Vec<(String, Value)>,
    /// The path as the client sent it. Absent in rows written by earlier releases.
    #[serde(default)]
    spelling: Option<String>,
    #[serde(default)]
    base: Option<String>,
    #[serde(default)]
    generation: Option<u64>,
    #[serde(default)]
    slices: Option<Slices>,
    #[serde(default)]
    audience: Option<Audience>,
    /// Absent in rows of the releases in which a rule overrode what the origin called private.
    #[serde(default)]
    partition: Option<u64>,
    policy: Policy,
    pub(super) tags: Vec<String>,
    len: u64,
    body: RecordBody,
}

#[derive(Serialize, Deserialize)]
enum RecordBody {
    Here(Value),
    Blob(String),
}

impl Record {
    /// Returns `None` if the body can't be persisted.
    pub(super) fn from_stored(stored: &Stored) -> Option<Self> {
        let len = stored.content.len()?;
        let name = stored.name.as_deref();
        let body = match name {
            Some(name) => RecordBody::Blob(name.to_owned()),
            None if len <= MAX_INLINE => RecordBody::Here(Value::Bytes(stored.content.whole()?)),
            None => return None,
        };
        let selection = stored.selection.iter();
        let selection =
            selection.map(|(name, value)| (name.to_string(), Value::Bytes(value.to_vec())));
        Some(Self {
            status: stored.status.as_u16(),
            fields: encode_fields(&stored.fields),
            selection: selection.collect(),
            spelling: stored.spelling.as_deref().map(str::to_owned),
            base: stored.base.as_deref().map(str::to_owned),
            generation: Some(stored.generation),
            slices: stored.slices,
            audience: Some(stored.audience),
            partition: Some(stored.partition),
            policy: stored.policy,
            tags: stored.tags.to_vec(),
            len,
            body,
        })
    }

    /// Returns the id and length of the response's body, if the body is stored as a separate blob.
    pub(super) fn blob(&self) -> Option<(BlobId, u64)> {
        let RecordBody::Blob(name) = &self.body else { return None };
        Some((name.parse().ok()?, self.len))
    }

    pub(super) async fn read(self, bodies: &Bodies) -> Result<Stored, Failure> {
        let fields = decode_fields(self.fields)?;
        if self.partition.is_none() && fields.contains_key(CDN_CONTROL) {
            return Err(
                "the response was cached by an earlier release's rule and may be private".into()
            );
        }
        let audience = match self.audience {
            Some(audience) => audience,
            None => earlier::disk::audience(&fields, &self.policy)
                .ok_or("the response was cached by an earlier release and may be private")?,
        };
        let (bytes, name) = match self.body {
            RecordBody::Here(Value::Bytes(bytes)) => (Bytes::from(bytes), None),
            RecordBody::Here(_) => {
                return Err("malformed stored body: expected a byte string".into());
            }
            RecordBody::Blob(name) => (bodies.read(name.parse()?).await?, Some(name.into())),
        };
        let mut selection = Vec::new();
        for (name, value) in self.selection {
            let Value::Bytes(value) = value else {
                return Err("malformed stored header: expected a byte string".into());
            };
            selection.push((HeaderName::try_from(name)?, value));
        }
        Ok(Stored {
            status: StatusCode::from_u16(self.status)?,
            fields,
            selection: selection.into_iter().collect(),
            spelling: self.spelling.map(Into::into),
            base: self.base.map(Into::into),
            partition: self.partition.unwrap_or_default(),
            is_joinable: false,
            generation: self.generation.unwrap_or_else(generation),
            slices: self.slices,
            audience,
            policy: self.policy,
            content: SharedBody::from_bytes(bytes),
            len: Some(self.len),
            tags: self.tags.into(),
            name,
        })
    }
}
