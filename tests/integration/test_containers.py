"""The image, the Compose file and the chart really run, as docs/operations/containers.md says."""

import json
import re
import shutil
import signal
import subprocess
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from tests.support.cli.pages import COMMANDS, OPERATIONS, blocks_of
from tests.support.cli.user import until
from tests.support.containers.cluster import CHART, Cluster, rendered
from tests.support.containers.compose import Compose, compose_services
from tests.support.containers.image import DEPLOY, ROOT, Image, built_image, output_of, require
from tests.support.containers.runtime import Container, Machine
from twinledger.system.credentials.certificates import fingerprint
from twinledger.system.credentials.profile import Profile

pytestmark = [pytest.mark.full, pytest.mark.timeout(3600)]

REQUIRED = {"image": "x:1", "ledgerConfigMap": "ledger", "node.id": "a-1", "node.keysSecret": "k"}
EVERYTHING = REQUIRED | {
    "node.operatorSecret": "operator",
    "mirror.enabled": "true",
    "mirror.identitySecret": "mirror",
    "mirror.databaseSecret": "database",
    "mirror.tlsSecret": "tls",
    "mirror.loginsSecret": "logins",
    "mirror.publicTlsSecret": "tls",
    "connector.enabled": "true",
    "connector.identitySecret": "connector",
    "connector.brokerSecret": "broker",
    "connector.settings": "#",
}
FOUNDING = """
twinledger consortium join init a --member a --node a-1 \
    --peer-address a.example:7201 --client-address a.example:7101
twinledger genesis create genesis.json --name alone a/join.json --key a/a.admin.key
twinledger node setup a genesis.json
kubectl create secret generic k --from-file=a/keys
kubectl create configmap ledger --from-file=genesis.json --from-file=profile.toml=a/admin.toml
"""
CONNECTOR = """
[broker]
address = "broker:1883"
client_id = "lab"
tls = false
username = "lab"
password_file = "/run/secrets/broker/password"

[[readings]]
topic = "lab/{twin}"
twin = "{twin}"
series = "weight"
"""


def options(values: dict[str, str]) -> list[str]:
    return [f"--set={name}={value}" for name, value in values.items()]


def type_section(section: str, type_line: Callable[[str], str]) -> str:
    """Types a section of the page, and returns what its last command printed."""
    blocks = blocks_of(OPERATIONS / "containers.md", section)
    return [type_line(line) for b in blocks if b.language == COMMANDS for line in b.lines][-1]


# What Compose and Helm make of the files.


def test_compose_publishes_ports_only_on_loopback() -> None:
    services = compose_services("kafka", "s3")
    ports = [port for each in services.values() for port in each.get("ports", ())]
    assert {port["host_ip"] for port in ports} == {"127.0.0.1"}


@pytest.mark.parametrize("values", [REQUIRED, EVERYTHING], ids=["a node", "everything"])
def test_the_chart_passes_the_linter(values: dict[str, str]) -> None:
    require("helm")
    output_of("helm", "lint", "--strict", CHART, *options(values))


@pytest.mark.parametrize(
    ("name", "value"),
    [
        *((name, "") for name in REQUIRED),
        ("mirror.identitySecret", ""),
        ("mirror.loginsSecret", ""),
        ("connector.identitySecret", ""),
        ("connector.settings", ""),
        ("node.replicas", "2"),
        ("node.drainSeconds", "0"),
    ],
)
def test_a_missing_or_wrong_value_is_named(name: str, value: str) -> None:
    require("helm")
    command = ["helm", "template", "a", CHART, *options(EVERYTHING | {name: value})]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode != 0
    assert name.rpartition(".")[2] in done.stderr


