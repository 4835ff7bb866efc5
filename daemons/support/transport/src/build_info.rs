//! The gRPC service through which a worker or replica reports its build.

use crate::proto::{
    BuildRequest, BuildResponse,
    process_client::ProcessClient,
    process_server::{Process, ProcessServer},
};
use quorate_process::build_info::BuildInfo;
use tonic::{Code, Request, Response, Status, transport::Channel};

const WORD_CHARS_MAX: usize = 40;
const FEATURES_MAX: usize = 32;

struct ThisProcess;

#[tonic::async_trait]
impl Process for ThisProcess {
    async fn build(&self, _: Request<BuildRequest>) -> Result<Response<BuildResponse>, Status> {
        let BuildInfo { version, commit, features, .. } = BuildInfo::current().clone();
        Ok(Response::new(BuildResponse { version, commit, features }))
    }
}

/// The service that reports the build of this process.
#[must_use]
pub fn server() -> ProcessServer<impl Process> {
    ProcessServer::new(ThisProcess)
}

/// Asks a pod for its build. Returns `None` for a version before 0.1.4, which does not report it.
///
/// # Errors
/// When the pod can't be reached.
pub async fn ask(channel: Channel) -> Result<Option<BuildInfo>, Status> {
    match ProcessClient::new(channel).build(BuildRequest {}).await.map(Response::into_inner) {
        Ok(response) => Ok(Some(bounded(&response))),
        Err(status) if status.code() == Code::Unimplemented => Ok(None),
        Err(status) => Err(status),
    }
}

/// A faulty replica may report anything, and its words become labels of metrics and lines in a terminal.
fn bounded(response: &BuildResponse) -> BuildInfo {
    let word = |text: &String| {
        text.chars().take(WORD_CHARS_MAX).map(|one| if one.is_ascii_graphic() { one } else { '?' }).collect()
    };
    let features = response.features.iter().take(FEATURES_MAX).map(word).collect();
    BuildInfo::new(word(&response.version), word(&response.commit), features)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{network::Network, tls::Name};
    use std::time::Duration;
    use tonic::service::Routes;

    async fn build_of(routes: Routes) -> Option<BuildInfo> {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
        let (address, network) = (listener.local_addr().expect("it listens").to_string(), Network::plain());
        tokio::spawn(network.listen(listener, "worker", &[]).expect("it listens").serve(routes, None));
        let channel = network.channel(&address, Name::of_pod("add-0-worker"), Duration::from_secs(60));
        ask(channel.expect("the address is valid")).await.expect("it responds")
    }

    #[test]
    fn a_reported_build_is_short_and_printable() {
        let (version, commit) = ("1\n\x1b[2J".into(), "c".repeat(1000));
        let build = bounded(&BuildResponse { version, commit, features: vec!["f".into(); 1000] });
        assert_eq!((&*build.version, build.commit.len(), build.features.len()), ("1??[2J", 40, 32));
    }

    #[tokio::test]
    async fn a_pod_without_the_service_has_no_known_build() {
        assert_eq!(build_of(Routes::new(server())).await.as_ref(), Some(BuildInfo::current()));
        assert_eq!(build_of(Routes::default()).await, None);
    }
}
