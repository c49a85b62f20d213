//! A client of a ledger that needs no node: it signs, submits and verifies.
//!
//! It trusts the ledger's ticket, and through it a quorum of the validators. It doesn't trust the
//! *gateways* that it talks to, which are `aether_ledger::Gateway`s or nodes of the `aether`
//! program: every row and receipt that it returns has been proved.
//!
//! Signing needs no connection, and a signature is valid on one ledger only:
//!
//! ```
//! use aether_core::Hash;
//! use aether_ledger_client::{GroupId, Signers, Transaction, generate_key};
//!
//! fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let ledger = GroupId::from_hash(Hash::from_bytes([1; 32]));
//!     let key = generate_key();
//!     let mut transaction = Transaction::new(&ledger, Signers::one(key.public()), 0, &"hello")?;
//!     transaction.sign(&ledger, &key)?;
//!
//!     let received = Transaction::decode(&transaction.encode())?;
//!     assert!(received.verify(&ledger).is_ok());
//!     assert!(received.verify(&GroupId::from_hash(Hash::from_bytes([2; 32]))).is_err());
//!     Ok(())
//! }
//! ```
//!
//! With a running ledger, a wallet finds the nonce and the fee, signs and submits:
//!
//! ```no_run
//! use aether_ledger_client::{Client, ClientError, SecretKey};
//!
//! # async fn example(ticket: &str, key: SecretKey) -> Result<(), ClientError> {
//! let client = Client::new(ticket, ["http://127.0.0.1:8600"])?;
//! let receipt = client.wallet(key).call(&"hello").await?;
//! let wall: Option<String> = client.read(b"wall").await?;
//! println!("{wall:?}, since block {}", receipt.height);
//! # Ok(())
//! # }
//! ```
//!
//! In reading order:
//!
//! - [`Client`]: proved reads, and submitting signed transactions.
//! - [`RemoteWallet`]: signs calls with the right nonce and fee, and retries them safely.
//! - [`Address`], [`Signers`], [`Transaction`], [`Signer`]: building transactions by hand.
//! - [`Verifier`]: checks proofs that have come by some other way.
//!
//! The feature `https` adds TLS, and `keyfile` adds password-encrypted keys.
//!
//! # Source layout
//!
//! Each module imports only from modules listed above it in this table.
//!
//! | module | job |
//! |---|---|
//! | `octets` | deserializing byte strings |
//! | `address` | account addresses, and the keys that sign for them |
//! | `keyfile` | password-encrypted keys |
//! | `transaction` | transactions, their encoding, and verifying their signatures |
//! | `request` | request ids |
//! | `signer` | signing with an external key |
//! | `prices` | the fee schedule |
//! | `rows` | the keys and values of provable rows |
//! | `error` | the client's errors |
//! | `ticket` | reading a ticket |
//! | `proto` | deciding which proofs to believe |
//! | `gateways` | HTTP requests, and taking turns among gateways |
//! | `client` | proved reads |
//! | `submit` | submitting a transaction until its outcome is proved |
//! | `wallet` | nonces, fees and retries |

mod address;
mod client;
mod error;
mod gateways;
#[cfg(feature = "keyfile")]
mod keyfile;
mod octets;
mod prices;
mod proto;
mod request;
mod rows;
mod signer;
mod submit;
mod ticket;
mod transaction;
mod wallet;

pub use aether_core::{PublicKey, SecretKey, Signature};
pub use aether_light::GroupId;

#[cfg(feature = "keyfile")]
pub use self::keyfile::{KdfParams, KeyFile, KeyFileError};
pub use self::{
    address::{Address, AddressError, Signers, SignersError},
    client::{Client, Outcome},
    error::ClientError,
    prices::Prices,
    proto::{Verifier, VerifyError},
    request::{NoRequestId, RequestId},
    rows::{Account, Receipt, refusal_row, row_key},
    signer::{SignError, Signer},
    transaction::{
        CallTooLong, MAX_CALL, NoSigner, Transaction, TransactionError, TransactionId, Unsigned,
    },
    wallet::{RemoteWallet, generate_key},
};

/// What only `aether-ledger` needs. It may change with any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::{
        octets::deserialize as deserialize_bytes,
        rows::{ACCOUNTS, APP_ROWS, RECEIPTS, REFUSALS},
        transaction::Batch,
    };
}
