//! The stock decides who gets a seat. An order holds the seat for `HOLD_SECONDS`, and can buy it during that time.

use common::{Change, Claim, SeatStatus, load, seats, store, to_json};
use quorate_function::{alarm, export, message, now, state, variable};
use std::time::Duration;

export!(hold, sell, release, free as _alarm);

const SHOP: &str = "{{name}}";

/// Returns the milliseconds since 1970 at which the hold expires.
fn hold(claim: &str) -> Result<u64, String> {
    let Claim { seat, order } = parse(claim)?;
    let owner: Option<String> = load(&seat);
    if owner.as_ref().is_some_and(|owner| *owner != order) {
        return Err(format!("{seat} is taken"));
    }
    let seconds = variable("HOLD_SECONDS").and_then(|seconds| seconds.parse().ok());
    let until = now() + Duration::from_secs(seconds.ok_or("HOLD_SECONDS is not a number")?);
    // A restored shop may ask again for an order that it has forgotten. That order keeps what it has.
    if owner.is_some() {
        return Ok(alarm::get(&seat).unwrap_or(until).as_millis() as u64);
    }
    store(&seat, &order);
    alarm::set(&seat, until);
    announce(&seat, SeatStatus::Held);
    Ok(until.as_millis() as u64)
}

/// A sold seat is one that belongs to an order and has no alarm.
fn sell(claim: &str) -> Result<(), String> {
    let Claim { seat, order } = parse(claim)?;
    // An alarm can ring late, so the time decides.
    let has_expired = alarm::get(&seat).is_some_and(|until| until <= now());
    if load(&seat) != Some(order) || has_expired {
        return Err(format!("the hold on {seat} has expired"));
    }
    alarm::delete(&seat);
    announce(&seat, SeatStatus::Sold);
    Ok(())
}

/// Frees the seat if this order holds or owns it, so it is safe to ask in case of doubt.
fn release(claim: &str) -> Result<(), String> {
    let Claim { seat, order } = parse(claim)?;
    if load(&seat) == Some(order) {
        free(&seat);
    }
    Ok(())
}

fn free(seat: &str) {
    state::delete(seat);
    alarm::delete(seat);
    announce(seat, SeatStatus::Free);
}

/// The shop gets these messages exactly once and in order, so its copy of the seats stays right.
fn announce(seat: &str, status: SeatStatus) {
    message::send(SHOP, to_json(&Change { seat: seat.into(), status }));
}

fn parse(claim: &str) -> Result<Claim, String> {
    let claim: Claim = serde_json::from_str(claim).map_err(|error| format!("expected a claim: {error}"))?;
    if seats().any(|seat| seat == claim.seat) { Ok(claim) } else { Err("there is no such seat".into()) }
}

#[cfg(test)]
mod tests;
