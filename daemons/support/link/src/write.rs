//! Writes the functions that the exports and the table can reach, with new indices.

use crate::{
    LinkError, at,
    read::{Code, FunctionId, Global, Instance, Item, Program},
};
use std::collections::{HashMap, VecDeque};
use wasm_encoder::{
    BlockType, CodeSection, ConstExpr, DataSection, ElementSection, Elements, Encode, EntityType, ExportKind,
    ExportSection, FunctionSection, GlobalSection, GlobalType, ImportSection, Instruction, MemArg,
    MemArgTarget, MemorySection, MemoryType, Module, RefType, TableSection, TableType, TypeSection, ValType,
};
use wasmparser::{BlockType::FuncType as Typed, FuncType, FunctionBody, Operator};

const MISSING: &str = "#missing";
const PAGE_BYTES: usize = 1 << 16;
/// An image is divided into parts of this size, and those that have only zeros are left out.
const PART_BYTES: usize = 256;

struct Writer<'a> {
    program: &'a Program<'a>,
    glue: &'a Instance<'a>,
    types: TypeSection,
    globals: GlobalSection,
    /// The new index of each type, variable and function that was reached.
    type_indices: HashMap<&'a FuncType, u32>,
    variable_indices: Vec<Option<u32>>,
    function_indices: Vec<Option<u32>>,
    reached: u32,
    /// The functions that were reached and not yet written, in the order of their new indices.
    waiting: VecDeque<FunctionId>,
}

pub(crate) fn module(program: &Program<'_>, image: Option<&[u8]>) -> Result<Vec<u8>, LinkError> {
    let (&[pages], &[slots]) = (&program.memories[..], &program.tables[..]) else {
        return Err(LinkError::Unsupported("modules that don't share one memory and one table"));
    };
    let glue = program.instances.len() - 1;
    let mut writer = Writer {
        program,
        glue: &program.instances[glue],
        types: TypeSection::new(),
        globals: GlobalSection::new(),
        type_indices: HashMap::new(),
        variable_indices: vec![None; program.variables.len()],
        function_indices: vec![None; program.functions.len()],
        reached: 0,
        waiting: VecDeque::new(),
    };

    let mut imports = ImportSection::new();
    for (id, function) in program.functions.iter().enumerate().filter(|(_, it)| it.owner == glue) {
        if let Code::Outside { module, name } = function.code {
            writer.function(FunctionId(id));
            imports.import(module, name, EntityType::Function(writer.ty(&function.ty)?));
        }
    }
    writer.waiting.clear();

    let mut exports = ExportSection::new();
    for (name, item) in writer.glue.exports.iter().filter(|(name, _)| !name.contains('#')) {
        match *item {
            Item::Function(id) => exports.export(name, ExportKind::Func, writer.function(id)),
            Item::Memory => exports.export(name, ExportKind::Memory, 0),
            _ => return Err(LinkError::Unsupported("exports other than functions and the memory")),
        };
    }

    let mut elements = ElementSection::new();
    for (offset, functions) in &program.elements {
        let indices = functions.iter().map(|id| writer.function(*id)).collect();
        elements.active(None, &ConstExpr::i32_const(*offset), Elements::Functions(indices));
    }

    let (mut functions, mut code) = (FunctionSection::new(), CodeSection::new());
    while let Some(id) = writer.waiting.pop_front() {
        let function = &program.functions[id.0];
        functions.function(writer.ty(&function.ty)?);
        match &function.code {
            Code::Body(body) => code.raw(&writer.body(&program.instances[function.owner], body)?),
            Code::Outside { module, name } => code.function(&writer.bridge(module, name, &function.ty)?),
        };
    }

    let mut data = DataSection::new();
    for (address, bytes) in image.map_or_else(|| Ok(program.data.clone()), segments)? {
        data.active(0, &ConstExpr::i32_const(address), bytes.iter().copied());
    }
    let minimum = image.map_or(pages, |image| image.len().div_ceil(PAGE_BYTES) as u64);
    let memory = MemoryType { minimum, maximum: None, memory64: false, shared: false, page_size_log2: None };
    let table = TableType {
        element_type: RefType::FUNCREF,
        minimum: slots,
        maximum: None,
        table64: false,
        shared: false,
    };

    let mut module = Module::new();
    module.section(&writer.types).section(&imports).section(&functions);
    module.section(TableSection::new().table(table)).section(MemorySection::new().memory(memory));
    module.section(&writer.globals).section(&exports).section(&elements).section(&code).section(&data);
    Ok(module.finish())
}

fn segments(image: &[u8]) -> Result<Vec<(i32, &[u8])>, LinkError> {
    let are_empty: Vec<_> = image.chunks(PART_BYTES).map(|part| part == [0; PART_BYTES]).collect();
    let (mut segments, mut start) = (Vec::new(), 0);
    for run in are_empty.chunk_by(PartialEq::eq) {
        let end = image.len().min(start + run.len() * PART_BYTES);
        if !run[0] {
            let address = i32::try_from(start).map_err(|_| LinkError::Unsupported("images over 2 GiB"))?;
            segments.push((address, &image[start..end]));
        }
        start = end;
    }
    Ok(segments)
}

impl<'a> Writer<'a> {
    fn function(&mut self, id: FunctionId) -> u32 {
        *self.function_indices[id.0].get_or_insert_with(|| {
            self.waiting.push_back(id);
            self.reached += 1;
            self.reached - 1
        })
    }

