//! What the fuzz targets check. Each module but the first has a function `check`, which accepts any bytes and panics if a
//! property does not hold. `fuzz/README.md` says how to run them.

pub mod harness;

pub mod dag_parse;
pub mod dag_print;
pub mod dag_run;
pub mod dag_snapshot;
pub mod pbft_backup;
pub mod pbft_client;
pub mod pbft_connection;
pub mod pbft_decode;
pub mod pbft_evidence;
pub mod pbft_frames;
pub mod pbft_journal;
pub mod pbft_machine;
pub mod pbft_membership;
pub mod pbft_node;
pub mod pbft_pages;
pub mod pbft_receipt;
pub mod pbft_recovery;
pub mod pbft_replica;
pub mod pbft_schedule;
pub mod scaler_recording;
pub mod scaler_state;

#[cfg(feature = "daemons")]
pub mod cgi_response;
#[cfg(feature = "daemons")]
pub mod group_call;
#[cfg(feature = "daemons")]
pub mod group_files;
#[cfg(feature = "daemons")]
pub mod group_http;
#[cfg(feature = "daemons")]
pub mod http_request;
#[cfg(feature = "daemons")]
pub mod link_component;
#[cfg(feature = "daemons")]
pub mod message_target;
#[cfg(feature = "daemons")]
pub mod receipt_files;
#[cfg(feature = "daemons")]
pub mod state_formats;
#[cfg(feature = "daemons")]
pub mod toleration;
#[cfg(feature = "daemons")]
pub mod trigger_message;
#[cfg(feature = "daemons")]
pub mod wasm_engines;
#[cfg(feature = "daemons")]
pub mod wasm_module;

macro_rules! by_name {
    ($name:ident: $($target:ident)*) => {
        $(if $name == stringify!($target) {
            return Some($target::check);
        })*
    };
}

/// The function `check` of a target, if this build has it.
pub fn target(name: &str) -> Option<fn(&[u8])> {
    by_name!(name:
        dag_parse dag_print dag_run dag_snapshot pbft_backup pbft_client pbft_connection pbft_decode
        pbft_evidence pbft_frames pbft_journal pbft_machine pbft_membership pbft_node pbft_pages
        pbft_receipt pbft_recovery pbft_replica pbft_schedule scaler_recording scaler_state);
    #[cfg(feature = "daemons")]
    by_name!(name:
        cgi_response group_call group_files group_http http_request link_component message_target
        receipt_files state_formats toleration trigger_message wasm_engines wasm_module);
    None
}
