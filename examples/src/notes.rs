//! Private notes with files, on all of your devices, through a server that can't read them.
//!
//! ```text
//! cargo run --bin notes -- FOLDER [--local]
//! ```
//!
//! Run it once for each device and once for the server, each with its own folder, and type `help`.
//! No line of this program handles a key.

use std::{fs::File, path::Path};

use aether_crdt::{Mode, NodeKind, Space, SpaceReport, Spaces};
use aether_mesh::{Node, Preset};
use anyhow::{Context as _, Result};
use tokio::io::{AsyncBufReadExt as _, BufReader, stdin};

const SPACE: &str = "notes";

const HELP: &str = "\
start NAME              begin as a new person, and print the recovery words
link device WORDS       print a code for a new device, which types: join CODE
link keeper WORDS       print a code for a server, which types: keep CODE
remove DEVICE WORDS     shut a lost device out
recover ADDRESS WORDS   bring all back from the keeper at this address
write TITLE TEXT        add or replace a note
attach TITLE PATH       add a file to a note
save TITLE PATH         copy a note's file out
list                    show the notes
sync                    wait until another node has all that was written here";

#[tokio::main]
async fn main() -> Result<()> {
    let folder = std::env::args().nth(1).context("missing argument: a folder for the data")?;
    let is_local = std::env::args().any(|argument| argument == "--local");
    let preset = if is_local { Preset::Local } else { Preset::Lan };
    let node = Node::builder(preset).mesh("notes").data(&folder).spawn().await?;
    let spaces = Spaces::open(&node).await?;
    let device = Path::new(&folder).file_name().unwrap_or("device".as_ref()).to_string_lossy();
    for address in node.addresses().await? {
        println!("{device} is at {address}");
    }

    let mut lines = BufReader::new(stdin()).lines();
    while let Some(line) = lines.next_line().await? {
        match obey(&spaces, &device, line.trim()).await {
            Ok(()) => println!("ok"),
            Err(error) => println!("error: {error:#}"),
        }
    }
    node.shutdown().await;
    Ok(())
}

async fn obey(spaces: &Spaces, device: &str, line: &str) -> Result<()> {
    let people = spaces.people();
    match line.splitn(3, ' ').collect::<Vec<_>>()[..] {
        ["start", name] => {
            println!("words: {}", people.create(name, device).await?);
            spaces.create_as(SPACE, Mode::Private).await?;
        }
        ["link", kind @ ("device" | "keeper"), words] => {
            let kind = if kind == "device" { NodeKind::Device } else { NodeKind::Keeper };
            println!("code: {}", people.link(&words.parse()?, kind).await?);
        }
        ["join", code] => drop(people.join(code, NodeKind::Device, device).await?),
        ["keep", code] => drop(people.join(code, NodeKind::Keeper, device).await?),
        ["remove", name, words] => {
            let mut nodes = people.me().into_iter().flat_map(|me| me.nodes);
            let lost = nodes.find(|node| node.name == name && !node.is_removed);
            let lost = lost.with_context(|| format!("no device is named {name}"))?;
            report(people.remove(&words.parse()?, &lost.peer, false).await?);
        }
        ["recover", address, words] => {
            report(people.recover(&words.parse()?, device, vec![address.parse()?]).await?);
        }
        ["write", title, text] => {
            let notes = spaces.get(SPACE).await?.map::<String, String>("notes").borrowed();
            notes.put(title, &text.to_owned()).await?;
        }
        ["attach", title, path] => {
            let files = spaces.get(SPACE).await?.attachments();
            files.put_reader(title, "application/octet-stream", File::open(path)?).await?;
        }
        ["save", title, path] => {
            let files = spaces.get(SPACE).await?.attachments();
            let file = files.get(title)?.with_context(|| format!("{title} has no file"))?;
            files.open(&file).await?.save(path).await?;
        }
        ["list"] => list(&spaces.get(SPACE).await?).await?,
        ["sync"] => {
            let space = spaces.get(SPACE).await?;
            space.synced().await?;
            space.attachments().synced(1).await?;
        }
        _ => println!("{HELP}"),
    }
    Ok(())
}

async fn list(space: &Space) -> Result<()> {
    for note in space.map::<String, String>("notes").iter() {
        let (title, text) = note?;
        println!("{title}: {text}");
    }
    for file in space.attachments().list("", None, usize::MAX)? {
        println!("{} has a file of {} bytes", file.name, file.size);
    }
    for problem in space.standing().await?.problems {
        println!("note: {problem}");
    }
    Ok(())
}

fn report(spaces: Vec<SpaceReport>) {
    for space in spaces {
        space.problem.iter().for_each(|problem| println!("note: {problem}"));
        for member in space.admitted {
            println!("note: a lost device has let in {}", member.peer);
        }
    }
}
