//! Backups and exports in the `age` format, which the `age` program also reads and writes.

use std::{
    io::{self, Cursor, Read, Write},
    path::PathBuf,
    pin::pin,
};

use aether_node_api::problem::Problem;
use age::{
    Decryptor, Encryptor, IdentityFile, Recipient, armor::ArmoredReader, pq, scrypt,
    secrecy::SecretString, stream::StreamWriter, x25519,
};
use anyhow::{Context as _, bail, ensure};
use axum::http::StatusCode;
use bytes::Bytes;
use clap::Args;
use futures::{Stream, StreamExt as _, stream::BoxStream};
use serde::Deserialize;
use tokio::runtime::Handle;

use crate::{
    server::chunks::written_by,
    terminal::input::{prompt_secret, read_secret_file},
};

/// How a binary and an armored file start.
const MAGICS: [&[u8]; 2] = [b"age-encryption.org/", b"-----BEGIN AGE ENCR"];

/// The logarithms of scrypt's cost that the `age` program writes, and accepts. The library would
/// go by this machine's speed, so that a slower one might refuse the file.
const WORK_FACTOR: u8 = 18;
const MAX_WORK_FACTOR: u8 = 22;

/// Flags of a command that can encrypt its file.
#[derive(Debug, Args)]
#[group(multiple = false)]
pub struct Encrypt {
    /// Encrypt the file for this age recipient (age1…); may be repeated
    #[arg(long, value_name = "RECIPIENT")]
    recipient: Vec<String>,
    /// Encrypt the file with a passphrase, which is asked for
    #[arg(long)]
    passphrase: bool,
    /// Encrypt the file with the passphrase in the first line of this file
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
}

/// Flags of a command that reads a file that may be encrypted.
#[derive(Debug, Args)]
pub struct Decrypt {
    /// Decrypt the file with the keys in this age identity file
    #[arg(long, value_name = "FILE")]
    identity: Option<PathBuf>,
    /// Decrypt the file with the passphrase in the first line of this file [default: ask]
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
}

#[expect(deprecated, reason = "most keys that people have are X25519 keys")]
fn recipient(text: &str) -> anyhow::Result<Box<dyn Recipient>> {
    if let Ok(key) = text.parse::<pq::Recipient>() {
        return Ok(Box::new(key));
    }
    // The text isn't repeated, since it may be a secret key that was given by mistake.
    let invalid = "invalid recipient: expected a public key (age1…), as age-keygen prints it";
    Ok(Box::new(text.parse::<x25519::Recipient>().ok().context(invalid)?))
}

fn encryptor_for<'a>(texts: impl Iterator<Item = &'a str>) -> anyhow::Result<Encryptor> {
    let recipients = texts.map(str::trim).map(recipient).collect::<anyhow::Result<Vec<_>>>()?;
    Ok(Encryptor::with_recipients(recipients.iter().map(Box::as_ref))?)
}

fn read_passphrase(file: Option<&PathBuf>, confirm: bool) -> anyhow::Result<SecretString> {
    let ask = |prompt| prompt_secret(prompt, "--passphrase-file");
    let passphrase = match file {
        Some(file) => read_secret_file(file)?.lines().next().unwrap_or_default().to_owned(),
        None => ask("passphrase")?,
    };
    ensure!(!passphrase.is_empty(), "the passphrase is empty");
    if confirm && file.is_none() {
        ensure!(ask("same passphrase again")? == passphrase, "the passphrases differ");
    }
    Ok(passphrase.into())
}

impl Encrypt {
    /// Returns a writer that encrypts as the flags say. It may ask for a passphrase.
    pub fn wrap<W: Write>(&self, out: W) -> anyhow::Result<Sink<W>> {
        let encryptor = if !self.recipient.is_empty() {
            encryptor_for(self.recipient.iter().map(String::as_str))?
        } else if self.passphrase || self.passphrase_file.is_some() {
            let passphrase = read_passphrase(self.passphrase_file.as_ref(), true)?;
            let mut recipient = scrypt::Recipient::new(passphrase);
            recipient.set_work_factor(WORK_FACTOR);
            Encryptor::with_recipients([&recipient as _].into_iter())?
        } else {
            return Ok(Sink::Plain(out));
        };
        Ok(Sink::Encrypted(encryptor.wrap_output(out)?))
    }
}

