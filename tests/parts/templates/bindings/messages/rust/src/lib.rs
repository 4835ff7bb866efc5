#![forbid(unsafe_code)]

use quorate_function::{
    caller, event, export,
    message::{Message, Reply},
    now, variable,
};
use std::time::Duration;

export!(start, shout, report as _reply);

fn start(word: &str) -> String {
    Message::to("relay.shout").body(word).tag("shout").send();
    Message::to(variable("HOOK_URL").unwrap_or_default())
        .body(word)
        .tag("hook")
        .at(now() + Duration::from_millis(50))
        .method("PUT")
        .header("X-Word", word)
        .secret_header("Authorization", "Bearer {HOOK_KEY}")
        .signed("HOOK_SECRET")
        .send();
    event::cursor()
}

fn shout(word: &str) -> String {
    format!("{word}!{}", caller())
}

fn report(reply: Reply) {
    let outcome = format!("{:?}", reply.outcome()).to_lowercase();
    event::emit(reply.tag(), format!("{outcome} {} {}", reply.status().unwrap_or(0), reply.text()));
}

#[cfg(test)]
mod tests;
