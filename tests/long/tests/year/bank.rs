//! The bank: a module whose state is a log of how often each payment was executed, and a journal of its wires.

/// The names under which it is deployed.
pub(super) const BANKS: [&str; 2] = ["north", "south"];

/// The key that migrations write. All other keys are payments, or count their alarms.
pub(super) const FORMAT: &str = "format";

/// What stands before the key of a payment in that of the entry which counts how often its alarm has rung.
pub(super) const RUNG: &str = "~";

/// What begins the keys of the journal. Its lines have their numbers after it, and the entry without one has the totals.
pub(super) const JOURNAL: &str = "#";

/// The number of coins with which each bank opens.
pub(super) const CAPITAL: i64 = 1_000_000;

/// The message with which `bounce`, `reject` and a failing migration end.
pub(super) const BOUNCED: &str = "bounced";

/// What an edition does with the state that it takes over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Migration {
    None,
    Succeeds,
    /// It logs a payment that nobody has ordered, and fails then.
    Fails,
}

/// A module with these functions, which take the key of a payment:
///
/// * `pay` logs the payment, sets its alarm to two seconds later, and returns how often it was executed.
/// * `dawdle` and `crawl` do that after some and after much computation.
/// * `wire` pays, takes a coin from the balance, and sends it to the partner's `credit`, which adds it there.
/// * `stray` sends the coin to the partner's `reject`, which adds it and fails then. `_reply` refunds it.
/// * `bounce` wires, and fails then.
/// * `unpaid` returns 0, or fails if the payment is in the log.
///
/// `edition` tells which module runs, `sent` how many wires the bank has sent, and `ended` how many have their reply.
pub(super) fn module(partner: &str, edition: u64, migration: Migration) -> Vec<u8> {
    let bounce = format!("(call $fail (i32.const 0) (i32.const {}))", BOUNCED.len());
    let migrate = match migration {
        Migration::None => String::new(),
        Migration::Succeeds => format!(
            r#"(func (export "migrate") (call $set (i32.const 32) (i32.const {}) (i32.const 48) (i32.const 8)))"#,
            FORMAT.len()
        ),
        Migration::Fails => format!(r#"(func (export "migrate") (drop (call $pay)) {bounce})"#),
    };
    let (wires, target) = (wires(), partner.len() + ".credit".len());
    let text = format!(
        r#"(module
            (import "quorate" "input" (func $input (param i32 i32) (result i32)))
            (import "quorate" "fail" (func $fail (param i32 i32)))
            (import "quorate" "get" (func $get (param i32 i32 i32 i32) (result i32)))
            (import "quorate" "set" (func $set (param i32 i32 i32 i32)))
            (import "quorate" "set_alarm" (func $set_alarm (param i32 i32 i64)))
            (import "quorate" "send" (func $send (param i32 i32 i32 i32 i32 i32 i32)))
            (import "quorate" "reply" (func $reply (param i32 i32 i32 i32) (result i32)))
            (import "quorate" "request" (func $request (param i32 i32) (result i32)))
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
            {wires}
            (data (i32.const 384) "{partner}.credit") (data (i32.const 416) "{partner}.reject")
            (func $wire (export "wire") (result i64)
                (call $debit (i32.const 384) (i32.const {target}) (i32.const 119 (; w ;))) (call $pay))
            (func (export "stray") (result i64)
                (call $debit (i32.const 416) (i32.const {target}) (i32.const 115 (; s ;))) (call $pay))
            (func (export "reject") (result i64) (call $credit) {bounce})
            (func (export "bounce") (result i64) (call $wire) {bounce})
            (func (export "unpaid") (result i64)
                (if (call $count) (then (call $fail (i32.const 16) (i32.const 11))))
                (i64.const 0))
            (func (export "edition") (result i64) (i64.const {edition}))
            {migrate})"#
    );
    wat::parse_str(text).expect("the bank is a module")
}

