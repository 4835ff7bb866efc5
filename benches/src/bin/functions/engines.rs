//! Calls of the examples in each engine, each in a new instance, and as native code.

use crate::cases::{CASES, Case, built, medians, micros, own_cpu};
use quorate_wasm::{Call, CallLimits, Input, Module, Rule, Surroundings, World};
use std::fs;

const REQUEST: &str = "REQUEST_METHOD=GET\nSERVER_PROTOCOL=HTTP/1.1\nHTTP_HOST=localhost";

fn call(module: &Module, body: &[u8]) -> Call {
    request(module, format!("{REQUEST}\nREQUEST_URI=/Ada\nPATH_INFO=/Ada").as_bytes(), body)
}

fn request(module: &Module, variables: &[u8], body: &[u8]) -> Call {
    let (world, input) = (World { time: 1 << 60, seed: [7; 32] }, Input::Request { variables, body });
    module.call_within(&world, "_start", input, &CallLimits::default(), Surroundings::default())
}

pub(crate) fn measure(turns: usize) {
    println!(
        "| CPU µs for a call | native | first rule | interpreted | compiled | ÷ native | first rule ÷ compiled | fuel | ms to compile |"
    );
    println!("| --- | ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: |");
    for case in CASES {
        let (bytes, input) = (fs::read(case.module()).expect("it was built"), case.input());
        // The first rule has no snapshots, and a program in Go can't do without its own.
        let plain =
            if case == Case::Go { fs::read(built("go/plain")).expect("it was built") } else { bytes.clone() };
        let load = |bytes, rule| Module::with_rule(bytes, rule).expect("it is accepted");
        let modules =
            [load(&plain, Rule::First), load(&bytes, Rule::Second).interpreted(), load(&bytes, Rule::Second)];
        let start = own_cpu();
        assert!(modules[2].compile());
        let compiling_ms = (own_cpu() - start).as_millis();
        let calls = modules.each_ref().map(|module| call(module, &input));
        assert!(
            calls.iter().all(|call| call.outcome.is_ok() && call.outcome == calls[0].outcome),
            "{calls:?}"
        );

        let turn = |_| {
            let native = case.native().unwrap_or(f64::NAN);
            let [first, interpreted, compiled] =
                modules.each_ref().map(|module| micros(400, || drop(call(module, &input))));
            [native, first, interpreted, compiled, compiled / native, first / compiled]
        };
        let [native, first, interpreted, compiled, of_native, gain] =
            medians(&(0..turns).map(turn).collect::<Vec<_>>());
        let (name, fuel) = (case.name(), calls[2].fuel);
        let row = format!(
            "| {name} | {native:.0} | {first:.0} | {interpreted:.0} | {compiled:.0} | {of_native:.1} | {gain:.0} | {fuel} | {compiling_ms} |"
        );
        println!("{}", row.replace("NaN", "–"));
    }
    println!("\nA loop in JavaScript has {} rounds within the default fuel.\n", rounds());
}

/// Finds the fuel for a round of the loop in the module of JavaScript.
fn rounds() -> u64 {
    let bytes = fs::read(Case::JavaScript.module()).expect("it was built");
    let module = Module::new(&bytes).expect("it is accepted");
    let [none, many] = [0, 10_000].map(|rounds| {
        let variables = format!("{REQUEST}\nREQUEST_URI=/sum/{rounds}\nPATH_INFO=/sum/{rounds}");
        request(&module, variables.as_bytes(), &[]).fuel
    });
    (CallLimits::default().fuel - none) * 10_000 / (many - none)
}
