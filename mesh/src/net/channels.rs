//! Non-blocking delivery of events to other drivers.

use std::collections::VecDeque;

use tokio::sync::mpsc;

use crate::{
    access::{AccessEvent, Admission},
    blobs::BlobsEvent,
    membership::RosterEvent,
    pubsub::TopicsEvent,
    services::ServicesEvent,
};

/// A channel sender with a backlog, so that the network driver never waits.
#[derive(Debug)]
pub(super) struct BacklogSender<T> {
    queue: mpsc::Sender<T>,
    /// Events that must not be dropped when the queue is full: one per state change of a connected
    /// peer.
    backlog: VecDeque<T>,
}

impl<T> BacklogSender<T> {
    pub(super) const fn new(queue: mpsc::Sender<T>) -> Self {
        Self { queue, backlog: VecDeque::new() }
    }

    /// Returns the underlying sender, for detecting that the receiver is gone.
    pub(super) fn queue(&self) -> mpsc::Sender<T> {
        self.queue.clone()
    }

    /// Sends an event in order, using the backlog if the queue is full.
    pub(super) fn send(&mut self, event: T) {
        self.backlog.push_back(event);
        while let Some(event) = self.backlog.pop_front() {
            if let Err(mpsc::error::TrySendError::Full(event)) = self.queue.try_send(event) {
                self.backlog.push_front(event);
                return;
            }
        }
    }

    /// Sends an event, or drops it and returns false if it can't be queued.
    pub(super) fn try_send(&self, event: T) -> bool {
        self.queue.try_send(event).is_ok()
    }

    pub(super) fn has_backlog(&self) -> bool {
        !self.backlog.is_empty()
    }

    /// Waits for capacity and sends one event from the backlog. Cancel safe.
    pub(super) async fn flush(&mut self) {
        match self.queue.reserve().await {
            Ok(permit) => {
                if let Some(event) = self.backlog.pop_front() {
                    permit.send(event);
                }
            }
            Err(_) => self.backlog.clear(),
        }
    }
}

/// The sending halves of the other drivers' event channels.
#[derive(Debug)]
pub(crate) struct EventSenders {
    pub(crate) topics: mpsc::Sender<TopicsEvent>,
    pub(crate) roster: mpsc::Sender<RosterEvent>,
    pub(crate) services: mpsc::Sender<ServicesEvent>,
    pub(crate) blobs: mpsc::Sender<BlobsEvent>,
}

/// The receiving halves of the other drivers' event channels.
#[derive(Debug)]
pub(crate) struct EventReceivers {
    pub(crate) topics: mpsc::Receiver<TopicsEvent>,
    pub(crate) roster: mpsc::Receiver<RosterEvent>,
    pub(crate) services: mpsc::Receiver<ServicesEvent>,
    pub(crate) blobs: mpsc::Receiver<BlobsEvent>,
}

impl EventSenders {
    pub(crate) fn new() -> (Self, EventReceivers) {
        let ((topics, of_topics), (roster, of_roster)) = (mpsc::channel(512), mpsc::channel(512));
        let ((services, of_services), (blobs, of_blobs)) = (mpsc::channel(512), mpsc::channel(256));
        let receivers = EventReceivers {
            topics: of_topics,
            roster: of_roster,
            services: of_services,
            blobs: of_blobs,
        };
        (Self { topics, roster, services, blobs }, receivers)
    }
}

/// The network driver's interface to access control in a closed mesh.
#[derive(Debug)]
pub(crate) struct AccessHooks {
    pub(crate) admission: Admission,
    pub(crate) events: mpsc::Sender<AccessEvent>,
}
