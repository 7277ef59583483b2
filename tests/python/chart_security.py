"""Runs one node as the Helm chart renders it, and checks the effect of each security value.

Arguments: helm, keld, an empty directory and five free ports. Only addresses and paths are
replaced; a Secret is a dictionary here.
"""

import contextlib
import http.client
import re
import socket
import ssl
import struct
import subprocess
import sys
import time
from pathlib import Path

import yaml

HELM, KELD, DIRECTORY = sys.argv[1], sys.argv[2], Path(sys.argv[3])
INTERNAL, CONTROLLER, EXTERNAL, HTTP, PROVIDER = map(int, sys.argv[4:])
CHART = Path(__file__).parents[2] / "packaging/chart"
TLS = DIRECTORY / "tls"
TIMEOUT_SECONDS = 60

SECRETS = {
    "people": {"client-users": "anna", "client-passwords": "hers", "node-password": "theirs"},
    "bucket": {"access-key-id": "the-key-id", "secret-access-key": "the-key"},
    "provider": {"client-secret": "the-client-secret"},
}

# A broker and a controller answer ApiVersions before a login, and DescribeAcls only after one.
API_VERSIONS = struct.pack(">hhih", 18, 0, 1, -1)
DESCRIBE_ACLS = struct.pack(">hhihbhbhhbb", 29, 1, 1, -1, 1, -1, 1, -1, -1, 1, 1)


def template(values):
    command = [HELM, "template", "trial", CHART, "--set", f"nodes=1,{values}"]
    return subprocess.run(command, capture_output=True, text=True, check=False)


def render(values):
    done = template(values)
    assert done.returncode == 0, done.stderr
    return {found["kind"]: found for found in yaml.safe_load_all(done.stdout) if found}


def localized(text, directory):
    text = re.sub(r"[\w.-]+\.svc|0\.0\.0\.0", "127.0.0.1", text).replace("://:", "://127.0.0.1:")
    ports = {"9092": INTERNAL, "9093": CONTROLLER, "9094": EXTERNAL, "9464": HTTP}
    text = re.sub(r"(?<=:)(909[234]|9464)\b", lambda port: str(ports[port[0]]), text)
    return text.replace("/etc/kafka/tls", str(TLS)).replace("/var/lib/kafka/data", str(directory))


def environment(container, directory):
    variables = {"POD_NAME": "trial-keld-0", "POD_INDEX": "0"}
    for variable in container["env"]:
        reference = variable.get("valueFrom", {}).get("secretKeyRef")
        if reference:
            secret = SECRETS[reference["name"]]
            if reference["key"] in secret or not reference.get("optional"):
                variables[variable["name"]] = secret[reference["key"]]
        elif "value" in variable:
            value = re.sub(r"\$\((\w+)\)", lambda name: variables[name[1]], variable["value"])
            variables[variable["name"]] = localized(value, directory)
    return variables


def tls(with_certificate):
    context = ssl.create_default_context(cafile=TLS / "ca.crt")
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    if with_certificate:
        context.load_cert_chain(TLS / "anna.pem")
    return context


def answers(port, request, context=None):
    """Whether a Kafka listener responds. A timeout is an error, not a refusal."""
    with socket.create_connection(("127.0.0.1", port), TIMEOUT_SECONDS) as plain:
        try:
            stream = context.wrap_socket(plain, server_hostname="127.0.0.1") if context else plain
            with stream:
                stream.sendall(struct.pack(">i", len(request)) + request)
                return stream.makefile("rb").read(8)[4:] == struct.pack(">i", 1)
        except (ssl.SSLError, ConnectionError):
            return False


def status(path, context=None):
    """The HTTP status of a GET, or None if there is no response."""
    if context:
        client = http.client.HTTPSConnection(
            "127.0.0.1", HTTP, timeout=TIMEOUT_SECONDS, context=context
        )
    else:
        client = http.client.HTTPConnection("127.0.0.1", HTTP, timeout=TIMEOUT_SECONDS)
    with contextlib.closing(client):
        try:
            client.request("GET", path)
            return client.getresponse().status
        except (ssl.SSLError, ConnectionError, http.client.HTTPException):
            return None


def passes(probe):
    """Whether a probe succeeds. The kubelet has no client certificate."""
    request = probe["httpGet"]
    return status(request["path"], tls(False) if request.get("scheme") == "HTTPS" else None) == 200


@contextlib.contextmanager
def node(name, values):
    """Starts a node, and yields a function that runs `keld` as `kubectl exec` would."""
    objects = render(values)
    directory = DIRECTORY / name
    directory.mkdir()
    for file, text in objects["ConfigMap"]["data"].items():
        (directory / file).write_text(localized(text, directory))
    container = objects["StatefulSet"]["spec"]["template"]["spec"]["containers"][0]
    variables = environment(container, directory)

    def keld(*words):
        command = [KELD, *words, "--command-config", directory / "client.properties"]
        return subprocess.check_output(command, env=variables, text=True, timeout=TIMEOUT_SECONDS)

    command = [KELD, "container", "--config", directory / "server.properties"]
    with subprocess.Popen(command, env=variables, stdout=sys.stderr) as process:
        try:
            deadline = time.monotonic() + TIMEOUT_SECONDS
            while not passes(container["readinessProbe"]):
                assert process.poll() is None and time.monotonic() < deadline, f"{name}: not ready"
                with contextlib.suppress(subprocess.TimeoutExpired):
                    process.wait(0.05)
            assert passes(container["startupProbe"]) and passes(container["livenessProbe"])
            keld("topic", "list")
            yield keld
        finally:
            process.kill()


