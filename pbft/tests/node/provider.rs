//! The provider of rustls. It is installed for the whole process, so it behaves like the default, on which other tests rely.

use std::sync::Arc;

use quorate_pbft::crypto::tls;
use rustls::crypto::{CryptoProvider, GetRandomFailed, SecureRandom};

use super::*;

#[derive(Debug)]
struct Counting(&'static dyn SecureRandom, AtomicU32);

impl SecureRandom for Counting {
    fn fill(&self, bytes: &mut [u8]) -> Result<(), GetRandomFailed> {
        self.1.fetch_add(1, Ordering::Relaxed);
        self.0.fill(bytes)
    }
}

#[tokio::test]
async fn connections_use_the_provider_that_the_program_has_installed() {
    let default = Arc::unwrap_or_clone(tls::provider().unwrap());
    let counting = &*Box::leak(Box::new(Counting(default.secure_random, 0.into())));
    CryptoProvider { secure_random: counting, ..default }
        .install_default()
        .expect("the library has installed none");
    let home = Home::new();
    let _replicas = home.start_all::<Bank>().await;
    count(&home.client("single").await.unwrap(), [1]).await;
    assert_ne!(counting.1.load(Ordering::Relaxed), 0);
}
