//! The made-up log of a web server that each node shares, to try jobs on.

const LINES: usize = 1000;
const PAGES: [&str; 7] = ["/", "/shop", "/", "/cart", "/shop", "/", "/about"];

/// Returns a node's log, in the Common Log Format.
pub(super) fn sample(node: u8) -> String {
    let line = |number: usize| {
        let client = 1 + number * usize::from(node) % 251;
        let time = format!("01/Dec/2026:{:02}:{:02}:{node:02} +0000", number / 60, number % 60);
        let page = PAGES[number % PAGES.len()];
        let (page, status, bytes) = match number {
            500 => ("/pay", 500, 170),
            _ if number % 50 == 7 => ("/favicon.ico", 404, 150),
            _ if number % 10 == 3 => (page, 304, 0),
            _ => (page, 200, 1000 * page.len() + number),
        };
        format!("192.0.2.{client} - - [{time}] \"GET {page} HTTP/1.1\" {status} {bytes}\n")
    };
    (0..LINES).map(line).collect()
}
