//! Fuzzing of the Faktory protocol.

use super::{
    admin::Mutation,
    job,
    session::{Hello, Outcome, parse},
};
use crate::machine::{
    fuzz::apply_to_empty,
    op::{Demand, Order, Reply, TaskOp, TaskReply},
};

/// Parses the arguments of Faktory's commands. A job that is pushed must be fetched as it was.
pub fn faktory(data: &[u8]) {
    let Ok(json) = str::from_utf8(data) else { return };
    let _ = parse::<Hello>(json);
    let _ = parse::<Outcome>(json);
    let _ = parse::<Mutation>(json);
    let Ok(pushed) = job::to_task(json) else { return };
    let queues = vec![pushed.queue.clone()];
    let demand = Demand { worker: "worker".into(), queues, most: 1, order: Order::Listed };
    let replies = apply_to_empty(vec![TaskOp::Push(pushed.clone()), TaskOp::Lease(demand)]);
    let Some(Ok(Reply::Task(TaskReply::Tasks(tasks)))) = replies.last() else { return };
    for task in tasks {
        let fetched = job::to_task(&job::from_task(task)).expect("a fetched job can be pushed");
        assert_eq!(fetched.id, pushed.id);
        assert_eq!(fetched.kind, pushed.kind);
        assert_eq!(fetched.queue, pushed.queue);
        assert_eq!(fetched.max_attempts, pushed.max_attempts);
    }
}
