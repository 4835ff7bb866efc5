use super::*;

const PREPARE: Domain = Domain { kind: Kind::Prepare, view: 3 };

fn scope() -> Scope {
    Scope { group: [7; 16], configuration: 0, algorithm: DigestAlgorithm::Sha256 }
}

fn replica(index: u32) -> Principal {
    Principal::Replica(ReplicaId(index))
}

/// Two replicas and a client without sessions.
fn trio() -> [Keychain; 3] {
    let mut rng = crate::crypto::SeedRng::new([5; 32]);
    let identities: [_; 3] = std::array::from_fn(|_| Identity::generate(&mut rng).unwrap());
    let public = |index: usize| identities[index].public_key().clone();
    let keys =
        PublicKeys { replicas: [public(0), public(1)].into(), clients: [public(2)].into(), operator: None };
    let mut principals = [replica(0), replica(1), Principal::Client(ClientId(0))].into_iter();
    identities.clone().map(|identity| {
        let me = principals.next().expect("three of them");
        Keychain::new(scope(), keys.clone(), me, identity)
    })
}

fn meet(a: &mut Keychain, b: &mut Keychain) {
    let (from_a, from_b) = (a.announcement().cloned(), b.announcement().cloned());
    from_a.map(|key| b.accept(&key).unwrap());
    from_b.map(|key| a.accept(&key).unwrap());
}

#[test]
fn session_comes_up_from_either_side_and_is_directional() {
    let [mut a, mut b, _] = trio();
    a.renew(1, [1; 32]);
    meet(&mut a, &mut b);
    assert!(!b.has_session(replica(0)), "b has no epoch of its own yet");
    b.renew(1, [2; 32]);
    meet(&mut a, &mut b);
    let tag = a.tag(replica(1), PREPARE, b"x");
    assert_eq!(b.check_tag(replica(0), PREPARE, b"x", tag), Ok(()));
    // A MAC is not valid when it is sent back to its author.
    assert_eq!(a.check_tag(replica(1), PREPARE, b"x", tag), Err(TagRefused::Mismatch(replica(1))));
    let tag = b.tag(replica(0), PREPARE, b"x");
    assert_eq!(a.check_tag(replica(1), PREPARE, b"x", tag), Ok(()));
}

#[test]
fn tag_is_void_in_every_other_domain() {
    let [mut a, mut b, _] = trio();
    a.renew(1, [1; 32]);
    b.renew(1, [2; 32]);
    meet(&mut a, &mut b);
    let tag = a.tag(replica(1), PREPARE, b"x");
    for other in [Domain::new(Kind::Commit, 3), Domain::new(Kind::Prepare, 4)] {
        assert!(b.check_tag(replica(0), other, b"x", tag).is_err());
    }
}

#[test]
fn old_epoch_is_accepted_in_its_grace_and_then_refused() {
    let [mut a, mut b, _] = trio();
    a.renew(1, [1; 32]);
    b.renew(1, [2; 32]);
    meet(&mut a, &mut b);
    let old = a.tag(replica(1), PREPARE, b"x");
    a.renew(2, [3; 32]);
    b.renew(2, [4; 32]);
    meet(&mut a, &mut b);
    let new = a.tag(replica(1), PREPARE, b"x");
    assert_eq!(b.check_tag(replica(0), PREPARE, b"x", old), Ok(()));
    assert_eq!(b.check_tag(replica(0), PREPARE, b"x", new), Ok(()));
    b.expire_old();
    assert!(b.check_tag(replica(0), PREPARE, b"x", old).is_err());
    assert_eq!(b.check_tag(replica(0), PREPARE, b"x", new), Ok(()));
}

#[test]
fn session_survives_a_restart_of_either_side() {
    let [mut a, mut b, _] = trio();
    a.renew(1, [1; 32]);
    b.renew(1, [2; 32]);
    meet(&mut a, &mut b);
    let [mut a, ..] = trio();
    a.renew(2, [3; 32]);
    meet(&mut a, &mut b);
    let tag = a.tag(replica(1), PREPARE, b"x");
    assert_eq!(b.check_tag(replica(0), PREPARE, b"x", tag), Ok(()));
}

