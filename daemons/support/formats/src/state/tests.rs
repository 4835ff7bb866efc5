//! The bytes of orders and replies, and lines of entries as editors save them.

use super::*;
use crate::hex;
use proptest::prelude::*;

fn samples() -> (Vec<Order>, Vec<Reply>) {
    let limits = FunctionLimits { fuel: 1, memory: 2, input: 3, output: 4 };
    let code = Code { module: [5; 32], environment: Some([6; 32]), limits };
    let release = Release { version: 7, code, rule: 2, keep_s: 8, answer_bytes_max: 9 };
    let (caller, export, operands) = ("ada".into(), "f".into(), vec!["x".into()]);
    let content = Content { caller, export, digits_max: 10, input: InputKind::Bytes, operands };
    let (id, head) =
        (CallId { request: [11; 16], node: 12 }, Head { position: 13, content: content.digest(), code });
    let install =
        Install { release, module: "m".into(), variables: "v".into(), is_forced: true, is_successor: false };
    let (fate, answer) = (Fate::Changed, Bytes::from("a"));
    let kept = Kept {
        accepted_ms: 14,
        fate,
        position: 15,
        content: None,
        code: [16; 8],
        answer: Some(answer.clone()),
    };
    let entries = vec![("k".into(), "v".into())];
    let origin = Origin { release, migrated: 17, position: 18, changed_ms: 19, forgotten_ms: 20 };
    let status = Status {
        release: None,
        is_waiting: true,
        entries: 21,
        bytes: 22,
        answer_bytes: 23,
        changed_ms: 24,
        is_untidy: false,
        restored: 9,
    };
    let alarm = Alarm { name: "n".into(), at_ms: 33 };
    let gaps = vec![(Point { epoch: 42, position: 43 }, Point { epoch: 44, position: 45 })];
    let lineage = Some(Lineage { name: "n".into(), id: [46; 16], epoch: 47, gaps });
    let heritage = Some(Heritage {
        origin,
        lineage: lineage.clone(),
        time_ms: 48,
        modules: vec![([49; 32], true)],
        codes: vec![code],
        failed: Vec::new(),
    });
    let call = Call { id, accepted_ms: 25, attempt: Attempt::Again, content: Some(content) };
    let mut orders = vec![
        Order::Call(call.clone()),
        Order::Install(install.clone()),
        Order::Try(install.clone()),
        Order::Status,
        Order::List("k".into()),
        Order::Tidy,
        Order::Stage(Staged { upload: 26, entries: entries.clone(), answers: vec![(id, kept)] }),
        Order::Switch(Switch { upload: 27, origin: Some(origin), is_forced: false }),
        Order::Upload(ModulePart { module: [31; 32], index: 32, bytes: "p".into() }),
        Order::Ring(40),
        Order::Alarms((alarm.clone(), 34)),
        Order::StageAlarms((35, vec![alarm.clone()])),
        Order::FailedAlarms,
        Order::Adopt(Box::new(Adoption {
            upload: 50,
            heritage,
            is_forced: true,
            known: None,
            keeps_time: false,
        })),
        Order::Lineage,
        Order::InstallWithin((install.clone(), 51)),
        Order::Read(call.clone()),
    ];
    let mut replies = vec![
        Reply::Answered(Answered { fate, head: Some(head), answer: answer.clone() }),
        Reply::Read(answer),
        Reply::NeedsOrder(true),
        Reply::Unanswered(Fate::Cancelled),
        Reply::Forgotten,
        Reply::KeyReused,
        Reply::Closed,
        Reply::Done(status),
        Reply::Refused((status, Refusal::GoesBack(28))),
        Reply::Entries(StateEntries { count: 29, bytes: 30, entries }),
        Reply::Invalid,
        Reply::Rung(Some(Rung {
            alarm: alarm.clone(),
            request: [36; 16],
            version: 37,
            error: Some("e".into()),
        })),
        Reply::Alarms(Alarms { count: 38, can_ring: true, time_ms: 39, listed: vec![alarm] }),
        Reply::FailedAlarms((41, Vec::new())),
        Reply::Lineage(lineage),
    ];
    for (more_orders, more_replies) in [of_messages(install.clone(), call), of_outcomes(install)] {
        orders.extend(more_orders);
        replies.extend(more_replies);
    }
    (orders, replies)
}

