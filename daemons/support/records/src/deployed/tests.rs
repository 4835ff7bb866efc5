//! Deployments, choices and removals in a real store.

use super::{
    contents::{MODULES, PART, part_key},
    *,
};
use bytes::Bytes;
use quorate_engines::{Durability, sqlite};
use quorate_formats::environment::{EnvironmentKey, VariableChanges};
use quorate_request::{FunctionLimits, Settings, Shape};

async fn module(engine: &Engine, version: &Version) -> Result<Option<Vec<u8>>, StoreError> {
    content(engine, &version.sha256, version.bytes).await
}

fn function(export: &str) -> ExportedFunction {
    let (export, signature) = (export.into(), "(i64) -> i64".into());
    ExportedFunction { shape: Shape { export, operands: 1, ..Shape::default() }, signature }
}

fn new(module: &Bytes) -> NewVersion<'_> {
    NewVersion {
        amends: None,
        function: function("f"),
        functions: Vec::new(),
        settings: Settings::default(),
        switch: Switch::default(),
        limits: FunctionLimits::default(),
        rule: 2,
        environment: NewEnvironment::default(),
        module,
    }
}

/// Deploys a version, which is then the current one.
async fn deploy(engine: &Engine, name: &str, new: &NewVersion<'_>) -> Result<Version, StoreError> {
    let deployed = super::deploy(engine, name, new).await?;
    Ok(deployed.version(deployed.current).expect("it is there").clone())
}

#[tokio::test]
async fn versions_are_kept_until_they_are_removed() {
    let folder = tempfile::tempdir().expect("a folder");
    let engine = sqlite::open(&folder.path().join("db"), Durability::Process).expect("it opens");
    let store = engine.store();
    let modules: Vec<Bytes> = (1..=3u8).map(|fill| vec![fill; PART + 1].into()).collect();
    for (module, number) in modules.iter().zip(1..) {
        assert_eq!(deploy(&engine, "f", &new(module)).await.expect("deployed").version, number);
    }
    // The same module is the same version.
    assert_eq!(deploy(&engine, "f", &new(&modules[0])).await.expect("deployed").version, 1);
    let callee = find(store, "f").await.expect("a store").expect("there").callee("f").expect("a version");
    assert_eq!((callee.version, callee.sha256), (1, sha256(&modules[0])));
    assert_eq!(choose(store, "f", 9, Switch::default()).await.expect("a store"), None);
    let chosen = choose(store, "f", 3, Switch::default()).await.expect("a store").expect("there");
    assert_eq!(chosen.current, 3);
    let second = chosen.version(2).expect("there").clone();
    assert_eq!(module(&engine, &second).await.expect("a store").as_deref(), Some(&*modules[1]));

    assert_eq!(remove(&engine, "f", Some(3)).await.expect("a store"), Removal::Current);
    assert_eq!(remove(&engine, "f", Some(9)).await.expect("a store"), Removal::Unknown);
    assert_eq!(remove(&engine, "g", None).await.expect("a store"), Removal::Unknown);
    assert_eq!(remove(&engine, "f", Some(2)).await.expect("a store"), Removal::Gone);
    assert_eq!(module(&engine, &second).await.expect("a store"), None);
    // Its number is not reused.
    assert_eq!(deploy(&engine, "f", &new(&modules[1])).await.expect("deployed").version, 4);
    assert_eq!(remove(&engine, "f", None).await.expect("a store"), Removal::Gone);
    assert_eq!(all(store).await.expect("a store"), []);
    assert_eq!(find(store, "f").await.expect("a store"), None);
    assert_eq!(store.list(MODULES).await.expect("a store").0, []);
    assert_eq!(remove(&engine, "f", None).await.expect("a store"), Removal::Unknown);
    // Sets of the removed versions may still run, so another function has other numbers.
    assert_eq!(deploy(&engine, "f", &new(&modules[0])).await.expect("deployed").version, 5);
}

