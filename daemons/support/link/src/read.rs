//! Follows the instantiations of a component, and so finds what each index of each core module refers to.

use crate::{LinkError, at};
use std::collections::BTreeMap;
use wasmparser::{
    CanonicalFunction, ComponentAlias, ConstExpr, DataKind, Element, ElementItems, ElementKind, ExternalKind,
    FuncType, FunctionBody, Import, Operator, Parser, Payload, TypeRef,
};

/// A position in [`Program::functions`].
#[derive(Clone, Copy)]
pub(crate) struct FunctionId(pub(crate) usize);

pub(crate) struct Function<'a> {
    pub(crate) ty: FuncType,
    /// The position in [`Program::instances`] of the instance that defines or imports it.
    pub(crate) owner: usize,
    pub(crate) code: Code<'a>,
}

pub(crate) enum Code<'a> {
    Body(FunctionBody<'a>),
    /// No core module provides this import.
    Outside {
        module: &'a str,
        name: &'a str,
    },
}

#[derive(Clone, Copy)]
pub(crate) enum Global {
    Constant(i32),
    /// A position in [`Program::variables`].
    Variable(usize),
}

#[derive(Clone, Copy)]
pub(crate) enum Item {
    Function(FunctionId),
    Global(Global),
    Memory,
    Table,
}

type Exports<'a> = BTreeMap<&'a str, Item>;

/// The index spaces of a core module.
#[derive(Default)]
pub(crate) struct Instance<'a> {
    pub(crate) types: Vec<FuncType>,
    pub(crate) functions: Vec<FunctionId>,
    pub(crate) globals: Vec<Global>,
    pub(crate) exports: Exports<'a>,
}

#[derive(Default)]
pub(crate) struct Program<'a> {
    /// The glue is the last one.
    pub(crate) instances: Vec<Instance<'a>>,
    pub(crate) functions: Vec<Function<'a>>,
    /// The initial values of the mutable globals.
    pub(crate) variables: Vec<i32>,
    /// The initial size of each memory, in pages.
    pub(crate) memories: Vec<u64>,
    /// The initial size of each table.
    pub(crate) tables: Vec<u64>,
    pub(crate) elements: Vec<(i32, Vec<FunctionId>)>,
    pub(crate) data: Vec<(i32, &'a [u8])>,
}

impl<'a> Program<'a> {
    pub(crate) fn of(component: &'a [u8], glue: &'a [u8]) -> Result<Self, LinkError> {
        if !Parser::is_component(component) || !Parser::is_core_wasm(glue) {
            return Err(LinkError::Invalid("expected a component and a module in the binary format".into()));
        }
        let mut program = Self::default();
        program.add_component(component)?;
        let all: Exports<'_> = program.instances.iter().flat_map(|it| it.exports.clone()).collect();
        let glue: Vec<_> = Parser::new(0).parse_all(glue).collect::<Result<_, _>>()?;
        program.instantiate(&glue, |import| match import.module {
            "component" => all.get(import.name).map(|item| Some(*item)).ok_or_else(|| mismatch(import)),
            _ => Ok(None),
        })?;
        Ok(program)
    }

