//! Errors of modules and of calls.

use crate::{entries::KEY_BYTES_MAX, limits::MODULE_BYTES_MAX, signature::Type};
use wasmi::TrapCode;

/// Why a module is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ModuleError {
    /// The file is not a WebAssembly module.
    #[error("this is not a WebAssembly module but {found}")]
    NotWebAssembly {
        /// What it appears to be.
        found: &'static str,
    },
    /// The module has more than [`MODULE_BYTES_MAX`] bytes.
    #[error(
        "the module is larger than {MODULE_BYTES_MAX} bytes; build it for release and without debug information (Rust: \
         `--release` and `strip = true`; Go: `-ldflags='-s -w'`)"
    )]
    TooLarge,
    /// The module is damaged, truncated or otherwise invalid.
    #[error("the module is invalid: {detail}")]
    Invalid {
        /// The error and its position.
        detail: String,
    },
    /// The module uses features of WebAssembly that are not available to functions.
    #[error("the module uses {}, which functions can't use", features.join(" and "))]
    Feature {
        /// Their names.
        features: Vec<&'static str>,
    },
    /// The module has a start function, which would run before the called function.
    #[error(
        "the module has a start function; have the compiler export it as `_initialize`, \
         which runs before each call (AssemblyScript: --exportStart _initialize)"
    )]
    Start,
    /// The module has unknown imports, or imports with the wrong types.
    #[error(
        "the module imports {}{}; functions can import only {}{}",
        imports.iter().take(3).cloned().collect::<Vec<_>>().join(" and "),
        if imports.len() > 3 { format!(" and {} more", imports.len() - 3) } else { String::new() },
        available.join(", "),
        if imports.iter().any(|import| import.contains("wbindgen")) {
            "; a crate expects to run in a browser: compile for wasm32-wasip1 instead, or without its feature \
             for JavaScript (chrono: wasmbind, uuid and getrandom: js)"
        } else {
            ""
        }
    )]
    Import {
        /// The invalid imports, with their types if these are wrong.
        imports: Vec<String>,
        /// All available imports, with their types where a module has another one.
        available: Vec<String>,
    },
    /// The module uses an import that accesses its memory, but does not export the memory as `memory`.
    #[error("the module uses imports of `quorate`, so it has to export its memory as `memory`")]
    NoMemory,
    /// The module exports no function that can be called.
    #[error(
        "the module exports no function that takes numbers and returns one, or takes and returns nothing{}",
        if found.is_empty() { String::new() } else { format!(": it exports {}", found.join(" and ")) }
    )]
    NoFunction {
        /// The exported functions with their types.
        found: Vec<String>,
    },
    /// The module exceeds a limit of the engine, such as the number of functions, globals or locals.
    #[error("the module is too complex: {detail}")]
    TooComplex {
        /// The exceeded limit.
        detail: String,
    },
    /// The module exports `_snapshot`, but can't be initialised with it.
    #[error("the module's snapshot can't be taken: {detail}")]
    Snapshot {
        /// The reason.
        detail: String,
    },
    /// The module sets alarms, but does not export the function that they call.
    #[error("the module sets alarms, so it has to export a function `_alarm` without parameters and result")]
    NoAlarm,
}

impl ModuleError {
    /// A stable name for programs, such as `unknown-import`.
    #[must_use]
    pub const fn as_str(&self) -> &'static str {
        match self {
            Self::NotWebAssembly { .. } => "not-webassembly",
            Self::TooLarge => "module-too-large",
            Self::Invalid { .. } => "invalid-module",
            Self::Feature { .. } => "forbidden-feature",
            Self::Start => "start-function",
            Self::Import { .. } => "unknown-import",
            Self::NoMemory => "no-memory",
            Self::NoFunction { .. } => "no-function",
            Self::TooComplex { .. } => "module-too-complex",
            Self::Snapshot { .. } => "no-snapshot",
            Self::NoAlarm => "no-alarm",
        }
    }
}

