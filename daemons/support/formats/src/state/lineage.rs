//! The identity of a state, and which calls its restores have undone or left in doubt.

use crate::encoded;

/// A state remembers this many restores. Requests have usually expired long before.
const GAPS_MAX: usize = 100;

encoded! {
    /// What identifies a state. It is in the replicated pages, and so in each journal and each snapshot.
    #[derive(Default, serde::Serialize, serde::Deserialize)]
    pub struct Lineage {
        /// The function, as it was deployed.
        pub name: String,
        /// It is drawn at the first deployment, and travels with snapshots to each function of the same name.
        pub id: [u8; 16],
        /// Each restore and recovery raises it, at least to the agreed time in milliseconds. So epochs are in order, and differ
        /// between platforms that began with the same backup.
        pub epoch: u64,
        /// The calls that the state lacks: those after the first point, up to and including the second. A pair with the later
        /// point first has the calls that are [in doubt](Lineage::doubts). Releases that know no doubt read it as an empty range.
        pub gaps: Vec<(Point, Point)>,
    }
}

encoded! {
    /// A point in the history of a state. A recovery uses positions again, but never in the same epoch.
    #[derive(Copy, Default, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
    pub struct Point {
        /// See [`Lineage::epoch`]; 0 if it is unknown.
        pub epoch: u64,
        /// The number of calls so far.
        pub position: u64,
    }
}

impl Lineage {
    /// Whether a restore or a recovery has undone the call at this point.
    #[must_use]
    pub fn lacks(&self, call: Point) -> bool {
        call.epoch > 0 && self.gaps.iter().any(|(after, until)| *after < call && call <= *until)
    }

    /// Whether nobody can tell if the state contains the call at this point, because it has been replaced since by one of
    /// unknown ancestry.
    #[must_use]
    pub fn doubts(&self, call: Point) -> bool {
        call.epoch > 0 && self.gaps.iter().any(|(until, after)| *after < call && call <= *until)
    }

    /// Notes that the state may or may not contain any call before its present epoch, also one that it has lacked so far.
    pub fn doubt_earlier_calls(&mut self) {
        self.gaps = vec![(Point { epoch: self.epoch, position: 0 }, Point::default())];
    }

    /// Notes that the state went back from one point to another.
    pub fn go_back(&mut self, from: Point, to: Point) {
        self.gaps.extend((to < from).then_some((to, from)));
        self.gaps.drain(..self.gaps.len().saturating_sub(GAPS_MAX));
    }

    /// Why this is not the state of a function, whose id may be known.
    #[must_use]
    pub fn differs_from(&self, name: &str, id: Option<[u8; 16]>) -> Option<String> {
        if self.name != name {
            return Some(format!("it has the state of `{}`", self.name));
        }
        let [own, other] = [self.id, id?].map(|id| crate::hex::encode(&id));
        (own != other)
            .then(|| format!("it has the state of another `{name}`, with the id {own} and not {other}"))
    }
}
