//! Tests the loader's error messages and the order of the sources.

use super::*;

fn sources(file: &std::path::Path, text: &str) -> Sources {
    std::fs::write(file, text).expect("written");
    Sources { file: Some(file.to_owned()), ..Sources::default() }
}

fn load(text: &str) -> Result<LoadedConfig, String> {
    let folder = tempfile::tempdir().expect("a temporary folder");
    sources(&folder.path().join("quorate.toml"), text)
        .load()
        .map_err(|errors| errors.to_string().replace(&format!("{}/", folder.path().display()), ""))
}

#[track_caller]
fn refused(text: &str, expected: &str) {
    assert_eq!(load(text).expect_err("refused"), expected);
}

fn with(environment: &[(&str, &str)], flags: &[(&str, &str, &str)]) -> Result<LoadedConfig, String> {
    let environment = environment.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
    let flags =
        flags.iter().map(|(flag, key, value)| ((*flag).into(), (*key).into(), (*value).into())).collect();
    Sources { environment, flags, ..Sources::default() }.load().map_err(|errors| errors.to_string())
}

#[test]
fn the_plain_meaning_of_a_key_loses_its_links_but_keeps_other_brackets() {
    let setting = EffectiveSetting {
        key: String::new(),
        value: String::new(),
        place: ValueSource::Default,
        markdown: "`[a]` names [proxies](http.md#b) and [`c`](d.md) (or none: `[]`)".into(),
    };
    assert_eq!(setting.about(), "[a] names proxies and c (or none: [])");
}

#[test]
fn an_empty_file_leaves_the_defaults() {
    assert_eq!(load("").expect("loads").config, Config::default());
}

#[test]
fn every_key_can_be_set_in_the_file() {
    let loaded = load(
        r#"
        data = "/somewhere"
        listen = "0.0.0.0:0"
        advertise = "10.0.0.7"
        monitor = "127.0.0.1:7404"
        backend = "process"
        durability = "process"
        [functions.default]
        replication = "none"
        pods_min = 1
        pods_max = 9
        slots = 32
        policy = "threshold>4"
        wait = "200ms"
        step_up = 3
        step_down = 2
        changes_per_minute = 20
        threshold = 8
        keep_alive = "1m"
        renew = "24h"
        fallback = 3
        scaling = "paused"
        [functions.mul]
        replication = { f = 2 }
        policy = "kpa"
        [backup]
        folder = "/backups"
        every = "6h"
        keep = 3
        key = "backup.key"
        [outbound]
        allow = ["https://api.example.com"]
        private_ranges = ["10.0.0.0/8"]
        ca = "partners.pem"
        proxy = "http://proxy.internal:3128"
        [gateway]
        access = "tokens"
        tokens = "/tokens"
        tls_cert = "web.pem"
        tls_key = "web.key"
        origins = "https://calc.example"
        domain = "apps.example"
        linger = "5s"
        proxies = ["10.1.0.0/16"]
        [tls]
        inside = "on"
        ca = "ca.crt"
        ca_key = "ca.key"
        cert = "tls.crt"
        key = "tls.key"
        [limits]
        requests_per_second = 14
        database_bytes = 9_000_000_000
        body_bytes = 4_096
        expression_bytes = 2_048
        nodes = 10
        nesting = 11
        digits = 12
        accepted = 13
        fuel = 15
        memory_bytes = 65536
        input_bytes = 17
        output_bytes = 18
        [timeouts]
        request = "1s"
        wait = "2s"
        keep = "2d"
        lease = "3s"
        operation = "250ms"
        probe_every = "1s"
        probes_missed = 5
        fault_pause = "0s"
        pod_start = "1h"
        [engines]
        queues = "sqlite"
        records = "sqlite"
        store = "sqlite"
        [aws]
        region = "eu-central-1"
        endpoint = "http://127.0.0.1:4566"
        [sqs]
        prefix = "q-"
        [dynamo]
        shards = 16
        table = "records"
        [etcd]
        quota_mib = 4096
        endpoints = "http://a:2379, https://b:2379/"
        prefix = "q/"
        history = "all"
        ca = "ca.pem"
        cert = "cert.pem"
        key = "key.pem"
        user = "quorate"
        password_file = "password"
        [kubernetes]
        namespace = "quorate"
        image = "registry.example/quorate:1"
        prefix = "q-"
        spread = "soft"
        cpu = "0.5"
        memory = "64Mi"
        state_memory = "256Mi"
        disk = "500M"
        storage_class = "gp3"
        replace_after = "1h"
        sleep = "on"
        upgrades = "reversible"
        node_selector = { pool = "quorate" }
        tolerations = ["pool"]
        annotations = { team = "shop" }
        priority_class = "high"
        "#,
    )
    .expect("loads");
    let unset = loaded.in_force().into_iter().filter(|value| value.place == ValueSource::Default);
    // These need the cargo feature `s3`, so the tests with S3 set them.
    assert_eq!(Vec::from_iter(unset.map(|value| value.key)), ["backup.url", "backup.restore", "aws.bucket"]);
    assert_eq!(loaded.config.functions.of(BuiltIn::Add).replication, Replication::None);
    assert_eq!(loaded.config.functions.of(BuiltIn::Mul).replication, Replication::Byzantine { f: 2 });
    assert_eq!(loaded.config.functions.of(BuiltIn::Mul).slots, 32);
    assert_eq!(loaded.config.functions.of(BuiltIn::Mul).policy, quorate_scaler::policy::Name::Kpa);
    assert_eq!(loaded.config.timeouts.operation, Duration::from_millis(250));
}

