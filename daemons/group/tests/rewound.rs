//! Most members come back from old copies of their folders.

use crate::{
    parties::Parties,
    table::{NAMES, ada},
};
use quorate_group::{Client, Error};
use std::{fs, path::Path};

fn copy(from: &Path, to: &Path) {
    fs::create_dir(to).expect("it is new");
    for entry in fs::read_dir(from).expect("it exists").map(|entry| entry.expect("it can be read")) {
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if from.is_dir() {
            copy(&from, &to);
        } else {
            fs::copy(from, to).expect("it is copied");
        }
    }
}

async fn call(client: &Client) -> Result<u64, Error> {
    Ok(client.call(&ada(), "count", b"").await?.verdict().head.length)
}

fn assert_refused(outcome: Result<u64, Error>) {
    let is_it = matches!(&outcome, Err(Error::Rewound(why)) if why.contains("lost a part of its history"));
    assert!(is_it, "{outcome:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_refuses_a_log_that_does_not_continue_the_one_that_it_has_seen() {
    let mut parties = Parties::found();
    let folders: Vec<_> = NAMES[..3].iter().map(|name| parties.folder.path().join(name)).collect();
    let (path, stranger) = (parties.path(), parties.client());
    let process = || Client::open(&path).expect("the file is valid");
    (0..3).for_each(|party| parties.start(party));
    stranger.look_up(&ada(), [0; 32]).await.ok(); // waits for the present rules
    call(&process()).await.expect("the group answers");
    for (party, folder) in folders.iter().enumerate() {
        parties.stop(party).await;
        copy(folder, &folder.with_extension("night"));
    }

    // A restart is no reason to refuse, and neither are the calls of others.
    (0..3).for_each(|party| parties.start(party));
    let mut seen = 0;
    for _ in 0..3 {
        call(&stranger).await.expect("the group answers");
        seen = call(&process()).await.expect("the log goes on");
    }

    for (party, folder) in folders.iter().enumerate() {
        parties.stop(party).await;
        fs::remove_dir_all(folder).expect("it is removed");
        fs::rename(folder.with_extension("night"), folder).expect("it is moved");
    }
    (0..3).for_each(|party| parties.start(party));
    assert_refused(call(&process()).await);
    let newcomer = parties.client();
    while call(&newcomer).await.expect("it has seen nothing") <= seen {}
    assert_refused(call(&process()).await);

    fs::remove_file(path.with_added_extension("seen")).expect("it exists");
    call(&process()).await.expect("it has forgotten the former log");
}
