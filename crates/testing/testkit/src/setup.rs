//! Installs the suites' external dependencies into `target/test-deps`, using each project's package
//! manager and the lock files in `tests/`.
//!
//! Each dependency is installed once: a stamp file holds the hash of its inputs. A test installs
//! what it needs on first use, and `cargo xtask test` installs a whole tier's while it compiles. A
//! file lock serializes installers. A failed installation is an error with the installer's output.

use anyhow::{Context, Result, bail};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

/// Options for a JVM that runs for seconds. The second JIT tier and bytecode verification cost more
/// than they save, and so does mapping the class data archive at a random address. JVM warnings
/// would mix with the program's output, including those about libraries that use JNI or `Unsafe`.
pub const SHORT_LIVED: [&str; 8] = [
    "-XX:+UseSerialGC",
    "-XX:TieredStopAtLevel=1",
    "-XX:+UnlockDiagnosticVMOptions",
    "-XX:-BytecodeVerificationRemote",
    "-XX:ArchiveRelocationMode=0",
    "-Xlog:disable",
    "--enable-native-access=ALL-UNNAMED",
    "--sun-misc-unsafe-memory-access=allow",
];

/// The interpreter of the tests' Python environments, as in `.python-version`. `lz4`, `pyiceberg`
/// and `connectorx` have no wheels for Python 3.15.
pub const PYTHON: &str = "python3.14";

/// `cargo xtask test` sets this variable for the default tier, in which asking for a system
/// package, or for a client that needs Go, Node.js or Make, is an error.
pub const DEFAULT_TIER_VARIABLE: &str = "KELD_TEST_DEFAULT_TIER";

/// Chromium without its own user interface, which the full browser runs even in headless mode.
const BROWSER: &str = "chromium-headless-shell";

/// The Debian packages that the extended tier installs, each after the program that it provides.
const DEBIAN_PACKAGES: [(&str, &str); 8] = [
    (BROWSER, BROWSER),
    ("journalctl", "systemd"),
    ("kcat", "kcat"),
    ("pg_ctlcluster", "postgresql"),
    ("rpmbuild", "rpm"),
    ("rsyslogd", "rsyslog"),
    ("shellcheck", "shellcheck"),
    ("valgrind", "valgrind"),
];

/// Installs all third-party programs and libraries that the tests need, reporting progress on
/// standard error.
pub fn all() -> Result<()> {
    default_tier()?;
    extended_tier()
}

/// Installs what the default test tier needs. It uses only Maven and pip.
pub fn default_tier() -> Result<()> {
    python()?;
    kafka_classes()?;
    java_driver()?;
    java_share_driver()?;
    Ok(())
}

/// Installs what the extended test tier needs, including system packages.
pub fn extended_tier() -> Result<()> {
    let missing = missing_debian_packages();
    if !missing.is_empty() {
        install_debian(&missing)?;
    }
    kerberos()?;
    promtool()?;
    seaweedfs()?;
    helm()?;
    mysql()?;
    mariadb()?;
    pgbouncer()?;
    conda("postgresql-17")?;

    default_tier()?;
    java_keystores()?;
    older_java_driver()?;
    avro_oracle()?;
    java_schemas_driver()?;
    programs()?;
    topologies()?;
    sql_python()?;
    node_modules()?;
    go_drivers()?;
    rust_driver()?;
    iceberg_catalog_jars()?;
    fixture_class_path()?;
    java_events()?;
    sql_jdbc()?;
    sqlalchemy_python()?;
    dataframes_python()?;
    events_python()?;
    duckdb_python()?;
    chart_python()?;
    python_linters()?;
    oidc_provider()?;
    javascript_linters()?;
    Ok(())
}

/// Says what [`extended_tier`] will install, and where.
pub fn system_packages_notice() -> String {
    let system = match missing_debian_packages().join(" ") {
        packages if packages.is_empty() => "nothing".to_owned(),
        packages => format!("{packages} (with apt-get, which needs root)"),
    };
    format!(
        "The extended tests install on this system: {system}\n\
         They install in {}: Kerberos, MariaDB, PgBouncer and promtool from Debian, SeaweedFS, \
         MySQL and Helm from conda-forge, and the Maven, PyPI, npm and Go packages that tests/ pins",
        dependencies().display()
    )
}

/// The `tests/` directory, which holds the sources of the test programs that wrap third-party
/// clients.
pub fn tests_directory() -> PathBuf {
    workspace().join("tests")
}

