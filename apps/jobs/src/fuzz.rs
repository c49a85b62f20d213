//! What the targets in `fuzz/` call. It is compiled only by `testnet/fuzz.sh`.

use aether_core::SecretKey;

use crate::{
    engine::Split,
    error::Error,
    fold::{Decimal, Fold, Partial},
    ids::{JobId, Key, round_trip},
    job::{SignedJob, Terms},
    program::Format,
    proto::Record,
    rpc::{self, Request},
};
pub use crate::{
    engine::fuzz::{input, shuffle, split},
    pipelines::fuzz::{event, pipeline},
};

fn exchange<R: Request>(data: &[u8]) -> Option<R> {
    round_trip::<Result<R::Reply, Error>>(data);
    round_trip(data)
}

/// Decodes each call between nodes and its reply, a signed job, and a record of its journal.
pub fn message(data: &[u8]) {
    exchange::<rpc::Describe>(data);
    exchange::<rpc::Assign>(data);
    exchange::<rpc::Announce>(data);
    exchange::<rpc::AskNodes>(data);
    exchange::<rpc::AskMembers>(data);
    exchange::<rpc::Prepare>(data);
    exchange::<JobId>(data);
    exchange::<rpc::AskJobs>(data);
    exchange::<rpc::Stop>(data);
    exchange::<rpc::AskFates>(data);
    if let Some(signed) = exchange::<SignedJob>(data) {
        let _ = signed.open();
    }
    if let Some(Terms { draft, expires, job }) = round_trip(data) {
        let signed = job.clone().sign_at(expires, &draft, &SecretKey::from_bytes([1; 32]));
        assert_eq!(signed.open().map(|terms| terms.job), job.check().map(|()| job));
    }
    round_trip::<Record>(data);
    round_trip::<Vec<Split>>(data);
}

/// Parses numbers, partial results, ids and names, which must be read back as they are printed.
pub fn value(data: &[u8]) {
    if let Ok(Some(number)) = Decimal::parse(data) {
        assert_eq!(Decimal::parse(number.to_string().as_bytes()), Ok(Some(number)));
    }
    if let Some(partial) = Partial::parse(data) {
        assert_eq!(Partial::parse(partial.to_string().as_bytes()), Some(partial));
    }
    for partial in Partial::parse(data).into_iter().chain(round_trip(data)) {
        let mut merged = partial.clone();
        merged.merge(&partial);
        for &fold in Fold::ALL {
            let _ = merged.result(fold).map(|result| result.to_string());
        }
    }
    let Ok(text) = str::from_utf8(data) else { return };
    name::<JobId>(text);
    name::<Key>(text);
    name::<Fold>(text);
    name::<Format>(text);
    name::<crate::pipelines::Condition>(text);
}

fn name<T: std::str::FromStr + ToString + PartialEq + std::fmt::Debug>(text: &str) {
    if let Ok(value) = text.parse::<T>() {
        assert_eq!(value.to_string().parse().ok(), Some(value));
    }
}
