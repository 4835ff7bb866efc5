//! Full lanes, traps, reminders and deadlines: what waits, what is kept, and what is refused.

use super::*;
use fastrand::Rng;
use quorate_formats::state::outbox::{Consignment, FILL_MAX, Load};

const NAMES: [&str; 3] = ["shop", "stock", "mail"];
const SEEDS: u64 = 8;

fn variant(old: &str, new: &str) -> Vec<u8> {
    assert!(POSTMAN.contains(old));
    wat::parse_str(POSTMAN.replace(old, new)).expect("it is valid")
}

/// One whose `note` does this in place of a refusal.
fn instead_of_refusing(instruction: &str) -> Vec<u8> {
    variant("(call $fail (i32.const 16384) (local.get $bytes))", instruction)
}

fn large_request(options: &[(&str, &str)]) -> Vec<u8> {
    letter(HOOK, &"a".repeat(60_000), options)
}

impl Replica {
    /// Goes on with a version that was deployed after traps became dead letters.
    fn deploy(&mut self, module: &[u8]) {
        let (version, send_to) =
            (self.status().release.map_or(1, |it| it.version + 1), mail::send_to(&self.state));
        let terms = Terms { bytes_max: 8 << 20, send_to, undoes_5xx: false };
        let more = MoreTerms { keeps_traps: true, ..MoreTerms::default() };
        let order = Order::InstallWithMore((self.installing(version, module, false), (terms, more)));
        assert_eq!(refused(self.execute(&order)), None);
    }

    /// Sends until the lane is full, and returns the ids.
    fn fill(&mut self, letter: &[u8]) -> Vec<String> {
        let ids: Vec<_> = std::iter::from_fn(|| self.ask("send", letter).ok()).take(99).collect();
        assert_eq!(self.ask("send", letter).map_err(|(kind, _)| kind), Err("outbox-full".into()));
        ids
    }

    fn shelves(&self) -> Vec<Shelf> {
        self.letters().iter().map(|letter| letter.shelf).collect()
    }

    fn consignment(&mut self, lane: &str) -> Consignment {
        self.execute(&Order::Claim(1));
        let take = Take { lane: lane.into(), after: Place::default(), most: BATCH_MAX };
        let Reply::Consignment(consignment) = self.read(&Order::Fetch((1, take))) else {
            panic!("it has the claim")
        };
        consignment
    }

    /// Ends all requests, as a server does that is back.
    fn answer_requests(&mut self) {
        let Batch { epoch, messages, .. } = self.take(HOOK, BATCH_MAX);
        let ok = |(place, _)| (place, Response::new(Outcome::Ok, ""));
        let news = News::Responses(messages.into_iter().map(ok).collect());
        self.post(Post::Settle(Settlement { lane: HOOK.into(), epoch, peer: None, news }));
    }
}

/// Brings one batch from a function to another one, and its news back. Returns whether that has led anywhere.
fn carry(all: &mut [Replica], from: usize, to: usize) -> bool {
    let Consignment { batch, fill, .. } = all[from].consignment(NAMES[to]);
    let (epoch, peer) = (batch.epoch, batch.peer);
    if batch.messages.is_empty() {
        return false;
    }
    let Reply::News(news) = all[to].execute(&Order::Post(Post::Press((batch, fill)))) else {
        panic!("it has a state")
    };
    let is_introduction = matches!(news, News::Moved(_));
    all[from].post(Post::Settle(Settlement { lane: NAMES[to].into(), epoch, peer, news })) > 0
        || is_introduction
}

#[test]
fn a_message_waits_while_its_receiver_has_no_room() {
    let mut all = [Replica::postman("shop"), Replica::postman("stock")];
    let requests = all[1].fill(&large_request(&[])).len();
    all[0].send(&[parcel("stock.send", &large_request(&[]), &[]), note("later")]);
    while carry(&mut all, 0, 1) {}
    assert_eq!((all[0].shelves(), all[1].shelves().len()), (vec![Shelf::Waiting; 2], requests));
    all[1].answer_requests();
    while carry(&mut all, 0, 1) {}
    let outcomes = Vec::from_iter(all[0].lines("heard").iter().map(|line| line.contains(" ok ")));
    assert_eq!((outcomes, all[1].shelves().len()), (vec![true; 2], 1));
}

