//! Keeps the machine code of one module in a folder, so that the next process need not compile it again.
//!
//! ```text
//! cache/   Wasmtime's cache
//! seal     a digest of the module, the compiler's settings and the machine code
//! ```
//!
//! Wasmtime's files have no checksum, and it runs whatever it can decompress. So it gets to read them only if the seal matches.
//! Nothing is synced, because a seal that a crash has separated from its code does not match either.

use sha2::{Digest as _, Sha256};
use std::{
    fs,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    io,
    path::{Path, PathBuf},
};
use wasmtime::{Cache, CacheConfig, Engine, Module};

/// Larger machine code is not kept.
const BYTES_MAX: usize = 64 << 20;

pub(super) struct Shelf {
    cache: Cache,
    seal: PathBuf,
}

impl Shelf {
    pub(super) fn open(folder: &Path) -> io::Result<Self> {
        let mut config = CacheConfig::new();
        // Otherwise, Wasmtime would compress a file again after many uses, and break its seal.
        let level = config.baseline_compression_level();
        config
            .with_directory(std::path::absolute(folder)?.join("cache"))
            .with_optimized_compression_level(level);
        Ok(Self { cache: Cache::new(config).map_err(io::Error::other)?, seal: folder.join("seal") })
    }

    /// What an engine needs to use this shelf. It must then compile only through [`compile`](Self::compile).
    pub(super) fn cache(&self) -> Cache {
        self.cache.clone()
    }

    /// Whether it may have the code of a module. This takes no time.
    pub(super) fn is_sealed(&self) -> bool {
        self.seal.exists()
    }

    /// Whether it has the whole code of this module.
    pub(super) fn has(&self, engine: &Engine, module: &[u8]) -> bool {
        fs::read(&self.seal).is_ok_and(|seal| self.digest(engine, module).is_ok_and(|digest| seal == digest))
    }

    /// Loads the code of a module. If that is missing or damaged, it is compiled and replaces what the shelf has.
    pub(super) fn compile(&self, engine: &Engine, module: &[u8]) -> Result<Module, Refusal> {
        if self.has(engine, module) {
            return Module::from_binary(engine, module).map_err(|_| Refusal::Module);
        }
        self.clear().map_err(Refusal::Folder)?;
        let compiled = Module::from_binary(engine, module).map_err(|_| Refusal::Module)?;
        if let Err(error) = self.digest(engine, module).and_then(|digest| fs::write(&self.seal, digest)) {
            tracing::info!(%error, "can't keep the machine code on the disk");
            let _ = self.clear(); // without a seal, it only takes room
        }
        Ok(compiled)
    }

    /// Removes all files. Wasmtime's own thread may add or remove some meanwhile, but none with code.
    fn clear(&self) -> io::Result<()> {
        let mut all = files(self.cache.directory())?.into_iter().chain([self.seal.clone()]);
        all.try_for_each(|file| or_missing(fs::remove_file(file)))
    }

