use super::*;
use serde_json::{Value, json};

const POD_START: Duration = Duration::from_secs(120);

struct Stage {
    incarnations: Incarnations,
    now: Instant,
    events: mpsc::UnboundedReceiver<PodEvent>,
    removed: mpsc::UnboundedReceiver<String>,
    _connection_receiver: mpsc::Receiver<(String, ConnectionEvent)>,
}

impl Stage {
    fn new() -> Self {
        let (tell, events) = mpsc::unbounded_channel();
        let (remove, removed) = mpsc::unbounded_channel();
        let (connection_events, connection_receiver) = mpsc::channel(16);
        let incarnations = Incarnations::new(POD_START, Network::plain(), tell, remove, connection_events);
        Self { incarnations, now: Instant::now(), events, removed, _connection_receiver: connection_receiver }
    }

    fn show(&mut self, object: &Value) -> String {
        self.incarnations.show(&serde_json::from_value(object.clone()).unwrap(), self.now);
        self.outcome()
    }

    fn gone(&mut self, object: &str) -> String {
        self.incarnations.gone(object);
        self.outcome()
    }

    fn on_event(&mut self, object: &str, event: ConnectionEvent) -> String {
        self.incarnations.on_connection_event(object, event, self.now);
        self.outcome()
    }

    fn after(&mut self, time: Duration) -> String {
        self.now += time;
        self.incarnations.tick(self.now);
        self.outcome()
    }

    /// The events, followed by the deleted objects, in order.
    fn outcome(&mut self) -> String {
        let mut all = Vec::new();
        while let Ok(event) = self.events.try_recv() {
            all.push(match event {
                PodEvent::Started { incarnation, .. } => format!("{incarnation} runs"),
                PodEvent::Message { incarnation, message, .. } => format!("{incarnation} says {message:?}"),
                PodEvent::Ended { incarnation, status, .. } => format!("{incarnation} ended: {status}"),
            });
        }
        while let Ok(object) = self.removed.try_recv() {
            all.push(format!("-{object}"));
        }
        all.join("; ")
    }
}

fn object(name: &str, incarnation: u64, status: Value) -> Value {
    json!({
        "metadata": { "name": name, "labels": {
            "quorate.io/pod": "add-0-worker", "quorate.io/incarnation": incarnation.to_string() } },
        "status": status,
    })
}

fn state(state: Value) -> Value {
    json!({ "phase": "Running", "podIP": "127.0.0.1", "containerStatuses": [{
        "name": "quorate", "image": "quorate:1", "imageID": "", "ready": false, "restartCount": 0, "state": state }] })
}

fn running(name: &str, incarnation: u64) -> Value {
    object(name, incarnation, state(json!({ "running": {} })))
}

