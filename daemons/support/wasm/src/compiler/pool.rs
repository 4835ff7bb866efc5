//! The engine of all modules, with the memories that its instances reuse.
//!
//! A page that a call has written stays in its memory, so that later calls need not get it from the system. But it then counts
//! as written for ever, and is reset after each call. So the pool gives its pages back when that takes longer than the calls.

use std::{
    sync::atomic::{AtomicU32, Ordering::Relaxed},
    time::Duration,
};
use wasmtime::{Cache, Config, Enabled, Engine, PoolingAllocationConfig};

/// The stack that machine code may use. The calling thread has to have it free.
const STACK_BYTES: usize = 512 << 10;
/// The most calls at once in a process. Each reserves 4 GiB of addresses, so that no access needs a check.
const INSTANCES: u32 = 32;
/// The most elements of a table.
const ELEMENTS: usize = 1 << 17;
/// How much of an instance's memory is reset for the next call. Beyond that, the system takes it back, and has to provide
/// it again. All of it is overwritten, unless Linux can tell which pages were changed.
const RESIDENT_BYTES: (usize, usize) = (256 << 10, 8 << 20);
/// Fewer resident bytes are never given back.
const SMALL_BYTES: usize = 1 << 20;
/// Getting a page from the system takes about as long as this many resets of it.
const RESETS_OF_FAULT: u32 = 16;

pub(super) struct Pool {
    pub(super) engine: Engine,
    knows_changes: bool,
    /// How many more of the recent resets were longer than their calls than were shorter.
    long_resets: AtomicU32,
}

impl Pool {
    /// `None` if the processor is unknown to Wasmtime, or the addresses can't be reserved.
    pub(super) fn new(cache: Option<Cache>) -> Option<Self> {
        let knows_changes = PoolingAllocationConfig::is_pagemap_scan_available();
        if !knows_changes {
            tracing::info!(
                "calls with a large memory are slower, because this system lacks PAGEMAP_SCAN of Linux 6.7"
            );
        }
        let mut pool = PoolingAllocationConfig::new();
        pool.total_core_instances(INSTANCES)
            .total_memories(INSTANCES)
            .total_tables(INSTANCES)
            .table_elements(ELEMENTS)
            .max_core_instance_size(4 << 20)
            .pagemap_scan(Enabled::Auto)
            .table_keep_resident(if knows_changes { ELEMENTS * size_of::<usize>() } else { 4096 })
            .linear_memory_keep_resident(if knows_changes { RESIDENT_BYTES.1 } else { RESIDENT_BYTES.0 })
            .max_unused_warm_slots(4);
        let mut config = Config::new();
        config
            .cranelift_nan_canonicalization(true)
            .max_wasm_stack(STACK_BYTES)
            .wasm_backtrace_max_frames(None)
            .generate_address_map(false)
            .native_unwind_info(cfg!(windows))
            .cache(cache)
            .allocation_strategy(pool);
        Some(Self { engine: Engine::new(&config).ok()?, knows_changes, long_resets: AtomicU32::new(0) })
    }

    /// Notes how long a call has run, and how long the reset of its instance has taken.
    pub(super) fn note(&self, call: Duration, reset: Duration) {
        let is_long = reset > call && self.knows_changes && self.resident_bytes() > SMALL_BYTES;
        let step = |count: u32| if is_long { (count + 1) % RESETS_OF_FAULT } else { count.saturating_sub(1) };
        if self.long_resets.update(Relaxed, Relaxed, step) == RESETS_OF_FAULT - 1 && is_long {
            self.engine.release_idle_pool_memory();
        }
    }

    fn resident_bytes(&self) -> usize {
        self.engine.pooling_allocator_metrics().map_or(0, |pool| pool.unused_memory_bytes_resident())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use wasmtime::{Instance, Module, Store};

    #[test]
    fn the_pages_of_a_heavy_call_stay_only_while_the_calls_outweigh_their_resets() {
        const HEAVY: usize = 7 << 20;
        let pool = Pool::new(None).expect("the addresses are free");
        let text = r#"(module (memory 128)
            (func (export "fill") (param i32) (memory.fill (i32.const 0) (i32.const 1) (local.get 0))))"#;
        let module =
            Module::new(&pool.engine, wat::parse_str(text).expect("it is valid")).expect("it compiles");
        let call = |bytes: usize| {
            let mut store = Store::new(&pool.engine, ());
            let instance = Instance::new(&mut store, &module, &[]).expect("the pool has room");
            let fill = instance.get_typed_func::<u32, ()>(&mut store, "fill").expect("it is exported");
            fill.call(&mut store, bytes.try_into().expect("it is small")).expect("it returns");
            drop(store);
            let time = |bytes: usize| Duration::from_nanos(bytes as u64);
            pool.note(time(bytes), time(pool.resident_bytes()));
            pool.resident_bytes()
        };
        let heavy = if pool.knows_changes { HEAVY } else { RESIDENT_BYTES.0 };
        assert!((0..100).all(|turn| call(if turn % 2 == 0 { HEAVY } else { 1 }) == heavy));
        assert!((0..RESETS_OF_FAULT).any(|_| call(1) <= SMALL_BYTES));
        assert!((0..100).all(|_| (1..=SMALL_BYTES).contains(&call(1))));
    }
}
