//! The app on each device: a map, a document and attachments in one space.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Value, json};

use crate::{
    http::{Api, list, status_of, text},
    proto::devices::promises::{Item, Write},
};

pub(super) const NAME: &str = "notes";
pub(super) const SPACE: &str = "/v1/spaces/notes";
const MAP: &str = "/v1/spaces/notes/maps/index";
const DOCUMENT: &str = "/v1/spaces/notes/documents/book";
const FILES: &str = "/v1/spaces/notes/attachments";

/// Each edit types a character of its own, from the block of 20,000 that begins here.
const FIRST_LETTER: u32 = 0x4E00;
/// A seed writes fewer keys and files than fit on one page of a list.
const PAGE: usize = 1000;

pub(super) fn write(api: Api, write: Write) -> Result<()> {
    match write {
        Write::Add(Item::Key(number)) => {
            // All devices contend for the second key.
            api.post(MAP, &json!({ "put": { number.to_string(): number, "last": number } }))?
        }
        Write::Add(Item::Letter(number)) => type_letter(api, number)?,
        Write::Add(Item::File(number)) => {
            api.put(&format!("{FILES}/{number}"), &content(number))?
        }
        Write::Remove(Item::Key(number)) => api.send("DELETE", &format!("{MAP}/{number}"), &[])?,
        Write::Remove(Item::File(number)) => {
            api.send("DELETE", &format!("{FILES}/{number}"), &[])?
        }
        Write::Remove(Item::Letter(_)) => bail!("the app deletes no text"),
    };
    Ok(())
}

/// Types behind a character, which is often another device's and new, or else at the start.
fn type_letter(api: Api, number: u32) -> Result<Value> {
    let letter = char::from_u32(FIRST_LETTER + number).context("too many letters")?;
    let splice = |at: u32| {
        let splices = json!([{ "at": at, "delete": 0, "insert": letter }]);
        api.post(&format!("{DOCUMENT}/splices"), &splices)
    };
    match splice(number % 4) {
        Err(error) if status_of(&error) == Some(422) => splice(0),
        answer => answer,
    }
}

/// Returns a file of a few bytes, or of several chunks. Some files have the same content.
fn content(number: u32) -> Value {
    let lines = if number.is_multiple_of(4) { 10_000 } else { 1 };
    format!("file {} ", number % 32).repeat(lines).into()
}

pub(super) fn check_file(api: Api, number: u32) -> Result<()> {
    let found = api.get(&format!("{FILES}/{number}"))?;
    ensure!(found == content(number), "it has other content");
    Ok(())
}

/// What a device shows of the space.
#[derive(Debug, Default)]
pub(super) struct View {
    pub(super) entries: Value,
    /// The numbers of the document's characters, in order.
    pub(super) letters: Vec<u32>,
    pub(super) items: BTreeSet<Item>,
    /// The files whose content the device doesn't have.
    pub(super) absent: BTreeSet<u32>,
}

pub(super) fn read(api: Api, has_files: bool) -> Result<View> {
    let entries = api.get(&format!("{MAP}?limit={PAGE}"))?["entries"].take();
    let mut view = View { entries, ..View::default() };
    for entry in list(&view.entries)?.iter().filter(|entry| entry["key"] != "last") {
        let number: u32 = text(&entry["key"])?.parse()?;
        ensure!(entry["value"] == number, "nobody has put {entry}");
        view.items.insert(Item::Key(number));
    }
    for letter in text(&api.get(DOCUMENT)?["content"]["text"])?.chars() {
        let number = u32::from(letter).wrapping_sub(FIRST_LETTER);
        ensure!(view.items.insert(Item::Letter(number)), "the text has letter {number} twice");
        view.letters.push(number);
    }
    if has_files {
        for file in list(&api.get(&format!("{FILES}?limit={PAGE}"))?["attachments"])? {
            let number = text(&file["name"])?.parse()?;
            view.items.insert(Item::File(number));
            view.absent.extend((file["is_local"] != true).then_some(number));
        }
    }
    Ok(view)
}
