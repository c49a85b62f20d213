//! The errors of JSON-RPC, with geth's codes and messages.

use std::fmt::Display;

use aether_consensus::SubmitError;
use alloy_primitives::{B256, Bytes};
use serde::Serialize;

use crate::{chain::ChainError, metrics::Outcome, refusal::Refusal, retention::NotKept};

#[derive(Clone, Debug, Serialize)]
pub(crate) struct Error {
    code: i32,
    pub(super) message: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) data: Option<Bytes>,
    #[serde(skip)]
    pub(super) outcome: Outcome,
}

impl Error {
    pub(super) fn new(code: i32, message: impl Display) -> Self {
        let outcome = match code {
            3 => Outcome::Reverted,
            -32005 => Outcome::Limited,
            4 | -32002 | -32603 => Outcome::Unavailable,
            _ => Outcome::Refused,
        };
        Self { code, message: message.to_string(), data: None, outcome }
    }

    pub(super) fn parse() -> Self {
        Self::new(-32700, "parse error")
    }

    pub(super) fn request(message: &str) -> Self {
        Self::new(-32600, message)
    }

    pub(super) fn no_method(method: &str) -> Self {
        Self::new(-32601, format_args!("the method {method} does not exist/is not available"))
    }

    pub(super) fn no_notifications() -> Self {
        Self::new(-32601, "notifications not supported")
    }

    pub(super) fn no_subscription(kind: &str) -> Self {
        Self::new(-32601, format_args!("no {kind:?} subscription in eth namespace"))
    }

    pub(super) fn params(message: impl Display) -> Self {
        Self::new(-32602, message)
    }

    pub(super) fn internal(message: impl Display) -> Self {
        Self::new(-32603, message)
    }

    pub(super) fn failed(message: impl Display) -> Self {
        Self::new(-32000, message)
    }

    /// Another node, or a later attempt, may succeed.
    pub(super) fn unavailable(message: impl Display) -> Self {
        Self::new(-32002, message)
    }

    pub(super) fn limit(message: impl Display) -> Self {
        Self::new(-32005, message)
    }

    /// The error of `eth_sendRawTransactionSync` when the transaction is still waiting (EIP-7966).
    pub(super) fn not_yet(hash: &[u8]) -> Self {
        let message =
            "The transaction was added to the transaction pool but wasn't processed in time";
        Self { data: Some(Bytes::copy_from_slice(hash)), ..Self::new(4, message) }
    }

    /// The member has taken a transaction, and then found that it is cut off.
    pub(super) fn cut_off_with(hash: B256) -> Self {
        let message = format_args!(
            "no quorum of validators answers this node, and transaction {hash} may still be \
             executed: ask another node for its receipt"
        );
        Self { data: Some(hash.into()), ..Self::unavailable(message) }
    }

    pub(super) fn reverted(output: Bytes) -> Self {
        let reason = revert_reason(&output).map(|reason| format!(": {reason}")).unwrap_or_default();
        Self { data: Some(output), ..Self::new(3, format_args!("execution reverted{reason}")) }
    }
}

/// Decodes Solidity's `Error(string)` and `Panic(uint256)`.
fn revert_reason(output: &[u8]) -> Option<String> {
    let word = |bytes: &[u8], at: usize| {
        let word = alloy_primitives::U256::try_from_be_slice(bytes.get(at..)?.get(..32)?)?;
        usize::try_from(word).ok()
    };
    match output.split_first_chunk()? {
        ([0x08, 0xc3, 0x79, 0xa0], arguments) => {
            let string = arguments.get(word(arguments, 0)?..)?;
            let text = string.get(32..)?.get(..word(string, 0)?)?;
            Some(String::from_utf8_lossy(text).into_owned())
        }
        ([0x4e, 0x48, 0x7b, 0x71], arguments) => Some(match word(arguments, 0)? {
            0x00 => "generic panic".to_owned(),
            0x01 => "assert(false)".to_owned(),
            0x11 => "arithmetic underflow or overflow".to_owned(),
            0x12 => "division or modulo by zero".to_owned(),
            0x21 => "enum overflow".to_owned(),
            0x22 => "invalid encoded storage byte array accessed".to_owned(),
            0x31 => "out-of-bounds array access; popping on an empty array".to_owned(),
            0x32 => "out-of-bounds access of an array or bytesN".to_owned(),
            0x41 => "out of memory".to_owned(),
            0x51 => "uninitialized function".to_owned(),
            code => format!("unknown panic code: {code:#x}"),
        }),
        _ => None,
    }
}

impl From<NotKept> for Error {
    fn from(lacking: NotKept) -> Self {
        match lacking {
            NotKept::Blocks { .. } => Self::new(4444, lacking),
            NotKept::State { .. } => Self::failed(lacking),
        }
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        Self::failed(refusal)
    }
}

impl From<ChainError> for Error {
    fn from(error: ChainError) -> Self {
        match error {
            ChainError::Member(SubmitError::Behind) => Self::unavailable(error),
            _ => Self { outcome: Outcome::Unavailable, ..Self::failed(error) },
        }
    }
}