def test_each_service_leads_to_a_port_of_one_pod_and_keeps_the_callers_addresses() -> None:
    objects = rendered("a", *options(EVERYTHING))
    pods = [each["spec"]["template"] for (k, _), each in objects.items() if k == "StatefulSet"]
    services = {name: each["spec"] for (k, name), each in objects.items() if k == "Service"}
    for service in services.values():
        (pod,) = [each for each in pods if each["metadata"]["labels"] == service["selector"]]
        names = [port["name"] for port in pod["spec"]["containers"][0]["ports"]]
        assert service["ports"][0]["targetPort"] in names
    peer, client = services["a-node-peer"], services["a-node-client"]
    assert peer["externalTrafficPolicy"] == client["externalTrafficPolicy"] == "Local"
    assert peer["publishNotReadyAddresses"]
    assert client["publishNotReadyAddresses"], "an operator must reach a node that is not ready"
    assert [pod["spec"]["enableServiceLinks"] for pod in pods] == [False] * 3


def test_the_public_pages_get_a_port_only_with_their_own_certificate() -> None:
    def public(values: dict[str, str]) -> tuple[bool, bool]:
        objects = rendered("a", *options(values))
        (mirror,) = objects["StatefulSet", "a-mirror"]["spec"]["template"]["spec"]["containers"]
        has_port = {"name": "public", "containerPort": 7482} in mirror["ports"]
        return ("Service", "a-mirror-public") in objects, has_port

    assert public(EVERYTHING | {"mirror.publicTlsSecret": ""}) == (False, False)
    assert public(EVERYTHING | {"mirror.tlsSecret": "", "mirror.loginsSecret": ""}) == (True, True)


def test_the_trials_mirror_keeps_its_temporary_files_on_the_volume() -> None:
    mirror = compose_services()["mirror"]
    assert Path(mirror["environment"]["TMPDIR"]).is_relative_to(mirror["volumes"][0]["target"])


# The image at work.


@pytest.fixture(scope="module")
def image() -> Iterator[Image]:
    with built_image() as image:
        yield image


@pytest.fixture
def machine(image: Image, tmp_path: Path) -> Iterator[Machine]:
    with Machine(tmp_path) as machine:
        yield machine


def test_the_image_is_compiled_and_has_only_the_tested_libraries(
    machine: Machine, image: Image
) -> None:
    assert image.version.endswith(", compiled")
    assert image.config["User"] == "10001:10001"
    assert set(image.environment) == {"PATH", "HOME"}
    for path in ("usr/bin/gcc", "usr/bin/cc", "opt/twinledger/bin/pip", "source"):
        assert not (image.root / path).is_symlink()
        assert not (image.root / path).exists()
    for path in ("etc/pip.conf", "etc/apt/apt.conf.d/99build", "run/secrets/ca"):
        assert not (image.root / path).exists() or not (image.root / path).read_bytes()
    listing = "import importlib.metadata as m\nfor d in m.distributions(): print(d.name, d.version)"
    container = replace(Container.of(image, "alone"), read_only=True)
    installed = machine.execute(container, "python3", "-c", listing).output()
    tested = (ROOT / "scripts" / "constraints.txt").read_text().replace("==", " ")
    assert packages(installed) - packages(tested) == {("twinledger", image.version.split()[2][:-1])}
    writing = machine.execute(container, "touch", "file")
    assert writing.wait() != 0
    assert "Read-only file system" in writing.log


def test_the_builds_last_step_fails_unless_the_program_is_compiled(machine, image) -> None:
    steps = (DEPLOY / "Dockerfile").read_text().split("\nRUN ")
    check = ["sh", "-c", steps[-1].splitlines()[0]]
    container = Container.of(image, "alone")
    machine.execute(container, *check).output()
    assert machine.execute(container, "env", "TWINLEDGER_INTERPRETED=1", *check).wait() != 0


def packages(listing: str) -> set[tuple[str, ...]]:
    return {tuple(line.lower().replace("_", "-").split()[:2]) for line in listing.splitlines()}