#[test]
fn the_displayed_settings_can_be_read_again() {
    let shown: String = LoadedConfig::in_force(&load("").expect("loads"))
        .iter()
        .map(|value| format!("{} = {}\n", value.key, value.value))
        .collect();
    assert_eq!(load(&shown).expect("loads").config, Config::default());
}

#[test]
fn unknown_keys_are_refused_with_a_suggestion() {
    refused(
        "[limits]\nnodez = 5\n",
        "quorate.toml:2: unknown key `limits.nodez`; did you mean `limits.nodes`?\n  2 | nodez = 5\n    | ^^^^^",
    );
    refused(
        "nodes = 5\n",
        "quorate.toml:1: unknown key `nodes`; did you mean `limits.nodes`?\n  1 | nodes = 5\n    | ^^^^^",
    );
    refused(
        "[functions.Add]\nslots = 5\n",
        "quorate.toml:1: unknown key `functions.Add`; did you mean `functions.add`?\n  1 | [functions.Add]\n    |            ^^^",
    );
    refused(
        "[gateway]\nlisten = \"127.0.0.1:1\"\n",
        "quorate.toml:2: unknown key `gateway.listen`; did you mean `listen`?\n  2 | listen = \"127.0.0.1:1\"\n    | ^^^^^^",
    );
    refused("[xyz]\n", "quorate.toml:1: unknown key `xyz`\n  1 | [xyz]\n    |  ^^^");
}

#[test]
fn wrong_types_are_refused_with_the_expected_type() {
    refused(
        "[timeouts]\nrequest = 10\n",
        "quorate.toml:2: `timeouts.request` has to be a time such as \"250ms\", \"10s\", \"5m\", \"2h\" or \"1d\", not a number; did you mean `\"10s\"`?\n  2 | request = 10\n    |           ^^",
    );
    refused(
        "listen = \"7400\"",
        "quorate.toml:1: `listen` has to be an address with a port, such as \"127.0.0.1:7400\", not `7400`\n  1 | listen = \"7400\"\n    |          ^^^^^^",
    );
    refused(
        "[functions.add]\nslots = 1.5",
        "quorate.toml:2: `functions.add.slots` has to be a whole number, not a number with a fraction\n  2 | slots = 1.5\n    |         ^^^",
    );
    refused(
        "durability = \"disc\"",
        "quorate.toml:1: `durability` has to be \"disk\" or \"process\", not `disc`; did you mean `disk`?\n  1 | durability = \"disc\"\n    |              ^^^^^^",
    );
    refused(
        "limits = 5",
        "quorate.toml:1: `limits` has to be a section, not a number: write [limits] and its keys below\n  1 | limits = 5\n    |          ^",
    );
    refused(
        "[functions.add]\nreplication = 1",
        "quorate.toml:2: `functions.add.replication` has to be \"none\" or { f = 1 }, not a number; did you mean `{ f = 1 }`?\n  2 | replication = 1\n    |               ^",
    );
    refused(
        "[functions.default]\nreplication = { g = 1 }",
        "quorate.toml:2: `functions.default.replication` has to be \"none\" or { f = 1 }, not a table\n  2 | replication = { g = 1 }\n    |               ^^^^^^^^^",
    );
    refused(
        "data = \"\"",
        "quorate.toml:1: `data` has to be a folder such as \"/var/lib/quorate\", not ``\n  1 | data = \"\"\n    |        ^^",
    );
}

