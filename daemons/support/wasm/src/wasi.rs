//! The part of WASI (`wasi_snapshot_preview1`) on which replicas can agree: arguments, standard input, output and
//! error, clocks, random numbers and exit. There are no files and sockets, so everything else answers with the error
//! number that the specification has for it, and programs fail with their own message.

mod clocks;

use crate::{
    error::Trap,
    host::{Definition, Guest, GuestMemory, Parameters, Stop, Stream},
    rule::Work,
};

/// The name of the module in imports.
pub(crate) const MODULE: &str = "wasi_snapshot_preview1";
/// The function that runs a program.
pub(crate) const START: &str = "_start";

// The error numbers of the specification.
const SUCCESS: i32 = 0;
const BADF: i32 = 8;
const INVAL: i32 = 28;
const NOSYS: i32 = 52;
const NOTSOCK: i32 = 57;
const SPIPE: i32 = 70;

/// All imports. Each returns an error number, except for `proc_exit`, which does not return.
pub(crate) const IMPORTS: &[Definition] = &[
    ("args_get", "ii:i", args_get),
    ("args_sizes_get", "ii:i", args_sizes_get),
    ("clock_res_get", "ii:i", clocks::clock_res_get),
    ("clock_time_get", "iIi:i", clocks::clock_time_get),
    ("environ_get", "ii:i", environ_get),
    ("environ_sizes_get", "ii:i", environ_sizes_get),
    ("fd_advise", "iIIi:i", on_a_file),
    ("fd_allocate", "iII:i", on_a_file),
    ("fd_close", "i:i", on_a_stream),
    ("fd_datasync", "i:i", on_a_file),
    ("fd_fdstat_get", "ii:i", fd_fdstat_get),
    ("fd_fdstat_set_flags", "ii:i", on_a_stream),
    ("fd_fdstat_set_rights", "iII:i", on_a_stream),
    ("fd_filestat_get", "ii:i", fd_filestat_get),
    ("fd_filestat_set_size", "iI:i", on_a_file),
    ("fd_filestat_set_times", "iIIi:i", on_a_file),
    ("fd_pread", "iiiIi:i", with_a_position),
    ("fd_prestat_dir_name", "iii:i", |_, _| Ok(BADF)),
    ("fd_prestat_get", "ii:i", |_, _| Ok(BADF)),
    ("fd_pwrite", "iiiIi:i", with_a_position),
    ("fd_read", "iiii:i", fd_read),
    ("fd_readdir", "iiiIi:i", |_, _| Ok(BADF)),
    ("fd_renumber", "ii:i", |_, _| Ok(BADF)),
    ("fd_seek", "iIii:i", with_a_position),
    ("fd_sync", "i:i", on_a_file),
    ("fd_tell", "ii:i", with_a_position),
    ("fd_write", "iiii:i", fd_write),
    ("path_create_directory", "iii:i", |_, _| Ok(BADF)),
    ("path_filestat_get", "iiiii:i", |_, _| Ok(BADF)),
    ("path_filestat_set_times", "iiiiIIi:i", |_, _| Ok(BADF)),
    ("path_link", "iiiiiii:i", |_, _| Ok(BADF)),
    ("path_open", "iiiiiIIii:i", |_, _| Ok(BADF)),
    ("path_readlink", "iiiiii:i", |_, _| Ok(BADF)),
    ("path_remove_directory", "iii:i", |_, _| Ok(BADF)),
    ("path_rename", "iiiiii:i", |_, _| Ok(BADF)),
    ("path_symlink", "iiiii:i", |_, _| Ok(BADF)),
    ("path_unlink_file", "iii:i", |_, _| Ok(BADF)),
    ("poll_oneoff", "iiii:i", clocks::poll_oneoff),
    ("proc_exit", "i", proc_exit),
    ("proc_raise", "i:i", |_, _| Ok(NOSYS)),
    ("random_get", "ii:i", random_get),
    ("sched_yield", ":i", |_, _| Ok(SUCCESS)),
    ("sock_accept", "iii:i", not_a_socket),
    ("sock_recv", "iiiiii:i", not_a_socket),
    ("sock_send", "iiiii:i", not_a_socket),
    ("sock_shutdown", "ii:i", not_a_socket),
];

/// Writes a size or an address, which has 32 bits.
fn put_size(memory: &mut GuestMemory<'_>, at: u64, size: u64) -> Result<i32, Stop> {
    memory.put(at, &size.to_le_bytes()[..4])?;
    Ok(SUCCESS)
}

/// The only argument: the program's name.
const NAME: &[u8] = b"function\0";

fn args_get(guest: &mut Guest<'_>, [pointers, text, ..]: Parameters) -> Result<i32, Stop> {
    put_size(&mut guest.memory, pointers, text)?;
    guest.memory.put(text, NAME)?;
    Ok(SUCCESS)
}

fn args_sizes_get(guest: &mut Guest<'_>, [count, bytes, ..]: Parameters) -> Result<i32, Stop> {
    put_size(&mut guest.memory, count, 1)?;
    put_size(&mut guest.memory, bytes, NAME.len() as u64)
}

