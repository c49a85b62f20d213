//! What serves only programs of earlier releases.
//!
//! Each inline module has the former names of another module, which exports them. An enum is
//! re-exported rather than aliased, because its variants can't be imported through an alias.

#![doc(hidden)]

pub(crate) mod access_proto {
    pub use crate::access::proto::ChainError as Broken;
    pub use crate::access::proto::InsertOutcome as Noted;
    #[deprecated = "renamed to `AccessControl`"]
    pub type Keeper = crate::access::proto::AccessControl;
}

#[cfg(feature = "net")]
pub(crate) mod blobs {
    #[deprecated = "renamed to `GetBuilder`"]
    pub type Getting = crate::blobs::GetBuilder;
    pub use crate::blobs::PinScope as Reach;
}

pub(crate) mod blobs_fetch {
    pub use crate::blobs::proto::fetch::ProviderError as Trouble;
}

pub(crate) mod blobs_finder {
    pub use crate::blobs::proto::finder::QueryMessage as Shout;
    #[deprecated = "renamed to `QueryReply`"]
    pub type Here = crate::blobs::proto::finder::QueryReply;
}

pub(crate) mod blobs_frame {
    pub use crate::blobs::proto::frame::EndReason as Why;
}

#[cfg(feature = "net")]
pub(crate) mod root {
    #[deprecated = "renamed to `CallBuilder`"]
    pub type Calling<R> = crate::CallBuilder<R>;
    #[deprecated = "renamed to `ServiceHandle`"]
    pub type Serving = crate::ServiceHandle;
}

#[cfg(feature = "net")]
pub(crate) mod services {
    #[deprecated = "renamed to `InstanceReply`"]
    pub type EveryAnswer<R> = crate::services::InstanceReply<R>;
    #[deprecated = "renamed to `CallBuilder`"]
    pub type Calling<R> = crate::services::CallBuilder<R>;
    #[deprecated = "renamed to `ServiceHandle`"]
    pub type Serving = crate::services::ServiceHandle;
}

pub(crate) mod services_balancer {
    pub use crate::services::proto::balancer::PickReason as Why;
}

pub(crate) mod services_directory {
    #[deprecated = "renamed to `PageEntry`"]
    pub type Told = crate::services::proto::directory::PageEntry;
}
