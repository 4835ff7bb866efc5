//! Runs a graph with the threads of a Rayon pool, for CPU-bound operations.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use super::{Drive, DriveError, DrivenRun, InFlightGuard, STARTED, message};
use crate::graph::NodeId;
use crate::run::Run;
#[cfg(feature = "arithmetic")]
use crate::{
    error::ExpressionError,
    evaluate::{Call, Evaluation},
    number::Value,
    operation::NodeError,
};

/// Runs all nodes on the current Rayon pool. Nodes with the longest remaining path start first.
///
/// `operation` is called on this thread when a node starts, and returns a closure that runs on the pool. This
/// is worthwhile if a node takes at least a few microseconds. The closure may borrow data that outlives this
/// call. If `drive.slots` exceeds the number of threads, they don't have to wait for new work. The errors of
/// failed nodes are in [`Run::failures`].
///
/// # Errors
///
/// See [`DriveError`]. Threads can't be stopped: after a deadline or a panic, no more nodes are started, and
/// the results of those in flight are still stored.
///
/// ```
/// use quorate_dag::{Costs, Dag, Drive, Run, run_parallel};
///
/// let texts = ["to be", "or not to be", ""];
/// let mut dag = Dag::new();
/// let [first, second, sum] = texts.map(|text| dag.add(text));
/// dag.edge(first, sum)?;
/// dag.edge(second, sum)?;
///
/// let mut run: Run<usize> = Run::new(dag.freeze()?, &Costs::default());
/// run_parallel(&mut run, &Drive::default(), |run, node| {
///     let text = dag[node];
///     let counted = run.value(first).zip(run.value(second)).map(|(first, second)| first + second);
///     move || Ok(counted.unwrap_or_else(|| text.split_whitespace().count()))
/// })?;
/// assert_eq!(run.value(sum), Some(&6));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub fn run_parallel<V, E, F, O>(
    run: &mut Run<V, E>,
    drive: &Drive,
    mut operation: F,
) -> Result<(), DriveError>
where
    V: Send,
    E: Send,
    F: FnMut(&Run<V, E>, NodeId) -> O,
    O: FnOnce() -> Result<V, E> + Send,
{
    drive_to_end(run, drive, &mut operation)
}

#[cfg(feature = "arithmetic")]
impl Evaluation {
    /// Evaluates the expression on the current Rayon pool.
    ///
    /// `operation` is called with each call when it starts, and returns a closure that runs on the pool.
    /// Failures determine the outcome as described for [`Evaluation::outcome`], and `drive.on_failure` has no
    /// effect. See [`run_parallel`].
    ///
    /// ```
    /// use std::sync::Arc;
    /// use quorate_dag::{Costs, Drive, Evaluation, Expression, Limits, Parameters, apply};
    ///
    /// let plan = Arc::new(Expression::parse("1/3 + 1/6")?.plan());
    /// let mut evaluation = Evaluation::new(plan, &Parameters::new(), &Costs::default())?;
    /// let outcome = evaluation.run_parallel(&Drive::default(), |call| {
    ///     let (function, left, right) = (call.function, call.left.clone(), call.right.clone());
    ///     move || apply(function, &left, &right, &Limits::default())
    /// });
    /// assert_eq!(outcome??.to_string(), "0.5");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// See [`DriveError`]. An error of the expression is in the inner result.
    pub fn run_parallel<F, O>(
        &mut self,
        drive: &Drive,
        mut operation: F,
    ) -> Result<Result<Value, ExpressionError>, DriveError>
    where
        F: FnMut(Call<'_>) -> O,
        O: FnOnce() -> Result<Value, NodeError> + Send,
    {
        drive_to_end(self, drive, &mut |evaluation: &Self, node| {
            operation(evaluation.call(node).expect("a started node has its operands"))
        })?;
        Ok(self.outcome().expect("nothing is left to start or to wait for"))
    }
}

fn drive_to_end<W: DrivenRun, O>(
    walk: &mut W,
    drive: &Drive,
    operation: &mut impl FnMut(&W, NodeId) -> O,
) -> Result<(), DriveError>
where
    W::Value: Send,
    W::Error: Send,
    O: FnOnce() -> Result<W::Value, W::Error> + Send,
{
    let mut flight = InFlightGuard::of(walk)?;
    let (ends, ended) = channel();
    rayon::in_place_scope(|scope| {
        let mut stopped = None;
        loop {
            while stopped.is_none()
                && flight.0.progress().in_flight < drive.slots.max(1)
                && drive.deadline.is_none_or(|deadline| Instant::now() < deadline)
                && let Some(node) = flight.0.start_next()
            {
                let (work, ends) = (operation(flight.0, node), ends.clone());
                scope.spawn(move |_| {
                    let result = catch_unwind(AssertUnwindSafe(work));
                    ends.send((node, result)).expect("the driver waits for all it started");
                });
            }
            if flight.0.progress().in_flight == 0 {
                return stopped.map_or_else(|| flight.is_over(), Err);
            }
            let deadline = drive.deadline.filter(|_| stopped.is_none());
            match next(&ended, deadline) {
                None => stopped = Some(flight.deadline()),
                Some((node, Ok(result))) => flight.end(node, result, drive),
                Some((node, Err(panic))) => {
                    let panicked = flight.panicked(node, message(&*panic));
                    stopped.get_or_insert(panicked);
                }
            }
        }
    })
}

/// The time after which a waiting thread of the pool looks for other work again.
const IDLE: Duration = Duration::from_micros(100);

/// Waits for the next result. Returns `None` if the deadline passes first. If this thread belongs to the
/// pool, it works meanwhile, because a pool may have only one thread.
fn next<T>(ended: &Receiver<T>, deadline: Option<Instant>) -> Option<T> {
    loop {
        let left = deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
        if left == Some(Duration::ZERO) {
            return None;
        }
        if let Ok(end) = ended.try_recv() {
            return Some(end);
        }
        let patience = match rayon::yield_now() {
            Some(rayon::Yield::Executed) => continue,
            Some(rayon::Yield::Idle) => Some(left.map_or(IDLE, |left| left.min(IDLE))),
            None => left,
        };
        match patience {
            None => return Some(ended.recv().expect(STARTED)),
            Some(patience) => match ended.recv_timeout(patience) {
                Ok(end) => return Some(end),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => unreachable!("{STARTED}"),
            },
        }
    }
}
