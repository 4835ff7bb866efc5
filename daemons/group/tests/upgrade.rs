//! Parties install a build with later rules on different days.

use crate::{parties::Parties, table::ada};
use bytes::Bytes;
use quorate_group::member::Observed;
use quorate_pbft::{Context, Service, State};
use std::{
    ops::RangeInclusive,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
};

/// A build that also has version 2, in which it notes that it has executed something.
struct Later(Observed, Arc<AtomicU32>);

impl Service for Later {
    fn versions(&self) -> RangeInclusive<u32> {
        0..=2
    }

    fn execute(&self, context: &Context, operation: &[u8], state: &mut State) -> Bytes {
        self.1.fetch_max(context.version, Relaxed);
        self.0.execute(context, operation, state)
    }
}

#[tokio::test]
async fn the_group_goes_on_while_one_party_after_the_other_upgrades() {
    let mut parties = Parties::found();
    (0..4).for_each(|party| parties.start(party));
    let (client, versions, mut count) = (parties.client(), [(); 4].map(|()| Arc::new(AtomicU32::new(0))), 0);
    let mut add = async || {
        count += 1;
        let receipt = client.call(&ada(), "add", b"1").await.expect("the group answers");
        assert_eq!(receipt.output().expect("it succeeds"), &count.to_string());
    };
    add().await;
    for (party, version) in versions.iter().enumerate() {
        parties.stop(party).await;
        let version = Arc::clone(version);
        parties.start_as(party, parties.setup(party), |service, _| Later(service, version));
        for member in 0..4 {
            client.prefer(member);
            add().await;
        }
        assert!(party >= 2 || versions[0].load(Relaxed) < 2, "two parties can't change the rules");
    }
    let all_have_switched = async || {
        add().await;
        versions.iter().all(|version| version.load(Relaxed) == 2)
    };
    crate::parties::eventually("all members follow the later rules", all_have_switched).await;
}