fn environ_get(
    Guest { memory, host }: &mut Guest<'_>,
    [pointers, text, ..]: Parameters,
) -> Result<i32, Stop> {
    host.charge(Work::Variables(host.variables.len() as u64))?;
    memory.put(text, &host.variables)?;
    let mut at = text;
    for (pointer, variable) in (pointers..).step_by(4).zip(host.variables.split_inclusive(|byte| *byte == 0))
    {
        put_size(memory, pointer, at)?;
        at += variable.len() as u64;
    }
    Ok(SUCCESS)
}

fn environ_sizes_get(
    Guest { memory, host }: &mut Guest<'_>,
    [count, bytes, ..]: Parameters,
) -> Result<i32, Stop> {
    host.charge(Work::Scan(host.variables.len() as u64))?;
    put_size(memory, count, host.variables.iter().filter(|byte| **byte == 0).count() as u64)?;
    put_size(memory, bytes, host.variables.len() as u64)
}

fn random_get(Guest { memory, host }: &mut Guest<'_>, [to, length, ..]: Parameters) -> Result<i32, Stop> {
    host.charge(Work::Random(length))?;
    host.random.fill(memory.at(to, length)?);
    Ok(SUCCESS)
}

fn proc_exit(_: &mut Guest<'_>, [status, ..]: Parameters) -> Result<i32, Stop> {
    Err(Stop::Exit(u32::try_from(status).expect("it is a parameter of 32 bits").cast_signed()))
}

/// The open file descriptors: standard input, output and error.
const STREAMS: std::ops::Range<u64> = 0..3;

fn on_a_stream(_: &mut Guest<'_>, [fd, ..]: Parameters) -> Result<i32, Stop> {
    Ok(if STREAMS.contains(&fd) { SUCCESS } else { BADF })
}

fn on_a_file(_: &mut Guest<'_>, [fd, ..]: Parameters) -> Result<i32, Stop> {
    Ok(if STREAMS.contains(&fd) { INVAL } else { BADF })
}

fn with_a_position(_: &mut Guest<'_>, [fd, ..]: Parameters) -> Result<i32, Stop> {
    Ok(if STREAMS.contains(&fd) { SPIPE } else { BADF })
}

fn not_a_socket(_: &mut Guest<'_>, [fd, ..]: Parameters) -> Result<i32, Stop> {
    Ok(if STREAMS.contains(&fd) { NOTSOCK } else { BADF })
}

/// The rights to read and to write.
const RIGHTS: [u64; 3] = [1 << 1, 1 << 6, 1 << 6];

/// The type of a stream is unknown (0), so that libraries do not take it for a terminal.
fn fd_fdstat_get(guest: &mut Guest<'_>, [fd, to, ..]: Parameters) -> Result<i32, Stop> {
    let Some(rights) = usize::try_from(fd).ok().and_then(|fd| RIGHTS.get(fd)) else { return Ok(BADF) };
    let mut stat = [0; 24];
    stat[8..16].copy_from_slice(&rights.to_le_bytes());
    guest.memory.put(to, &stat)?;
    Ok(SUCCESS)
}

fn fd_filestat_get(guest: &mut Guest<'_>, [fd, to, ..]: Parameters) -> Result<i32, Stop> {
    if !STREAMS.contains(&fd) {
        return Ok(BADF);
    }
    guest.memory.put(to, &[0; 64])?;
    Ok(SUCCESS)
}

/// The most places for one read or write, as on Linux.
const PLACES_MAX: u64 = 1024;

/// The places that a list names: pairs of address and length. `None` if there are too many.
fn places(memory: &mut GuestMemory<'_>, from: u64, count: u64) -> Result<Option<Vec<(u64, u64)>>, Trap> {
    if count > PLACES_MAX {
        return Ok(None);
    }
    let pairs = memory.at(from, 8 * count)?.as_chunks().0.iter().map(|pair| u64::from_le_bytes(*pair));
    Ok(Some(pairs.map(|pair| (pair & u64::from(u32::MAX), pair >> 32)).collect()))
}

fn fd_read(
    Guest { memory, host }: &mut Guest<'_>,
    [fd, places_at, count, read, ..]: Parameters,
) -> Result<i32, Stop> {
    if fd != 0 {
        return Ok(BADF);
    }
    let Some(places) = places(memory, places_at, count)? else { return Ok(INVAL) };
    let mut total = 0;
    for (to, length) in places {
        let length = length.min(host.unread());
        host.charge(Work::Copy(length))?;
        host.read(memory.at(to, length)?);
        total += length;
    }
    put_size(memory, read, total)
}

fn fd_write(
    Guest { memory, host }: &mut Guest<'_>,
    [fd, places_at, count, written, ..]: Parameters,
) -> Result<i32, Stop> {
    let stream = match fd {
        1 => Stream::Output,
        2 => Stream::Error,
        _ => return Ok(BADF),
    };
    let Some(places) = places(memory, places_at, count)? else { return Ok(INVAL) };
    let mut total = 0;
    for (from, length) in places {
        host.charge(Work::Copy(length))?;
        host.write(stream, memory.at(from, length)?)?;
        total += length;
    }
    put_size(memory, written, total)
}
