//! Runs the project's scripts in QuickJS, and gives them the platform as `quorateHost`.

#[cfg(feature = "message")]
mod message;

use quorate_function::{self as platform, fail};
use rquickjs::{
    CatchResultExt, Context, Ctx, Error, Exception, FromJs, Function, IntoJs, Module, Object,
    Promise, Result, Runtime, TypedArray, Value,
    loader::{ImportAttributes, Loader, Resolver},
};
use std::mem::ManuallyDrop;

// `SCRIPTS` has the path and the text of each script, and `EXPORTS` the names of the functions.
include!(env!("QUORATE_SCRIPTS"));

thread_local! {
    /// The interpreter with the scripts. Taking it apart would take longer than a call.
    static CONTEXT: ManuallyDrop<Context> = {
        let runtime = Runtime::new().expect("there is memory");
        // Within the 1 MiB of the module, so that endless recursion is an error with a line.
        runtime.set_max_stack_size(896 << 10);
        runtime.set_loader(Scripts, Scripts);
        let context = Context::full(&runtime).expect("there is memory");
        context.with(|js| load(&js).catch(&js).unwrap_or_else(|error| fail(error)));
        ManuallyDrop::new(context)
    };
}

/// Runs once. Each call begins where this has ended.
#[unsafe(no_mangle)]
extern "C" fn _snapshot() {
    CONTEXT.with(|_| {});
}

/// Each export of the module calls this with its place in `EXPORTS`.
#[unsafe(no_mangle)]
extern "C" fn _call(export: usize) {
    let call = |js: &Ctx<'_>| {
        let run: Function = js.globals().get("quorateRun")?;
        match run.call::<_, Promise>((EXPORTS[export],))?.finish::<()>() {
            Err(Error::WouldBlock) => fail("the function awaits a promise that nothing settles"),
            outcome => outcome,
        }
    };
    CONTEXT.with(|context| {
        context.with(|js| call(&js).catch(&js).unwrap_or_else(|error| fail(error)));
    });
}

fn load(js: &Ctx<'_>) -> Result<()> {
    let host = Object::new(js.clone())?;
    macro_rules! offer {
        ($($name:literal: $function:expr,)*) => {
            $(host.set($name, Function::new(js.clone(), $function)?)?;)*
        };
    }
    offer! {
        "input": || Bytes(platform::input()),
        "output": |bytes: Bytes| platform::output(bytes.0),
        "fail": |message: String| -> () { fail(message) },
        "log": |line: String| platform::log(line),
        "variable": |name: String| platform::variable(&name),
        "now": || platform::now().as_millis() as f64,
        "random": || (getrandom::u64().expect("WASI has them") >> 11) as f64 / 2_f64.powi(53),
        "encode": |text: String| Bytes(text.into_bytes()),
        "decode": |bytes: Bytes| String::from_utf8(bytes.0).ok(),
    }
    // A module keeps state as soon as it links one of these.
    #[cfg(feature = "state")]
    offer! {
        "get": |key: Bytes| platform::state::get(key.0).map(Bytes),
        "set": |key: Bytes, value: Bytes| platform::state::set(key.0, value.0),
        "delete": |key: Bytes| platform::state::delete(key.0),
        "next": |key: Bytes| platform::state::next(key.0).map(Bytes),
        "previous": |key: Bytes| platform::state::previous(key.0).map(Bytes),
        "caller": platform::caller,
        "request": platform::request,
    }
    #[cfg(feature = "alarm")]
    offer! {
        "setAlarm": |name: String, ms: f64| {
            platform::alarm::set(name, std::time::Duration::from_millis(ms as u64));
        },
        "getAlarm": |name: String| platform::alarm::get(name).map(|at| at.as_millis() as f64),
        "deleteAlarm": |name: String| platform::alarm::delete(name),
    }
    #[cfg(feature = "message")]
    offer! {
        "send": message::send,
        "reply": message::reply,
        "replyHeader": message::reply_header,
    }
    #[cfg(feature = "event")]
    offer! {
        "emit": |topic: String, data: String| platform::event::emit(topic, data),
        "cursor": platform::event::cursor,
    }
    #[cfg(feature = "crypto")]
    offer! {
        "hmac": |key: Bytes, message: Bytes| {
            use hmac::{Hmac, KeyInit, Mac};
            let mac = Hmac::<sha2::Sha256>::new_from_slice(&key.0).expect("keys have any length");
            Bytes(mac.chain_update(message.0).finalize().into_bytes().to_vec())
        },
    }
    js.globals().set("quorateHost", host)?;
    Module::import(js, "quorate/host/start.js")?.finish()
}

/// A `Uint8Array`.
struct Bytes(Vec<u8>);

impl<'js> FromJs<'js> for Bytes {
    fn from_js(js: &Ctx<'js>, value: Value<'js>) -> Result<Self> {
        let array = TypedArray::<u8>::from_js(js, value)?;
        // SAFETY: no script runs while the bytes are copied.
        Ok(Self(
            unsafe { array.as_bytes() }.unwrap_or_default().to_vec(),
        ))
    }
}

impl<'js> IntoJs<'js> for Bytes {
    fn into_js(self, js: &Ctx<'js>) -> Result<Value<'js>> {
        TypedArray::<u8>::new_copy(js.clone(), self.0).map(TypedArray::into_value)
    }
}

/// Finds imports among `SCRIPTS`.
struct Scripts;

fn script(path: &str) -> Option<&'static str> {
    SCRIPTS
        .iter()
        .find_map(|(known, text)| (*known == path).then_some(*text))
}

impl Resolver for Scripts {
    fn resolve<'js>(
        &mut self,
        js: &Ctx<'js>,
        base: &str,
        name: &str,
        _: Option<ImportAttributes<'js>>,
    ) -> Result<String> {
        let mut path = Vec::new();
        if name.starts_with('.') {
            path.extend(base.split('/'));
            path.pop();
        }
        for part in name.split('/') {
            match part {
                "." => {}
                ".." => _ = path.pop(),
                _ => path.push(part),
            }
        }
        let path = path.join("/");
        if script(&path).is_none() {
            let message = format!("{base} imports {name}, which is not a script in src/");
            return Err(Exception::throw_message(js, &message));
        }
        Ok(path)
    }
}

impl Loader for Scripts {
    fn load<'js>(
        &mut self,
        js: &Ctx<'js>,
        path: &str,
        _: Option<ImportAttributes<'js>>,
    ) -> Result<Module<'js>> {
        Module::declare(js.clone(), path, script(path).expect("it was resolved"))
    }
}
