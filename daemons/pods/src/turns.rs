//! Lets all processes of a function on one machine take turns at its processors.
//!
//! A turn is a name among Linux's abstract sockets. Only one process can listen at a name, the kernel frees it when the process
//! ends, and those who have connected to it learn that. Each pod in Kubernetes has names of its own, as it has processors.
//!
//! Turns protect other functions from a flooded one. A low priority would not: on Linux, a process that wakes up waits
//! longer for each runnable thread, whatever that thread's weight. Ordered calls of stateful functions take no turns,
//! because a state has only one worker set, and its replicas judge their primary by how fast they themselves execute.

use std::{
    io::{self, ErrorKind, Read},
    os::unix::net::{SocketAddr, UnixListener, UnixStream},
    time::Duration,
};

/// The turn at a processor, until this is dropped.
pub(crate) type Turn = UnixListener;

/// The turns of one function.
#[derive(Debug)]
pub(crate) struct Turns(Vec<SocketAddr>);

impl Turns {
    /// The pods of a platform have the same parent.
    pub(crate) fn new(function: &str, processors: usize) -> Self {
        let platform = std::os::unix::process::parent_id();
        Self(
            (0..processors)
                .flat_map(|processor| address(&format!("quorate/{platform}/{function}/{processor}")))
                .collect(),
        )
    }

    /// Waits for a turn. Returns `None` if another call keeps its own for longer than `patience`, or the system has none.
    pub(crate) fn take(&self, patience: Duration) -> Option<Turn> {
        // Processes begin with different ones, so that somebody waits for each.
        for awaited in self.0.iter().cycle().skip(std::process::id() as usize % self.0.len().max(1)) {
            for address in &self.0 {
                match UnixListener::bind_addr(address) {
                    Err(error) if error.kind() == ErrorKind::AddrInUse => {}
                    turn => return turn.ok(),
                }
            }
            let end = UnixStream::connect_addr(awaited).and_then(|mut holder| {
                holder.set_read_timeout(Some(patience))?;
                holder.read(&mut [0])
            });
            match end.map_err(|error| error.kind()) {
                Err(ErrorKind::ConnectionReset) => {}
                // It has just ended, or its holder does not listen yet.
                Err(ErrorKind::ConnectionRefused) => std::thread::sleep(Duration::from_micros(100)),
                _ => break,
            }
        }
        None
    }
}

#[cfg(target_os = "linux")]
fn address(name: &str) -> io::Result<SocketAddr> {
    use std::os::linux::net::SocketAddrExt;
    SocketAddr::from_abstract_name(name)
}

#[cfg(not(target_os = "linux"))]
fn address(_: &str) -> io::Result<SocketAddr> {
    Err(ErrorKind::Unsupported.into())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use rustix::event::{PollFd, PollFlags, poll};

    #[test]
    fn a_function_has_a_turn_for_each_processor_and_the_next_one_follows_at_once() {
        let turns = |function: &str| Turns::new(&format!("{function}-{}", std::process::id()), 2);
        let (short, long) = (Duration::from_millis(1), Duration::from_secs(60));
        let taken = [(); 2].map(|()| turns("a").take(long).expect("it is free"));
        assert!(turns("a").take(short).is_none() && turns("b").take(short).is_some());
        // That attempt has left its connection behind.
        let mut knocks = taken.each_ref().map(|turn| PollFd::new(turn, PollFlags::IN));
        poll(&mut knocks, None).expect("they are sockets");
        let awaited = knocks.iter().position(|knock| !knock.revents().is_empty()).expect("one was awaited");
        taken[awaited].accept().expect("it is there");
        let next = std::thread::spawn(move || turns("a").take(long));
        poll(&mut knocks, None).expect("they are sockets");
        drop(taken);
        assert!(next.join().expect("it ends").is_some());
    }
}
