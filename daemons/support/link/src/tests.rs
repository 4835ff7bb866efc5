use super::*;
use wasmi::{Caller, Engine, Extern, Linker, Module, Store};

/// `run` adds up a byte of the memory, a function in the table, a variable, and an import that takes the detour.
const COMPONENT: &str = r#"(component
  (core module $detour
    (table (export "$imports") 1 funcref)
    (func (export "twice") (param i32) (result i32) unreachable))
  (core module $main
    (memory (export "memory") 1)
    (table (export "table") 4 funcref)
    (global (export "base") i32 (i32.const 2))
    (global (export "symbol") (mut i32) (i32.const 700))
    (global (export "counter") (mut i32) (i32.const 299))
    (func (export "unused") (result f64) (f64.const 1234.5))
    (data (i32.const 700) "\01"))
  (core module $library
    (import "env" "memory" (memory 1))
    (import "env" "table" (table 1 funcref))
    (import "env" "base" (global $base i32))
    (import "env" "counter" (global $counter (mut i32)))
    (import "GOT.mem" "symbol" (global $symbol (mut i32)))
    (import "a:b/c@0.2.0" "twice" (func $twice (param i32) (result i32)))
    (func $twenty (result i32) (i32.const 20))
    (elem (offset (i32.add (global.get $base) (i32.const 1))) func $twenty)
    (func (export "run") (result i32)
      (global.set $counter (i32.add (global.get $counter) (i32.const 1)))
      (block (result i32 i32) (i32.load8_u (global.get $symbol)) (call_indirect (result i32) (i32.const 3)))
      i32.add
      (i32.add (global.get $counter))
      (i32.add (call $twice (i32.const 2000)))))
  (core instance $detour (instantiate $detour))
  (core instance $main (instantiate $main))
  (core instance (instantiate $library
    (with "env" (instance $main))
    (with "GOT.mem" (instance (export "symbol" (global $main "symbol"))))
    (with "a:b/c@0.2.0" (instance (export "twice" (func $detour "twice")))))))"#;

const GLUE: &str = r##"(module
  (memory (export "memory") (import "component" "memory") 0)
  (func (export "sum") (import "component" "run") (result i32))
  (func (export "#missing") (import "quorate" "fail") (param i32 i32))
  (func (export "a:b/c#twice") (param i32) (result i32) (i32.add (local.get 0) (local.get 0))))"##;

fn binary(text: &str) -> Vec<u8> {
    wat::parse_str(text).unwrap()
}

/// Checks the result of `sum`, or the message with which linking or calling fails.
#[track_caller]
fn check(component: &str, glue: &str, image: Option<&[u8]>, expected: &str) {
    let found = link(&binary(component), &binary(glue), image).map(|module| call(&module));
    assert_eq!(found.unwrap_or_else(|error| error.to_string()), expected);
}

fn call(module: &[u8]) -> String {
    let engine = Engine::default();
    let (mut store, mut linker) = (Store::new(&engine, String::new()), Linker::new(&engine));
    let fail = |mut caller: Caller<'_, String>, from: u32, length: u32| {
        let memory = caller.get_export("memory").and_then(Extern::into_memory).unwrap();
        let message = memory.data(&caller)[from as usize..][..length as usize].to_vec();
        *caller.data_mut() = String::from_utf8(message).unwrap();
    };
    linker.func_wrap("quorate", "fail", fail).unwrap();
    let instance = linker.instantiate_and_start(&mut store, &Module::new(&engine, module).unwrap()).unwrap();
    let sum = instance.get_typed_func::<(), i32>(&store, "sum").unwrap().call(&mut store, ());
    sum.map_or_else(|_| store.into_data(), |sum| sum.to_string())
}

#[test]
fn modules_keep_their_memory_table_globals_and_imports() {
    check(COMPONENT, GLUE, None, "4321");
}

#[test]
fn an_image_replaces_the_data() {
    check(COMPONENT, GLUE, Some(&[&[1][..], &[0; 699], &[7]].concat()), "4327");
    check(COMPONENT, GLUE, Some(&[0; 1024]), "4320");
    check(&COMPONENT.replace("700", "70000"), GLUE, Some(&vec![5; 70_001]), "4325");
}

#[test]
fn an_import_without_glue_fails_with_its_name() {
    check(COMPONENT, &GLUE.replace("#twice", "#other"), None, "a:b/c#twice is not available");
}

#[test]
fn unreachable_functions_are_left_out() {
    let has_unused = |bytes: &[u8]| bytes.windows(8).any(|part| part == 1234.5_f64.to_le_bytes());
    assert!(has_unused(&binary(COMPONENT)));
    assert!(!has_unused(&link(&binary(COMPONENT), &binary(GLUE), None).unwrap()));
}

#[test]
fn glue_that_does_not_fit_is_refused() {
    for (from, to, name) in [
        ("\"run\"", "\"walk\"", "component#walk"),
        ("\"run\"", "\"unused\"", "component#unused"),
        ("(param i32)", "(param i32 i32)", "a:b/c#twice"),
    ] {
        check(COMPONENT, &GLUE.replace(from, to), None, &LinkError::Mismatch(name.into()).to_string());
    }
}

#[test]
fn other_layouts_are_refused() {
    for (from, to, what) in [
        ("$imports", "second", "modules that don't share one memory and one table"),
        ("(data", "(func $begin) (start $begin) (data", "start functions"),
        ("global.set $counter", "global.set $symbol", "code that moves a symbol"),
    ] {
        check(&COMPONENT.replace(from, to), GLUE, None, &LinkError::Unsupported(what).to_string());
    }
}

#[test]
fn damaged_input_causes_no_panic() {
    let (component, glue) = (binary(COMPONENT), binary(GLUE));
    assert!(matches!(link(&glue, &component, None), Err(LinkError::Invalid(_))));
    assert!(matches!(link(&component[..100], &glue, None), Err(LinkError::Invalid(_))));
    for position in 0..component.len() {
        for byte in [0, 9, 0xff] {
            let mut damaged = component.clone();
            damaged[position] = byte;
            _ = link(&damaged, &glue, None);
        }
    }
}