    fn add_component(&mut self, component: &'a [u8]) -> Result<(), LinkError> {
        let (mut modules, mut instances) = (Vec::new(), Vec::<Exports<'a>>::new());
        // The component's core items by their kind. `None` comes from outside.
        let mut spaces = BTreeMap::<u8, Vec<Option<Item>>>::new();
        let mut parts = Parser::new(0).parse_all(component);
        while let Some(part) = parts.next() {
            match part? {
                Payload::ModuleSection { .. } => modules.push(nested(&mut parts)?),
                // Such a component only gives types to the exports.
                Payload::ComponentSection { .. } => _ = nested(&mut parts)?,
                Payload::ComponentAliasSection(aliases) => {
                    for alias in aliases {
                        if let ComponentAlias::CoreInstanceExport { kind, instance_index, name } = alias? {
                            let item = at(&instances, instance_index)?.get(name).copied();
                            spaces.entry(kind as u8).or_default().push(item);
                        }
                    }
                }
                Payload::ComponentCanonicalSection(functions) => {
                    for function in functions {
                        if !matches!(function?, CanonicalFunction::Lift { .. }) {
                            spaces.entry(ExternalKind::Func as u8).or_default().push(None);
                        }
                    }
                }
                Payload::InstanceSection(section) => {
                    for instance in section {
                        let mut exports = Exports::new();
                        match instance? {
                            wasmparser::Instance::FromExports(items) => {
                                for export in items {
                                    let item =
                                        at(spaces.entry(export.kind as u8).or_default(), export.index)?;
                                    exports.extend(item.map(|item| (export.name, item)));
                                }
                            }
                            wasmparser::Instance::Instantiate { module_index, args } => {
                                let module = at(&modules, module_index)?;
                                if !is_detour(module) {
                                    exports = self.instantiate(module, |import| {
                                        let given = args.iter().find(|given| given.name == import.module);
                                        let index = given.ok_or_else(|| mismatch(import))?.index;
                                        Ok(at(&instances, index)?.get(import.name).copied())
                                    })?;
                                }
                            }
                        }
                        instances.push(exports);
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn instantiate(
        &mut self,
        module: &[Payload<'a>],
        resolve: impl Fn(&Import<'a>) -> Result<Option<Item>, LinkError>,
    ) -> Result<Exports<'a>, LinkError> {
        let mut instance = Instance::default();
        let mut bodies = module.iter().filter_map(|part| match part {
            Payload::CodeSectionEntry(body) => Some(body.clone()),
            _ => None,
        });
        for part in module {
            match part {
                Payload::TypeSection(types) => {
                    instance.types = types.clone().into_iter_err_on_gc_types().collect::<Result<_, _>>()?;
                }
                Payload::ImportSection(imports) => {
                    for import in imports.clone().into_imports() {
                        let import = import?;
                        self.import(&mut instance, &import, resolve(&import)?)?;
                    }
                }
                Payload::FunctionSection(types) => {
                    for (ty, body) in types.clone().into_iter().zip(&mut bodies) {
                        self.define(&mut instance, ty?, Code::Body(body))?;
                    }
                }
                Payload::TableSection(tables) => {
                    for table in tables.clone() {
                        self.tables.push(table?.ty.initial);
                    }
                }
                Payload::MemorySection(memories) => {
                    for memory in memories.clone() {
                        self.memories.push(memory?.initial);
                    }
                }
                Payload::GlobalSection(globals) => {
                    for global in globals.clone() {
                        let global = global?;
                        let value = self.evaluate(&instance, &global.init_expr)?;
                        instance.globals.push(if global.ty.mutable {
                            self.variables.push(value);
                            Global::Variable(self.variables.len() - 1)
                        } else {
                            Global::Constant(value)
                        });
                    }
                }
                Payload::ExportSection(exports) => {
                    for export in exports.clone() {
                        let export = export?;
                        let item = match export.kind {
                            ExternalKind::Func => Item::Function(*at(&instance.functions, export.index)?),
                            ExternalKind::Global => Item::Global(*at(&instance.globals, export.index)?),
                            ExternalKind::Memory => Item::Memory,
                            ExternalKind::Table => Item::Table,
                            _ => return Err(LinkError::Unsupported("exceptions")),
                        };
                        instance.exports.insert(export.name, item);
                    }
                }
                Payload::ElementSection(segments) => {
                    for segment in segments.clone() {
                        self.add_elements(&instance, segment?)?;
                    }
                }
                Payload::DataSection(segments) => {
                    for segment in segments.clone() {
                        let segment = segment?;
                        let DataKind::Active { offset_expr, .. } = segment.kind else {
                            return Err(LinkError::Unsupported("passive data"));
                        };
                        self.data.push((self.evaluate(&instance, &offset_expr)?, segment.data));
                    }
                }
                Payload::StartSection { .. } => return Err(LinkError::Unsupported("start functions")),
                _ => {}
            }
        }
        let exports = instance.exports.clone();
        self.instances.push(instance);
        Ok(exports)
    }

    fn import(
        &mut self,
        instance: &mut Instance<'a>,
        import: &Import<'a>,
        item: Option<Item>,
    ) -> Result<(), LinkError> {
        match (import.ty, item) {
            (TypeRef::Func(ty), None) => {
                self.define(instance, ty, Code::Outside { module: import.module, name: import.name })?;
            }
            (TypeRef::Func(ty), Some(Item::Function(id)))
                if self.functions[id.0].ty == *at(&instance.types, ty)? =>
            {
                instance.functions.push(id);
            }
            // The global offset table has the addresses of symbols, which only the initialisation writes.
            (TypeRef::Global(_), Some(Item::Global(global))) if import.module.starts_with("GOT.") => {
                instance.globals.push(Global::Constant(self.value(global)));
            }
            (TypeRef::Global(_), Some(Item::Global(global))) => instance.globals.push(global),
            (TypeRef::Memory(_), Some(Item::Memory)) | (TypeRef::Table(_), Some(Item::Table)) => {}
            _ => return Err(mismatch(import)),
        }
        Ok(())
    }

    fn define(&mut self, instance: &mut Instance<'a>, ty: u32, code: Code<'a>) -> Result<(), LinkError> {
        let ty = at(&instance.types, ty)?.clone();
        instance.functions.push(FunctionId(self.functions.len()));
        self.functions.push(Function { ty, owner: self.instances.len(), code });
        Ok(())
    }

    fn add_elements(&mut self, instance: &Instance<'a>, segment: Element<'a>) -> Result<(), LinkError> {
        let (ElementKind::Active { offset_expr, .. }, ElementItems::Functions(indices)) =
            (segment.kind, segment.items)
        else {
            return Err(LinkError::Unsupported("element segments other than active lists of functions"));
        };
        let functions = indices.into_iter().map(|index| at(&instance.functions, index?).copied());
        self.elements.push((self.evaluate(instance, &offset_expr)?, functions.collect::<Result<_, _>>()?));
        Ok(())
    }

    fn value(&self, global: Global) -> i32 {
        match global {
            Global::Constant(value) => value,
            Global::Variable(variable) => self.variables[variable],
        }
    }

    fn evaluate(&self, instance: &Instance<'_>, constant: &ConstExpr<'_>) -> Result<i32, LinkError> {
        constant.get_operators_reader().into_iter().try_fold(0_i32, |sum, operator| {
            Ok(sum.wrapping_add(match operator? {
                Operator::I32Const { value } => value,
                Operator::GlobalGet { global_index } => self.value(*at(&instance.globals, global_index)?),
                Operator::I32Add | Operator::End => 0,
                _ => return Err(LinkError::Unsupported("constants other than sums of i32")),
            }))
        })
    }
}

fn mismatch(import: &Import<'_>) -> LinkError {
    LinkError::Mismatch(format!("{}#{}", import.module, import.name))
}

/// Takes the parts of a module or component that has just begun.
fn nested<'a>(
    parts: impl Iterator<Item = wasmparser::Result<Payload<'a>>>,
) -> Result<Vec<Payload<'a>>, LinkError> {
    let own = parts.take_while(|part| !matches!(part, Ok(Payload::End(_))));
    own.map(|part| match part? {
        Payload::ModuleSection { .. } | Payload::ComponentSection { .. } => {
            Err(LinkError::Unsupported("code in nested components"))
        }
        part => Ok(part),
    })
    .collect()
}

/// Two modules route the component's imports through a second table, with which the platform would only interpret.
fn is_detour(module: &[Payload<'_>]) -> bool {
    const TABLE: &str = "$imports";
    module.iter().any(|part| match part {
        Payload::ImportSection(all) => {
            all.clone().into_imports().map_while(Result::ok).any(|it| it.name == TABLE)
        }
        Payload::ExportSection(all) => {
            all.clone().into_iter().map_while(Result::ok).any(|it| it.name == TABLE)
        }
        _ => false,
    })
}
