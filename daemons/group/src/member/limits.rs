//! What strangers may take of a member's front. Keys cost nothing, so the limits are for network addresses.

use crate::{call::WINDOW_S, rules::QUOTA_BYTES};
use bytes::Bytes;
use quorate_process::shares::Shares;
use std::{
    collections::{HashMap, VecDeque},
    net::{IpAddr, Ipv6Addr},
    num::NonZero,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};
use tokio::time::Instant;

/// An address, or a network of IPv6, in which one machine can have any number of them.
pub(super) fn stranger(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address => address,
    }
}

/// How many percent of what stays free a stranger may hold. At the default rate, it takes 25 addresses to leave less than a
/// hundredth. An operator who raises the rate trusts each address with more.
pub(super) fn percent(rate: NonZero<u32>) -> u64 {
    u64::from(rate.get() / 10).max(20)
}

/// Something scarce, of which each stranger may hold a share.
#[derive(Debug)]
pub(super) struct Stock {
    size: u64,
    shares: Mutex<Shares<IpAddr>>,
}

/// A part of a stock, until this is dropped.
pub(super) struct Held(Arc<Stock>, IpAddr, u64);

impl Stock {
    pub(super) fn new(size: u64, percent: u64) -> Arc<Self> {
        Arc::new(Self { size, shares: Mutex::new(Shares::new(percent)) })
    }

    pub(super) fn take(self: &Arc<Self>, stranger: IpAddr, amount: u64) -> Option<Held> {
        let mut shares = self.shares.lock().unwrap_or_else(PoisonError::into_inner);
        shares.allows(&stranger, amount, self.size.saturating_sub(shares.used())).then(|| {
            shares.take(&stranger, amount);
            Held(Arc::clone(self), stranger, amount)
        })
    }
}

impl Held {
    /// The same bytes, which hold this until the last of them is sent. A server drops a body as soon as it has taken its bytes.
    pub(super) fn with(self, bytes: Bytes) -> Bytes {
        struct Owner {
            bytes: Bytes,
            _held: Held,
        }
        impl AsRef<[u8]> for Owner {
            fn as_ref(&self) -> &[u8] {
                &self.bytes
            }
        }
        Bytes::from_owner(Owner { bytes, _held: self })
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.0.shares.lock().unwrap_or_else(PoisonError::into_inner).give_back(&self.1, self.2);
    }
}

/// Divides the member's quota of calls, so that no stranger can make it busy for all others.
#[derive(Debug)]
pub(super) struct Quota(Mutex<(Shares<IpAddr>, VecDeque<(Instant, HashMap<IpAddr, u64>)>)>);

impl Quota {
    /// What is charged within this time is given back together.
    const STEP: Duration = Duration::from_secs(60);
    /// The longest time for which the group remembers a call.
    const KEPT: Duration = Duration::from_secs(2 * WINDOW_S);

    pub(super) fn new(percent: u64) -> Self {
        Self(Mutex::new((Shares::new(percent), VecDeque::new())))
    }

    pub(super) fn allows(&self, stranger: IpAddr, now: Instant) -> bool {
        let (shares, steps) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        while let Some((_, charged)) =
            steps.pop_front_if(|(began, _)| *began + Self::STEP + Self::KEPT <= now)
        {
            charged.iter().for_each(|(stranger, bytes)| shares.give_back(stranger, *bytes));
        }
        shares.allows(&stranger, 1, QUOTA_BYTES.saturating_sub(shares.used()))
    }

    pub(super) fn charge(&self, stranger: IpAddr, bytes: u64, now: Instant) {
        let (shares, steps) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if steps.back().is_none_or(|(began, _)| *began + Self::STEP <= now) {
            steps.push_back((now, HashMap::new()));
        }
        *steps.back_mut().expect("there is one now").1.entry(stranger).or_default() += bytes;
        shares.take(&stranger, bytes);
    }
}

/// Counts each stranger's requests. One that is within the rate takes no memory after a second.
#[derive(Debug)]
pub(super) struct Rate {
    most: u64,
    counts: Mutex<(Instant, HashMap<IpAddr, u64>)>,
}

impl Rate {
    pub(super) fn new(most: NonZero<u32>) -> Self {
        Self { most: most.get().into(), counts: Mutex::new((Instant::now(), HashMap::new())) }
    }

    /// Counts a request if the stranger may make it.
    pub(super) fn admits(&self, stranger: IpAddr) -> bool {
        let (since, counts) = &mut *self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        let seconds = since.elapsed().as_secs();
        if seconds > 0 {
            *since += Duration::from_secs(seconds);
            counts.retain(|_, count| {
                *count = count.saturating_sub(seconds * self.most);
                *count > 0
            });
        }
        let count = counts.entry(stranger).or_default();
        let is_admitted = *count < self.most;
        *count += u64::from(is_admitted);
        is_admitted
    }

    /// Counts more for a large request. What is over the rate counts against the next seconds.
    pub(super) fn charge(&self, stranger: IpAddr, requests: u64) {
        *self.counts.lock().unwrap_or_else(PoisonError::into_inner).1.entry(stranger).or_default() +=
            requests;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(address: &str) -> IpAddr {
        stranger(address.parse().expect("an address"))
    }

    #[test]
    fn a_stranger_uses_up_a_sixth_of_the_quota_until_the_group_has_forgotten_its_calls() {
        let (quota, now, flood) =
            (Quota::new(percent(crate::member::Setup::RATE)), Instant::now(), of("192.0.2.1"));
        let calls =
            std::iter::from_fn(|| quota.allows(flood, now).then(|| quota.charge(flood, 1 << 20, now)));
        assert_eq!(calls.count(), 43);
        assert!(quota.allows(of("192.0.2.2"), now));
        assert_eq!(
            [20, 21].map(|minutes| quota.allows(flood, now + Duration::from_mins(minutes))),
            [false, true]
        );
    }

    #[test]
    fn a_stranger_that_hoards_leaves_half_for_the_others() {
        let stock = Stock::new(100, 100);
        let hoard = |address| std::iter::from_fn(|| stock.take(of(address), 1)).collect::<Vec<_>>();
        let first = hoard("2001:db8::1");
        assert_eq!([first.len(), hoard("2001:db8::2").len(), hoard("2001:db8:0:1::1").len()], [50, 0, 25]);
        drop(first);
        assert_eq!(hoard("192.0.2.1").len(), 50);
        assert_ne!(of("::ffff:192.0.2.1"), of("::ffff:192.0.2.2"));
    }
}
