//! Which calls stay on the fast path.

use super::*;
use quorate_formats::state::RULES_OF_KINDS;

/// It changes its state if the body is `w`, and reads the clock if it is `t`.
const PROGRAM: &str = r#"(module
    (import "quorate" "input" (func $input (param i32 i32) (result i32)))
    (import "quorate" "set" (func $set (param i32 i32 i32 i32)))
    (import "wasi_snapshot_preview1" "clock_time_get" (func $time (param i32 i64 i32) (result i32)))
    (memory (export "memory") 1)
    (func (export "_start")
        (drop (call $input (i32.const 0) (i32.const 1)))
        (if (i32.eq (i32.load8_u (i32.const 0)) (i32.const 0x77))
            (then (call $set (i32.const 0) (i32.const 1) (i32.const 0) (i32.const 1))))
        (if (i32.eq (i32.load8_u (i32.const 0)) (i32.const 0x74))
            (then (drop (call $time (i32.const 0) (i64.const 1) (i32.const 8)))))))"#;

fn program(version: u32) -> Replica {
    let mut replica = Replica::new(&wat::parse_str(PROGRAM).expect("it is valid"));
    replica.context.version = version;
    replica
}

fn request(node: u32, method: &str, body: &str) -> Order {
    let variables = format!("SERVER_NAME=shop\nREQUEST_METHOD={method}\nHTTP_X=REQUEST_METHOD=GET\n");
    let operands = [&*variables, body].map(|text| Value::from_text(text).to_bytes().into()).into();
    let plain = call(node, "_start");
    let content = plain.content.map(|content| Content { input: InputKind::Request, operands, ..content });
    Order::Call(Call { content, ..plain })
}

/// Whether a GET, a HEAD and a POST that need no order are answered without one.
fn are_fast(replica: &Replica) -> [bool; 3] {
    ["GET", "HEAD", "POST"].map(|method| matches!(replica.read(&request(99, method, "")), Reply::Read(_)))
}

#[test]
fn a_post_that_writes_leaves_gets_on_the_fast_path() {
    for (version, gets_stay) in [(RULES_OF_KINDS - 1, false), (RULES_OF_KINDS, true)] {
        let mut replica = program(version);
        assert_eq!(are_fast(&replica), [true; 3]);
        replica.execute(&request(1, "POST", "w"));
        assert_eq!(are_fast(&replica), [gets_stay, gets_stay, false]);
        assert_eq!(replica.read(&request(2, "GET", "w")), Reply::NeedsOrder(true));
        replica.execute(&request(2, "GET", "w"));
        assert_eq!(are_fast(&replica), [false; 3]);
    }
}

#[test]
fn only_the_call_that_reads_the_clock_is_ordered() {
    for (version, others_stay) in [(RULES_OF_KINDS - 1, false), (RULES_OF_KINDS, true)] {
        let mut replica = program(version);
        assert_eq!(replica.read(&request(1, "GET", "t")), Reply::NeedsOrder(!others_stay));
        replica.execute(&request(1, "GET", "t"));
        assert_eq!(are_fast(&replica), [others_stay; 3]);
    }
}