/// The `keld` binary: `KELD_BINARY` if set, or else the one that was built with the running test.
pub fn keld_binary() -> Result<PathBuf> {
    if let Some(path) = std::env::var_os("KELD_BINARY") {
        return Ok(path.into());
    }
    built("keld")
}

/// The program at `path` in the output directory of the running test's Cargo profile.
pub fn built(path: &str) -> Result<PathBuf> {
    let test = std::env::current_exe()?;
    // Cargo puts a test below that directory, in `build/PACKAGE/HASH/out`.
    let mut candidates = test.ancestors().skip(1).take(5).map(|folder| folder.join(path));
    let found = candidates.find(|candidate| candidate.is_file());
    found.with_context(|| format!("no {path} above {}: run `cargo build`", test.display()))
}

/// Jars of Apache Kafka 4.4.0: clients, tools, server.
pub fn kafka_jars() -> Result<PathBuf> {
    maven("kafka-4.4.0", "pom.xml")
}

/// Returns the path of a JVM class data sharing archive for Kafka's nodes and clients, which halves
/// a node's startup CPU time. A JVM that cannot use the archive ignores it.
pub fn kafka_classes() -> Result<PathBuf> {
    const FILE: &str = "classes.jsa";
    let (jars, folder) = (kafka_jars()?, tests_directory().join("java"));
    let (source, pom) = (folder.join("Rehearsal.java"), folder.join("pom.xml"));
    let kept = installed("kafka-classes", &[&source, &pom], |target| {
        let mut command = Command::new("java");
        command.args(SHORT_LIVED).arg(format!("-XX:ArchiveClassesAtExit={FILE}"));
        run(command.current_dir(target).arg("-cp").arg(jars.join("*")).arg(&source).arg(target))
    })?;
    Ok(kept.join(FILE))
}

/// Jars of the Apache Kafka 4.3.1 server.
pub fn older_server_jars() -> Result<PathBuf> {
    maven("kafka-4.3.1", "pom-4.3.xml")
}

/// Jars of Aiven's tiered storage plugin. The subdirectory `classes` holds a class of Kafka 4.3.1
/// that the plugin needs and Kafka 4.4.0 has moved.
pub fn aiven_plugin() -> Result<PathBuf> {
    const CLASS: &str = "org/apache/kafka/common/utils/ByteBufferInputStream.class";
    let clients = older_server_jars()?.join("kafka-clients-4.3.1.jar");
    let pom = tests_directory().join("java/pom-tiered-storage.xml");
    installed("aiven-plugin", &[&pom], |target| {
        copy_jars(&pom, target)?;
        let classes = target.join("classes");
        fs::create_dir(&classes)?;
        run(Command::new("jar").current_dir(classes).arg("xf").arg(&clients).arg(CLASS))
    })
}

/// Jars of the older Java client.
pub fn older_kafka_jars() -> Result<PathBuf> {
    maven("kafka-3.9", "pom-3.9.xml")
}

/// The class path against which the JUnit and Spring fixtures are compiled and tested.
pub fn fixture_class_path() -> Result<String> {
    let jars = maven("fixtures", "pom-fixtures.xml")?;
    Ok(format!("{}:{}", kafka_jars()?.join("*").display(), jars.join("*").display()))
}

/// Jars of Apache Avro, and of serializers that use it.
pub fn avro_jars() -> Result<PathBuf> {
    maven("avro", "pom-avro.xml")
}

/// The path of the compiled Java test program that uses Apache Avro as the reference implementation
/// for schemas.
pub fn avro_oracle() -> Result<PathBuf> {
    javac("avro-oracle", &avro_jars()?, &["AvroOracle.java"])
}

/// The flags with which Go code is compiled. `go vet` needs the same ones to reuse the libraries.
pub const GO_COMPILER_FLAGS: &str = "-gcflags=all=-dwarf=false -l";

/// Returns the path of the compiled test program that wraps the Java Schema Registry serializers.
pub fn java_schemas_driver() -> Result<PathBuf> {
    javac("schemas-driver", &avro_jars()?, &["SchemasDriver.java"])
}

/// Jars of Kafka Streams and of its tests.
pub fn program_jars() -> Result<PathBuf> {
    maven("kafka-programs", "pom-programs.xml")
}

/// Jars of Kafka Connect with Kafka's connectors.
pub fn connector_jars() -> Result<PathBuf> {
    maven("kafka-connectors", "pom-connectors.xml")
}

