//! Requests that are under way while a function is deployed or upgraded, with pods that outlive the cluster service.

use quorate_tests::{
    Data, Http, binary, eventually_within,
    kubernetes::{Deployed, GATEWAY, PATIENCE, in_namespace, load_image},
    postman::{self, Postman, letter},
};
use rustix::process::Signal;
use std::fs;

const WORKER: &str = "quorate.io/set=shop-s1-0,app.kubernetes.io/component=worker";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a cluster: tests/all kubernetes"]
async fn deployments_and_an_upgrade_in_kubernetes_let_running_requests_end() {
    let (platform, partner) = Deployed::start_with_partner().await;
    let (desk, shop) = (Data::empty(), Postman::at(&Http::new(PATIENCE), GATEWAY, "shop"));
    let run = async |line: &str| {
        desk.run_within(PATIENCE, &Vec::from_iter(line.split(' ').chain(["--url", GATEWAY]))).await
    };
    let succeed = async |line: &str| {
        let output = run(line).await;
        assert_eq!(output.code, Some(0), "{line}: {output:?}");
    };
    let failing = postman::SOURCE.replace(r#""bounce""#, r#""migrate""#);
    for (file, source) in [("shop.wasm", postman::SOURCE), ("failing.wasm", &failing)] {
        fs::write(desk.place(file), wat::parse_str(source).expect("it is a module")).expect("it is written");
    }
    succeed(&format!("deploy shop.wasm --send-to {} --env KEY=first", partner.origin)).await;
    let is_ready = async || {
        platform
            .http
            .post(&format!("{}.got?wait=10", shop.url))
            .send()
            .await
            .ok()
            .filter(|answer| answer.status == 200)
    };
    eventually_within(PATIENCE, "the first call", is_ready).await;
    let send = async |path: &str| {
        let options = [(":timeout", "600000"), (":secret:Authorization", "{KEY}")];
        shop.call("send", letter(&format!("{}/{path}", partner.origin), "", &options)).await;
    };

    send("held").await;
    partner.held(1).await;
    let worker = platform.pods(WORKER);
    let stop = |daemon: &str| {
        in_namespace(&format!("scale deployment/{daemon} --replicas=0"));
        in_namespace(&format!(
            "wait --for=delete pods -l app.kubernetes.io/component={daemon} --timeout=240s"
        ));
    };
    stop("cluster");
    let take_over = async {
        eventually_within(PATIENCE, "a version that waits for a cluster service", async || {
            platform.get("/v1/functions/shop").await.filter(|shop| shop.contains(r#""next":2"#))
        })
        .await;
        in_namespace("scale deployment/cluster --replicas=1");
    };
    tokio::join!(succeed("set shop --fuel 900000000"), take_over);
    succeed("set shop --env KEY=next").await;
    assert_eq!(run("deploy failing.wasm --name shop --env KEY=never").await.code, Some(2));
    assert_eq!(platform.pods(WORKER), worker, "the next cluster service hands all versions over");
    partner.release().await;
    assert_eq!(shop.lines("heard", 1).await, [" ok 200 "]);
    send("404").await;
    assert_eq!(shop.lines("heard", 2).await[1], " refused 404 next");

    send("held").await;
    partner.held(2).await;
    load_image(binary(), "quorate:next");
    in_namespace("set env deployment/cluster QUORATE_KUBERNETES_IMAGE=quorate:next");
    eventually_within(2 * PATIENCE, "a worker that lets its request end", async || {
        platform.get("/v1/functions/shop/outbox").await.filter(|lanes| lanes.contains("is being replaced"))
    })
    .await;
    partner.release().await;
    let image = format!("get pods -l {WORKER} -o=jsonpath={{.items[*].spec.containers[0].image}}");
    eventually_within(PATIENCE, "the next worker", async || {
        (in_namespace(&image) == "quorate:next").then_some(())
    })
    .await;
    assert_eq!(shop.lines("heard", 3).await[2], " ok 200 ");
    partner.held(2).await;

    // A worker that does not take a version is restarted with it, also if no admin notices that it hangs.
    stop("admin");
    platform.signal_process(platform.pods(WORKER)[0].trim_start_matches("pod/"), Signal::STOP);
    succeed("set shop --env KEY=last").await;
    send("404").await;
    assert_eq!(shop.lines("heard", 4).await[3], " refused 404 last");
}
