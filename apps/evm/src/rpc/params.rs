//! The positional parameters of a request.

use std::sync::Arc;

use alloy_eips::BlockId;
use alloy_primitives::Bytes;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::error::Error;

#[derive(Clone, Debug)]
pub(super) struct Params(Arc<[Value]>);

impl Params {
    pub(super) fn new(params: Option<Value>) -> Result<Self, Error> {
        match params {
            None | Some(Value::Null) => Ok(Self(Arc::default())),
            Some(Value::Array(values)) => Ok(Self(values.into())),
            Some(_) => Err(Error::params("non-array args")),
        }
    }

    pub(super) fn optional<T: DeserializeOwned>(&self, at: usize) -> Result<Option<T>, Error> {
        let value = self.0.get(at).filter(|value| !value.is_null());
        let invalid = |error| Error::params(format_args!("invalid argument {at}: {error}"));
        value.map(T::deserialize).transpose().map_err(invalid)
    }

    pub(super) fn required<T: DeserializeOwned>(&self, at: usize) -> Result<T, Error> {
        let missing = || Error::params(format_args!("missing value for required argument {at}"));
        self.optional(at)?.ok_or_else(missing)
    }

    pub(super) fn bytes(&self, at: usize) -> Result<Bytes, Error> {
        self.required(at)
    }

    /// Returns a block parameter, which defaults to `latest`.
    pub(super) fn block(&self, at: usize) -> Result<BlockId, Error> {
        Ok(self.optional(at)?.unwrap_or_default())
    }
}
