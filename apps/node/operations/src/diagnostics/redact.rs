//! Hides secrets in text and JSON: those of the settings by their values, and the others by their
//! form or by the name of their field.

use aether_node_frame::settings::values::HIDDEN;
use serde_json::Value;

/// What tokens, invites and memberships start with. Their rest may have hyphens and underscores.
const TOKENS: [&str; 3] = ["aether_invite1_", "aether_membership1_", "aether_capability1_"];

/// What tickets start with. Their rest has only letters and digits.
const TICKETS: [&str; 5] = ["space-", "raft-", "group-", "app-", "serve-"];

/// The fewest letters and digits after a prefix that are taken for a ticket, and not for a name.
const MIN_TICKET: usize = 24;

/// The most letters and digits in a row that are shown. Ids and hashes are no longer.
const MAX_RUN: usize = 66;

/// The JSON fields whose text is hidden, whatever it is.
const FIELDS: [&str; 5] = ["invite", "password", "secret", "ticket", "token"];

/// A shorter secret would be found in ordinary words, and be guessed from the gaps.
const MIN_SECRET: usize = 4;

#[derive(Clone, Default)]
pub(super) struct Redactor {
    /// Longest first, since one may be a part of another.
    secrets: Vec<String>,
}

impl Redactor {
    pub(super) fn new(mut secrets: Vec<String>) -> Self {
        // Of `USER:PASSWORD` and `HEADER=VALUE`, the second part may appear alone.
        let tails = secrets.iter().filter_map(|secret| Some(secret.split_once([':', '='])?.1));
        secrets.extend(tails.map(str::to_owned).collect::<Vec<_>>());
        secrets.iter_mut().for_each(|secret| *secret = secret.trim().to_owned());
        secrets.retain(|secret| secret.len() >= MIN_SECRET);
        secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
        Self { secrets }
    }

    pub(super) fn text(&self, text: &str) -> String {
        let is_in_url = |c: char| !c.is_whitespace() && c != '"';
        let is_in_word = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '-';
        // Tickets come first, since a password such as `aether` would take their prefix away.
        let text = replace_runs(text, is_in_word, hide_ticket);
        let text = self.secrets.iter().fold(text, |text, secret| text.replace(secret, HIDDEN));
        let text = replace_runs(&text, is_in_url, hide_in_url);
        replace_runs(&text, is_in_url, hide_query)
    }

    pub(super) fn json(&self, value: &mut Value) {
        match value {
            Value::String(text) => *text = self.text(text),
            Value::Array(items) => items.iter_mut().for_each(|item| self.json(item)),
            Value::Object(fields) => {
                for (name, value) in fields {
                    match value.is_string() && FIELDS.contains(&name.as_str()) {
                        true => *value = HIDDEN.into(),
                        false => self.json(value),
                    }
                }
            }
            _ => {}
        }
    }
}

/// Replaces each run of characters that `belongs` accepts, unless `replace` returns `None`.
fn replace_runs(
    text: &str,
    belongs: fn(char) -> bool,
    replace: fn(&str) -> Option<String>,
) -> String {
    let mut replaced = String::with_capacity(text.len());
    for piece in text.split_inclusive(|c| !belongs(c)) {
        let run = piece.trim_end_matches(|c| !belongs(c));
        replaced.push_str(replace(run).as_deref().unwrap_or(run));
        replaced.push_str(&piece[run.len()..]);
    }
    replaced
}

/// Hides a URL's user, password, query and fragment.
fn hide_in_url(word: &str) -> Option<String> {
    let (scheme, rest) = word.split_once("://")?;
    let (user, place) = match rest.rsplit_once('@') {
        // What follows the `@` may be a part of the query.
        Some((before, _)) if before.contains(['?', '#']) => (HIDDEN.to_owned(), ""),
        Some((_, place)) => (format!("{HIDDEN}@"), place),
        None => (String::new(), rest),
    };
    Some(match place.find(['?', '#']) {
        Some(at) => format!("{scheme}://{user}{}{HIDDEN}", &place[..=at]),
        None => format!("{scheme}://{user}{place}"),
    })
}

/// Hides the query of a path that stands without its scheme, as a request's does.
fn hide_query(word: &str) -> Option<String> {
    let (path, query) = word.split_once('?')?;
    (path.contains('/') && !query.is_empty()).then(|| format!("{path}?{HIDDEN}"))
}

fn hide_ticket(word: &str) -> Option<String> {
    if word.len() < MIN_TICKET {
        return None;
    }
    let word = word.to_ascii_lowercase();
    let is_long =
        |rest: &str| rest.split(['_', '-']).next().is_some_and(|run| run.len() >= MIN_TICKET);
    let is_ticket = TICKETS.iter().any(|prefix| word.split(prefix).skip(1).any(is_long));
    let is_token = TOKENS.iter().any(|prefix| word.contains(prefix));
    (is_ticket || is_token || word.split(['_', '-']).any(|run| run.len() > MAX_RUN))
        .then(|| HIDDEN.to_owned())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn secrets_are_hidden_by_value_and_by_form() {
        let redactor =
            Redactor::new(vec!["ann:open sesame".to_owned(), "a".to_owned(), "aether".to_owned()]);
        let code = "k".repeat(40);
        for (text, shown) in [
            ("ann said open sesame", "ann said (hidden)"),
            (&format!("token=aether_invite1_a-b_{code}, ok"), "token=(hidden), ok"),
            (&format!("/v1/spaces/SPACE-{code}/x"), "/v1/spaces/(hidden)/x"),
            (&format!("new-{code}{code}"), "(hidden)"),
            ("at \"https://ann:p@s/s@example.org/a\" ä", "at \"https://(hidden)@example.org/a\" ä"),
            ("http://example.org/a?key=1 b", "http://example.org/a?(hidden) b"),
            ("http://example.org/?to=a@b&key=1", "http://(hidden)"),
            ("path=/reset?token=1 status=200", "path=/reset?(hidden) status=200"),
            ("/in?token=1&next=http://example.org/", "/in?(hidden)"),
        ] {
            assert_eq!(redactor.text(text), shown);
        }
        let plain = format!("group-chat-of-the-sales-team {} http://[::1]:80/", "0f".repeat(32));
        assert_eq!(redactor.text(&plain), plain);
    }

    #[test]
    fn fields_are_hidden_by_name_at_any_depth() {
        let mut value = json!([{ "site": { "ticket": "x", "token": 7, "url": "nats://t@h" } }]);
        Redactor::default().json(&mut value);
        let site = json!({ "ticket": "(hidden)", "token": 7, "url": "nats://(hidden)@h" });
        assert_eq!(value, json!([{ "site": site }]));
    }
}
