//! What serves only programs of earlier releases.
//!
//! Each inline module has the former names of another module, which exports them. An enum is
//! re-exported rather than aliased, because its variants can't be imported through an alias.

use serde::Serialize;

use crate::{BlockInfo, Host};

impl<'a> Host<'a> {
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
    #[doc(hidden)]
    pub fn own(key: &[u8]) -> Vec<u8> {
        crate::row_key(key)
    }
    #[deprecated = "renamed to `GenesisConfig`"]
    #[doc(hidden)]
    pub type Beginning = crate::GenesisConfig;
    #[doc(hidden)]
    pub use crate::GenesisConfigError as BeginningError;
    #[deprecated = "renamed to `EventPosition`"]
    #[doc(hidden)]
    pub type Place = crate::EventPosition;
    #[deprecated = "renamed to `BlockInfo`"]
    #[doc(hidden)]
    pub type Moment = crate::BlockInfo;
    #[deprecated = "renamed to `KdfParams`"]
    #[doc(hidden)]
    pub type Effort = crate::KdfParams;
    #[doc(hidden)]
    pub use crate::MempoolError as Turned;
    #[deprecated = "renamed to `CallTooLong`"]
    #[doc(hidden)]
    pub type Long = crate::CallTooLong;
}

pub(crate) mod tokens {
    #[deprecated = "renamed to `TransferEvent`"]
    #[doc(hidden)]
    pub type News = crate::tokens::TransferEvent;
    #[deprecated = "renamed to `NameRecord`"]
    #[doc(hidden)]
    pub type Named = crate::tokens::NameRecord;
}
