//! What the folder of a replica says about its journal. The stamp is there three times, because people copy files in three ways.
//!
//! ```text
//! label.json      shows that the whole folder is old, or newer than the store
//! journal/stamp   shows that only the journal was replaced
//! stamp-NUMBER    is empty, and stays if an old data folder is copied over this one
//! ```

use quorate_formats::hex;
use quorate_records::states::StateRecord;
use quorate_transport::{pod::PodSpec, write_durably};
use serde::{Deserialize, Serialize};
use std::{fs, io, path::Path};

const LABEL: &str = "label.json";
const INSIDE: &str = "journal/stamp";
const MARK: &str = "stamp-";

/// All that is needed to compare a journal with the store, and to read it without the store.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Label {
    /// The id of the state, hexadecimal.
    id: Option<String>,
    pub(crate) epoch: u64,
    stamp: u64,
    /// Whether the journal existed, so that it has got the stamp, too.
    #[serde(default)]
    has_journal: bool,
    pub(crate) index: u32,
    /// The configurations up to the one that the replica has joined, hexadecimal.
    pub(crate) chain: String,
}

impl Label {
    pub(crate) fn of(spec: &PodSpec) -> Option<Self> {
        Some(Self {
            index: spec.index?,
            chain: hex::encode(&spec.chain().ok()?.to_bytes()),
            ..Self::default()
        })
    }

    /// A damaged label counts as none, so its journal counts as old.
    pub(crate) fn read(replica: &Path) -> Option<Self> {
        serde_json::from_slice(&fs::read(replica.join(LABEL)).ok()?).ok()
    }

    /// This blocks.
    pub(crate) fn write(spec: &PodSpec, record: &StateRecord) -> io::Result<()> {
        let label = Self {
            id: record.lineage.as_ref().map(|lineage| hex::encode(&lineage.id)),
            epoch: record.life.epoch,
            stamp: record.life.stamp_max,
            has_journal: spec.data.join("journal").exists(),
            ..Self::read(&spec.data).or_else(|| Self::of(spec)).ok_or(io::ErrorKind::InvalidData)?
        };
        if !spec.data.exists() {
            // The replica syncs only the folders that it creates itself.
            fs::create_dir_all(&spec.data)?;
            spec.data
                .ancestors()
                .skip(1)
                .take(4)
                .try_for_each(|folder| fs::File::open(folder)?.sync_all())?;
        }
        if label.has_journal {
            write_durably(&spec.data.join(INSIDE), label.stamp.to_string().as_bytes(), true)?;
        }
        let mark = |stamp: u64| spec.data.join(format!("{MARK}{stamp}"));
        fs::File::create(mark(label.stamp))?;
        marks(&spec.data)
            .filter(|stamp| *stamp < label.stamp)
            .try_for_each(|stamp| fs::remove_file(mark(stamp)))?;
        write_durably(&spec.data.join(LABEL), &serde_json::to_vec(&label)?, true)
    }
}

fn marks(replica: &Path) -> impl Iterator<Item = u64> {
    fs::read_dir(replica)
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(|file| file.file_name().to_str()?.strip_prefix(MARK)?.parse().ok())
}

fn inside(replica: &Path) -> u64 {
    fs::read_to_string(replica.join(INSIDE)).ok().and_then(|text| text.parse().ok()).unwrap_or(0)
}

/// The stamp that a replica's journal is sure to have; 0 without one, and for the folder of another replica.
pub(crate) fn oldest_stamp(replica: &Path, index: u32) -> u64 {
    Label::read(replica)
        .filter(|label| label.index == index)
        .map_or(0, |label| if label.has_journal { label.stamp.min(inside(replica)) } else { label.stamp })
}

/// The highest stamp of which a replica's folder has any trace; 0 without one.
pub(crate) fn newest_stamp(replica: &Path) -> u64 {
    marks(replica).chain(Label::read(replica).map(|label| label.stamp)).fold(inside(replica), u64::max)
}
