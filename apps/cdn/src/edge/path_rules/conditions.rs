//! The conditions of a rule, and what they ask about a request.
//!
//! Responses that get their lifetime or origin from a conditional rule are stored apart, for the
//! requests that meet the conditions.
//!
//! A host matches whatever its case and port.

use std::net::IpAddr;

use http::{Method, header, request::Parts};
use ipnet::{IpNet, Ipv4Net};
use serde::{Deserialize, Serialize};

use super::pattern::matches;
use crate::forwarding::{ClientHost, Visitor};

/// Maximum number of values in the conditions of one rule.
const MAX_VALUES: usize = 1000;

/// The requests that a [`PathRule`](super::PathRule) is limited to. A request must match one value
/// of each list that isn't empty, and no value of the lists that begin with `not_`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Conditions {
    /// Host names, in which `*` stands for any text. Case, port and a final dot don't count.
    pub hosts: Vec<String>,
    /// Host names that exempt a request.
    pub not_hosts: Vec<String>,
    /// Cookies, each as `NAME` or `NAME=VALUE`, in which `*` stands for any text.
    pub cookies: Vec<String>,
    /// Cookies that exempt a request.
    pub not_cookies: Vec<String>,
    /// Client addresses, or networks such as `10.0.0.0/8`. A client without an address is in none.
    pub clients: Vec<String>,
    /// Client addresses or networks that exempt a request.
    pub not_clients: Vec<String>,
    /// Methods, such as `POST`. `GET` includes `HEAD`.
    pub methods: Vec<String>,
}

/// Checks a value of a condition, and returns its normal form.
type Normalize = fn(&str) -> Result<String, String>;

impl Conditions {
    /// Whether there is no condition, so that every request meets them.
    pub fn is_empty(&self) -> bool {
        self.count() == 0
    }

    /// Returns the lists of values to match, and those that exempt, each with its subject.
    fn lists(&self) -> [(&'static str, &[String], &[String]); 4] {
        [
            ("host", &self.hosts, &self.not_hosts),
            ("cookie", &self.cookies, &self.not_cookies),
            ("client", &self.clients, &self.not_clients),
            ("method", &self.methods, &[]),
        ]
    }

    /// Returns the number of lists that aren't empty.
    pub(super) fn count(&self) -> usize {
        let lists = self.lists().into_iter().flat_map(|(_, wanted, exempt)| [wanted, exempt]);
        lists.filter(|list| !list.is_empty()).count()
    }

    /// Returns the conditions in words, such as `if host a.example`. Equal conditions in normal
    /// form have equal words.
    pub(super) fn words(&self) -> String {
        let mut words = Vec::new();
        for (subject, wanted, exempt) in self.lists() {
            for (word, list) in [("if", wanted), ("unless", exempt)] {
                words.extend(
                    (!list.is_empty()).then(|| format!("{word} {subject} {}", list.join(" or "))),
                );
            }
        }
        words.join(", ")
    }

    /// Checks the conditions, and returns them in one spelling and order.
    pub(super) fn normalized(&self) -> Result<Self, String> {
        let count: usize =
            self.lists().iter().map(|(_, wanted, exempt)| wanted.len() + exempt.len()).sum();
        if count > MAX_VALUES {
            return Err(format!("too many conditions: {count}, the limit is {MAX_VALUES}"));
        }
        let all = |list: &[String], normalize: Normalize| {
            let mut list =
                list.iter().map(|value| normalize(value.trim())).collect::<Result<Vec<_>, _>>()?;
            list.sort();
            list.dedup();
            Ok::<_, String>(list)
        };
        let network: Normalize = |text| Ok(parse_network(text)?.to_string());
        Ok(Self {
            hosts: all(&self.hosts, normal_host)?,
            not_hosts: all(&self.not_hosts, normal_host)?,
            cookies: all(&self.cookies, normal_cookie)?,
            not_cookies: all(&self.not_cookies, normal_cookie)?,
            clients: all(&self.clients, network)?,
            not_clients: all(&self.not_clients, network)?,
            methods: all(&self.methods, normal_method)?,
        })
    }

    /// Whether these conditions repeat or narrow all of `other`'s.
    pub(super) fn imply(&self, other: &Self) -> bool {
        let within =
            |inner: &[String], outer: &[String]| inner.iter().all(|value| outer.contains(value));
        self.lists().into_iter().zip(other.lists()).all(
            |((_, wanted, exempt), (_, wider, fewer))| {
                (wider.is_empty() || !wanted.is_empty() && within(wanted, wider))
                    && within(fewer, exempt)
            },
        )
    }
}

fn normal_host(text: &str) -> Result<String, String> {
    let name = text.trim_end_matches('.').to_ascii_lowercase();
    let is_name = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.*".contains(&byte));
    let is_address =
        name.starts_with('[') && name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
    if name.is_empty() || !(is_name || is_address) {
        return Err(format!(
            "invalid host {text:?}: expected a name such as www.example.org or *.example.org, \
             without a scheme or port, and in Punycode if it isn't ASCII"
        ));
    }
    Ok(name)
}

fn normal_cookie(text: &str) -> Result<String, String> {
    let is_plain = |byte: u8| byte.is_ascii_graphic() && !b";,".contains(&byte);
    if text.is_empty() || text.starts_with('=') || !text.bytes().all(is_plain) {
        return Err(format!(
            "invalid cookie {text:?}: expected one NAME or NAME=VALUE, such as session or \
             'wordpress_*'"
        ));
    }
    Ok(text.to_owned())
}

fn normal_method(text: &str) -> Result<String, String> {
    if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_alphabetic() || byte == b'-') {
        return Err(format!("invalid method {text:?}: expected one such as POST"));
    }
    Ok(text.to_ascii_uppercase())
}

