//! Data of earlier versions must stay usable: data folders, backups, tokens, keys and receipts in `tests/compat/`.

mod effects;
mod group;
mod sleeper;

use quorate_core::{deployed::sha256, hex};
use quorate_tests::{Data, Method, NONE, Platform, Status, eventually};
use serde_json::{Value, json};
use std::{fs, process::Command, time::UNIX_EPOCH};

/// A released version, by the name of its folder.
#[derive(Clone, Copy, PartialEq)]
struct Release(&'static str);

/// It has the four operators.
const ARITHMETIC: Release = Release("4933eaf");
/// It has more built-in functions, and deployed ones: `price` of numbers, and `shout` of bytes.
const FUNCTIONS: Release = Release("b0e3725");
/// It has functions with state (`account`, `dice` and `burn`), and the program `env`.
const STATE: Release = Release("12a21e8");
/// It has `timer` with an alarm in place of `dice`, the second rule for fuel, and a group. The replicas of `account` were
/// renewed, and have grown to seven.
const ALARMS: Release = Release("ab2ec42");
/// It also has `post` and `depot` with messages and events. `timer` is asleep, and has a copy that was set aside. Its group
/// is closed and pruned.
const MESSAGES: Release = Release("02d6f6e");

/// How the data of a release reaches this version.
#[derive(Clone, Copy, PartialEq)]
enum Way {
    /// The folder stays where it is, so all worker sets continue with their journals.
    Upgrade,
    /// The folder is copied, so the platform replaces all worker sets without state.
    Copy,
    /// The release has made a backup.
    Backup,
}

impl Release {
    fn file(self, name: &str) -> String {
        format!("{}/compat/{}/{name}", env!("CARGO_MANIFEST_DIR"), self.0)
    }

    fn text(self, name: &str) -> String {
        fs::read_to_string(self.file(name)).expect("it is checked in").trim_end().to_owned()
    }

    fn lines(self, name: &str) -> Vec<Value> {
        self.text(name).lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
    }

    /// The lines of `state.jsonl` as of today: an alarm whose time has passed has left an entry instead.
    fn state(self) -> Vec<Value> {
        let mut lines = self.lines("state.jsonl");
        for line in lines.iter_mut().filter(|line| is_due(line)) {
            *line = json!({ "function": line["function"], "key": line["alarm"], "value": "rang" });
        }
        lines
    }

    fn unpack(self, archive: &str) -> Data {
        let data = Data::empty();
        let mut tar = Command::new("tar");
        tar.arg("-xzf").arg(self.file(archive)).arg("--strip-components=1").arg("-C").arg(data.path());
        assert!(tar.status().expect("tar is there").success());
        data
    }

    /// Unpacks the data, and starts a platform on it.
    async fn open(self, way: Way) -> Stored {
        let data = self.unpack(if way == Way::Backup { "backup.tar.gz" } else { "data.tar.gz" });
        if way == Way::Backup {
            assert!(data.answer(&["backup", "--verify", "."]).await.contains("the state of account"));
        }
        let place = data.path().join("platform/place");
        if way == Way::Upgrade && place.exists() {
            fs::remove_file(place).expect("the folder is ours");
        }
        // The records would expire a year after their creation.
        let path = data.path().join("platform/quorate.db");
        let digest = || sha256(&fs::read(&path).expect("it is there"));
        let former = digest();
        let database = rusqlite::Connection::open(&path).expect("it opens");
        database.execute("UPDATE records SET expires_ms = ?1", [i64::MAX]).expect("it can be written");
        // A sleeper would be woken for its daily check.
        let slept = "UPDATE entries SET value = CAST(json_replace(CAST(value AS TEXT), '$.sleep.since_ms', \
            unixepoch() * 1000) AS BLOB) WHERE CAST(key AS TEXT) = 'sets/timer-s1-0'";
        if self == MESSAGES && way == Way::Upgrade {
            database.execute(slept, []).expect("it can be written");
        }
        drop(database);
        // A platform refuses a backup whose database differs from its manifest.
        if let Ok(manifest) = fs::read_to_string(data.path().join("backup.json")) {
            data.file("backup.json", &manifest.replace(&former, &digest()));
        }
        let stored = self.up_on(data).await;
        if way == Way::Backup {
            let data = &stored.platform.data;
            let mut names = fs::read_dir(data.path())
                .expect("it is there")
                .flatten()
                .filter_map(|entry| entry.file_name().into_string().ok());
            let kept = names.find(|name| name.starts_with("backup-")).expect("the backup is kept");
            assert!(data.answer(&["backup", "--verify", &kept]).await.contains("the state of account"));
        }
        stored
    }

    async fn up_on(self, data: Data) -> Stored {
        // The autoscaler would remove the idle set of `add`, or add a second one. Another set has other keys.
        let mut config = self.text("quorate.toml").replace("pods_max = 2\n", "");
        if !config.contains("[functions.add]") {
            config += "\n[functions.add]\n";
        }
        let config = config.replace("[functions.add]\n", "[functions.add]\npods_min = 1\npods_max = 1\n");
        Stored { release: self, platform: Platform::up_on(data, &config).await }
    }

    /// What `quorate verify` says about the receipt.
    async fn verify(self, module: Option<&str>) -> String {
        let (receipt, keys) = (self.file("receipt.json"), self.file("keys.json"));
        let module = module.map(|module| self.file(module));
        let mut arguments = vec!["verify", &receipt, "--keys", &keys];
        arguments.extend(module.iter().flat_map(|module| ["--module", module]));
        Data::empty().answer(&arguments).await
    }
}

/// A platform on the data of a release. It is asked with the tokens of that release.
struct Stored {
    release: Release,
    platform: Platform,
}

impl Stored {
    /// The status and body of the answer to a POST request with an `Idempotency-Key`.
    async fn post(&self, key: &str, path: &str, body: &str) -> (u16, Vec<u8>) {
        let token = format!("Bearer {}", self.release.text("token-submit.txt"));
        let request = self.platform.http.post(&format!("{}{path}", self.platform.url));
        let request = request.header("authorization", &token).header("idempotency-key", key);
        let answer = request.body(body.to_owned()).send().await.expect("the gateway answers");
        (answer.status.as_u16(), answer.body.to_vec())
    }

    async fn expression(&self, key: &str, expression: &str) -> Value {
        let body = json!({ "expression": expression }).to_string();
        serde_json::from_slice(&self.post(key, "/v1/expressions?wait=60", &body).await.1).expect("JSON")
    }

    async fn get(&self, path: &str) -> Value {
        let token = format!("Bearer {}", self.release.text("token-admin.txt"));
        let answer = self.platform.try_send(Method::GET, path, &[("authorization", &token)], "").await;
        let answer = answer.expect("the gateway answers");
        assert_eq!(answer.status, 200, "{path}: {answer:?}");
        answer.json()
    }

    /// The output of a command that has to succeed.
    async fn command(&self, arguments: &[&str]) -> String {
        let token = self.release.file("token-admin.txt");
        self.platform.data.answer(&[arguments, &["--token-file", &token]].concat()).await
    }

    /// The same with `--json`.
    async fn json(&self, arguments: &[&str]) -> Value {
        serde_json::from_str(&self.command(&[arguments, &["--json"]].concat()).await).expect("JSON")
    }

    /// Repeats the expressions that were sent with the keys `order-1`, `order-2` and so on.
    async fn repeat_orders(&self, orders: &[&str]) {
        let answers = self.release.lines("answers.jsonl");
        assert_eq!(answers.len(), orders.len());
        for ((order, before), nth) in orders.iter().zip(answers).zip(1..) {
            assert_eq!(self.expression(&format!("order-{nth}"), order).await, before);
        }
    }

    /// Has the replicas of a set order an operation after those in their journals, and sign it with their former keys.
    async fn sign_with_former_keys(&self, set: &str, expression: &str, result: &str) {
        let body = json!({ "expression": expression, "receipt": true }).to_string();
        let (_, answer) = self.post(set, "/v1/expressions?wait=60", &body).await;
        let answer: Value = serde_json::from_slice(&answer).expect("JSON");
        let receipt = self.get(&format!("/v1/receipts/{}", answer["id"].as_str().expect("an id"))).await;
        let data = &self.platform.data;
        data.file("receipt.json", &receipt.to_string());
        let said = data.answer(&["verify", "receipt.json", "--keys", &self.release.file("keys.json")]).await;
        assert!(said.starts_with(&format!("{expression} = {result}")) && said.contains(set), "{said}");
    }

    /// The entries and alarms of a function, in the form of `state.jsonl`, once no alarm is due.
    async fn state(&self, function: &str) -> Vec<Value> {
        let list = async |route: &str, field: &str| {
            let part = self.get(&format!("/v1/functions/{function}/{route}")).await;
            let items = part[field].as_array().expect("a list").clone();
            assert_eq!(part["count"], items.len());
            items
        };
        let alarms = eventually("due alarms to ring", async || {
            Some(list("alarms", "alarms").await).filter(|alarms| !alarms.iter().any(is_due))
        })
        .await;
        let mut lines = list("state", "entries").await;
        lines.extend(alarms.iter().map(|alarm| json!({ "alarm": alarm["name"], "at_ms": alarm["at_ms"] })));
        lines.iter_mut().for_each(|line| line["function"] = function.into());
        lines
    }

    /// Checks that the functions in these lines have no other entries and alarms, and lack none.
    async fn assert_state(&self, lines: &[Value]) {
        for lines in lines.chunk_by(|one, next| one["function"] == next["function"]) {
            let mut expected = lines.to_vec();
            expected.sort_by_key(|line| (line["alarm"].is_string(), line["key"].as_str().map(str::to_owned)));
            assert_eq!(self.state(lines[0]["function"].as_str().expect("a name")).await, expected);
        }
    }

    /// Checks that `timer` has its entry and its alarm.
    async fn assert_timer(&self) {
        let mut state = self.release.state();
        state.retain(|line| line["function"] == "timer");
        assert_eq!(state.len(), 2);
        self.assert_state(&state).await;
    }

    /// Waits until `account` has this many replicas, all of which are ready.
    async fn await_replicas(&self, count: usize) {
        eventually(&format!("{count} ready replicas of account"), async || {
            let mut all: Vec<Status> = serde_json::from_value(self.get("/v1/status").await).expect("a list");
            all.retain(|it| {
                it.daemon == "replica" && it.set.as_ref().is_some_and(|set| set.starts_with("account-"))
            });
            (all.len() == count && all.iter().all(|replica| replica.state == "ready")).then_some(())
        })
        .await;
    }

    /// Stops the platform, and checks that no replica was taken for a liar. Returns the data and the faults.
    async fn stop(self) -> (Data, Vec<Value>) {
        let faults: Vec<Value> = serde_json::from_value(self.get("/v1/faults").await).expect("a list");
        assert!(faults.iter().all(|fault| fault["how"] != "lying"), "{faults:?}");
        (self.platform.stop().await, faults)
    }
}

/// Whether this is an alarm whose time has passed.
fn is_due(line: &Value) -> bool {
    let now_ms = UNIX_EPOCH.elapsed().expect("it is after 1970").as_millis();
    line["at_ms"].as_u64().is_some_and(|at_ms| u128::from(at_ms) <= now_ms)
}

#[track_caller]
fn assert_killed(faults: &[Value], id: &str, pod: &str) {
    let fault = faults.iter().find(|fault| fault["id"] == id).unwrap_or_else(|| panic!("{faults:?}"));
    assert_eq!((&fault["pod"], &fault["how"]), (&json!(pod), &json!("killed")));
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_platform_continues_with_the_data_of_an_earlier_version() {
    let stored = ARITHMETIC.open(Way::Upgrade).await;
    stored.repeat_orders(&["((3+5)*(4/2))", "1/3+1/6", "2-7", "1/(2-2)", "0.1+0.2", "2*3*4*5*6*7"]).await;
    // All four operators work with the former identities and journals.
    assert_eq!(stored.expression("new", "(7-3)*(9/3)+1/2").await["result"], "12.5");
    stored.sign_with_former_keys("add-0", "3+5", "8").await;
    assert_killed(&stored.stop().await.1, "01a29496-f7b5-72c8-a29e-9f2c187eed7a", "add-0-replica-0");
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_platform_continues_with_the_functions_of_an_earlier_version() {
    continues_with_functions(Way::Upgrade).await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_platform_continues_with_a_copy_of_the_functions_of_an_earlier_version() {
    continues_with_functions(Way::Copy).await;
}

async fn continues_with_functions(way: Way) {
    let stored = FUNCTIONS.open(way).await;
    let orders =
        ["((3+5)*(4/2))", "2^10 - max(3, 7)", "price(120, 250) * 1.19", "1/(2-2)", "round(10/3) + abs(-2)"];
    stored.repeat_orders(&orders).await;
    let shout = async |key, body| stored.post(key, "/v1/functions/shout?wait=60", body).await;
    let shouted = (200, FUNCTIONS.text("shout.txt").into_bytes());
    assert_eq!(shout("call-1", "gruß").await, shouted);
    assert_eq!(shout("call-1", "other").await.0, 422);
    assert_eq!(shout("new-call", "gruß").await, shouted);
    // A copy needs new keys for each of nine sets, which a busy machine can't generate while one request waits.
    let growing = [
        ("price(2, 250)", "500"),
        ("2^3", "8"),
        ("8 * max(1, 2)", "16"),
        ("round(abs(-10) / 3)", "3"),
        ("price(2, 250) + 2^3 * max(1, 2) - round(abs(-10) / 3)", "513"),
    ];
    for (expression, result) in growing {
        let answer = stored.expression(&format!("new-{result}"), expression).await;
        assert_eq!(answer["result"], result, "{answer}");
    }
    if way == Way::Upgrade {
        stored.sign_with_former_keys("add-0", "3+5", "8").await;
    }
    assert_killed(&stored.stop().await.1, "01a29cfd-d3d3-710e-9ad6-dcc7ae7bd248", "add-0-replica-2");
}

/// The journals have to replay to the same state. It depends on the times and random numbers of `dice`, and on how fuel is
/// counted: one call of `burn` used exactly what it may, and another one ran out.
#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn functions_have_the_state_that_an_earlier_version_had_when_it_was_killed() {
    continues_with_state(STATE, Way::Upgrade).await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn functions_have_the_state_in_a_copied_folder_of_an_earlier_version() {
    continues_with_state(STATE, Way::Copy).await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn functions_have_the_state_in_a_backup_of_an_earlier_version() {
    continues_with_state(STATE, Way::Backup).await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn alarms_and_a_grown_state_continue_where_an_earlier_version_was_killed() {
    continues_with_state(ALARMS, Way::Upgrade).await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn alarms_and_a_grown_state_continue_in_a_copied_folder_of_an_earlier_version() {
    continues_with_state(ALARMS, Way::Copy).await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn alarms_and_a_grown_state_continue_in_a_backup_of_an_earlier_version() {
    continues_with_state(ALARMS, Way::Backup).await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn states_beside_a_sleeper_continue_where_an_earlier_version_was_killed() {
    continues_with_state(MESSAGES, Way::Upgrade).await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn states_beside_a_sleeper_continue_in_a_copied_folder_of_an_earlier_version() {
    continues_with_state(MESSAGES, Way::Copy).await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn states_beside_a_sleeper_continue_in_a_backup_of_an_earlier_version() {
    continues_with_state(MESSAGES, Way::Backup).await;
}

async fn continues_with_state(release: Release, way: Way) {
    let (version, replicas) = if release == STATE { (2, 4) } else { (1, 7) };
    let stored = release.open(way).await;
    for call in release.lines("calls.jsonl") {
        let [key, path, body] = ["key", "path", "body"].map(|field| call[field].as_str().expect("a text"));
        let (status, answer) = stored.post(key, path, body).await;
        let shown = String::from_utf8_lossy(&answer);
        assert!(call["status"] == status && call["answer_hex"] == hex::encode(&answer), "{key}: {shown}");
    }
    assert_eq!(stored.post("call-11", "/f/env/c", "").await.0, 422, "it was sent to another path");
    let mut state = release.state();
    stored.assert_state(&state).await;
    assert_eq!(stored.get("/v1/functions/account").await["current"], version);
    stored.await_replicas(replicas).await;
    eventually("that each state has an id", async || {
        stored.get("/v1/states").await.as_array()?.iter().all(|state| state["id"].is_string()).then_some(())
    })
    .await;
    // It has one word from a variable, and one from a secret.
    assert_eq!(stored.post("new-request", "/f/env/c", "").await, (200, b"live hunter2 /c\n".into()));

    if way == Way::Upgrade {
        stored.sign_with_former_keys("add-0", "3+5", "8").await;
        stored.sign_with_former_keys("account-s1-0", r#"account.balance("ada")"#, "75").await;
    }

    // What this version adds to the data survives a restart, too.
    let transfer = r#"{"from":"ada","to":"bob","amount":25}"#;
    let answer = stored.post("new-call", "/v1/functions/account.transfer?wait=60", transfer).await;
    assert_eq!(answer, (200, br#"{"balance":50}"#.into()));
    (state[0]["value"], state[1]["value"]) = ("50".into(), "150".into());
    let stored = release.up_on(stored.stop().await.0).await;
    stored.assert_state(&state).await;
    stored.stop().await;
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_state_that_an_earlier_version_saved_is_restored_with_its_alarm() {
    for release in [ALARMS, MESSAGES] {
        let platform = Platform::up(NONE).await;
        platform.data.answer(&["deploy", &release.file("timer.wasm")]).await;
        platform.data.answer(&["functions", "restore", "timer", &release.file("timer.state")]).await;
        let stored = Stored { release, platform };
        stored.assert_timer().await;
        stored.stop().await;
    }
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn receipts_of_an_earlier_version_are_valid() {
    for (release, module, proven) in [
        (ARITHMETIC, None, "a*(b+1)+c = 29/3 with a = 2, b = 1/3, c = 7"),
        (FUNCTIONS, Some("price.wasm"), "price(a, 250)+1 = 501 with a = 2"),
        (STATE, Some("account.wasm"), r#"account.balance("ada") + account.balance("bob") = 200"#),
        (ALARMS, Some("account.wasm"), r#"account.balance("ada") + account.balance("bob") = 200"#),
        (MESSAGES, Some("account.wasm"), r#"account.balance("ada") + account.balance("bob") = 200"#),
    ] {
        let said = release.verify(module).await;
        assert!(said.starts_with(proven), "{said}");
    }
}
