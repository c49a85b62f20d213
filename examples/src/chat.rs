//! A terminal chat without a central server.
//!
//! On the same network, two people only need to pick the same room:
//!
//! ```text
//! cargo run --bin chat -- --name ada --room tea
//! cargo run --bin chat -- --name bob --room tea
//! ```
//!
//! Across networks, pass an address printed by the other side as `--seed`. Each line is sent as a
//! message; `/who` lists the participants; `/quit` or the end of input exits.

use std::{
    collections::BTreeMap,
    io::{IsTerminal as _, Write as _},
};

use aether_mesh::{Event, MemberEvent, Multiaddr, Node, PeerId, Preset};
use clap::Parser;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt as _, BufReader};

/// Chat with everyone in the same room.
#[derive(Parser)]
struct Args {
    /// The name that others see.
    #[arg(long, env = "USER")]
    name: String,
    /// The room to join; every participant sees every message.
    #[arg(long, default_value = "lobby")]
    room: String,
    /// Address of a participant, if not on the same network; may be repeated.
    #[arg(long)]
    seed: Vec<Multiaddr>,
    /// Connect only to nodes on this machine.
    #[arg(long)]
    local: bool,
}

#[derive(Serialize, Deserialize)]
enum Line {
    /// Sent on joining, and again for each newcomer, so that everyone learns the names.
    Here {
        name: String,
    },
    Says {
        name: String,
        text: String,
    },
    Leaves {
        name: String,
    },
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let Args { name, room, seed, local } = Args::parse();
    let preset = if local { Preset::Local } else { Preset::Lan };
    let node = Node::builder(preset).mesh("aether chat").seeds(seed).spawn().await?;
    // Express mode sends each message immediately. People type too slowly to benefit from batching.
    let topic = node.topic::<Line>(&room).await?.express();
    let mut lines = topic.subscribe().await?;
    let mut members = node.member_events();
    let mut input = BufReader::new(tokio::io::stdin()).lines();
    let mut names = BTreeMap::<PeerId, String>::new();

    println!("You are {name} in {room}. Others can join you with");
    for address in node.addresses().await? {
        println!("  --seed {address}");
    }
    topic.publish(&Line::Here { name: name.clone() }).await?;
    loop {
        prompt(&name);
        tokio::select! {
            line = input.next_line() => match line?.as_deref().map(str::trim) {
                None | Some("/quit") => break,
                Some("") => {}
                Some("/who") => {
                    let others = names.values().cloned().collect::<Vec<_>>().join(", ");
                    print_line(&format!("* here: {name}, {others}"));
                }
                Some(text) => {
                    let says = Line::Says { name: name.clone(), text: text.to_owned() };
                    topic.publish(&says).await?;
                }
            },
            event = lines.next_event() => match event {
                None => break,
                Some(Event::Message(message)) => {
                    let newcomer = on_line(&mut names, message.author, message.value);
                    if newcomer {
                        topic.publish(&Line::Here { name: name.clone() }).await?;
                    }
                }
                Some(Event::Missed(count)) => print_line(&format!("* {count} lines were lost")),
                Some(_) => {}
            },
            event = members.next() => match event {
                Some(MemberEvent::Failed(peer)) => {
                    if let Some(gone) = names.remove(&peer) {
                        print_line(&format!("* {gone} is unreachable"));
                    }
                }
                Some(_) => {}
                None => break,
            },
        }
    }
    topic.publish(&Line::Leaves { name }).await?;
    node.shutdown().await;
    Ok(())
}

/// Prints a received line, and returns whether it announces a newcomer.
fn on_line(names: &mut BTreeMap<PeerId, String>, author: PeerId, line: Line) -> bool {
    match line {
        Line::Here { name } => {
            let name = sanitize(&name);
            let new = names.insert(author, name.clone()).is_none();
            if new {
                print_line(&format!("* {name} is here"));
            }
            new
        }
        Line::Says { name, text } => {
            let (name, text) = (sanitize(&name), sanitize(&text));
            print_line(&format!("{name}: {text}"));
            names.insert(author, name);
            false
        }
        Line::Leaves { name } => {
            names.remove(&author);
            print_line(&format!("* {} leaves", sanitize(&name)));
            false
        }
    }
}

/// Strips control characters, so that remote text can't inject terminal escape sequences.
fn sanitize(text: &str) -> String {
    text.chars().filter(|c| !c.is_control()).take(1000).collect()
}

fn print_line(line: &str) {
    let clear = if std::io::stdout().is_terminal() { "\r\x1b[K" } else { "" };
    println!("{clear}{line}");
}

fn prompt(name: &str) {
    if std::io::stdout().is_terminal() {
        print!("{name}> ");
        // Failing to show the prompt is harmless.
        let _ = std::io::stdout().flush();
    }
}
