//! Links the core modules of a WebAssembly component into one module, because the platform runs no components.
//!
//! It takes components as `componentize-py` writes them: their modules share one memory and one table, and are initialised
//! already, so only indices change. Functions that nothing can reach are left out.
//!
//! A further module, the *glue*, connects the component to the platform:
//!
//! | in the glue | meaning |
//! | --- | --- |
//! | an import from `component` | the export with this name of the last core module that has one |
//! | any other import | an import of the result |
//! | the export `interface#name` | implements that import of the component. The interface has no version |
//! | the export `#missing` | gets the address and the length of a message when the component calls any other import |
//! | any other export | an export of the result |

mod read;
#[cfg(test)]
mod tests;
mod write;

/// Why a component can't be linked.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LinkError {
    /// The component or the glue is damaged.
    #[error("the input is not valid WebAssembly: {0}")]
    Invalid(String),
    /// Another tool, or another version of it, has built the component.
    #[error("the linker does not support {0}")]
    Unsupported(&'static str),
    /// The glue was written for another component.
    #[error("`{0}` is missing, or has different types in the component and the glue")]
    Mismatch(String),
}

impl From<wasmparser::BinaryReaderError> for LinkError {
    fn from(error: wasmparser::BinaryReaderError) -> Self {
        Self::Invalid(error.to_string())
    }
}

/// Returns the module. With an `image`, its memory begins with these bytes instead of the component's data.
///
/// Addresses in the memory and the table don't depend on the glue, so an image can come from a module with other glue.
///
/// # Errors
/// If the component does not have the expected layout, or the glue does not fit it. The code is not validated.
pub fn link(component: &[u8], glue: &[u8], image: Option<&[u8]>) -> Result<Vec<u8>, LinkError> {
    write::module(&read::Program::of(component, glue)?, image)
}

/// Looks up an index that comes from the input.
fn at<T>(items: &[T], index: u32) -> Result<&T, LinkError> {
    items.get(index as usize).ok_or_else(|| LinkError::Invalid(format!("index {index} is out of range")))
}