#[test]
fn values_out_of_range_are_refused_with_the_range() {
    refused(
        "[limits]\nnodes = 0",
        "quorate.toml:2: `limits.nodes` = 0 is out of range (1 to 10000000)\n  2 | nodes = 0\n    |         ^",
    );
    refused(
        "[timeouts]\nlease = \"13h\"",
        "quorate.toml:2: `timeouts.lease` = 13h is out of range (100ms to 12h)\n  2 | lease = \"13h\"\n    |         ^^^^^",
    );
    refused(
        "[functions.add]\nreplication = { f = 0 }",
        "quorate.toml:2: `functions.add.replication.f` = 0 is out of range (1 to 33)\n  2 | replication = { f = 0 }\n    |               ^^^^^^^^^",
    );
    refused(
        "[functions.add]\nsets_min = -1",
        "quorate.toml:2: `functions.add.sets_min` = -1 is out of range (0 to 1000)\n  2 | sets_min = -1\n    |            ^^",
    );
    refused(
        "[functions.sub]\nsets_min = 5",
        "quorate.toml:2: `functions.sub.sets_min` = 5 exceeds `functions.sub.sets_max` = 4\n  2 | sets_min = 5\n    |            ^",
    );
    refused(
        "[functions.sub]\nfallback = 5",
        "quorate.toml:2: `functions.sub.fallback` = 5 exceeds `functions.sub.sets_max` = 4\n  2 | fallback = 5\n    |            ^",
    );
    refused(
        "[limits]\nbody_bytes = 2048",
        "quorate.toml:2: `limits.expression_bytes` = 1048576 exceeds `limits.body_bytes` = 2048\n  2 | body_bytes = 2048\n    |              ^^^^",
    );
}

#[test]
fn the_number_of_digits_is_limited_by_the_size_of_a_replicated_operation() {
    let with = |digits: u32, rest: &str| load(&format!("[limits]\ndigits = {digits}\n{rest}"));
    let error = with(157_811, "").expect_err("refused");
    let said = "quorate.toml:2: `limits.digits` = 157811 is over 157810: ";
    assert!(error.starts_with(said) && error.contains("262144 bytes"), "{error}");
    with(157_810, "").expect("loads");
    let plain = "[functions.default]\nreplication = \"none\"\n";
    with(1_000_000, plain).expect("nothing has to be agreed on");
    with(1_000_000, &format!("{plain}[functions.div]\nreplication = {{ f = 1 }}")).expect_err("refused");
}

#[test]
fn a_syntax_error_is_shown_with_its_line() {
    refused(
        "listen = \n",
        "quorate.toml:1: not TOML: string values must be quoted, expected literal string\n  1 | listen = \n    |          ^",
    );
    refused(
        "listen = \"[::1]:1\"\nlisten = \"[::1]:2\"\n",
        "quorate.toml:2: not TOML: duplicate key\n  2 | listen = \"[::1]:2\"\n    | ^^^^^^",
    );
}

#[test]
fn all_errors_are_reported_together() {
    let errors = load("lissten = 1\n[limits]\nnodes = \"many\"\n").expect_err("refused");
    assert!(errors.contains("lissten") && errors.contains("many"), "{errors}");
}

#[test]
fn an_explicitly_named_file_must_exist() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let file = folder.path().join("missing.toml");
    let error = Sources { file: Some(file.clone()), ..Sources::default() }.load().expect_err("refused");
    assert!(error.to_string().starts_with(&format!("{}: can't be read: ", file.display())), "{error}");
    let absent = Sources { file_if_there: Some(file), ..Sources::default() };
    assert_eq!(absent.load().expect("loads").file, None);
}

#[test]
fn the_environment_overrides_the_file_and_flags_override_both() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let mut sources = sources(
        &folder.path().join("quorate.toml"),
        "listen = \"127.0.0.1:1\"\n[limits]\nnodes = 1\ndigits = 1\n[functions.add]\nreplication = { f = 2 }",
    );
    sources.environment = vec![
        ("QUORATE_LIMITS_NODES".into(), "2".into()),
        ("QUORATE_LIMITS_DIGITS".into(), "2".into()),
        ("QUORATE_LOG".into(), "debug".into()),
        ("QUORATE_GATEWAY_SERVICE_HOST".into(), "10.0.0.1".into()),
        ("QUORATE_GATEWAY_PORT_7400_TCP_ADDR".into(), "10.0.0.1".into()),
    ];
    sources.flags = vec![
        ("--set".into(), "limits.digits".into(), "3".into()),
        ("--none".into(), "functions.default.replication".into(), "none".into()),
    ];
    let loaded = sources.load().expect("loads");
    assert_eq!(loaded.config.listen.port(), 1);
    assert_eq!(loaded.config.limits.nodes, 2);
    assert_eq!(loaded.config.limits.digits, 3);
    assert_eq!(
        loaded.config.functions.of(BuiltIn::Add).replication,
        Replication::None,
        "a later source's default wins"
    );
    let digits = loaded.in_force().into_iter().find(|value| value.key == "limits.digits").expect("a key");
    assert_eq!(digits.place, ValueSource::Flag { name: "--set".into() });
}

