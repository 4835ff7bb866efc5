//! The functions that a module can import from `quorate`.

use crate::{
    host::{self, Host, MODULE},
    state,
};
use wasmi::{Func, FuncType, Linker, Store};

/// One of them.
pub(crate) struct Import {
    pub(crate) name: &'static str,
    /// Whether a module that imports it keeps state.
    pub(crate) is_of_state: bool,
    pub(crate) link: fn(&mut Linker<Host>),
    function: fn(&mut Store<Host>) -> Func,
}

macro_rules! imports {
    ($($module:ident::$name:ident,)*) => {
        &[$(Import {
            name: stringify!($name),
            is_of_state: matches!(stringify!($module).as_bytes(), b"state"),
            link: |linker| {
                linker.func_wrap(MODULE, stringify!($name), $module::$name).expect("each name is defined once");
            },
            function: |store| Func::wrap(store, $module::$name),
        }),*]
    };
}

/// All of them. Each has the name and the type of the function that implements it.
pub(crate) const IMPORTS: &[Import] = imports![
    host::input,
    host::output,
    host::fail,
    state::get,
    state::set,
    state::delete,
    state::next,
    state::caller,
    state::request,
];

/// Their names with their types.
pub(crate) fn types() -> Vec<(&'static str, FuncType)> {
    let mut store = Store::new(&wasmi::Engine::default(), Host::idle());
    IMPORTS.iter().map(|import| (import.name, (import.function)(&mut store).ty(&store))).collect()
}
