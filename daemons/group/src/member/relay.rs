//! Passes strangers' calls on to the replicas.

use super::{
    Member,
    limits::Quota,
    reply::{Problem, problem},
};
use crate::{Answer, INPUT_BYTES_MAX, InvalidCall, Rules, receipt::Relayed, rules::cost};
use bytes::Bytes;
use hyper::StatusCode;
use quorate_pbft::runtime::{self, ClientFailed};
use std::{
    net::IpAddr,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};
use tokio::time::{Instant, sleep_until};

/// With more calls in progress, a call waits for others: so long for each of them, and at most so long.
const CALLS_ALONE_MAX: u32 = 4;
const WAIT_PER_CALL: Duration = Duration::from_micros(300);
const WAIT_MAX: Duration = Duration::from_millis(25);

pub(super) struct Relay {
    member: Arc<Member>,
    quota: Quota,
    /// When the calls that wait for others leave.
    departure: Mutex<Instant>,
}

impl Relay {
    pub(super) fn new(member: Arc<Member>, quota: Quota) -> Self {
        Self { member, quota, departure: Instant::now().into() }
    }

    pub(super) async fn call(&self, body: Bytes, stranger: IpAddr) -> Result<Relayed, Problem> {
        let checked =
            self.member.observed.check(body.slice_ref(body.trim_ascii())).map_err(|error| match error {
                InvalidCall::TooLarge(_) => problem(StatusCode::PAYLOAD_TOO_LARGE, error),
                _ => problem(StatusCode::BAD_REQUEST, error),
            })?;
        let (call, request) = (&checked.1, &checked.1.request);
        let is_vote = request.is_vote() && self.member.has_seat(|card| card.voter == call.key).await?;
        if request.input.len() > INPUT_BYTES_MAX as usize && !is_vote {
            return Err(problem(StatusCode::FORBIDDEN, "only a voter may send so much"));
        }
        // This only saves work, since the replicas check again.
        if self.member.finds(|state| Rules::would_answer(call, state)).await == Some(false) {
            return Err(problem(StatusCode::FORBIDDEN, call.not_admitted()));
        }
        let is_charged = !is_vote && !request.is_status();
        if is_charged && !self.quota.allows(stranger, Instant::now()) {
            return Err(problem(
                StatusCode::TOO_MANY_REQUESTS,
                "this address has used up its share of the member's quota",
            ));
        }
        self.wait_for_others().await;
        let response = self.member.relay.call(runtime::Call::new(call.signed.clone()).receipt()).await;
        let answer = response.and_then(|response| {
            Ok(Answer { proof: response.require_receipt()?.to_bytes().into(), verdict: response.result })
        });
        if is_charged {
            let verdict = answer.as_ref().map_or(&[][..], |answer| &answer.verdict);
            self.quota.charge(stranger, cost(call, verdict), Instant::now());
        }
        let directory = Some(self.member.client.directory().edition());
        answer.map(|answer| Relayed { answer, directory }).map_err(|error| match error {
            ClientFailed::Ended => problem(StatusCode::SERVICE_UNAVAILABLE, "it is leaving the group"),
            error => problem(StatusCode::SERVICE_UNAVAILABLE, error),
        })
    }

    /// Each batch costs every replica an RSA signature, which is the work of several calls. So while more than a few are in
    /// progress, a call waits for others, and they leave together.
    async fn wait_for_others(&self) {
        let (now, calls) =
            (Instant::now(), u32::try_from(self.member.observed.relayed()).unwrap_or(u32::MAX));
        if calls > CALLS_ALONE_MAX {
            let departure = {
                let mut next = self.departure.lock().unwrap_or_else(PoisonError::into_inner);
                if *next <= now {
                    *next = now + WAIT_MAX.min(WAIT_PER_CALL * calls);
                }
                *next
            };
            sleep_until(departure).await;
        }
    }
}
