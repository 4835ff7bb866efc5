//! The setup of a simulated cluster.

use std::time::Duration;

use super::Weather;
use super::keys::{self, Holder};
use crate::client::ClientSettings;
use crate::crypto::Principal;
use crate::group::{ClientId, Configuration, ReplicaId};
use crate::replica::Settings;

/// The parameters of a simulated cluster.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The seed of all random numbers. With an odd one, replicas have a [`PageStore`](crate::journal::PageStore).
    pub seed: u64,
    /// The group.
    pub configuration: Configuration,
    /// Every replica's settings.
    pub settings: Settings,
    /// Every client's settings.
    pub client_settings: ClientSettings,
    /// The network.
    pub weather: Weather,
    /// The shortest and the longest duration of a disk sync.
    pub sync: (Duration, Duration),
    /// Whether every message is encoded and decoded.
    pub through_wire: bool,
    /// Whether real keys are used. Otherwise, tags and signatures are fast but provide no security.
    pub real_keys: bool,
}

impl Setup {
    /// A group of `3f + 1` replicas and some clients without faults.
    #[must_use]
    pub fn new(f: u32, clients: u32) -> Self {
        Self {
            seed: 0,
            configuration: Configuration::fixture(f, clients),
            settings: Settings::default(),
            client_settings: ClientSettings::default(),
            weather: Weather::calm(),
            sync: (Duration::from_micros(100), Duration::from_micros(100)),
            through_wire: false,
            real_keys: false,
        }
    }

    /// Uses real keys: RSA identities that are generated once in a process.
    #[must_use]
    pub fn with_real_keys(mut self) -> Self {
        let configuration = &mut self.configuration;
        for (index, key) in (0..).zip(&mut configuration.replicas) {
            *key =
                keys::identity(Holder::Member(Principal::Replica(ReplicaId(index)), 0)).public_key().clone();
        }
        for (index, key) in (0..).zip(&mut configuration.clients) {
            *key = keys::identity(Holder::Member(Principal::Client(ClientId(index)), 0)).public_key().clone();
        }
        if let Some(key) = &mut configuration.operator {
            *key = keys::identity(Holder::Operator).public_key().clone();
        }
        self.real_keys = true;
        self
    }
}