/// Jars of Apache Flink with its connector for Kafka.
pub fn flink_jars() -> Result<PathBuf> {
    maven("flink", "pom-flink.xml")
}

/// The compiled program that runs SQL in Apache Flink.
pub fn flink_sql() -> Result<PathBuf> {
    javac("flink-sql", &flink_jars()?, &["FlinkSql.java"])
}

/// Jars of Apache Iceberg's REST catalog server.
pub fn iceberg_catalog_jars() -> Result<PathBuf> {
    maven("iceberg", "pom-iceberg.xml")
}

/// Jars of Apache Spark with its Iceberg runtime. Only `cargo xtask scenarios` installs them.
pub fn spark_jars() -> Result<PathBuf> {
    maven("spark", "pom-spark.xml")
}

/// Jars of Debezium for PostgreSQL, to be used together with the Kafka Connect jars.
pub fn debezium_jars() -> Result<PathBuf> {
    maven("debezium", "pom-debezium.xml")
}

/// Jars of Debezium for MySQL, to be used together with the Kafka Connect jars.
pub fn debezium_mysql_jars() -> Result<PathBuf> {
    maven("debezium-mysql", "pom-debezium-mysql.xml")
}

/// The class path of the Java programs for the connector (pipe) tests: an OpenSearch node and an
/// application that writes logs.
pub fn java_events() -> Result<String> {
    let jars = maven("events", "pom-events.xml")?;
    let programs = javac("java-events", &jars, &["Search.java", "Shop.java"])?;
    Ok(format!("{}:{}", programs.display(), jars.join("*").display()))
}

/// The compiled Kafka Streams applications.
pub fn programs() -> Result<PathBuf> {
    javac_with(
        "programs",
        &streams_class_path()?,
        &["WordCount.java", "Smoke.java", "SmokeTestUtil.java"],
    )
}

/// The path of the compiled Java test program that uses Kafka Streams as the reference
/// implementation for stream topologies.
pub fn topologies() -> Result<PathBuf> {
    javac_with("topologies", &streams_class_path()?, &["Topologies.java"])
}

fn streams_class_path() -> Result<String> {
    let (kafka, streams) = (kafka_jars()?, program_jars()?);
    Ok(format!("{}:{}", kafka.join("*").display(), streams.join("*").display()))
}

fn maven(name: &str, pom: &str) -> Result<PathBuf> {
    let pom = tests_directory().join("java").join(pom);
    installed(name, &[&pom], |target| copy_jars(&pom, target))
}

fn copy_jars(pom: &Path, target: &Path) -> Result<()> {
    let mut command = Command::new("mvn");
    command
        .env("JDK_JAVA_OPTIONS", SHORT_LIVED.join(" "))
        .args(["-q", "-B", "-f"])
        .arg(pom)
        .args(["dependency:copy-dependencies", "-DincludeScope=runtime"]);
    run(command.arg(format!("-DoutputDirectory={}", target.display())))
}

/// Returns the path of the Java test programs that wrap Kafka's clients and tools, compiled against
/// Kafka 4.4.0.
pub fn java_driver() -> Result<PathBuf> {
    javac(
        "java-driver",
        &kafka_jars()?,
        &[
            "Driver.java",
            "Load.java",
            "Follower.java",
            "Attendant.java",
            "Transactions.java",
            "Tools.java",
        ],
    )
}

/// Returns the path of the compiled exactly-once application.
pub fn java_exactly_once() -> Result<PathBuf> {
    javac("java-exactly-once", &kafka_jars()?, &["ExactlyOnce.java"])
}

/// Returns the path of the compiled test program that runs `keytool` and connects with keystores.
pub fn java_keystores() -> Result<PathBuf> {
    javac("java-keystores", &kafka_jars()?, &["Keystores.java"])
}

/// Returns the path of the compiled test program that wraps Kafka's share consumer.
pub fn java_share_driver() -> Result<PathBuf> {
    javac("share-driver", &kafka_jars()?, &["ShareDriver.java"])
}

/// Returns the path of the Java test program that wraps Kafka's clients, compiled against the older
/// client release.
pub fn older_java_driver() -> Result<PathBuf> {
    let sources =
        ["Driver.java", "Load.java", "Follower.java", "Attendant.java", "Transactions.java"];
    javac("java-driver-3.9", &older_kafka_jars()?, &sources)
}

