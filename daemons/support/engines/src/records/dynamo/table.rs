//! Creating the table and checking its schema.

use super::{
    index::{self, Index},
    item::{ID, TTL},
};
use crate::aws::{AwsError, Service};
use aws_sdk_dynamodb::{
    Client,
    types::{
        AttributeDefinition, BillingMode, GlobalSecondaryIndex, IndexStatus, KeySchemaElement, KeyType,
        Projection, ProjectionType, ScalarAttributeType, TableDescription, TableStatus,
        TimeToLiveSpecification, TimeToLiveStatus,
    },
};
use std::time::Duration;
use tokio::time::Instant;

/// The first pause between two checks of a new table, which doubles with each check, and its upper limit.
const LOOK_AGAIN: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(2));

/// Why a table can't be used.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The table does not exist, and the options don't allow creating it.
    #[error("table {table} does not exist; create it, or allow the platform to create it")]
    Missing {
        /// The table.
        table: String,
    },
    /// The table does not exist and can't be created.
    #[error("table {table} does not exist and can't be created: {source}")]
    NotMade {
        /// The table.
        table: String,
        /// The error of AWS.
        source: Box<AwsError>,
    },
    /// The table has a different schema.
    #[error("table {table} has the wrong schema: {differs}")]
    Differs {
        /// The table.
        table: String,
        /// The differences: the actual and the expected values.
        differs: String,
    },
    /// The table did not become active in time.
    #[error("table {table} is not usable after {waited:?}: {status}")]
    NotActive {
        /// The table.
        table: String,
        /// Its status.
        status: String,
        /// How long the caller waited.
        waited: Duration,
    },
    /// A request to AWS failed.
    #[error("table {table}: {source}")]
    Failed {
        /// The table.
        table: String,
        /// The error of AWS.
        source: Box<AwsError>,
    },
}

/// A table that is being opened.
pub(super) struct Opening<'a> {
    pub(super) client: &'a Client,
    pub(super) service: &'a Service,
    pub(super) table: &'a str,
    pub(super) create: bool,
    pub(super) wait: Duration,
}

impl Opening<'_> {
    /// Creates the table if necessary and allowed, waits until it is active and checks its schema.
    pub(super) async fn open(&self) -> Result<(), OpenError> {
        if self.described().await?.is_none() {
            if !self.create {
                return Err(OpenError::Missing { table: self.table.to_owned() });
            }
            self.make().await?;
        }
        self.differs_not(&differences(&self.active().await?))?;
        self.removes_by_itself().await
    }

    async fn described(&self) -> Result<Option<TableDescription>, OpenError> {
        match self.client.describe_table().table_name(self.table).send().await {
            Ok(answer) => Ok(answer.table),
            Err(error)
                if error.as_service_error().is_some_and(|error| error.is_resource_not_found_exception()) =>
            {
                Ok(None)
            }
            Err(error) => Err(self.failed(self.service.explain("DescribeTable", &error))),
        }
    }

    /// Creates the table. If another process creates it first, that is fine, too.
    async fn make(&self) -> Result<(), OpenError> {
        let making = self
            .client
            .create_table()
            .table_name(self.table)
            .billing_mode(BillingMode::PayPerRequest)
            .set_attribute_definitions(Some(definitions()))
            .key_schema(key(ID, KeyType::Hash))
            .set_global_secondary_indexes(Some(index::ALL.iter().map(secondary).collect()));
        match making.send().await {
            Ok(_) => Ok(()),
            Err(error)
                if error.as_service_error().is_some_and(|error| error.is_resource_in_use_exception()) =>
            {
                Ok(())
            }
            Err(error) => {
                let source = Box::new(self.service.explain("CreateTable", &error));
                Err(OpenError::NotMade { table: self.table.to_owned(), source })
            }
        }
    }

    async fn active(&self) -> Result<TableDescription, OpenError> {
        let (until, mut pause) = (Instant::now() + self.wait, LOOK_AGAIN.0);
        loop {
            // A new table may not be visible yet.
            let table = self.described().await?;
            let status = table.as_ref().map_or(Some("it does not exist yet".to_owned()), not_usable);
            match (table, status) {
                (Some(table), None) => return Ok(table),
                (_, status) if Instant::now() + pause > until => {
                    return Err(OpenError::NotActive {
                        table: self.table.to_owned(),
                        status: status.unwrap_or_default(),
                        waited: self.wait,
                    });
                }
                _ => tokio::time::sleep(pause).await,
            }
            pause = (pause * 2).min(LOOK_AGAIN.1);
        }
    }

    /// Enables the time to live, without which tombstones would never be removed.
    async fn removes_by_itself(&self) -> Result<(), OpenError> {
        let found = self.time_to_live().await?;
        if found.is_some() || !self.create {
            return self.differs_not(&of_time_to_live(found));
        }
        let wanted = TimeToLiveSpecification::builder()
            .enabled(true)
            .attribute_name(TTL)
            .build()
            .expect("both fields are given");
        let asked =
            self.client.update_time_to_live().table_name(self.table).time_to_live_specification(wanted);
        if let Err(error) = asked.send().await {
            // If another process was faster, DynamoDB rejects the second request.
            let found = self.time_to_live().await?;
            if found.is_none() {
                return Err(self.failed(self.service.explain("UpdateTimeToLive", &error)));
            }
            self.differs_not(&of_time_to_live(found))?;
        }
        Ok(())
    }

    /// The attribute that DynamoDB uses as the time to live, if this is enabled.
    async fn time_to_live(&self) -> Result<Option<String>, OpenError> {
        let answer = self.client.describe_time_to_live().table_name(self.table).send().await;
        let answer =
            answer.map_err(|error| self.failed(self.service.explain("DescribeTimeToLive", &error)))?;
        let Some(found) = answer.time_to_live_description else { return Ok(None) };
        let on =
            matches!(found.time_to_live_status, Some(TimeToLiveStatus::Enabled | TimeToLiveStatus::Enabling));
        Ok(found.attribute_name.filter(|_| on))
    }

    fn differs_not(&self, differences: &[String]) -> Result<(), OpenError> {
        if differences.is_empty() {
            return Ok(());
        }
        Err(OpenError::Differs { table: self.table.to_owned(), differs: differences.join("; ") })
    }

    fn failed(&self, source: AwsError) -> OpenError {
        OpenError::Failed { table: self.table.to_owned(), source: source.into() }
    }
}

