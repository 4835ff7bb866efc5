//! Adds the counting to one function.
//!
//! Each basic block begins by subtracting its fuel from a local variable, which engines keep in a register. The global variable
//! has that value only where others need it: during a call and after the return. The value is stored and checked wherever work
//! can begin that the function's size does not bound: at its beginning and its end, in each round of a loop, and after an
//! instruction whose time depends on an operand.

use super::{Additions, Refusal};
use crate::rule::{
    BULK, COPIED_BYTES_LOG2, ELEMENT, FRAME_VALUES, FUNCTION_VALUES_MAX, LOCALS_OF_UNIT, PAGE,
};
use wasm_encoder::{BlockType, Encode, InstructionSink, ValType};
use wasmparser::{FuncValidator, FunctionBody, Operator, ValidatorResources, WasmModuleResources};

/// Validates a function, and returns its new body.
pub(super) fn meter(
    module: &[u8],
    body: &FunctionBody<'_>,
    validator: &mut FuncValidator<ValidatorResources>,
    additions: &mut Additions,
) -> Result<Vec<u8>, Refusal> {
    let mut reader = body.get_binary_reader();
    let parameters = validator.len_locals();
    let groups = reader.read_var_u32()?;
    let locals_at = reader.original_position();
    for _ in 0..groups {
        validator.define_locals(reader.original_position(), reader.read_var_u32()?, reader.read()?)?;
    }
    let (locals, declared) = (validator.len_locals(), &module[locals_at..reader.original_position()]);
    let ty = validator.resources().type_id_of_function(validator.index()).expect("it is being validated");
    let results = additions.block(validator.resources().sub_type_at_id(ty).unwrap_func().results());

    let mut code = Code::new(Counter { local: locals, global: additions.fuel() });
    code.cost = ((locals - parameters) / LOCALS_OF_UNIT).into();
    // `loops` has the depths of those around an instruction.
    let (mut operands_max, mut loops) = (0, Vec::new());
    while !reader.eof() {
        let at = reader.original_position();
        let instruction = reader.read_operator()?;
        let depth = validator.control_stack_height();
        additions.facts.moves += moves(&instruction, validator, at);
        validator.op(at, &instruction)?;
        operands_max = operands_max.max(validator.operand_stack_height());
        match instruction {
            Operator::Loop { .. } => loops.push(depth + 1),
            Operator::End => _ = loops.pop_if(|inner| *inner == depth),
            _ => {}
        }
        additions.facts.loops_max = additions.facts.loops_max.max(loops.len());
        code.add(&instruction, &module[at..reader.original_position()], depth);
    }
    validator.finish(reader.original_position())?;

    let values = locals + operands_max;
    if values > FUNCTION_VALUES_MAX {
        let limit = format!("local variables and operands, and may have {FUNCTION_VALUES_MAX}");
        return Err(Refusal::TooComplex(format!("a function has {values} {limit}")));
    }
    let facts = &mut additions.facts;
    facts.names_data |= code.names_data;
    facts.changes_tables |= code.changes_tables;
    facts.code_bytes += body.range().len();
    facts.function_bytes_max = facts.function_bytes_max.max(body.range().len());
    facts.blocks_by_values += code.blocks * u64::from(values);
    facts.blocks_by_blocks += code.blocks * code.blocks;

    let mut metered = Vec::with_capacity(declared.len() + code.done.len() + 100);
    (groups + 2).encode(&mut metered);
    metered.extend_from_slice(declared);
    for ty in [ValType::I64, ValType::I32] {
        1_u32.encode(&mut metered);
        ty.encode(&mut metered);
    }
    // A function that calls none is the last one on the stack, and engines have room for one more.
    let frame = code.calls.then(|| (additions.stack(), (values + FRAME_VALUES).cast_signed()));
    code.finish(results, frame, &mut metered);
    Ok(metered)
}

/// How many values a call or a branch passes. An invalid one passes none.
fn moves(instruction: &Operator<'_>, validator: &mut FuncValidator<ValidatorResources>, at: usize) -> usize {
    use Operator::*;
    let targets = match instruction {
        BrTable { targets } => targets.len() as usize + 1,
        Block { .. } | Loop { .. } | If { .. } | Else | End | Br { .. } | BrIf { .. } | Return => 1,
        Call { .. } | CallIndirect { .. } => 1,
        _ => return 0,
    };
    let (taken, left) = instruction.operator_arity(&validator.visitor(at)).unwrap_or_default();
    targets * (taken + left) as usize
}

/// The variables with the fuel that is left.
#[derive(Clone, Copy)]
struct Counter {
    local: u32,
    global: u32,
}

impl Counter {
    /// Another local variable, for a length.
    const fn length(self) -> u32 {
        self.local + 1
    }

    fn load(self, code: &mut Vec<u8>) {
        InstructionSink::new(code).global_get(self.global).local_set(self.local);
    }

    fn store(self, code: &mut Vec<u8>) {
        InstructionSink::new(code).local_get(self.local).global_set(self.global);
    }

    fn check(self, code: &mut Vec<u8>) {
        self.store(code);
        let mut code = InstructionSink::new(code);
        trap_if(code.local_get(self.local).i64_const(0).i64_lt_s());
    }