fn javac(name: &str, jars: &Path, sources: &[&str]) -> Result<PathBuf> {
    javac_with(name, &jars.join("*").display().to_string(), sources)
}

fn javac_with(name: &str, class_path: &str, sources: &[&str]) -> Result<PathBuf> {
    let folder = tests_directory().join("java");
    let sources: Vec<PathBuf> = sources.iter().map(|source| folder.join(source)).collect();
    let sources: Vec<&Path> = sources.iter().map(PathBuf::as_path).collect();
    installed(name, &sources, |target| {
        let mut command = Command::new("javac");
        command.args(SHORT_LIVED.map(|option| format!("-J{option}")));
        command.args(["-nowarn", "-cp", class_path, "-d"]).arg(target).args(&sources);
        run(&mut command)
    })
}

/// A Python interpreter with the Kafka clients installed.
pub fn python() -> Result<PathBuf> {
    python_with("python", "requirements.txt")
}

/// A Python interpreter with the packages in `requirements-events.txt`, which the event ingestion
/// examples use.
pub fn events_python() -> Result<PathBuf> {
    python_with("events-python", "requirements-events.txt")
}

/// A Python interpreter with DuckDB and its Iceberg extension.
pub fn duckdb_python() -> Result<PathBuf> {
    python_with("duckdb-python", "requirements-duckdb.txt")
}

/// A Python interpreter with the Kafka clients, psycopg and DuckDB, for the SQL tests.
pub fn sql_python() -> Result<PathBuf> {
    python_with("sql-python", "requirements-sql.txt")
}

/// A Python interpreter with SQLAlchemy and pandas.
pub fn sqlalchemy_python() -> Result<PathBuf> {
    python_with("sqlalchemy-python", "requirements-sqlalchemy.txt")
}

/// A Python interpreter with `dbt` or `superset`, which only a scenario needs.
pub fn reporting_python(tool: &str) -> Result<PathBuf> {
    // Superset requires releases of NumPy and pandas that have no wheels for `PYTHON`.
    let interpreter = if tool == "superset" { "python3.11" } else { PYTHON };
    virtual_environment(interpreter, &format!("{tool}-python"), &format!("requirements-{tool}.txt"))
}

/// A Python interpreter with Polars, ADBC and DuckDB's PostgreSQL extension installed.
pub fn dataframes_python() -> Result<PathBuf> {
    python_with("dataframes-python", "requirements-dataframes.txt")
}

/// The classes of the SQL tests' JDBC program. Debezium's jars include PostgreSQL's driver.
pub fn sql_jdbc() -> Result<PathBuf> {
    javac("sql-jdbc", &debezium_jars()?, &["SqlJdbc.java"])
}

/// A Python interpreter with the Kubernetes object schemas installed.
pub fn chart_python() -> Result<PathBuf> {
    python_with("chart-python", "requirements-chart.txt")
}

fn python_with(name: &str, requirements: &str) -> Result<PathBuf> {
    virtual_environment(PYTHON, name, requirements)
}

fn virtual_environment(interpreter: &str, name: &str, requirements: &str) -> Result<PathBuf> {
    let requirements = tests_directory().join("python").join(requirements);
    // Some files include this one.
    let clients = requirements.with_file_name("requirements.txt");
    let folder = installed(name, &[&requirements, &clients], |target| {
        // In the workspace, `.python-version` could hide other interpreters.
        run(Command::new(interpreter).current_dir("/").args(["-m", "venv"]).arg(target))?;
        let mut command = Command::new(target.join("bin/pip"));
        command.args(["install", "-q", "--no-deps", "--require-hashes", "--only-binary", ":all:"]);
        // Tests import only a small part, which Python compiles on demand.
        run(command.args(["--no-compile", "-r"]).arg(&requirements))
    })?;
    Ok(folder.join("bin/python"))
}

/// Returns the `node_modules` directory of the JavaScript test clients. The test programs that wrap
/// those clients are in its parent directory.
pub fn node_modules() -> Result<PathBuf> {
    let source = tests_directory().join("js");
    let drivers = [
        "common.js",
        "kafkajs_driver.js",
        "platformatic_driver.js",
        "schemas_driver.js",
        "browser_driver.js",
        "browser_overlaps.js",
    ];
    let folder = npm("js")?;
    let _lock = lock_dependencies()?;
    for driver in drivers {
        let (from, to) = (source.join(driver), folder.join(driver));
        if fs::read(&from)? != fs::read(&to).unwrap_or_default() {
            fs::copy(from, to)?;
        }
    }
    Ok(folder.join("node_modules"))
}