    fn variable(&mut self, variable: usize) -> u32 {
        *self.variable_indices[variable].get_or_insert_with(|| {
            let ty = GlobalType { val_type: ValType::I32, mutable: true, shared: false };
            self.globals.global(ty, &ConstExpr::i32_const(self.program.variables[variable])).len() - 1
        })
    }

    fn ty(&mut self, ty: &'a FuncType) -> Result<u32, LinkError> {
        if let Some(index) = self.type_indices.get(ty) {
            return Ok(*index);
        }
        let index = self.types.len();
        self.types.ty().function(numbers(ty.params())?, numbers(ty.results())?);
        self.type_indices.insert(ty, index);
        Ok(index)
    }

    /// Copies a body, and encodes only those instructions again that have an index of their module.
    fn body(&mut self, owner: &'a Instance<'a>, body: &FunctionBody<'_>) -> Result<Vec<u8>, LinkError> {
        let (bytes, mut operators) = (body.as_bytes(), body.get_operators_reader()?);
        let within =
            |position: u64| usize::try_from(position - body.range().start).expect("it is in a slice");
        let (mut written, mut copied) = (Vec::with_capacity(bytes.len()), 0);
        while !operators.eof() {
            let start = operators.original_position();
            if let Some(instruction) = self.renumbered(owner, &operators.read()?)? {
                written.extend_from_slice(&bytes[copied..within(start)]);
                instruction.encode(&mut written);
                copied = within(operators.original_position());
            }
        }
        written.extend_from_slice(&bytes[copied..]);
        Ok(written)
    }

    fn renumbered(
        &mut self,
        owner: &'a Instance<'a>,
        operator: &Operator<'_>,
    ) -> Result<Option<Instruction<'static>>, LinkError> {
        let mut ty = |index| self.ty(at(&owner.types, index)?);
        Ok(Some(match *operator {
            Operator::Block { blockty: Typed(index) } => {
                Instruction::Block(BlockType::FunctionType(ty(index)?))
            }
            Operator::Loop { blockty: Typed(index) } => {
                Instruction::Loop(BlockType::FunctionType(ty(index)?))
            }
            Operator::If { blockty: Typed(index) } => Instruction::If(BlockType::FunctionType(ty(index)?)),
            Operator::CallIndirect { type_index, .. } => {
                Instruction::CallIndirect { type_index: ty(type_index)?, table_index: 0 }
            }
            Operator::Call { function_index } => {
                Instruction::Call(self.function(*at(&owner.functions, function_index)?))
            }
            Operator::GlobalGet { global_index } => match *at(&owner.globals, global_index)? {
                Global::Constant(value) => Instruction::I32Const(value),
                Global::Variable(variable) => Instruction::GlobalGet(self.variable(variable)),
            },
            Operator::GlobalSet { global_index } => match *at(&owner.globals, global_index)? {
                Global::Constant(_) => return Err(LinkError::Unsupported("code that moves a symbol")),
                Global::Variable(variable) => Instruction::GlobalSet(self.variable(variable)),
            },
            // All other instructions with such an index belong to features that the platform refuses.
            Operator::RefFunc { .. }
            | Operator::MemoryInit { .. }
            | Operator::DataDrop { .. }
            | Operator::TableInit { .. }
            | Operator::ElemDrop { .. } => {
                return Err(LinkError::Unsupported("code that names segments or references functions"));
            }
            _ => return Ok(None),
        }))
    }

    /// The body that passes an import of the component on to the glue.
    fn bridge(
        &mut self,
        interface: &str,
        name: &str,
        ty: &FuncType,
    ) -> Result<wasm_encoder::Function, LinkError> {
        let name = format!("{}#{name}", interface.split_once('@').map_or(interface, |(bare, _)| bare));
        let mut function = wasm_encoder::Function::new([]);
        let mut code = function.instructions();
        if self.glue.exports.contains_key(name.as_str()) {
            (0..).zip(ty.params()).for_each(|(index, _)| _ = code.local_get(index));
            code.call(self.of_glue(&name, ty)?).end();
        } else {
            // The call ends here, so the message can overwrite the start of the memory.
            let mut length = 0;
            for byte in format!("{name} is not available").bytes() {
                code.i32_const(length).i32_const(byte.into());
                code.i32_store8(MemArg {
                    offset: 0,
                    align: 0,
                    target: MemArgTarget::Memory(0),
                    ordering: None,
                });
                length += 1;
            }
            let missing = self.of_glue(MISSING, &FuncType::new([wasmparser::ValType::I32; 2], []))?;
            code.i32_const(0).i32_const(length).call(missing).unreachable().end();
        }
        Ok(function)
    }

    fn of_glue(&mut self, name: &str, ty: &FuncType) -> Result<u32, LinkError> {
        match self.glue.exports.get(name) {
            Some(&Item::Function(id)) if self.program.functions[id.0].ty == *ty => Ok(self.function(id)),
            _ => Err(LinkError::Mismatch(name.to_owned())),
        }
    }
}

fn numbers(types: &[wasmparser::ValType]) -> Result<Vec<ValType>, LinkError> {
    let number = |ty: &_| match ty {
        wasmparser::ValType::I32 => Ok(ValType::I32),
        wasmparser::ValType::I64 => Ok(ValType::I64),
        wasmparser::ValType::F32 => Ok(ValType::F32),
        wasmparser::ValType::F64 => Ok(ValType::F64),
        _ => Err(LinkError::Unsupported("functions of vectors or references")),
    };
    types.iter().map(number).collect()
}
