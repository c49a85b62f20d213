//! What the targets in `fuzz/` call. It is compiled only by `testnet/fuzz.sh`.

use std::{
    net::Ipv4Addr,
    time::{Duration, UNIX_EPOCH},
};

use futures::FutureExt as _;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, StatusCode, header};
use ipnet::IpNet;

use crate::{
    body::Body,
    forwarding::{Forwarding, OriginHost, sanitize},
    purge,
    rules::{
        conditions,
        control::Control,
        fields,
        freshness::{self, Defaults, Policy, Times},
        ranges,
        storing::{self, Audience},
        vary::{self, Selection},
    },
    server::proxy_protocol,
    spans, wire,
};
pub use crate::{
    dns::fuzz::dns,
    edge::fuzz::{edge, path},
};

/// Reads the header of the PROXY protocol, in both versions.
pub fn proxy(mut data: &[u8]) {
    let _ = proxy_protocol::read(&mut data).now_or_never().expect("memory is always ready");
}

/// Applies the rules to the headers of a request and, after an empty line, of its response.
pub fn headers(data: &[u8]) {
    let mut lines = data.split(|byte| *byte == b'\n');
    let [request, mut response] = [(); 2].map(|()| {
        let block = lines.by_ref().take_while(|line| !line.is_empty());
        block.filter_map(field).take(100).collect::<HeaderMap>()
    });
    assert_eq!(wire::decode_fields(wire::encode_fields(&response)).ok().as_ref(), Some(&response));
    store(&request, &response);
    forward(&request, &response);
    for len in [0, 1, 1000, u64::MAX] {
        let mut fields = response.clone();
        let (status, part) = ranges::select(&request, &mut fields, len);
        assert!(part.start <= part.end && part.end <= len);
        if status == StatusCode::PARTIAL_CONTENT {
            assert_eq!(ranges::content_range(&fields), Some((part, len)));
        }
    }
    ranges::content_range(&response);
    conditions::is_unchanged(&request, &response);
    conditions::ask(&mut request.clone(), &response);
    crate::cache::fuzz::unmark_tags(&mut request.clone());
    vary::preferences(&request, &header::ACCEPT_ENCODING);
    vary::vary_on_encoding(&mut response);
    conditions::freshen(&mut response, &request);
    fields::remove_hops(&mut response);
}

fn field(line: &[u8]) -> Option<(HeaderName, HeaderValue)> {
    let mut parts = line.splitn(2, |byte| *byte == b':');
    Some((parts.next()?.try_into().ok()?, parts.next()?.trim_ascii().try_into().ok()?))
}

fn store(request: &HeaderMap, response: &HeaderMap) {
    let now = UNIX_EPOCH + Duration::from_secs(1_800_000_000);
    let control = Control::effective(response);
    let times = Times { asked: now, came: now };
    let policy = Policy::new(StatusCode::OK, response, &control, times, Defaults::default());
    policy.state(now);
    policy.left(now);
    policy.stands_in(now);
    freshness::is_reload(request, response, policy.age(now));
    let _ = storing::check((&Method::GET, request), (StatusCode::OK, response), &control, &policy);
    Audience::asking(request);
    Audience::of(response, &control, &policy);
    purge::tags(response);
    if let Some(selection) = Selection::new(request, response) {
        assert!(selection.fits(request, response), "a response fits the request that it answers");
    }
}

fn forward(fields: &HeaderMap, response: &HeaderMap) {
    drop(spans::from_edge(fields));
    let mut request = Request::new(Body::empty());
    *request.method_mut() = Method::POST;
    request.headers_mut().clone_from(fields);
    let proxy = Ipv4Addr::LOCALHOST.into();
    let proxies = vec![IpNet::new_assert(proxy, 8)];
    let forwarding = Forwarding { proxies, origin_host: Some(OriginHost::Origin) };
    let visitor = forwarding.identify(&mut request, proxy, false);
    let mut request = sanitize(request, HeaderValue::from_static("shop.example"));
    visitor.describe(request.headers_mut());
    assert_eq!(forwarding.identify(&mut request, proxy, false).address(), visitor.address());
    request.extensions_mut().insert(visitor);
    crate::origin::fuzz::translate(request, response);
}
