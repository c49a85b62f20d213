//! Creating, changing and deleting streams, and finding the stream for a subject.

use std::{collections::BTreeMap, rc::Rc};

use minicbor::{Decode, Encode};

use super::{
    log::Log,
    messages::Sweep,
    op::Mode,
    rows::{Key, Row, Rows, decode},
    tx::Tx,
};
use crate::{
    error::{Error, Kind, Rule, missing, require},
    model::stream::{DEAD_LETTERS, DEAD_SUBJECTS, Discard, StreamConfig, check_name},
    subjects::{overlaps, stem},
};

/// The key that is signalled when a stream or consumer is created, changed or deleted.
pub(crate) const CATALOG: &[u8] = b"e";
/// The number of catalog changes that are kept.
const HISTORY: u64 = 1024;
/// The maximum number of subjects across all streams. The NATS listener subscribes to each.
const MAX_PATTERNS: u64 = 50_000;

/// A stream's static data, which publishing a message doesn't change.
#[derive(Clone, Debug, Encode, Decode)]
#[rustfmt::skip]
pub(crate) struct StreamRow {
    #[n(0)] pub(crate) id: u64,
    #[n(1)] pub(crate) name: String,
    #[n(2)] pub(crate) config: StreamConfig,
    #[n(3)] pub(crate) created: u64,
    /// The id and the filters of each consumer, by its name.
    #[n(4)] pub(crate) consumers: BTreeMap<String, (u64, Vec<String>)>,
}

impl Row for StreamRow {
    type Id = String;

    fn key(name: &String) -> Key {
        Key::new(b's').name(name)
    }
}

/// Returns a stream's settings and log.
pub(crate) fn find(rows: &dyn Rows, name: &String) -> Result<(StreamRow, Log), Error> {
    let stream: StreamRow = rows.load(name).ok_or_else(|| missing(Kind::Stream, name))?;
    let log = rows.load(&stream.id).unwrap_or_default();
    Ok((stream, log))
}

fn pattern_key(pattern: &str) -> Key {
    Key::new(b'j').bytes(pattern.as_bytes())
}

/// Iterates over the stream subjects that may overlap a pattern. Yields the stream's name for each
/// one that does, and `None` for the others.
pub(crate) fn overlapping<'a>(
    rows: &'a dyn Rows,
    pattern: &'a str,
) -> impl Iterator<Item = Option<String>> + 'a {
    // An overlapping subject either starts with the pattern's literal prefix, or has a wildcard
    // within that prefix.
    let stem = stem(pattern);
    let tokens = [0].into_iter().chain(stem.match_indices('.').map(|(dot, _)| dot + 1));
    let wildcards = tokens.filter(|at| *at < stem.len());
    let wildcards =
        wildcards.flat_map(|at| ["*", ">"].map(|wildcard| [&stem[..at], wildcard].concat()));
    let prefixes = wildcards.chain([stem.to_owned()]);
    let rows = prefixes.flat_map(|prefix| rows.under(pattern_key(&prefix)));
    rows.map(|(key, name)| {
        overlaps(&String::from_utf8_lossy(&key[1..]), pattern).then(|| decode(&name))
    })
}

/// Returns the names of the streams changed since catalog change number `after`, or `None` if the
/// history doesn't go back that far.
pub(crate) fn changed(rows: &dyn Rows, after: u64) -> Option<Vec<String>> {
    let numbers = after + 1..=rows.meta().catalog;
    numbers.map(|number| rows.read(&Key::new(b'e').number(number))).collect()
}

