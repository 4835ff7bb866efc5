//! What replicas store, and what nodes and typed machines read.

use base64::{Engine as _, prelude::BASE64_STANDARD as BASE64};
use quorate_fuzz::{
    harness::{
        input::{SEPARATOR, length},
        keys::{genesis, identities},
        story::stories,
    },
    pbft_backup,
    pbft_journal::{IN_FILE, OWNER},
    pbft_machine::{self, Change, Lists},
    pbft_recovery::FORGED,
    pbft_replica::outcome,
};
use quorate_pbft::{
    ClientId, JournalPosition, Record,
    crypto::Digest,
    journal::encode_header,
    machine::Replicated,
    membership::Chain,
    message::{Space, wire},
    sim::schedule::{Course, Scheme},
};

use crate::{part, proofs, write};

fn segment(name: &str, flags: u8, records: &[Record]) {
    let records = records.iter().map(|record| part(&[0, 1], &wire::encode_record(record)));
    write(
        "pbft_journal",
        name,
        [part(&[flags], &encode_header(&OWNER, JournalPosition(1)))].into_iter().chain(records),
    );
}

fn record(name: &str, record: &Record) {
    write("pbft_decode", &format!("record-{name}"), [part(&[1], &wire::encode_record(record))]);
    segment(name, 0, std::slice::from_ref(record));
}

fn journals() {
    for (number, story) in (0..).zip(stories()) {
        let (mut records, _) = outcome(story, FORGED);
        for one in &mut records {
            record(
                &format!("{one:?}").chars().take_while(char::is_ascii_alphabetic).collect::<String>(),
                one,
            );
            if let Record::Prepared { digest, .. } | Record::Committed { digest, .. } = one {
                *digest = Digest::ZERO;
            }
        }
        for (name, mode, count) in
            [("start", 0, usize::MAX), ("early-start", 0, 3), ("salvage", 3, usize::MAX)]
        {
            let parts = records.iter().take(count).map(|record| wire::encode_record(record).into());
            write(
                "pbft_recovery",
                &format!("{number}-{name}"),
                [vec![number, mode]].into_iter().chain(parts),
            );
        }
    }
    record("marks", &Record::Marks { bound: vec![ClientId(0)], suspected: vec![ClientId(1)] });
    record("dense", &Record::Marks { bound: (0..=8192).map(ClientId).collect(), suspected: Vec::new() });
    let (records, _) = outcome(&stories()[0], FORGED);
    let copy = records
        .iter()
        .position(|record| matches!(record, Record::SnapshotBegin { .. }))
        .expect("it makes a copy");
    let end =
        records.iter().position(|record| matches!(record, Record::SnapshotEnd(_))).expect("it ends the copy");
    segment("copy", IN_FILE, &records[copy..=end]);
    let [begin, last] = [copy, end].map(|at| part(&[0, 1], &wire::encode_record(&records[at])));
    let header = part(&[IN_FILE], &encode_header(&OWNER, JournalPosition(1)));
    write("pbft_journal", "with-pages", [header, begin, last, page_file(&[(0, "zero")])]);
    for record in &records[copy..end] {
        let Record::SnapshotPages { pages } = record else { continue };
        for page in pages.iter().filter(|page| page.at.space == Space::Protocol) {
            let decoder = if page.at.index == 0 { 5 } else { 6 };
            write("pbft_decode", &format!("page-{}", page.at.index), [part(&[decoder], &page.bytes)]);
        }
    }
    write("pbft_decode", "dense-summary", [part(&[5], &summary(&proofs::dense_order()))]);
    write("pbft_decode", "dense-table", [part(&[6], &[0; 24 + 129])]);
}

fn summary(order: &[u8]) -> Vec<u8> {
    [[2u64, 1, 0, 2].map(u64::to_be_bytes).as_flattened(), &length(order).to_be_bytes(), order].concat()
}

fn page_file(pages: &[(u32, &str)]) -> Vec<u8> {
    let mut file = part(b"QRTP\x01", &u32::try_from(pages.len()).expect("there are few").to_le_bytes());
    for (index, page) in pages {
        file.extend(
            [&[1][..], &index.to_le_bytes(), &length(page.as_bytes()).to_le_bytes(), &[0; 32]].concat(),
        );
    }
    file.into_iter().chain([0; 4]).chain(pages.iter().flat_map(|(_, page)| page.bytes())).collect()
}

