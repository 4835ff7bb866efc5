//! The engines of a cluster for one platform: queues in SQS and records in DynamoDB, both imitated by moto,
//! and a real etcd.

use crate::{
    Data,
    boto::Boto,
    servers::{etcd::Etcd, moto::Moto},
};
use std::fs;

/// The servers.
pub struct Cloud {
    /// SQS and DynamoDB.
    pub moto: Moto,
    /// The store.
    pub etcd: Etcd,
}

impl Cloud {
    /// Starts the servers with this number of members of etcd.
    #[must_use]
    pub fn start(members: usize) -> Self {
        Self { moto: Moto::start(), etcd: Etcd::start(members) }
    }

    /// A data folder with AWS credentials at the usual place.
    ///
    /// # Panics
    /// When the folder can't be created.
    #[must_use]
    pub fn data() -> Data {
        let data = Data::new();
        fs::create_dir_all(data.path().join(".aws")).expect("the folder is ours");
        data.file(".aws/credentials", "[default]\naws_access_key_id = test\naws_secret_access_key = test\n");
        data
    }

    /// A client with the credentials in such a folder.
    #[must_use]
    pub fn boto(&self, data: &Data) -> Boto {
        Boto::new(&self.moto.endpoint, &data.path().join(".aws/credentials"), "default")
    }

    /// The configuration of a platform with these engines.
    #[must_use]
    pub fn config(&self, functions: &str) -> String {
        Self::config_at(functions, &self.moto.endpoint, &self.etcd.endpoints().join(","))
    }

    /// Adds the bucket `bulk` for modules and large payloads to such a configuration.
    #[must_use]
    pub fn with_bucket(config: &str) -> String {
        config.replace("[aws]\n", "[aws]\nbucket = \"bulk\"\n")
    }

    /// The same configuration with other endpoints.
    #[must_use]
    pub fn config_at(functions: &str, aws: &str, etcd: &str) -> String {
        format!(
            "{functions}\n[engines]\nqueues = \"sqs\"\nrecords = \"dynamo\"\nstore = \"etcd\"\n\
             [aws]\nregion = \"eu-central-1\"\nendpoint = \"{aws}\"\n[etcd]\nendpoints = \"{etcd}\"\n\
             [timeouts]\nlease = \"2s\"\n"
        )
    }
}
