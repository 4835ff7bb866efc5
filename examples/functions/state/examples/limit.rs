//! A rate limiter: ten requests a minute for each client, whichever gateway they come through.

use quorate_function::{
    export, now,
    state::{get, set},
};

export!(take);

/// The most requests in this many seconds.
const MOST: u64 = 10;
const SECONDS: u64 = 60;

/// Takes one request of the client's allowance, and returns 1, or 0 if nothing is left.
fn take(client: &str) -> i32 {
    let now = now().as_secs();
    let (since, count) = used(client).filter(|(since, _)| now < since + SECONDS).unwrap_or((now, 0));
    if count == MOST {
        return 0;
    }
    set(client, format!("{since} {}", count + 1));
    1
}

/// When the client's minute began, and how many requests it has had since.
fn used(client: &str) -> Option<(u64, u64)> {
    let used = String::from_utf8(get(client)?).ok()?;
    let (since, count) = used.split_once(' ')?;
    Some((since.parse().ok()?, count.parse().ok()?))
}
