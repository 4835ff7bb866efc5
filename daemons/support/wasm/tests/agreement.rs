//! A module in every engine of this build.

use quorate_wasm::{Call, CallLimits, Input, Module, Surroundings, World};

pub(crate) struct Engines {
    pub(crate) interpreted: Module,
    #[cfg(feature = "compiler")]
    pub(crate) compiled: Module,
}

impl Engines {
    pub(crate) fn of(text: &str) -> Self {
        Self::of_bytes(&wat::parse_str(text).expect("the test's module is well-formed"))
    }

    #[cfg(feature = "compiler")]
    pub(crate) fn of_bytes(bytes: &[u8]) -> Self {
        let [interpreted, compiled] = [(); 2].map(|()| Module::new(bytes).expect("it is accepted"));
        assert!(compiled.compile());
        Self { interpreted: interpreted.interpreted(), compiled }
    }

    #[cfg(not(feature = "compiler"))]
    pub(crate) fn of_bytes(bytes: &[u8]) -> Self {
        Self { interpreted: Module::new(bytes).expect("it is accepted") }
    }

    /// The call on which all engines agree.
    #[track_caller]
    pub(crate) fn agree(&self, call: impl Fn(&Module) -> Call) -> Call {
        let interpreted = call(&self.interpreted);
        #[cfg(feature = "compiler")]
        assert_eq!(call(&self.compiled), interpreted);
        interpreted
    }

    /// Calls `f` with these operands.
    #[track_caller]
    pub(crate) fn call(&self, operands: &[i64], limits: &CallLimits) -> Call {
        let numbers: Vec<_> = operands.iter().map(|number| (*number).into()).collect();
        let input = if numbers.is_empty() { Input::Bytes(b"input") } else { Input::Numbers(&numbers) };
        let world = World { time: 5_000, seed: [7; 32] };
        self.agree(|module| module.call_within(&world, "f", input, limits, Surroundings::default()))
    }
}
