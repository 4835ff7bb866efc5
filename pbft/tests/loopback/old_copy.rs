//! A replica's folder was copied: from an earlier day, or by a Mac.

use std::{fs, path::Path};

use tokio::time::timeout;

use super::{Loopback, PATIENCE, Pages};

fn copy(from: &Path, to: &Path) {
    fs::create_dir(to).unwrap();
    for file in fs::read_dir(from).unwrap().map(Result::unwrap) {
        fs::copy(file.path(), to.join(file.file_name())).unwrap();
    }
}

#[tokio::test]
async fn a_replica_from_an_old_copy_stops_and_never_starts_on_it_again() {
    let mut group = Loopback::new();
    group.begin(Pages, Some(Pages::state())).await;
    let (client, folder) = (group.client(0).await, group.folder(3));
    Pages::write(&client, vec![1]).await;
    group.stop(3).await;
    copy(&folder, &folder.with_extension("old"));
    group.stop(2).await; // so the others have to hear replica 3
    for byte in 2..4 {
        group.restart(3, Pages).await.unwrap();
        Pages::write(&client, vec![byte]).await;
        group.stop(3).await;
    }

    fs::remove_dir_all(&folder).unwrap();
    fs::rename(folder.with_extension("old"), &folder).unwrap();
    group.restart(3, Pages).await.unwrap();
    let mut handle = group.replicas[3].take().unwrap();
    let stopped = timeout(PATIENCE, handle.stopped()).await.unwrap().unwrap_err();
    assert!(stopped.to_string().contains("this journal is an old copy"), "{stopped}");
    assert!(handle.details().borrow().is_rewound);
    drop(handle);
    assert_eq!(group.restart(3, Pages).await.unwrap_err().to_string(), stopped.to_string());
}

#[tokio::test]
async fn stray_files_beside_a_journal_are_ignored() {
    let mut group = Loopback::new();
    group.begin(Pages, Some(Pages::state())).await;
    let client = group.client(0).await;
    Pages::write(&client, vec![1]).await;
    for id in 0..4 {
        group.stop(id).await;
        for file in fs::read_dir(group.folder(id)).unwrap().map(Result::unwrap).collect::<Vec<_>>() {
            let name = file.file_name().into_string().unwrap();
            for stray in [format!("._{name}"), name.replace('.', " copy."), format!("1{name}")] {
                fs::write(group.folder(id).join(stray), fs::read(file.path()).unwrap()).unwrap();
            }
        }
    }
    for id in 0..4 {
        group.restart(id, Pages).await.unwrap();
    }
    Pages::write(&client, vec![2]).await;
}