def create_certificates():
    command = [KELD, "cert", "--dir", TLS, "--host", "127.0.0.1", "--client", "anna"]
    subprocess.run(command, check=True)
    blocks = re.findall(r"-----BEGIN.*?-----END[^\n]*\n", (TLS / "node.pem").read_text(), re.DOTALL)
    (TLS / "tls.key").write_text("".join(block for block in blocks if "PRIVATE KEY" in block))
    (TLS / "tls.crt").write_text("".join(block for block in blocks if "CERTIFICATE" in block))
    (TLS / "ca.crt").write_text((TLS / "ca.pem").read_text())


def passwords_close_every_port():
    with node("users", "users.secret=people,users.authenticateControllers=true"):
        for port in (INTERNAL, CONTROLLER):
            assert answers(port, API_VERSIONS) and not answers(port, DESCRIBE_ACLS), port
        assert status("/metrics") == 401


def certificates_close_every_port():
    with node("certificates", "tls.secret=t,tls.clientAuth=required,console.https=true"):
        for port in (INTERNAL, CONTROLLER):
            assert answers(port, DESCRIBE_ACLS, tls(True)), port
            assert not answers(port, API_VERSIONS, tls(False)), port
            assert not answers(port, API_VERSIONS), port
        statuses = [status("/metrics", context) for context in (tls(True), tls(False), None)]
        assert statuses == [200, 401, None], statuses


def clients_need_both_and_secrets_reach_the_node():
    values = [
        "tls.secret=t,tls.clientAuth=required,tls.clientAuthWithUsers=true,users.secret=people",
        "listeners.external.enabled=true,listeners.external.type=LoadBalancer",
        "listeners.external.host=127.0.0.1",
        "console.https=true,console.oidcSecret=provider,objectStore.secret=bucket",
        rf"config.keld\.console\.oidc\.issuer=https://127.0.0.1:{PROVIDER}",
        r"config.keld\.console\.oidc\.client\.id=keld",
        r"config.keld\.console\.oidc\.redirect\.uri=https://127.0.0.1/console/",
    ]
    assert "WARNING" not in template(",".join(values)).stdout
    with node("both", ",".join(values)) as keld:
        for port in (INTERNAL, EXTERNAL):
            assert answers(port, API_VERSIONS, tls(True)), port
            assert not answers(port, API_VERSIONS, tls(False)), port
            assert not answers(port, DESCRIBE_ACLS, tls(True)), port
        assert status("/console/", tls(False)) == 200
        options = keld("config", "get", "broker:0", "--all")
        for text in ("the-key-id", "remote.secret.access.key", "oidc.client.secret"):
            assert text in options, options


def the_network_policy_keeps_other_pods_from_the_controllers():
    objects = render("networkPolicy.enabled=true")
    policy = objects["NetworkPolicy"]["spec"]
    labels = objects["StatefulSet"]["spec"]["template"]["metadata"]["labels"]
    assert policy["podSelector"]["matchLabels"].items() <= labels.items()
    own, others = policy["ingress"]
    assert own == {"from": [{"podSelector": policy["podSelector"]}]}
    ranges = [it for it in others["ports"] if it["protocol"] == "TCP"]
    for port in (9092, 9093, 9094, 9464):
        assert any(it["port"] <= port <= it["endPort"] for it in ranges) == (port != 9093)


def a_value_without_its_effect_is_reported():
    both = "tls.secret=t,users.secret=people"
    for values, text in [
        ("tls.clientAuth=required", "tls.clientAuth has no effect"),
        (f"{both},tls.clientAuth=required", "Set tls.clientAuthWithUsers=true"),
        (f"{both},listeners.internal.protocol=SSL", "internal listener asks for no password"),
        (f"{both},listeners.internal.protocol=SASL_PLAINTEXT", "listener is not encrypted"),
        (both, "Set console.https=true"),
        ("users.secret=people", "9093 has no authentication"),
        (r"config.keld\.remote\.secret\.access\.key=k", "objectStore.secret"),
        ("console.https=true", "needs tls.secret"),
        ("tls.secret=t,tls.clientAuthWithUsers=true", "needs tls.secret, and tls.clientAuth"),
        ("users.authenticateControllers=true", "needs users.secret"),
    ]:
        done = template(values)
        assert text in done.stdout + done.stderr, values


the_network_policy_keeps_other_pods_from_the_controllers()
a_value_without_its_effect_is_reported()
create_certificates()
passwords_close_every_port()
certificates_close_every_port()
clients_need_both_and_secrets_reach_the_node()
