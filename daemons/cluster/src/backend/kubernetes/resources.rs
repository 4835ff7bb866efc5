//! The CPU, memory and disk that a pod requests. They follow from the size of its module, and from the limit on its state.

use quorate_config::{Kubernetes, quantity};
use quorate_formats::function::is_of_state;
use quorate_transport::pod::PodSpec;
use serde_json::{Value, json};

/// The pods of a state with at most this limit request half of `kubernetes.cpu`.
const SMALL_BYTES: u64 = 64 << 20;

/// The memory limit of a pod, in addition to the memory of a call.
const MEMORY_MAX: u32 = 1 << 30;
/// The memory for the largest state with its answers. A replica needs nearly twice its length when it starts.
const STATE_MEMORY_MAX: f64 = 2.0 * (1 << 30) as f64;

/// The resource requests of a pod, and its memory limit, which has room for a call of a deployed function. Kubernetes
/// rejects pods whose request exceeds their limit, so a larger request raises the limit.
pub(super) fn resources(settings: &Kubernetes, spec: &PodSpec) -> Value {
    let [memory, state] =
        [&settings.memory, &settings.state_memory].map(|text| quantity(text).unwrap_or_default());
    // A node that lacks memory first evicts the pods that use more than they have requested.
    let is_keeper = spec.index.is_some() && is_of_state(&spec.function);
    let of_module = module_memory(spec);
    let (setting, more) = match state_bytes(spec) {
        Some(bytes) if is_keeper => (&settings.memory, of_module + 2.0 * bytes as f64),
        None if is_keeper && state > memory => (&settings.state_memory, of_module),
        _ => (&settings.memory, of_module),
    };
    let sum = quantity(setting).unwrap_or_default() + more;
    let request = if more > 0.0 { format!("{:.0}", sum.ceil()) } else { setting.clone() };
    let cpu = match spec.state().and_then(|state| state.bytes_max) {
        Some(..=SMALL_BYTES) => {
            format!("{:.0}m", (quantity(&settings.cpu).unwrap_or_default() * 500.0).ceil())
        }
        _ => settings.cpu.clone(),
    };
    let of_pod = memory.max(MEMORY_MAX.into()) + of_module;
    let of_call = spec.module.as_ref().map_or(0, |module| module.limits.memory);
    // While a state is restored, replicas hold the old and the new one. The worker holds a state that it saves or restores.
    let of_state = if is_of_state(&spec.function) { 2.0 * state.max(STATE_MEMORY_MAX) } else { 0.0 };
    json!({
        "requests": { "cpu": cpu, "memory": request },
        "limits": { "memory": format!("{:.0}", (of_pod + f64::from(of_call) + of_state).ceil()) },
    })
}

/// The memory for a pod's module: twelve times its whole MiB to interpret and compile it, or four times to pass it on to replicas.
/// The guide has the measurement.
fn module_memory(spec: &PodSpec) -> f64 {
    let mib = spec.module.as_ref().map_or(0, |module| module.bytes >> 20);
    let executes = spec.index.is_some() || spec.replication.replicas() == 0;
    ((if executes { 12 } else { 4 } * mib) << 20) as f64
}

/// The most bytes of a state with its answers, if its function has a limit.
fn state_bytes(spec: &PodSpec) -> Option<u64> {
    let state = spec.state()?;
    Some(state.bytes_max? + state.answer_bytes_max)
}

/// The volume of a replica whose function has a limit. A state takes up to four times its length there, and a restore adds a
/// second one. EBS counts in whole GiB.
pub(super) fn own_disk(spec: &PodSpec) -> Option<String> {
    Some(format!("{}Gi", (8 * state_bytes(spec)?).div_ceil(1 << 30)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_config::Replication;
    use quorate_transport::pod::{ModuleFile, StateSettings};

    /// Places states on the guide's six nodes, each replica on another one, and returns how many fit.
    fn states_that_fit(state_mib: Option<u64>, module_mib: usize) -> usize {
        // An m6i.large offers 1930m of CPU, about 6800Mi, 29 pods and 24 volumes. The daemons, etcd and the add-ons of
        // EKS take less than 900m, 1024Mi, 7 pods and 1 volume on the average node.
        let mut nodes = [[1.03, 5776.0 * f64::from(1 << 20), 22.0, 23.0]; 6];
        let (bytes_max, answer_bytes_max) = (state_mib.map(|mib| mib << 20), state_mib.unwrap_or(128) << 20);
        let state = Some(StateSettings { bytes_max, answer_bytes_max, ..StateSettings::default() });
        let worker = PodSpec {
            module: Some(ModuleFile { state, bytes: module_mib << 20, ..ModuleFile::default() }),
            replication: Replication::Byzantine { f: 1 },
            ..PodSpec::plain("bank-s1")
        };
        let fits = |number: &usize| {
            let index = [Some(0), Some(1), Some(2), Some(3), None][number % 5];
            let requests =
                &resources(&Kubernetes::default(), &PodSpec { index, ..worker.clone() })["requests"];
            let [cpu, memory] =
                ["cpu", "memory"].map(|name| requests[name].as_str().and_then(quantity).expect("a quantity"));
            let node = &mut nodes[number % 6];
            node.iter_mut()
                .zip([cpu, memory, 1.0, index.map_or(0.0, |_| 1.0)])
                .for_each(|(free, needed)| *free -= needed);
            node.iter().all(|free| *free >= 0.0)
        };
        (0..).take_while(fits).count() / 5
    }

    #[test]
    fn six_nodes_hold_fifteen_small_states() {
        assert!(states_that_fit(None, 0) <= 3);
        assert!(states_that_fit(Some(16), 0) >= 15);
        assert!(states_that_fit(Some(64), 0) >= 15, "that is the limit of the templates");
        assert_eq!(states_that_fit(Some(64), 18), 12, "and that the size of a module in Python");
    }

    #[test]
    fn a_pod_that_executes_flask_requests_what_it_was_measured_to_need() {
        let module = Some(ModuleFile { bytes: 27_162_008, ..ModuleFile::default() });
        let all = resources(&Kubernetes::default(), &PodSpec { module, ..PodSpec::plain("site-v1") });
        let request = all["requests"]["memory"].as_str().and_then(quantity).expect("a quantity");
        assert!((350e6..500e6).contains(&request), "{request}");
    }
}