/// The status of a table or an index that can't be used. Those that are being updated can.
fn not_usable(table: &TableDescription) -> Option<String> {
    match &table.table_status {
        Some(TableStatus::Active | TableStatus::Updating) => {}
        status => {
            return Some(format!("its status is {}", status.as_ref().map_or("unknown", TableStatus::as_str)));
        }
    }
    table.global_secondary_indexes().iter().find_map(|index| match &index.index_status {
        Some(IndexStatus::Active | IndexStatus::Updating) => None,
        status => Some(format!(
            "the status of index `{}` is {}",
            index.index_name().unwrap_or_default(),
            status.as_ref().map_or("nothing", IndexStatus::as_str)
        )),
    })
}

/// The differences between a table and the expected schema.
fn differences(table: &TableDescription) -> Vec<String> {
    let mut found = Vec::new();
    let definitions = table.attribute_definitions();
    let keys = schema(table.key_schema(), definitions);
    if keys != [format!("{ID} S")] {
        found.push(format!("the key is {}, expected `{ID} S`", list(&keys)));
    }
    for wanted in &index::ALL {
        let index = table.global_secondary_indexes().iter();
        let Some(index) = index.clone().find(|index| index.index_name() == Some(wanted.name)) else {
            found.push(format!("index `{}` is missing", wanted.name));
            continue;
        };
        let keys = schema(index.key_schema(), definitions);
        let expected = [format!("{} N", wanted.shard), format!("{} N", wanted.sort)];
        if keys != expected {
            found.push(format!(
                "the key of index `{}` is {}, expected {}",
                wanted.name,
                list(&keys),
                list(&expected)
            ));
        }
        let Some(projection) = &index.projection else { continue };
        let holds = projection.projection_type == Some(ProjectionType::All)
            || projection.non_key_attributes().iter().any(|name| name == wanted.beside);
        if !holds {
            found.push(format!("index `{}` does not project `{}`", wanted.name, wanted.beside));
        }
    }
    found
}

fn of_time_to_live(found: Option<String>) -> Vec<String> {
    match found.as_deref() {
        Some(TTL) => Vec::new(),
        Some(other) => vec![format!("the time-to-live attribute is `{other}`, expected `{TTL}`")],
        None => vec![format!("the time-to-live attribute is missing, expected `{TTL}`")],
    }
}

/// A key's attributes with their types, the partition's first.
fn schema(keys: &[KeySchemaElement], definitions: &[AttributeDefinition]) -> Vec<String> {
    let mut keys: Vec<_> = keys.iter().collect();
    keys.sort_by_key(|key| key.key_type != KeyType::Hash);
    let kind = |name: &str| {
        let definition = definitions.iter().find(|definition| definition.attribute_name == name);
        definition.map_or("?", |definition| definition.attribute_type.as_str()).to_owned()
    };
    keys.iter().map(|key| format!("{} {}", key.attribute_name, kind(&key.attribute_name))).collect()
}

fn list(keys: &[String]) -> String {
    format!("`{}`", keys.join(", "))
}

fn definitions() -> Vec<AttributeDefinition> {
    let numbers = index::ALL.iter().flat_map(|index| [index.shard, index.sort]);
    std::iter::once((ID, ScalarAttributeType::S))
        .chain(numbers.map(|name| (name, ScalarAttributeType::N)))
        .map(|(name, kind)| {
            let definition = AttributeDefinition::builder().attribute_name(name).attribute_type(kind);
            definition.build().expect("both fields are given")
        })
        .collect()
}

fn key(name: &str, kind: KeyType) -> KeySchemaElement {
    KeySchemaElement::builder().attribute_name(name).key_type(kind).build().expect("both fields are given")
}

fn secondary(index: &Index) -> GlobalSecondaryIndex {
    let projection =
        Projection::builder().projection_type(ProjectionType::Include).non_key_attributes(index.beside);
    GlobalSecondaryIndex::builder()
        .index_name(index.name)
        .key_schema(key(index.shard, KeyType::Hash))
        .key_schema(key(index.sort, KeyType::Range))
        .projection(projection.build())
        .build()
        .expect("name and keys are given")
}
