//! The reported losses of one side, beside the entries of both, after restores in any order.

use super::*;
use fastrand::Rng;

const SEEDS: u64 = 12;
const STEPS: usize = 20;

/// Saves, restores and recovers the function with this name, and sends messages after each such step.
fn simulate(name: &str, seed: u64) {
    let ((mut shop, mut stock), mut random) = (pair(), Rng::with_seed(seed));
    let mut files = Vec::new();
    for step in 0..STEPS {
        let one = if name == "shop" { &mut shop } else { &mut stock };
        for _ in 0..random.u8(1..3) {
            one.context.time += SECOND_NS;
            let (now, successor) = (one.save(), Replica::with(name, &MODULE, one.context.time, true));
            match (random.u8(..4), random.choice(&files).map(Vec::as_slice)) {
                (0, Some(file)) => one.restore(file),
                (1, Some(file)) => {
                    *one = successor;
                    one.restore(file);
                }
                (2, _) => {
                    *one = successor;
                    assert_eq!(one.adopt(&now, Adoption { keeps_time: true, ..Adoption::default() }), None);
                }
                _ => files.push(now),
            }
        }
        shop.act(Action::Resume, None);
        shop.send(&vec![note("a"); random.usize(1..4)]);
        shop.flush(&mut stock);
        let lost = [&shop, &stock].into_iter().flat_map(|one| one.lanes().lost);
        assert_eq!(
            lost.map(|(_, lost)| lost.sent + lost.received).sum::<u64>(),
            shop.lines("heard").len().abs_diff(stock.lines("got").len()) as u64,
            "seed {seed}, step {step}"
        );
    }
}

#[test]
fn a_sender_reports_what_only_its_receiver_has() {
    (0..SEEDS).for_each(|seed| simulate("shop", seed));
}

#[test]
fn a_receiver_reports_what_only_its_sender_has() {
    (0..SEEDS).for_each(|seed| simulate("stock", seed));
}
