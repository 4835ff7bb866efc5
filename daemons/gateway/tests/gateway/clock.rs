//! The gateway of a platform that has been running since somebody set the system's clock.

use super::{Durability, PATIENCE, schedule, start};
use quorate_config::Config;
use quorate_engines::{
    clock::{Clock, SystemClock},
    sqlite::{self, Options},
};
use quorate_gateway::{api::Submission, client::Client};
use std::sync::Arc;

/// The engine's clock, which the system's clock has left by this much.
#[derive(Debug)]
struct Left(SystemClock, i64);

impl Clock for Left {
    fn now_ms(&self) -> u64 {
        self.0.now_ms().saturating_add_signed(self.1)
    }
}

#[tokio::test]
async fn setting_the_system_clock_lets_no_request_expire() {
    const WEEK_MS: i64 = 7 * 24 * 3_600_000;
    for ahead_ms in [-WEEK_MS, WEEK_MS] {
        let folder = tempfile::tempdir().expect("a folder");
        let clock = Arc::new(Left(SystemClock::default(), ahead_ms));
        let options = Options { clock, ..Options::new(Durability::Process) };
        let engine = sqlite::open_with(&folder.path().join("quorate.db"), options).expect("opens");
        let (address, _end, _gateway) = start(&Config::default(), engine.clone(), "127.0.0.1:0").await;
        let scheduler = tokio::spawn(schedule(engine));
        let mut client = Client::new(&format!("http://{address}")).expect("a URL");
        let sum = Submission { expression: "1+2".into(), ..Submission::default() };
        let answer = client.calculate(&sum, false, PATIENCE).await.expect("an answer");
        assert_eq!(answer.result.as_deref(), Some("3"));
        scheduler.abort();
    }
}