/// The script that runs `oidc-provider`, beside its packages.
pub fn oidc_provider() -> Result<PathBuf> {
    let script = npm("oidc")?.join("provider.mjs");
    let _lock = lock_dependencies()?;
    let source = fs::read(tests_directory().join("oidc/provider.mjs"))?;
    if source != fs::read(&script).unwrap_or_default() {
        fs::write(&script, source)?;
    }
    Ok(script)
}

/// Installs the locked packages of the directory `name` in `tests/`.
fn npm(name: &str) -> Result<PathBuf> {
    require_extended_tier("Node.js")?;
    let source = tests_directory().join(name);
    let (package, lock) = (source.join("package.json"), source.join("package-lock.json"));
    installed(name, &[&package, &lock], |target| {
        for file in [&package, &lock] {
            fs::copy(file, target.join(file.file_name().unwrap_or_default()))?;
        }
        let mut command = Command::new("npm");
        command.current_dir(target).args(["ci", "--ignore-scripts", "--no-audit", "--no-fund"]);
        run(command.args(["--loglevel", "error"]))
    })
}

/// The directory with the programs `biome` and `tsc`.
pub fn javascript_linters() -> Result<PathBuf> {
    Ok(npm("lint")?.join("node_modules/.bin"))
}

/// A Python interpreter with Ruff and mypy.
pub fn python_linters() -> Result<PathBuf> {
    python_with("lint-python", "requirements-lint.txt")
}

/// Debian's ShellCheck.
pub fn shellcheck() -> Result<PathBuf> {
    debian("shellcheck")
}

/// Returns the directory of the compiled Go test programs `franz`, `sarama`, `schemas` and
/// `postgres`, which wrap Go client libraries.
pub fn go_drivers() -> Result<PathBuf> {
    require_extended_tier("Go")?;
    let source = tests_directory().join("go");
    let mut inputs = vec![source.join("go.mod"), source.join("go.sum")];
    for folder in ["wire", "franz", "sarama", "schemas", "postgres"] {
        inputs.push(source.join(folder).join(if folder == "wire" { "wire.go" } else { "main.go" }));
    }
    inputs.extend(
        ["franz/load.go", "franz/transactions.go", "schemas/confluent.go"]
            .map(|file| source.join(file)),
    );
    let inputs: Vec<&Path> = inputs.iter().map(PathBuf::as_path).collect();
    installed("go", &inputs, |target| {
        let mut command = Command::new("go");
        command.current_dir(&source).env("GOFLAGS", "-mod=readonly -buildvcs=false");
        command.args(["build", GO_COMPILER_FLAGS, "-ldflags=-w"]);
        run(command.arg("-o").arg(target).args(["./franz", "./sarama", "./schemas", "./postgres"]))
    })
}

/// Returns the path of the compiled test program that wraps the `rdkafka` crate. It is built
/// outside the workspace, because librdkafka is C code.
pub fn rust_driver() -> Result<PathBuf> {
    require_extended_tier("the rdkafka crate")?;
    let source = tests_directory().join("rust");
    let inputs = [source.join("Cargo.toml"), source.join("Cargo.lock"), source.join("src/main.rs")];
    let inputs: Vec<&Path> = inputs.iter().map(PathBuf::as_path).collect();
    let build = dependencies().join("rust-build");
    let folder = installed("rust", &inputs, |target| {
        let mut command = Command::new("cargo");
        command.current_dir(&source).args(["build", "--quiet", "--locked", "--target-dir"]);
        // Only compatibility is tested, and an optimized librdkafka takes minutes to compile.
        command.env("CFLAGS", "-O0 -g0");
        // The outer build's flags and compiler do not apply to this crate.
        run(command.arg(&build).env_remove("RUSTFLAGS").env_remove("RUSTC_WORKSPACE_WRAPPER"))?;
        fs::copy(build.join("debug/keld-tests-rust"), target.join("driver"))?;
        Ok(())
    })?;
    Ok(folder.join("driver"))
}

/// Debian's `kcat`, installed with apt if it is missing and the user has permission.
pub fn kcat() -> Result<PathBuf> {
    debian("kcat")
}

/// The root of Debian's Kerberos KDC and tools, with the libraries that the system lacks. They are
/// extracted, because installing the packages would start servers.
pub fn kerberos() -> Result<PathBuf> {
    const PACKAGES: [&str; 4] = ["krb5-kdc", "krb5-admin-server", "krb5-user", "libgssapi-krb5-2"];
    extracted_debian("kerberos", &PACKAGES)
}

