//! Calls the function `main` of `greet.js`.

use quorate_function::{fail, input, output};
use rquickjs::{CatchResultExt, Context, Ctx, Function, Object, Runtime};
use std::mem::ManuallyDrop;

thread_local! {
    /// The interpreter with the script. Taking it apart at the end would take longer than the call.
    static SCRIPT: ManuallyDrop<Context> = {
        let runtime = Runtime::new().expect("there is memory");
        let context = Context::full(&runtime).expect("there is memory");
        context.with(|js| load(&js).catch(&js).unwrap_or_else(|error| fail(error)));
        ManuallyDrop::new(context)
    };
}

/// Runs once. Each call begins where this has ended.
#[unsafe(no_mangle)]
pub extern "C" fn _snapshot() {
    SCRIPT.with(|_| {});
}

fn main() {
    let input = String::from_utf8(input()).unwrap_or_else(|error| fail(error));
    SCRIPT.with(|context| {
        context.with(|js| match call(&js, input).catch(&js) {
            Ok(answer) => output(answer),
            Err(error) => fail(error),
        });
    });
}

fn load(js: &Ctx<'_>) -> rquickjs::Result<()> {
    js.globals().set("env", Function::new(js.clone(), |name: String| std::env::var(name).ok())?)?;
    // The generator of QuickJS is seeded before the snapshot, and would give each call the same numbers.
    let random = || (getrandom::u64().expect("there are random numbers") >> 11) as f64 / (1_u64 << 53) as f64;
    js.globals().get::<_, Object>("Math")?.set("random", Function::new(js.clone(), random)?)?;
    js.eval(include_str!("greet.js"))
}

fn call(js: &Ctx<'_>, input: String) -> rquickjs::Result<String> {
    js.globals().get::<_, Function>("main")?.call((input,))
}