/// Why a call has no result. The same call has the same error on every replica, with the same bytes
/// ([`CallError::to_bytes`]).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The module has no function of that name.
    #[error("the module has no such function")]
    UnknownFunction,
    /// The number of operands is wrong, or the function expects the other kind of input.
    #[error("the function takes other operands")]
    WrongOperands,
    /// An operand can't be represented exactly in the function's type.
    #[error("operand {position} is {value}, which {expected} can't represent exactly")]
    Inexact {
        /// The operand's position, from 1.
        position: u8,
        /// The operand, shortened if it is long.
        value: String,
        /// The expected type.
        expected: Type,
    },
    /// The input is larger than [`CallLimits::input`](crate::CallLimits::input).
    #[error("the input is over the function's limit of {limit} bytes")]
    InputTooLarge {
        /// The limit.
        limit: u64,
    },
    /// The output is larger than [`CallLimits::output`](crate::CallLimits::output).
    #[error("the output is over the function's limit of {limit} bytes")]
    OutputTooLarge {
        /// The limit.
        limit: u64,
    },
    /// An instruction failed.
    #[error("the function trapped: {0}")]
    Trap(Trap),
    /// The function needs more fuel than [`CallLimits::fuel`](crate::CallLimits::fuel).
    #[error("the function used up its {limit} units of fuel")]
    OutOfFuel {
        /// The limit.
        limit: u64,
    },
    /// The function needs more memory than [`CallLimits::memory`](crate::CallLimits::memory).
    #[error("the function needs more than its {limit} bytes of memory")]
    OutOfMemory {
        /// The limit.
        limit: u64,
    },
    /// The result is NaN or infinite.
    #[error("the function returned a float that is not a finite number")]
    NotFinite,
    /// The function ended the call with this message, through the import `fail`.
    #[error("{0}")]
    Failed(String),
    /// A key of the state is empty or too long.
    #[error("a key of the state has 1 to {KEY_BYTES_MAX} bytes, not {bytes}")]
    KeyLength {
        /// Its length.
        bytes: u64,
    },
    /// A value for the state is too large.
    #[error("a value is over the state's limit of {limit} bytes")]
    ValueTooLarge {
        /// The limit.
        limit: u64,
    },
    /// The call sets too much.
    #[error("the call writes over {limit} bytes to the state")]
    ChangesTooLarge {
        /// The limit.
        limit: u64,
    },
    /// The state has no room for what the call sets.
    #[error("the state would be over its limit of {limit} bytes")]
    StateFull {
        /// The limit.
        limit: u64,
    },
}

/// An instruction that failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[repr(u8)]
pub enum Trap {
    /// `unreachable`, which compilers write for a panic, an abort or a failed assertion.
    #[error("it panicked or aborted (`unreachable`)")]
    Unreachable = 1,
    /// A load or store beyond the memory.
    #[error("memory access out of bounds")]
    MemoryOutOfBounds = 2,
    /// An access beyond a table.
    #[error("table access out of bounds")]
    TableOutOfBounds = 3,
    /// An indirect call through an empty element.
    #[error("indirect call to null")]
    IndirectCallToNull = 4,
    /// An integer was divided by zero.
    #[error("integer division by zero")]
    DivisionByZero = 5,
    /// The result does not fit into the integer type: the smallest integer was divided by −1, or a large
    /// float was converted.
    #[error("integer overflow")]
    IntegerOverflow = 6,
    /// NaN was converted to an integer.
    #[error("conversion of NaN to an integer")]
    BadConversion = 7,
    /// Recursion deeper than the stack allows.
    #[error("recursion too deep")]
    StackOverflow = 8,
    /// An indirect call of a function of another type.
    #[error("indirect call of another type")]
    BadSignature = 9,
}

impl Trap {
    const ALL: [Self; 9] = [
        Self::Unreachable,
        Self::MemoryOutOfBounds,
        Self::TableOutOfBounds,
        Self::IndirectCallToNull,
        Self::DivisionByZero,
        Self::IntegerOverflow,
        Self::BadConversion,
        Self::StackOverflow,
        Self::BadSignature,
    ];

    /// The trap with this code; `None` for codes that concern the limits or the machine.
    pub(crate) const fn of(code: TrapCode) -> Option<Self> {
        Some(match code {
            TrapCode::UnreachableCodeReached => Self::Unreachable,
            TrapCode::MemoryOutOfBounds => Self::MemoryOutOfBounds,
            TrapCode::TableOutOfBounds => Self::TableOutOfBounds,
            TrapCode::IndirectCallToNull => Self::IndirectCallToNull,
            TrapCode::IntegerDivisionByZero => Self::DivisionByZero,
            TrapCode::IntegerOverflow => Self::IntegerOverflow,
            TrapCode::BadConversionToInteger => Self::BadConversion,
            TrapCode::StackOverflow => Self::StackOverflow,
            TrapCode::BadSignature => Self::BadSignature,
            TrapCode::OutOfFuel | TrapCode::GrowthOperationLimited | TrapCode::OutOfSystemMemory => {
                return None;
            }
        })
    }
}

/// What begins the message of a call that has ended its process. Journals contain it.
const EXIT: &str = "it ended with exit status ";

impl CallError {
    pub(crate) fn exit(status: i32) -> Self {
        Self::Failed(format!("{EXIT}{status}"))
    }

    /// Whether the function has ended its process with a status other than 0, as Go does after a panic.
    #[must_use]
    pub fn is_exit(&self) -> bool {
        matches!(self, Self::Failed(message) if message.strip_prefix(EXIT).is_some_and(|rest| rest.parse::<i32>().is_ok()))
    }

