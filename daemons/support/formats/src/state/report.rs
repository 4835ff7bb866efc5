//! What an operator has to know about a restore.

use crate::encoded;

encoded! {
    /// What a worker has learnt about a file while it restored it. Replicas never see this.
    #[derive(Copy, Default)]
    pub struct RestoreReport {
        /// Whether the file has lines outside the marks of an export, so that nobody can tell whether it is whole.
        pub is_unchecked: bool,
        /// Whether the restore has left the earlier calls [in doubt](super::Lineage::doubts).
        pub has_doubt: bool,
    }
}
