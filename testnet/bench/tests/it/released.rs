//! Every public path of the first release. This module fails to compile if one disappears.

#![allow(deprecated, unused_imports, reason = "the imports are the test")]

const _: () = {
    use aether_bench::process::{
        Asked, Memory, cpu_time, cpu_time_of, fresh, fresh_within, memory, output, peer,
    };
};
const _: () = {
    use aether_bench::report::{Bound, GOALS, Goal, Report, Row, median};
};
const _: () = {
    use aether_bench::subjects::{Payloads, Subject, Tracker, Transport};
};
const _: () = {
    use aether_bench::works::blob::trial::{Subject, Trial, run};
};
const _: () = {
    use aether_bench::works::blob::measure;
};
const _: () = {
    use aether_bench::works::cdn::trial::{Sample, Subject, Trial, run};
};
const _: () = {
    use aether_bench::works::cdn::measure;
};
const _: () = {
    use aether_bench::works::consensus::member::{Host, run};
};
const _: () = {
    use aether_bench::works::consensus::trial::{Sample, Subject, Trial, run};
};
const _: () = {
    use aether_bench::works::consensus::measure;
};
const _: () = {
    use aether_bench::works::crdt::trial::{Sample, Subject, Trial, run};
};
const _: () = {
    use aether_bench::works::crdt::measure;
};
const _: () = {
    use aether_bench::works::documents::trial::{Sample, Subject, Trial, run};
};
const _: () = {
    use aether_bench::works::documents::measure;
};
const _: () = {
    use aether_bench::works::gossip::trial::{Load, Sample, Trial, run};
};
const _: () = {
    use aether_bench::works::gossip::{NODES, SIZES, WINDOWS, measure};
};
const _: () = {
    use aether_bench::works::ledger::trial::{Sample, Trial, run};
};
const _: () = {
    use aether_bench::works::ledger::measure;
};
const _: () = {
    use aether_bench::works::service::trial::{Sample, Subject, Trial, run};
};
const _: () = {
    use aether_bench::works::service::{LOADS, measure};
};
const _: () = {
    use aether_bench::works::transfer::Sample;
};
const _: () = {
    use aether_bench::works::Effort;
};
const _: () = {
    use aether_bench::{Name, Options, run};
};
