//! The queues in SQS: the conformance tests, and injected faults. moto imitates SQS.

#![cfg(feature = "sqs")]

mod failures;
mod fake_sqs;
mod found;

use crate::servers::moto::Moto;
use aws_sdk_sqs::config::{Credentials, SharedCredentialsProvider};
use fake_sqs::FakeSqs;
use quorate_engines::Durability;
use quorate_engines::{
    Engine,
    aws::{self, AwsOptions},
    clock::SystemClock,
    conformance::EngineUnderTest,
    queue::{
        Queue, QueueName, Queues,
        sqs::{SqsOptions, SqsQueues},
    },
    sqlite,
};
use std::{
    sync::{
        Arc, Mutex, Weak,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

/// The queues of one test, separate from those of others.
struct Fixture {
    /// The proxy in front of moto.
    sqs: FakeSqs,
    /// moto itself.
    moto: Arc<Moto>,
    options: SqsOptions,
}

impl Fixture {
    async fn new() -> Self {
        static TESTS: AtomicU32 = AtomicU32::new(0);
        let moto = moto();
        let options = SqsOptions {
            prefix: format!("t{}-", TESTS.fetch_add(1, Ordering::Relaxed)),
            settle: Duration::ZERO,
            ..SqsOptions::default()
        };
        Self { sqs: FakeSqs::before(Arc::clone(&moto)).await, moto, options }
    }

    async fn queues(&self) -> SqsQueues {
        SqsQueues::new(&config(&self.sqs.endpoint).await, self.options.clone())
    }

    async fn queue(&self, name: &str) -> Arc<dyn Queue> {
        self.queues().await.queue(&QueueName::named(name)).await.expect("the queue is there")
    }

    /// A client of SQS without this crate.
    async fn client(&self) -> aws_sdk_sqs::Client {
        aws_sdk_sqs::Client::new(&config(&self.moto.endpoint).await)
    }
}

/// The moto server that concurrent tests share, because starting one takes a second.
fn moto() -> Arc<Moto> {
    static MOTO: Mutex<Weak<Moto>> = Mutex::new(Weak::new());
    let mut shared = MOTO.lock().expect("it starts");
    shared.upgrade().unwrap_or_else(|| {
        let moto = Arc::new(Moto::start());
        *shared = Arc::downgrade(&moto);
        moto
    })
}

async fn config(endpoint: &str) -> aws_config::SdkConfig {
    let options = AwsOptions { region: Some("eu-central-1".into()), endpoint: Some(endpoint.into()) };
    let credentials = Credentials::new("id", "secret", None, None, "the test");
    aws::load(&options)
        .await
        .into_builder()
        .credentials_provider(SharedCredentialsProvider::new(credentials))
        .build()
}

async fn subject_with(queues: SqsQueues, bench: Fixture) -> EngineUnderTest {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let rest = sqlite::open(&folder.path().join("quorate.db"), Durability::Process).expect("it opens");
    EngineUnderTest {
        engine: Arc::new(Engine { queues: Arc::new(queues), transactions: None, ..Engine::clone(&rest) }),
        time: Box::new(SystemClock::default()),
        too_large: (64 << 20) + 1,
        changes_kept: 10_000,
        compact: None,
        keep: Box::new((bench, folder)),
    }
}

async fn subject() -> EngineUnderTest {
    let bench = Fixture::new().await;
    subject_with(bench.queues().await, bench).await
}

/// The engine without the proxy, so that moto itself waits for messages.
async fn subject_at_moto() -> EngineUnderTest {
    let bench = Fixture::new().await;
    let queues = SqsQueues::new(&config(&bench.moto.endpoint).await, bench.options.clone());
    subject_with(queues, bench).await
}

mod queue {
    quorate_engines::queue_conformance!(super::subject());
}

mod at_moto {
    quorate_engines::conformance_tests!(queue, super::subject_at_moto();
        without_a_wait_an_empty_queue_returns_immediately,
        a_waiting_receiver_gets_a_new_message,
        a_waiting_receiver_gets_a_message_with_an_expired_lease,
        an_unknown_handle_has_no_effect,
        a_handle_of_another_queue_has_no_effect,
        a_message_can_contain_arbitrary_bytes,
    );
}

/// The operations that involve records and queues.
mod steps {
    quorate_engines::conformance_tests!(records, super::subject();
        accepting_creates_the_record_and_the_message,
        accepting_again_sends_no_message,
        accepting_a_too_large_message_creates_no_record,
        concluding_finishes_the_record_announces_it_and_deletes_the_message,
        concluding_again_announces_the_first_outcome,
        a_message_is_received_again_if_its_conclusion_fails,
    );
}
