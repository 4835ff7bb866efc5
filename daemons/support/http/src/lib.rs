//! HTTP/1.1 with optional TLS, for the gateway, the members of a group, and the clients of both.

pub mod client;
mod connections;
pub mod server;