#[tokio::test]
async fn a_function_is_found_by_all_spellings_of_its_name() {
    let folder = tempfile::tempdir().expect("a folder");
    let engine = sqlite::open(&folder.path().join("db"), Durability::Process).expect("it opens");
    let (store, composed, decomposed) = (engine.store(), "größe", "gro\u{308}ße");
    let module = Bytes::from_static(b"module");
    for name in [decomposed, composed] {
        assert_eq!(deploy(&engine, name, &new(&module)).await.expect("deployed").version, 1);
    }
    for name in [decomposed, composed] {
        assert_eq!(find(store, name).await.expect("a store").expect("there").name, composed);
    }
    assert_eq!(remove(&engine, decomposed, None).await.expect("a store"), Removal::Gone);
    assert_eq!(all(store).await.expect("a store"), []);
}

#[tokio::test]
async fn a_known_function_is_as_current_as_the_store() {
    let folder = tempfile::tempdir().expect("a folder");
    let engine = sqlite::open(&folder.path().join("db"), Durability::Process).expect("it opens");
    let (store, known) = (engine.store(), KnownFunctions::default());
    let current = async || known.find(store, "f").await.expect("a store").map(|deployed| deployed.current);
    assert_eq!(current().await, None);
    for (fill, version) in [(1u8, 1), (2, 2), (1, 1)] {
        deploy(&engine, "f", &new(&vec![fill; 10].into())).await.expect("deployed");
        assert_eq!([current().await, current().await], [Some(version); 2]);
    }
    remove(&engine, "f", None).await.expect("a store");
    assert_eq!(current().await, None);
}

#[tokio::test]
async fn deploying_an_unchanged_module_writes_nothing() {
    let folder = tempfile::tempdir().expect("a folder");
    let engine = sqlite::open(&folder.path().join("db"), Durability::Process).expect("it opens");
    let (store, module) = (engine.store(), Bytes::from(vec![7; PART + 1]));
    deploy(&engine, "f", &new(&module)).await.expect("deployed");
    let (_, revision) = store.list(FUNCTIONS).await.expect("a store");
    deploy(&engine, "f", &new(&module)).await.expect("deployed");
    assert_eq!(store.list(FUNCTIONS).await.expect("a store").1, revision);
}