#[test]
fn earlier_rules_refuse_it() {
    let (mut shop, mut stock) = pair();
    stock.context.version = RULES_OF_MESSAGES;
    stock.fill(&large_request(&[]));
    shop.send(&[parcel("stock.send", &large_request(&[]), &[])]);
    shop.flush(&mut stock);
    assert!(shop.lines("heard")[0].starts_with(" refused  the messages for"));
}

#[test]
fn a_reply_waits_while_its_own_messages_have_no_room() {
    let keep = "(call $keep (i32.const 3) (i32.const 5))";
    let send = "(if (i32.eq (i32.load8_u (i32.const 1024)) (i32.const 97)) (then (call $send
        (i32.const 200) (i32.const 19) (i32.const 0) (i32.const 60000) (i32.const 0) (i32.const 0) (i32.const 64))))";
    let source = POSTMAN.replace(keep, &format!("{keep} {send}"));
    let source = source.replace("(global $end", &format!(r#"(data (i32.const 200) "{HOOK}") (global $end"#));
    let mut all = [Replica::postman("shop"), Replica::postman("stock")];
    all[0].deploy(&wat::parse_str(source).expect("it is valid"));
    all[0].fill(&large_request(&[]));
    all[0].send(&[note("a"), note("b")]);
    while carry(&mut all, 0, 1) {}
    assert!(all[0].lines("heard").is_empty() && !all[0].shelves().contains(&Shelf::Dead));
    all[0].answer_requests();
    while carry(&mut all, 0, 1) {}
    assert!(all[0].lines("heard").ends_with(&["a ok  a".into(), "b ok  b".into()]));
    assert_eq!((all[0].shelves(), all[1].lines("got").len()), (vec![Shelf::Waiting], 2));
}

/// Clients fill the lanes with messages that each pass through several functions.
#[test]
fn full_lanes_that_wait_for_one_another_lose_nothing_and_drain() {
    for seed in 0..SEEDS {
        let (mut all, mut random, mut sent) = (NAMES.map(Replica::postman), Rng::with_seed(seed), Vec::new());
        for step in 0..150 {
            let [from, to] = [(); 2].map(|()| random.usize(..NAMES.len()));
            if random.u8(..5) == 0 {
                carry(&mut all, from, to);
                continue;
            }
            let body = format!("{step} {}", "a".repeat(random.usize(20_000..60_000)));
            let mut parcels = letter(&format!("{}.note", NAMES[to]), &body, &[]);
            for _ in 0..random.u8(1..4) {
                parcels = parcel(&format!("{}.send", NAMES[random.usize(..NAMES.len())]), &parcels, &[]);
            }
            sent.extend(all[from].ask("send", &parcels).ok().map(|_| step));
        }
        while (0..9).filter(|pair| carry(&mut all, pair / 3, pair % 3)).count() > 0 {}
        assert!(all.iter().all(|one| one.letters().is_empty()), "seed {seed}: lanes wait for one another");
        let step_of = |line: String| line.split(' ').nth(1).and_then(|step| step.parse::<usize>().ok());
        let mut got: Vec<_> = all.iter().flat_map(|one| one.lines("got")).filter_map(step_of).collect();
        got.sort_unstable();
        assert!(got == sent && sent.len() < 100, "seed {seed}: {got:?} of {sent:?}");
    }
}

/// Both batches are under way at once, so each lane still has the messages that the other function has just executed.
#[test]
fn two_full_lanes_in_a_cycle_exchange_many_messages_at_once() {
    let mut all = [Replica::postman("shop"), Replica::postman("stock")];
    for (from, to) in [(0, 1), (1, 0)] {
        let back = letter(&format!("{}.note", NAMES[from]), &"a".repeat(3000), &[]);
        all[from].fill(&parcel(&format!("{}.send", NAMES[to]), &back, &[]));
        assert!(carry(&mut all, from, to), "the receiver introduces itself");
    }
    let consignments = [all[1].consignment("shop"), all[0].consignment("stock")];
    for (to, Consignment { batch, fill, .. }) in all.iter_mut().zip(consignments) {
        let news = to.execute(&Order::Post(Post::Press((batch, fill))));
        let count = if let Reply::News(News::Responses(responses)) = news { responses.len() } else { 0 };
        assert!(count >= 8, "a batch ends after {count} messages");
    }
}

#[test]
fn a_trap_is_a_dead_letter_that_later_messages_pass_and_that_a_retry_brings_again() {
    let (mut shop, mut stock) = pair();
    stock.deploy(&instead_of_refusing("unreachable"));
    shop.send(&[note("!old")]);
    shop.flush(&mut stock);
    shop.ask("mend", b"").expect("it works");
    shop.act(Action::Retry, None);
    assert!(
        shop.lines("heard")[0].starts_with("!old refused  the function trapped"),
        "an earlier version hears it"
    );

    shop.deploy(&MODULE);
    let ids = ["!1", "!2", "3"].map(|body| shop.send(&[note(body)]));
    shop.flush(&mut stock);
    assert_eq!(
        (&shop.lines("heard")[1..], shop.shelves()),
        (&["3 ok  3".to_owned()][..], vec![Shelf::Dead; 2])
    );
    shop.act(Action::Discard, Some(ids[1]));
    stock.deploy(&instead_of_refusing("nop"));
    shop.act(Action::Retry, None);
    shop.flush(&mut stock);
    let heard = shop.lines("heard");
    assert!(
        heard[2].starts_with("!2 refused  the function trapped") && heard[3..] == ["!1 ok  !1"],
        "{heard:?}"
    );
    assert_eq!((stock.lines("got").len(), shop.shelves()), (2, vec![]));
}

#[test]
fn a_restored_dead_letter_is_in_doubt_if_it_may_have_been_retried() {
    let (mut shop, mut stock) = pair();
    shop.deploy(&MODULE);
    stock.deploy(&instead_of_refusing("unreachable"));
    shop.ask("mend", b"").expect("it works");
    let ids = ["!1", "!2"].map(|body| shop.send(&[note(body)]));
    shop.flush(&mut stock);
    let saved = shop.save();
    stock.deploy(&instead_of_refusing("nop"));
    shop.act(Action::Retry, Some(ids[0]));
    shop.flush(&mut stock);
    shop.restore(&saved);
    shop.act(Action::Resume, None);
    assert_eq!(shop.act(Action::Retry, None), 1);
    shop.flush(&mut stock);
    assert_eq!(stock.lines("got"), ["function:shop !1", "function:shop !2"]);
    shop.act(Action::Discard, None);
    assert!(shop.lines("heard")[1].starts_with("!1 unknown"), "{:?}", shop.lines("heard"));
}

#[test]
fn a_message_that_can_never_have_room_lets_the_others_pass() {
    let (mut shop, mut stock) = pair();
    let reminder = large_request(&[(":at", "9000000000000")]);
    let (room, order) = (stock.fill(&reminder).len(), parcel("stock.send", &reminder, &[]));
    shop.send(&vec![order.clone(); room]);
    shop.flush(&mut stock);
    assert_eq!(stock.shelves().len(), 2 * room, "a message may overdraw the budget");
    shop.send(&[order, note("later")]);
    assert!(matches!(stock.deliver("stock", shop.take("stock", 9)).news, News::Wait(_)));
    stock.context.time += 601 * SECOND_NS;
    shop.flush(&mut stock);
    assert_eq!(
        (shop.lines("heard").split_off(room), shop.shelves()),
        (vec!["later ok  later".into()], vec![Shelf::Dead])
    );
}

#[test]
fn reminders_leave_urgent_messages_their_room_and_can_be_cancelled() {
    let (mut shop, reminder) = (Replica::postman("shop"), large_request(&[(":at", "5000")]));
    let cancel = |id: &str| letter("", "", &[(":cancel", id)]);
    // These are from before an upgrade.
    shop.context.version = RULES_OF_MESSAGES;
    let ids = shop.fill(&reminder);
    shop.context.version = RULES;
    assert_eq!(shop.fill(&reminder).len(), 0);
    assert!(shop.ask("send", &[cancel(&ids[0]), b"!".into()].concat()).is_err());
    shop.send(&[reminder.clone(), cancel(&ids[0]), cancel(&ids[0])]);
    shop.send(&[cancel(&ids[1])]);
    assert_eq!(shop.shelves().len(), ids.len() - 1);
    assert!(shop.ask("send", &cancel("7")).is_err_and(|(_, why)| why.contains("not the id of a message")));

    shop.restore(&shop.save());
    shop.act(Action::Resume, None);
    shop.context.time = 5 * SECOND_NS;
    shop.send(&[cancel(&ids[2])]);
    shop.post(Post::Advance);
    assert_eq!(shop.shelves(), vec![Shelf::Waiting; ids.len() - 1], "it was too late");
    assert_eq!(shop.fill(&large_request(&[])).len(), ids.len(), "due reminders keep their own budget");
    let Reply::Load(Load { fill, .. }) = shop.read(&Order::Load) else { panic!("it has a state") };
    assert!((FILL_MAX * 9 / 10..=FILL_MAX).contains(&fill), "each budget is nearly full: {fill}");
    (0..2).for_each(|_| shop.answer_requests());
    assert_eq!(shop.lines("heard").len(), 2 * ids.len() - 1);
    assert_eq!(shop.read(&Order::Load), Reply::Load(Load::default()));
}

#[test]
fn reminders_that_end_as_dead_letters_do_not_fill_a_state() {
    let (mut shop, mut stock) = pair();
    let is_refused = (2..20).any(|second| {
        let options = [(":at", &*format!("{second}000")), (":tag", "!")];
        let sent = shop.ask("send", &letter("stock.note", &"a".repeat(60_000), &options));
        shop.context.time = second * SECOND_NS;
        shop.flush(&mut stock);
        sent.is_err()
    });
    assert!(is_refused && shop.shelves().len() > 4);
}

#[test]
fn a_reply_that_cancels_its_own_message_removes_it_once() {
    let keep = "(call $keep (i32.const 3) (i32.const 5))";
    let cancel = "(drop (call $reply (i32.const 200) (i32.const 3) (i32.const 218) (i32.const 36))) (call $send
        (i32.const 0) (i32.const 0) (i32.const 0) (i32.const 0) (i32.const 203) (i32.const 51) (i32.const 64))";
    let data = r#"(data (i32.const 200) ":id\07\00\00\00:cancel\24\00\00\00") (global $end"#;
    let source = POSTMAN.replace(keep, &format!("{keep} {cancel}")).replace("(global $end", data);
    let mut shop = Replica::with("shop", &wat::parse_str(source).expect("it is valid"), SECOND_NS, false);
    let [first, _] = [(); 2].map(|()| shop.send(&[letter(HOOK, "", &[(":at", "5000")])]));
    shop.act(Action::Drop, Some(first));
    let delayed = shop.lanes().lanes.iter().map(|lane| lane.delayed).sum::<u64>();
    assert_eq!((shop.lines("heard").len(), delayed), (1, 1));
}

