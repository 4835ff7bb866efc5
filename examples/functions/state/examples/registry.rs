//! A registry of names: a name belongs to whoever claims it first, and only its owner can pass it on or give it up.
//!
//! In a group, the caller is the thumbprint of the key that has signed the call, so owners need no accounts.

use quorate_function::{caller, export, state};

export!(claim, owner, transfer, release);

/// Takes `NAME`, and makes the caller its owner.
fn claim(name: &str) -> Result<String, String> {
    let name = canonical(name)?;
    if state::get(&name).is_some() {
        return Err(format!("{name} is taken"));
    }
    state::set(&name, caller());
    Ok(format!("{name} is yours"))
}

/// Takes `NAME`, and returns its owner's thumbprint. It only reads.
fn owner(name: &str) -> Result<Vec<u8>, String> {
    let name = canonical(name)?;
    state::get(&name).ok_or_else(|| format!("{name} has no owner"))
}

/// Takes `NAME THUMBPRINT`.
fn transfer(order: &str) -> Result<String, String> {
    let (name, heir) = order.split_once(' ').ok_or("expected a name and a thumbprint")?;
    let name = owned(name)?;
    // Nobody could ever sign for a malformed thumbprint, so the name would be lost.
    if heir.len() != 43 || !heir.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)) {
        return Err("a thumbprint has 43 characters of base64url".into());
    }
    state::set(&name, heir);
    Ok(format!("{name} belongs to {heir}"))
}

/// Takes `NAME`. Afterwards, anybody can claim it.
fn release(name: &str) -> Result<String, String> {
    let name = owned(name)?;
    state::delete(&name);
    Ok(format!("{name} is free"))
}

/// The canonical spelling of a name that belongs to the caller.
fn owned(name: &str) -> Result<String, String> {
    let name = canonical(name)?;
    if owner(&name)? == caller().as_bytes() { Ok(name) } else { Err(format!("{name} is not yours")) }
}

/// A name in lower case. Names are host names in ASCII, so that no two spellings mean the same.
fn canonical(name: &str) -> Result<String, String> {
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && !label.starts_with('-')
            && !label.ends_with('-')
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    if name.len() <= 253 && name.split('.').all(is_label) {
        Ok(name.to_ascii_lowercase())
    } else {
        Err("expected a name such as example.org".into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_function::testing::{call, set_caller};

    const ADA: &str = "kPrK_qmxVWaYVA9wwBF6Iuo3vVzz7TxHCTwXBygrS4k";
    const BOB: &str = "NzbLsXh8uDCcd-6MNwXF4W_7noWXFZAfHkxZsRGC9Xs";

    fn claimed_by_ada() {
        set_caller(ADA);
        assert_eq!(call(claim, "Example.org").unwrap(), "example.org is yours");
    }

    #[test]
    fn a_name_belongs_to_the_first_caller_in_any_case() {
        assert_eq!(call(owner, "example.org").unwrap_err(), "example.org has no owner");
        claimed_by_ada();
        set_caller(BOB);
        assert_eq!(call(claim, "EXAMPLE.ORG").unwrap_err(), "example.org is taken");
        assert_eq!(call(owner, "example.ORG").unwrap(), ADA);
    }

    #[test]
    fn malformed_names_are_refused() {
        let (long_label, long_name) = ("a".repeat(64), ["a"; 128].join("."));
        for name in
            ["", "example.org.", "a..b", "-a", "a-", "a b", "\u{435}xample.org", &long_label, &long_name]
        {
            assert_eq!(call(claim, name).unwrap_err(), "expected a name such as example.org", "{name}");
        }
    }

    #[test]
    fn only_the_owner_transfers_a_name() {
        claimed_by_ada();
        let order = format!("example.org {BOB}");
        set_caller(BOB);
        assert_eq!(call(transfer, &order).unwrap_err(), "example.org is not yours");
        set_caller(ADA);
        assert!(call(transfer, "example.org bob").unwrap_err().starts_with("a thumbprint has"));
        call(transfer, &order).unwrap();
        assert_eq!(call(owner, "example.org").unwrap(), BOB);
        assert_eq!(call(transfer, &order).unwrap_err(), "example.org is not yours");
    }

    #[test]
    fn only_the_owner_releases_a_name() {
        claimed_by_ada();
        set_caller(BOB);
        assert_eq!(call(release, "example.org").unwrap_err(), "example.org is not yours");
        set_caller(ADA);
        assert_eq!(call(release, "example.org").unwrap(), "example.org is free");
        set_caller(BOB);
        call(claim, "example.org").unwrap();
    }
}
