//! Operations that take time.

use std::time::Duration;

use super::{Cluster, Event, Random};
use crate::group::ReplicaId;
use crate::replica::{Input, Replica, Task};
use crate::service::Service;

impl<S: Service + Clone> Cluster<S> {
    /// From now on, replicas execute what is not [quick](Service::is_quick) as [tasks](Task), which take between `least`
    /// and `most`. A task takes as long on all replicas, except that each may need up to twice its time.
    pub fn set_work(&mut self, least: Duration, most: Duration) {
        self.work = Some((least, most));
        self.nodes.iter_mut().filter_map(|node| node.replica.as_mut()).for_each(Replica::use_tasks);
    }

    /// Makes the tasks of a replica take this many times as long, in place of a random factor.
    pub fn set_slowness(&mut self, id: ReplicaId, times: u32) {
        self.places(id).into_iter().for_each(|node| self.nodes[node].slowness = Some(times));
    }

    /// Starts a task of a replica.
    pub(super) fn start_task(&mut self, index: usize, task: Task) {
        let (node, (least, most)) = (&self.nodes[index], self.work.expect("replicas hand out tasks"));
        // Most tasks are far shorter than the longest ones.
        let mut common = Random::new(self.setup.seed ^ task.sequence().0 << 1 ^ u64::from(task.is_read()));
        let usual = least + (common.between(least, most) - least) / (1 << common.below(8));
        let took = node.slowness.map_or_else(|| self.random.between(usual, 2 * usual), |times| usual * times);
        let life = node.life;
        self.schedule(self.now + took, Event::Finish { node: index, life, task: Box::new(task) });
    }

    /// Runs a task whose time is over.
    pub(super) fn finish(&mut self, index: usize, life: u64, task: Task) {
        let node = &mut self.nodes[index];
        let service = node.witness(&self.service);
        if let Some(replica) = node.replica.as_mut().filter(|_| node.life == life) {
            replica.handle(node.clock.read(self.now), Input::Finished(task.run(&service)));
            self.drive(index);
        }
    }
}