/// Parses an address or a network. One that is IPv4 in the notation of IPv6 becomes IPv4.
fn parse_network(text: &str) -> Result<IpNet, String> {
    let network =
        text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from)).map_err(|_| {
            format!(
                "invalid client {text:?}: expected an IP address, or a network such as 10.0.0.0/8"
            )
        })?;
    Ok(match (network.addr().to_canonical(), network.prefix_len().checked_sub(96)) {
        (IpAddr::V4(address), Some(len)) => Ipv4Net::new_assert(address, len).trunc().into(),
        _ => network.trunc(),
    })
}

/// What the conditions of rules ask about a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Visit {
    /// The host that the client asks for, with or without a port.
    pub host: Option<String>,
    /// Whether the client uses HTTPS.
    pub is_secure: bool,
    /// The request's method.
    pub method: Method,
    /// The client's cookies, as in the `Cookie` header.
    pub cookies: String,
    /// The client's address.
    pub client: Option<IpAddr>,
}

impl Visit {
    pub(in crate::edge) fn of(request: &Parts) -> Self {
        let visitor = request.extensions.get::<Visitor>();
        let replaced = || request.extensions.get().map(|ClientHost(host)| host.to_string());
        let named = || Some(request.headers.get(header::HOST)?.to_str().ok()?.to_owned());
        let lines = request.headers.get_all(header::COOKIE).into_iter();
        let lines: Vec<_> = lines.map(|line| String::from_utf8_lossy(line.as_bytes())).collect();
        Self {
            host: visitor.and_then(|visitor| visitor.host.clone()).or_else(replaced).or_else(named),
            is_secure: visitor.is_some_and(|visitor| visitor.is_secure),
            method: request.method.clone(),
            cookies: lines.join(";"),
            client: visitor.and_then(Visitor::address),
        }
    }

    /// Returns the host's name in normal form, and its port unless that is the scheme's own.
    pub(super) fn name_and_port(&self) -> Option<(String, Option<u16>)> {
        let host = self.host.as_deref()?.rsplit('@').next()?;
        let colon = host.rfind(':').filter(|_| !host.ends_with(']'));
        let port = colon.and_then(|at| host[at + 1..].parse().ok());
        let name = host[..colon.unwrap_or(host.len())].trim_end_matches('.').to_ascii_lowercase();
        Some((name, port.filter(|port| *port != if self.is_secure { 443 } else { 80 })))
    }

    fn has_host(&self, pattern: &str) -> bool {
        self.name_and_port().is_some_and(|(name, _)| matches(pattern, &name))
    }

    fn has_cookie(&self, pattern: &str) -> bool {
        let (wanted_name, wanted_value) = pattern.split_once('=').unwrap_or((pattern, "*"));
        // Some servers also part cookies at commas.
        let cookies = self.cookies.split([';', ',']).filter(|cookie| !cookie.trim().is_empty());
        cookies.map(|cookie| cookie.split_once('=').unwrap_or((cookie, ""))).any(|(name, value)| {
            matches(wanted_name, name.trim())
                && matches(wanted_value, value.trim().trim_matches('"'))
        })
    }

    fn has_method(&self, method: &str) -> bool {
        self.method.as_str().eq_ignore_ascii_case(method)
            || self.method == Method::HEAD && method == "GET"
    }
}

/// Conditions that have been checked.
pub(super) struct CompiledConditions {
    pub(super) normal: Conditions,
    clients: Vec<IpNet>,
    not_clients: Vec<IpNet>,
}

impl CompiledConditions {
    pub(super) fn new(conditions: &Conditions) -> Result<Self, String> {
        let normal = conditions.normalized()?;
        let parse =
            |list: &[String]| list.iter().map(|text| parse_network(text)).collect::<Result<_, _>>();
        Ok(Self {
            clients: parse(&normal.clients)?,
            not_clients: parse(&normal.not_clients)?,
            normal,
        })
    }

    /// Returns the subject of the first condition that a request doesn't meet.
    pub(super) fn unmet(&self, visit: &Visit) -> Option<&'static str> {
        fn holds<T>(wanted: &[T], exempt: &[T], has: impl Fn(&T) -> bool) -> bool {
            (wanted.is_empty() || wanted.iter().any(&has)) && !exempt.iter().any(&has)
        }
        let Conditions { hosts, not_hosts, cookies, not_cookies, methods, .. } = &self.normal;
        let client = visit.client.map(|client| client.to_canonical());
        let is_in = |network: &IpNet| client.is_some_and(|client| network.contains(&client));
        let results = [
            ("host", holds(hosts, not_hosts, |host| visit.has_host(host))),
            ("cookies", holds(cookies, not_cookies, |cookie| visit.has_cookie(cookie))),
            ("client address", holds(&self.clients, &self.not_clients, is_in)),
            ("method", holds(methods, &[], |method| visit.has_method(method))),
        ];
        results.into_iter().find(|(_, holds)| !holds).map(|(subject, _)| subject)
    }

    /// Returns a request that has what the conditions ask for, if that can be had.
    pub(super) fn example(&self) -> Visit {
        let Conditions { hosts, cookies, methods, .. } = &self.normal;
        Visit {
            host: hosts.first().map(|host| host.replace('*', "a")),
            is_secure: false,
            method: methods.first().and_then(|method| method.parse().ok()).unwrap_or_default(),
            cookies: cookies.first().cloned().unwrap_or_default(),
            client: self.clients.first().map(IpNet::addr),
        }
    }
}
