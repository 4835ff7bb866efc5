//! What the replicas tell the worker that has the claim on their outbox, and what they believe of it.

use super::*;
use quorate_formats::state::{
    RULES_OF_MESSAGES,
    outbox::{Consignment, MoreTerms, Outcome, Reach, Response},
};

const WORKER: u64 = 7;

fn fetch(shop: &Replica, worker: u64) -> Option<Consignment> {
    match shop.read(&Order::Fetch((worker, Take { lane: HOOK.into(), after: Place::default(), most: 9 }))) {
        Reply::Consignment(consignment) => Some(consignment),
        _ => None,
    }
}

/// Ends the first request with this outcome.
fn respond(shop: &mut Replica, outcome: Outcome) {
    let batch = shop.take(HOOK, 1);
    let news =
        News::Responses(vec![(batch.messages[0].0, Response { status: 404, ..Response::new(outcome, "") })]);
    shop.post(Post::Settle(Settlement { lane: HOOK.into(), epoch: batch.epoch, peer: None, news }));
}

#[test]
fn a_new_receiver_gets_the_messages_that_the_former_one_cannot_have_seen() {
    for (worker, reached, is_replaced, got) in
        [(WORKER, 1, false, 3), (WORKER, 3, false, 1), (WORKER, 1, true, 2), (8, 1, false, 0)]
    {
        let (mut shop, mut stock) = pair();
        shop.execute(&Order::Claim(if is_replaced { 6 } else { WORKER }));
        shop.send(&[note("1")]);
        shop.flush(&mut stock);
        shop.send(&[note("2")]);
        shop.execute(&Order::Claim(WORKER));
        shop.send(&[note("3"), note("4")]);
        let mut stock = Replica::with("stock", &MODULE, 2 * SECOND_NS, false);
        let batch = shop.take("stock", 9);
        let reach = Reach { worker, last: Place { epoch: batch.epoch, number: reached } };
        shop.post(Post::Move((stock.deliver("stock", batch), reach)));
        shop.flush(&mut stock);
        let unknown = shop.lines("heard").iter().filter(|line| line.contains("unknown")).count();
        assert_eq!((stock.lines("got").len(), unknown), (got, 3 - got), "{reach:?} {is_replaced}");
    }
}

