//! Keystores from `keytool` and `openssl`, each as a listener's and as a client's, over TLS 1.2 and
//! 1.3. Kafka's Java client and Keld's connect to both Keld and Apache Kafka.
//!
//! Each difference between Java and Keld in [`FORMS`] is listed in `docs/reference/certificates.md`.

use super::certificate_files::CertificateFiles;
use super::fixture::{keld, listen};
use keld_testkit::{Broker, NodeOptions, TestNode, eventually, free_port, java_with_kafka, setup};
use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, TcpListener};
use std::process::Command;
use std::time::Duration;

/// How Java treats a test keystore: it accepts it, rejects its certificate or cannot load it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Java {
    Accepts,
    Refuses,
    CannotLoad,
}

/// A keystore test case: the file name, how Java treats the keystore, and part of the expected
/// error message if Keld rejects it.
type Form = (&'static str, Java, Option<&'static str>);

const EXPIRED: Option<&str> = Some("certificate has expired");
const WRONG_NAME: Option<&str> = Some("is not valid for name \"localhost\"");
const WRONG_SIGNER: Option<&str> = Some("is signed by a CA that is not in the truststore");
const REVOKED: Option<&str> = Some("certificate has been revoked");
const SHORT_KEY: Option<&str> = Some("has an RSA-1024 key, which is too short: create a new key");

/// The known-good keystore that the other end of the TLS connection uses while a keystore format is
/// tested.
const COUNTERPART: &str = "keytool.jks";

const FORMS: [Form; 26] = [
    (COUNTERPART, Java::Accepts, None),
    ("pkcs12-named.jks", Java::Accepts, None),
    ("java-8.p12", Java::Accepts, None),
    ("openssl-1.p12", Java::Accepts, None),
    ("pkcs12-3des.pem", Java::Accepts, None),
    ("pbes2-3des.pem", Java::CannotLoad, None),
    ("traditional-3des.pem", Java::CannotLoad, None),
    ("traditional-aes.pem", Java::CannotLoad, None),
    ("version-1.pem", Java::Accepts, None),
    ("common-name.pem", Java::Accepts, None),
    ("p521.pem", Java::Accepts, None),
    ("self-signed.pem", Java::Accepts, None),
    ("self-signed.jks", Java::Accepts, None),
    ("expired.pem", Java::Refuses, EXPIRED),
    ("expired-version-1.pem", Java::Refuses, EXPIRED),
    ("wrong-name.pem", Java::Refuses, WRONG_NAME),
    ("wrong-common-name.pem", Java::Refuses, WRONG_NAME),
    ("outside-constraints.pem", Java::Refuses, WRONG_NAME),
    ("wrong-signer.pem", Java::Refuses, WRONG_SIGNER),
    ("wrong-signer-version-1.pem", Java::Refuses, WRONG_SIGNER),
    ("signed-by-client.pem", Java::Refuses, Some("is signed by a certificate that is not a CA")),
    ("revoked.pem", Java::Accepts, REVOKED),
    ("revoked-version-1.pem", Java::Accepts, REVOKED),
    ("below-revoked-ca.pem", Java::Accepts, REVOKED),
    ("sha-1.pem", Java::Accepts, Some("is signed with SHA-1, which is insecure: sign it again")),
    ("rsa-1024.pem", Java::Accepts, SHORT_KEY),
];

/// The value of `super.users`. Only these principals may list ACLs. A client that succeeds
/// therefore shows that the broker derived the expected principal name from its credentials.
const SUPER_USERS: &str = "User:ANONYMOUS;User:anna;User:CN=localhost,O=Example;\
    User:CN=localhost,OU=self-signed;\
    User:1.2.840.113549.1.9.1=#160b6140622e696e76616c6964,CN=localhost,O=Example";

const OAUTH: &str = "org.apache.kafka.common.security.oauthbearer";

/// Whether an implementation can load the private key of the keystore `form`. `Broker::Keld` stands
/// for Keld, and any other value for Java.
fn loads(implementation: Broker, form: &Form) -> bool {
    if implementation == Broker::Keld { form.2 != SHORT_KEY } else { form.1 != Java::CannotLoad }
}

fn keystore_options(files: &CertificateFiles, file: &str) -> Vec<(&'static str, String)> {
    let mut options = vec![("ssl.keystore.location", files.path(file))];
    if !file.ends_with(".pem") {
        // The type stays at its default, JKS.
        options.push(("ssl.keystore.password", "secret".to_owned()));
    } else {
        options.push(("ssl.keystore.type", "PEM".to_owned()));
    }
    if file == COUNTERPART {
        options.push(("ssl.key.password", "key-secret".to_owned()));
    } else if file.contains("-3des") || file.contains("-aes") {
        options.push(("ssl.key.password", "secret".to_owned()));
    }
    options
}