def test_a_founders_pod_serves_a_write_and_waits_when_its_volume_is_lost(
    machine: Machine, image: Image
) -> None:
    cluster = Cluster(machine, image, "a")
    for line in FOUNDING.strip().splitlines():
        cluster.type(line)
    cluster.apply(*options(REQUIRED))
    notes, pod = cluster.notes(), cluster.pods["a-node-0"]
    assert "Never restore a snapshot" in notes
    (initialise,) = [line for line in notes.splitlines() if "node init" in line]
    cluster.type(initialise.replace("--namespace default ", ""))
    pod.wait_until_ready()
    cluster.type("twinledger twin create pump-1 flow=1.5 --profile a/admin.toml")
    the_image_writes_xlsx_and_reads_every_format(cluster)

    add_identity(cluster, "a", "operator", "operator")
    cluster.apply("--set=node.operatorSecret=operator,node.drainSeconds=2")
    pod = cluster.pods["a-node-0"]
    pod.wait_until_ready()
    assert "1.5" in cluster.type("twinledger twin get pump-1 --profile a/admin.toml")

    # Nobody can order without this node, so it cannot drain.
    assert "NOT_DRAINED" in pod.pre_stop().log

    # A node that hangs fails its probe, and its hook ends within the grace period.
    pod.process.signal(signal.SIGSTOP)
    assert pod.probe("liveness")[0] != 200
    assert pod.pre_stop().wait() != 0
    pod.process.kill()

    # A lost volume is not initialised again.
    shutil.rmtree(pod.claim("state"))
    pod.start()
    until(lambda: "replace it" in pod.init.log, "the advice")
    assert pod.init.is_running
    assert [each.name for each in pod.claim("state").iterdir()] == ["lost+found"]
    pod.init.stop(pod.grace_seconds)


def the_image_writes_xlsx_and_reads_every_format(cluster: Cluster) -> None:
    cluster.type("twinledger export pumps.xlsx --profile a/admin.toml")
    pq.write_table(pa.table({"Tag": ["pump-2"], "flow": [2.5]}), cluster.home / "pumps.parquet")
    shell = {"modelType": "AssetAdministrationShell", "id": "urn:pump-3", "idShort": "pump3"}
    shell["assetInformation"] = {"assetKind": "Instance", "globalAssetId": "urn:pump-3"}
    (cluster.home / "aas.json").write_text(json.dumps({"assetAdministrationShells": [shell]}))
    plan = "twinledger import --dry-run --profile a/admin.toml"
    assert "nothing to record" in cluster.type(f"{plan} pumps.xlsx")
    assert "1 twin" in cluster.type(f"{plan} pumps.parquet --id Tag")
    assert "1 twin" in cluster.type(f"{plan} aas.json")


def add_identity(cluster: Cluster, member: str, name: str, role: str) -> None:
    add = f"twinledger identity add {member}/{name} --role {role} --out {name}.key"
    cluster.type(f"{add} --profile {member}/admin.toml")
    cluster.type(f"kubectl create secret generic {name} --from-file=identity.key={name}.key")


def test_the_trial_runs_and_a_newcomer_joins_it_from_the_chart(
    machine: Machine, image: Image
) -> None:
    compose, cluster = Compose(machine, image), Cluster(machine, image, "lab")
    the_trial_starts_after_an_interrupted_founding(compose)
    the_trial_publishes_as_its_comment_says(compose)
    the_trial_keeps_its_data(compose)
    the_members_admit_the_lab(compose, cluster)
    type_section("one-member-in-kubernetes", cluster.type)
    type_section("working-on-a-stopped-node", cluster.type)
    type_section("draining-the-mirror-and-the-connector", cluster.type)
    cluster.pods["lab-node-0"].wait_until_ready()
    cluster.type("twinledger twin create scale-1 --node lab-1 --profile lab/admin.toml")
    the_labs_mirror_gets_a_reading(compose, cluster)
    the_lab_rotates_its_certificate_and_drains(cluster)
    admin_key = (cluster.home / "lab" / "lab.admin.key").read_bytes()
    assert not any(admin_key in files.values() for files in cluster.data.values())


