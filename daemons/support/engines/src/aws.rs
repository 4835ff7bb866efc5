//! What the clients of all AWS services share: credentials, region and endpoint, time limits, and error
//! messages for operators.

#[cfg(all(feature = "dynamo", not(feature = "sqs")))]
use aws_sdk_dynamodb as sdk;
#[cfg(feature = "sqs")]
use aws_sdk_sqs as sdk;

use crate::error_causes::{causes, with_causes};
use aws_config::{
    BehaviorVersion, Region, SdkConfig,
    retry::{RetryConfig, RetryMode},
    timeout::TimeoutConfig,
};
use aws_smithy_http_client::tls::{Provider, rustls_provider::CryptoMode};
use rand::RngExt;
use sdk::error::{ProvideErrorMetadata, SdkError};
use std::{error::Error, time::Duration};

/// The time limit for establishing a connection.
const CONNECT: Duration = Duration::from_secs(3);

/// The time limit for one attempt of a request that does not long-poll: enough for 1 MiB over a slow
/// connection.
const ATTEMPT: Duration = Duration::from_secs(10);

/// The time limit for all attempts of such a request, including the pauses between them.
const OPERATION: Duration = Duration::from_secs(30);

/// With the pauses below, a request whose attempts all fail immediately gives up within two seconds.
pub const ATTEMPTS: u32 = 5;

/// The longest pause after the first attempt, which doubles with each attempt, and its upper limit. The SDK
/// waits a random part of it, so that clients that were throttled together don't retry together.
const BACK_OFF: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(5));

/// The length in characters to which a service's error message is cut.
const MESSAGE_MAX: usize = 400;

/// The region and endpoint of the AWS services.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AwsOptions {
    /// The region. Without it, the region comes from the environment, the profile or the instance metadata.
    pub region: Option<String>,
    /// The URL of a compatible service to use instead of the region's own endpoint.
    pub endpoint: Option<String>,
}

/// The configuration from which the clients of all services are created.
///
/// Credentials come from the SDK's default chain: environment, profile (including `sso` and credential
/// processes), web identity (IRSA), container, instance metadata. They are loaded and renewed when a request
/// needs them, so a program can start before they exist.
pub async fn load(options: &AwsOptions) -> SdkConfig {
    let http =
        aws_smithy_http_client::Builder::new().tls_provider(Provider::Rustls(CryptoMode::Ring)).build_https();
    let retries = RetryConfig::standard()
        .with_retry_mode(RetryMode::Standard)
        .with_max_attempts(ATTEMPTS)
        .with_initial_backoff(BACK_OFF.0)
        .with_max_backoff(BACK_OFF.1);
    let mut loader = aws_config::defaults(BehaviorVersion::latest())
        .http_client(http)
        .retry_config(retries)
        .timeout_config(timeouts(Duration::ZERO));
    if let Some(region) = &options.region {
        loader = loader.region(Region::new(region.clone()));
    }
    if let Some(endpoint) = &options.endpoint {
        loader = loader.endpoint_url(endpoint);
    }
    loader.load().await
}

/// The time limits of a request that long-polls for up to `wait`.
#[must_use]
pub fn timeouts(wait: Duration) -> TimeoutConfig {
    TimeoutConfig::builder()
        .connect_timeout(CONNECT)
        .operation_attempt_timeout(ATTEMPT + wait)
        .operation_timeout(OPERATION + wait)
        .build()
}

/// The pause after this many attempts, for retries that the SDK does not do: the failed entries of a batch
/// that succeeded in part.
pub async fn back_off(attempts: u32) {
    let longest = BACK_OFF.0.saturating_mul(2u32.saturating_pow(attempts.saturating_sub(1))).min(BACK_OFF.1);
    let part = rand::rng().random_range(0.0..1.0);
    tokio::time::sleep(longest.mul_f64(part)).await;
}

/// A service with its endpoint, for error messages.
#[derive(Clone, Debug)]
pub struct Service {
    name: &'static str,
    place: String,
}