    /// A stable name for programs, such as `out-of-fuel`.
    #[must_use]
    pub const fn as_str(&self) -> &'static str {
        match self {
            Self::UnknownFunction => "unknown-function",
            Self::WrongOperands => "wrong-operands",
            Self::Inexact { .. } => "inexact-operand",
            Self::InputTooLarge { .. } => "input-too-large",
            Self::OutputTooLarge { .. } => "output-too-large",
            Self::Trap(_) => "trap",
            Self::OutOfFuel { .. } => "out-of-fuel",
            Self::OutOfMemory { .. } => "out-of-memory",
            Self::NotFinite => "not-finite",
            Self::Failed(_) => "failed",
            Self::KeyLength { .. } => "key-length",
            Self::ValueTooLarge { .. } => "value-too-large",
            Self::ChangesTooLarge { .. } => "changes-too-large",
            Self::StateFull { .. } => "state-full",
        }
    }

    /// Encodes the error as a code and its data. Equal errors have equal encodings.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let code = |code: u8, rest: &[u8]| [&[code], rest].concat();
        match self {
            Self::UnknownFunction => code(1, &[]),
            Self::WrongOperands => code(2, &[]),
            Self::Inexact { position, value, expected } => {
                let head = [3, *position, expected.code()];
                [&head, value.as_bytes()].concat()
            }
            Self::InputTooLarge { limit } => code(4, &limit.to_be_bytes()),
            Self::OutputTooLarge { limit } => code(5, &limit.to_be_bytes()),
            Self::Trap(trap) => code(6, &[*trap as u8]),
            Self::OutOfFuel { limit } => code(7, &limit.to_be_bytes()),
            Self::OutOfMemory { limit } => code(8, &limit.to_be_bytes()),
            Self::NotFinite => code(9, &[]),
            Self::Failed(message) => code(10, message.as_bytes()),
            Self::KeyLength { bytes } => code(11, &bytes.to_be_bytes()),
            Self::ValueTooLarge { limit } => code(12, &limit.to_be_bytes()),
            Self::ChangesTooLarge { limit } => code(13, &limit.to_be_bytes()),
            Self::StateFull { limit } => code(14, &limit.to_be_bytes()),
        }
    }

    /// Decodes an error. Refuses every other encoding than that of [`to_bytes`](Self::to_bytes).
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (code, rest) = bytes.split_first()?;
        let limit = || Some(u64::from_be_bytes(rest.try_into().ok()?));
        Some(match (code, rest) {
            (1, []) => Self::UnknownFunction,
            (2, []) => Self::WrongOperands,
            (3, [position, expected, value @ ..]) => Self::Inexact {
                position: *position,
                value: String::from_utf8(value.to_vec()).ok()?,
                expected: Type::from_code(*expected)?,
            },
            (4, _) => Self::InputTooLarge { limit: limit()? },
            (5, _) => Self::OutputTooLarge { limit: limit()? },
            (6, [trap]) => Self::Trap(Trap::ALL.into_iter().find(|known| *known as u8 == *trap)?),
            (7, _) => Self::OutOfFuel { limit: limit()? },
            (8, _) => Self::OutOfMemory { limit: limit()? },
            (9, []) => Self::NotFinite,
            (10, message) => Self::Failed(String::from_utf8(message.to_vec()).ok()?),
            (11, _) => Self::KeyLength { bytes: limit()? },
            (12, _) => Self::ValueTooLarge { limit: limit()? },
            (13, _) => Self::ChangesTooLarge { limit: limit()? },
            (14, _) => Self::StateFull { limit: limit()? },
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn the_encoding_of_errors_is_frozen() {
        let limit = 0x0102;
        let inexact = CallError::Inexact { position: 2, value: "1/3".into(), expected: Type::I64 };
        for (error, bytes) in [
            (CallError::UnknownFunction, &[1][..]),
            (CallError::WrongOperands, &[2]),
            (inexact, &[3, 2, 1, b'1', b'/', b'3']),
            (CallError::InputTooLarge { limit }, &[4, 0, 0, 0, 0, 0, 0, 1, 2]),
            (CallError::OutputTooLarge { limit }, &[5, 0, 0, 0, 0, 0, 0, 1, 2]),
            (CallError::Trap(Trap::StackOverflow), &[6, 8]),
            (CallError::OutOfFuel { limit }, &[7, 0, 0, 0, 0, 0, 0, 1, 2]),
            (CallError::OutOfMemory { limit }, &[8, 0, 0, 0, 0, 0, 0, 1, 2]),
            (CallError::NotFinite, &[9]),
            (CallError::Failed("no".into()), &[10, b'n', b'o']),
            (CallError::KeyLength { bytes: 0 }, &[11, 0, 0, 0, 0, 0, 0, 0, 0]),
            (CallError::ValueTooLarge { limit }, &[12, 0, 0, 0, 0, 0, 0, 1, 2]),
            (CallError::ChangesTooLarge { limit }, &[13, 0, 0, 0, 0, 0, 0, 1, 2]),
            (CallError::StateFull { limit }, &[14, 0, 0, 0, 0, 0, 0, 1, 2]),
        ] {
            assert_eq!(error.to_bytes(), bytes);
            assert_eq!(CallError::from_bytes(bytes), Some(error));
        }
    }

    proptest! {
        #[test]
        fn decoded_errors_have_the_same_encoding_again(bytes: Vec<u8>) {
            if let Some(error) = CallError::from_bytes(&bytes) {
                prop_assert_eq!(error.to_bytes(), bytes);
            }
        }
    }
}
