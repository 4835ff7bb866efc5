//! Decides which members of a set are ended although they run.
//!
//! Silence does not tell a member that hangs from an observer that is cut off. So the admin only suspects a member. The cluster
//! service then probes the whole set itself, and [`verdict`] ends a member that both have missed. Both may be cut off, too. For that
//! case, at most f replicas are ended until their successors answer, and the worker only while a replica answers.

/// What the cluster service knows about a member after its own probes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finding {
    /// It has answered.
    Answers,
    /// It was ready, and only the cluster service has missed it.
    Silent,
    /// It was ready, and both observers have missed it.
    Failed,
    /// It starts or is about to, and has not answered yet. Its predecessor may have been healthy.
    Awaited,
    /// Nobody waits for it: it has lost its journal, or its last start has failed.
    Absent,
}

/// The members to end now, each as the index of a replica or as `None` for the worker. The group tolerates `f` faulty replicas.
#[must_use]
pub fn verdict(worker: Finding, replicas: &[Finding], f: usize) -> Vec<Option<usize>> {
    let sees_group = replicas.is_empty() || replicas.contains(&Finding::Answers);
    let awaited = replicas.iter().filter(|replica| **replica == Finding::Awaited).count();
    let failed = (0..replicas.len()).filter(|index| replicas[*index] == Finding::Failed);
    let worker = (worker == Finding::Failed && sees_group).then_some(None);
    worker.into_iter().chain(failed.take(f.saturating_sub(awaited)).map(Some)).collect()
}

#[cfg(test)]
mod tests {
    use super::{Finding::*, *};

    #[test]
    fn a_dead_node_loses_its_worker_and_its_replica_at_once() {
        assert_eq!(verdict(Failed, &[Answers, Failed, Answers, Answers], 1), [None, Some(1)]);
        assert_eq!(verdict(Failed, &[Answers, Awaited, Answers, Answers], 1), [None]);
        assert_eq!(verdict(Failed, &[], 0), [None]);
    }

    #[test]
    fn observers_that_see_nothing_cost_a_group_f_replicas_and_no_more() {
        assert_eq!(verdict(Failed, &[Failed; 7], 2), [Some(0), Some(1)]);
        assert_eq!(verdict(Failed, &[Awaited, Failed, Failed, Failed], 1), []);
    }

    #[test]
    fn a_replica_that_cannot_start_does_not_keep_another_one_hanging() {
        assert_eq!(verdict(Answers, &[Absent, Failed, Answers, Answers], 1), [Some(1)]);
    }
}