#[test]
fn errors_of_the_environment_and_of_flags_name_them() {
    let check = |environment: &[(&str, &str)], flags: &[(&str, &str, &str)], expected: &str| {
        assert_eq!(with(environment, flags).expect_err("refused"), expected);
    };
    check(
        &[("QUORATE_LIMIT_NODES", "5")],
        &[],
        "QUORATE_LIMIT_NODES: unknown variable QUORATE_LIMIT_NODES; did you mean `QUORATE_LIMITS_NODES`?",
    );
    check(
        &[("QUORATE_FUNCTIONS_MY_SHOP_RENWE", "1h")],
        &[],
        "QUORATE_FUNCTIONS_MY_SHOP_RENWE: unknown variable QUORATE_FUNCTIONS_MY_SHOP_RENWE; \
         did you mean `QUORATE_FUNCTIONS_MY_SHOP_RENEW`?",
    );
    check(
        &[("QUORATE_LIMITS_NODES", "five")],
        &[],
        "QUORATE_LIMITS_NODES: `limits.nodes` has to be a whole number, not `five`",
    );
    check(
        &[],
        &[("--listen", "listen", "here")],
        "--listen: `listen` has to be an address with a port, such as \"127.0.0.1:7400\", not `here`",
    );
    check(
        &[],
        &[("--set", "limit.nodes", "1")],
        "--set: unknown key `limit.nodes`; did you mean `limits.nodes`?",
    );
}

#[test]
fn values_in_the_environment_may_have_quotes_and_line_ends() {
    for written in ["\"/srv/quorate\"", "'/srv/quorate'", "/srv/quorate\r\n", " /srv/quorate "] {
        let loaded = with(&[("QUORATE_DATA", written)], &[]).expect("loads");
        assert_eq!(loaded.config.data, Path::new("/srv/quorate"), "{written:?}");
    }
    // A path in another encoding must not lead to a folder with replacement characters.
    let error = with(&[("QUORATE_DATA", "/srv/gr\u{fffd}n")], &[]).expect_err("refused");
    assert!(error.contains("`data` has to be a folder"), "{error}");
}

#[test]
fn variables_of_others_are_ignored_and_misspelt_settings_are_refused() {
    let others = ["QUORATE_VERSION", "QUORATE_IMAGE", "QUORATE_REPLICAS", "QUORATE_HOME", "QUORATE_GIT_SHA"];
    let loaded = with(&others.map(|name| (name, "1")), &[]).expect("loads");
    assert_eq!(loaded.ignored, others);
    for misspelt in ["QUORATE_DTA", "QUORATE_LISTN", "QUORATE_LIMITS_MOST_NODES", "QUORATE_TOKEN_FIEL"] {
        let error = with(&[(misspelt, "1")], &[]).expect_err(misspelt);
        assert!(error.contains("unknown variable"), "{error}");
    }
}

#[test]
fn relative_paths_in_a_file_start_at_its_folder() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let text = "data = \"data\"\n[gateway]\ntokens = \"../tokens.json\"\n[etcd]\nca = \"/etc/ca.pem\"\n";
    let sources = sources(&folder.path().join("quorate.toml"), text);
    let config = sources.load().expect("loads").config;
    assert_eq!(config.data, folder.path().join("data"));
    assert_eq!(config.gateway.tokens, Some(folder.path().join("../tokens.json")));
    assert_eq!(config.engines.settings.files["etcd.ca"], Some("/etc/ca.pem".into()));
    // Flags and the environment start at the working directory.
    let flags = vec![("--data".into(), "data".into(), "data".into())];
    let config = Sources { flags, ..sources.clone() }.load().expect("loads").config;
    assert_eq!(config.data, Path::new("data"));
    // The tests run in the folder of this crate, which has a folder `src`.
    std::fs::write(folder.path().join("quorate.toml"), "data = \"src\"\n").expect("written");
    assert_eq!(sources.load().expect("loads").config.data, Path::new("src"), "the data that is there");
    std::fs::create_dir(folder.path().join("src")).expect("made");
    assert_eq!(sources.load().expect("loads").config.data, folder.path().join("src"));
}

#[test]
fn a_file_can_be_saved_by_any_editor() {
    let text = "# größe\nlisten = \"[::1]:1\"\n";
    let load = |bytes: &[u8]| {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let file = folder.path().join("quorate.toml");
        std::fs::write(&file, bytes).expect("written");
        let loaded = Sources { file: Some(file), ..Sources::default() }.load();
        loaded.map(|loaded| loaded.config.listen.port()).map_err(|errors| errors.to_string())
    };
    let wide: Vec<u8> =
        "\u{feff}".encode_utf16().chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect();
    for bytes in [text.as_bytes(), format!("\u{feff}{text}").replace('\n', "\r\n").as_bytes(), &wide] {
        assert_eq!(load(bytes), Ok(1));
    }
    let error = load(b"listen = \"[::1]:1\"\n# gr\xf6\xdfe\n").expect_err("it is in Latin-1");
    assert!(error.ends_with("can't be read: line 2 is not in UTF-8"), "{error}");
}

