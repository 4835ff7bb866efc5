//! The part of WASI (`wasi_snapshot_preview1`) on which replicas can agree: arguments, standard input, output and
//! error, clocks, random numbers and exit. There are no files and sockets, so everything else answers with the error
//! number that the specification has for it, and programs fail with their own message.

use crate::host::{Host, Stream, charge, memory};
use wasmi::{Caller, Error, FuncType, Linker, TrapCode, Val, ValType};

/// The name of the module in imports.
pub(crate) const MODULE: &str = "wasi_snapshot_preview1";
/// The function that runs a program.
pub(crate) const START: &str = "_start";

/// The error numbers of the specification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u16)]
enum Errno {
    Success = 0,
    Badf = 8,
    Inval = 28,
    Nosys = 52,
    Notsock = 57,
    Spipe = 70,
}

/// An import. The parameters are unsigned, and those that it does not have are 0.
type Import = fn(&mut Caller<'_, Host>, [u64; 9]) -> Result<Errno, Error>;

/// All imports with the types of their parameters (`i`: i32, `I`: i64). Each returns an error number, except for
/// `proc_exit`, which does not return.
const IMPORTS: [(&str, &str, Import); 46] = [
    ("args_get", "ii", args_get),
    ("args_sizes_get", "ii", args_sizes_get),
    ("clock_res_get", "ii", clock_res_get),
    ("clock_time_get", "iIi", clock_time_get),
    ("environ_get", "ii", environ_get),
    ("environ_sizes_get", "ii", environ_sizes_get),
    ("fd_advise", "iIIi", on_a_file),
    ("fd_allocate", "iII", on_a_file),
    ("fd_close", "i", on_a_stream),
    ("fd_datasync", "i", on_a_file),
    ("fd_fdstat_get", "ii", fd_fdstat_get),
    ("fd_fdstat_set_flags", "ii", on_a_stream),
    ("fd_fdstat_set_rights", "iII", on_a_stream),
    ("fd_filestat_get", "ii", fd_filestat_get),
    ("fd_filestat_set_size", "iI", on_a_file),
    ("fd_filestat_set_times", "iIIi", on_a_file),
    ("fd_pread", "iiiIi", with_a_position),
    ("fd_prestat_dir_name", "iii", |_, _| Ok(Errno::Badf)),
    ("fd_prestat_get", "ii", |_, _| Ok(Errno::Badf)),
    ("fd_pwrite", "iiiIi", with_a_position),
    ("fd_read", "iiii", fd_read),
    ("fd_readdir", "iiiIi", |_, _| Ok(Errno::Badf)),
    ("fd_renumber", "ii", |_, _| Ok(Errno::Badf)),
    ("fd_seek", "iIii", with_a_position),
    ("fd_sync", "i", on_a_file),
    ("fd_tell", "ii", with_a_position),
    ("fd_write", "iiii", fd_write),
    ("path_create_directory", "iii", |_, _| Ok(Errno::Badf)),
    ("path_filestat_get", "iiiii", |_, _| Ok(Errno::Badf)),
    ("path_filestat_set_times", "iiiiIIi", |_, _| Ok(Errno::Badf)),
    ("path_link", "iiiiiii", |_, _| Ok(Errno::Badf)),
    ("path_open", "iiiiiIIii", |_, _| Ok(Errno::Badf)),
    ("path_readlink", "iiiiii", |_, _| Ok(Errno::Badf)),
    ("path_remove_directory", "iii", |_, _| Ok(Errno::Badf)),
    ("path_rename", "iiiiii", |_, _| Ok(Errno::Badf)),
    ("path_symlink", "iiiii", |_, _| Ok(Errno::Badf)),
    ("path_unlink_file", "iii", |_, _| Ok(Errno::Badf)),
    ("poll_oneoff", "iiii", |_, _| Ok(Errno::Nosys)),
    ("proc_exit", "i", proc_exit),
    ("proc_raise", "i", |_, _| Ok(Errno::Nosys)),
    ("random_get", "ii", random_get),
    ("sched_yield", "", |_, _| Ok(Errno::Success)),
    ("sock_accept", "iii", not_a_socket),
    ("sock_recv", "iiiiii", not_a_socket),
    ("sock_send", "iiiii", not_a_socket),
    ("sock_shutdown", "ii", not_a_socket),
];

fn type_of(name: &str, parameters: &str) -> FuncType {
    let parameters = parameters.bytes().map(|ty| if ty == b'i' { ValType::I32 } else { ValType::I64 });
    let results = (name != "proc_exit").then_some(ValType::I32);
    FuncType::new(parameters, results)
}

/// All imports with their types.
pub(crate) fn imports() -> impl Iterator<Item = (&'static str, FuncType)> {
    IMPORTS.into_iter().map(|(name, parameters, _)| (name, type_of(name, parameters)))
}

pub(crate) fn link(linker: &mut Linker<Host>) {
    for (name, parameters, import) in IMPORTS {
        let call = move |mut caller: Caller<'_, Host>, given: &[Val], results: &mut [Val]| {
            let mut parameters = [0; 9];
            for (parameter, given) in parameters.iter_mut().zip(given) {
                *parameter = match given {
                    Val::I32(number) => number.cast_unsigned().into(),
                    Val::I64(number) => number.cast_unsigned(),
                    _ => unreachable!("all parameters are integers"),
                };
            }
            charge(&mut caller, 0)?;
            let errno = import(&mut caller, parameters)?;
            results.iter_mut().for_each(|result| *result = Val::I32(i32::from(errno as u16)));
            Ok(())
        };
        linker.func_new(MODULE, name, type_of(name, parameters), call).expect("each name is defined once");
    }
}

