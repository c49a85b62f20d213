//! A user's commands. Of Aether, they need only `aether-ledger-client`.

use std::{
    fs,
    io::Write as _,
    path::{Path, PathBuf},
};

use aether_ledger_client::{Address, Client, SecretKey, Signers, generate_key};
use anyhow::Context as _;
use serde::Deserialize;

use crate::{v1::row, v2::Call};

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The ticket that a node prints for users.
    #[arg(long, env = "TITLES_TICKET")]
    ticket: String,
    /// The gateways' URLs, separated by commas.
    #[arg(long, env = "TITLES_GATEWAYS", value_delimiter = ',', required = true)]
    gateways: Vec<String>,
    #[command(subcommand)]
    action: Action,
}

#[derive(clap::Subcommand)]
enum Action {
    /// Prints who owns a name.
    Show { name: String },
    /// Registers a free name.
    Register { key: PathBuf, name: String },
    /// Gives a title to another account.
    Transfer { key: PathBuf, name: String, to: Address },
    /// Keeps a title for a year from now, in version 2.
    Renew { key: PathBuf, name: String },
}

/// A title of either version.
#[derive(Deserialize)]
struct Title {
    owner: Address,
    until: Option<u64>,
}

pub(crate) async fn run(args: Args) -> anyhow::Result<()> {
    let client = Client::new(&args.ticket, &args.gateways)?;
    let (key, call) = match args.action {
        Action::Show { name } => return show(&client, &name).await,
        Action::Register { key, name } => (key, Call::Register { name }),
        Action::Transfer { key, name, to } => (key, Call::Transfer { name, to }),
        Action::Renew { key, name } => (key, Call::Renew { name }),
    };
    let receipt = client.wallet(read_key(&key)?).call(&call).await?;
    println!("final in block {}", receipt.height);
    Ok(())
}

async fn show(client: &Client, name: &str) -> anyhow::Result<()> {
    let title: Option<Title> = client.read(&row(name)).await?;
    match title {
        Some(Title { owner, until: Some(time) }) => println!("{owner} until @{}", time / 1000),
        Some(Title { owner, until: None }) => println!("{owner}"),
        None => println!("free"),
    }
    Ok(())
}

pub(crate) fn print_address(file: &Path) -> anyhow::Result<()> {
    if !file.exists() {
        let mut options = fs::File::options();
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        options.write(true).create_new(true).open(file)?.write_all(&generate_key().to_bytes())?;
    }
    println!("{}", Signers::one(read_key(file)?.public()).address());
    Ok(())
}

fn read_key(file: &Path) -> anyhow::Result<SecretKey> {
    let bytes = fs::read(file).with_context(|| format!("can't read {}", file.display()))?;
    Ok(SecretKey::from_bytes(bytes[..].try_into().context("a key file has 32 bytes")?))
}