    /// Subtracts the value that some instructions compute.
    fn subtract(self, code: &mut Vec<u8>, cost: impl FnOnce(&mut InstructionSink<'_>)) {
        let mut code = InstructionSink::new(code);
        cost(code.local_get(self.local));
        code.i64_sub().local_set(self.local);
    }
}

fn trap_if(code: &mut InstructionSink<'_>) {
    code.if_(BlockType::Empty).unreachable().end();
}

/// The instructions of a function, with the added ones.
struct Code {
    counter: Counter,
    /// The basic blocks that have ended.
    done: Vec<u8>,
    blocks: u64,
    /// The one that has not, with its fuel so far.
    block: Vec<u8>,
    cost: i64,
    /// Whether it begins the function or a loop.
    checks: bool,
    calls: bool,
    names_data: bool,
    changes_tables: bool,
}

impl Code {
    const fn new(counter: Counter) -> Self {
        Self {
            counter,
            done: Vec::new(),
            blocks: 0,
            block: Vec::new(),
            cost: 0,
            checks: true,
            calls: false,
            names_data: false,
            changes_tables: false,
        }
    }

    /// Adds a valid instruction, which is inside of `depth` blocks including the function's own.
    fn add(&mut self, instruction: &Operator<'_>, encoded: &[u8], depth: u32) {
        use Operator::*;
        let counter = self.counter;
        match instruction {
            Call { .. } | CallIndirect { .. } => {
                counter.store(&mut self.block);
                self.block.extend_from_slice(encoded);
                counter.load(&mut self.block);
                self.calls = true;
            }
            // The function's own block is followed by the code for its end.
            Return => _ = InstructionSink::new(&mut self.block).br(depth - 1),
            MemoryCopy { .. } | MemoryFill { .. } | MemoryInit { .. } => self.bulk(encoded, |length| {
                length.i64_const(COPIED_BYTES_LOG2.into()).i64_shr_u();
            }),
            TableCopy { .. } | TableFill { .. } | TableInit { .. } => {
                self.bulk(encoded, |length| _ = length.i64_const(ELEMENT).i64_mul());
            }
            MemoryGrow { mem } => self.growth(encoded, PAGE, |code| _ = code.memory_size(*mem)),
            TableGrow { table } => self.growth(encoded, ELEMENT, |code| _ = code.table_size(*table)),
            _ => self.block.extend_from_slice(encoded),
        }
        match instruction {
            Nop | Drop | Block { .. } | Loop { .. } | Else | End | Unreachable => {}
            _ => self.cost += 1,
        }
        match instruction {
            Loop { .. }
            | If { .. }
            | Else
            | End
            | Br { .. }
            | BrIf { .. }
            | BrTable { .. }
            | Return
            | Unreachable => {
                self.end_block();
                self.checks = matches!(instruction, Loop { .. });
            }
            MemoryInit { .. } | DataDrop { .. } => self.names_data = true,
            TableSet { .. }
            | TableCopy { .. }
            | TableFill { .. }
            | TableInit { .. }
            | TableGrow { .. }
            | ElemDrop { .. } => {
                self.changes_tables = true;
            }
            _ => {}
        }
    }

    /// Adds an instruction whose last operand is a length. It pays afterwards, so that a wrong length is reported as such.
    fn bulk(&mut self, encoded: &[u8], price: impl FnOnce(&mut InstructionSink<'_>)) {
        let counter = self.counter;
        InstructionSink::new(&mut self.block).local_tee(counter.length());
        self.block.extend_from_slice(encoded);
        counter.subtract(&mut self.block, |code| price(code.local_get(counter.length()).i64_extend_i32_u()));
        counter.check(&mut self.block);
        self.cost += BULK;
    }

    /// Adds an instruction that pays for what it has added to a size.
    fn growth(&mut self, encoded: &[u8], price: i64, size: impl Fn(&mut InstructionSink<'_>)) {
        let counter = self.counter;
        let mut before = InstructionSink::new(&mut self.block);
        size(&mut before);
        before.local_set(counter.length());
        self.block.extend_from_slice(encoded);
        counter.subtract(&mut self.block, |code| {
            size(code);
            code.local_get(counter.length()).i32_sub().i64_extend_i32_u().i64_const(price).i64_mul();
        });
        counter.check(&mut self.block);
        self.cost += BULK;
    }

    fn end_block(&mut self) {
        let cost = std::mem::take(&mut self.cost);
        if cost > 0 {
            self.counter.subtract(&mut self.done, |code| _ = code.i64_const(cost));
        }
        if self.checks {
            self.counter.check(&mut self.done);
        }
        self.done.append(&mut self.block);
        self.blocks += 1;
    }

    /// Writes the function's instructions. `frame` has the variable for the stack, and how much the function takes of it.
    fn finish(self, results: BlockType, frame: Option<(u32, i32)>, code: &mut Vec<u8>) {
        if let Some((stack, values)) = frame {
            let mut code = InstructionSink::new(code);
            code.global_get(stack).i32_const(values).i32_sub().global_set(stack);
            trap_if(code.global_get(stack).i32_const(0).i32_lt_s());
        }
        self.counter.load(code);
        // The function's last `end` closes this block, so branches to its end have the same depths.
        InstructionSink::new(code).block(results);
        code.extend_from_slice(&self.done);
        self.counter.check(code);
        let mut code = InstructionSink::new(code);
        if let Some((stack, values)) = frame {
            code.global_get(stack).i32_const(values).i32_add().global_set(stack);
        }
        code.end();
    }
}
