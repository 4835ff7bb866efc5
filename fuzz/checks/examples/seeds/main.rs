//! Writes the inputs with which the fuzzers of the libraries begin, as `fuzz/corpus/TARGET/seed-NAME`. Most come from runs of the
//! simulator. Those named `dense` need the most memory that a valid input of their length can.

mod files;
mod messages;
mod proofs;

use std::{fs, path::Path};

use quorate_dag::{Costs, Evaluation, Parameters, Value};
use quorate_fuzz::{dag_snapshot, harness::input::SEPARATOR, scaler_state};
use quorate_scaler::{Policy as _, policy::Name};

/// Writes an input of these parts.
fn write(target: &str, name: &str, parts: impl IntoIterator<Item = Vec<u8>>) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../corpus").join(target);
    let input = Vec::from_iter(parts).join(SEPARATOR);
    let path = folder.join(format!("seed-{}", name.to_lowercase()));
    fs::create_dir_all(folder).and_then(|()| fs::write(path, input)).expect("the clone is writable");
}

fn part(head: &[u8], body: &[u8]) -> Vec<u8> {
    [head, body].concat()
}

fn dag() {
    let evaluation = Evaluation::new(dag_snapshot::plan().clone(), &Parameters::new(), &Costs::default());
    let mut evaluation = evaluation.expect("it has no parameters");
    let first = evaluation.start_next().expect("it has nodes");
    write("dag_snapshot", "started", [evaluation.snapshot()]);
    evaluation.lost(first).expect("it was started");
    let mut large = evaluation.clone();
    large
        .complete(
            first,
            format!("{}/1{}", "7".repeat(1000), "0".repeat(999)).parse().expect("it is a number"),
        )
        .expect("it was started");
    write("dag_snapshot", "dense", [large.snapshot()]);
    for step in 0.. {
        write("dag_snapshot", &format!("step-{step}"), [evaluation.snapshot()]);
        if !dag_snapshot::step(&mut evaluation) {
            break;
        }
    }
    for (name, text) in
        [("small", "7".into()), ("fraction", format!("-{}/1{}", "7".repeat(99), "0".repeat(98)))]
    {
        write("dag_parse", name, [text.parse::<Value>().expect("it is a number").to_bytes()]);
    }
    write("dag_parse", "text", [Value::from_text([b'a'; 90]).to_bytes()]);
    write("dag_parse", "empty-text", [Value::from_text([]).to_bytes()]);
    write("dag_parse", "calls", [r#"max(1, abs(-2), min(a, "x\n")) + "y""#.into()]);
    write("dag_parse", "short", ["-a".into()]);
    write("dag_parse", "dense", [format!("{}1", ".5+".repeat(129)).into()]);
    let letters = ('a'..='z').chain('A'..='Z').chain('α'..='ν');
    write(
        "dag_parse",
        "many-names",
        [letters.flat_map(|name| [name, '^']).chain(['1']).collect::<String>().into()],
    );
}

fn scaler() {
    for (number, name) in (0..).zip(Name::ALL) {
        let mut policy = scaler_state::policy(number);
        scaler_state::run(&mut policy, 0..5);
        write(
            "scaler_state",
            name.as_str(),
            [part(&[number], &serde_json::to_vec(&policy.state()).expect("it is data"))],
        );
    }
    let dense = serde_json::json!({"policy": {"threshold": {}}, "memory": {"changes": vec![0; 1025]}});
    write("scaler_state", "dense", [part(&[0], dense.to_string().as_bytes())]);
    for (name, text) in [
        ("longest", "# bin_width_s: 1\n0,1\n7948799,1\n"),
        ("dense", &"1\n".repeat(1025)),
        ("counts", "# bin_width_s: 60\n40\n77.5\n"),
        ("dates", "time;requests\n2026-03-05 08:00;40\n2026-03-05 08:01;\"1.077,5\"\n2026-03-05 08:03;53\n"),
        ("american", "sep=,\ndate,time,count\n3/5/2026,8:00 AM,4\n3/5/2026,9:00 AM,7\n"),
        (
            "totals",
            "timestamp\thttp_requests_total\n1772697600000\t10\n1772697660000\t70\n1772697720000\t5\n",
        ),
        ("log", "  40 [05/Mar/2026:08:00\n  77 [05/Mar/2026:08:01\n"),
        ("prometheus", r#"{"data":{"result":[{"metric":{},"values":[[1772697600,"4"],[1772697660,"7"]]}]}}"#),
        (
            "cloudwatch",
            r#"{"MetricDataResults":[{"Timestamps":["2026-03-05T08:01:00Z","2026-03-05T08:00:00+00:00"],"Values":[7,4]}]}"#,
        ),
        (
            "datapoints",
            r#"{"Datapoints":[{"Timestamp":"2026-03-05T08:00:00Z","Sum":4},{"Timestamp":"2026-03-05T08:01:00Z","Sum":7}]}"#,
        ),
        ("objects", r#"[{"time":0,"requests":4},{"time":60,"requests":null}]"#),
    ] {
        write("scaler_recording", name, [text.into()]);
    }
}

fn main() {
    messages::write_all();
    proofs::write_all();
    files::write_all();
    dag();
    scaler();
}