impl Service {
    /// The service of this name at the endpoint of `config`.
    #[must_use]
    pub fn new(name: &'static str, config: &SdkConfig) -> Self {
        let place = match (config.endpoint_url(), config.region()) {
            (Some(endpoint), _) => without_user(endpoint),
            (None, Some(region)) => region.to_string(),
            (None, None) => "no region".to_owned(),
        };
        Self { name, place }
    }

    /// Turns an error of the SDK into a message for operators. `operation` is AWS's name of the request.
    #[must_use]
    pub fn explain<E>(&self, operation: &'static str, error: &SdkError<E>) -> AwsError
    where
        E: ProvideErrorMetadata + Error + 'static,
    {
        let (code, what) = match error {
            SdkError::ServiceError(refusal) => {
                let (meta, status) = (refusal.err(), refusal.raw().status().as_u16());
                (meta.code().map(str::to_owned), refused(meta.code(), meta.message(), status))
            }
            SdkError::DispatchFailure(failure) if failure.is_io() || failure.is_timeout() => {
                (None, format!("the service can't be reached: {}", reasons(error)))
            }
            SdkError::TimeoutError(_) => {
                (None, format!("the service did not answer in time: {}", reasons(error)))
            }
            SdkError::ResponseError(response) => {
                let status = response.raw().status().as_u16();
                (None, format!("malformed response (HTTP {status}): {}", reasons(error)))
            }
            // No credentials, no region, a wrong endpoint.
            _ => (None, format!("can't create the request: {}", reasons(error))),
        };
        AwsError { service: self.clone(), operation, code, what }
    }

    /// Does the same for one failed entry of a batch, from its code and message.
    #[must_use]
    pub fn explain_entry(&self, operation: &'static str, code: &str, message: Option<&str>) -> AwsError {
        let what = refused(Some(code), message, 200);
        AwsError { service: self.clone(), operation, code: Some(code.to_owned()), what }
    }
}

/// Why a request to a service failed, in one line.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{operation} at {} ({}): {what}", service.name, service.place)]
pub struct AwsError {
    service: Service,
    operation: &'static str,
    code: Option<String>,
    what: String,
}

impl AwsError {
    /// The service's error code, if the service answered with an error.
    #[must_use]
    pub fn code(&self) -> Option<&str> {
        self.code.as_deref()
    }
}

/// The service's message and how to solve the problem.
fn refused(code: Option<&str>, message: Option<&str>, status: u16) -> String {
    let hint = match code.unwrap_or_default() {
        "ExpiredToken" | "ExpiredTokenException" | "TokenRefreshRequired" => {
            "; the credentials have expired: renew them"
        }
        "InvalidClientTokenId"
        | "UnrecognizedClientException"
        | "InvalidAccessKeyId"
        | "MissingAuthenticationToken"
        | "MissingAuthenticationTokenException" => "; the service does not know these credentials",
        "SignatureDoesNotMatch" | "InvalidSignatureException" | "IncompleteSignature" => {
            "; check the secret key and the clock"
        }
        "RequestExpired" | "RequestTimeTooSkewed" => "; check the clock",
        "AccessDenied" | "AccessDeniedException" | "UnauthorizedOperation" => {
            "; the role's policy does not allow this operation"
        }
        code if throttling(code) => "; the service throttled all attempts",
        _ if status >= 500 => "; the service failed in all attempts",
        _ => "",
    };
    let mut said = match code {
        Some(code) if status == 200 => code.to_owned(),
        Some(code) => format!("{code} (HTTP {status})"),
        None => format!("HTTP {status}"),
    };
    if let Some(message) = message.filter(|message| !message.is_empty() && !repeats_the_request(code)) {
        said = format!("{said}: {}", one_line(message));
    }
    said + hint
}

/// Whether the code means that the service throttles requests.
#[must_use]
pub fn throttling(code: &str) -> bool {
    // The codes of SQS have a prefix that dates from before its JSON protocol.
    let code = code.strip_prefix("AWS.SimpleQueueService.").unwrap_or(code);
    matches!(
        code,
        "Throttling"
            | "ThrottlingException"
            | "ThrottledException"
            | "RequestThrottled"
            | "RequestThrottledException"
            | "TooManyRequestsException"
            | "RequestLimitExceeded"
            | "BandwidthLimitExceeded"
            | "ProvisionedThroughputExceededException"
            | "SlowDown"
    )
}

/// The answer to a wrong signature contains the request that should have been signed, including the session
/// token.
fn repeats_the_request(code: Option<&str>) -> bool {
    matches!(code, Some("SignatureDoesNotMatch" | "InvalidSignatureException"))
}

/// An error's causes in one line.
fn reasons(error: &(dyn Error + 'static)) -> String {
    one_line(&with_causes(String::new(), causes(error)))
}

fn one_line(text: &str) -> String {
    let mut line = String::new();
    for word in text.split_whitespace() {
        if line.chars().count() + word.chars().count() > MESSAGE_MAX {
            return line + " …";
        }
        if !line.is_empty() {
            line.push(' ');
        }
        line.push_str(word);
    }
    line
}

/// A URL may carry a password.
fn without_user(url: &str) -> String {
    let Some((scheme, rest)) = url.split_once("://") else { return url.to_owned() };
    let host = rest.split('/').next().unwrap_or(rest);
    match host.rsplit_once('@') {
        Some((_, host)) => format!("{scheme}://{host}"),
        None => format!("{scheme}://{host}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sdk::{config::http::HttpResponse, error::ErrorMetadata};

    fn service() -> Service {
        let config = SdkConfig::builder().endpoint_url("http://me:secret@queues.example:4566/x").build();
        Service::new("SQS", &config)
    }

    fn said(code: Option<&str>, message: &str, status: u16) -> String {
        let mut error = ErrorMetadata::builder().message(message);
        if let Some(code) = code {
            error = error.code(code);
        }
        let response = HttpResponse::new(status.try_into().expect("a status"), "".into());
        service().explain("SendMessage", &SdkError::service_error(error.build(), response)).to_string()
    }

    #[test]
    fn an_error_contains_operation_service_endpoint_code_and_message_in_one_line() {
        assert_eq!(
            said(Some("QueueDoesNotExist"), "The queue\n does not exist.", 400),
            "SendMessage at SQS (http://queues.example:4566): \
             QueueDoesNotExist (HTTP 400): The queue does not exist."
        );
        assert!(said(None, "", 503).ends_with(": HTTP 503; the service failed in all attempts"));
    }

    #[test]
    fn an_error_contains_advice() {
        for (code, hint) in [
            ("ExpiredToken", "renew them"),
            ("ExpiredTokenException", "renew them"),
            ("UnrecognizedClientException", "does not know"),
            ("AccessDenied", "policy"),
            ("RequestExpired", "clock"),
            ("ThrottlingException", "throttled"),
            ("ProvisionedThroughputExceededException", "throttled"),
        ] {
            let said = said(Some(code), "Because.", 400);
            assert!(said.contains(code) && said.contains("Because.") && said.contains(hint), "{said}");
        }
    }

    #[test]
    fn a_session_token_in_an_error_message_is_hidden() {
        let said = said(Some("SignatureDoesNotMatch"), "should have been 'x-amz-security-token:TOKEN'", 403);
        assert!(said.contains("SignatureDoesNotMatch") && !said.contains("TOKEN"), "{said}");
    }

    #[test]
    fn a_long_message_is_cut() {
        assert!(said(Some("X"), &"word ".repeat(1000), 400).len() < 600);
    }

    #[test]
    fn the_timeout_includes_the_time_of_a_long_poll() {
        let wait = Duration::from_secs(20);
        assert_eq!(timeouts(wait).operation_attempt_timeout(), Some(ATTEMPT + wait));
        assert_eq!(timeouts(wait).operation_timeout(), Some(OPERATION + wait));
    }
}
