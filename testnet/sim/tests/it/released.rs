//! Every public path of the first release. This module fails to compile if one disappears.

#![allow(deprecated, unused_imports, reason = "the imports are the test")]

const _: () = {
    use aether_sim::{
        At, Boot, Change, Clock, Disk, Draw, Effects, Fault, InputOf, Limits, Link, Mixed, NodeId,
        Outcome, OutputOf, Run, Runner, Scenario, Schedule, Sometimes, Subject, Summary, Timeline,
        World,
    };
};
