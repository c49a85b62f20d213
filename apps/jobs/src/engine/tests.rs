//! Whole jobs and single tasks on real files.

mod commands;
mod doubts;
mod functions;
mod guesses;
mod input;
mod queries;
mod shuffle;
mod tables;

use std::{fs, io};

use tempfile::TempDir;

use super::*;
use crate::{
    fold::Fold,
    program::{Columns, Format, Function, Map, Reduce},
};

/// An engine, a program and input files. Checks in the end that no temporary file is left.
struct Fixture {
    folder: TempDir,
    engine: Engine,
    program: Program,
    input: Vec<SourceFile>,
    with: Vec<SourceFile>,
    cancel: CancellationToken,
}

impl Fixture {
    fn new(map: Map, reduce: Option<Reduce>) -> Self {
        let folder = tempfile::tempdir().unwrap();
        Self {
            engine: Engine { scratch: folder.path().join("scratch"), ..Engine::default() },
            folder,
            program: Program::new(map, reduce),
            input: Vec::new(),
            with: Vec::new(),
            cancel: CancellationToken::new(),
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn write(&self, name: &str, bytes: impl AsRef<[u8]>) -> SourceFile {
        fs::write(self.path(name), bytes).unwrap();
        SourceFile::new(name, self.path(name))
    }

    fn file(mut self, name: &str, bytes: impl AsRef<[u8]>) -> Self {
        self.input.push(self.write(name, bytes));
        self
    }

    fn task(&self) -> Task<'_> {
        Task::new(&self.program, &self.with, &self.cancel)
    }

    fn run(&self) -> Result<Output> {
        self.engine.run(&self.task(), &self.input, 2, &|_| {})
    }

    fn bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.run().unwrap().write_to(&mut bytes).unwrap();
        bytes
    }

    fn text(&self) -> String {
        String::from_utf8(self.bytes()).unwrap()
    }

    #[track_caller]
    fn fails_with(&self, words: &str) -> TaskError {
        let error = self.run().unwrap_err();
        assert!(error.message.contains(words), "{error:?}");
        error
    }

    fn splits(&self, may_grow: bool) -> Vec<Split> {
        split(&self.program, &self.input, may_grow, &self.cancel).unwrap()
    }

    fn pack(&self, split: &Split) -> Result<Vec<u8>> {
        let mut packed = Vec::new();
        split.pack(&|name| Ok(self.path(name)), &mut packed).map(|()| packed)
    }

    fn map_packed(&self, mut packed: &[u8]) -> Result<(Vec<u8>, Report)> {
        let mut out = Vec::new();
        self.engine
            .map(&self.task(), MapInput::Packed(&mut packed), &mut out)
            .map(|report| (out, report))
    }

    fn map(&self, split: &Split) -> Result<(Vec<u8>, Report)> {
        self.map_packed(&self.pack(split)?)
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        let left = fs::read_dir(&self.engine.scratch).map_or(0, Iterator::count);
        assert!(left == 0 || std::thread::panicking(), "{left} temporary files are left");
    }
}

struct InMemory<'a>(&'a [u8]);

impl ReadAt for InMemory<'_> {
    fn size(&self) -> u64 {
        self.0.len() as u64
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        buffer.copy_from_slice(&self.0[offset as usize..][..buffer.len()]);
        Ok(())
    }
}

fn folds(names: &str) -> Option<Reduce> {
    Some(Reduce::Fold(names.split(',').map(|name| name.parse().unwrap()).collect()))
}

fn columns(by: &str, values: &str) -> Map {
    let names = |list: &str| list.split_terminator(',').map(str::to_owned).collect();
    Map::Columns(Columns::new(names(by), names(values)))
}

fn gzip(text: &str) -> Vec<u8> {
    let encoder = flate2::read::GzEncoder::new(text.as_bytes(), flate2::Compression::fast());
    piece::read_start(encoder, u64::MAX).unwrap()
}

#[test]
fn settings_that_are_invalid_or_would_be_ignored_are_refused() {
    let words = || Program::new(Map::Words, folds("count"));
    assert_eq!(words().check(), Ok(()));
    for (program, expected) in [
        (Program { reducers: 0, ..words() }, "reducers 0"),
        (Program { split_size: 0, ..words() }, "--split-size"),
        (Program { combine: Some("cat".into()), ..words() }, "--combine"),
        (Program { ok_statuses: vec![1], ..words() }, "--ok-status"),
        (Program { is_per_file: true, ..words() }, "--per-file"),
        (Program { key_fields: 2, ..words() }, "--key-fields"),
        (Program { format: Some(Format::Csv), ..words() }, "--format csv"),
        (Program { reduce: folds("sum"), ..words() }, "needs numbers"),
        (Program { reduce: folds("count,count"), ..words() }, "twice"),
        (Program::new(columns("a", ""), folds("mean")), "--value"),
        (Program::new(columns("", ""), None), "columns 0"),
        (Program::new(Map::Grep("(".into()), None), "--grep"),
        (Program::new(Map::Command(" ".into()), None), "invalid command"),
    ] {
        let error = program.check().unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    assert!("middle".parse::<Fold>().unwrap_err().to_string().contains("count, sum"));
}
