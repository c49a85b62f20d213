//! The app on a device: one note, in two versions.

use std::{mem, sync::LazyLock};

use aether_crdt::proto::{
    document::{
        ActorId, ChangeHash,
        body::Settings,
        change::{copy::Assembler, derived, detached},
        content::TextUnit,
        draft::{Draft, MergeError},
        edit::EditError,
        op::write_op,
        state::{Config, Document, LogReader, Output},
        template::{self, Template},
        typed::Text,
        weight::DEFAULT_LIMIT,
    },
    entry::{self, Collection},
    id::{FeedId, Position},
    replica::Input,
    store,
};
use autosurgeon::{Hydrate, Reconcile};

use super::device::{Device, WALL, genesis};

#[derive(Default, Hydrate, Reconcile)]
struct NoteV1 {
    body: Text,
}

#[derive(Default, Hydrate, Reconcile)]
pub(super) struct Note {
    body: Text,
    pub(super) summary: Text,
}

static V1: LazyLock<Template> = LazyLock::new(|| Template::of(&NoteV1::default()).unwrap());
static V2: LazyLock<Template> = LazyLock::new(|| V1.clone().migrate(&Note::default()).unwrap());
pub(super) static NOTE: LazyLock<Collection> = LazyLock::new(|| V1.document("note"));

/// The open note.
pub(super) struct Editor {
    state: Document,
    log: LogReader,
    feed: FeedId,
    /// The letters that aren't stored yet.
    typed: Vec<char>,
    drafts: Vec<(Draft, char)>,
}

pub(super) fn lane(feed: &FeedId, slot: u8) -> Vec<u8> {
    [&feed.incarnation.to_be_bytes()[..], &[slot]].concat()
}

pub(super) fn actor(feed: &FeedId, slot: u8) -> ActorId {
    ActorId::of(&genesis().space_id(), &NOTE, feed, slot)
}

impl Device {
    fn fresh_actor(&mut self, feed: &FeedId) -> ActorId {
        self.slot += 1;
        actor(feed, self.slot)
    }

    fn open_note(&mut self) -> Editor {
        let feed = self.replica.own_feed(self.now);
        let actor = self.fresh_actor(&feed);
        let settings = Settings { actor, unit: TextUnit::default(), limit: DEFAULT_LIMIT };
        let mut state = Document::asleep(Config::new(settings));
        state.set_quiet(true);
        let mut log = LogReader::new(genesis().space_id(), *NOTE, feed);
        let disk = &*self.replica.base_mut();
        if let Ok(Some(file)) = store::file(disk, &NOTE) {
            let (resumed, saved) = log.resume(&file).unwrap();
            log = resumed;
            state.wake(saved).unwrap();
            let Ok(()) = log.receive_missing(self.now, disk, &mut state);
        } else {
            state.begin();
            state.receive(self.now, V1.change().unwrap().1, &template::ACTOR, |_| true).unwrap();
        }
        let Ok(()) = log.catch_up(self.now, disk, &mut state);
        log.take_own();
        Editor { state, log, feed, typed: Vec::new(), drafts: Vec::new() }
    }

    /// Returns the note, open and up to date.
    fn editor(&mut self) -> &mut Editor {
        let mut editor = self.editor.take().unwrap_or_else(|| self.open_note());
        let Ok(()) = editor.log.catch_up(self.now, self.replica.base_mut(), &mut editor.state);
        editor.state.settle();
        if self.editor.insert(editor).log.is_stale() {
            self.recount();
            return self.editor();
        }
        self.editor.as_mut().unwrap()
    }

    /// Closes the note and stores its snapshot.
    pub(super) fn close(&mut self) {
        self.finish_edits();
        let Some(mut editor) = self.editor.take() else { return };
        if let Some(bookmark) = editor.log.bookmark()
            && self.replica.store().stale().is_empty()
        {
            let file = [bookmark, editor.state.sleep().unwrap().file].concat();
            self.replica.base_mut().insert(store::file_row(&NOTE), file);
        }
    }

    pub(super) fn recount(&mut self) {
        self.save();
        let Some(mut editor) = self.editor.take() else { return };
        let fresh = self.fresh_actor(&editor.feed);
        let Ok(_) =
            editor.log.recount(self.now, self.replica.base_mut(), &mut editor.state, || fresh);
        self.editor = Some(editor);
    }

