//! A standard or FIFO queue of an application.

use super::{
    BATCH, BYTES_MAX, Cause, Sqs, SqsOptions, SqsQueues, lease_seconds,
    open::redrive_policy,
    receive::{handle, number},
    seconds,
};
use crate::{
    aws,
    queue::{
        Handle,
        external::{Delivery, Description, ExternalQueue, NewMessage, split_address},
    },
};
use async_trait::async_trait;
use aws_config::{Region, SdkConfig};
use aws_sdk_sqs::{
    config::{
        ConfigBag, Intercept, RuntimeComponents, interceptors::BeforeDeserializationInterceptorContextRef,
    },
    error::BoxError,
    primitives::{DateTime, DateTimeFormat},
    types::{Message, MessageAttributeValue, MessageSystemAttributeName, QueueAttributeName},
};
use std::{
    slice,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

/// The length of a long poll. One that outlives its gateway costs the next messages a receive, so it is short.
const POLL: Duration = Duration::from_secs(2);

pub(crate) struct External {
    sqs: Arc<Sqs>,
    url: Arc<str>,
    is_fifo: bool,
}

impl External {
    pub(crate) async fn open(mut config: SdkConfig, address: &str) -> Result<Self, Cause> {
        let (name, account) = split_address(address).ok_or("expected the name, URL or ARN of a queue")?;
        if let Some(region) = region_of(address) {
            config = config.into_builder().region(Region::new(region.to_owned())).build();
        }
        let sqs = SqsQueues::new(&config, SqsOptions::default()).sqs;
        let url = sqs
            .find(name, account)
            .await?
            .ok_or_else(|| format!("the queue `{address}` does not exist, or this role may not use it"))?;
        Ok(Self { sqs, url: url.into(), is_fifo: name.ends_with(".fifo") })
    }

    async fn send_dated(&self, message: NewMessage<'_>, date: ResponseDate) -> Result<String, Cause> {
        let NewMessage { body, attributes, group, unique } = message;
        let mut request = self.sqs.client.send_message().queue_url(&*self.url).message_body(body);
        for (name, value) in attributes {
            let value = MessageAttributeValue::builder().data_type("String").string_value(*value).build()?;
            request = request.message_attributes(*name, value);
        }
        if self.is_fifo {
            request = request.message_group_id(group).message_deduplication_id(unique);
        }
        let request = request.customize().interceptor(date);
        let sent = request.send().await.map_err(|error| self.sqs.explain("SendMessage", &error))?;
        Ok(sent.message_id.unwrap_or_default())
    }
}

/// The header `Date` of the last response to a request, in milliseconds since 1970; 0 if it has none.
#[derive(Clone, Debug, Default)]
struct ResponseDate(Arc<AtomicU64>);

impl Intercept for ResponseDate {
    fn name(&self) -> &'static str {
        "ResponseDate"
    }

    fn read_before_deserialization(
        &self,
        context: &BeforeDeserializationInterceptorContextRef<'_>,
        _: &RuntimeComponents,
        _: &mut ConfigBag,
    ) -> Result<(), BoxError> {
        let date = context.response().headers().get("date");
        let date = date.and_then(|date| DateTime::from_str(date, DateTimeFormat::HttpDate).ok());
        let seconds = date.and_then(|date| u64::try_from(date.secs()).ok());
        self.0.store(1000 * seconds.unwrap_or(0), Ordering::Relaxed);
        Ok(())
    }
}

/// The region in `arn:aws:sqs:REGION:…` or `https://sqs.REGION.amazonaws.com/…`.
fn region_of(address: &str) -> Option<&str> {
    match address.strip_prefix("arn:") {
        Some(rest) => rest.split(':').nth(2),
        None => Some(address.strip_prefix("https://sqs.")?.split_once(".amazonaws.")?.0),
    }
}