    fn digest(&self, engine: &Engine, module: &[u8]) -> io::Result<[u8; 32]> {
        // The other files are Wasmtime's locks and statistics.
        let is_code = |file: &PathBuf| file.extension().is_none();
        let [file] = &Vec::from_iter(files(self.cache.directory())?.into_iter().filter(is_code))[..] else {
            return Err(io::Error::other("Wasmtime has not written it"));
        };
        let code = fs::read(file)?;
        if code.len() > BYTES_MAX {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        let mut settings = DefaultHasher::new();
        engine.precompile_compatibility_hash().hash(&mut settings);
        let numbers = [settings.finish(), module.len() as u64].map(u64::to_be_bytes);
        Ok(Sha256::new_with_prefix(numbers.as_flattened())
            .chain_update(module)
            .chain_update(code)
            .finalize()
            .into())
    }
}

/// Why there is no machine code.
#[derive(Debug)]
pub(super) enum Refusal {
    /// The compiler refuses the module.
    Module,
    /// The folder has files that may be damaged and can't be removed.
    Folder(io::Error),
}

fn or_missing(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

/// All files below a folder.
fn files(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut all = Vec::new();
    or_missing(fs::read_dir(folder).and_then(|mut entries| {
        entries.try_for_each(|entry| {
            let path = entry?.path();
            all.extend(if path.is_dir() { files(&path)? } else { vec![path] });
            Ok(())
        })
    }))?;
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;
    use wasmtime::{Config, Instance, OptLevel, Store};

    fn module(number: i32) -> Vec<u8> {
        wat::parse_str(format!(r#"(module (func (export "f") (result i32) (i32.const {number})))"#))
            .expect("it is valid")
    }

    /// Does what a new process would. Returns the result of the module, and whether its code came from the folder.
    fn run_with(folder: &Path, module: &[u8], level: OptLevel) -> (i32, bool) {
        let shelf = Shelf::open(folder).expect("the folder is ours");
        let engine = Engine::new(Config::new().cranelift_opt_level(level).cache(Some(shelf.cache())))
            .expect("an engine");
        let was_there = shelf.has(&engine, module);
        let (code, mut store) =
            (shelf.compile(&engine, module).expect("it is valid"), Store::new(&engine, ()));
        assert_eq!(shelf.cache.cache_hits(), usize::from(was_there), "Wasmtime reads exactly what is sealed");
        let instance = Instance::new(&mut store, &code, &[]).expect("it has no imports");
        let function = instance.get_typed_func(&mut store, "f").expect("it is exported");
        (function.call(&mut store, ()).expect("it returns"), was_there)
    }

    fn run(folder: &Path, number: i32) -> (i32, bool) {
        run_with(folder, &module(number), OptLevel::Speed)
    }

    fn code_in(folder: &Path) -> PathBuf {
        let all = files(&folder.join("cache")).expect("it can be listed");
        let code = Vec::from_iter(all.into_iter().filter(|file| file.extension().is_none()));
        assert_eq!(code.len(), 1, "{code:?}");
        code[0].clone()
    }

    #[test]
    fn it_has_the_last_module_with_the_last_settings() {
        let folder = tempfile::tempdir().expect("a folder");
        let results = [1, 1, 2, 2, 1].map(|number| run(folder.path(), number));
        assert_eq!(results, [(1, false), (1, true), (2, false), (2, true), (1, false)]);
        assert_eq!(run_with(folder.path(), &module(1), OptLevel::None), (1, false));
        code_in(folder.path());
    }

    #[test]
    fn damaged_code_is_compiled_again() {
        let [folder, other] = [(); 2].map(|()| tempfile::tempdir().expect("a folder"));
        let folder = folder.path();
        run(folder, 1);
        run(other.path(), 2);
        let (file, whole) = (code_in(folder), fs::read(code_in(folder)).expect("it is there"));
        let flipped = |at: usize| [&whole[..at], &[whole[at] ^ 1], &whole[at + 1..]].concat();
        // Wasmtime would run the code of the other module.
        let foreign = fs::read(code_in(other.path())).expect("it is there");
        let damages = [foreign, Vec::new(), whole[..whole.len() / 2].to_vec()];
        for damaged in damages.into_iter().chain((0..whole.len()).step_by(whole.len() / 8).map(flipped)) {
            fs::write(&file, damaged).expect("the folder is ours");
            assert_eq!([run(folder, 1), run(folder, 1)], [(1, false), (1, true)]);
        }
    }

    #[test]
    fn a_write_that_a_crash_has_cut_off_does_not_block_the_next_one() {
        let folder = tempfile::tempdir().expect("a folder");
        run(folder.path(), 1);
        let file = code_in(folder.path());
        fs::rename(&file, file.with_extension("wip-atomic-write-mod")).expect("the folder is ours");
        assert_eq!([run(folder.path(), 1), run(folder.path(), 1)], [(1, false), (1, true)]);
    }
}
