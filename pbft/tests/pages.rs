//! Tests the page store on simulated files: what it costs, and what a crash leaves.
#![cfg(feature = "sim")]

use quorate_pbft::{
    JournalPosition, Record, Sequence, State,
    crypto::{Digest, DigestAlgorithm, Scope},
    journal::{PageAction, PageFiles as _, PageStore, StateCopy},
    message::Certificate,
    sim::{
        Random,
        files::{Files, FilesError},
    },
};

const SCOPE: Scope = Scope { group: [1; 16], configuration: 0, algorithm: DigestAlgorithm::Blake3 };
/// All pages of these tests are below this one.
const END: u64 = 1000;
/// The size of a page's entry.
const ENTRY: u64 = 41;

/// A page store with the state that changes, and what a journal would know.
struct Bench {
    state: State,
    /// The position of the last copy that began.
    position: u64,
    /// The position and the pages of the last copy with an end.
    committed: (u64, StateCopy),
    /// The size of the pages that were written or deleted, with their entries.
    changed: u64,
}

impl Bench {
    fn new() -> Self {
        Self { state: State::default(), position: 0, committed: Default::default(), changed: 0 }
    }

    /// Opens the store, and checks that it has the committed copy unless it reports damage.
    fn open(&mut self, files: &Files) -> Result<PageStore<Files>, FilesError> {
        let (position, committed) = self.committed.clone();
        let (sequence, votes) = (Sequence(0), [].into());
        let end = Record::SnapshotEnd(Certificate { sequence, state: Digest::ZERO, votes });
        let records = [Record::SnapshotBegin { sequence, successions: Vec::new() }, end];
        let (store, copy) = PageStore::open(files.clone(), SCOPE, JournalPosition(position), &records)?;
        (0..END).filter(|_| !store.is_damaged()).for_each(|index| {
            assert!(copy.service().page(index) == committed.service().page(index), "page {index}")
        });
        (self.state, self.position) = (committed.service().clone().into(), position);
        Ok(store)
    }

    fn write(&mut self, index: u64, length: u64, random: &mut Random) {
        self.changed += ENTRY + length.max(self.state.page(index).len() as u64);
        let bytes = random.number().to_be_bytes().into_iter().cycle();
        self.state.write(index, &bytes.take(usize::try_from(length).expect("a page")).collect::<Vec<_>>());
    }

    /// Stores a copy, which the journal commits if it `ends`.
    fn copy(&mut self, store: &mut PageStore<Files>, ends: bool) -> Result<(), FilesError> {
        self.position += 1;
        let (position, copy) =
            (JournalPosition(self.position), StateCopy::of_service(&mut self.state, &SCOPE));
        assert_eq!(store.carry_out(PageAction::Store { position, copy: copy.clone() })?, Some(position));
        if ends {
            self.committed = (self.position, copy);
            store.carry_out(PageAction::Release)?;
        }
        Ok(())
    }

    /// Makes some copies of a state that grows and shrinks.
    fn churn(&mut self, files: &Files, seed: u64, copies: u64) -> Result<(), FilesError> {
        let (mut store, mut random) = (self.open(files)?, Random::new(seed));
        assert!(!store.is_damaged());
        for _ in 0..copies {
            let (deleted, count) = (random.below(1000), 1 << random.below(7));
            for _ in 0..count {
                let length = if random.chance(deleted) { 0 } else { 1 + random.below(400) };
                self.write(random.below(60), length, &mut random);
            }
            self.copy(&mut store, random.chance(850))?;
        }
        Ok(())
    }

    /// The size of the state with its entries.
    fn size(&self) -> u64 {
        let lengths = (0..END).map(|index| self.state.page(index).len() as u64);
        lengths.filter(|length| *length > 0).map(|length| ENTRY + length).sum()
    }
}

#[test]
fn a_crash_at_any_point_leaves_the_committed_copy() {
    for seed in 0..3 {
        for operations in 0.. {
            let (mut bench, files) = (Bench::new(), Files::default());
            files.fail_after(operations);
            let ended = bench.churn(&files, seed, 25);
            let mut random = Random::new(operations);
            files.crash(&mut random);
            // The store goes on after the crash, and the next one may come while it opens.
            files.fail_after(random.below(30));
            let _ = bench.churn(&files, operations, 5);
            files.crash(&mut random);
            assert!(!bench.open(&files).expect("nothing fails").is_damaged());
            if ended.is_ok() {
                assert!(operations > 80, "the store has cleaned");
                break;
            }
        }
    }
}

