//! Modules that `wasm-smith` generates from seeds. `SEEDS` sets how many.

#[path = "../../../../fuzz/checks/src/wasm_engines.rs"]
#[expect(unreachable_pub, dead_code, reason = "the fuzz target has the same code")]
mod engines;

use std::collections::BTreeMap;

#[test]
fn generated_modules_have_the_same_outcomes_in_all_engines() {
    let seeds = std::env::var("SEEDS").map_or(150, |seeds| seeds.parse().expect("it is a number"));
    let (mut outcomes, mut compiled) = (BTreeMap::<_, u64>::new(), 0);
    for seed in 0..seeds {
        let mut bytes = vec![0; 8 << 10];
        fastrand::Rng::with_seed(seed).fill(&mut bytes);
        let compared = std::panic::catch_unwind(|| engines::compare(&bytes));
        let (calls, answered) = compared.unwrap_or_else(|_| panic!("seed {seed} fails"));
        compiled += answered;
        for call in calls {
            *outcomes.entry(call.outcome.map_or_else(|error| error.as_str(), |_| "result")).or_default() += 1;
        }
    }
    println!("{outcomes:?}; machine code answered {compiled}");
    assert!(
        ["result", "trap", "out-of-fuel"].iter().all(|outcome| outcomes[outcome] > seeds / 2),
        "{outcomes:?}"
    );
    assert!(!cfg!(feature = "compiler") || compiled > outcomes.values().sum::<u64>() / 2);
}
