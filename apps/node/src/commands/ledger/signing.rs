//! Keys that are elsewhere: one program signs what another asks for.
//!
//! The one that has the key is started by the other, through the shell: on the same machine, or
//! behind `ssh`. They say lines of JSON. It tells its [`Greeting`], and answers each [`Request`]
//! with an [`Answer`]. Bytes are in hexadecimal.

use std::process::Stdio;

use aether_core::{PublicKey, SecretKey, Signature};
use aether_ledger::{SignError, Signer, Transaction, tokens::Call};
use aether_light::GroupId;
use anyhow::Context as _;
use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines},
    process::{Child, ChildStdin, ChildStdout},
};

use crate::{output, system};

/// What a signer says at first.
#[derive(Serialize, Deserialize)]
struct Greeting {
    /// The key by which its signatures are checked.
    key: String,
}

/// What it is asked.
#[derive(Serialize, Deserialize)]
struct Request {
    /// The ledger's id.
    ledger: String,
    /// The transaction, up to its signatures.
    transaction: String,
    /// The transaction's name, which is what is signed.
    id: String,
}

/// What it says to that.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Answer {
    /// Its signature.
    Signature(String),
    /// Why it doesn't sign.
    Refused(String),
}

fn bytes<const N: usize>(text: &str) -> Option<[u8; N]> {
    HEXLOWER.decode(text.as_bytes()).ok()?.try_into().ok()
}

/// A program that has the key.
pub(super) struct Away {
    /// Ends with this.
    _program: Child,
    requests: ChildStdin,
    answers: Lines<BufReader<ChildStdout>>,
    key: PublicKey,
}

impl Away {
    pub(super) async fn start(command: &str) -> anyhow::Result<Self> {
        let mut program = system::shell(command);
        program.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut program = program.kill_on_drop(true).spawn().context("can't run the signer")?;
        let requests = program.stdin.take().expect("it is piped");
        let answers = program.stdout.take().expect("it is piped");
        let mut answers = BufReader::new(answers).lines();
        let line = answers.next_line().await?;
        let line = line.with_context(|| format!("`{command}` ended and has told no key"))?;
        let greeting = serde_json::from_str::<Greeting>(&line).ok();
        let key = greeting.and_then(|greeting| bytes(&greeting.key));
        let key = key.with_context(|| format!("`{command}` is no signer: it says {line:?}"))?;
        let key = PublicKey::from_bytes(key);
        Ok(Self { _program: program, requests, answers, key })
    }

    async fn ask(&mut self, request: &Request) -> std::io::Result<Option<String>> {
        let line = serde_json::to_string(request)? + "\n";
        self.requests.write_all(line.as_bytes()).await?;
        self.requests.flush().await?;
        self.answers.next_line().await
    }
}

impl Signer for Away {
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
        let refused = |reason: &str| SignError::Refused { reason: output::plain(reason) };
        let line = match self.ask(&request).await {
            Ok(line) => line.ok_or_else(|| refused("it has ended"))?,
            Err(error) => return Err(refused(&error.to_string())),
        };
        match serde_json::from_str(&line) {
            Ok(Answer::Signature(signature)) => {
                bytes(&signature).map(Signature::from_bytes).ok_or(SignError::Other)
            }
            Ok(Answer::Refused(reason)) => Err(refused(&reason)),
            Err(_) => Err(refused(&format!("it says {line:?}"))),
        }
    }
}

/// Signs what is asked for on the standard input, until that ends. What it signs it tells on the
/// standard error.
pub(super) async fn serve(key: &SecretKey) -> anyhow::Result<()> {
    output::json(&Greeting { key: key.public().to_string() })?;
    let mut requests = BufReader::new(tokio::io::stdin()).lines();
    while let Some(line) = requests.next_line().await? {
        let signed = answer(key, &line);
        let refused = |error: anyhow::Error| Answer::Refused(format!("{error:#}"));
        output::json(&signed.unwrap_or_else(refused))?;
    }
    Ok(())
}

fn answer(key: &SecretKey, line: &str) -> anyhow::Result<Answer> {
    let request: Request = serde_json::from_str(line).context("it can't be read")?;
    let chain = GroupId::from_hash(request.ledger.parse().context("that is no ledger's id")?);
    let bytes = HEXLOWER.decode(request.transaction.as_bytes()).context("it can't be read")?;
    // What is signed follows from the transaction, not from what the other calls it.
    let mut transaction = Transaction::decode_unsigned(&bytes)?;
    transaction.sign(&chain, key)?;
    let (_, signature) = transaction.signatures[0];
    let call = ciborium::from_reader::<Call, _>(&transaction.call[..]);
    let call = call.context("it asks for something that isn't known here")?;
    let (fee, ledger) = (transaction.fee, request.ledger);
    let call = output::plain(&serde_json::to_string(&call)?);
    output::note(&format!("signed for the ledger {ledger}, with a fee of {fee}: {call}"));
    Ok(Answer::Signature(HEXLOWER.encode(signature.as_bytes())))
}