#[test]
fn new_key_is_refused_when_old_forged_conflicting_or_of_low_order() {
    let [mut a, mut b, mut c] = trio();
    let old = a.renew(1, [1; 32]).clone();
    let new = a.renew(2, [2; 32]).clone();
    let mut forged = new.clone();
    forged.epoch = 3;
    assert_eq!(b.accept(&forged), Err(KeyRefused::Signature(replica(0))));
    assert_eq!(b.accept(&new), Ok(true));
    assert_eq!(b.accept(&new), Ok(false));
    let refused = KeyRefused::OldEpoch { sender: replica(0), epoch: 1, known: 2 };
    assert_eq!(b.accept(&old), Err(refused));
    let conflicting = NewKey { public: old.public, ..new.clone() };
    let refused = KeyRefused::Conflict { sender: replica(0), epoch: 2 };
    assert_eq!(b.accept(&conflicting), Err(refused));
    assert_eq!(a.accept(&new), Err(KeyRefused::Sender(replica(0))));
    let outsider = NewKey { sender: replica(9), ..new };
    assert_eq!(b.accept(&outsider), Err(KeyRefused::Sender(replica(9))));
    // The client signs a point of order one.
    b.renew(1, [8; 32]);
    let signed = NewKey::signed_bytes(1, &[0; 32]);
    let signature = c.sign(Domain::new(Kind::NewKey, 0), &signed);
    let low = NewKey { sender: c.me(), epoch: 1, public: [0; 32], signature };
    assert_eq!(b.accept(&low), Err(KeyRefused::LowOrder(c.me())));
    // Clients have sessions only with replicas.
    let from_client = c.renew(1, [9; 32]).clone();
    assert_eq!(b.accept(&from_client), Ok(true));
    assert_eq!(c.accept(&from_client), Err(KeyRefused::Sender(from_client.sender)));
}

#[test]
fn authenticator_of_another_length_is_refused() {
    let [mut a, mut b, mut c] = trio();
    for (keychain, seed) in [(&mut a, 1), (&mut b, 2), (&mut c, 3)] {
        keychain.renew(1, [seed; 32]);
    }
    meet(&mut a, &mut c);
    meet(&mut b, &mut c);
    let whole = c.authenticator(PREPARE, b"x");
    assert_eq!(a.check_authenticator(c.me(), PREPARE, b"x", &whole), Ok(()));
    assert_eq!(b.check_authenticator(c.me(), PREPARE, b"x", &whole), Ok(()));
    let cut = Authenticator(whole.0.slice(..31));
    let refused = TagRefused::Length { bytes: 31, expected: 32 };
    assert_eq!(a.check_authenticator(c.me(), PREPARE, b"x", &cut), Err(refused));
}

#[test]
fn signature_counts_for_its_signer_and_domain_only() {
    let [a, b, _] = trio();
    let signature = a.sign(PREPARE, b"x");
    assert_eq!(b.verify(replica(0), PREPARE, b"x", &signature), Ok(()));
    assert!(b.verify(replica(1), PREPARE, b"x", &signature).is_err());
    assert!(b.verify(replica(0), Domain::new(Kind::Commit, 3), b"x", &signature).is_err());
    assert!(b.verify(replica(0), PREPARE, b"y", &signature).is_err());
    assert!(b.verify(replica(7), PREPARE, b"x", &signature).is_err());
}

#[cfg(feature = "sim")]
#[test]
fn fast_keys_have_the_same_face() {
    let [real, ..] = trio();
    let chain = |me| Keychain::fast(scope(), real.public_keys().clone(), me);
    let (a, b) = (chain(replica(0)), chain(replica(1)));
    let authenticator = a.authenticator(PREPARE, b"x");
    assert_eq!(b.check_authenticator(replica(0), PREPARE, b"x", &authenticator), Ok(()));
    assert!(b.check_authenticator(replica(0), PREPARE, b"y", &authenticator).is_err());
    let signature = a.sign(PREPARE, b"x");
    assert_eq!(b.verify(replica(0), PREPARE, b"x", &signature), Ok(()));
    assert!(b.verify(replica(1), PREPARE, b"x", &signature).is_err());
}
