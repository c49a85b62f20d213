//! A shared to-do list without a central server.
//!
//! One person creates the list and gives the printed ticket to the others, who join while that
//! person is online:
//!
//! ```text
//! cargo run --bin todo -- --data ada create
//! cargo run --bin todo -- --data bob join TICKET
//! cargo run --bin todo -- --data ada open
//! ```
//!
//! Each replica also works offline, and the changes are merged when two of them connect.

use std::path::PathBuf;

use aether_crdt::{
    Document, Space, Spaces,
    proto::document::{edit::EditError, template::Template, typed::Text},
};
use aether_mesh::{Multiaddr, Node, Preset};
use autosurgeon::{Hydrate, Reconcile};
use clap::{Parser, Subcommand};
use tokio::io::{AsyncBufReadExt as _, BufReader};

const HELP: &str =
    "add TEXT, done N, move N M, remove N, edit N TEXT, undo, redo, list, ticket, quit";

/// Edit a shared to-do list.
#[derive(Parser)]
struct Args {
    /// The data folder that stores the list; each person needs their own.
    #[arg(long, default_value = "todo")]
    data: PathBuf,
    /// Name of the mesh; only nodes of the same mesh connect.
    #[arg(long, default_value = "aether todo")]
    mesh: String,
    /// Address of a node with the list, if not on the same network; may be repeated.
    #[arg(long)]
    seed: Vec<Multiaddr>,
    /// Connect only to nodes on this machine.
    #[arg(long)]
    local: bool,
    #[command(subcommand)]
    start: Start,
}

#[derive(Subcommand)]
enum Start {
    /// Create a list.
    Create,
    /// Join someone else's list.
    Join { ticket: String },
    /// Reopen the list in the data folder.
    Open,
}

/// Only the creator's ticket lets others in. A member's tells members where to find it.
async fn print_ticket(space: &Space) -> anyhow::Result<()> {
    let ticket = space.ticket().await?;
    let who = if ticket.needs_grant() { "members" } else { "others" };
    println!("{who}: todo join {ticket}");
    Ok(())
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let Args { data, mesh, seed, local, start } = Args::parse();
    let preset = if local { Preset::Local } else { Preset::Lan };
    let node = Node::builder(preset).mesh(&mesh).seeds(seed).data(data).spawn().await?;
    let spaces = Spaces::open(&node).await?;
    let space = match start {
        Start::Create => spaces.create("todo").await?,
        Start::Join { ticket } => spaces.join(&ticket).await?,
        Start::Open => spaces.get("todo").await?,
    };
    // All replicas start from the same template. If each created its own list, a merge would keep
    // only one of the lists.
    let list = space.document_from("list", &Template::of(&List::default())?);

    println!("{HELP}");
    print_ticket(&space).await?;
    let mut patches = list.patches().await?;
    let mut input = BufReader::new(tokio::io::stdin()).lines();
    show(&list).await?;
    loop {
        tokio::select! {
            line = input.next_line() => match line?.as_deref().map(str::trim) {
                None | Some("quit") => break,
                Some("") => {}
                Some("list") => show(&list).await?,
                Some("ticket") => print_ticket(&space).await?,
                Some("undo") if !list.undo().await? => println!("nothing to undo"),
                Some("redo") if !list.redo().await? => println!("nothing to redo"),
                Some("undo" | "redo") => {}
                Some(line) => {
                    let line = line.to_owned();
                    let id = getrandom::u64()?;
                    match list.update(move |list: &mut List| list.execute(&line, id)).await {
                        Ok(()) => list.durable().await?,
                        Err(error) => println!("{error}"),
                    }
                }
            },
            // A local or remote change. Print the whole list, so that missed patches don't matter.
            Some(_) = patches.next() => show(&list).await?,
        }
    }
    list.durable().await?;
    node.shutdown().await;
    Ok(())
}

/// The list as stored in the document.
#[derive(Default, Hydrate, Reconcile)]
struct List {
    items: Vec<Item>,
}

#[derive(Hydrate, Reconcile)]
struct Item {
    /// A stable id, which identifies the item across concurrent changes.
    #[key]
    id: u64,
    /// `Text` rather than `String`, so that concurrent edits are merged.
    text: Text,
    done: bool,
    /// The sort key, ascending. Moving an item changes only this field, so concurrent edits to the
    /// item aren't lost.
    place: u64,
}

impl List {
    /// Returns the items' indices in display order.
    fn display_order(&self) -> Vec<usize> {
        let mut shown: Vec<usize> = (0..self.items.len()).collect();
        // Concurrent edits can give items the same `place`. Ties keep the stored order, which is
        // the same on every replica.
        shown.sort_by_key(|index| self.items[*index].place);
        shown
    }

    /// Executes a command line. `id` is used if it adds an item.
    fn execute(&mut self, line: &str, id: u64) -> Result<(), EditError> {
        let mut shown = self.display_order();
        let count = shown.len();
        let number = |word: &str| match word.parse::<usize>() {
            Ok(number) if (1..=count).contains(&number) => Ok(number - 1),
            _ => Err(EditError::Custom(format!("{word:?} is not an item number"))),
        };
        let (command, rest) = line.split_once(' ').unwrap_or((line, ""));
        let (first, second) = rest.split_once(' ').unwrap_or((rest, ""));
        match command {
            "add" => {
                let last = shown.last().map(|last| self.items[*last].place);
                let place = last.map_or(0, |last| last.saturating_add(1));
                self.items.push(Item { id, text: rest.into(), done: false, place });
            }
            "done" => self.items[shown[number(rest)?]].done = true,
            "remove" => drop(self.items.remove(shown[number(rest)?])),
            "edit" => self.items[shown[number(first)?]].text = second.into(),
            "move" => {
                let (from, to) = (number(first)?, number(second)?);
                let moved = shown.remove(from);
                shown.insert(to, moved);
                // Unchanged values aren't written.
                (0_u64..).zip(shown).for_each(|(place, item)| self.items[item].place = place);
            }
            _ => return Err(EditError::Custom(HELP.to_owned())),
        }
        Ok(())
    }
}

async fn show(list: &Document) -> anyhow::Result<()> {
    let list: List = list.read().await?;
    let done = list.items.iter().filter(|item| item.done).count();
    println!("\n{} to do, {done} done", list.items.len() - done);
    for (number, index) in (1..).zip(list.display_order()) {
        let Item { text, done, .. } = &list.items[index];
        // Strip control characters, so that remote text can't inject terminal escape sequences.
        let text: String = text.chars().filter(|c| !c.is_control()).take(1000).collect();
        println!("{number:3}. [{}] {text}", if *done { 'x' } else { ' ' });
    }
    Ok(())
}
