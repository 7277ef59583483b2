//! Starts brokers for the SQL tests, which are in `tests/python/sql` because their clients are
//! Python's and their oracles are DuckDB and PostgreSQL.

mod column_types;
mod failover;
mod key_lookups;
mod late_records;
mod operators;
mod streams_reader;
mod view_boundaries;
mod view_failures;
mod view_owners;
mod view_repairs;
mod view_retention;

use std::process::Command;

use keld_testkit::{Broker, CLUSTER_ID, NodeOptions, TestNode, free_port, setup};

/// Runs Python test modules or classes against `node`, with additional environment variables.
fn run(node: &TestNode, tests: &[&str], variables: &[(&str, String)]) {
    run_on(&node.bootstrap(), tests, variables);
}

fn run_on(bootstrap: &str, tests: &[&str], variables: &[(&str, String)]) {
    let mut python = Command::new(setup::sql_python().expect("Python"));
    python.args(["-m", "unittest", "-v"]).args(tests);
    python.current_dir(setup::tests_directory().join("python/sql"));
    python.env("KELD", setup::keld_binary().expect("keld"));
    python.env("KELD_SQL", env!("CARGO_BIN_EXE_keld-sql")).env("BOOTSTRAP", bootstrap);
    let output = python.envs(variables.iter().cloned()).output().expect("Python runs");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success() && !text.contains("Ran 0 tests"), "{text}");
    println!("{text}");
}

fn keld() -> TestNode {
    TestNode::keld().expect("a node")
}

fn psql() -> (&'static str, String) {
    ("PSQL", setup::postgres().expect("PostgreSQL").join("psql").display().to_string())
}

fn jdbc() -> (&'static str, String) {
    let class_path =
        [setup::debezium_jars().expect("jars").join("*"), setup::sql_jdbc().expect("classes")];
    let class_path = std::env::join_paths(class_path).expect("a class path");
    ("JDBC_CLASS_PATH", class_path.display().to_string())
}

#[test]
fn queries_read_topics() {
    run(&keld(), &["test_queries", "test_command_line"], &[]);
}

#[test]
fn plain_views_and_json_operators_work() {
    run(&keld(), &["test_statements"], &[]);
}

#[test]
fn a_session_ends_with_its_password() {
    let mut node = TestNode::formatted(Broker::Keld, NodeOptions::default()).expect("a node");
    let secured = format!("127.0.0.1:{}", free_port().expect("a port"));
    let clients = format!("PLAINTEXT://{},USERS://{secured}", node.bootstrap());
    let listeners = format!("{clients},CONTROLLER://{}", node.controller());
    let protocols = "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,USERS:SASL_PLAINTEXT";
    for (name, value) in [
        ("listeners", listeners.as_str()),
        ("advertised.listeners", &clients),
        ("listener.security.protocol.map", protocols),
        ("sasl.enabled.mechanisms", "SCRAM-SHA-512"),
    ] {
        node.set_property(name, value).expect("written");
    }
    node.start().expect("started");
    run(&node, &["test_sessions"], &[("SASL_BOOTSTRAP", secured)]);
}

#[test]
fn bad_input_fails_with_its_cause() {
    run(&keld(), &["test_bad_input"], &[]);
}

#[test]
fn types_come_from_the_schema_registry() {
    let url = format!("http://127.0.0.1:{}", free_port().expect("a port"));
    let options = NodeOptions::default().with("keld.registry.listeners", &url);
    let node = TestNode::started(Broker::Keld, options).expect("a node");
    run(&node, &["test_registry", "test_output_formats"], &[("REGISTRY", url)]);
}

#[test]
fn every_reader_agrees_with_the_stock_deserializers() {
    let registry = format!("http://127.0.0.1:{}", free_port().expect("a port"));
    let http = format!("127.0.0.1:{}", free_port().expect("a port"));
    let options = NodeOptions::default()
        .with("keld.registry.listeners", &registry)
        .with("keld.pipes.enable", "true")
        .with("keld.http.listeners", &http);
    let node = TestNode::started(Broker::Keld, options).expect("a node");
    run(
        &node,
        &["test_readers"],
        &[("REGISTRY", registry), ("REST_PROXY", format!("http://{http}"))],
    );
}