/// The root of Debian's MariaDB server and client, extracted like [`kerberos`].
pub fn mariadb() -> Result<PathBuf> {
    extracted_debian("mariadb", &["mariadb-server-core", "mariadb-client-core"])
}

/// The root of Debian's PgBouncer, extracted like [`kerberos`].
pub fn pgbouncer() -> Result<PathBuf> {
    extracted_debian("pgbouncer", &["pgbouncer"])
}

/// The root of Debian's packages of Zabbix and Roundcube, which have their databases' SQL.
pub fn application_databases() -> Result<PathBuf> {
    require_extended_tier("application-databases")?;
    installed("application-databases", &[], |target| {
        update_debian()?;
        extract_packages(target, ["zabbix-server-mysql", "roundcube-core"])
    })
}

/// The root of Debian's web servers and logging libraries, extracted like [`kerberos`].
pub fn debian_loggers() -> Result<PathBuf> {
    const PACKAGES: [&str; 7] = [
        "nginx",
        "apache2-bin",
        "php-cli",
        "php-monolog",
        "ruby",
        "ruby-activesupport",
        "python3-loguru",
    ];
    extracted_debian("debian-loggers", &PACKAGES)
}

/// The root of Debian's `logrotate` and of its compressors, extracted like [`kerberos`].
pub fn log_rotators() -> Result<PathBuf> {
    extracted_debian("log-rotators", &["logrotate", "gzip", "xz-utils", "zstd"])
}

/// The program that logs with Go's `slog`, zap and klog.
pub fn go_loggers() -> Result<PathBuf> {
    require_extended_tier("Go")?;
    let source = tests_directory().join("loggers");
    let inputs = ["go.mod", "go.sum", "main.go"].map(|file| source.join(file));
    let directory = installed("go-loggers", &inputs.each_ref().map(PathBuf::as_path), |target| {
        let mut command = Command::new("go");
        command.current_dir(&source).env("GOFLAGS", "-mod=readonly -buildvcs=false");
        run(command.args(["build", GO_COMPILER_FLAGS, "-o"]).arg(target.join("loggers")))
    })?;
    Ok(directory.join("loggers"))
}

fn extract_packages<'a>(target: &Path, packages: impl IntoIterator<Item = &'a str>) -> Result<()> {
    run(Command::new("apt-get").current_dir(target).args(["download", "-qq"]).args(packages))?;
    for package in fs::read_dir(target)?.collect::<Result<Vec<_>, _>>()? {
        run(Command::new("dpkg-deb").arg("-x").arg(package.path()).arg(target))?;
        fs::remove_file(package.path())?;
    }
    Ok(())
}

/// Extracts Debian's `packages` and the dependencies that the system lacks. Returns their root.
fn extracted_debian(name: &str, packages: &[&str]) -> Result<PathBuf> {
    require_extended_tier(name)?;
    installed(name, &[], |target| {
        update_debian()?;
        let mut plan = Command::new("apt-get");
        plan.args(["install", "--simulate", "--no-install-recommends"]).args(packages);
        let plan = String::from_utf8(plan.output()?.stdout)?;
        let missing = plan.lines().filter_map(|line| line.strip_prefix("Inst ")?.split(' ').next());
        extract_packages(target, missing.chain(packages.iter().copied()))
    })
}

/// Debian's `rsyslogd`.
pub fn rsyslog() -> Result<PathBuf> {
    debian("rsyslogd")
}

/// Debian's `journalctl`.
pub fn journalctl() -> Result<PathBuf> {
    debian("journalctl")
}

/// The directory of PostgreSQL's binaries, which Debian keeps per release.
pub fn postgres() -> Result<PathBuf> {
    require_extended_tier("PostgreSQL")?;
    let found = || {
        let releases = fs::read_dir("/usr/lib/postgresql").ok()?;
        let folders = releases.filter_map(|release| Some(release.ok()?.path().join("bin")));
        folders.filter(|folder| folder.join("initdb").is_file()).max()
    };
    if let Some(folder) = found() {
        return Ok(folder);
    }
    debian("pg_ctlcluster")?;
    found().context("apt installed postgresql, but its programs are missing")
}

/// Debian's Valgrind, with which `cargo xtask guard` counts instructions.
pub fn valgrind() -> Result<PathBuf> {
    debian("valgrind")
}