    /// Appends a letter without storing it yet. Version 2 writes to the field that it added.
    pub(super) fn type_letter(&mut self, letter: char) {
        let now = self.now;
        let is_upgraded = self.is_upgraded;
        let editor = self.editor();
        let append = |text: &mut Text| {
            text.push(letter);
            Ok(())
        };
        let typed = match is_upgraded {
            true => {
                editor.state.update(now, WALL, &V2, |note: &mut Note| append(&mut note.summary))
            }
            false => {
                editor.state.update(now, WALL, &V1, |note: &mut NoteV1| append(&mut note.body))
            }
        };
        typed.unwrap().unwrap();
        editor.typed.push(letter);
    }

    pub(super) fn write(&mut self, letter: char) {
        self.type_letter(letter);
        self.finish_edits();
    }

    /// Appends a letter in a draft.
    pub(super) fn draft(&mut self, letter: char) {
        let feed = self.editor().feed;
        let actor = self.fresh_actor(&feed);
        let editor = self.editor();
        let mut draft = editor.state.draft(None).unwrap();
        draft.write_as(actor).unwrap();
        let edited = draft.edit::<_, EditError>(WALL, |edit| {
            let mut note: NoteV1 = edit.hydrate()?;
            note.body.push(letter);
            edit.reconcile(&note)
        });
        edited.unwrap();
        editor.drafts.push((draft, letter));
    }

    /// Merges the drafts and stores all edits.
    pub(super) fn finish_edits(&mut self) {
        let may_write = self.may_write();
        let Some(Editor { state, log, typed, drafts, .. }) = &mut self.editor else { return };
        for (mut draft, letter) in drafts.drain(..) {
            let Ok(()) =
                log.revive(self.now, self.replica.base_mut(), state, draft.base().to_vec());
            match state.merge(self.now, &mut draft) {
                Some(Ok(true)) => typed.push(letter),
                // The base may need a copy of a revoked change, which only writers can store.
                Some(Err(MergeError::Base)) if !may_write => {}
                merged => panic!("failed to merge the draft with {letter}: {merged:?}"),
            }
        }
        self.save();
    }

    /// Stores the typed letters, or closes the note if that is refused.
    fn save(&mut self) {
        let Some(mut editor) = self.editor.take_if(|editor| !editor.typed.is_empty()) else {
            return;
        };
        editor.state.flush();
        let mut draft = entry::Draft::new();
        while let Some(output) = editor.state.poll_output() {
            let Output::Append(by, change) = output else { continue };
            let op = match (0..=self.slot).rfind(|slot| actor(&editor.feed, *slot) == by) {
                // A lasting lane's changes take either form.
                Some(slot) if change.hash.0[1] % 4 == 0 => {
                    detached::write_op(&lane(&editor.feed, slot), &change.bytes)
                }
                Some(slot) => write_op(slot, &change.bytes),
                None => derived::write_op(&change.bytes),
            };
            draft.op(*NOTE, op).unwrap();
        }
        if self.replica.own_feed(self.now) == editor.feed
            && self.handle(Input::Write { token: 0, draft, cites: Vec::new() })
        {
            self.written.extend(mem::take(&mut editor.typed));
            self.editor = Some(editor);
        }
    }

    pub(super) fn note(&mut self) -> Note {
        self.editor().state.view().unwrap().hydrate_with(&V2).unwrap()
    }

    pub(super) fn letters(&mut self) -> String {
        let note = self.note();
        format!("{}{}", *note.body, *note.summary)
    }

    pub(super) fn version(&mut self) -> Vec<ChangeHash> {
        self.editor().state.body().unwrap().heads().unwrap()
    }

    /// Returns the number of copies in the note's entries.
    pub(super) fn copies(&self) -> usize {
        let rows = self.replica.store().rows();
        let mut assembler = Assembler::default();
        let mut count = 0;
        for Ok((_, local, tip)) in store::changes(rows, &NOTE, Position::ZERO) {
            let entry = store::entry(rows, local, tip).unwrap().unwrap();
            let header = entry.header();
            for (_, op) in entry.plain().ops() {
                count += usize::from(assembler.push(&header.space(), header.feed(), op).is_some());
            }
        }
        count
    }
}
