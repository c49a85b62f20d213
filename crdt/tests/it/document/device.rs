//! A device that edits a typed document, without a network.

use aether_core::Time;
use aether_crdt::{
    document::{Content, Hydrate, ObjId, Reconcile, Template},
    proto::{
        document::{
            ActorId,
            body::Settings,
            state::{Config, Document, Output},
            template,
            weight::DEFAULT_LIMIT,
        },
        time::Wall,
    },
};

pub(super) struct Device {
    pub(super) state: Document,
    pub(super) template: Template,
    pub(super) written: Vec<(ActorId, Vec<u8>)>,
}

impl Device {
    pub(super) fn new(number: u8, template: Template) -> Self {
        let actor = ActorId([number; 16]);
        let settings = Settings { actor, unit: Default::default(), limit: DEFAULT_LIMIT };
        let mut state = Document::new(Config::new(settings));
        if let Some((_, change)) = template.change() {
            state.receive(Time::ZERO, change, &template::ACTOR, |_| true).unwrap();
        }
        state.settle();
        Self { state, template, written: Vec::new() }
    }

    pub(super) fn peer(&self, number: u8, template: Template) -> Self {
        let mut peer = Self::new(number, template);
        peer.pull(self);
        peer
    }

    pub(super) fn update<T: Hydrate + Reconcile>(&mut self, modify: impl FnOnce(&mut T)) {
        let modify = |value: &mut T| {
            modify(value);
            Ok(())
        };
        self.state.update(Time::ZERO, Wall::default(), &self.template, modify).unwrap().unwrap();
        self.settle();
    }

    pub(super) fn migrate(&mut self) {
        self.state.migrate(Time::ZERO, Wall::default(), &self.template).unwrap().unwrap();
        self.settle();
    }

    pub(super) fn settle(&mut self) {
        self.state.settle();
        while let Some(output) = self.state.poll_output() {
            match output {
                Output::Append(actor, change) => self.written.push((actor, change.bytes)),
                Output::Patches(..) => {}
                other => panic!("{other:?}"),
            }
        }
    }

    pub(super) fn receive(&mut self, changes: &[(ActorId, Vec<u8>)]) {
        for (actor, change) in changes {
            self.state.receive(Time::ZERO, change, actor, |_| true).unwrap();
        }
    }

    pub(super) fn pull(&mut self, other: &Self) {
        self.receive(&other.written);
        self.settle();
    }

    pub(super) fn read<T: Hydrate>(&self) -> T {
        self.state.view().unwrap().hydrate_with(&self.template).unwrap()
    }

    pub(super) fn content(&self) -> Content {
        self.state.view().unwrap().content(ObjId::Root).unwrap()
    }
}
