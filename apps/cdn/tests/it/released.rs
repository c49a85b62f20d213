//! Every public path of the first release. This module fails to compile if one disappears.

#![allow(deprecated, unused_imports, reason = "the imports are the test")]

const _: () = {
    use aether_cdn::rules::choosing::Selection;
};
const _: () = {
    use aether_cdn::rules::conditions::{
        CONDITIONS, ask, freshen, is_same, is_unchanged, unchanged,
    };
};
const _: () = {
    use aether_cdn::rules::control::{Control, MAX_AGE, SURROGATE};
};
const _: () = {
    use aether_cdn::rules::fields::{date, members, remove_hops, split};
};
const _: () = {
    use aether_cdn::rules::freshness::{Defaults, Policy, State, Times};
};
const _: () = {
    use aether_cdn::rules::ranges::{Wanted, wanted};
};
const _: () = {
    use aether_cdn::rules::status::{Forwarded, Told};
};
const _: () = {
    use aether_cdn::rules::storing::{Unfit, check};
};
const _: () = {
    use aether_cdn::{
        Attending, Body, CacheLayer, Cached, DiskError, Edge, EdgeCache, EdgeError, EdgeLayer,
        Eviction, Failure, Local, Options, Origin, Purge, Receipt, Rule, Scope, Server, Source,
        Standing, Stats, Storable, Tls, Upstream, UpstreamError, Upstreams, Warmed, serve,
    };
};
