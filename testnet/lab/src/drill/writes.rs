//! The client of a drill: it writes numbers, and remembers which were acknowledged.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeSet,
    ops::Range,
    time::Duration,
};

use anyhow::{Context as _, Result};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use reqwest::{Client, RequestBuilder, StatusCode};
use serde_json::{Value, json};

use super::subject::{MAP, Subject};

/// The pause between two writes.
const PAUSE: Duration = Duration::from_millis(200);
/// The write timeout. A write that times out may still take effect.
const WRITE_TIMEOUT: Duration = Duration::from_secs(3);
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// The writes, which are numbered and made one at a time.
#[derive(Debug)]
pub(super) struct Writes {
    subject: Subject,
    http: Client,
    /// The API URLs that writes are sent to, round-robin.
    urls: RefCell<Vec<String>>,
    /// The sequence number of the write in flight, or else of the next write.
    current: Cell<u64>,
    acknowledged: RefCell<BTreeSet<u64>>,
    /// The ranges of writes that are allowed to be lost.
    forgiven: RefCell<Vec<Range<u64>>>,
}

fn store_key(url: &str, number: u64) -> String {
    format!("{url}/v1/stores/default/keys/{number}")
}

impl Writes {
    pub(super) fn new(subject: Subject, http: Client) -> Self {
        Self {
            subject,
            http,
            urls: RefCell::default(),
            current: Cell::default(),
            acknowledged: RefCell::default(),
            forgiven: RefCell::default(),
        }
    }

    pub(super) fn set_urls(&self, urls: Vec<String>) {
        self.urls.replace(urls);
    }

    /// Writes for ever.
    pub(super) async fn run(&self) {
        loop {
            let number = self.current.get();
            if let Some(request) = self.request(number) {
                let response = request.timeout(WRITE_TIMEOUT).send().await;
                if response.is_ok_and(|response| response.status().is_success()) {
                    self.acknowledged.borrow_mut().insert(number);
                }
            }
            self.current.set(number + 1);
            tokio::time::sleep(PAUSE).await;
        }
    }

    fn request(&self, number: u64) -> Option<RequestBuilder> {
        let urls = self.urls.borrow();
        let url = urls.get((number as usize).checked_rem(urls.len())?)?;
        let text = number.to_string();
        Some(match self.subject {
            Subject::Store => self.http.put(store_key(url, number)).body(text),
            Subject::Map => {
                self.http.put(format!("{url}/v1/shardmaps/{MAP}/keys/{number}")).body(text)
            }
            Subject::Broker => {
                let task = json!({ "queue": "drill", "payload": { "text": text } });
                self.http.post(format!("{url}/v1/tasks")).json(&task)
            }
        })
    }

    /// Returns the current sequence number. All earlier writes have finished.
    pub(super) fn mark(&self) -> u64 {
        self.current.get()
    }

    /// Allows the writes from `mark` up to and including the current one to be lost.
    pub(super) fn forgive_since(&self, mark: u64) {
        self.forgiven.borrow_mut().push(mark..self.mark() + 1);
    }

    /// Whether a write that started after `mark` has been acknowledged.
    pub(super) fn has_written_after(&self, mark: u64) -> bool {
        self.acknowledged.borrow().last() > Some(&mark)
    }

    pub(super) fn acknowledged(&self) -> usize {
        self.acknowledged.borrow().len()
    }

    async fn get(&self, url: String) -> Result<Value> {
        Ok(self
            .http
            .get(url)
            .timeout(READ_TIMEOUT)
            .send()
            .await?
            .error_for_status()?
            .json()
            .await?)
    }

    /// Returns the numbers stored in the map. This requires a response from every shard.
    pub(super) async fn scan_map(&self, url: &str) -> Result<BTreeSet<u64>> {
        let mut found = BTreeSet::new();
        let mut query = String::new();
        loop {
            let page = self.get(format!("{url}/v1/shardmaps/{MAP}/keys{query}")).await?;
            for key in page["keys"].as_array().context("the response has no keys")? {
                let key = key.as_str().context("a key is not a string")?;
                found.insert(key.parse()?);
                query = format!("?after={key}");
            }
            if page["more"] != true {
                return Ok(found);
            }
        }
    }

    /// Returns the acknowledged writes that a node's linearizable reads don't find.
    pub(super) async fn find_lost(&self, url: &str) -> Result<Vec<u64>> {
        let mut due = self.acknowledged.borrow().clone();
        due.retain(|number| !self.forgiven.borrow().iter().any(|range| range.contains(number)));
        let found: BTreeSet<u64> = match self.subject {
            Subject::Map => self.scan_map(url).await?,
            Subject::Broker => {
                let list = format!("{url}/v1/queues/drill/tasks?state=ready&limit=1000000");
                let tasks = self.get(list).await?;
                let tasks = tasks.as_array().context("the response is not a list of tasks")?.iter();
                tasks.filter_map(|task| task["payload"]["text"].as_str()?.parse().ok()).collect()
            }
            Subject::Store => {
                let reads = stream::iter(&due).map(|number| self.read_key(url, *number));
                let values: Vec<_> = reads.buffer_unordered(16).try_collect().await?;
                values.into_iter().flatten().collect()
            }
        };
        Ok(due.difference(&found).copied().collect())
    }

    async fn read_key(&self, url: &str, number: u64) -> Result<Option<u64>> {
        let request = self.http.get(store_key(url, number)).timeout(READ_TIMEOUT);
        match request.send().await? {
            response if response.status() == StatusCode::NOT_FOUND => Ok(None),
            response => Ok(response.error_for_status()?.text().await?.parse().ok()),
        }
    }
}
