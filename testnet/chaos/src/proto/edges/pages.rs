//! The site's pages. Each says whose it is, and from which source and edition it comes.

use std::collections::BTreeMap;

use super::Change;

/// The page that all edges store.
pub(crate) const NEWS: &str = "/news.txt";
/// The number of files in a published folder, beside the news.
pub(crate) const FILES: u64 = 16;
/// The user of public pages, and of visitors that aren't logged in.
pub(crate) const NOBODY: &str = "nobody";
/// The header by which a rule tells the version of the rules.
pub(crate) const RULES_HEADER: &str = "x-rules";

/// The pages that differ by user, and the header that says so. A rule gives `*.json` a lifetime.
pub(crate) const PRIVATE: [(&str, &str); 6] = [
    ("/my/profile.json", "Cache-Control: private, no-store"),
    ("/my/cart", "Content-Language: en"),
    ("/account/orders.json", "Cache-Control: private, max-age=60"),
    ("/account/token.json", "Cache-Control: no-store"),
    ("/account/session.json", "Set-Cookie: seen=1"),
    ("/account/home", "Cache-Control: private"),
];

/// The number of each change that has taken effect.
pub(crate) type Versions = BTreeMap<Change, u32>;

pub(crate) fn file(number: u64) -> String {
    format!("/files/{}.txt", number % FILES)
}

/// Returns a page's body. A few are too large for an edge's store, and become files.
pub(crate) fn body(source: u32, edition: u32, user: &str, path: &str) -> String {
    let lines = if path.ends_with("7.txt") { 4000 } else { 3 };
    format!("{source} {edition} {user} {path}\n").repeat(lines)
}

#[derive(Clone, Debug)]
pub(crate) struct Request {
    /// The path, with a query if no cache may have seen it.
    pub(crate) target: String,
    pub(crate) user: &'static str,
}

impl Request {
    pub(crate) fn path(&self) -> &str {
        self.target.split('?').next().unwrap_or_default()
    }

    pub(crate) fn is_private(&self) -> bool {
        PRIVATE.iter().any(|(path, _)| *path == self.path())
    }

    /// Returns the versions that a response shows, or `None` if it is not for this request.
    pub(crate) fn read(&self, response: &Response) -> Option<Versions> {
        let mut numbers = response.body.split(' ').map(str::parse);
        let source = numbers.next()?.ok()?;
        let edition = numbers.next()?.ok()?;
        let user = if self.is_private() { self.user } else { NOBODY };
        let mut versions =
            Versions::from([(Change::Source, source), (Change::Rules, response.rules)]);
        versions.extend((self.target == NEWS).then_some((Change::Purge, edition)));
        (response.body == body(source, edition, user, self.path())).then_some(versions)
    }
}

/// A whole response with status 200.
#[derive(Clone, Debug)]
pub(crate) struct Response {
    /// The value of [`RULES_HEADER`], or 0.
    pub(crate) rules: u32,
    pub(crate) body: String,
}
