//! Every public path of the first release. This module fails to compile if one disappears.

#![allow(deprecated, unused_imports, reason = "the imports are the test")]

const _: () = {
    use aether_lab::flood::{Count, Flood, Tally, Target, Turn};
};
const _: () = {
    use aether_lab::leash::{COMMAND, command, run};
};
const _: () = {
    use aether_lab::liar::Liar;
};
const _: () = {
    use aether_lab::memory::{forget_peak, peak, resident};
};
const _: () = {
    use aether_lab::{
        Accused, Agreed, Answer, Api, CallError, Cluster, Document, Events, Group, GroupStatus,
        Lab, LedgerAccount, MapPage, Mesh, Node, Options, Outcome, Peer, Purged, Report, Row, Site,
        SpaceState, SseEvent, SseParser, Stage, Status, Submitted, TOPIC, Traffic, Workers,
        percentile, tour,
    };
};
