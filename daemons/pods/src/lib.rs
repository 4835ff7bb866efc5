//! The pods of a platform: a function's worker, and a PBFT replica that executes the function. Each is a
//! separate process, which receives its specification from the process that started it
//! ([`quorate_transport::pod`]).

mod call;
mod flow;
pub mod liar;
pub mod program;
mod relay;
mod remark;
pub mod replica;
mod room;
pub mod state;
mod turns;
pub mod worker;
