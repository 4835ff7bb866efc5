//! Receives accusations against Byzantine replicas. There is one task for each witness.

use quorate_records::set::{MemberState, SetRecord};
use quorate_transport::{
    network::Network,
    proto::{Accusation, MESSAGE_BYTES_MAX, WatchRequest, witness_client::WitnessClient},
};
use std::{collections::HashMap, time::Duration};
use tokio::{sync::mpsc, task::JoinHandle};
use tonic::transport::Channel;

/// The pause before reconnecting to a witness.
const AGAIN: Duration = Duration::from_millis(500);

/// An accusation by a witness.
#[derive(Clone, Debug)]
pub(super) struct WitnessReport {
    /// The set.
    pub(super) set: String,
    /// Its PBFT group, hexadecimal.
    pub(super) group: String,
    /// The witness's pod.
    pub(super) pod: String,
    pub(super) accusation: Accusation,
}

/// The connected witnesses.
pub(super) struct Witnesses {
    network: Network,
    report: mpsc::Sender<WitnessReport>,
    /// For each pod: its address, its PBFT group and the task.
    listening: HashMap<String, (String, String, JoinHandle<()>)>,
}

impl Witnesses {
    pub(super) fn new(network: Network, report: mpsc::Sender<WitnessReport>) -> Self {
        Self { network, report, listening: HashMap::new() }
    }

    /// From now on, listens to exactly the ready members of these sets' groups.
    pub(super) fn follow<'a>(&mut self, sets: impl Iterator<Item = &'a SetRecord>) {
        let mut wanted: HashMap<&str, (&str, &str, String)> = HashMap::new();
        for set in sets.filter(|set| !set.replicas.is_empty()) {
            let Some(group) = set.group() else { continue };
            for member in set.members().filter(|member| member.state == MemberState::Ready) {
                if let Some(address) = member.address.as_deref() {
                    wanted.insert(&member.pod, (&set.name, address, group.clone()));
                }
            }
        }
        self.listening.retain(|pod, (address, group, task)| {
            let same = wanted
                .get(pod.as_str())
                .is_some_and(|(_, now, of)| (*now, of) == (address.as_str(), &*group));
            if same && !task.is_finished() {
                wanted.remove(pod.as_str());
                return true;
            }
            task.abort();
            false
        });
        for (pod, (set, address, group)) in wanted {
            let witness = (set.to_owned(), group.clone(), pod.to_owned());
            let channel = super::probe::channel(&self.network, pod, address);
            let task = tokio::spawn(listen(channel, witness, self.report.clone()));
            self.listening.insert(pod.into(), (address.into(), group, task));
        }
    }
}

impl Drop for Witnesses {
    fn drop(&mut self) {
        for (_, _, task) in self.listening.values() {
            task.abort();
        }
    }
}

async fn listen(
    channel: Option<Channel>,
    (set, group, pod): (String, String, String),
    report: mpsc::Sender<WitnessReport>,
) {
    let Some(channel) = channel else { return };
    let mut client = WitnessClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
    loop {
        if let Ok(stream) = client.watch(WatchRequest {}).await {
            let mut stream = stream.into_inner();
            // The stream begins with all former accusations. The receiver ignores those that it already
            // knows.
            while let Ok(Some(accusation)) = stream.message().await {
                let (set, group, pod) = (set.clone(), group.clone(), pod.clone());
                if report.send(WitnessReport { set, group, pod, accusation }).await.is_err() {
                    return;
                }
            }
        }
        tokio::time::sleep(AGAIN).await;
    }
}