#[test]
fn a_refused_version_changes_nothing_that_a_worker_sends_with() {
    let mut shop = Replica::postman("shop");
    shop.execute(&Order::Claim(WORKER));
    let mut deploy = |version, module: &[u8], limit| {
        let terms = Terms {
            bytes_max: 8 << 20,
            send_to: vec![HOOK.into(); usize::from(limit < 9)],
            undoes_5xx: false,
        };
        let more = MoreTerms { requests_at_once: Some(limit), ..MoreTerms::default() };
        let order = Order::InstallWithMore((shop.installing(version, module, false), (terms, more)));
        (refused(shop.execute(&order)).is_some(), fetch(&shop, WORKER).expect("it has the claim").sender)
    };
    let (is_refused, second) = deploy(2, &MODULE, 3);
    assert_eq!((is_refused, second.version, second.is_allowed), (false, 2, true));
    assert_eq!(second.terms.requests_at_once, Some(3));
    let failing = wat::parse_str(POSTMAN.replace(r#""bounce""#, r#""migrate""#)).expect("it is valid");
    assert_eq!(deploy(3, &failing, 9), (true, second));
}

#[test]
fn the_next_worker_learns_of_a_pause_until_an_operator_retries() {
    let mut shop = Replica::postman("shop");
    let id = shop.send(&[letter(HOOK, "", &[])]);
    shop.execute(&Order::Claim(WORKER));
    for only in [None, Some(id)] {
        shop.post(Post::Rest((HOOK.into(), 120_000)));
        shop.execute(&Order::Claim(8));
        assert!(
            fetch(&shop, WORKER).is_none() && fetch(&shop, 8).is_some_and(|it| it.rest_until_ms > 120_000)
        );
        shop.act(Action::Retry, only);
        assert_eq!(fetch(&shop, 8).map(|it| it.rest_until_ms), Some(0));
    }
}

#[test]
fn a_dead_letter_whose_outcome_was_unknown_is_not_refused_when_it_is_sent_again() {
    let deaf = wat::parse_str(POSTMAN.replace(r#""_reply""#, r#""_other""#)).expect("it is valid");
    for first in [Outcome::Refused, Outcome::Unknown] {
        let mut shop = Replica::with("shop", &deaf, SECOND_NS, false);
        shop.send(&[letter(HOOK, "", &[])]);
        respond(&mut shop, first);
        shop.act(Action::Retry, None);
        respond(&mut shop, Outcome::Refused);
        assert_eq!(shop.letters()[0].death.as_ref().map(|death| death.response.outcome), Some(first));
    }
}

#[test]
fn the_former_rules_have_no_claims_and_believe_each_refusal() {
    for (rules, heard) in [(RULES_OF_MESSAGES, " refused 404 "), (RULES, " unknown 404 ")] {
        let mut shop = Replica::postman("shop");
        shop.context.version = rules;
        shop.send(&[letter(HOOK, "", &[])]);
        assert_eq!(shop.execute(&Order::Claim(WORKER)) == Reply::Invalid, rules == RULES_OF_MESSAGES);
        respond(&mut shop, Outcome::Refused);
        assert_eq!(shop.lines("heard"), [heard]);
    }
}

#[test]
fn a_function_cannot_refuse_for_good_what_it_may_have_executed_before_a_retry() {
    let deaf = wat::parse_str(POSTMAN.replace(r#""_reply""#, r#""_other""#)).expect("it is valid");
    let mut shop = Replica::with("shop", &deaf, SECOND_NS, false);
    let mut stock = Replica::postman("stock");
    shop.send(&[note("a")]);
    let saved = shop.save();
    shop.flush(&mut stock);
    shop.restore(&saved);
    shop.post(Post::Advance);
    shop.act(Action::Resume, None);
    assert_eq!(shop.act(Action::Retry, None), 1);
    shop.post(Post::Settle(stock.deliver("stock", shop.take("stock", 9))));
    shop.post(Post::Settle(stock.deliver("stock", refusing(shop.take("stock", 9), || true))));
    assert_eq!(shop.letters()[0].death.as_ref().map(|death| death.response.outcome), Some(Outcome::Unknown));
}

#[test]
fn a_restored_dead_letter_may_have_been_retried_but_puts_no_other_request_in_doubt() {
    let deaf = wat::parse_str(POSTMAN.replace(r#""_reply""#, r#""_other""#)).expect("it is valid");
    let mut shop = Replica::with("shop", &deaf, SECOND_NS, false);
    shop.send(&[letter(HOOK, "", &[])]);
    respond(&mut shop, Outcome::Refused);
    let saved = shop.save();
    shop.act(Action::Retry, None);
    shop.restore(&saved);
    shop.act(Action::Resume, None);
    shop.send(&[letter(HOOK, "", &[])]);
    shop.act(Action::Retry, None);
    (0..2).for_each(|_| respond(&mut shop, Outcome::Refused));
    let deaths = shop.letters().into_iter().filter_map(|letter| letter.death);
    assert_eq!(
        Vec::from_iter(deaths.map(|death| death.response.outcome)),
        [Outcome::Refused, Outcome::Unknown]
    );
}

#[test]
fn a_response_counts_although_entries_were_imported_since_its_request() {
    let mut shop = Replica::postman("shop");
    shop.send(&[letter(HOOK, "", &[])]);
    let batch = shop.take(HOOK, 1);
    shop.restore(br#"{"key": "k", "value": "v"}"#);
    let news = News::Responses(vec![(batch.messages[0].0, Response::new(Outcome::Ok, "paid"))]);
    shop.post(Post::Settle(Settlement { lane: HOOK.into(), epoch: batch.epoch, peer: None, news }));
    assert_eq!(shop.lines("heard"), [" ok  paid"]);
}