#[test]
fn every_type_reaches_every_reader_and_sink() {
    let directory = tempfile::tempdir().expect("a directory");
    let directory = directory.path().display().to_string();
    let registry = format!("http://127.0.0.1:{}", free_port().expect("a port"));
    let http = format!("127.0.0.1:{}", free_port().expect("a port"));
    let options = NodeOptions::default()
        .with("keld.registry.listeners", &registry)
        .with("keld.pipes.enable", "true")
        .with("keld.pipes.folders", &directory)
        .with("keld.http.listeners", &http);
    let node = TestNode::started(Broker::Keld, options).expect("a node");

    let streams = streams_reader::start(&node, &registry);
    let class_path = [
        setup::java_schemas_driver().expect("classes"),
        setup::avro_jars().expect("jars").join("*"),
    ];
    let class_path = std::env::join_paths(class_path).expect("a class path");
    let variables = [
        ("REGISTRY", registry),
        ("REST_PROXY", format!("http://{http}")),
        ("PIPES_DIRECTORY", directory),
        ("SCHEMAS_CLASS_PATH", class_path.display().to_string()),
        ("POSTGRES_PORT", free_port().expect("a port").to_string()),
        psql(),
    ];
    run(&node, &["test_every_type"], &variables);
    streams.stop().expect("the application stops");
}

#[test]
fn random_queries_and_tpch_give_duckdbs_results() {
    run(&keld(), &["test_duckdb"], &[]);
}

#[test]
fn ordinary_and_random_queries_give_postgresqls_results() {
    run(&keld(), &["test_dialect"], &[psql()]);
}

#[test]
fn postgresql_clients_list_tables_and_run_queries() {
    let pgx = setup::go_drivers().expect("Go programs").join("postgres");
    let variables = [jdbc(), ("PGX", pgx.display().to_string()), psql()];
    run(&keld(), &["test_postgres"], &variables);
}

#[test]
fn sqlalchemy_and_pandas_reflect_a_table() {
    let python = setup::sqlalchemy_python().expect("Python").display().to_string();
    run(&keld(), &["test_sqlalchemy"], &[("SQLALCHEMY_PYTHON", python)]);
}

#[test]
fn days_and_amounts_equal_postgresqls() {
    run(&keld(), &["test_expressions"], &[psql()]);
}

#[test]
fn a_rollback_is_true_and_metabases_statements_run() {
    run(&keld(), &["test_transactions", "test_reporting_tools.Metabase"], &[jdbc()]);
}

#[test]
fn superset_dbt_and_metabase_report_on_views() {
    let python = |tool| setup::reporting_python(tool).expect("Python").display().to_string();
    let variables =
        [("DBT_PYTHON", python("dbt")), ("SUPERSET_PYTHON", python("superset")), jdbc()];
    run(&keld(), &["test_reporting_tools"], &variables);
}

#[test]
fn polars_adbc_and_duckdb_read_a_table() {
    let python = setup::dataframes_python().expect("Python").display().to_string();
    run(&keld(), &["test_dataframes"], &[("DATAFRAMES_PYTHON", python)]);
}

