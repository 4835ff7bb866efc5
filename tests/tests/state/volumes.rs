//! What a recovery in Kubernetes gets out of volumes. The folders of killed replicas stand in for them.

use super::call;
use quorate_core::{environment::EnvironmentKey, function::Function, hex, identity::Identities};
use quorate_pbft::membership::Chain;
use quorate_pods::state::{MEMBERS, VolumeFolder, rescue};
use quorate_tests::{Data, NONE, Platform, ledger, process};
use rustix::process::Signal;
use serde_json::Value;
use std::fs;

/// The files of a ledger whose processes were killed right after its last call.
struct Killed {
    data: Data,
    volumes: Vec<VolumeFolder>,
    chain: Chain,
}

impl Killed {
    /// The ledger has opened this many accounts, and has a checkpoint with all but the last two.
    async fn after(accounts: u64) -> Self {
        let platform = Platform::up(NONE).await;
        platform.data.answer(&["deploy", ledger::MODULE]).await;
        for number in 0..accounts {
            if number + 2 == accounts {
                platform.data.answer(&["functions", "save", "account", "checkpoint"]).await;
            }
            assert_eq!(call(&platform, "open", &format!("a{number} 1")).await.0, 200);
        }
        process::signal(platform.supervisor(), Signal::KILL);
        let (data, _) = platform.gone().await;
        let mut lives = fs::read_dir(data.place("platform/sets/account-s1-0")).expect("it has journals");
        let life = lives.next().expect("it has a group").expect("it is readable").path();
        let folder = |index| life.join(format!("account-s1-0-replica-{index}"));
        let label = fs::read(folder(0).join("label.json")).expect("a replica has a label");
        let label: Value = serde_json::from_slice(&label).expect("it is JSON");
        let members = label["chain"].as_str().and_then(hex::decode).expect("it names the members");
        let volumes =
            Vec::from_iter((0..4).map(|index| VolumeFolder { path: folder(index), index, joined: 0 }));
        for volume in &volumes {
            fs::write(volume.path.join(MEMBERS), &members).expect("it is ours");
        }
        Self { data, volumes, chain: Chain::from_bytes(&members).expect("it is a chain") }
    }

    /// The number of accounts in the state that volumes prove, and whether that is sure to be whole.
    fn rescue(&self, known: Option<&Chain>, volumes: &[&VolumeFolder]) -> Option<(usize, bool)> {
        let key = Identities::at(self.data.path()).private_key().expect("the platform has a key");
        let function = Function::of_state("account", 1).expect("it is a name");
        let key = EnvironmentKey::new(&key).for_state(function.name());
        let volumes = Vec::from_iter(volumes.iter().copied().cloned());
        let rescued = rescue(function, "account-s1-0", &key, known, &volumes).ok()?;
        let (mut snapshot, mut lines) = (Vec::new(), Vec::new());
        rescued.saved.write(&mut snapshot).expect("it is a state");
        quorate_pods::state::export(&snapshot[..], &mut lines).expect("it is a snapshot");
        Some((String::from_utf8_lossy(&lines).matches(r#""key":"a"#).count(), rescued.is_whole))
    }
}

#[tokio::test]
async fn three_volumes_have_every_call_and_a_forged_one_adds_none() {
    let (own, other) = tokio::join!(Killed::after(5), Killed::after(9));
    let ([a, b, c, d], [.., forged]) = (&own.volumes[..], &other.volumes[..]) else { unreachable!() };
    for volumes in [[a, b, c], [a, b, d], [a, c, d], [b, c, d]] {
        assert_eq!(own.rescue(None, &volumes), Some((5, true)));
    }
    // It names members of its own, who have signed a later checkpoint.
    assert_eq!(own.rescue(None, &[forged, a, b, c]), Some((5, true)));
    assert_eq!(own.rescue(None, &[forged, a]), None);
    assert_eq!(own.rescue(Some(&own.chain), &[forged]), None);
    assert!(
        own.rescue(Some(&own.chain), &[forged, a])
            .is_some_and(|(accounts, is_whole)| accounts <= 5 && !is_whole)
    );

    // The volumes of version 0.1.4 do not name their members.
    own.volumes.iter().for_each(|volume| fs::remove_file(volume.path.join(MEMBERS)).expect("it is ours"));
    assert_eq!(own.rescue(Some(&own.chain), &[a, b, c, forged]), Some((5, true)));
}