impl Tx<'_> {
    pub(super) fn stream(&mut self, name: &String) -> Result<Rc<StreamRow>, Error> {
        if let Some(stream) = self.streams.get(name) {
            return Ok(Rc::clone(stream));
        }
        let stream = self.view().load(name).ok_or_else(|| missing(Kind::Stream, name))?;
        Ok(Rc::clone(self.streams.entry(name.clone()).or_insert(Rc::new(stream))))
    }

    pub(super) fn log(&mut self, stream: &StreamRow) -> &mut Log {
        self.logs.edit(self.rows, &stream.id).as_mut().expect("every stream has a log")
    }

    pub(super) fn save_stream(&mut self, stream: StreamRow) -> Rc<StreamRow> {
        self.rows.write(&StreamRow::key(&stream.name), &stream);
        let stream = Rc::new(stream);
        self.streams.insert(stream.name.clone(), Rc::clone(&stream));
        stream
    }

    /// Replaces a stream's subjects in the subject index.
    fn list(&mut self, name: &str, old: &[String], new: &[String]) {
        old.iter().for_each(|pattern| self.rows.set(&pattern_key(pattern), None));
        new.iter().for_each(|pattern| self.rows.write(&pattern_key(pattern), &name));
        self.meta.patterns = self.meta.patterns + new.len() as u64 - old.len() as u64;
        self.note_change(name);
    }

    /// Records in the catalog that a stream or its consumers have changed. NATS listeners follow
    /// the catalog.
    pub(super) fn note_change(&mut self, name: &str) {
        self.meta.catalog += 1;
        self.rows.write(&Key::new(b'e').number(self.meta.catalog), &name);
        self.rows.set(&Key::new(b'e').number(self.meta.catalog.saturating_sub(HISTORY)), None);
        self.raised.push(CATALOG.to_vec());
    }

    pub(super) fn put_stream(
        &mut self,
        name: String,
        config: StreamConfig,
        mode: Mode,
    ) -> Result<(), Error> {
        check_name(&name)?;
        config.check()?;
        let is_reserved = config.subjects.iter().any(|subject| subject.starts_with("$DEAD."));
        let is_dead_letters = name == DEAD_LETTERS && config.subjects == [DEAD_SUBJECTS];
        let reason = "the name DEAD_LETTERS and the subjects $DEAD.> are reserved for the broker's \
                      dead letters: choose another name and other subjects";
        require(is_dead_letters || !(is_reserved || name == DEAD_LETTERS), reason)?;
        let is_open = !config.is_sealed && config.discard == Discard::Old;
        require(
            is_open || !is_dead_letters,
            "DEAD_LETTERS can't be sealed or set to discard new messages",
        )?;
        let old = match (self.stream(&name), mode) {
            (Ok(old), _) if old.config == config => return Ok(()),
            (Ok(_), Mode::Create) => return Err(Error::Exists(Kind::Stream, name)),
            (Ok(old), _) if old.config.is_sealed => return Err(Rule::Sealed.into()),
            (Err(error), Mode::Update) => return Err(error),
            (old, _) => old.ok(),
        };
        if !is_dead_letters {
            self.check_overlap(&name, &config.subjects)?;
        }
        let before = old.as_ref().map_or(0, |old| old.config.subjects.len());
        let more = config.subjects.len().saturating_sub(before) as u64;
        let fits = more == 0 || self.meta.patterns + more <= MAX_PATTERNS;
        require(fits, "too many stream subjects in this broker: the limit is 50,000")?;
        match old {
            Some(old) => self.update_stream(&old, config),
            None if config.is_sealed => require(false, "a new stream can't be sealed"),
            None => {
                self.create_stream(name, config);
                Ok(())
            }
        }
    }

    fn check_overlap(&mut self, name: &str, subjects: &[String]) -> Result<(), Error> {
        self.check_work()?;
        let mut compared = 0;
        let most = 2 * MAX_PATTERNS;
        let all = subjects.iter().flat_map(|subject| overlapping(self.view(), subject));
        let all = all.take(most as usize).inspect(|_| compared += 1);
        let is_taken = all.flatten().any(|other| other != name && other != DEAD_LETTERS);
        self.spend(compared);
        require(
            compared < most,
            "overlap check too expensive: too many subjects start with a wildcard",
        )?;
        if is_taken { Err(Rule::Overlap.into()) } else { Ok(()) }
    }

    pub(super) fn create_stream(&mut self, name: String, config: StreamConfig) -> Rc<StreamRow> {
        let id = self.next_serial();
        let table = self.next_serial();
        let first = config.first_sequence;
        let log = Log { table, first: first.max(1), last: first.max(1) - 1, ..Log::default() };
        self.logs.set(id, Some(log));
        self.list(&name, &[], &config.subjects);
        let created = self.now();
        let consumers = BTreeMap::new();
        self.save_stream(StreamRow { id, name, config, created, consumers })
    }

    fn update_stream(&mut self, old: &StreamRow, config: StreamConfig) -> Result<(), Error> {
        config.check_change(&old.config)?;
        let needs_sweep = config.retention != old.config.retention
            || config.max_per_subject != old.config.max_per_subject;
        self.list(&old.name, &old.config.subjects, &config.subjects);
        let stream = self.save_stream(StreamRow { config, ..old.clone() });
        self.trim(&stream, true);
        if needs_sweep {
            let sweep = Sweep::excess(self.log(&stream));
            self.sweep(&stream, sweep);
        }
        Ok(())
    }

    pub(super) fn delete_stream(&mut self, stream: &StreamRow) {
        stream.consumers.values().for_each(|(id, _)| self.drop_consumer(*id));
        let Log { table, bytes, .. } = *self.log(stream);
        self.meta.size -= bytes;
        [table, stream.id].into_iter().for_each(|table| self.drop_table(table));
        self.logs.set(stream.id, None);
        self.list(&stream.name, &stream.config.subjects, &[]);
        self.rows.set(&StreamRow::key(&stream.name), None);
        self.streams.remove(&stream.name);
    }
}