/// The part of the module that keeps the journal.
///
/// A line has a letter, the balance after it, the id of the message and, if the bank sends it, the key of the payment. The
/// letter is `w` or `s` for a wire or a stray one, `c` for a credit, or the first one of a reply's outcome.
fn wires() -> String {
    format!(
        r#";; Numbers have eight digits. The totals are the lines at 272, the balance at 280, the wires at 288 and the
        ;; replies at 296. A line is at 512, with its balance at 514, its id at 523 and its payment at 560.
        (data (i32.const 256) "{JOURNAL}") (data (i32.const 272) "00000000{CAPITAL:08}0000000000000000")
        (data (i32.const 320) ":id") (data (i32.const 328) ":outcome") (data (i32.const 512) "{blank:48}")
        (func $load (drop (call $get (i32.const 256) (i32.const 1) (i32.const 272) (i32.const 32))))
        (func $number (param $at i32) (result i64) (local $end i32) (local $number i64)
            (local.set $end (i32.add (local.get $at) (i32.const 8)))
            (loop $digits
                (local.set $number (i64.add (i64.mul (local.get $number) (i64.const 10))
                    (i64.sub (i64.load8_u (local.get $at)) (i64.const 48))))
                (br_if $digits (i32.ne (local.get $end) (local.tee $at (i32.add (local.get $at) (i32.const 1))))))
            (local.get $number))
        (func $add (param $at i32) (param $number i64) (local $left i32)
            (local.set $number (i64.add (local.get $number) (call $number (local.get $at))))
            (local.set $left (i32.const 8))
            (loop $digits
                (i64.store8 (i32.add (local.get $at) (local.tee $left (i32.sub (local.get $left) (i32.const 1))))
                    (i64.add (i64.const 48) (i64.rem_u (local.get $number) (i64.const 10))))
                (local.set $number (i64.div_u (local.get $number) (i64.const 10)))
                (br_if $digits (local.get $left))))
        (func $book (param $letter i32) (param $coins i64) (param $key i32)
            (i64.store (i32.const 257) (i64.load (i32.const 272)))
            (call $add (i32.const 272) (i64.const 1))
            (call $add (i32.const 280) (local.get $coins))
            (i32.store8 (i32.const 512) (local.get $letter))
            (i64.store (i32.const 514) (i64.load (i32.const 280)))
            (call $set (i32.const 256) (i32.const 9) (i32.const 512) (i32.add (i32.const 48) (local.get $key)))
            (call $set (i32.const 256) (i32.const 1) (i32.const 272) (i32.const 32)))
        (func $debit (param $target i32) (param $length i32) (param $letter i32)
            (call $load)
            (call $send (local.get $target) (local.get $length) (i32.const 128) (call $key)
                (i32.const 0) (i32.const 0) (i32.const 523))
            (call $add (i32.const 288) (i64.const 1))
            (call $book (local.get $letter) (i64.const -1) (call $input (i32.const 560) (i32.const 128))))
        (func $credit (export "credit") (result i64)
            (call $load)
            (drop (call $request (i32.const 523) (i32.const 36)))
            (call $book (i32.const 99 (; c ;)) (i64.const 1) (i32.const 0))
            (i64.const 1))
        (func (export "_reply") (local $letter i32)
            (call $load)
            (drop (call $reply (i32.const 320) (i32.const 3) (i32.const 523) (i32.const 36)))
            (drop (call $reply (i32.const 328) (i32.const 8) (i32.const 512) (i32.const 1)))
            (local.set $letter (i32.load8_u (i32.const 512)))
            (call $add (i32.const 296) (i64.const 1))
            (call $book (local.get $letter)
                (i64.extend_i32_u (i32.eq (local.get $letter) (i32.const 114 (; r ;)))) (i32.const 0)))
        (func (export "sent") (result i64) (call $load) (call $number (i32.const 288)))
        (func (export "ended") (result i64) (call $load) (call $number (i32.const 296)))"#,
        blank = ""
    )
}