#[test]
fn replication_in_the_environment_reads_like_in_the_file() {
    for (text, expected) in [
        ("none", Replication::None),
        ("{ f = 2 }", Replication::Byzantine { f: 2 }),
        ("f=3", Replication::Byzantine { f: 3 }),
    ] {
        let loaded = with(&[("QUORATE_FUNCTIONS_DIV_REPLICATION", text)], &[]).expect("loads");
        assert_eq!(loaded.config.functions.of(BuiltIn::Div).replication, expected, "{text}");
    }
}

/// The configuration of a version of the deployed function `unit_price`, and the limits for its next version.
fn unit_price(loaded: &LoadedConfig) -> (&FunctionConfig, FunctionLimits) {
    let version = Function::of_version("unit_price", 3).expect("a name");
    (loaded.config.functions.of(version), loaded.config.call_limits("unit_price"))
}

#[test]
fn a_deployed_function_can_have_its_own_section() {
    let loaded = load(
        "[functions.unit_price]\nslots = 5\nfuel = 7\n\
         [functions.default]\nslots = 6\nsets_max = 9\nsets_min = 1\nreplication = \"none\"\n\
         [limits]\nfuel = 8\noutput_bytes = 10\n",
    );
    let loaded = loaded.expect("loads");
    let (function, limits) = unit_price(&loaded);
    assert_eq!((function.slots, function.sets_min), (5, 1));
    let kinds = [Function::of_version("unit_price", 3), Function::of_state("unit_price", 3)];
    assert_eq!(kinds.map(|kind| loaded.config.functions.sets(kind.expect("a name"))), [(0, 9), (1, 1)]);
    assert_eq!(loaded.config.functions.minimums().count(), 0, "the minimum is not its own");
    assert_eq!(function.replication, Replication::None);
    assert_eq!(limits, FunctionLimits { fuel: 7, output: 10, ..FunctionLimits::default() });
    // Other deployed functions have the values for all of them.
    let other = Function::of_version("price", 1).expect("a name");
    assert_eq!((loaded.config.functions.of(other).slots, loaded.config.call_limits("price").fuel), (6, 8));
    let shown = loaded.in_force();
    let places = ["fuel", "output_bytes", "slots", "sets_max"].map(|key| {
        let key = format!("functions.unit_price.{key}");
        shown.iter().find(|value| value.key == key).expect("it is displayed").place.to_string()
    });
    let lines = places.map(|place| place.rsplit(':').next().and_then(|line| line.parse().ok()));
    assert_eq!(lines, [3, 11, 2, 6].map(Some));
    let shown: String = shown.iter().map(|value| format!("{} = {}\n", value.key, value.value)).collect();
    assert_eq!(unit_price(&load(&shown).expect("loads")), unit_price(&loaded));
}

#[test]
fn a_file_may_have_numbers_in_quotes_and_spaces_of_web_pages() {
    let loaded = load("data = \"/srv/a\u{a0}b\"\n[limits]\nnodes = \"7\"\n").expect("loads");
    assert_eq!((loaded.config.limits.nodes, loaded.config.data), (7, "/srv/a\u{a0}b".into()));
    assert_eq!(load("[limits]\nnodes\u{a0}=\u{a0}7\n").expect("loads").config.limits.nodes, 7);
}

#[test]
fn a_function_has_one_section_in_all_spellings_of_its_name() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let mut sources =
        sources(&folder.path().join("quorate.toml"), "[functions.\"gro\u{308}ße\"]\nslots = 5\n");
    sources.environment = vec![("QUORATE_FUNCTIONS_größe_PODS_MAX".into(), "7".into())];
    sources.flags = vec![("--set".into(), "functions.gro\u{308}ße.fuel".into(), "9".into())];
    let loaded = sources.load().expect("loads");
    let function = loaded.config.functions.of(Function::of_version("größe", 1).expect("a name"));
    assert_eq!((function.slots, function.sets_max), (5, 7));
    assert_eq!(["größe", "gro\u{308}ße"].map(|name| loaded.config.call_limits(name).fuel), [9; 2]);
    assert_eq!(loaded.config.functions.deployed().collect::<Vec<_>>(), ["größe"]);
}