def samples(compose: Compose, database: str) -> list[str]:
    query = "SELECT twin_id, series, number FROM v_samples ORDER BY time_us"
    return compose.type(
        f"docker compose exec postgres psql -U mirror {database} -Atc '{query}'"
    ).split()


def the_trial_starts_after_an_interrupted_founding(compose: Compose) -> None:
    machine = compose.machine
    founding, volume = machine.start(compose.container("found")), machine.folder / "ledger"
    until((volume / "founding" / "plant" / "node.toml").exists, "half a founding")
    founding.kill()
    assert not (volume / "trial").exists()

    printed = type_section("a-trial-with-compose", compose.type)
    until(lambda: samples(compose, "ledger") == ["pump-7|temperature|73.9"], "the reading in SQL")
    login = dict(line.split() for line in printed.splitlines())
    port, _ = compose.services["mirror"]["ports"]
    published = f"::{machine.host('mirror')}:{port['target']}"
    tls = ("--connect-to", published, "--cacert", volume / "trial" / "mirror" / "tls.pem")
    url = f"https://localhost:{port['published']}/twins/pump-7"
    status, page = machine.get(url, *tls, "--user", f"{login['name']}:{login['password']}")
    assert (status, "pump-7" in page) == (200, True)
    assert machine.get(url, *tls)[0] == 401


def the_trial_publishes_as_its_comment_says(compose: Compose) -> None:
    (command,) = re.findall("twinledger publish .*", (DEPLOY / "compose.yaml").read_text())
    compose.type("docker compose run --rm cli twin create pack-7 --model Pack soh=83")

    def in_mirror(line: str) -> str:
        return compose.type(f"docker compose exec mirror {line}")

    in_mirror(command)
    a_page_is_served(compose, compose.machine.host("mirror"), in_mirror, "pack-7")


def a_page_is_served(compose: Compose, host: str, type_line: Callable[[str], str], twin_id: str):
    """Publishes the label Pack, in the container of a mirror whose address is set."""
    add = "sh -c 'twinledger publish add Pack --values soh --yes || true'"
    until(lambda: "Published Pack" in type_line(add), "the twin in the mirror")
    (label,) = json.loads(type_line(f"twinledger twin qr {twin_id} --json"))["labels"]
    certificate = compose.machine.folder / "ledger" / "trial" / "mirror" / "tls.pem"
    tls = ("--connect-to", f"::{host}:7482", "--cacert", certificate)
    until(lambda: "Pack, soh 83" in compose.machine.get(label["address"], *tls)[1], "the page")


def the_trial_keeps_its_data(compose: Compose) -> None:
    assert set(compose.down().values()) == {0}
    compose.up()
    assert "exists" in compose.running["found"].log
    compose.type("docker compose exec broker mosquitto_pub -q 1 -t plant/pump-7/flow -m 2.5")
    both = ["pump-7|temperature|73.9", "pump-7|flow|2.5"]
    until(lambda: samples(compose, "ledger") == both, "both readings in SQL")


def the_members_admit_the_lab(compose: Compose, cluster: Cluster) -> None:
    volume, cli = compose.machine.folder / "ledger", "docker compose run --rm cli consortium"
    addresses = "--peer-address lab.example:7201 --client-address lab.example:7101"
    cluster.type(f"twinledger consortium join init lab --member lab --node lab-1 {addresses}")
    (volume / "join.json").write_bytes((cluster.home / "lab" / "join.json").read_bytes())
    compose.type(f"{cli} propose admit join.json")
    for member in ("maker", "service"):
        compose.type(f"{cli} vote 1 --approve --profile trial/{member}/admin.toml")
    compose.type(f"{cli} profile --out fresh.toml --profile trial/service/admin.toml")
    for file in (volume / "fresh.toml", volume / "trial" / "genesis.json"):
        (cluster.home / file.name).write_bytes(file.read_bytes())