/// A place in the function's memory, beside the state of the call.
fn place<'a>(
    caller: &'a mut Caller<'_, Host>,
    at: u64,
    length: usize,
) -> Result<(&'a mut [u8], &'a mut Host), TrapCode> {
    let (memory, host) = memory(caller).data_and_store_mut(caller);
    let at = usize::try_from(at).map_err(|_| TrapCode::MemoryOutOfBounds)?;
    let place = memory.get_mut(at..).and_then(|rest| rest.get_mut(..length));
    Ok((place.ok_or(TrapCode::MemoryOutOfBounds)?, host))
}

fn put(caller: &mut Caller<'_, Host>, at: u64, bytes: &[u8]) -> Result<(), Error> {
    place(caller, at, bytes.len())?.0.copy_from_slice(bytes);
    Ok(())
}

fn put_size(caller: &mut Caller<'_, Host>, at: u64, size: usize) -> Result<(), Error> {
    put(caller, at, &u32::try_from(size).expect("it is in a memory of 32 bits").to_le_bytes())
}

/// The only argument: the program's name.
const NAME: &[u8] = b"function\0";

fn args_get(caller: &mut Caller<'_, Host>, [pointers, text, ..]: [u64; 9]) -> Result<Errno, Error> {
    put(caller, pointers, &text.to_le_bytes()[..4])?;
    put(caller, text, NAME)?;
    Ok(Errno::Success)
}

fn args_sizes_get(caller: &mut Caller<'_, Host>, [count, bytes, ..]: [u64; 9]) -> Result<Errno, Error> {
    put_size(caller, count, 1)?;
    put_size(caller, bytes, NAME.len())?;
    Ok(Errno::Success)
}

fn environ_get(caller: &mut Caller<'_, Host>, [pointers, text, ..]: [u64; 9]) -> Result<Errno, Error> {
    let variables = caller.data().variables.clone();
    charge(caller, variables.len())?;
    put(caller, text, &variables)?;
    let (mut pointer, mut at) = (pointers, text);
    for variable in variables.split_inclusive(|byte| *byte == 0) {
        put(caller, pointer, &at.to_le_bytes()[..4])?;
        pointer += 4;
        at += variable.len() as u64;
    }
    Ok(Errno::Success)
}

fn environ_sizes_get(caller: &mut Caller<'_, Host>, [count, bytes, ..]: [u64; 9]) -> Result<Errno, Error> {
    let variables = &caller.data().variables;
    let (number, length) = (variables.iter().filter(|byte| **byte == 0).count(), variables.len());
    put_size(caller, count, number)?;
    put_size(caller, bytes, length)?;
    Ok(Errno::Success)
}

/// The clocks for the time of day, and for durations. During a call, they stand still.
const CLOCKS: std::ops::Range<u64> = 0..2;

fn clock_res_get(caller: &mut Caller<'_, Host>, [clock, to, ..]: [u64; 9]) -> Result<Errno, Error> {
    if !CLOCKS.contains(&clock) {
        return Ok(Errno::Inval);
    }
    put(caller, to, &1_u64.to_le_bytes())?;
    Ok(Errno::Success)
}

fn clock_time_get(caller: &mut Caller<'_, Host>, [clock, _, to, ..]: [u64; 9]) -> Result<Errno, Error> {
    if !CLOCKS.contains(&clock) {
        return Ok(Errno::Inval);
    }
    let host = caller.data_mut();
    host.saw_time = true;
    let time = host.world.time;
    put(caller, to, &time.to_le_bytes())?;
    Ok(Errno::Success)
}

