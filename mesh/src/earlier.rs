//! What serves only programs of earlier releases.
//!
//! Each inline module has the former names of another module, which exports them. An enum is
//! re-exported rather than aliased, because its variants can't be imported through an alias.

pub(crate) mod access_proto {
    #[doc(hidden)]
    pub use crate::access::proto::ChainError as Broken;
    #[doc(hidden)]
    pub use crate::access::proto::InsertOutcome as Noted;
    #[deprecated = "renamed to `AccessControl`"]
    #[doc(hidden)]
    pub type Keeper = crate::access::proto::AccessControl;
}

#[cfg(feature = "net")]
pub(crate) mod blobs {
    #[deprecated = "renamed to `GetBuilder`"]
    #[doc(hidden)]
    pub type Getting = crate::blobs::GetBuilder;
    #[doc(hidden)]
    pub use crate::blobs::PinScope as Reach;
}

pub(crate) mod blobs_fetch {
    #[doc(hidden)]
    pub use crate::blobs::proto::fetch::ProviderError as Trouble;
}

pub(crate) mod blobs_finder {
    #[doc(hidden)]
    pub use crate::blobs::proto::finder::QueryMessage as Shout;
    #[deprecated = "renamed to `QueryReply`"]
    #[doc(hidden)]
    pub type Here = crate::blobs::proto::finder::QueryReply;
}

pub(crate) mod blobs_frame {
    #[doc(hidden)]
    pub use crate::blobs::proto::frame::EndReason as Why;
}

#[cfg(feature = "net")]
pub(crate) mod root {
    #[deprecated = "renamed to `CallBuilder`"]
    #[doc(hidden)]
    pub type Calling<R> = crate::CallBuilder<R>;
    #[deprecated = "renamed to `ServiceHandle`"]
    #[doc(hidden)]
    pub type Serving = crate::ServiceHandle;
}

#[cfg(feature = "net")]
pub(crate) mod services {
    #[deprecated = "renamed to `InstanceReply`"]
    #[doc(hidden)]
    pub type EveryAnswer<R> = crate::services::InstanceReply<R>;
    #[deprecated = "renamed to `CallBuilder`"]
    #[doc(hidden)]
    pub type Calling<R> = crate::services::CallBuilder<R>;
    #[deprecated = "renamed to `ServiceHandle`"]
    #[doc(hidden)]
    pub type Serving = crate::services::ServiceHandle;
}

pub(crate) mod services_balancer {
    #[doc(hidden)]
    pub use crate::services::proto::balancer::PickReason as Why;
}

pub(crate) mod services_directory {
    #[deprecated = "renamed to `PageEntry`"]
    #[doc(hidden)]
    pub type Told = crate::services::proto::directory::PageEntry;
}