def the_labs_mirror_gets_a_reading(compose: Compose, cluster: Cluster) -> None:
    add_identity(cluster, "lab", "mirror", "auditor")
    add_identity(cluster, "lab", "connector", "device")
    compose.type("docker compose exec postgres createdb -U mirror lab")
    trial = compose.machine.folder / "ledger" / "trial" / "mirror"
    tls = {"tls.crt": (trial / "tls.pem").read_bytes(), "tls.key": (trial / "tls.key").read_bytes()}
    cluster.store("secret", "tls", tls)
    cluster.store("secret", "database", {"url": b"postgresql://mirror:trial@postgres/lab"})
    cluster.store("secret", "broker", {"password": b"any"})
    cluster.type("echo 'correct horse' | twinledger mirror login add ana lab/admin --dir .")
    cluster.type("kubectl create secret generic logins --from-file=logins.json")
    (settings := cluster.home / "connector.toml").write_text(CONNECTOR)
    values = {name: EVERYTHING[name] for name in EVERYTHING if name.startswith(("mirr", "conn"))}
    cluster.apply(*options(values), f"--set-file=connector.settings={settings}")
    mirror, connector = cluster.pods["lab-mirror-0"], cluster.pods["lab-connector-0"]
    mirror.wait_until_ready()
    connector.wait_until_ready()

    compose.type("docker compose exec broker mosquitto_pub -q 1 -t lab/scale-1 -m 40.5")
    until(lambda: "scale-1|weight|40.5" in samples(compose, "lab"), "the reading in the lab's SQL")
    to_pod = ("--connect-to", f"::{mirror.address}:7443", "--cacert", trial / "tls.pem")
    url = "https://localhost/api/v1/twins/scale-1"
    assert compose.machine.get(url, *to_pod, "--user", "ana:correct horse")[0] == 200
    status = mirror.execute("mirror", "twinledger", "mirror", "status", "--json").output()
    assert json.loads(status)["phase"] == "following"

    cluster.type("twinledger twin create pack-8 --model Pack soh=83 --profile lab/admin.toml")
    (command,) = re.findall("twinledger publish .*", cluster.notes())

    def in_mirror(line: str) -> str:
        return cluster.type(f"kubectl exec lab-mirror-0 --container mirror -- {line}")

    in_mirror(command.replace("products.example.com", "localhost"))
    a_page_is_served(compose, mirror.address, in_mirror, "pack-8")

    assert compose.running["broker"].stop(10) == 0
    until(lambda: connector.probe("readiness")[0] == 503, "a connector that is not ready")
    assert connector.probe("liveness")[0] == 200
    connector.stop()
    mirror.stop()


def the_lab_rotates_its_certificate_and_drains(cluster: Cluster) -> None:
    pod = cluster.pods["lab-node-0"]
    type_section("rotating-the-certificate", cluster.type)
    nodes = Profile.load(cluster.home / "lab" / "admin.toml").nodes
    ((_, new),) = [node.certificates for node in nodes if node.node_id == "lab-1"]
    certificate = "openssl s_client -connect lab.example:7101 -alpn h2 2>/dev/null | openssl x509"
    digest = f"{certificate} -outform DER | sha256sum"
    until(lambda: cluster.type(digest).startswith(fingerprint(new)), "the new certificate")
    cluster.type("twinledger twin create scale-2 --node lab-1 --profile lab/admin.toml")

    with cluster.machine.unresolved("lab.example"):  # a pod that stops has left its Services
        assert "safe to stop" in pod.pre_stop().output()
    assert (pod.probe("readiness")[0], pod.probe("liveness")[0]) == (503, 200)
    pod.stop()
    pod.start()
    pod.wait_until_ready()
