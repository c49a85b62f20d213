//! A poll without a central authority: several validators count the votes, and none can cheat.
//!
//! Each validator generates a key. One of them creates the poll file from all the keys and
//! distributes it, then each validator runs the poll. Votes are read from standard input:
//!
//! ```text
//! cargo run --bin poll -- key --data ada
//! cargo run --bin poll -- found tea.poll --name tea --key KEY --key KEY ...
//! cargo run --bin poll -- run tea.poll --data ada
//! vote green
//! show
//! ```
//!
//! With four validators, counting continues if one is malicious, offline or killed. Anyone with the
//! poll file can vote and read the results, even if their key isn't listed in it.

use std::{collections::BTreeMap, path::PathBuf};

use aether_consensus::{
    Context, Genesis, Group, Options, State, StateMachine, Validator, Validators, View,
};
use aether_core::PublicKey;
use aether_mesh::{Multiaddr, Node, Preset};
use anyhow::Context as _;
use clap::{Parser, Subcommand};
use tokio::io::{AsyncBufReadExt as _, BufReader};

/// Count votes together.
#[derive(Parser)]
struct Args {
    /// Name of the mesh; only nodes of the same mesh connect.
    #[arg(long, global = true, default_value = "aether poll")]
    mesh: String,
    /// Address of another node, if not on the same network; may be repeated.
    #[arg(long, global = true)]
    seed: Vec<Multiaddr>,
    /// Connect only to nodes on this machine.
    #[arg(long, global = true)]
    local: bool,
    #[command(subcommand)]
    role: Role,
}

#[derive(Subcommand)]
enum Role {
    /// Print the public key of a data folder, creating the folder if needed.
    Key {
        /// The data folder.
        #[arg(long)]
        data: PathBuf,
    },
    /// Create a poll file.
    Found {
        /// The poll file to write.
        file: PathBuf,
        /// The subject of the poll.
        #[arg(long)]
        name: String,
        /// A validator's public key; repeat for each validator.
        #[arg(long, value_parser = key)]
        key: Vec<PublicKey>,
    },
    /// Vote in a poll. Also acts as a validator if the data folder's key is listed in the poll.
    Run {
        /// The poll file.
        file: PathBuf,
        /// The data folder that holds the key and the votes.
        #[arg(long)]
        data: PathBuf,
    },
}

/// A state machine that counts the votes for each word.
struct Poll;

impl StateMachine for Poll {
    type Command = String;
    type Reply = u64;

    fn apply(&self, _: &Context<'_>, word: String, state: &mut State<'_>) -> u64 {
        let votes = state.read::<u64>(word.as_bytes()).unwrap_or(0) + 1;
        state.write(word.as_bytes(), &votes);
        votes
    }
}

fn tally(_: &Poll, view: &View<'_>) -> (u64, BTreeMap<String, u64>) {
    let words = view.scan(b"").into_keys();
    let votes = words.map(|word| {
        let votes = view.read(&word).unwrap_or(0);
        (String::from_utf8_lossy(&word).into_owned(), votes)
    });
    (view.height(), votes.collect())
}

fn key(text: &str) -> Result<PublicKey, String> {
    let digits = |at: usize| u8::from_str_radix(text.get(2 * at..2 * at + 2)?, 16).ok();
    let bytes: Option<Vec<u8>> = (0..PublicKey::LEN).map(digits).collect();
    let bytes = bytes.filter(|_| text.len() == 2 * PublicKey::LEN);
    let bytes = bytes.ok_or("invalid key: expected 64 hexadecimal digits")?;
    Ok(PublicKey::from_bytes(bytes.try_into().expect("32 bytes")))
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let Args { mesh, seed, local, role } = Args::parse();
    let preset = if local { Preset::Local } else { Preset::Lan };
    let start = |data: PathBuf| Node::builder(preset).mesh(&mesh).seeds(seed).data(data).spawn();
    match role {
        Role::Key { data } => {
            let node = start(data).await?;
            println!("{}", node.secret_key().public());
            node.shutdown().await;
        }
        Role::Found { file, name, key } => {
            let validators = key.into_iter().map(|key| Validator { key, stake: 1 });
            let genesis = Genesis {
                mesh: aether_core::Genesis::open(&mesh)?.mesh_id(),
                name,
                time: 0,
                validators: Validators::new(validators)?,
                application: Vec::new(),
            };
            std::fs::write(&file, genesis.encode()?)
                .with_context(|| format!("can't write {}", file.display()))?;
            println!("created poll {}", genesis.id()?);
        }
        Role::Run { file, data } => {
            let bytes = std::fs::read(&file);
            let bytes = bytes.with_context(|| format!("can't read {}", file.display()))?;
            let genesis = Genesis::decode(&bytes)?;
            let node = start(data).await?;
            let poll = Group::open(&node, &genesis, Poll, Options::default()).await?;
            println!("counting; others can join with");
            for address in node.addresses().await? {
                println!("  --seed {address}");
            }
            read_commands(&poll).await?;
            poll.shutdown().await;
            node.shutdown().await;
        }
    }
    Ok(())
}

async fn read_commands(poll: &Group<Poll>) -> anyhow::Result<()> {
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    while let Some(line) = lines.next_line().await? {
        match line.trim().split_once(' ') {
            Some(("vote", word)) => match poll.submit(&word.to_owned()).await {
                Ok(done) => println!("votes for {word}: {} in block {}", done.reply, done.height),
                Err(error) => println!("{word}: {error}"),
            },
            None if line.trim() == "show" => match poll.query(tally).await {
                Ok((height, votes)) => {
                    for (word, votes) in &votes {
                        println!("  {votes} {word}");
                    }
                    println!("{} words in block {height}", votes.len());
                }
                Err(error) => println!("{error}"),
            },
            _ => println!("unknown command: use `vote WORD` or `show`"),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use aether_consensus::conformance;

    use super::Poll;

    #[test]
    fn votes_are_counted_alike_by_all() {
        let blocks = [["tea", "coffee"], ["tea", "water"], ["tea", "tea"]];
        let blocks = blocks.map(|words| words.map(str::to_owned).into());
        conformance::check(|| Poll, blocks).expect("the state depends only on commands and rows");
    }
}
