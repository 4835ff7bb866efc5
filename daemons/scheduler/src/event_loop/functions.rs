//! The functions that operations need or that have workers.

use super::{EventLoop, is_wanted};
use crate::failure::removed_failure;
use quorate_formats::function::Function;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::watch;
use uuid::Uuid;

/// The interval for requesting a function's first worker from the cluster service.
pub(super) const ASK_AGAIN: Duration = Duration::from_secs(1);

/// The state of a function that an operation needs or that has a worker.
#[derive(Debug)]
pub(super) struct FunctionState {
    /// The number of operations to receive from its layer queue.
    pub(super) credit: watch::Sender<usize>,
    /// When this scheduler last asked the cluster service for the function's first worker.
    pub(super) asked: Option<Instant>,
}

impl EventLoop {
    /// Returns the state of a function. The first call also starts to receive from its layer queue, unless it keeps state and so
    /// has none.
    pub(super) fn know(&mut self, function: Function) -> &mut FunctionState {
        let Self { functions, takers, context, .. } = self;
        functions.entry(function).or_insert_with(|| {
            let (credit, room) = watch::channel(0);
            let layers = Arc::clone(&context.layers);
            if !function.keeps_state() {
                takers.spawn(async move { layers.take(function, room).await });
            }
            FunctionState { credit, asked: None }
        })
    }

    /// Forgets a deployed function without worker sets that no request needs. Its next operation makes it known again.
    pub(super) fn forget_unused(&mut self, function: Function) {
        let is_needed = self.sets.values().any(|set| set.function == function)
            || self.runs.values().any(|run| run.work.functions().contains(&function));
        let runs = &self.runs;
        if function.is_built_in() || is_needed || !self.dispatch.forget(function, |job| is_wanted(runs, job))
        {
            return;
        }
        if let Some(known) = self.functions.remove(&function) {
            // The task that receives from its layer queue ends.
            known.credit.send_replace(0);
        }
        self.context.layers.forget(function);
        self.context.meters.forget(function);
    }

    /// Fails the requests that still need a removed function.
    pub(super) fn on_removed(&mut self, function: Function) {
        let Some((name, version)) = function.version() else { return };
        let needing = self.runs.iter().filter(|(_, run)| run.work.needs(function));
        for id in needing.map(|(id, _)| *id).collect::<Vec<Uuid>>() {
            self.abort(id, removed_failure(&name, version));
        }
        self.forget_unused(function);
    }

    /// Asks the cluster service for a function's first worker, unless this scheduler has just asked.
    pub(super) fn ask(&mut self, now: Instant, function: Function) {
        let asked = &mut self.know(function).asked;
        if asked.is_some_and(|at| now < at + ASK_AGAIN) {
            return;
        }
        *asked = Some(now);
        // The receiving task runs as long as the scheduler.
        let _ = self.context.scale.send(function);
    }
}
