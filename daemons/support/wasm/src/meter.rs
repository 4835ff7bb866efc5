//! Validates a module, and adds the code that counts its fuel and its stack by the [second rule](crate::Rule::Second).
//!
//! Two exported global variables hold what is left of each. If one becomes negative, the code traps, and its value tells that
//! trap from the module's own. No index changes, so all other instructions are copied as they are.
//!
//! The module counts for itself because the engines' own counts differ between engines and between their versions. The
//! library for this purpose, `finite-wasm`, calls an import for each count; our code keeps the count in a local
//! variable.

mod function;

use crate::{data::Segments, error::ModuleError, features, rule::STACK_VALUES, sections::Sections};
use std::collections::BTreeMap;
use wasm_encoder::{
    BlockType, CodeSection, ConstExpr, ExportKind, ExportSection, GlobalSection, GlobalType, TypeSection,
    ValType,
};
use wasmparser::{BinaryReaderError, FuncValidatorAllocations, Parser, ValidPayload, Validator};

/// The export with the fuel that is left, an `i64`.
pub(crate) const FUEL: &str = "quorate:fuel";
/// The export with the room that is left on the stack, an `i32`.
pub(crate) const STACK: &str = "quorate:stack";

/// How many times as large the code may become. That of compilers becomes less than twice as large.
const GROWTH_MAX: usize = 5;
/// How many values its calls and branches may pass, for each byte. Engines need memory for each of them.
const MOVES_OF_BYTE_MAX: usize = 2;
/// What a small module may have beyond these two limits.
const ALLOWANCE: usize = 1 << 16;

/// A module that counts.
pub(crate) struct Metered {
    pub(crate) bytes: Vec<u8>,
    pub(crate) facts: Facts,
}

/// What the functions of a module do.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Facts {
    /// Whether an instruction names a data segment.
    pub(crate) names_data: bool,
    /// Whether an instruction changes a table, or drops elements.
    pub(crate) changes_tables: bool,
    /// The size of all functions, before they count.
    pub(crate) code_bytes: usize,
    /// The size of the largest one.
    pub(crate) function_bytes_max: usize,
    /// The sums, over all functions, of their basic blocks times their values, and times their basic blocks.
    pub(crate) blocks_by_values: u64,
    pub(crate) blocks_by_blocks: u64,
    /// The most loops inside one another.
    pub(crate) loops_max: usize,
    /// How many values calls and branches pass.
    moves: usize,
}

/// What metering a function needs to know about its module, and adds to it.
#[derive(Default)]
struct Additions {
    /// The index of the first added global variable.
    globals: u32,
    /// The index of the first added type.
    types: u32,
    /// The added types: the lists of several results that functions have.
    results: BTreeMap<Vec<ValType>, u32>,
    section: TypeSection,
    facts: Facts,
}

impl Additions {
    const fn fuel(&self) -> u32 {
        self.globals
    }

    const fn stack(&self) -> u32 {
        self.globals + 1
    }

    /// The type of a block with these results.
    fn block(&mut self, results: &[wasmparser::ValType]) -> BlockType {
        match results {
            [] => BlockType::Empty,
            [one] => BlockType::Result(converted(*one)),
            several => {
                let results = several.iter().copied().map(converted).collect();
                BlockType::FunctionType(*self.results.entry(results).or_insert_with_key(|results| {
                    self.section.ty().function([], results.iter().copied());
                    self.types + self.section.len() - 1
                }))
            }
        }
    }
}

fn converted(ty: wasmparser::ValType) -> ValType {
    match ty {
        wasmparser::ValType::I32 => ValType::I32,
        wasmparser::ValType::I64 => ValType::I64,
        wasmparser::ValType::F32 => ValType::F32,
        wasmparser::ValType::F64 => ValType::F64,
        wasmparser::ValType::V128 => ValType::V128,
        wasmparser::ValType::Ref(ty) if ty.is_func_ref() => ValType::FUNCREF,
        wasmparser::ValType::Ref(_) => ValType::EXTERNREF,
    }
}

/// Why a module was not metered.
enum Refusal {
    Invalid(BinaryReaderError),
    TooComplex(String),
}

impl From<BinaryReaderError> for Refusal {
    fn from(error: BinaryReaderError) -> Self {
        Self::Invalid(error)
    }
}

pub(crate) fn meter(module: &[u8]) -> Result<Metered, ModuleError> {
    let (code, additions) = code_of(module).map_err(|refusal| match refusal {
        Refusal::Invalid(error) => features::invalid(module, &error),
        Refusal::TooComplex(detail) => ModuleError::TooComplex { detail },
    })?;
    let mut sections = Sections::of(module);
    sections.replace(&code);
    drop(code);
    sections.append(&additions.section);

    let variable = |val_type| GlobalType { val_type, mutable: true, shared: false };
    sections.append(
        GlobalSection::new()
            .global(variable(ValType::I64), &ConstExpr::i64_const(0))
            .global(variable(ValType::I32), &ConstExpr::i32_const(STACK_VALUES.cast_signed())),
    );
    let mut exports = ExportSection::new();
    exports.export(FUEL, ExportKind::Global, additions.fuel());
    exports.export(STACK, ExportKind::Global, additions.stack());
    sections.append(&exports);

    if !additions.facts.names_data
        && let Some(segments) = Segments::of(&sections)
    {
        segments.write(&mut sections);
    }
    Ok(Metered { bytes: sections.into_module(), facts: additions.facts })
}

/// Validates the whole module, and returns its functions with the added code.
fn code_of(module: &[u8]) -> Result<(CodeSection, Additions), Refusal> {
    let (mut code, mut additions) = (CodeSection::new(), Additions::default());
    let mut validator = Validator::new_with_features(features::ALLOWED);
    let mut allocations = FuncValidatorAllocations::default();
    let mut parser = Parser::new(0);
    parser.set_features(features::ALLOWED);
    for part in parser.parse_all(module) {
        let part = part?;
        if let Some(known) = validator.types(0) {
            (additions.globals, additions.types) = (known.global_count(), known.core_type_count_in_module());
        }
        let ValidPayload::Func(function, body) = validator.payload(&part)? else { continue };
        let mut function = function.into_validator(allocations);
        code.raw(&function::meter(module, &body, &mut function, &mut additions)?);
        allocations = function.into_allocations();

        let Facts { code_bytes, moves, .. } = additions.facts;
        if moves > MOVES_OF_BYTE_MAX * code_bytes + ALLOWANCE {
            return Err(Refusal::TooComplex(format!("{code_bytes} bytes of its code pass {moves} values")));
        }
        if code.byte_len() > GROWTH_MAX * code_bytes + ALLOWANCE {
            return Err(Refusal::TooComplex(format!(
                "counting fuel would make its code more than {GROWTH_MAX} times as large"
            )));
        }
    }
    Ok((code, additions))
}
