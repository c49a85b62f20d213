//! Translation between the public address that clients use and the origin server's own address.

use std::net::IpAddr;

use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, Uri, header};

use super::Upgrade;
use crate::forwarding::{self, OriginHost, Visitor};

/// Suffixes of private host names, which no public hosting provider routes by.
const PRIVATE_SUFFIXES: [&str; 6] =
    [".localhost", ".local", ".internal", ".lan", ".home.arpa", ".svc"];

/// A scheme and a host with its port.
struct Base {
    scheme: String,
    host: String,
}

impl Base {
    /// Returns the path and query of a URL with this host and any scheme.
    fn strip<'a>(&self, url: &'a str) -> Option<&'a str> {
        let (scheme, rest) = url.split_once("//")?;
        let (host, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
        let is_web = ["", "http:", "https:"].iter().any(|it| it.eq_ignore_ascii_case(scheme));
        (is_web && shortest(host).eq_ignore_ascii_case(shortest(&self.host))).then_some(path)
    }

    fn join(&self, path: &str) -> Option<HeaderValue> {
        format!("{}://{}{path}", self.scheme, self.host).parse().ok()
    }

    /// Whether browsers send a cookie of this domain to the host (RFC 6265, section 5.1.3).
    fn is_in(&self, domain: &str) -> bool {
        let name = self.host.rsplit_once(':').map_or(&self.host[..], |(name, _)| name);
        let domain = domain.trim().trim_start_matches('.').to_ascii_lowercase();
        name.strip_suffix(&domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
    }
}

/// Splits a host into its name, and its port with the colon.
fn split_port(host: &str) -> (&str, &str) {
    host.split_at(host.rfind(':').filter(|_| !host.ends_with(']')).unwrap_or(host.len()))
}

/// Strips a default port.
fn shortest(host: &str) -> &str {
    host.strip_suffix(":80").or_else(|| host.strip_suffix(":443")).unwrap_or(host)
}

fn is_public_name(host: &str) -> bool {
    let is_private = PRIVATE_SUFFIXES.iter().any(|suffix| host.ends_with(suffix));
    host.contains('.') && !host.starts_with('[') && host.parse::<IpAddr>().is_err() && !is_private
}

/// The public address and the origin server's address for one request.
pub(super) struct Translation {
    public: Base,
    own: Base,
    uses_own_host: bool,
    /// The request's path, if its method is safe. A rewritten redirect must not point back to this
    /// path.
    path: Option<String>,
}

impl Translation {
    /// Returns `None` unless the client's host is forwarded to the server.
    pub(super) fn new<B>(request: &Request<B>, server: &Uri) -> Option<Self> {
        let visitor: &Visitor = request.extensions().get()?;
        let public = Base { scheme: visitor.scheme().to_owned(), host: visitor.host.clone()? };
        let host = server.authority()?.as_str().to_ascii_lowercase();
        let own = Base { scheme: server.scheme_str()?.to_owned(), host };
        let uses_own_host = match visitor.origin_host {
            OriginHost::Auto => is_public_name(server.host()?),
            OriginHost::Client => false,
            OriginHost::Origin => true,
        };
        let path = request.uri().path_and_query().filter(|_| request.method().is_safe());
        Some(Self { public, own, uses_own_host, path: path.map(ToString::to_string) })
    }

    /// Returns the `Host` to send to the server.
    pub(super) fn host(&self) -> &str {
        if self.uses_own_host { &self.own.host } else { &self.public.host }
    }

    /// Rewrites the headers that servers compare with their `Host` in CSRF checks.
    pub(super) fn inbound<B>(&self, request: &mut Request<B>) {
        let is_checked = self.path.is_none() || request.extensions().get::<Upgrade>().is_some();
        if !(self.uses_own_host && is_checked) {
            return;
        }
        let fields = request.headers_mut();
        let mut is_changed = false;
        for name in [header::ORIGIN, header::REFERER, HeaderName::from_static("destination")] {
            let url = fields.get(&name).and_then(|url| url.to_str().ok());
            // A page loaded without TLS must not be mistaken for a page of the HTTPS site.
            let url = url.filter(|url| self.public.scheme == "http" || url.starts_with("https:"));
            if let Some(own) = url.and_then(|url| self.own.join(self.public.strip(url)?)) {
                fields.insert(name, own);
                is_changed = true;
            }
        }
        if is_changed {
            // Some servers check against these headers instead of `Host`, and they don't match the
            // rewritten values.
            for name in [header::FORWARDED, forwarding::HOST, forwarding::PROTO] {
                fields.remove(name);
            }
        }
    }