#[test]
fn postgresql_clients_act_as_cluster_users() {
    let mut node = TestNode::prepared(Broker::Keld, NodeOptions::default()).expect("a node");
    let secured = format!("127.0.0.1:{}", free_port().expect("a port"));
    let clients = format!("PLAINTEXT://{},USERS://{secured}", node.bootstrap());
    // The test listens on the advertised port of `OLD`, and hides the clients' addresses there.
    let old_port = free_port().expect("a port");
    let old_advertised_port = free_port().expect("a port");
    let controller = node.controller();
    let listeners = format!("{clients},OLD://127.0.0.1:{old_port},CONTROLLER://{controller}");
    let advertised = format!("{clients},OLD://127.0.0.1:{old_advertised_port}");
    let http = format!("127.0.0.1:{}", free_port().expect("a port"));
    let audit_log = node.directory().join("audit.log").display().to_string();
    let users = "org.apache.kafka.common.security.plain.PlainLoginModule required \
        user_service=\"service-secret\" user_anna=\"anna-secret\" \
        user_bob=\"bob-secret\" user_proxy=\"proxy-secret\";";
    for (name, value) in [
        ("listeners", listeners.as_str()),
        ("advertised.listeners", &advertised),
        (
            "listener.security.protocol.map",
            "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,USERS:SASL_PLAINTEXT,OLD:SASL_PLAINTEXT",
        ),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("listener.name.users.plain.sasl.jaas.config", users),
        ("listener.name.old.plain.sasl.jaas.config", users),
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:ANONYMOUS;User:service"),
        ("keld.acl.trusted.proxies", "User:proxy"),
        ("keld.http.listeners", &http),
        ("keld.http.access.control", "registry,connect,sources"),
        ("keld.audit.file", &audit_log),
    ] {
        node.set_property(name, value).expect("written");
    }
    let (status, output) = node.format(&["-t", CLUSTER_ID]).expect("formatted");
    assert!(status.success(), "{output}");
    node.start().expect("started");
    run(
        &node,
        &["test_access"],
        &[
            ("SASL_BOOTSTRAP", secured),
            ("AUDIT_LOG", audit_log),
            ("METRICS_ADDRESS", http),
            ("OLD_PORTS", format!("{old_advertised_port} {old_port}")),
        ],
    );
}

#[test]
fn views_write_their_topics() {
    run(&keld(), &["test_views"], &[]);
}

#[test]
fn views_continue_after_later_events() {
    run(&keld(), &["test_view_lifecycle", "test_shutdown"], &[]);
}

#[test]
fn released_views_keep_their_types_and_are_corrected() {
    run(&keld(), &["test_released_views"], &[]);
}

#[test]
fn the_default_state_directory_is_in_the_home_directory() {
    run(&keld(), &["test_state_directory"], &[]);
}

#[test]
fn views_are_refreshed_on_a_schedule() {
    run(&keld(), &["test_scheduled_views"], &[]);
}

#[test]
fn streams_wait_for_the_views_that_they_read() {
    run(&keld(), &["test_view_chains"], &[]);
}

#[test]
fn views_are_replaced_without_a_gap() {
    run(&keld(), &["test_replace"], &[]);
}

#[test]
fn idle_views_close_their_connections_and_continue() {
    run(&keld(), &["test_idle_views.IdleViews"], &[]);
}

#[test]
fn idle_views_are_suspended_and_resume() {
    run(&keld(), &["test_idle_views.SuspendedViews"], &[]);
}

#[test]
fn top_rows_aggregates_and_joins_equal_their_queries() {
    run(&keld(), &["test_view_operators"], &[]);
}

#[test]
fn a_large_lookup_table_moves_to_disk() {
    run(&keld(), &["test_lookup_tables"], &[]);
}

#[test]
fn streams_in_event_time_equal_their_queries() {
    run(&keld(), &["test_event_time"], &[]);
}

#[test]
fn nexmark_views_equal_postgresql_after_kills() {
    run(&keld(), &["test_nexmark"], &[psql()]);
}

#[test]
fn generated_views_equal_their_queries_after_later_events() {
    run(&keld(), &["test_generated_views"], &[]);
}

#[test]
fn columns_have_their_source_types() {
    run(&keld(), &["test_source_types"], &[]);
}

#[test]
fn views_equal_their_queries_after_kills() {
    run(&keld(), &["test_views_under_faults"], &[]);
}

#[test]
fn queries_and_views_work_on_apache_kafka() {
    let kafka = TestNode::kafka().expect("Kafka");
    run(&kafka, &["test_queries", "test_views.Windows"], &[]);
}
