//! What strangers may take of a member's front. Keys cost nothing, so the limits are for network addresses.

use quorate_process::shares::Shares;
use std::{
    collections::HashMap,
    net::{IpAddr, Ipv6Addr},
    num::NonZero,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

/// An address, or a network of IPv6, in which one machine can have any number of them.
pub(super) fn stranger(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address => address,
    }
}

/// Something scarce, of which a stranger may hold as much as stays free.
#[derive(Debug)]
pub(super) struct Stock {
    size: u64,
    shares: Mutex<Shares<IpAddr>>,
}

/// A part of a stock, until this is dropped.
pub(super) struct Held(Arc<Stock>, IpAddr, u64);

impl Stock {
    pub(super) fn new(size: u64) -> Arc<Self> {
        Arc::new(Self { size, shares: Mutex::new(Shares::new(100)) })
    }

    pub(super) fn take(self: &Arc<Self>, stranger: IpAddr, amount: u64) -> Option<Held> {
        let mut shares = self.shares.lock().unwrap_or_else(PoisonError::into_inner);
        shares.allows(&stranger, amount, self.size.saturating_sub(shares.used())).then(|| {
            shares.take(&stranger, amount);
            Held(Arc::clone(self), stranger, amount)
        })
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.0.shares.lock().unwrap_or_else(PoisonError::into_inner).give_back(&self.1, self.2);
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
    fn a_stranger_that_hoards_leaves_half_for_the_others() {
        let stock = Stock::new(100);
        let hoard = |address| std::iter::from_fn(|| stock.take(of(address), 1)).collect::<Vec<_>>();
        let first = hoard("2001:db8::1");
        assert_eq!([first.len(), hoard("2001:db8::2").len(), hoard("2001:db8:0:1::1").len()], [50, 0, 25]);
        drop(first);
        assert_eq!(hoard("192.0.2.1").len(), 50);
        assert_ne!(of("::ffff:192.0.2.1"), of("::ffff:192.0.2.2"));
    }
}