fn of_outcomes(install: Install) -> (Vec<Order>, Vec<Reply>) {
    use outbox::*;
    let place = Place { epoch: 90, number: 91 };
    let terms = MoreTerms { requests_at_once: Some(92), keeps_traps: true };
    let news = News::Moved(Peer { birth: [93; 16], epoch: 94 });
    let settlement = Settlement { lane: "a".into(), epoch: 95, peer: None, news };
    let orders = vec![
        Order::Claim(96),
        Order::Fetch((97, Take { lane: "a".into(), after: place, most: 98 })),
        Order::InstallWithMore((install, (Terms::default(), terms))),
        Order::Post(Post::Move((settlement, Reach { worker: 99, last: place }))),
        Order::Post(Post::Rest(("a".into(), 100))),
        Order::Post(Post::Press((Batch::default(), 104))),
        Order::Load,
        Order::Leave((105, vec![("a".into(), place)])),
    ];
    let sender = Sender { version: 101, is_allowed: true, terms, variables: Some(([102; 32], "v".into())) };
    let consignment =
        Consignment { batch: Batch::default(), inherited: place, rest_until_ms: 103, fill: 106, sender };
    let (wait, load) = (News::Wait("w".into()), Load { reminder_bytes: vec![("a".into(), 107)], fill: 108 });
    (orders, vec![Reply::Consignment(consignment), Reply::News(wait), Reply::Load(load)])
}

fn of_messages(install: Install, call: Call) -> (Vec<Order>, Vec<Reply>) {
    use outbox::*;
    let (pairs, place) = (vec![("n".to_owned(), "v".to_owned())], Place { epoch: 60, number: 61 });
    let (peer, cause) =
        (Peer { birth: [62; 16], epoch: 63 }, Cause { request: [64; 16], trace: "t".into(), hops: 65 });
    let (target, tag, options) = ("a.b".into(), "g".into(), pairs.clone());
    let message = Message { id: [66; 16], due_ms: 67, cause, target, tag, options, body: "b".into() };
    let response = Response { status: 402, headers: pairs.clone(), ..Response::new(Outcome::Refused, "no") };
    let messages = vec![(place, message.clone())];
    let batch = Batch {
        sender: "s".into(),
        epoch: 68,
        peer: Some(peer),
        answered: place,
        unsure_from: Some(88),
        messages,
    };
    let news = News::Responses(vec![(place, response.clone())]);
    let intervention =
        Intervention { action: Action::Drop, lane: Some("a".into()), id: Some([69; 16]), from: "f".into() };
    let orders = vec![
        Order::InstallWith((install, Terms { bytes_max: 70, send_to: vec!["a".into()], undoes_5xx: true })),
        Order::Traced((call, "t".into())),
        Order::Post(Post::Deliver(batch.clone())),
        Order::Post(Post::Settle(Settlement { lane: "a".into(), epoch: 71, peer: None, news })),
        Order::Post(Post::Advance),
        Order::Post(Post::Intervene(intervention)),
        Order::Lanes,
        Order::Take(Take { lane: "a".into(), after: place, most: 72 }),
        Order::Letters("f".into()),
        Order::Events(73),
        Order::StageMail((74, vec![("k".into(), "v".into())])),
    ];
    let (to, oldest_ms, problem) = ("a".into(), Some(75), None);
    let lane = LaneStatus {
        to,
        waiting: 76,
        delayed: 77,
        dead: 78,
        bytes: 79,
        oldest_ms,
        paused: true,
        allowed: false,
        problem,
    };
    let (lanes, lost) = (vec![lane], vec![("a".into(), Lost { received: 80, sent: 81 })]);
    let death = Some(Death { response, error: Some("e".into()) });
    let replies = vec![
        Reply::Lanes(Lanes { can_send: true, due_ms: Some(82), lane_bytes_max: 83, lanes, lost }),
        Reply::Batch(batch),
        Reply::News(News::Moved(peer)),
        Reply::News(News::Forgotten(vec![place])),
        Reply::Progress(Progress { count: 84, next: Some("f".into()) }),
        Reply::Letters((vec![Letter { shelf: Shelf::Dead, message, bytes: 85, death, problem: None }], None)),
        Reply::Events(Events { last: place, gone: 86, changed_ms: 87, listed: pairs }),
        Reply::Migrating(Migrating { steps: 89, holds_writes: true }),
    ];
    (orders, replies)
}

