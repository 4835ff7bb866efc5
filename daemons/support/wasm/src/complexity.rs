//! How many things of each kind a module may have, so that compiling it takes little time and memory.
//!
//! The engine has such limits, too, but only all of them together, and they refuse every program in Go: its compiler
//! writes a data segment for each gap between zeros.

use crate::error::ModuleError;
use wasmparser::{Parser, Payload};

const GLOBALS_MAX: u32 = 1_000;
const TABLES_MAX: u32 = 100;
const FUNCTIONS_MAX: u32 = 20_000;
const ELEMENT_SEGMENTS_MAX: u32 = 1_000;
/// The largest number of parameters, and of results, of a type.
const VALUES_MAX: usize = 32;
/// The least average size of functions, which keeps tiny ones from needing much more memory than the file.
const FUNCTION_BYTES_MIN: u32 = 40;
/// A smaller code section may have smaller functions.
const CODE_BYTES_MIN: u32 = 1_000;

/// Checks a module as far as it can be read. Its validation reports the rest.
pub(crate) fn check(bytes: &[u8]) -> Result<(), ModuleError> {
    let too_complex = |detail: String| Err(ModuleError::TooComplex { detail });
    for part in Parser::new(0).parse_all(bytes).map_while(Result::ok) {
        let (count, limit, what) = match part {
            Payload::TypeSection(types) => {
                for ty in types.into_iter_err_on_gc_types().map_while(Result::ok) {
                    if ty.params().len().max(ty.results().len()) > VALUES_MAX {
                        return too_complex(format!(
                            "a function has more than {VALUES_MAX} parameters or results"
                        ));
                    }
                }
                continue;
            }
            Payload::GlobalSection(section) => (section.count(), GLOBALS_MAX, "global variables"),
            Payload::TableSection(section) => (section.count(), TABLES_MAX, "tables"),
            Payload::ElementSection(section) => (section.count(), ELEMENT_SEGMENTS_MAX, "element segments"),
            Payload::CodeSectionStart { count, size, .. } => {
                let average = size / count.max(1);
                if size >= CODE_BYTES_MIN && average < FUNCTION_BYTES_MIN {
                    return too_complex(format!(
                        "its {count} functions have {average} bytes on average, and need at least {FUNCTION_BYTES_MIN}"
                    ));
                }
                (count, FUNCTIONS_MAX, "functions")
            }
            _ => continue,
        };
        if count > limit {
            return too_complex(format!("it has {count} {what}, and may have {limit}"));
        }
    }
    Ok(())
}
