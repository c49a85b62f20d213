//! Tasks that are spawned on demand and run while they have handles.

use std::{
    any::Any,
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
};

use aether_task::{JoinHandle, Spawn as _};
use tokio::{
    runtime::Handle,
    sync::{broadcast, mpsc, watch},
};

/// Capacity of a task's command queue.
const MAX_COMMANDS: usize = 256;
/// Maximum number of events that a subscriber may lag behind.
const MAX_EVENTS: usize = 1024;

/// The source of a task's events. Handles outlive the task, so the sender is weak: all
/// subscriptions end when the task stops.
#[derive(Clone, Debug)]
pub(crate) struct EventSource<E>(broadcast::WeakSender<E>);

impl<E: Clone> EventSource<E> {
    pub(super) fn of(sender: &broadcast::Sender<E>) -> Self {
        Self(sender.downgrade())
    }

    pub(crate) fn subscribe(&self) -> broadcast::Receiver<E> {
        match self.0.upgrade() {
            Some(sender) => sender.subscribe(),
            None => broadcast::channel(1).1,
        }
    }
}

type WeakChannels<C, E> = (mpsc::WeakSender<C>, EventSource<E>);

#[derive(Debug)]
struct Task {
    /// The task's [`WeakChannels`], type-erased because the message types differ between kinds of
    /// task.
    channels: Box<dyn Any + Send>,
    join: JoinHandle<()>,
    /// Closes when the task exits.
    exited: watch::Receiver<()>,
}

/// Tasks of one kind, of which at most one runs per key.
#[derive(Clone, Debug)]
pub(crate) struct TaskSet<K>(Arc<Mutex<BTreeMap<K, Task>>>);

impl<K> Default for TaskSet<K> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<K: Ord> TaskSet<K> {
    /// Returns the channels of a key's task, spawning the task if necessary. A new task first waits
    /// for the key's previous task to finish, so a task must exit when its command queue closes.
    pub(crate) fn get_or_spawn<C, E, F>(
        &self,
        runtime: &Handle,
        key: K,
        run: impl FnOnce(mpsc::Receiver<C>, broadcast::Sender<E>) -> F,
    ) -> (mpsc::Sender<C>, EventSource<E>)
    where
        C: Send + 'static,
        E: Clone + Send + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        let mut tasks = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(task) = tasks.get(&key) {
            let (commands, events): &WeakChannels<C, E> = task
                .channels
                .downcast_ref()
                .expect("all tasks in a set have the same channel types");
            // A task may have exited although handles remain, for example because its space was
            // closed.
            if let Some(commands) = commands.upgrade().filter(|commands| !commands.is_closed()) {
                return (commands, events.clone());
            }
        }
        let before = tasks.remove(&key).map(|task| task.join);
        tasks.retain(|_, task| !task.join.is_finished());
        let (commands, inbox) = mpsc::channel(MAX_COMMANDS);
        let (sender, _) = broadcast::channel(MAX_EVENTS);
        let events = EventSource::of(&sender);
        let task = run(inbox, sender);
        let (alive, exited) = watch::channel(());
        let join = runtime.spawn_task(async move {
            if let Some(before) = before {
                let _ = before.await;
            }
            task.await;
            drop(alive);
        });
        let channels: WeakChannels<C, E> = (commands.downgrade(), events.clone());
        tasks.insert(key, Task { channels: Box::new(channels), join, exited });
        (commands, events)
    }

    /// Returns the command queues of the tasks that have handles, once the others have exited.
    pub(crate) async fn running<C: 'static, E: 'static>(&self) -> Vec<mpsc::Sender<C>> {
        let mut running = Vec::new();
        let mut exiting = Vec::new();
        for task in self.0.lock().unwrap_or_else(PoisonError::into_inner).values() {
            let channels = task.channels.downcast_ref::<WeakChannels<C, E>>();
            match channels.and_then(|(commands, _)| commands.upgrade()) {
                Some(commands) => running.push(commands),
                None => exiting.push(task.exited.clone()),
            }
        }
        for mut exited in exiting {
            // Nothing is ever sent, so this returns when the channel closes.
            let _ = exited.changed().await;
        }
        running
    }

    /// Whether all tasks have exited.
    pub(super) fn is_finished(&self) -> bool {
        let tasks = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        tasks.values().all(|task| task.join.is_finished())
    }
}
