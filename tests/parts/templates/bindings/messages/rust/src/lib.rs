#![forbid(unsafe_code)]

use quorate_function::{
    caller, event, export,
    message::{
        Message,
        Part::{Secret, Text},
        Reply, cancel,
    },
    now, variable,
};
use std::time::Duration;

export!(start, control, shout, report as _reply);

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

fn control(word: &str) -> String {
    let url = variable("HOOK_URL").unwrap_or_default();
    Message::to_parts(&[Text(&url), Text("&secret="), Secret("HOOK_ODD")])
        .body_parts(&[Text(&format!(r#"{{"word":"{word}","secret":""#)), Secret("HOOK_ODD"), Text(r#""}"#)])
        .header("Content-Type", "application/json")
        .header_parts("X-Secret", &[Text("<"), Secret("HOOK_KEY"), Secret("HOOK_ODD"), Text(">")])
        .timeout(Duration::from_secs(1))
        .tag("parts")
        .send();
    Message::to("relay.shout").deadline(now() - Duration::from_secs(1)).tag("late").send();
    let delayed = |ms| Message::to("relay.shout").at(now() + Duration::from_millis(ms)).tag("delayed");
    cancel(delayed(50).body("cancelled").send());
    delayed(100).body("kept").send();
    event::cursor()
}

fn shout(word: &str) -> String {
    assert!(word != "mistake", "a mistake");
    format!("{word}!{}", caller())
}

fn report(reply: Reply) {
    let outcome = format!("{:?}", reply.outcome()).to_lowercase();
    let kind = reply.kind().map(|kind| format!(" ({kind})")).unwrap_or_default();
    event::emit(reply.tag(), format!("{outcome} {} {}{kind}", reply.status().unwrap_or(0), reply.text()));
}

#[cfg(test)]
mod tests;
