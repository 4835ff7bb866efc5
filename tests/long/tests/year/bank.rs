//! The bank: a module whose state is a log of how often each payment was executed.

/// The names under which it is deployed.
pub(super) const BANKS: [&str; 2] = ["north", "south"];

/// The key that migrations write. All other keys are payments, or count their alarms.
pub(super) const FORMAT: &str = "format";

/// What stands before the key of a payment in that of the entry which counts how often its alarm has rung.
pub(super) const RUNG: &str = "~";

/// The message with which `bounce` and a failing migration end.
pub(super) const BOUNCED: &str = "bounced";

/// What an edition does with the state that it takes over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Migration {
    None,
    Succeeds,
    /// It logs a payment that nobody has ordered, and fails then.
    Fails,
}

/// A module with these functions, of which all but the last take the key of a payment:
///
/// * `pay` logs the payment, sets its alarm to two seconds later, and returns how often it was executed.
/// * `dawdle` and `crawl` do that after some and after much computation.
/// * `bounce` logs it, and fails then.
/// * `unpaid` returns 0, or fails if the payment is in the log.
/// * `edition` tells which module runs.
pub(super) fn module(edition: u64, migration: Migration) -> Vec<u8> {
    let bounce = format!("(call $fail (i32.const 0) (i32.const {}))", BOUNCED.len());
    let migrate = match migration {
        Migration::None => String::new(),
        Migration::Succeeds => format!(
            r#"(func (export "migrate") (call $set (i32.const 32) (i32.const {}) (i32.const 48) (i32.const 8)))"#,
            FORMAT.len()
        ),
        Migration::Fails => format!(r#"(func (export "migrate") (drop (call $pay)) {bounce})"#),
    };
    let text = format!(
        r#"(module
            (import "quorate" "input" (func $input (param i32 i32) (result i32)))
            (import "quorate" "fail" (func $fail (param i32 i32)))
            (import "quorate" "get" (func $get (param i32 i32 i32 i32) (result i32)))
            (import "quorate" "set" (func $set (param i32 i32 i32 i32)))
            (import "quorate" "set_alarm" (func $set_alarm (param i32 i32 i64)))
            (import "wasi_snapshot_preview1" "clock_time_get" (func $clock (param i32 i64 i32) (result i32)))
            (memory (export "memory") 1 1)
            (data (i32.const 0) "{BOUNCED}") (data (i32.const 16) "paid before")
            (data (i32.const 32) "{FORMAT}") (data (i32.const 48) "{edition:08}") (data (i32.const 127) "{RUNG}")
            ;; The count is one digit at 64, and the key begins at 128.
            (func $key (result i32) (call $input (i32.const 128) (i32.const 128)))
            (func $count (result i32)
                (i32.store8 (i32.const 64) (i32.const 48))
                (drop (call $get (i32.const 128) (call $key) (i32.const 64) (i32.const 1)))
                (i32.sub (i32.load8_u (i32.const 64)) (i32.const 48)))
            (func $pay (export "pay") (result i64)
                (i32.store8 (i32.const 64) (i32.add (call $count) (i32.const 49)))
                (call $set (i32.const 128) (call $key) (i32.const 64) (i32.const 1))
                (drop (call $clock (i32.const 0) (i64.const 0) (i32.const 72)))
                (call $set_alarm (i32.const 128) (call $key)
                    (i64.add (i64.const 2000) (i64.div_u (i64.load (i32.const 72)) (i64.const 1000000))))
                (i64.extend_i32_u (call $count)))
            (func (export "_alarm") (local $length i32)
                (local.set $length (i32.add (call $key) (i32.const 1)))
                (i32.store8 (i32.const 64) (i32.const 48))
                (drop (call $get (i32.const 127) (local.get $length) (i32.const 64) (i32.const 1)))
                (i32.store8 (i32.const 64) (i32.add (i32.load8_u (i32.const 64)) (i32.const 1)))
                (call $set (i32.const 127) (local.get $length) (i32.const 64) (i32.const 1)))
            (func $spin (param $left i32)
                (loop $more (br_if $more (local.tee $left (i32.sub (local.get $left) (i32.const 1))))))
            (func (export "dawdle") (result i64) (call $spin (i32.const 300000)) (call $pay))
            ;; Machine code leaves a call whose memory can't grow to the interpreter, so this stays slow.
            (func (export "crawl") (result i64)
                (drop (memory.grow (i32.const 1))) (call $spin (i32.const 3000000)) (call $pay))
            (func (export "bounce") (result i64) (call $pay) {bounce})
            (func (export "unpaid") (result i64)
                (if (call $count) (then (call $fail (i32.const 16) (i32.const 11))))
                (i64.const 0))
            (func (export "edition") (result i64) (i64.const {edition}))
            {migrate})"#
    );
    wat::parse_str(text).expect("the bank is a module")
}
