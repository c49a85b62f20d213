//! Recovery words on their way from a terminal to the library. They are never an argument, a
//! variable or part of a URL, all of which end up in logs.

use std::path::PathBuf;

use aether_crdt::Words;
use aether_node_api::{people::WORDS_HEADER, problem::Problem};
use aether_node_frame::terminal::input::{prompt_secret, read_secret_file};
use axum::http::{HeaderMap, StatusCode};
use clap::Args;

#[derive(Debug, Args)]
pub struct WordsArgs {
    /// Read the recovery words from this file, or `-` for stdin [default: ask]
    #[arg(long, value_name = "FILE")]
    words_file: Option<PathBuf>,
}

impl WordsArgs {
    pub(crate) fn read(&self) -> anyhow::Result<String> {
        let text = match &self.words_file {
            Some(file) => read_secret_file(file)?,
            None => prompt_secret("recovery words", "--words-file")?,
        };
        Ok(text.parse::<Words>()?.to_string())
    }
}

#[derive(Debug, Args)]
pub struct OwnerArgs {
    /// Act as the person who owns the space, by their recovery words
    #[arg(long)]
    as_owner: bool,
    #[command(flatten)]
    words: WordsArgs,
}

impl OwnerArgs {
    pub(crate) fn read(&self) -> anyhow::Result<Option<String>> {
        (self.as_owner || self.words.words_file.is_some()).then(|| self.words.read()).transpose()
    }
}

pub(crate) fn optional(headers: &HeaderMap) -> Result<Option<Words>, Problem> {
    let words =
        headers.get(WORDS_HEADER).map(|text| String::from_utf8_lossy(text.as_bytes()).parse());
    words.transpose().map_err(|error| Problem::new(StatusCode::UNPROCESSABLE_ENTITY, error))
}

pub(crate) fn required(headers: &HeaderMap) -> Result<Words, Problem> {
    let missing = "the header Aether-Words is missing: send the recovery words in it";
    optional(headers)?.ok_or_else(|| Problem::new(StatusCode::UNPROCESSABLE_ENTITY, missing))
}