/// Debian's Chromium, or the browser named by `KELD_TEST_BROWSER`.
pub fn chromium() -> Result<PathBuf> {
    match std::env::var_os("KELD_TEST_BROWSER") {
        Some(path) => Ok(path.into()),
        None => debian(BROWSER),
    }
}

/// `promtool`, which tests Prometheus alerts. It is extracted from Debian's package, because
/// installing the package would start a server.
pub fn promtool() -> Result<PathBuf> {
    require_extended_tier("promtool")?;
    let folder = installed("promtool", &[], |target| {
        update_debian()?;
        let mut download = Command::new("apt-get");
        run(download.current_dir(target).args(["download", "-qq", "prometheus"]))?;
        let packages = fs::read_dir(target)?.filter_map(|entry| Some(entry.ok()?.path()));
        let package = packages.filter(|path| path.extension().is_some_and(|end| end == "deb"));
        let package = package.last().context("apt-get downloaded no package")?;
        run(Command::new("dpkg-deb").arg("-x").arg(&package).arg(target))?;
        fs::remove_file(target.join("usr/bin/prometheus"))?;
        Ok(fs::remove_file(package)?)
    })?;
    Ok(folder.join("usr/bin/promtool"))
}

/// Debian's `rpmbuild`.
pub fn rpmbuild() -> Result<PathBuf> {
    debian("rpmbuild")
}

/// Helm from `PATH`, or else from conda-forge. Returns `None` if `micromamba` is missing too.
pub fn helm() -> Result<Option<PathBuf>> {
    from_path_or_conda("helm", "helm")
}

/// SeaweedFS from `PATH`, or else from conda-forge. Returns `None` if `micromamba` is missing too.
pub fn seaweedfs() -> Result<Option<PathBuf>> {
    from_path_or_conda("weed", "seaweedfs")
}

/// The root of MySQL's server and client from conda-forge, or `None` if `micromamba` is missing.
pub fn mysql() -> Result<Option<PathBuf>> {
    conda("mysql")
}

/// Installs the conda-forge packages that `tests/<name>.txt` pins, one `PACKAGE=VERSION` per line.
/// Returns the directory that holds their `bin`, or `None` if `micromamba` is missing.
pub fn conda(name: &str) -> Result<Option<PathBuf>> {
    require_extended_tier(name)?;
    let Some(micromamba) = on_path("micromamba") else { return Ok(None) };

    let wanted = tests_directory().join(format!("{name}.txt"));
    let root = installed(name, &[&wanted], |target| {
        let mut command = Command::new(micromamba);
        command.args(["create", "--yes", "--quiet", "--channel", "conda-forge", "--prefix"]);
        run(command.arg(target).arg("--file").arg(&wanted))
    })?;
    Ok(Some(root))
}

/// Returns the path of the program `name` from `PATH`, or else from [`conda`]'s `package`.
fn from_path_or_conda(name: &str, package: &str) -> Result<Option<PathBuf>> {
    require_extended_tier(name)?;
    match on_path(name) {
        Some(found) => Ok(Some(found)),
        None => Ok(conda(package)?.map(|root| root.join("bin").join(name))),
    }
}

fn on_path(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|folder| folder.join(program)).find(|file| file.is_file())
}

/// Runs `apt-get update` once per process.
fn update_debian() -> Result<()> {
    static IS_DONE: AtomicBool = AtomicBool::new(false);
    if !IS_DONE.load(Ordering::Relaxed) {
        run(Command::new("apt-get").args(["update", "-qq"]))?;
        IS_DONE.store(true, Ordering::Relaxed);
    }
    Ok(())
}

/// Fails in the default tier, which must run with only Rust, Java and Python.
fn require_extended_tier(program: &str) -> Result<()> {
    if std::env::var_os(DEFAULT_TIER_VARIABLE).is_some() {
        bail!("the default tier lacks {program}: move this test in xtask/test-plan.txt");
    }
    Ok(())
}

fn system_program(program: &str) -> Option<PathBuf> {
    let paths = ["/usr/bin", "/usr/sbin"].map(|folder| Path::new(folder).join(program));
    paths.into_iter().find(|path| path.is_file())
}