fn deleting(mut object: Value) -> Value {
    object["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
    object["metadata"]["deletionGracePeriodSeconds"] = json!(5);
    object
}

#[tokio::test]
async fn a_pod_starts_sends_a_message_and_ends() {
    let mut stage = Stage::new();
    assert_eq!(stage.show(&object("a", 1, json!({ "phase": "Pending" }))), "");
    assert_eq!(stage.show(&running("a", 1)), "1 runs");
    assert_eq!(stage.show(&running("a", 1)), "");
    assert_eq!(stage.on_event("a", ConnectionEvent::Connected), "");
    assert_eq!(stage.on_event("a", ConnectionEvent::Message(FromPod::Ready)), "1 says Ready");
    assert_eq!(stage.incarnations.running()[0].messages, [FromPod::Ready]);
    let crashed = object("a", 1, state(json!({ "terminated": { "exitCode": 139 } })));
    assert_eq!(stage.show(&crashed), "1 ended: signal: 11; -a");
    assert!(stage.incarnations.running().is_empty());
    assert_eq!(stage.show(&crashed), "");
    assert_eq!(stage.gone("a"), "");
}

#[tokio::test]
async fn a_pod_that_is_being_deleted_ends_when_it_stops_answering() {
    let mut stage = Stage::new();
    stage.show(&running("a", 1));
    stage.on_event("a", ConnectionEvent::Connected);
    assert_eq!(stage.show(&deleting(running("a", 1))), "");
    assert_eq!(stage.on_event("a", ConnectionEvent::Lost), "1 ended: deleted; -a");
    // This pod never answered.
    stage.show(&running("b", 2));
    assert_eq!(stage.show(&deleting(running("b", 2))), "2 ended: deleted; -b");
    // This pod continues to answer, because its node is disconnected from Kubernetes.
    stage.show(&running("c", 3));
    stage.on_event("c", ConnectionEvent::Connected);
    stage.show(&deleting(running("c", 3)));
    assert_eq!(stage.after(Duration::from_secs(5)), "-a; -b");
    assert_eq!(stage.after(Duration::from_secs(3)), "3 ended: deleted; -c");
    // This pod ends together with its object.
    stage.show(&running("d", 4));
    assert_eq!(stage.gone("d"), "4 ended: deleted");
}

#[tokio::test]
async fn a_pod_that_the_service_ended_is_reported_as_stopped() {
    let mut stage = Stage::new();
    stage.show(&running("a", 1));
    assert_eq!(stage.incarnations.to_stop("add-0-worker", Stop::Gently), ["a"]);
    stage.incarnations.stopping("a", Some(Stop::Gently));
    assert!(stage.incarnations.to_stop("add-0-worker", Stop::Gently).is_empty(), "once is enough");
    assert_eq!(stage.incarnations.to_stop("add-0-worker", Stop::Now), ["a"]);
    stage.incarnations.stopping("a", Some(Stop::Now));
    assert!(stage.incarnations.to_stop("add-0-worker", Stop::Gently).is_empty());
    assert_eq!(stage.gone("a"), "1 ended: stopped");
}

#[tokio::test]
async fn a_pod_that_does_not_start_in_time_ends_with_the_reason() {
    let mut stage = Stage::new();
    let unschedulable = json!({ "phase": "Pending", "conditions": [{ "type": "PodScheduled", "status": "False",
        "reason": "Unschedulable", "message": "0/1 nodes are available." }] });
    stage.show(&object("a", 1, unschedulable));
    assert_eq!(stage.after(POD_START - Duration::from_secs(1)), "");
    assert_eq!(
        stage.after(Duration::from_secs(1)),
        "1 ended: it did not start within 120s: no suitable node (Unschedulable): 0/1 nodes are available.; -a"
    );
    assert_eq!(stage.after(Duration::from_secs(4)), "");
    assert_eq!(stage.after(Duration::from_secs(1)), "-a", "until it is gone");
}

#[tokio::test]
async fn the_attempts_to_start_with_a_disk_add_up_until_one_succeeds() {
    let mut stage = Stage::new();
    let fail = |stage: &mut Stage, incarnation: u64, claim: &str| {
        let mut pod = object(&incarnation.to_string(), incarnation, json!({ "phase": "Pending" }));
        let volume = json!({ "name": "data", "persistentVolumeClaim": { "claimName": claim } });
        pod["spec"] = json!({ "containers": [], "volumes": [volume] });
        stage.show(&pod);
        assert!(stage.after(POD_START).contains("did not start"));
    };
    let waited = |stage: &Stage, claim| stage.incarnations.waited("add-0-worker", claim, stage.now);
    fail(&mut stage, 1, "disk");
    fail(&mut stage, 2, "disk");
    assert_eq!((waited(&stage, "disk"), waited(&stage, "successor")), (Some(2 * POD_START), None));
    stage.after(POD_START);
    assert_eq!(waited(&stage, "disk"), None, "a replica that was not replaced is tried again");
    fail(&mut stage, 3, "disk");
    assert_eq!(waited(&stage, "disk"), Some(4 * POD_START));
    fail(&mut stage, 4, "successor");
    assert_eq!(waited(&stage, "successor"), Some(POD_START));
    stage.show(&running("5", 5));
    assert_eq!(waited(&stage, "successor"), None);
}

#[tokio::test]
async fn a_pod_that_a_list_lacks_has_ended_unless_it_is_new() {
    let mut stage = Stage::new();
    stage.show(&running("a", 1));
    stage.now += Duration::from_secs(1);
    stage.incarnations.made("b", ("mul-0-worker", 1), None, stage.now);
    stage.incarnations.listed(&BTreeSet::new());
    assert_eq!(stage.outcome(), "1 ended: deleted");
    assert_eq!(stage.incarnations.running()[0].pod, "mul-0-worker");
    // Its object was deleted before the watch reported it.
    assert!(stage.after(POD_START).starts_with("1 ended: it did not start"));
    stage.incarnations.missing("b");
    assert_eq!(stage.after(REMOVE_AGAIN), "");
}

#[tokio::test]
async fn a_pod_that_listens_is_not_sent_its_module_again() {
    let mut stage = Stage::new();
    stage.incarnations.made("a", ("add-0-worker", 1), Some("first.wasm".into()), stage.now);
    stage.show(&running("a", 1));
    let module = stage.incarnations.incarnations["a"].module.subscribe();
    assert_eq!(module.borrow().as_deref(), Some(Path::new("first.wasm")));
    let listening = FromPod::Listening { address: "127.0.0.1:7401".into(), transport: None };
    stage.on_event("a", ConnectionEvent::Message(listening));
    stage.incarnations.send_module("add-0-worker", Path::new("next.wasm"));
    assert_eq!(*module.borrow(), None);
}

#[tokio::test]
async fn the_later_of_two_incarnations_stays() {
    let mut stage = Stage::new();
    stage.show(&running("a", 1));
    assert_eq!(stage.show(&running("b", 2)), "1 ended: a newer incarnation replaced it; 2 runs; -a");
    assert_eq!(stage.show(&running("c", 2)), "-c", "one that was made twice");
    assert_eq!(stage.show(&running("d", 1)), "-d");
    let running: Vec<_> = stage.incarnations.running().iter().map(|pod| pod.incarnation).collect();
    assert_eq!(running, [2]);
}

#[tokio::test]
async fn the_latest_incarnation_receives_the_messages() {
    let mut stage = Stage::new();
    stage.show(&running("a", 1));
    let peers = |port: u16| ToPod::Peers { transports: vec![Some(format!("10.0.0.1:{port}"))] };
    let order = ToPod::Reconfigure { order: "00".into() };
    for message in [&peers(1), &order, &peers(2)] {
        stage.incarnations.tell("add-0-worker", message);
        stage.incarnations.tell("nobody", message);
    }
    assert_eq!(
        *stage.incarnations.incarnations["a"].to_pod.borrow(),
        [order, peers(2)],
        "the latest of each kind"
    );
}

fn on_node(mut object: Value, pod: &str, node: &str) -> Value {
    object["metadata"]["labels"]["quorate.io/pod"] = json!(pod);
    object["spec"] = json!({ "containers": [], "nodeName": node });
    object
}

#[tokio::test]
async fn a_node_is_avoided_for_a_while_once_all_its_pods_are_silent() {
    let mut stage = Stage::new();
    for name in ["a", "b"] {
        stage.show(&on_node(running(name, 1), name, "node-1"));
        stage.on_event(name, ConnectionEvent::Connected);
    }
    stage.on_event("a", ConnectionEvent::Lost);
    assert_eq!(stage.incarnations.silent_nodes(stage.now), [""; 0], "only a process hangs");
    stage.on_event("b", ConnectionEvent::Lost);
    assert_eq!(stage.incarnations.silent_nodes(stage.now), ["node-1"]);
    stage.on_event("b", ConnectionEvent::Connected);
    assert_eq!(stage.incarnations.silent_nodes(stage.now), [""; 0], "it is back");
    stage.on_event("b", ConnectionEvent::Lost);
    stage.incarnations.silent_nodes(stage.now);
    ["a", "b"].into_iter().for_each(|name| _ = stage.gone(name));
    assert_eq!(stage.incarnations.silent_nodes(stage.now + AVOID / 2), ["node-1"]);
    assert_eq!(stage.incarnations.silent_nodes(stage.now + AVOID), [""; 0]);
}

#[tokio::test]
async fn a_pod_leaves_a_node_that_does_not_take_it_unless_it_has_no_other() {
    let mut stage = Stage::new();
    let pending = |name, status| on_node(object(name, 1, status), name, "node-1");
    stage.show(&pending("a", json!({ "phase": "Pending" })));
    stage.show(&pending("b", json!({ "phase": "Pending", "startTime": "2026-01-01T00:00:00Z" })));
    assert_eq!(stage.after(ACKNOWLEDGE), "1 ended: its node did not take it within 10s; -a");
    stage.gone("a");
    let mut next = serde_json::from_value(pending("c", json!({ "phase": "Pending" }))).unwrap();
    manifest::avoid(&mut next, &stage.incarnations.silent_nodes(stage.now));
    stage.show(&json!(next));
    assert_eq!(stage.after(2 * ACKNOWLEDGE), "");
}
