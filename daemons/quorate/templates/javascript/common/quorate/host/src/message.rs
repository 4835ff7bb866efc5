//! Messages and replies, in the form in which `message.js` and `calls.js` pass them.

use crate::Bytes;
use quorate_function::message::{Message, Outcome, Reply};
use rquickjs::{Ctx, Object, Result, convert::List};
use std::time::Duration;

type Pairs = Vec<List<(String, String)>>;

pub(crate) fn send(target: String, body: Bytes, options: Object<'_>) -> Result<String> {
    let mut message = Message::to(target).body(body.0);
    let texts: [(_, fn(Message, String) -> Message); 4] = [
        ("tag", Message::tag),
        ("method", Message::method),
        ("sign", Message::signed),
        ("group", Message::group),
    ];
    for (name, set) in texts {
        if let Some(value) = options.get(name)? {
            message = set(message, value);
        }
    }
    if let Some(ms) = options.get::<_, Option<f64>>("at")? {
        message = message.at(Duration::from_millis(ms as u64));
    }
    for List((name, value)) in options.get::<_, Pairs>("headers")? {
        message = message.header(name, value);
    }
    for List((name, template)) in options.get::<_, Pairs>("secretHeaders")? {
        message = message.secret_header(name, template);
    }
    Ok(message.send())
}

pub(crate) fn reply(js: Ctx<'_>) -> Result<Object<'_>> {
    let Some(reply) = Reply::current() else {
        quorate_function::fail("only the platform calls `_reply`");
    };
    let outcome = match reply.outcome() {
        Outcome::Ok => "ok",
        Outcome::Refused => "refused",
        Outcome::Unknown => "unknown",
    };
    let fields = Object::new(js)?;
    fields.set("id", reply.id())?;
    fields.set("target", reply.target())?;
    fields.set("tag", reply.tag())?;
    fields.set("outcome", outcome)?;
    fields.set("status", reply.status())?;
    fields.set("truncated", reply.is_truncated())?;
    fields.set("text", &*reply.text())?;
    Ok(fields)
}

pub(crate) fn reply_header(name: String) -> Option<String> {
    Reply::current()?.header(name)
}
