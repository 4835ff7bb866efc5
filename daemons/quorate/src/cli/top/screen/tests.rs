//! Tests the screen as text.

use super::*;

const WIDTH: usize = 118;

fn drawn(screen: &Screen, now: Instant) -> String {
    drawn_in(WIDTH, screen, now)
}

fn drawn_in(width: usize, screen: &Screen, now: Instant) -> String {
    let lines = screen.draw(width, now).into_iter().map(|line| {
        let line: String = cut(line, width).into_iter().map(|span| span.text).collect();
        line.trim_end().to_owned() + "\n"
    });
    lines.collect()
}

fn process(set: &str, daemon: &str, index: Option<u32>, state: &str) -> ProcessStatus {
    ProcessStatus {
        daemon: daemon.into(),
        function: Some("add".into()),
        set: Some(set.into()),
        index,
        pid: Some(7),
        pod: None,
        address: Some("127.0.0.1:4000".into()),
        state: state.into(),
        incarnation: Some(2),
        view: index.map(|_| 3),
        primary: index.map(|index| index == 3),
        state_bytes: index.map(|_| 2048),
        time_ahead_s: None,
        answer_bytes: None,
        answer_bytes_max: None,
        key_age_s: None,
        stopped: None,
        build: None,
        interprets: None,
        backlog: None,
        failed_alarms: None,
    }
}

fn scaling(function: &str, observed: f64) -> ScalingStatus {
    ScalingStatus {
        function: function.into(),
        policy: "balanced".into(),
        at_ms: 0,
        valid: true,
        waiting: 12,
        in_service: 8,
        arrivals: 100,
        observed,
        forecast: Some(12.5),
        wait_ms: None,
        ready: 1,
        starting: 2,
        draining: 0,
        start_ms: Some(850),
        wanted: 5,
        desired: 3,
        reason: "pods_max".into(),
    }
}

#[test]
fn an_empty_platform_says_so() {
    let start = Instant::now();
    let mut screen = Screen::new("http://127.0.0.1:7400".into());
    screen.see(PlatformState::default(), start);
    assert_eq!(
        drawn(&screen, start),
        "\
quorate http://127.0.0.1:7400   q quits

FUNCTION
no scaling decisions yet

SET
none; the first request starts one

QUEUE
all empty

FAULT
none
"
    );
}

#[test]
fn eighty_columns_contain_the_whole_reason() {
    let start = Instant::now();
    let mut screen = Screen::new("http://127.0.0.1:7400".into());
    let mut last = scaling("add", 123.0);
    (last.policy, last.reason) = ("threshold>4".into(), "scaled_to_zero".into());
    (last.ready, last.desired, last.wanted) = (10, 12, 1);
    screen.see(PlatformState { scaling: vec![last], ..PlatformState::default() }, start);
    let lines = drawn_in(80, &screen, start);
    let expected = "\
FUNCTION SETS  WAITING RUNNING LOAD FORECAST POLICY      REASON
add      10/12 12      8       123  12       threshold>4 scaled to zero (of 1)
";
    assert!(lines.contains(expected), "{lines}");
}

#[test]
fn a_busy_platform_is_shown_with_the_reasons_for_scaling() {
    let start = Instant::now();
    let mut screen = Screen::new("http://127.0.0.1:7400".into());
    for load in [0.0, 4.0, 8.0] {
        let mut calm = scaling("div", 0.0);
        (calm.forecast, calm.waiting, calm.wanted, calm.reason) = (None, 0, 3, "first_request".into());
        calm.start_ms = None;
        let look = PlatformState { scaling: vec![scaling("add", load), calm], ..PlatformState::default() };
        screen.see(look, start);
    }
    let mut processes =
        vec![process("add-0", "worker", None, "ready"), process("add-1", "worker", None, "paused")];
    for (index, state) in [(0, "ready"), (1, "starting"), (2, "down"), (3, "ready")] {
        processes.push(process("add-0", "replica", Some(index), state));
    }
    let queue = |name: &str, waiting, dead| QueueStatus {
        queue: name.into(),
        waiting,
        in_flight: 0,
        oldest_ms: None,
        dead,
    };
    let fault = FaultStatus {
        id: uuid::Uuid::nil(),
        at_ms: 1_000,
        kind: 3,
        set: "add-0".into(),
        pod: "add-0-replica-2".into(),
        how: "killed".into(),
        alone: false,
        seen: "its probe".into(),
        kinds: Vec::new(),
        accusers: Vec::new(),
        needed: None,
        proven_by: None,
        done: "replaced in 40 ms".into(),
        replaced_ms: Some(40),
    };
    screen.look.processes = processes;
    screen.look.queues = vec![queue("inbound", 0, 0), queue("layer-add", 12, 1)];
    screen.look.faults = vec![fault];
    screen.miss("the gateway does not answer".into());
    assert_eq!(
        drawn(&screen, start + Duration::from_secs(4)),
        "\
quorate http://127.0.0.1:7400   q quits   last answer 4 s ago: the gateway does not answer

FUNCTION SETS  WAITING RUNNING LOAD FORECAST POLICY      REASON                START  LOAD HISTORY
add      1/3   12      8       8.00 12       balanced    pods max (of 5)       0.85 s ▁▅█
div      1/3   0       8       0.00          balanced    first request                ▁▁▁

SET          STATE     REPLICAS  VIEW   INCARNATION  KEEPS     WORKER
add-0        ready     o.xP      3      2            2 KiB     127.0.0.1:4000
add-1        paused                     2                      127.0.0.1:4000

QUEUE                            WAITING   IN FLIGHT   DEAD
layer-add                        12        0           1

FAULT                  TYPE  POD                  HOW       DONE
1970-01-01T00:00:01Z   3     add-0-replica-2      killed    replaced in 40 ms
"
    );
}

#[test]
fn a_long_history_fits_into_a_narrow_screen() {
    let start = Instant::now();
    let mut screen = Screen::new("http://127.0.0.1:7400".into());
    for load in 0..200 {
        screen.see(
            PlatformState { scaling: vec![scaling("add", f64::from(load))], ..PlatformState::default() },
            start,
        );
    }
    assert_eq!(screen.loads["add"].len(), HISTORY);
    for width in [0, 1, 30] {
        let widest = drawn_in(width, &screen, start).lines().map(|line| line.chars().count()).max();
        assert!(widest <= Some(width), "{widest:?}");
    }
    assert_eq!(spark(&VecDeque::from([0.0, 0.0])), "▁▁");
    assert_eq!(spark(&VecDeque::from([f64::NAN, f64::INFINITY])), "▁▁");
}
