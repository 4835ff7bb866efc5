//! Scales a Deployment from the depth of an SQS queue and its messages in flight.
//!
//! It runs `aws` and `kubectl`, so it has their credentials and their context. It needs `sqs:GetQueueAttributes`, `get` on the
//! Deployment, and `get`, `patch` and `update` on its `scale`. Remove any other autoscaler of the Deployment first.

use std::error::Error;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use quorate_scaler::policy::{Conditions, Predictive, PredictiveSettings};
use quorate_scaler::{Estimator, Limited, Limits, Sample, Seconds};
use serde_json::Value;

const USAGE: &str = "usage: sqs QUEUE_URL DEPLOYMENT SECONDS_PER_MESSAGE PODS_MAX";
/// The two programs need about a second to start.
const TICK: Duration = Duration::from_secs(3);
const WAITING: &str = "ApproximateNumberOfMessages";
const IN_FLIGHT: &str = "ApproximateNumberOfMessagesNotVisible";

/// The output of a command, or nothing if it has failed and said why.
fn run(command: &str, last: &str) -> Result<Value, String> {
    let words: Vec<_> = command.split(' ').chain([last]).collect();
    let output = Command::new(words[0]).args(&words[1..]).stderr(Stdio::inherit()).output();
    let output = output.map_err(|error| format!("can't run {}: {error}", words[0]))?;
    Ok(serde_json::from_slice(&output.stdout).unwrap_or_default())
}

/// `None` if the number of pods is unknown. If only SQS fails, the policy removes no pod.
fn measure(start: Instant, queue: &str, deployment: &str) -> Result<Option<Sample>, String> {
    let deployment = run("kubectl --request-timeout=5s --output=json get deployment", deployment)?;
    let pods = |number: &Value| u32::try_from(number.as_u64()?).ok();
    let Some(ordered) = pods(&deployment["spec"]["replicas"]) else { return Ok(None) };
    let ready = pods(&deployment["status"]["readyReplicas"]).unwrap_or(0).min(ordered); // Kubernetes leaves out a zero

    let command = "aws --cli-connect-timeout 5 --cli-read-timeout 5 --output json sqs get-queue-attributes";
    let queue = run(&format!("{command} --attribute-names {WAITING} {IN_FLIGHT} --queue-url"), queue)?;
    let messages = |name: &str| queue["Attributes"][name].as_str()?.parse().ok();
    let mut sample = Sample::new(start.elapsed().into(), ready, ordered - ready);
    sample.waiting = messages(WAITING);
    sample.in_flight = messages(IN_FLIGHT);
    Ok(Some(sample))
}

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let [queue, deployment, seconds, pods_max] = &arguments[..] else { return Err(USAGE.into()) };
    let service_prior = Seconds::try_from(seconds.parse::<f64>().map_err(|_| USAGE)?)?;
    let conditions = Conditions { service_prior, tick: TICK.into(), ..Conditions::default() };
    let limits = Limits { pods_min: 1, pods_max: pods_max.parse().map_err(|_| USAGE)?, ..Limits::default() };
    let mut scaler = Limited::new(Predictive::new(PredictiveSettings::BALANCED, &conditions), limits)?;
    let mut estimator = Estimator::new(&conditions);
    let start = Instant::now();
    loop {
        let began = Instant::now();
        if let Some(sample) = measure(start, queue, deployment)? {
            let seen = estimator.observe(&sample);
            let decision = scaler.tick(&seen).after;
            if decision.desired != seen.current() {
                println!(
                    "{} wait: {} -> {} pods ({:?})",
                    seen.waiting,
                    seen.current(),
                    decision.desired,
                    decision.reason
                );
                run(
                    &format!("kubectl --request-timeout=5s scale --replicas={} deployment", decision.desired),
                    deployment,
                )?;
            }
        }
        std::thread::sleep(TICK.saturating_sub(began.elapsed()));
    }
}
