//! External signers: a separate program holds the key and signs on request.
//!
//! The client starts the signer through the shell, locally or over `ssh`, and they exchange JSON
//! lines. The signer sends a [`Greeting`], then replies to each [`Request`] with a [`Response`].
//! Bytes are hex-encoded.

use std::process::Stdio;

use aether_core::{PublicKey, SecretKey, Signature};
use aether_ledger::{SignError, Signer, Transaction, tokens::Call};
use aether_light::GroupId;
use aether_node_frame::{system, terminal::output};
use aether_process::read_until_exit;
use anyhow::Context as _;
use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines},
    process::{Child, ChildStdin, ChildStdout},
};

/// The signer's first message.
#[derive(Serialize, Deserialize)]
struct Greeting {
    /// The signer's public key.
    key: String,
}

/// A request to sign a transaction.
#[derive(Serialize, Deserialize)]
struct Request {
    /// The ledger's id.
    ledger: String,
    /// The encoded transaction, without signatures.
    transaction: String,
    /// The transaction id, which is the message to sign.
    id: String,
}

/// The signer's reply to a request.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Response {
    /// The requested signature.
    Signature(String),
    /// The reason for refusing to sign.
    Refused(String),
}

fn bytes<const N: usize>(text: &str) -> Option<[u8; N]> {
    HEXLOWER.decode(text.as_bytes()).ok()?.try_into().ok()
}

/// A signer that runs as a child process.
pub(super) struct ExternalSigner {
    /// The child process, killed on drop.
    program: Child,
    requests: ChildStdin,
    responses: Lines<BufReader<ChildStdout>>,
    key: PublicKey,
}

impl ExternalSigner {
    pub(super) async fn start(command: &str) -> anyhow::Result<Self> {
        let mut program = system::shell(command);
        program.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut program = program.kill_on_drop(true).spawn().context("can't run the signer")?;
        let requests = program.stdin.take().expect("stdin is piped");
        let responses = program.stdout.take().expect("stdout is piped");
        let mut responses = BufReader::new(responses).lines();
        let line = read_until_exit(&mut program, responses.next_line()).await;
        let line = line.unwrap_or(Ok(None))?;
        let line =
            line.with_context(|| format!("signer `{command}` exited without sending its key"))?;
        let greeting = serde_json::from_str::<Greeting>(&line).ok();
        let key = greeting.and_then(|greeting| bytes(&greeting.key));
        let key =
            key.with_context(|| format!("invalid greeting from signer `{command}`: {line:?}"))?;
        let key = PublicKey::from_bytes(key);
        Ok(Self { program, requests, responses, key })
    }

    async fn exchange(&mut self, request: &Request) -> std::io::Result<Option<String>> {
        let line = serde_json::to_string(request)? + "\n";
        self.requests.write_all(line.as_bytes()).await?;
        self.requests.flush().await?;
        read_until_exit(&mut self.program, self.responses.next_line()).await.unwrap_or(Ok(None))
    }
}

impl Signer for ExternalSigner {
    fn public(&self) -> PublicKey {
        self.key
    }

    async fn sign_transaction(
        &mut self,
        chain: &GroupId,
        transaction: &Transaction,
    ) -> Result<Signature, SignError> {
        let request = Request {
            ledger: chain.to_string(),
            transaction: HEXLOWER.encode(&transaction.encode_unsigned()),
            id: transaction.id(chain).to_string(),
        };
        let refused = |reason: &str| SignError::Refused { reason: output::sanitize(reason) };
        let line = match self.exchange(&request).await {
            Ok(line) => line.ok_or_else(|| refused("the signer exited"))?,
            Err(error) => return Err(refused(&error.to_string())),
        };
        match serde_json::from_str(&line) {
            Ok(Response::Signature(signature)) => {
                bytes(&signature).map(Signature::from_bytes).ok_or(SignError::Other)
            }
            Ok(Response::Refused(reason)) => Err(refused(&reason)),
            Err(_) => Err(refused(&format!("unexpected response {line:?}"))),
        }
    }
}

/// Signs requests from stdin until EOF, and logs each signed transaction to stderr.
pub(super) async fn serve(key: &SecretKey) -> anyhow::Result<()> {
    output::json(&Greeting { key: key.public().to_string() })?;
    let mut requests = BufReader::new(tokio::io::stdin()).lines();
    while let Some(line) = requests.next_line().await? {
        let signed = on_request(key, &line);
        let refused = |error: anyhow::Error| Response::Refused(format!("{error:#}"));
        output::json(&signed.unwrap_or_else(refused))?;
    }
    Ok(())
}

fn on_request(key: &SecretKey, line: &str) -> anyhow::Result<Response> {
    let request: Request = serde_json::from_str(line).context("malformed signing request")?;
    let chain = GroupId::from_hash(request.ledger.parse().context("invalid ledger id")?);
    let bytes =
        HEXLOWER.decode(request.transaction.as_bytes()).context("transaction is not valid hex")?;
    // Derive the id to sign from the transaction; don't trust the id in the request.
    let mut transaction = Transaction::decode_unsigned(&bytes)?;
    transaction.sign(&chain, key)?;
    let (_, signature) = transaction.signatures[0];
    let call = ciborium::from_reader::<Call, _>(&transaction.call[..]);
    let call = call.context("the transaction has an unknown call")?;
    let fee = transaction.fee;
    let ledger = request.ledger;
    let call = output::sanitize(&serde_json::to_string(&call)?);
    output::note(&format!("signed for the ledger {ledger}, with a fee of {fee}: {call}"));
    Ok(Response::Signature(HEXLOWER.encode(signature.as_bytes())))
}