fn delivery(message: Message) -> Delivery {
    let text = |value: MessageAttributeValue| {
        value
            .string_value
            .or_else(|| Some(value.binary_value?.as_ref().escape_ascii().to_string()))
            .unwrap_or_default()
    };
    let receives = number(&message, &MessageSystemAttributeName::ApproximateReceiveCount).unwrap_or(1);
    Delivery {
        handle: handle(&message),
        sent_ms: number(&message, &MessageSystemAttributeName::SentTimestamp).unwrap_or(0),
        receives: u32::try_from(receives).unwrap_or(u32::MAX),
        id: message.message_id.unwrap_or_default(),
        body: message.body.unwrap_or_default(),
        attributes: message
            .message_attributes
            .into_iter()
            .flatten()
            .map(|(name, value)| (name, text(value)))
            .collect(),
        group: message.attributes.unwrap_or_default().remove(&MessageSystemAttributeName::MessageGroupId),
    }
}

#[async_trait]
impl ExternalQueue for External {
    async fn describe(&self) -> Result<Description, Cause> {
        let all = self.sqs.attributes(&self.url, &[QueueAttributeName::All]).await?;
        let number = |name| all.get(&name)?.parse::<u64>().ok();
        Ok(Description {
            waiting: number(QueueAttributeName::ApproximateNumberOfMessages).unwrap_or(0),
            in_flight: number(QueueAttributeName::ApproximateNumberOfMessagesNotVisible).unwrap_or(0),
            max_receives: all
                .get(&QueueAttributeName::RedrivePolicy)
                .and_then(|policy| Some(redrive_policy(policy)?.1)),
            visibility: Duration::from_secs(number(QueueAttributeName::VisibilityTimeout).unwrap_or(0)),
            bytes_max: number(QueueAttributeName::MaximumMessageSize)
                .and_then(|bytes| bytes.try_into().ok())
                .unwrap_or(BYTES_MAX),
        })
    }

    async fn receive(&self, max: usize, lease: Duration) -> Result<Vec<Delivery>, Cause> {
        // A batch would also contain the successors of a failing message. They would use up their receives without ever
        // running, and follow it into the dead-letter queue.
        let max = if self.is_fifo { 1 } else { max.min(BATCH) };
        let request = self
            .sqs
            .client
            .receive_message()
            .queue_url(&*self.url)
            .max_number_of_messages(i32::try_from(max).expect("ten or less"))
            .visibility_timeout(lease_seconds(lease))
            .wait_time_seconds(seconds(POLL))
            .message_system_attribute_names(MessageSystemAttributeName::All)
            .message_attribute_names("All")
            .customize()
            .config_override(aws_sdk_sqs::Config::builder().timeout_config(aws::timeouts(POLL)));
        let received = request.send().await.map_err(|error| self.sqs.explain("ReceiveMessage", &error))?;
        Ok(received.messages.into_iter().flatten().map(delivery).collect())
    }

    async fn hide(&self, handle: &Handle, time: Duration) -> Result<(), Cause> {
        Ok(self.sqs.change_leases(&self.url, slice::from_ref(handle), time).await?)
    }

    async fn delete(&self, handle: &Handle) -> Result<(), Cause> {
        Ok(self.sqs.delete_from(&self.url, slice::from_ref(handle)).await?)
    }

    async fn reply(&self, to: &Delivery, correlation_id: &str, body: &str) -> Result<Option<u64>, Cause> {
        // A later delivery may succeed where this one has failed.
        let (unique, group) = (&format!("{}-{}", to.id, to.receives), to.group.as_ref().unwrap_or(&to.id));
        let date = ResponseDate::default();
        let message = NewMessage { body, attributes: &[("CorrelationId", correlation_id)], group, unique };
        self.send_dated(message, date.clone()).await?;
        Ok(Some(date.0.load(Ordering::Relaxed)).filter(|ms| *ms > 0))
    }

    async fn send(&self, message: NewMessage<'_>) -> Result<String, Cause> {
        self.send_dated(message, ResponseDate::default()).await
    }
}