#[test]
fn the_encoding_is_frozen() {
    fn line<T: Encoded + PartialEq + std::fmt::Debug>(value: &T) -> String {
        assert_eq!(T::from_bytes(value.to_bytes()).as_ref(), Some(value));
        hex::encode(&value.to_bytes()) + "\n"
    }
    let (orders, replies) = samples();
    let lines: String = orders.iter().map(line).chain(replies.iter().map(line)).collect();
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/src/state/encodings.txt");
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(path, &lines).expect("the repository can be written");
    }
    assert_eq!(lines, std::fs::read_to_string(path).expect("it is checked in"));
}

proptest! {
    #[test]
    fn changed_bytes_are_refused_or_have_only_this_encoding(at: usize, byte: u8, cut in 0..3usize) {
        fn check<T: Encoded>(value: &T, at: usize, byte: u8, cut: usize) {
            let mut bytes = value.to_bytes().to_vec();
            let at = at % bytes.len();
            bytes[at] = byte;
            bytes.truncate(bytes.len().saturating_sub(cut));
            assert!(T::from_slice(&bytes).is_none_or(|decoded| decoded.to_bytes() == bytes));
        }
        let (orders, replies) = samples();
        orders.iter().for_each(|order| check(order, at, byte, cut));
        replies.iter().for_each(|reply| check(reply, at, byte, cut));
    }
}

#[test]
fn lines_of_entries_can_be_saved_by_any_editor() {
    let read = |file: &[u8]| {
        let mut entries = Vec::new();
        let each = |line| {
            entries.push(line);
            Ok(())
        };
        read_lines(file, each).map(|()| entries).map_err(|error| error.to_string())
    };
    let text = "{\"key\":\"ü\",\"value\":\"1\"}\r\n\n {\"key_hex\":\"ff\",\"value\":\"\"}\n{\"alarm\":\"a\",\"at_ms\":7}";
    let alarm = Line::Alarm(Alarm { name: "a".into(), at_ms: 7 });
    let lines = vec![Line::Entry("ü".into(), "1".into()), Line::Entry(vec![0xff], Vec::new()), alarm];
    let written: String = lines.iter().cloned().map(Line::into_json).collect();
    let marked = format!("\u{feff}{text}\n\n");
    let wide: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for file in [text.as_bytes(), marked.as_bytes(), &wide, written.as_bytes()] {
        assert_eq!(read(file), Ok(lines.clone()));
    }
    assert!(read(b"\n{\"key\":\"a\"}").is_err_and(|error| error.starts_with("line 2: it has no `value`")));
}

#[test]
fn an_export_is_whole_only_between_its_marks() {
    let read = |file: &str| read_export(file.as_bytes(), |_| Ok(())).map_err(|error| error.to_string());
    let entry = "{\"key\":\"a\",\"value\":\"1\"}\n";
    let export = [EXPORT_BEGIN, entry, entry, EXPORT_END].concat();
    let edited = format!("\u{feff}{}\r\n", export.replacen(entry, "", 1).replace('\n', " \r\n"));
    for whole in [&export, export.trim_end(), &edited, &export.repeat(2)] {
        assert_eq!(read(whole), Ok(true), "{whole}");
    }
    for unchecked in [entry, &(export.clone() + entry), ""] {
        assert_eq!(read(unchecked), Ok(false), "{unchecked}");
    }
    for length in 1..export.trim_end().len() {
        assert!(read(&export[..length]).is_err_and(|error| error.contains("cut off")), "{length}");
    }
    for cut in [&export[EXPORT_BEGIN.len()..], &[EXPORT_BEGIN, entry, &export].concat()] {
        assert!(read(cut).is_err_and(|error| error.contains("cut off")), "{cut}");
    }
    assert!(read_lines(export.as_bytes(), |_| Ok(())).is_err());
}
