//! Four parties close their group, replace a voting key, prune the log, and audit it from its base.

#[path = "caller.rs"]
mod caller;

use crate::{Checked, group_client};
use bytes::Bytes;
use quorate_group::{
    self as offered, Archive, Audit, Audited, Base, Callers, Change, Client, Entry, Error, GroupFile, Key,
    Limits, Voter,
    member::{self, Folder, Setup, Stage, Whereabouts},
};
use std::{fs, path::Path};
use tokio::{net::TcpListener, task::JoinSet};

fields! {
    Audited { first: u64, callers: Option<Callers> }
}

signatures! {
    Archive::base: fn(&Archive) -> Option<Base>;
    Audit::resume: fn(GroupFile, &Base, Vec<Result<Entry, Error>>) -> Result<Audit, Error>;
    Audit::of_archive: fn(GroupFile, &Archive) -> Result<Audit, Error>;
    Audit::base: fn(&mut Audit) -> Result<Base, Error>;
    Key::unlock: fn(&Path, fn() -> Result<String, Error>) -> Result<Key, Error>;
    Key::write_encrypted: fn(&Key, &Path, &str, bool) -> Result<(), Error>;
}

const ACCOUNT: &[u8] = include_bytes!("../account.wasm");
const NAMES: [&str; 4] = ["a", "b", "c", "d"];
const ADA: [u8; 32] = [7; 32];

/// Writes a group file, and runs its members in folders beside it.
async fn found(path: &Path, voters: &[Key]) -> Checked<JoinSet<Result<(), Error>>> {
    let (mut cards, mut places) = (Vec::new(), Vec::new());
    for (name, voter) in NAMES.into_iter().zip(voters) {
        let (front, peers) =
            (TcpListener::bind("127.0.0.1:0").await?, TcpListener::bind("127.0.0.1:0").await?);
        let (address, peer_address) =
            (front.local_addr()?.to_string(), Some(peers.local_addr()?.to_string()));
        let folder = Folder::at(path.with_file_name(name));
        cards.push(folder.init(name, Whereabouts { address, peer_address, url: None }, voter.public())?);
        places.push((folder, [front, peers]));
    }
    let module = path.with_file_name("account.wasm");
    fs::write(&module, ACCOUNT)?;
    fs::write(path, GroupFile::create((&module, ACCOUNT), None, Limits::default(), cards)?.to_json())?;
    let mut members = JoinSet::new();
    for (folder, listeners) in places {
        members.spawn(member::run(Setup::new(folder, path, listeners)?, |_: Stage| ()));
    }
    Ok(members)
}

async fn decide(client: &Client, voters: &[Key], change: Change) -> Checked {
    let (status, _) = client.status().await?;
    for voter in &voters[..3] {
        client.approve(voter, &status, change.clone(), Bytes::new()).await?;
    }
    assert!(client.status().await?.0.has(&change), "{change}");
    Ok(())
}

/// Continues an audit up to the end of the log.
async fn catch_up(client: &Client, reader: &Key, audit: &mut Audit) -> Checked {
    let (known, (_, end)) = (audit.head(), client.status().await?);
    for entry in client.log(reader, known.length, end.verdict().head, |_| ()).await? {
        audit.check(&entry?)?;
    }
    Ok(audit.compare(&end)?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_is_closed_pruned_and_audited_from_its_base() -> Checked {
    let folder = tempfile::tempdir()?;
    let (path, voters) = (folder.path().join("bank.group"), NAMES.map(|_| Key::generate()));
    let mut members = found(&path, &voters).await?;
    let (client, mut callers) = (Client::open(&path)?, Callers::default());
    callers.keys.push(Key::from_seed(&ADA).public().thumbprint());
    decide(&client, &voters, Change::Callers(Some(callers.clone()))).await?;
    assert!(client.call(&Key::generate(), "open", b"eve").await.is_err());
    caller::open_account(&path, &ADA, "ada").await?;
    decide(&client, &voters, Change::Voter(Voter { member: "d".into(), key: Key::generate().public() }))
        .await?;

    let mut audit = Audit::new(client.file().clone());
    catch_up(&client, &voters[0], &mut audit).await?;
    let base = audit.base()?;
    decide(&client, &voters, Change::Prune(base)).await?;
    assert_eq!(client.status().await?.0.base(), Some(base));
    group_client::caller::open_account(&path, &ADA, "bob").await?;

    let pages: Vec<Entry> = client.state(&voters[0], &base, |_| ()).await?.collect::<Result<_, _>>()?;
    assert_eq!(pages, audit.pages().collect::<Vec<Entry>>());
    let mut audit = Audit::resume(client.file().clone(), &base, pages.into_iter().map(Ok))?;
    catch_up(&client, &voters[0], &mut audit).await?;
    let audited = audit.finish()?;
    assert_eq!((audited.first, audited.callers), (base.log.length, Some(callers)));
    assert!(members.try_join_next().is_none(), "no member has ended");
    members.shutdown().await;
    Ok(())
}

#[test]
fn a_key_is_kept_under_a_passphrase() -> Checked {
    let folder = tempfile::tempdir()?;
    let (path, key) = (folder.path().join("a.key"), Key::generate());
    key.write_encrypted(&path, "correct horse", false)?;
    assert!(Key::read(&path).is_err());
    assert_eq!(Key::unlock(&path, || Ok("correct horse"))?.public(), key.public());
    Ok(())
}
