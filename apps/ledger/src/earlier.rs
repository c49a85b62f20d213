//! What serves only programs of earlier releases.
//!
//! Each inline module has the former names of another module, which exports them. An enum is
//! re-exported rather than aliased, because its variants can't be imported through an alias.

#![doc(hidden)]

use serde::Serialize;

use crate::{BlockInfo, Host};

impl Host<'_> {
    #[deprecated = "renamed to `block`"]
    #[doc(hidden)]
    pub const fn moment(&self) -> BlockInfo {
        self.block()
    }

    #[deprecated = "renamed to `emit`"]
    #[doc(hidden)]
    pub fn tell<T: Serialize>(&mut self, tag: &[u8], data: &T) {
        self.emit(tag, data);
    }
}

pub(crate) mod root {
    #[deprecated = "renamed to `row_key`"]
    pub fn own(key: &[u8]) -> Vec<u8> {
        crate::row_key(key)
    }
    #[deprecated = "renamed to `GenesisConfig`"]
    pub type Beginning = crate::GenesisConfig;
    pub use crate::GenesisConfigError as BeginningError;
    #[deprecated = "renamed to `EventPosition`"]
    pub type Place = crate::EventPosition;
    #[deprecated = "renamed to `BlockInfo`"]
    pub type Moment = crate::BlockInfo;
    #[deprecated = "renamed to `KdfParams`"]
    pub type Effort = crate::KdfParams;
    pub use crate::MempoolError as Turned;
    #[deprecated = "renamed to `CallTooLong`"]
    pub type Long = crate::CallTooLong;
}

pub(crate) mod tokens {
    #[deprecated = "renamed to `TransferEvent`"]
    pub type News = crate::tokens::TransferEvent;
    #[deprecated = "renamed to `NameRecord`"]
    pub type Named = crate::tokens::NameRecord;
}