#[test]
fn a_function_executes_no_message_after_its_deadline() {
    let (mut shop, mut stock) = pair();
    shop.deploy(&MODULE);
    shop.send(&["2000", "9000"].map(|ms| letter("stock.note", ms, &[(":deadline", ms)])));
    stock.context.time = 2 * SECOND_NS;
    shop.flush(&mut stock);
    assert_eq!(
        shop.lines("heard"),
        [" refused  the deadline had passed when the message arrived", " ok  9000"]
    );
    assert_eq!(stock.lines("got"), ["function:shop 9000"]);
}

#[test]
#[ignore = "slow: tests/all slow"]
fn a_cycle_that_multiplies_is_stopped_and_leaves_room_for_other_messages() {
    let once = "(call $send (i32.const 16384) (local.get $bytes) (i32.const 16384) (local.get $bytes) (i32.const 0) (i32.const 0) (i32.const 64))";
    let source = POSTMAN.replace(once, &once.repeat(2)).replace(r#""_reply""#, r#""_other""#);
    let mut all = [Replica::postman("shop")];
    let terms = Terms { bytes_max: 1 << 30, send_to: vec!["shop".into()], undoes_5xx: false };
    let install = all[0].installing(2, &wat::parse_str(source).expect("it is valid"), false);
    assert_eq!(refused(all[0].execute(&Order::InstallWith((install, terms)))), None);
    all[0].ask("bounce", b"shop.bounce").expect("it is sent");
    assert!((0..2000).any(|_| !carry(&mut all, 0, 0)), "it goes on");
    let lane = all[0].lanes().lanes.remove(0);
    assert!(lane.waiting == 0 && (4096..8192).contains(&lane.dead), "{lane:?}");
    let first = all[0].letters().remove(0).death.expect("it is a dead letter");
    assert_eq!(first.response.kind(), Some("cycle"));
    all[0].send(&[letter("shop.note", "other", &[])]);
    assert!(carry(&mut all, 0, 0) && all[0].lines("got").len() == 1);
}
