;; A program with named functions. Tests add the exports of a migration at its end.
(module
  (import "wasi_snapshot_preview1" "proc_exit" (func (param i32)))
  (import "quorate" "input" (func $input (param i32 i32) (result i32)))
  (import "quorate" "output" (func $output (param i32 i32)))
  (import "quorate" "fail" (func $fail (param i32 i32)))
  (import "quorate" "get" (func $get (param i32 i32 i32 i32) (result i32)))
  (import "quorate" "set" (func $set (param i32 i32 i32 i32)))
  (import "quorate" "next" (func $next (param i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 1)
  ;; A value is at address 1, and the input or a key at 16.
  (data (i32.const 0) "n")
  (func $read (result i32) (call $input (i32.const 16) (i32.const 1024)))

  ;; Raises the digit of a key, or sets it to 1.
  (func $raise (param $key i32) (param $length i32)
    (i32.store8 (i32.const 1) (i32.const 0x30))
    (drop (call $get (local.get $key) (local.get $length) (i32.const 1) (i32.const 1)))
    (i32.store8 (i32.const 1) (i32.add (i32.load8_u (i32.const 1)) (i32.const 1)))
    (call $set (local.get $key) (local.get $length) (i32.const 1) (i32.const 1)))

  ;; Raises `n`, and writes the body of the request as its response.
  (func (export "_start")
    (call $raise (i32.const 0) (i32.const 1))
    (call $output (i32.const 16) (call $read)))

  ;; These take a key, and return its digit.
  (func (export "raise")
    (call $raise (i32.const 16) (call $read))
    (call $output (i32.const 1) (i32.const 1)))
  (func (export "digit")
    (drop (call $get (i32.const 16) (call $read) (i32.const 1) (i32.const 1)))
    (call $output (i32.const 1) (i32.const 1)))

  (func (export "_alarm") (call $raise (i32.const 0) (i32.const 1)))

  ;; Raises the digits of some keys after the cursor. It fails at a key that begins with `~`.
  (func $step (param $count i32) (local $length i32)
    (local.set $length (call $read))
    (loop
      (local.set $length (call $next (i32.const 16) (local.get $length) (i32.const 16) (i32.const 1024)))
      (if (i32.le_s (local.get $length) (i32.const 0)) (then (return)))
      (if (i32.eq (i32.load8_u (i32.const 16)) (i32.const 0x7e)) (then (call $fail (i32.const 16) (local.get $length))))
      (call $raise (i32.const 16) (local.get $length))
      (br_if 0 (local.tee $count (i32.sub (local.get $count) (i32.const 1)))))
    (call $output (i32.const 16) (local.get $length)))
  ;; more
)
