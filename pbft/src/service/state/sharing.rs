//! How much memory a former state holds on to.

use std::sync::Arc;

use super::{Children, Partition, State};

impl State {
    /// The size of the pages whose memory a later state does not share. The cost depends on the changes between them.
    pub(crate) fn bytes_apart_from(&self, later: &Self) -> u64 {
        let levels = later.tree.depth.saturating_sub(self.tree.depth);
        let same_level = (0..levels).fold(later.tree.root.as_ref(), |node, _| match &node?.children {
            Children::Partitions(partitions) => partitions[0].as_ref(),
            Children::Pages(_) => None,
        });
        apart(self.tree.root.as_ref(), same_level)
    }
}

fn apart(ours: Option<&Arc<Partition>>, theirs: Option<&Arc<Partition>>) -> u64 {
    let Some(ours) = ours.filter(|ours| !theirs.is_some_and(|theirs| Arc::ptr_eq(ours, theirs))) else {
        return 0;
    };
    match (&ours.children, theirs.map(|theirs| &theirs.children)) {
        (Children::Partitions(ours), Some(Children::Partitions(theirs))) => {
            ours.iter().zip(theirs).map(|(ours, theirs)| apart(ours.as_ref(), theirs.as_ref())).sum()
        }
        (Children::Pages(ours), Some(Children::Pages(theirs))) => {
            let pairs =
                ours.iter().zip(theirs).filter_map(|(ours, theirs)| Some((&ours.as_ref()?.bytes, theirs)));
            let own = pairs.filter(|(ours, theirs)| {
                theirs.as_ref().is_none_or(|theirs| theirs.bytes.as_ptr() != ours.as_ptr())
            });
            own.map(|(ours, _)| ours.len() as u64).sum()
        }
        _ => ours.held.bytes,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_replaced_and_deleted_pages_count() {
        let mut state = State::default();
        (0..100).for_each(|page| state.write(page, &[1; 10]));
        let former = state.fork();
        [(3, &b"new"[..]), (70, b""), (1 << 20, b"deeper")]
            .into_iter()
            .for_each(|(page, bytes)| state.write(page, bytes));
        assert_eq!(
            [&former, &state, &State::default()].map(|later| former.bytes_apart_from(later)),
            [0, 20, 1000]
        );
    }
}