/// A test node with one mTLS listener for each keystore format that it can load.
struct Server {
    node: TestNode,
    ports: BTreeMap<&'static str, u16>,
}

impl Server {
    /// Spawns the node. With `keys_url`, the listener `token` accepts OAuth tokens.
    fn spawn(broker: Broker, files: &CertificateFiles, keys_url: Option<&str>) -> Self {
        // Keld formats the storage for both, which saves starting a JVM.
        let mut node = TestNode::formatted(Broker::Keld, NodeOptions::default()).expect("a node");
        node.hand_over(broker).expect("not running");
        let mut listeners =
            format!("PLAINTEXT://{},CONTROLLER://{}", node.bootstrap(), node.controller());
        let mut protocols = "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT".to_owned();
        let mut ports = BTreeMap::new();
        let mut add = |key, name: &str, protocol: &str| {
            let port = free_port().expect("a port");
            listeners.push_str(&format!(",{}://localhost:{port}", name.to_uppercase()));
            protocols.push_str(&format!(",{}:{protocol}", name.to_uppercase()));
            ports.insert(key, port);
        };
        let mut set = |name: &str, value: &str| node.set_property(name, value).expect("written");
        for (index, form) in FORMS.iter().enumerate().filter(|(_, form)| loads(broker, form)) {
            add(form.0, &format!("form{index}"), "SSL");
            for (option, value) in keystore_options(files, form.0) {
                set(&format!("listener.name.form{index}.{option}"), &value);
            }
        }
        if let Some(url) = keys_url {
            add("token", "token", "SASL_PLAINTEXT");
            set("listener.name.token.sasl.enabled.mechanisms", "OAUTHBEARER");
            set("org.apache.kafka.sasl.oauthbearer.allowed.urls", url);
            for (option, value) in [
                ("jwks.endpoint.url", url),
                ("expected.issuer", "issuer"),
                ("expected.audience", "keld"),
                ("sub.claim.name", "login"),
            ] {
                set(&format!("listener.name.token.oauthbearer.sasl.oauthbearer.{option}"), value);
            }
        }
        set("listener.security.protocol.map", &protocols);
        set("ssl.client.auth", "required");
        // Without its password.
        set("ssl.truststore.location", &files.path("trust.jks"));
        set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
        set("super.users", SUPER_USERS);
        set("num.network.threads", "1");
        set("connection.failed.authentication.delay.ms", "0");
        listen(&mut node, &listeners);
        node.spawn().expect("spawned");
        Self { node, ports }
    }
}

/// One TLS connection attempt of a test client, and whether it is expected to succeed.
struct Attempt {
    /// The path of the client's properties file. Test failures print the file name to identify the
    /// connection attempt.
    file: String,
    address: String,
    is_accepted: bool,
    /// A substring of the error message that Keld's client must print for this connection attempt,
    /// if any.
    message: Option<&'static str>,
}

/// Returns the TLS connection attempts that `client` (Keld's or Java's) makes against `server`,
/// covering each keystore format and TLS version.
fn attempts(files: &CertificateFiles, client: Broker, server: &Server) -> Vec<Attempt> {
    let broker = server.node.broker();
    let mut attempts = Vec::new();
    for form @ (name, java, refusal) in &FORMS {
        let accepts = |verifier| match verifier {
            Broker::Keld => refusal.is_none(),
            _java => *java != Java::Refuses,
        };
        let mut add = |listener: &str, keystore: &str, is_accepted, message| {
            for version in ["TLSv1.2", "TLSv1.3"] {
                let address = format!("localhost:{}", server.ports[listener]);
                let mut text = format!(
                    "bootstrap.servers={address}\nsecurity.protocol=SSL\n\
                     ssl.enabled.protocols={version}\nssl.truststore.location={}\n\
                     ssl.truststore.password=secret\n",
                    files.path("client-trust.jks")
                );
                for (option, value) in keystore_options(files, keystore) {
                    text.push_str(&format!("{option}={value}\n"));
                }
                let file = format!(
                    "{client:?} with {keystore} to {broker:?} with {listener} by {version}"
                );
                attempts.push(Attempt {
                    file: files.write(&file, text),
                    address,
                    is_accepted,
                    message,
                });
            }
        };
        if loads(broker, form) {
            add(name, COUNTERPART, accepts(client), *refusal);
        }
        // A client's host name is not checked.
        if loads(client, form) && *name != COUNTERPART && *refusal != WRONG_NAME {
            add(COUNTERPART, name, accepts(broker), None);
        }
    }
    attempts
}