fn missing_debian_packages() -> Vec<&'static str> {
    let is_missing = |program: &str| {
        let has_own_browser = std::env::var_os("KELD_TEST_BROWSER").is_some();
        system_program(program).is_none() && !(program == BROWSER && has_own_browser)
    };
    let missing = DEBIAN_PACKAGES.into_iter().filter(|(program, _)| is_missing(program));
    missing.map(|(_, package)| package).collect()
}

fn install_debian(packages: &[&str]) -> Result<()> {
    let names = packages.join(" ");
    let _lock = lock_dependencies()?;
    eprintln!("test setup: {names}");

    let mut install = Command::new("apt-get");
    install.env("DEBIAN_FRONTEND", "noninteractive").args(["install", "-y", "-qq"]);
    install.arg("--no-install-recommends").args(packages);
    update_debian()
        .and_then(|()| run(&mut install))
        .with_context(|| format!("system packages are missing: run `sudo apt-get install {names}`"))
}

/// Finds `program`, installing its package from `DEBIAN_PACKAGES` if it is missing.
fn debian(program: &str) -> Result<PathBuf> {
    require_extended_tier(program)?;
    if let Some(path) = system_program(program) {
        return Ok(path);
    }

    let entry = DEBIAN_PACKAGES.iter().find(|(known, _)| *known == program);
    let (_, package) = entry.with_context(|| format!("no package is listed for {program}"))?;
    install_debian(&[package])?;
    system_program(program).with_context(|| format!("apt installed {package}, but not {program}"))
}

/// Returns the directory `target/test-deps/<name>` of a test dependency. It first runs `install`,
/// unless a stamp file shows that the `inputs` are unchanged since the last installation.
fn installed(
    name: &str,
    inputs: &[&Path],
    install: impl FnOnce(&Path) -> Result<()>,
) -> Result<PathBuf> {
    let target = dependencies().join(name);
    let stamp = dependencies().join(format!("{name}.stamp"));
    let wanted = fingerprint(inputs)?;
    let current = || fs::read_to_string(&stamp).is_ok_and(|found| found == wanted);
    if current() {
        return Ok(target);
    }
    let _lock = lock_dependencies()?;
    if current() {
        return Ok(target);
    }
    eprintln!("test setup: {name}");

    // After an interruption, the old stamp must not vouch for a half-replaced directory.
    if stamp.exists() {
        fs::remove_file(&stamp)?;
    }
    if target.exists() {
        fs::remove_dir_all(&target)?;
    }
    fs::create_dir_all(&target)?;
    install(&target).with_context(|| {
        format!(
            "cannot install {name}: check the package manager's network access and the cause \
             below, and run the command again; finished installations are kept"
        )
    })?;
    fs::write(&stamp, wanted)?;
    Ok(target)
}

/// Computes an FNV-1a hash of the contents and paths of the `inputs`. The paths are relative to the
/// workspace, so that moving the workspace does not change the hash.
fn fingerprint(inputs: &[&Path]) -> Result<String> {
    let mut hash = 0xcbf2_9ce4_8422_2325_u64;
    for input in inputs {
        let bytes = fs::read(input).with_context(|| format!("read {}", input.display()))?;
        let name = input.strip_prefix(workspace()).unwrap_or(input).to_string_lossy();
        for byte in name.bytes().chain(bytes) {
            hash = (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }
    Ok(format!("{hash:016x}\n"))
}

/// Takes a file lock that keeps other processes from installing test dependencies until the
/// returned file is dropped.
fn lock_dependencies() -> Result<File> {
    fs::create_dir_all(dependencies())?;
    let file = File::create(dependencies().join("lock"))?;
    file.lock()?;
    Ok(file)
}

pub(crate) fn run(command: &mut Command) -> Result<()> {
    let output = command.output().with_context(|| format!("{command:?} could not be started"))?;
    if !output.status.success() {
        bail!(
            "{command:?} ended with {}:\n{}{}",
            output.status,
            String::from_utf8_lossy(&output.stdout),
            String::from_utf8_lossy(&output.stderr)
        );
    }
    Ok(())
}

pub(crate) fn workspace() -> PathBuf {
    let crate_folder = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut above = crate_folder.ancestors();
    above.find(|folder| folder.join("Cargo.lock").is_file()).unwrap_or(crate_folder).to_owned()
}

/// Cargo's target directory. A relative `CARGO_TARGET_DIR` starts at the workspace, although tests
/// run in their crates' directories.
pub fn target_directory() -> PathBuf {
    workspace().join(std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into()))
}

fn dependencies() -> PathBuf {
    target_directory().join("test-deps")
}
