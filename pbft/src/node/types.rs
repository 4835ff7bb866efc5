//! Keeps a build from running a version of a machine with other types than the group does. They would reach different states, and two
//! of each halt a group of four.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use tokio::{task::JoinSet, time::timeout};

use super::{
    Error,
    directory::Directory,
    folder::{self, Readers},
    line::Line,
    question::{Answer, Question},
};

/// How long a start waits for the other replicas.
const PATIENCE: Duration = Duration::from_secs(2);

/// For each version of a build in ascending order, a line for each field and variant. A service has none.
#[derive(Clone, Default)]
pub(super) struct Types(pub(super) Vec<(u32, String)>);

fn path(folder: &Path, version: u32) -> PathBuf {
    folder.join(format!("types-{version}.txt"))
}

fn difference(known: &str, own: &str) -> Option<String> {
    let only_in = |one: &str, other: &str| {
        one.lines().find(|line| !other.lines().any(|known| known == *line)).map(str::to_owned)
    };
    if known.lines().eq(own.lines()) {
        return None;
    }
    let change = match (only_in(own, known), only_in(known, own)) {
        (Some(added), _) => format!("`{added}` is new"),
        (_, Some(removed)) => format!("`{removed}` is gone"),
        _ => "their order differs".into(),
    };
    Some(format!(
        "the machine's types have changed without a new `VERSION`: {change}; keep the former code, and add an `upgrade`"
    ))
}

/// The types with which f+1 other replicas run a version.
async fn of_group(directory: &Arc<Directory>, version: u32) -> Option<String> {
    let ask = |mut line: Line| timeout(PATIENCE, async move { line.ask(Question::Types(version)).await });
    let mut asked: JoinSet<_> = Line::to_all(directory).map(ask).collect();
    let mut heard = Vec::new();
    loop {
        let Ok(Ok(Ok(Answer::Data(lines)))) = asked.join_next().await? else { continue };
        if heard.iter().filter(|other| **other == lines).count() >= directory.file().chain.latest().f as usize
        {
            return Some(String::from_utf8_lossy(&lines).into());
        }
        heard.push(lines);
    }
}

impl Types {
    pub(super) fn of(&self, version: u32) -> Option<&str> {
        self.0.iter().find(|(known, _)| *known == version).map(|(_, lines)| &lines[..])
    }

    /// Compares them with those of the running replicas, or else with those of this replica's last start.
    pub(super) async fn check(&self, directory: &Arc<Directory>, folder: &Path) -> Result<(), Error> {
        if let Some((oldest @ 1.., _)) = self.0.first()
            && path(folder, oldest - 1).exists()
            && !path(folder, *oldest).exists()
        {
            return Err(Error::invalid(
                folder,
                format!(
                    "it has run version {} of the machine, from which this build has no `upgrade`",
                    oldest - 1
                ),
            ));
        }
        for (version, own) in &self.0 {
            let path = path(folder, *version);
            let refusal = match of_group(directory, *version).await {
                Some(known) => difference(&known, own).map(|change| Error::Setup(format!("compared with the other replicas, {change}"))),
                None => fs::read_to_string(&path).ok().and_then(|known| difference(&known, own)).map(|change| {
                    Error::invalid(&path, format!("{change} (if the group has never used the types in this file, delete it instead)"))
                }),
            };
            refusal.map_or(Ok(()), Err)?;
        }
        Ok(())
    }

    pub(super) fn store(&self, folder: &Path) -> Result<(), Error> {
        self.0.iter().try_for_each(|(version, lines)| {
            folder::write(&path(folder, *version), Readers::All, |out| out.write_all(lines.as_bytes()))
        })
    }
}
