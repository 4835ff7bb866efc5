//! Tasks whose panics reach their owner. Tokio would catch a panic and let the other tasks go on.

use std::panic::resume_unwind;

use tokio::task::JoinSet;

/// Tasks on this thread, which end with this value.
#[derive(Default)]
pub(super) struct Tasks(JoinSet<()>);

impl Tasks {
    pub(super) fn spawn(&mut self, task: impl Future<Output = ()> + 'static) {
        self.0.spawn_local(task);
    }

    /// Awaits `work`, and panics as soon as one of the tasks does.
    pub(super) async fn beside<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        loop {
            tokio::select! {
                biased;
                Some(ended) = self.0.join_next() => if let Some(panic) = ended.err().and_then(|error| error.try_into_panic().ok()) {
                    resume_unwind(panic);
                },
                done = &mut work => return done,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    #[should_panic(expected = "in a task")]
    async fn the_panic_of_a_task_reaches_its_owner() {
        let owner = async {
            let mut tasks = Tasks::default();
            tasks.spawn(async {});
            tasks.spawn(async { panic!("in a task") });
            tasks.beside(tokio::time::sleep(std::time::Duration::from_secs(60))).await;
        };
        tokio::task::LocalSet::new().run_until(owner).await;
    }
}