fn random_get(caller: &mut Caller<'_, Host>, [to, length, ..]: [u64; 9]) -> Result<Errno, Error> {
    let length = usize::try_from(length).map_err(|_| TrapCode::MemoryOutOfBounds)?;
    // A digest takes about as long as copying this many times as much.
    charge(caller, length.saturating_mul(32))?;
    let (place, host) = place(caller, to, length)?;
    host.random.fill(place);
    Ok(Errno::Success)
}

fn proc_exit(_: &mut Caller<'_, Host>, [status, ..]: [u64; 9]) -> Result<Errno, Error> {
    let status = u32::try_from(status).expect("it is a parameter of 32 bits");
    Err(Error::i32_exit(status.cast_signed()))
}

/// The open file descriptors: standard input, output and error.
const STREAMS: std::ops::Range<u64> = 0..3;

fn on_a_stream(_: &mut Caller<'_, Host>, [fd, ..]: [u64; 9]) -> Result<Errno, Error> {
    Ok(if STREAMS.contains(&fd) { Errno::Success } else { Errno::Badf })
}

fn on_a_file(_: &mut Caller<'_, Host>, [fd, ..]: [u64; 9]) -> Result<Errno, Error> {
    Ok(if STREAMS.contains(&fd) { Errno::Inval } else { Errno::Badf })
}

fn with_a_position(_: &mut Caller<'_, Host>, [fd, ..]: [u64; 9]) -> Result<Errno, Error> {
    Ok(if STREAMS.contains(&fd) { Errno::Spipe } else { Errno::Badf })
}

fn not_a_socket(_: &mut Caller<'_, Host>, [fd, ..]: [u64; 9]) -> Result<Errno, Error> {
    Ok(if STREAMS.contains(&fd) { Errno::Notsock } else { Errno::Badf })
}

/// The rights to read and to write.
const RIGHTS: [u64; 3] = [1 << 1, 1 << 6, 1 << 6];

/// The type of a stream is unknown (0), so that libraries do not take it for a terminal.
fn fd_fdstat_get(caller: &mut Caller<'_, Host>, [fd, to, ..]: [u64; 9]) -> Result<Errno, Error> {
    let Some(rights) = usize::try_from(fd).ok().and_then(|fd| RIGHTS.get(fd)) else { return Ok(Errno::Badf) };
    let mut stat = [0; 24];
    stat[8..16].copy_from_slice(&rights.to_le_bytes());
    put(caller, to, &stat)?;
    Ok(Errno::Success)
}

fn fd_filestat_get(caller: &mut Caller<'_, Host>, [fd, to, ..]: [u64; 9]) -> Result<Errno, Error> {
    if !STREAMS.contains(&fd) {
        return Ok(Errno::Badf);
    }
    put(caller, to, &[0; 64])?;
    Ok(Errno::Success)
}

/// The most places for one read or write, as on Linux.
const PLACES_MAX: u64 = 1024;

/// The places that a list names: pairs of pointer and length. `None` if there are too many.
fn places(caller: &mut Caller<'_, Host>, from: u64, count: u64) -> Result<Option<Vec<(u64, usize)>>, Error> {
    let Some(count) = usize::try_from(count).ok().filter(|_| count <= PLACES_MAX) else { return Ok(None) };
    let (pairs, _) = place(caller, from, 8 * count)?.0.as_chunks::<8>();
    let pair = |[a, b, c, d, e, f, g, h]: &[u8; 8]| {
        (u32::from_le_bytes([*a, *b, *c, *d]).into(), u32::from_le_bytes([*e, *f, *g, *h]) as usize)
    };
    Ok(Some(pairs.iter().map(pair).collect()))
}

fn fd_read(
    caller: &mut Caller<'_, Host>,
    [fd, places_at, count, read, ..]: [u64; 9],
) -> Result<Errno, Error> {
    if fd != 0 {
        return Ok(Errno::Badf);
    }
    let Some(places) = places(caller, places_at, count)? else { return Ok(Errno::Inval) };
    let mut total = 0;
    for (to, length) in places {
        let length = length.min(caller.data().unread());
        charge(caller, length)?;
        let (place, host) = place(caller, to, length)?;
        host.read(place);
        total += length;
    }
    put_size(caller, read, total)?;
    Ok(Errno::Success)
}

fn fd_write(
    caller: &mut Caller<'_, Host>,
    [fd, places_at, count, written, ..]: [u64; 9],
) -> Result<Errno, Error> {
    let stream = match fd {
        1 => Stream::Output,
        2 => Stream::Error,
        _ => return Ok(Errno::Badf),
    };
    let Some(places) = places(caller, places_at, count)? else { return Ok(Errno::Inval) };
    let mut total = 0;
    for (from, length) in places {
        charge(caller, length)?;
        let (bytes, host) = place(caller, from, length)?;
        host.write(stream, bytes)?;
        total += length;
    }
    put_size(caller, written, total)?;
    Ok(Errno::Success)
}