#[tokio::test]
async fn concurrent_deployments_create_two_versions() {
    let folder = tempfile::tempdir().expect("a folder");
    let engine = sqlite::open(&folder.path().join("db"), Durability::Process).expect("it opens");
    let [one, two] = [1u8, 2].map(|fill| Bytes::from(vec![fill; 100]));
    let (one, two) = (new(&one), new(&two));
    let both = tokio::join!(deploy(&engine, "f", &one), deploy(&engine, "f", &two));
    let mut versions = [both.0.expect("deployed").version, both.1.expect("deployed").version];
    versions.sort_unstable();
    assert_eq!(versions, [1, 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_module_stays_if_it_is_deployed_again_during_its_removal() {
    let folder = tempfile::tempdir().expect("a folder");
    let engine = sqlite::open(&folder.path().join("db"), Durability::Process).expect("it opens");
    let content = Bytes::from(vec![7; PART + 1]);
    deploy(&engine, "f", &new(&content)).await.expect("deployed");
    for (old, other) in ["f", "g"].into_iter().cycle().zip(["g", "f"].into_iter().cycle()).take(30) {
        let content = new(&content);
        let both = tokio::join!(deploy(&engine, other, &content), remove(&engine, old, None));
        let version = both.0.expect("deployed");
        assert_eq!(both.1.expect("a store"), Removal::Gone);
        assert!(module(&engine, &version).await.expect("a store").is_some(), "the module of {other} is gone");
    }
}

#[tokio::test]
async fn variables_belong_to_a_version_and_are_removed_with_it() {
    let folder = tempfile::tempdir().expect("a folder");
    let engine = sqlite::open(&folder.path().join("db"), Durability::Process).expect("it opens");
    let (store, module) = (engine.store(), Bytes::from_static(b"module"));
    let key = EnvironmentKey::new(b"key");
    let with = |value: &str, former: Option<&Version>| {
        let changes = VariableChanges::from([("A".to_owned(), Some(value.to_owned()))]);
        let former = former.and_then(|version| Some(version.environment.as_ref()?.digest.clone()));
        let sealed = key.change("f", None, &changes).expect("a variable");
        NewVersion { environment: NewEnvironment { former, sealed }, ..new(&module) }
    };
    let first = deploy(&engine, "f", &with("1", None)).await.expect("deployed");
    let again = deploy(&engine, "f", &with("1", Some(&first))).await.expect("deployed");
    let second = deploy(&engine, "f", &with("2", Some(&first))).await.expect("deployed");
    assert_eq!([first.version, again.version, second.version], [1, 1, 2]);
    let outdated = deploy(&engine, "f", &with("3", Some(&first))).await;
    assert!(matches!(outdated, Err(StoreError::Conflict { .. })), "{outdated:?}");

    let environment = second.environment.clone().expect("a variable");
    let current = find(store, "f").await.expect("a store").expect("there");
    assert_eq!(current.callee("f").expect("a version").environment, Some(environment.digest.clone()));
    let sealed =
        content(&engine, &environment.sha256, environment.bytes).await.expect("a store").expect("there");
    assert_eq!(key.open(&environment.digest, &sealed).expect("the same key").variables(), b"A=2\0");
    assert_eq!(store.list(MODULES).await.expect("a store").0.len(), 3);
    remove(&engine, "f", Some(1)).await.expect("a store");
    assert_eq!(store.list(MODULES).await.expect("a store").0.len(), 2, "the versions have the same module");
    remove(&engine, "f", None).await.expect("a store");
    assert_eq!(store.list(MODULES).await.expect("a store").0, []);
}

#[tokio::test]
async fn another_version_of_a_module_with_state_is_current_when_its_replicas_have_agreed() {
    let folder = tempfile::tempdir().expect("a folder");
    let engine = sqlite::open(&folder.path().join("db"), Durability::Process).expect("it opens");
    let store = engine.store();
    let modules = ["first", "second", "third"].map(Bytes::from);
    let deploy = async |module| {
        let functions = vec![function("pay"), function("owe")];
        let new = NewVersion { function: ExportedFunction::default(), functions, ..new(module) };
        super::deploy(&engine, "bank", &new).await.expect("deployed").latest
    };
    let current = async || {
        let deployed = find(store, "bank.pay").await.expect("a store").expect("there");
        assert!(deployed.has_sets_of("bank-s1") && !deployed.has_sets_of("bank-v1"));
        assert_eq!((deployed.callee("bank"), deployed.callee("bank.rob")), (None, None));
        let callee = deployed.callee("bank.owe").expect("the module exports it");
        assert_eq!(super::function("bank.owe", &callee).map(Function::name), Some("bank-s1"));
        (callee.version, deployed.next, deployed.refused.map(|refused| refused.version))
    };
    assert_eq!((deploy(&modules[0]).await, current().await), (1, (1, None, None)));
    assert_eq!((deploy(&modules[1]).await, current().await), (2, (1, Some(2), None)));
    let state = Function::of_state("bank", 1).expect("a name");
    let settle = async |runs, asked| settle(store, state, runs, asked).await.expect("a store");
    let choose = async |version| choose(store, "bank", version, Switch::default()).await.expect("a store");
    settle(2, Some((2, None))).await;
    assert_eq!(current().await, (2, None, None));
    assert_eq!((deploy(&modules[2]).await, current().await), (3, (2, Some(3), None)));
    settle(2, Some((3, Some("no")))).await;
    assert_eq!(current().await, (2, None, Some(3)));
    assert_eq!(choose(1).await.expect("it is there").untried, [3].into());
    assert_eq!(current().await, (2, Some(1), None));
    choose(2).await;
    assert_eq!(current().await, (2, Some(2), None), "the replicas may be switching");
    settle(1, Some((1, None))).await;
    assert_eq!(current().await, (1, Some(2), None), "the record follows them");
}

#[tokio::test]
async fn the_same_module_is_a_new_version_with_a_new_rule_for_fuel() {
    let folder = tempfile::tempdir().expect("a folder");
    let engine = sqlite::open(&folder.path().join("db"), Durability::Process).expect("it opens");
    let module = Bytes::from("module");
    for rule in [1, 2] {
        let version = deploy(&engine, "f", &NewVersion { rule, ..new(&module) }).await.expect("deployed");
        assert_eq!((version.version, version.rule), (rule.into(), rule));
    }
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn the_earliest_versions_make_room_for_large_modules_unless_they_have_just_run() {
    let folder = tempfile::tempdir().expect("a folder");
    let engine = sqlite::open(&folder.path().join("db"), Durability::Process).expect("it opens");
    let store = engine.store();
    let deploy = async |fill| {
        deploy(&engine, "f", &new(&vec![fill; KEPT_BYTES_MAX / 4].into())).await.expect("deployed")
    };
    let versions = [deploy(1).await, deploy(2).await, deploy(3).await, deploy(4).await];
    choose(store, "f", 1, Switch::default()).await.expect("a store");
    deploy(5).await;
    let kept = find(store, "f").await.expect("a store").expect("there").versions;
    assert_eq!(kept.iter().map(|version| version.version).collect::<Vec<_>>(), [1, 3, 4, 5]);
    assert_eq!(store.get(&part_key(&versions[1].sha256, 0)).await.expect("a store"), None);
}

#[test]
fn versions_that_never_ran_make_room_before_one_that_a_roll_back_could_choose() {
    let version = |version: u32| {
        let stored = serde_json::json!({
            "version": version, "export": "f", "signature": "", "operands": 1,
            "sha256": version.to_string(), "bytes": KEPT_BYTES_MAX / 4, "deployed_ms": 0,
        });
        serde_json::from_value(stored).expect("it is a version")
    };
    let (versions, untried) = ((1..=5).map(version).collect(), [3, 4, 5].into());
    let mut record =
        FunctionRecord { current: 2, next: Some(5), versions, untried, ..FunctionRecord::default() };
    assert_eq!(record.make_room(2), [version(3)]);
    assert_eq!(record.untried, [4, 5].into());
}

#[tokio::test]
async fn an_amendment_does_not_undo_a_deployment_that_has_come_first() {
    let folder = tempfile::tempdir().expect("a folder");
    let engine = sqlite::open(&folder.path().join("db"), Durability::Process).expect("it opens");
    let (first, second) = (Bytes::from("first"), Bytes::from("second"));
    for module in [&first, &second] {
        deploy(&engine, "f", &new(module)).await.expect("deployed");
    }
    let amended = |version, module| NewVersion { amends: Some(version), rule: 1, ..new(module) };
    assert!(matches!(deploy(&engine, "f", &amended(1, &first)).await, Err(StoreError::Conflict { .. })));
    assert_eq!(deploy(&engine, "f", &amended(2, &second)).await.expect("it is current").version, 3);
}

#[tokio::test]
async fn the_parts_of_a_deployment_that_broke_off_are_collected_at_the_second_look() {
    let folder = tempfile::tempdir().expect("a folder");
    let engine = sqlite::open(&folder.path().join("db"), Durability::Process).expect("it opens");
    let kept = deploy(&engine, "f", &new(&vec![1; PART + 1].into())).await.expect("deployed");
    let (left, mut unused) = (part_key("00", 2), BTreeSet::new());
    engine.store().put(&left, "part".into(), None).await.expect("a store");
    for is_there in [true, false] {
        tidy(&engine, &mut unused).await.expect("a store");
        assert_eq!(engine.store().get(&left).await.expect("a store").is_some(), is_there);
    }
    assert!(module(&engine, &kept).await.expect("a store").is_some());
}