    /// Translates redirects and the domains of cookies.
    pub(super) fn outbound<B>(&self, response: &mut Response<B>) {
        let is_bare = response.status().is_redirection()
            && !response.headers().contains_key(header::SET_COOKIE);
        let fields = response.headers_mut();
        for name in [header::LOCATION, header::CONTENT_LOCATION] {
            let url = fields.get(&name).and_then(|url| url.to_str().ok());
            // A server that ignores `X-Forwarded-Proto` would redirect clients to plain HTTP.
            let insecure = |url| self.public.strip(url).filter(|_| self.public.scheme == "https");
            let inner = |url| self.own.strip(url).or_else(|| self.public_at_own_port().strip(url));
            let path = url.and_then(|url| inner(url).or_else(|| insecure(url)));
            // Don't rewrite a redirect to the requested path at another address: that would cause a
            // redirect loop.
            let path = path.filter(|path| !is_bare || self.path.as_deref() != Some(path));
            if let Some(public) = path.and_then(|path| self.public.join(path)) {
                fields.insert(name, public);
            }
        }
        self.translate_cookies(fields);
    }

    /// Returns the public host name with the server's port, which nginx uses in its redirects.
    fn public_at_own_port(&self) -> Base {
        let (name, _) = split_port(&self.public.host);
        let (_, port) = split_port(&self.own.host);
        let host = if port.is_empty() { self.own.host.clone() } else { format!("{name}{port}") };
        Base { scheme: self.own.scheme.clone(), host }
    }

    /// Removes a cookie's `Domain` attribute if it would make browsers reject the cookie.
    fn translate_cookies(&self, fields: &mut HeaderMap) {
        let header::Entry::Occupied(mut cookies) = fields.entry(header::SET_COOKIE) else { return };
        let is_foreign = |attribute: &str| {
            attribute.split_once('=').is_some_and(|(name, domain)| {
                name.trim().eq_ignore_ascii_case("domain")
                    && self.own.is_in(domain)
                    && !self.public.is_in(domain)
            })
        };
        for cookie in cookies.iter_mut() {
            let Ok(text) = cookie.to_str() else { continue };
            let kept = text.split(';').enumerate().filter(|(at, it)| *at == 0 || !is_foreign(it));
            if let Ok(kept) = kept.map(|(_, it)| it).collect::<Vec<_>>().join(";").parse() {
                *cookie = kept;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::fields_of;

    fn of(method: &str, server: &str) -> (Translation, Request<()>) {
        let host = Some("www.example.org".to_owned());
        let visitor = Visitor { is_secure: true, host, ..Visitor::default() };
        let request = Request::builder().method(method).uri("/a").extension(visitor);
        let request = request.body(()).unwrap();
        (Translation::new(&request, &server.parse().unwrap()).unwrap(), request)
    }

    #[test]
    fn only_a_server_with_a_public_name_sees_its_own() {
        for server in ["127.0.0.1:80", "[::1]:3000", "localhost", "app", "host.docker.internal"] {
            assert_eq!(of("GET", &format!("http://{server}")).0.host(), "www.example.org");
        }
        assert_eq!(of("GET", "https://app.example.net").0.host(), "app.example.net");
    }

    #[test]
    fn redirects_and_cookies_fit_the_public_address() {
        let translated = |method, name, value| {
            let response = Response::builder().status(302).header(name, value);
            let mut response = response.body(()).unwrap();
            of(method, "https://app.example.net").0.outbound(&mut response);
            response.headers()[name].to_str().unwrap().to_owned()
        };
        for own in ["https://APP.example.net:443/b?c", "http://www.example.org/b?c"] {
            assert_eq!(translated("GET", "location", own), "https://www.example.org/b?c");
        }
        let circle = "https://app.example.net/a";
        for other in [circle, "https://app.example.net.evil/b", "/b?to=//app.example.net/"] {
            assert_eq!(translated("GET", "location", other), other);
        }
        assert_eq!(translated("POST", "location", circle), "https://www.example.org/a");
        let cookie = |text| translated("GET", "set-cookie", text);
        assert_eq!(cookie("domain=example.net; Domain=.example.net; a"), "domain=example.net; a");
        assert_eq!(cookie("a=b; domain=example.org"), "a=b; domain=example.org");
    }

    #[test]
    fn a_redirect_loses_the_port_of_the_server() {
        for (given, passed) in [
            ("http://www.example.org:8000/docs/", "https://www.example.org/docs/"),
            ("http://www.example.org:9000/docs/", "http://www.example.org:9000/docs/"),
        ] {
            let response = Response::builder().status(301).header("location", given);
            let mut response = response.body(()).unwrap();
            of("GET", "http://127.0.0.1:8000").0.outbound(&mut response);
            assert_eq!(response.headers()["location"], passed);
        }
    }

    #[test]
    fn only_the_site_s_own_forms_pass_for_the_server_s() {
        for (origin, seen) in [
            ("https://www.example.org", "https://app.example.net"),
            ("http://www.example.org", "http://www.example.org"),
            ("https://evil.example", "https://evil.example"),
        ] {
            let (translation, mut request) = of("POST", "https://app.example.net");
            *request.headers_mut() = fields_of(&[("origin", origin), ("x-forwarded-host", "a")]);
            translation.inbound(&mut request);
            assert_eq!(request.headers()["origin"], seen);
            assert_eq!(request.headers().contains_key("x-forwarded-host"), origin == seen);
        }
    }
}