#[test]
fn a_later_source_overrides_the_section_of_a_deployed_function() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let text = "[functions.unit_price]\nfuel = 1\nmemory_bytes = 1\nslots = 1\n";
    let mut sources = sources(&folder.path().join("quorate.toml"), text);
    sources.environment = vec![("QUORATE_FUNCTIONS_UNIT_PRICE_MEMORY_BYTES".into(), "2".into())];
    sources.flags = vec![("--set".into(), "limits.fuel".into(), "3".into())];
    let loaded = sources.load().expect("loads");
    let (function, limits) = unit_price(&loaded);
    assert_eq!((limits.fuel, limits.memory, function.slots), (3, 2, 1));
}

#[test]
fn wrong_settings_of_a_deployed_function_are_refused() {
    refused(
        "[functions.price]\nfuel = 0",
        "quorate.toml:2: `functions.price.fuel` = 0 is out of range (1 to 4000000000)\n  2 | fuel = 0\n    |        ^",
    );
    for (line, expected) in [
        ("memory_bytes = \"1Mi\"", "`functions.price.memory_bytes` has to be a whole number, not `1Mi`"),
        ("input_bytes = 4194305", "`functions.price.input_bytes` = 4194305 is out of range (1 to 4194304)"),
        ("fule = 1", "unknown key `functions.price.fule`; did you mean `functions.price.fuel`?"),
        ("fallback = 1", "`functions.price.fallback` = 1 is out of range (0 to 0)"),
        ("threshold = 1", "`functions.price.threshold` needs `policy = \"threshold>4\"`"),
    ] {
        let error = load(&format!("[functions.price]\n{line}")).expect_err("refused");
        assert!(error.contains(expected), "{error}");
    }
    // Calls of built-in functions have no such limits.
    let error = load("[functions.add]\nfuel = 1").expect_err("refused");
    assert!(error.contains("unknown key `functions.add.fuel`"), "{error}");
    let error = with(&[("QUORATE_FUNCTIONS_PRICE_FUEL", "much")], &[]).expect_err("refused");
    assert!(error.contains("`functions.price.fuel` has to be a whole number"), "{error}");
}

#[test]
fn a_configuration_survives_json() {
    let text = "listen = \"[::1]:0\"\n[functions.add]\nreplication = \"none\"\n[functions.price]\nfuel = 1\n";
    let config = load(text).expect("loads").config;
    let json = serde_json::to_string(&config).expect("serialises");
    assert_eq!(serde_json::from_str::<Config>(&json).expect("reads"), config);
}

#[test]
fn times_are_shown_in_their_largest_unit() {
    for text in ["0ms", "1ms", "1500ms", "2s", "90s", "5m", "36h", "7d"] {
        let time = parse_time(text).expect(text);
        assert_eq!(keys::show_time(time), text);
    }
    for text in ["", "5", "s", "-1s", "1.5s", "1 s", "1w", "99999999999999999999d", "999999999999999999d"] {
        assert_eq!(parse_time(text), None, "{text}");
    }
}

fn is_built(name: &str) -> bool {
    quorate_engines::registry::ENGINES.iter().any(|engine| engine.name == name && engine.open.is_some())
}

#[test]
fn an_engine_that_the_program_lacks_is_refused_with_its_cargo_feature() {
    for (key, word) in [("queues", "sqs"), ("records", "dynamo"), ("store", "etcd")] {
        let loaded = load(&format!("[engines]\n{key} = \"{word}\"\n"));
        if is_built(word) {
            assert!(loaded.expect("loads").config.engines.uses(word));
        } else {
            let error = loaded.expect_err("refused");
            assert!(error.contains(&format!("with the cargo feature `{word}`")), "{error}");
            assert!(error.starts_with("quorate.toml:2: `"), "{error}");
        }
    }
}

