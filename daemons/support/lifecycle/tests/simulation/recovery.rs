//! The content of states, the operator's files, and the choice among them when a group waits for a state.

use super::world::{Checked, Content, Invariant, World, ensure, keys};
use quorate_lifecycle::{
    GroupId, Process,
    recovery::{Choice, File, Kept, Offers, Snapshot, choose, newest},
};
use std::collections::BTreeMap;

impl Content {
    fn snapshot(self) -> Snapshot {
        Snapshot { age: self.age, id: Some(self.id) }
    }
}

impl World {
    /// Lets a call change a state.
    pub(super) fn execute(&mut self, id: GroupId) {
        let agreed = self.agreed[&id];
        let new = Content { id: u128::from(self.changes).to_be_bytes(), ..Content::default() };
        let content = agreed.content.unwrap_or(new);
        self.write(id, Content { age: (agreed.epoch.unwrap_or(0), content.age.1 + 1), ..content });
    }

    /// Stores a change in the journals of the running replicas.
    fn write(&mut self, id: GroupId, content: Content) {
        self.changes += 1;
        let (content, group) = (Some(Content { change: self.changes, ..content }), self.store.group(id));
        for (key, _) in keys(group).zip(&group.replicas).filter(|(_, it)| it.pod.process != Process::Ended) {
            self.disks.entry(key).and_modify(|folder| folder.content = content);
        }
        self.agreed.entry(id).and_modify(|agreed| agreed.content = content);
    }

    /// Saves the state of some group, which may be that of a function that is removed later.
    pub(super) fn save(&mut self) {
        let group = self.random.choice(&self.store.groups);
        self.files.extend(group.and_then(|group| self.agreed[&group.id].content));
    }

    /// Gives a group a state in a new epoch. A running one gets any file; for a waiting one, the life cycle chooses.
    pub(super) fn give(&mut self, id: GroupId) -> Checked {
        let file =
            self.random.choice(self.files.iter().rev().take(3)).copied().filter(|_| self.random.bool());
        let agreed = self.agreed[&id];
        let content = if agreed.epoch.is_none() { self.recover(file)? } else { file.or(agreed.content) };
        self.now_ms += 1;
        self.agreed.entry(id).and_modify(|agreed| agreed.epoch = Some(self.now_ms));
        if let Some(content) = content {
            self.write(id, Content { age: (self.now_ms, content.age.1), ..content });
        }
        Ok(())
    }

    /// The chosen state; `None` if the operator has to insist on a file of entries.
    fn recover(&mut self, file: Option<Content>) -> Checked<Option<Content>> {
        let mut journals = BTreeMap::<GroupId, Content>::new();
        for ((id, ..), content) in self.disks.iter().filter_map(|(key, it)| Some((key, it.content?))) {
            let latest = journals.entry(*id).or_insert(content);
            *latest = std::cmp::max_by_key(*latest, content, |content| content.change);
        }
        let damaged = self.random.choice(journals.keys()).copied().filter(|_| self.random.u32(..4) == 0);
        let as_kept = |(id, content): (&GroupId, &Content)| {
            if damaged == Some(*id) {
                Kept::Damaged(*id, content.age.0)
            } else {
                Kept::Journals(*id, content.age)
            }
        };
        let mut kept = Vec::from_iter(journals.iter().map(as_kept));
        (self.recovery_mistakes.0)(&mut kept);
        let offered = newest(&self.store.record, &kept).ok().and_then(|index| match kept[index] {
            Kept::Journals(id, _) => Some(journals[&id]),
            _ => None,
        });
        let counting = || journals.iter().filter(|(id, _)| !self.store.record.set_aside.contains(id));
        let latest =
            counting().filter(|(id, _)| damaged != Some(**id)).map(|(_, it)| *it).max_by_key(|it| it.change);
        let is_overtaken = |it: &Content| counting().any(|(_, other)| other.age.0 > it.age.0);
        ensure(offered == latest.filter(|latest| !is_overtaken(latest)), Invariant::LatestState)?;

        let (kept, given) =
            (offered.map(Content::snapshot), file.map(|file| File::Snapshot(file.snapshot())));
        let mut offers = Offers { known: None, kept, file: given };
        (self.recovery_mistakes.1)(&mut offers);
        let chosen = match choose(&offers) {
            Choice::File => file,
            Choice::Kept => offered,
            Choice::Foreign | Choice::Nothing => None,
        };
        let is_foreign = file.zip(offered).is_some_and(|(file, offered)| file.id != offered.id);
        let latest = file.into_iter().chain(offered).max_by_key(|content| content.change);
        ensure(chosen == latest.filter(|_| !is_foreign), Invariant::LatestState).map(|()| chosen)
    }
}
