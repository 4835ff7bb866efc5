//! What the operator lets functions reach outside the platform.

use ipnet::IpNet;
use quorate_engines::registry::TextRule;
use quorate_formats::target::{Target, is_function};
use serde::{Deserialize, Serialize};
use std::{net::IpAddr, path::PathBuf};

/// The entries that allow all origins with a scheme. One for all queues would include those of the platform.
const WILDCARDS: [&str; 2] = ["https://*", "http://*"];

pub(super) const RECEIVERS: TextRule = TextRule {
    expected: "a list of origins without a path, and of queues, such as [\"https://api.example.com\", \"sqs:orders\"]",
    takes: |entry| WILDCARDS.contains(&entry) || Target::listed(entry).is_ok_and(|name| !is_function(&name)),
};

pub(super) const RANGES: TextRule = TextRule {
    expected: "a list of IP addresses or ranges, such as [\"10.20.0.0/16\", \"::1\"]",
    takes: |entry| range(entry).is_some(),
};

pub(super) const PROXY: TextRule = TextRule {
    expected: "a URL without a user, a password and a path, such as \"http://proxy.internal:3128\", or empty",
    takes: |url| url.is_empty() || url.starts_with("http://") && Target::listed(url).is_ok(),
};

/// The section `[outbound]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Outbound {
    /// The origins and queues to which functions may send, as the operator has written them.
    pub allow: Vec<String>,
    /// The private addresses to which the names of such origins may resolve.
    pub private_ranges: Vec<String>,
    /// The CAs of such origins; `None`: those of the operating system.
    pub ca: Option<PathBuf>,
    /// The HTTP proxy for origins with public addresses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy: Option<String>,
}

fn range(text: &str) -> Option<IpNet> {
    text.parse().ok().or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from))
}

/// Whether an address is in one of these [`RANGES`].
pub(super) fn is_in(ranges: &[String], address: IpAddr) -> bool {
    ranges.iter().filter_map(|text| range(text)).any(|range| range.contains(&address))
}

impl Outbound {
    /// Whether an entry other than a wildcard allows this origin or queue.
    #[must_use]
    pub fn names(&self, receiver: &str) -> bool {
        self.allow.iter().any(|entry| Target::listed(entry).is_ok_and(|listed| listed == receiver))
    }

    /// Checks an origin or a queue.
    ///
    /// # Errors
    /// When functions may not send to it.
    pub fn check(&self, receiver: &str) -> Result<(), String> {
        let mut kinds = self.allow.iter().filter_map(|entry| entry.strip_suffix('*'));
        if self.names(receiver) || kinds.any(|kind| receiver.starts_with(kind)) {
            return Ok(());
        }
        Err(format!("the platform's setting `outbound.allow` does not list `{receiver}`"))
    }

    /// Whether a private address is in one of the ranges.
    #[must_use]
    pub fn has_address(&self, address: IpAddr) -> bool {
        is_in(&self.private_ranges, address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_listed_is_allowed() {
        let allows = |entries: &[&str], receiver| {
            assert!(entries.iter().all(|entry| (RECEIVERS.takes)(entry)), "{entries:?}");
            let allow = entries.iter().map(|entry| (*entry).to_owned()).collect();
            Outbound { allow, ..Outbound::default() }.check(receiver).is_ok()
        };
        assert!(allows(&["HTTPS://Api.example.com:443/"], "https://api.example.com"));
        assert!(allows(&["https://*"], "https://api.example.com:8443"));
        for other in ["http://api.example.com", "https://api.example.com.evil.example", "sqs:orders"] {
            assert!(!allows(&[], other) && !allows(&["https://api.example.com"], other), "{other}");
        }
        assert!(!allows(&["https://*"], "http://api.example.com"));
        for wrong in ["*", "https://*.example.com", "https://api*", "https://example.com/v1", "stock"] {
            assert!(!(RECEIVERS.takes)(wrong), "{wrong}");
        }
    }
}