/// A file that is being written. It is complete only once it is [finished](Self::finish).
pub enum Sink<W: Write> {
    Plain(W),
    Encrypted(StreamWriter<W>),
}

impl<W: Write> Sink<W> {
    pub fn writer(&mut self) -> &mut dyn Write {
        match self {
            Self::Plain(out) => out,
            Self::Encrypted(out) => out,
        }
    }

    pub fn finish(self) -> io::Result<W> {
        match self {
            Self::Plain(out) => Ok(out),
            Self::Encrypted(out) => out.finish(),
        }
    }
}

impl Decrypt {
    /// Returns the plaintext of a file, encrypted or not. It may ask for a passphrase.
    pub fn wrap(&self, mut input: Box<dyn Read + Send>) -> anyhow::Result<Box<dyn Read + Send>> {
        let mut start = Vec::new();
        input
            .by_ref()
            .take(MAGICS[0].len() as u64)
            .read_to_end(&mut start)
            .context("can't read the file")?;
        let is_encrypted = MAGICS.contains(&&start[..]);
        let input = Cursor::new(start).chain(input);
        if !is_encrypted {
            // Anybody could have put such a file in the place of an encrypted one.
            let has_key = self.identity.is_some() || self.passphrase_file.is_some();
            ensure!(!has_key, "the file is not encrypted: if that is right, give no key for it");
            return Ok(Box::new(input));
        }
        let file = Decryptor::new_buffered(ArmoredReader::new(input));
        let file = file.context("the encrypted file's header is damaged")?;
        if file.is_scrypt() {
            let passphrase = read_passphrase(self.passphrase_file.as_ref(), false)?;
            let mut identity = scrypt::Identity::new(passphrase);
            identity.set_max_work_factor(MAX_WORK_FACTOR);
            let plain = file.decrypt([&identity as _].into_iter());
            return Ok(Box::new(Plaintext(plain.context("the passphrase doesn't open the file")?)));
        }
        let Some(path) = &self.identity else {
            bail!("the file is encrypted for an age recipient: pass --identity with its key file");
        };
        let keys = IdentityFile::from_buffer(read_secret_file(path)?.as_bytes());
        let keys = keys.with_context(|| format!("{} is no age identity file", path.display()))?;
        let plain = file.decrypt(keys.into_identities()?.iter().map(|key| &**key as _));
        let plain = plain.with_context(|| format!("{} doesn't open the file", path.display()))?;
        Ok(Box::new(Plaintext(plain)))
    }
}

/// A file that the key has opened. A failure to decrypt it then means damage.
struct Plaintext<R>(R);

impl<R: Read> Read for Plaintext<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).map_err(|error| match error.kind() {
            io::ErrorKind::InvalidData => {
                io::Error::new(error.kind(), "the encrypted file is truncated or damaged")
            }
            _ => error,
        })
    }
}

/// The query of a route that can encrypt its download.
#[derive(Debug, Deserialize)]
pub struct EncryptQuery {
    #[serde(alias = "recipients")]
    recipient: Option<String>,
}

impl EncryptQuery {
    /// Encrypts a download for the recipients, if there are any. Commas separate them.
    pub fn wrap(
        &self,
        plain: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
    ) -> Result<BoxStream<'static, io::Result<Bytes>>, Problem> {
        let Some(recipients) = &self.recipient else { return Ok(plain.boxed()) };
        let encryptor = encryptor_for(recipients.split(','))
            .map_err(|error| Problem::new(StatusCode::UNPROCESSABLE_ENTITY, error))?;
        let runtime = Handle::current();
        let encrypted = written_by(move |out| {
            let mut plain = pin!(plain);
            let mut out = encryptor.wrap_output(out)?;
            while let Some(piece) = runtime.block_on(plain.next()) {
                out.write_all(&piece?)?;
            }
            out.finish().map(drop)
        });
        Ok(encrypted.boxed())
    }
}
