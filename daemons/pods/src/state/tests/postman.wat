;; Sends, receives and emits what its input says.
(module
  (import "quorate" "input" (func $input (param i32 i32) (result i32)))
  (import "quorate" "output" (func $output (param i32 i32)))
  (import "quorate" "fail" (func $fail (param i32 i32)))
  (import "quorate" "get" (func $get (param i32 i32 i32 i32) (result i32)))
  (import "quorate" "set" (func $set (param i32 i32 i32 i32)))
  (import "quorate" "caller" (func $caller (param i32 i32) (result i32)))
  (import "quorate" "send" (func $send (param i32 i32 i32 i32 i32 i32 i32)))
  (import "quorate" "reply" (func $reply (param i32 i32 i32 i32) (result i32)))
  (import "quorate" "emit" (func $emit (param i32 i32 i32 i32)))
  (import "quorate" "cursor" (func $cursor (param i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 1)
  (data (i32.const 0) "gotheardmended:tag:outcome:status\n ")
  ;; A line is built from 1024 on, and the input or an entry lies from 16384 on.
  (global $end (mut i32) (i32.const 1024))

  (func $room (param $bytes i32) (result i32)
    (drop (memory.grow (i32.div_u (i32.add (local.get $bytes) (i32.const 32768)) (i32.const 65536))))
    (local.get $bytes))
  (func $read (result i32)
    (call $input (i32.const 16384) (call $room (call $input (i32.const 0) (i32.const 0)))))
  (func $entry (param $key i32) (param $length i32) (result i32) (local $bytes i32)
    (local.set $bytes (call $get (local.get $key) (local.get $length) (i32.const 0) (i32.const 0)))
    (if (i32.lt_s (local.get $bytes) (i32.const 0)) (then (return (i32.const 0))))
    (call $get (local.get $key) (local.get $length) (i32.const 16384) (call $room (local.get $bytes))))
  (func $is_bang (param $at i32) (result i32) (i32.eq (i32.load8_u (local.get $at)) (i32.const 33)))

  ;; Lengthens the line by what was just written there, at most 200 bytes, and by one sign.
  (func $word (param $bytes i32) (param $sign i32)
    (if (i32.gt_s (local.get $bytes) (i32.const 200)) (then (local.set $bytes (i32.const 200))))
    (if (i32.gt_s (local.get $bytes) (i32.const 0)) (then (global.set $end (i32.add (global.get $end) (local.get $bytes)))))
    (i32.store8 (global.get $end) (local.get $sign))
    (global.set $end (i32.add (global.get $end) (i32.const 1))))
  (func $field (param $name i32) (param $length i32)
    (call $word (call $reply (local.get $name) (local.get $length) (global.get $end) (i32.const 200)) (i32.const 32)))
  ;; Ends the line with the input, and appends it to an entry.
  (func $keep (param $key i32) (param $length i32) (local $former i32) (local $more i32)
    (call $word (call $input (global.get $end) (i32.const 200)) (i32.const 10))
    (local.set $former (call $entry (local.get $key) (local.get $length)))
    (local.set $more (i32.sub (global.get $end) (i32.const 1024)))
    (memory.copy (i32.add (i32.const 16384) (local.get $former)) (i32.const 1024) (local.get $more))
    (call $set (local.get $key) (local.get $length) (i32.const 16384) (i32.add (local.get $former) (local.get $more))))

  ;; The input has the target, the body and the options of each message, each after its length. A `!` at its end fails the call.
  (func (export "send") (local $at i32) (local $end i32) (local $body i32) (local $options i32)
    (local.set $at (i32.const 16384))
    (local.set $end (i32.add (local.get $at) (call $read)))
    (loop $each
      (local.set $body (i32.add (i32.add (local.get $at) (i32.const 4)) (i32.load (local.get $at))))
      (local.set $options (i32.add (i32.add (local.get $body) (i32.const 4)) (i32.load (local.get $body))))
      (call $send
        (i32.add (local.get $at) (i32.const 4)) (i32.load (local.get $at))
        (i32.add (local.get $body) (i32.const 4)) (i32.load (local.get $body))
        (i32.add (local.get $options) (i32.const 4)) (i32.load (local.get $options))
        (i32.const 64))
      (local.set $at (i32.add (i32.add (local.get $options) (i32.const 4)) (i32.load (local.get $options))))
      (br_if $each (i32.lt_u (i32.add (local.get $at) (i32.const 1)) (local.get $end))))
    (if (i32.lt_u (local.get $at) (local.get $end)) (then (call $fail (local.get $at) (i32.const 1))))
    (call $output (i32.const 64) (i32.const 36)))

  ;; Appends its caller and its input to the entry `got`, and returns the input. An input that begins with `!` is refused.
  (func (export "note") (local $bytes i32)
    (call $word (call $caller (global.get $end) (i32.const 200)) (i32.const 32))
    (call $keep (i32.const 0) (i32.const 3))
    (local.set $bytes (call $read))
    (if (call $is_bang (i32.const 16384)) (then (call $fail (i32.const 16384) (local.get $bytes))))
    (call $output (i32.const 16384) (local.get $bytes)))

  ;; Appends tag, outcome, status and body to the entry `heard`. With a tag that begins with `!`, it fails until `mend` is called.
  (func (export "_reply")
    (call $field (i32.const 14) (i32.const 4))
    (call $field (i32.const 18) (i32.const 8))
    (call $field (i32.const 26) (i32.const 7))
    (call $keep (i32.const 3) (i32.const 5))
    (if (i32.and (call $is_bang (i32.const 1024)) (i32.eqz (call $entry (i32.const 8) (i32.const 6))))
      (then (call $fail (i32.const 1024) (i32.const 1)))))
  (func (export "mend") (call $set (i32.const 8) (i32.const 6) (i32.const 8) (i32.const 6)))

  ;; Writes its input to the log, and sends it to the target that it names.
  (func (export "bounce") (local $bytes i32)
    (local.set $bytes (call $read))
    (i32.store (i32.const 48) (i32.const 16384))
    (i32.store (i32.const 52) (local.get $bytes))
    (drop (call $write (i32.const 2) (i32.const 48) (i32.const 1) (i32.const 56)))
    (call $send (i32.const 16384) (local.get $bytes) (i32.const 16384) (local.get $bytes) (i32.const 0) (i32.const 0) (i32.const 64)))

  ;; The first byte of the input is the topic, and the rest the data. Returns the cursor.
  (func (export "emit")
    (call $emit (i32.const 16384) (i32.const 1) (i32.const 16385) (i32.sub (call $read) (i32.const 1)))
    (call $output (i32.const 64) (call $cursor (i32.const 64) (i32.const 64))))

  (func (export "got") (call $output (i32.const 16384) (call $entry (i32.const 0) (i32.const 3))))
  (func (export "heard") (call $output (i32.const 16384) (call $entry (i32.const 3) (i32.const 5))))
  (func (export "double") (param i64) (result i64) (i64.add (local.get 0) (local.get 0))))