fn token_attempt(files: &CertificateFiles, server: &Server, token: &str) -> Attempt {
    let address = format!("localhost:{}", server.ports["token"]);
    let text = format!(
        "bootstrap.servers={address}\nsecurity.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n\
         sasl.jaas.config={OAUTH}.OAuthBearerLoginModule required unused=\"{token}\";\n\
         sasl.login.callback.handler.class={OAUTH}.OAuthBearerLoginCallbackHandler\n\
         sasl.oauthbearer.token.endpoint.url=file://{}\n",
        files.path(token)
    );
    let file = files.write(&format!("Java with {token}"), text);
    Attempt { file, address, is_accepted: token == "token", message: None }
}

fn java(files: &CertificateFiles) -> Command {
    let program = setup::java_keystores().expect("the program");
    let mut command = java_with_kafka(256, &[&program]).expect("Kafka's jars");
    let tokens = ["token", "altered-token"].map(|name| files.path(name));
    let urls = tokens.each_ref().map(|path| format!("file://{path}"));
    command
        .args(["--add-exports", "java.base/sun.security.tools.keytool=ALL-UNNAMED"])
        .arg(format!("-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={}", urls.join(",")))
        .arg(format!("-Dorg.apache.kafka.sasl.oauthbearer.allowed.files={}", tokens.join(",")))
        .arg("Keystores");
    command
}

/// Acts as an identity provider that serves the JWKS `keys` over plain HTTP, until `node` logs that
/// it has loaded them.
fn serve_keys(provider: &TcpListener, keys: &str, node: &TestNode) {
    provider.set_nonblocking(true).expect("set");
    eventually("the node fetches the keys", || {
        if let Ok((mut stream, _)) = provider.accept() {
            stream.set_read_timeout(Some(Duration::from_secs(10))).expect("set");
            BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
            let length = keys.len();
            // The node fetches again if this request has timed out.
            write!(stream, "HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n{keys}").ok();
        }
        node.output().contains("JWKS refreshed").then_some(()).ok_or("not yet")
    });
}

#[test]
fn keld_and_kafka_accept_and_refuse_the_same_keystores() {
    let files = CertificateFiles::create(&["all"]);
    files.run(java(&files).arg("make"));
    files.copy("version-1.crl", "trust.jks.crl");
    files.copy("trust.jks", "client-trust.jks");
    files.copy("version-2.crl", "client-trust.jks.crl");

    let provider = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
    let keys_url = format!("http://{}/keys", provider.local_addr().expect("an address"));
    let mut kafka = Server::spawn(Broker::Kafka, &files, None);
    let mut own = Server::spawn(Broker::Keld, &files, Some(&keys_url));
    assert!(own.node.has_started().expect("started"), "a port was taken");
    serve_keys(&provider, &fs::read_to_string(files.path("keys.json")).expect("read"), &own.node);
    assert!(kafka.node.has_started().expect("started"), "a port was taken");

    let of = |client| {
        [&own, &kafka].map(|server| attempts(&files, client, server)).into_iter().flatten()
    };
    let tokens = ["token", "altered-token"].map(|token| token_attempt(&files, &own, token));
    let of_java: Vec<Attempt> = of(Broker::Kafka).chain(tokens).collect();
    let output = files.run(java(&files).arg("connect").args(of_java.iter().map(|it| &it.file)));
    assert_eq!(output.lines().count(), of_java.len(), "{output}");
    let mut wrong = Vec::new();
    for (attempt, outcome) in of_java.iter().zip(output.lines()) {
        if !outcome.starts_with(if attempt.is_accepted { "accepted" } else { "refused" }) {
            wrong.push(format!("{}: {outcome}", attempt.file));
        }
    }
    let log = own.node.output().replace("\\\"", "\"");
    let reasons = FORMS.iter().filter(|form| form.2 != WRONG_NAME).filter_map(|form| form.2);
    wrong.extend(reasons.filter(|it| !log.contains(it)).map(|it| format!("not logged: {it}")));

    for Attempt { file, address, is_accepted, message } in of(Broker::Keld) {
        let (is_good, output) = keld(&["acl", "list", "-b", &address, "--command-config", &file]);
        if is_good != is_accepted || !output.contains(message.unwrap_or_default()) {
            wrong.push(format!("{file}: {output}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));

    let address = format!("localhost:{}", own.ports[COUNTERPART]);
    for (keystore, message) in [
        ("rsa-1024.pem", "has an RSA-1024 key, which is too short: create a new key with `openssl"),
        ("dsa.jks", "has a DSA key, which is not supported: create a new key with `openssl"),
        (COUNTERPART, "has a private key that needs its own ssl.key.password"),
    ] {
        let location = files.path(keystore);
        let text = format!(
            "security.protocol=SSL\nssl.keystore.location={location}\nssl.keystore.password=secret"
        );
        let file = files.write("unusable", text);
        let (is_good, output) = keld(&["acl", "list", "-b", &address, "--command-config", &file]);
        assert!(!is_good && output.contains(message), "{output}");
    }
}
