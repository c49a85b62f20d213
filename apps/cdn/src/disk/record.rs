//! The form in which responses are kept on disk.

use std::sync::{Arc, Weak};

use aether_core::BlobId;
use ciborium::Value;
use http::{HeaderName, StatusCode};
use serde::{Deserialize, Serialize};

use super::{MAX_INLINE, bodies::Bodies};
use crate::{
    body::{Failure, SharedBody},
    clock::generation,
    migrations, purge,
    rules::{freshness::Policy, storing::Audience},
    store::{Slices, Stored},
    wire::{decode_fields, encode_fields},
};

/// The size up to which a body is brought back into memory. Larger ones are streamed from disk.
const MAX_LOADED: u64 = 1 << 20;

/// The on-disk form of a response.
#[derive(Serialize, Deserialize)]
pub(super) struct Record {
    status: u16,
    fields: Vec<(String, Value)>,
    selection: Vec<(String, Value)>,
    /// The path as the client sent it.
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
    /// This and the other optional fields are absent in rows that need a [migration](migrations).
    #[serde(default)]
    partition: Option<u64>,
    policy: Policy,
    tags: Vec<String>,
    /// In a row's first record, a random number for each write. The store may still return the row
    /// that a queued write replaces.
    #[serde(default)]
    pub(super) stamp: u64,
    len: u64,
    body: RecordBody,
}

#[derive(Serialize, Deserialize)]
enum RecordBody {
    Here(Value),
    Blob(String),
}

impl RecordBody {
    /// Returns the body of `len` bytes, and its name if it is stored separately.
    async fn read(
        self,
        len: u64,
        bodies: &Arc<Bodies>,
        has_room: bool,
    ) -> Result<(Arc<SharedBody>, Option<Arc<str>>), Failure> {
        let name = match self {
            Self::Here(Value::Bytes(mut bytes)) => {
                bytes.shrink_to_fit();
                return Ok((SharedBody::from_chunks([bodies.buffers.adopt(bytes)]), None));
            }
            Self::Here(_) => return Err("malformed stored body: expected a byte string".into()),
            Self::Blob(name) => name,
        };
        let id = name.parse()?;
        let content = if has_room && len <= MAX_LOADED {
            let content = SharedBody::from_chunks(bodies.read(id, 0..len).await?);
            content.back_with(bodies.backing(id), len);
            content
        } else if bodies.has(&id) {
            SharedBody::on_disk(bodies.backing(id), len)
        } else {
            return Err("the cached body was evicted".into());
        };
        Ok((content, Some(name.into())))
    }
}

impl Record {
    /// Returns `None` if the body can't be persisted.
    pub(super) fn from_stored(stored: &Stored) -> Option<Self> {
        let len = stored.content.len()?;
        let name = stored.name.as_deref();
        let body = match name {
            Some(name) => RecordBody::Blob(name.to_owned()),
            None if len <= MAX_INLINE => RecordBody::Here(stored.content.chunks()?.concat().into()),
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
            tags: stored.tags.iter().map(str::to_owned).collect(),
            stamp: 0,
            len,
            body,
        })
    }

    /// Returns the id and length of the response's body, if the body is stored as a separate blob.
    pub(super) fn blob(&self) -> Option<(BlobId, u64)> {
        let RecordBody::Blob(name) = &self.body else { return None };
        Some((name.parse().ok()?, self.len))
    }

    /// Returns the tags. A row that [lists only some](migrations::MAX_TAGS) has all in its headers.
    pub(super) fn into_tags(mut self) -> Vec<String> {
        if self.tags.len() == migrations::MAX_TAGS
            && let Ok(fields) = decode_fields(self.fields)
        {
            self.tags.extend(purge::tags(&fields).iter().map(str::to_owned));
        }
        self.tags
    }

    pub(super) async fn read(
        self,
        key: &Arc<str>,
        bodies: &Arc<Bodies>,
        has_room: bool,
    ) -> Result<Stored, Failure> {
        let fields = decode_fields(self.fields)?;
        let audience =
            migrations::audience(self.audience, self.partition, &fields, &self.policy)
                .ok_or("the cached response doesn't record its audience, and may be private")?;
        let (content, name) = self.body.read(self.len, bodies, has_room).await?;
        let mut selection = Vec::new();
        for (name, value) in self.selection {
            let Value::Bytes(value) = value else {
                return Err("malformed stored header: expected a byte string".into());
            };
            selection.push((HeaderName::try_from(name)?, value));
        }
        let tags =
            purge::tags(&fields).iter().chain(self.tags.iter().map(String::as_str)).collect();
        Ok(Stored {
            key: Arc::clone(key),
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
            feed: Weak::new(),
            content,
            len: Some(self.len),
            tags,
            name,
        })
    }
}