/// Which pages the copy with a number changes, and to which length.
type Load = fn(u64, &mut Random) -> Vec<(u64, u64)>;

#[test]
fn writes_follow_the_changes_and_files_the_size_of_the_state() {
    const PAGES: u64 = 400;
    let loads: [(&str, Load); 7] = [
        ("one page", |_, _| vec![(7, 200)]),
        ("each page in turn", |copy, _| vec![(copy * 37 % PAGES, 200)]),
        ("tiny new pages", |copy, _| vec![(PAGES + copy, 1)]),
        ("a tenth", |_, random| (0..PAGES / 10).map(|_| (random.below(PAGES), 200)).collect()),
        ("now and then all", |copy, random| match copy % 50 {
            49 => (0..PAGES).map(|index| (index, 200)).collect(),
            _ => (0..10).map(|_| (random.below(PAGES), 200)).collect(),
        }),
        ("a queue", |copy, _| vec![(copy, 0), (PAGES + copy, 200)]),
        ("deletions", |copy, _| vec![(copy * 37 % PAGES, 0)]),
    ];
    for (name, load) in loads {
        let (mut bench, files, mut random) = (Bench::new(), Files::default(), Random::new(1));
        let mut store = bench.open(&files).expect("it is empty");
        (0..PAGES).for_each(|index| bench.write(index, 200, &mut random));
        bench.copy(&mut store, true).expect("nothing fails");
        files.take_costs();
        bench.changed = 0;
        let (mut before, mut written) = (bench.size(), 0);
        for copy in 0..500 {
            load(copy, &mut random)
                .into_iter()
                .for_each(|(index, length)| bench.write(index, length, &mut random));
            bench.copy(&mut store, true).expect("nothing fails");
            let (size, (more, peak)) = (bench.size(), files.take_costs());
            written += more;
            let recent = size.max(std::mem::replace(&mut before, size));
            assert!(
                peak <= 2 * recent + 4 * files.file_bytes(),
                "{name}: {peak} bytes for a state of {recent}"
            );
        }
        assert!(written <= 4 * bench.changed, "{name}: {written} bytes for changes of {}", bench.changed);
        assert!(!bench.open(&files).expect("nothing fails").is_damaged());
    }
}

#[test]
fn every_damaged_byte_is_noticed() {
    let (mut bench, files) = (Bench::new(), Files::default());
    let mut store = bench.open(&files).expect("it is empty");
    (0..3).for_each(|index| bench.write(index, 20, &mut Random::new(index)));
    bench.copy(&mut store, true).expect("nothing fails");
    let mut disk = files.clone();
    let file = disk.list().expect("nothing fails")[0];
    let bytes = disk.read(file, 0, usize::MAX).expect("nothing fails");
    for at in 0..bytes.len() {
        let mut flipped = bytes.clone();
        flipped[at] ^= 1;
        for wrong in [flipped, bytes[..at].to_vec()] {
            disk.create(file, wrong).expect("nothing fails");
            assert!(bench.open(&files).expect("the format is known").is_damaged(), "byte {at}");
        }
    }
    disk.create(file, b"QRTP\x02 of a later version".into()).expect("nothing fails");
    assert!(matches!(bench.open(&files), Err(FilesError::Damaged(..))));
}

#[test]
fn the_next_copy_repairs_damage_that_a_start_or_a_scrub_has_found() {
    let mut found = [0; 2];
    for seed in 0..200 {
        let (mut bench, files, mut random) = (Bench::new(), Files::default(), Random::new(seed));
        bench.churn(&files, seed, 10).expect("nothing fails");
        let mut store = bench.open(&files).expect("nothing fails");
        files.flip_bit(&mut random);
        let restarts = seed % 2 == 0;
        if restarts {
            store = bench.open(&files).expect("the format is known");
        } else {
            (0..store.file_count()).for_each(|_| store.scrub());
        }
        found[usize::from(restarts)] += u32::from(store.is_damaged());
        (0..20).for_each(|_| bench.write(random.below(60), 0, &mut random));
        bench.copy(&mut store, true).expect("nothing fails");
        assert!(
            !store.is_damaged() && !bench.open(&files).expect("nothing fails").is_damaged(),
            "seed {seed}"
        );
    }
    assert!(found.iter().all(|found| *found > 20), "{found:?}");
}