#[test]
fn wrong_words_and_addresses_of_engines_are_refused() {
    refused(
        "[engines]\nqueues = \"sqls\"\n",
        "quorate.toml:2: `engines.queues` has to be \"sqlite\" or \"sqs\", not `sqls`; did you mean `sqs`?\n  \
         2 | queues = \"sqls\"\n    |          ^^^^^^",
    );
    for (text, expected) in [
        ("[aws]\nendpoint = \"localhost:4566\"", "`aws.endpoint` has to be a URL such as"),
        ("[aws]\nregion = \"eu central\"", "`aws.region` has to be up to 255 printable characters"),
        ("[sqs]\nprefix = \"a.b\"", "`sqs.prefix` has to be up to 40 letters"),
        ("[dynamo]\ntable = \"a\"", "`dynamo.table` has to be 3 to 255 letters"),
        ("[etcd]\nendpoints = \"\"", "`etcd.endpoints` has to be URLs such as"),
        ("[etcd]\nendpoints = \"http://a:2379,http://b/x\"", "`etcd.endpoints` has to be URLs such as"),
        ("[etcd]\nendpoints = \"http://a:123790\"", "`etcd.endpoints` has to be URLs such as"),
        ("[etcd]\nhistory = \"0m\"", "`etcd.history` has to be a duration such as"),
        ("[etcd]\nhistory = \"5\"", "`etcd.history` has to be a duration such as"),
        ("[etcd]\ncert = \"c.pem\"", "`etcd.cert` needs `etcd.key`"),
        ("[tls]\ncert = \"c\"\nca = \"a\"", "`tls.cert` needs `tls.key`"),
        ("[tls]\nkey = \"k\"", "`tls.key` needs `tls.cert`"),
        ("[tls]\ncert = \"c\"\nkey = \"k\"", "`tls.cert` needs `tls.ca`"),
        ("[tls]\nca_key = \"k\"", "`tls.ca_key` needs `tls.ca`"),
        (
            "[gateway]\naccess = \"opn\"",
            "`gateway.access` has to be \"auto\", \"open\" or \"tokens\", not `opn`; did you mean `open`?",
        ),
        ("[tls]\ninside = \"of\"", "`tls.inside` has to be \"on\" or \"off\", not `of`; did you mean `off`?"),
        ("[gateway]\ntls_cert = \"c\"", "`gateway.tls_cert` needs `gateway.tls_key`"),
        ("[gateway]\ntls_key = \"k\"", "`gateway.tls_key` needs `gateway.tls_cert`"),
        ("[etcd]\npassword_file = \"p\"", "`etcd.password_file` needs `etcd.user`"),
    ] {
        let error = load(text).expect_err("refused");
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn origins_are_what_browsers_send_or_refused() {
    let origins = |text: &str| with(&[("QUORATE_GATEWAY_ORIGINS", text)], &[]);
    let loaded = origins("HTTPS://Calc.Example:443/, http://localhost:3000, http://[::1]:80").expect("loads");
    let expected = ["https://calc.example", "http://localhost:3000", "http://[::1]"];
    assert_eq!(loaded.config.gateway.origins, expected);
    for wrong in ["https://*.example.com", "*", "calc.example", "https://calc.example/page", "https://"] {
        let error = origins(wrong).expect_err("no page has this origin");
        assert!(error.contains("without `*`") && error.contains(wrong), "{error}");
    }
}

#[test]
fn an_unknown_policy_is_refused_with_the_list_of_policies() {
    let error = load("[functions.add]\npolicy = \"hpa\"").expect_err("refused");
    // The first versions of the policies are only references for comparisons.
    let names = quorate_scaler::policy::Name::WORDS.iter().filter(|name| !name.starts_with("candidate"));
    names.for_each(|name| assert!(error.contains(name), "{name}: {error}"));
}

#[test]
fn a_threshold_without_a_policy_that_uses_it_is_refused() {
    refused(
        "[functions.add]\npolicy = \"kpa\"\nthreshold = 1",
        "quorate.toml:3: `functions.add.threshold` needs `policy = \"threshold>4\"`\n  3 | threshold = 1\n    |             ^",
    );
    load("[functions.add]\nthreshold = 1").expect_err("the default policy has none");
    // The threshold is set for all functions, and one of them uses it.
    load("[functions.default]\nthreshold = 1\n[functions.add]\npolicy = \"threshold>4\"").expect("loads");
}

#[test]
fn pods_in_kubernetes_need_their_image_and_more_time_to_start() {
    let error = load("backend = \"kubernetes\"\n").expect_err("refused");
    assert!(error.contains("`backend` needs `kubernetes.image`"), "{error}");
    assert_eq!(error.contains("with the cargo feature `kubernetes`"), !cfg!(feature = "kubernetes"));
    for (text, expected) in [
        ("backend = \"kubernets\"", "did you mean `kubernetes`?"),
        ("advertise = \"0.0.0.0\"", "`advertise` has to be an address without a port"),
        ("[kubernetes]\nnamespace = \"a.b\"", "`kubernetes.namespace` has to be up to 63 lower-case letters"),
        ("[kubernetes]\nprefix = \"-q\"", "`kubernetes.prefix` has to be up to 30 lower-case letters"),
        ("[kubernetes]\nprefix = \"\"", "`kubernetes.prefix` has to be up to 30 lower-case letters"),
        ("[kubernetes]\ncpu = \"0\"", "`kubernetes.cpu` has to be a quantity such as"),
        ("[kubernetes]\ncpu = \".5\"", "`kubernetes.cpu` has to be a quantity such as"),
        ("[kubernetes]\nmemory = \"64MB\"", "`kubernetes.memory` has to be a quantity such as"),
    ] {
        let error = load(text).expect_err("refused");
        assert!(error.contains(expected), "{error}");
    }
    if cfg!(feature = "kubernetes") {
        let times = |text: &str| {
            let all = format!("backend = \"kubernetes\"\n[kubernetes]\nimage = \"quorate:1\"\n{text}");
            load(&all).map(|loaded| [loaded.config.timeouts.pod_start, loaded.config.timeouts.probe_every])
        };
        assert_eq!(times(""), Ok([120, 1].map(Duration::from_secs)));
        let said = "[timeouts]\npod_start = \"3s\"\nprobe_every = \"2s\"\n";
        assert_eq!(times(said), Ok([3, 2].map(Duration::from_secs)));
    }
}

#[test]
fn a_socket_on_all_interfaces_is_reached_at_the_advertised_address() {
    let local = Config::default();
    assert_eq!(local.any_port(), "127.0.0.1:0".parse().unwrap());
    let config = Config { advertise: "10.0.0.7".parse().unwrap(), ..Config::default() };
    assert_eq!(config.any_port(), "0.0.0.0:0".parse().unwrap());
    assert_eq!(config.reached_at("0.0.0.0:7400".parse().unwrap()), "10.0.0.7:7400".parse().unwrap());
    assert_eq!(config.reached_at("127.0.0.1:80".parse().unwrap()), "127.0.0.1:80".parse().unwrap());
}

#[test]
fn the_default_lease_is_longer_with_sqs() {
    let lease = |text: &str| load(text).map(|loaded| loaded.config.timeouts.lease);
    let on_sqs = "[engines]\nqueues = \"sqs\"\n";
    if is_built("sqs") {
        assert_eq!(lease(on_sqs), Ok(Duration::from_secs(10)));
        assert_eq!(lease(&format!("{on_sqs}[timeouts]\nlease = \"3s\"\n")), Ok(Duration::from_secs(3)));
    }
    assert_eq!(lease(""), Ok(Duration::from_secs(2)));
}

#[test]
fn former_names_of_settings_work_in_every_source() {
    let loaded = Sources {
        environment: [("QUORATE_FUNCTIONS_ADD_PODS_MAX", "7"), ("QUORATE_FUNCTIONS_PRICE_PODS_MAX", "6")]
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into(),
        flags: vec![("--set".into(), "functions.sub.pods_max".into(), "5".into())],
        ..Sources::default()
    };
    let config = loaded.load().expect("they are known").config;
    assert_eq!([BuiltIn::Add, BuiltIn::Sub].map(|function| config.functions.of(function).sets_max), [7, 5]);
    assert_eq!(config.functions.by_name["price"].function.sets_max, 6);
}

#[test]
fn the_placement_of_pods_is_the_same_from_the_file_and_from_variables() {
    let file = "[kubernetes]\ntolerations = [\"a=b:NoSchedule\", \"c\"]\nannotations = { \"x.io/y\" = \"1,2\" }\n[kubernetes.node_selector]\npool = \"q\"";
    let variables = [
        ("QUORATE_KUBERNETES_TOLERATIONS", "a=b:NoSchedule, c"),
        ("QUORATE_KUBERNETES_ANNOTATIONS", r#"{ "x.io/y" = "1,2" }"#),
        ("QUORATE_KUBERNETES_NODE_SELECTOR", "pool=q"),
    ];
    let pods = load(file).expect("loads").config.kubernetes;
    assert_eq!(
        (&*pods.annotations["x.io/y"], pods.tolerations.len(), pods.node_selector.len()),
        ("1,2", 2, 1)
    );
    assert_eq!(with(&variables, &[]).expect("loads").config.kubernetes, pods);
    let bracketed = with(&[("QUORATE_KUBERNETES_TOLERATIONS", r#"["a=b:NoSchedule", "c"]"#)], &[]);
    assert_eq!(bracketed.expect("loads").config.kubernetes.tolerations, pods.tolerations);
    assert!(load("[kubernetes]\ntolerations = [\"a:Never\"]").expect_err("refused").contains("a:Never"));
}

#[test]
fn mistakes_in_a_trigger_are_named() {
    for (section, words) in [
        ("function = \"shop.order\"", "queue"),
        ("qeue = \"orders\"", "triggers.orders.queue"),
        ("queue = \"my orders\"", "name, URL or ARN"),
        ("queue = \"orders\"\nreplies = \"arn:aws:sqs:eu-west-1:1:orders\"", "another queue"),
        ("queue = \"orders\"\nfunction = \"shop.order\"\nallow = [\"shop\"]", "either"),
        ("queue = \"orders\"\nallow = [\"shop.*\"]", "shop.*"),
        ("queue = \"orders\"\n[triggers.same]\nqueue = \"https://sqs.example/1/orders\"", "no other trigger"),
        ("queue = \"quorate-inbound\"\n[engines]\nqueues = \"sqs\"", "platform's own"),
    ] {
        let error = load(&format!("[triggers.orders]\n{section}")).expect_err(section);
        assert!(error.contains(words), "{error}");
    }
}
