//! What the steps have done to the edges, and what follows from that alone.

use super::{Change, Setting, Source, Step};

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Edge {
    /// Whether its process has ended, or has been told to.
    pub(crate) is_down: bool,
    pub(crate) is_frozen: bool,
    pub(crate) is_drained: bool,
    pub(crate) is_cut: bool,
    pub(crate) is_full: bool,
    pub(crate) lacks_origin: bool,
    /// Whether its present process was there when the site was last calm.
    is_proven: bool,
    /// Whether its disk has the latest settings.
    is_informed: bool,
    /// Whether it could take a copy of a folder that was published in this round.
    is_witness: bool,
}

impl Edge {
    pub(crate) const fn is_up(self) -> bool {
        !self.is_down && !self.is_frozen
    }

    /// Returns why visitors mustn't be sent to the edge, whatever it answers.
    pub(crate) fn hindrance(self) -> Option<&'static str> {
        let reasons = [
            (self.is_down, "is down"),
            (self.is_frozen, "is frozen"),
            (self.is_drained, "drains"),
            (self.lacks_origin, "lacks the origin"),
        ];
        reasons.into_iter().find_map(|(holds, reason)| holds.then_some(reason))
    }

    fn is_intact(self) -> bool {
        self.is_proven && self.hindrance().is_none()
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Facts {
    edges: Vec<Edge>,
    is_folder: bool,
    renews: bool,
    is_origin_lost: bool,
    has_wiped: bool,
    pub(crate) is_authority_away: bool,
}

impl Facts {
    pub(crate) fn new(setting: &Setting) -> Self {
        Self {
            edges: Vec::new(),
            is_folder: setting.source == Source::Folder,
            renews: setting.renews,
            is_origin_lost: false,
            has_wiped: false,
            is_authority_away: false,
        }
    }

    /// Returns how many edges have joined.
    pub(crate) const fn edges(&self) -> usize {
        self.edges.len()
    }

    pub(crate) fn edge(&self, edge: usize) -> Edge {
        self.edges[edge]
    }

    /// Whether a step can be taken, and leaves a copy of the settings if there are several edges.
    pub(crate) fn allows(&self, step: Step) -> bool {
        let runs = |edge: usize| self.edges[edge].is_up();
        let has_room = |edge: usize| !self.edges[edge].is_full;
        let works = |edge: usize| runs(edge) && self.edges[edge].is_proven;
        match step {
            Step::Join(_) => !self.are_settings_lost(),
            Step::Kill(edge) | Step::Stop(edge) | Step::Freeze(edge) => runs(edge),
            Step::Restart(edge) => runs(edge) && has_room(edge),
            Step::Drain(edge) | Step::FillDisk(edge) => works(edge),
            Step::Cut(_) => self.edges() > 1 && !self.edges.iter().any(|edge| edge.is_cut),
            Step::Wipe(edge) | Step::LoseDisk(edge) => {
                let mut others = (0..self.edges()).filter(|other| *other != edge);
                let has_copy = others.any(|other| self.edges[other].is_informed);
                runs(edge) && has_room(edge) && !self.has_wiped && (has_copy || self.edges() == 1)
            }
            Step::LoseOrigin(..) => !self.edges.iter().any(|edge| edge.lacks_origin),
            Step::LoseAuthority => !self.is_authority_away,
            Step::Change(_, edge) => works(edge) && has_room(edge) && self.edges[edge].is_informed,
        }
    }

    pub(crate) fn apply(&mut self, step: Step) {
        match step {
            Step::Join(_) => {
                self.edges.push(Edge { lacks_origin: self.is_origin_lost, ..Edge::default() });
            }
            Step::Kill(edge) | Step::Stop(edge) => {
                self.end_process(edge);
                self.edges[edge].is_down = true;
            }
            Step::Restart(edge) => self.end_process(edge),
            Step::Freeze(edge) => self.edges[edge].is_frozen = true,
            Step::Drain(edge) => self.edges[edge].is_drained = true,
            Step::Cut(edge) => self.edges[edge].is_cut = true,
            Step::Wipe(edge) | Step::LoseDisk(edge) => {
                self.end_process(edge);
                self.edges[edge].is_informed = false;
                self.has_wiped = true;
            }
            Step::FillDisk(edge) => self.edges[edge].is_full = true,
            Step::LoseOrigin(Some(edge), _) => self.edges[edge].lacks_origin = true,
            Step::LoseOrigin(None, _) => {
                self.is_origin_lost = true;
                self.edges.iter_mut().for_each(|edge| edge.lacks_origin = true);
            }
            Step::LoseAuthority => self.is_authority_away = true,
            Step::Change(change, at) => self.change(change, at),
        }
    }

    fn end_process(&mut self, edge: usize) {
        self.edges[edge].is_proven = false;
        self.edges[edge].is_drained = false;
    }

    fn change(&mut self, change: Change, at: usize) {
        for index in 0..self.edges() {
            let is_reached = self.reaches(at, index);
            let edge = &mut self.edges[index];
            let takes_it = index == at || is_reached && edge.is_proven && !edge.is_full;
            edge.is_informed = index == at || edge.is_informed && takes_it;
            if self.is_folder && change == Change::Source {
                edge.is_witness = takes_it;
            }
        }
    }

    /// Ends all faults.
    pub(crate) fn heal(&mut self) {
        for edge in &mut self.edges {
            let Edge { is_proven, is_informed, is_witness, .. } = *edge;
            *edge = Edge { is_proven, is_informed, is_witness, ..Edge::default() };
        }
        self.is_origin_lost = false;
        self.is_authority_away = false;
    }

    /// Notes that every edge has been seen to serve with the latest settings, and is ready.
    pub(crate) fn settle(&mut self) {
        self.edges.fill(Edge { is_proven: true, is_informed: true, ..Edge::default() });
        self.has_wiped = false;
    }

    pub(crate) fn are_settings_lost(&self) -> bool {
        self.has_wiped && !self.edges.iter().any(|edge| edge.is_informed)
    }

    /// Whether two edges can talk. While a cut lasts, no new connection is made on either side.
    pub(crate) fn reaches(&self, one: usize, other: usize) -> bool {
        let can_dial = one == other || !self.edges.iter().any(|edge| edge.is_cut);
        let [one, other] = [one, other].map(|edge| self.edges[edge]);
        let are_linked = one.is_proven && other.is_proven && one.is_cut == other.is_cut;
        one.is_up() && other.is_up() && (can_dial || are_linked)
    }

    /// Whether an edge can get the latest settings, and store them.
    pub(crate) fn follows(&self, edge: usize) -> bool {
        let tells = |other: usize| self.edges[other].is_informed && self.reaches(edge, other);
        !self.edges[edge].is_full && (0..self.edges()).any(tells)
    }

    /// Whether an edge has no excuse for failing a visitor. A short certificate may have expired.
    pub(crate) fn must_serve(&self, edge: usize) -> bool {
        let is_republished = self.edges.iter().any(|edge| edge.is_witness);
        self.edges[edge].is_intact() && !is_republished && !self.renews
    }

    /// Whether no edge but the publisher is sure to be able to take a copy of a new folder.
    pub(crate) fn is_publisher_alone(&self) -> bool {
        self.edges.iter().filter(|edge| edge.is_witness).count() == 1
    }

    /// Whether some edge must serve a folder that was just published: it outlives any one edge.
    pub(crate) fn must_serve_new_folder(&self) -> bool {
        let witnesses = self.edges.iter().filter(|edge| edge.is_witness);
        let (left, lost): (Vec<&Edge>, Vec<&Edge>) =
            witnesses.partition(|edge| edge.is_intact() && !edge.is_cut && !edge.is_full);
        !left.is_empty() && lost.len() <= 1 && !self.renews
    }
}
