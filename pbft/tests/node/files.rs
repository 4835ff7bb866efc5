//! Plans, group files and folders as people really get them wrong.

use quorate_pbft::node::GroupFile;

use super::*;

#[test]
fn a_wrong_plan_is_refused_before_any_file_is_written() {
    let home = tempfile::tempdir().unwrap();
    let plan = |name, address| Plan::new([("a", "h:1"), ("b", "h:2"), ("c", "h:3"), (name, address)]);
    for (plan, reason) in [
        (Plan::new([("a", "h:1")]), "not 1"),
        (plan("A", "h:4"), "is taken"),
        (plan("../d", "h:4"), "has to consist of"),
        (plan("d", "h:3"), "c and d have the same address"),
        (plan("d", "h"), "`host:port`"),
        (plan("d", "0.0.0.0:4"), "`host:port`"),
        (plan("d", "h:4").client("operator", Role::default()), "is taken"),
        (plan("d", "h:4").client("app", Role::shared(65)), "not 65"),
        (plan("d", "h:4").restore(home.path().join("none")), "none"),
    ] {
        fails_with(plan.create(home.path().join("group.toml")), reason);
    }
    assert_eq!(fs::read_dir(&home).unwrap().count(), 0);
    fails_with(plan("d", "h:4").create(Home::new().file()), "it exists");
}

#[test]
fn an_editor_does_not_change_what_a_group_file_means() {
    let home = Home::new();
    let text = fs::read_to_string(home.file()).unwrap();
    let read = |text: &str| fs::write(home.file(), text).map(|()| GroupFile::read(home.file())).unwrap();
    assert_eq!(read(&format!("\u{feff}{}", text.replace('\n', " \r\n  "))).unwrap(), read(&text).unwrap());
    fails_with(read(&text.replace("may_follow =", "may_folow =")), "unknown field `may_folow`");
    fails_with(read(&text.replace("id = 3", "id = 2")), "ids 0 to 3");
    fails_with(read(&text[..text.len() / 2]), "group.toml");
}

#[tokio::test]
async fn a_replica_does_not_vote_again_without_its_journal() {
    let home = Home::new();
    let replica = home.start::<Bank>("a").await.unwrap();
    fails_with(home.start::<Bank>("a").await, "another replica is running");
    replica.shutdown().await.unwrap();
    fs::rename(home.path("a"), home.path("moved")).unwrap();
    home.start::<Bank>("moved").await.unwrap().shutdown().await.unwrap();
    fs::remove_dir_all(home.path("moved/journal")).unwrap();
    fails_with(home.start::<Bank>("moved").await, "replace this replica");
    fails_with(home.start::<Bank>("a").await, "replace this replica");
    fails_with(home.start::<Bank>("app").await, "no replica");
    fails_with(home.client("b").await, "no client");
}