fn states() {
    // Each pair has partitions of its own.
    let scattered: Vec<_> = (0..64).map(|number| (number << 24, "x")).collect();
    write(
        "pbft_pages",
        "two",
        [page_file(&[(0, "zero"), (1, "one"), (2, "two")]), page_file(&[(2, ""), (300, "far")])],
    );
    write("pbft_pages", "dense", [page_file(&scattered)]);
    let order = proofs::order(1, Vec::new(), Vec::new()).to_bytes();
    for (name, order, pages) in [
        ("empty", &[][..], &[][..]),
        ("boundary", &order, &[(0, "a"), (17, "b")]),
        ("dense", &[], &scattered),
    ] {
        let pages = pages.iter().map(|(index, page)| part(&index.to_be_bytes(), page.as_bytes()));
        let input =
            Vec::from_iter([part(&[proofs::ALL], &summary(order))].into_iter().chain(pages)).join(SEPARATOR);
        let (backup, chain) = (
            pbft_backup::signed(&input).expect("it is a state").to_bytes(),
            Chain::new(genesis().clone()).to_bytes(),
        );
        write("pbft_backup", &format!("{name}-state"), [input]);
        write("pbft_backup", name, [backup.to_vec()]);
        let file = [&b"\x07QPBFT-BACKUP"[..], &length(&chain).to_be_bytes(), &chain, &backup].concat();
        write("pbft_node", &format!("{name}-backup"), [file]);
    }
}

fn node() {
    for kind in 0..9 {
        write("pbft_node", &format!("question-{kind}"), [part(&[0, kind], &[0; 16])]);
        write("pbft_node", &format!("answer-{kind}"), [part(&[1, 10, 0, 0, 0, 7, kind], &[0; 8])]);
    }
    write("pbft_node", "dense-answer", [part(&[1, 202, 0, 0, 0, 7, 5], &[0; 200])]);
    let entry = |position: u64| [&[1][..], &position.to_be_bytes(), &[0; 29], b"\x01qa"].concat();
    for (name, decoder, count) in
        [("entry", 2, 1), ("dense-entries", 2, 17), ("log", 3, 2), ("sealed-log", 8, 2), ("short-log", 8, 1)]
    {
        write(
            "pbft_node",
            name,
            [part(&[decoder], &entry(0))].into_iter().chain((1..count).map(entry)).chain([vec![]]),
        );
    }
    let replicas =
        [0, 1, 2, 3].map(|id| format!("[replicas.r{id}]\nid = {id}\naddress = \"h:700{id}\"\n")).concat();
    let chain = BASE64.encode(Chain::new(proofs::keyless(1)).to_bytes());
    let file = format!(
        "\x04log_mib = 1\n{replicas}[keys]\nchain = \"{chain}\"\n[clients]\nc = {{ id = 0, may_follow = true }}\n"
    );
    let clients: String = (0..300).map(|number| format!("{number:x}_.id=0\n")).collect();
    write("pbft_node", "dense-group", [part(file.as_bytes(), clients.as_bytes())]);
    write("pbft_node", "group", [file.into()]);
    let pem = |der: &[u8]| format!("-----BEGIN-----\n{}\n-----END-----\n", BASE64.encode(der));
    write("pbft_node", "private-key", [part(&[5], pem(&identities()[0].to_pkcs8()).as_bytes())]);
    write("pbft_node", "public-key", [part(&[6], pem(&identities()[0].public_key().to_der()).as_bytes())]);
}

fn machine() {
    let append = |count| Change::All(vec![Change::Append { to: String::new(), numbers: vec![1; count] }]);
    let [short, long] =
        [2, 1025].map(|count| Replicated::<Lists>::command(&append(count)).expect("it is data").to_vec());
    let query = Replicated::<Lists>::query(&String::new()).expect("it is data").to_vec();
    write("pbft_machine", "operations", [part(&[0], &short), query]);
    write(
        "pbft_machine",
        "until-a-snapshot",
        [part(&[0], &short)].into_iter().chain(vec![short.clone(); 70]),
    );
    write("pbft_machine", "reply", [vec![1, 0, 0x9f, 1, 0xff]]);
    write("pbft_machine", "dense-reply", [part(b"\x01\x00\x9f", &part(&[1; 513], b"\xff"))]);
    write("pbft_machine", "commands", [part(&[3], &[1; 40])]);
    for (name, commands) in [("pages", vec![short; 66]), ("dense-pages", vec![long])] {
        let state = pbft_machine::execute(&commands.join(SEPARATOR));
        write(
            "pbft_machine",
            name,
            [part(&[2], state.page(0)), state.page(2).into(), state.page(1 << 19).into()],
        );
    }
}

/// Each kind of step that some seeds draw.
fn schedules() {
    for (scheme, seed) in (0..60).flat_map(|seed| [(Scheme::Faults, seed), (Scheme::ByzzFuzz, seed)]) {
        let text = Course::draw(scheme, seed, 100).to_string();
        let (group, steps) = text.split_once('\n').expect("it has steps");
        for step in steps.lines() {
            let words: Vec<_> =
                step.split(' ').take(if step.starts_with("strike") { 2 } else { 1 }).collect();
            write("pbft_schedule", &words.join("-"), [format!("{group}\n{step}\n").into()]);
        }
    }
}

pub(crate) fn write_all() {
    journals();
    states();
    node();
    machine();
    schedules();
}
