//! Fuzzing of the messages between edges, and of the rules for paths.

use std::{sync::Arc, time::UNIX_EPOCH};

use http::{HeaderMap, Response};
use serde::{Serialize, de::DeserializeOwned};

use super::{
    PartnerTicket, PathRule, Place, Visit,
    claims::{Claim, Holder},
    path_rules::{CompiledRule, RuleSet, leaves_its_folder},
    peers::Report,
    service::directory::Heartbeat,
    sharing::{self, OFFER},
    state::Record,
};
use crate::{
    body::Body,
    cache::{Explanation, Lookup},
    purge::normal_address,
};

fn round_trip<T: Serialize + DeserializeOwned>(data: &[u8]) -> Option<T> {
    let encode = |value: &T| {
        let mut bytes = Vec::new();
        ciborium::into_writer(value, &mut bytes).expect("a decoded value can be encoded");
        bytes
    };
    let value = ciborium::from_reader(data).ok()?;
    let bytes = encode(&value);
    assert_eq!(encode(&ciborium::from_reader(&bytes[..]).expect("it can be decoded again")), bytes);
    Some(value)
}

/// Decodes the calls and offers between edges, a site's records, and a partner's ticket.
pub fn edge(data: &[u8]) {
    round_trip::<Report>(data);
    round_trip::<Heartbeat>(data);
    round_trip::<Claim>(data);
    round_trip::<Vec<Holder>>(data);
    round_trip::<Explanation>(data);
    round_trip::<(u64, Lookup)>(data);
    round_trip::<Vec<(String, Record)>>(data);
    if let Some(ticket) = round_trip::<PartnerTicket>(data)
        && let Ok(parsed) = ticket.to_string().parse::<PartnerTicket>()
    {
        assert_eq!(parsed, ticket);
    }
    let text = String::from_utf8_lossy(data);
    let _ = text.parse::<PartnerTicket>();
    let _ = text.parse::<Place>();
    if let Ok(response) = Response::builder().header(OFFER, data).body(Body::empty())
        && let Ok(offer) = sharing::decode(response, UNIX_EPOCH)
    {
        let sent = sharing::encode(offer);
        let kind = sent.headers()[OFFER].clone();
        let received = sharing::decode(sent, UNIX_EPOCH).expect("an offer can be decoded");
        assert_eq!(sharing::encode(received).headers()[OFFER], kind);
    }
}

/// Normalizes the address on the first line, and applies the rule that the other lines describe.
pub fn path(data: &[u8]) {
    let Ok(text) = str::from_utf8(data) else { return };
    let mut lines = text.lines().map(str::to_owned);
    let address = normal_address(&lines.next().unwrap_or_default());
    leaves_its_folder(&address);
    let mut rule = PathRule::new(&lines.next().unwrap_or_default());
    rule.redirect = lines.next().filter(|line| !line.is_empty());
    rule.control = lines.next();
    rule.ignored_parameters.extend(lines.next());
    rule.set_headers.extend(lines.next().zip(lines.next()));
    rule.removed_headers.extend(lines.next());
    rule.rate = lines.next().filter(|line| !line.is_empty());
    rule.fallback = lines.next().filter(|line| !line.is_empty());
    rule.conditions.hosts.extend(lines.next());
    rule.conditions.not_cookies.extend(lines.next());
    rule.conditions.not_clients.extend(lines);
    let _ = rule.check_spelling();
    let Ok(rule) = CompiledRule::new(rule) else { return };
    let _ = rule.check_effect();
    let rule = Arc::new(rule);
    let rules = RuleSet::new(vec![Arc::clone(&rule)]);
    rules.loop_through(&rule, &[]);
    let visit = Visit { host: Some(address.clone()), cookies: address.clone(), ..Visit::default() };
    rules.verdicts(&address, &visit, &[]);
    rules.redirect(&address, &visit, &[]);
    let met = rules.met_by(&visit);
    rules.given(Some(&met)).placement(&address);
    rules.given(Some(&met)).change_headers(
        &address,
        http::StatusCode::NOT_FOUND,
        &mut HeaderMap::new(),
    );
}
