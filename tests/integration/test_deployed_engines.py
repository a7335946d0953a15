"""With what Helm and Compose render, a message goes through real Kafka into Iceberg tables."""

import re
import shlex
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest
import requests
from confluent_kafka import Producer
from pyiceberg.table import StaticTable

from tests.support import engines
from tests.support.certificates.web_certificate import write_certificate
from tests.support.cli.pages import OPERATIONS, blocks_of
from tests.support.cli.user import WITHIN_S, until
from tests.support.containers.cluster import rendered
from tests.support.containers.compose import compose_services
from tests.support.containers.image import DEPLOY
from tests.support.containers.loopback import LocalPod, pod_of, replaced, serving
from tests.support.mirror.mirror_run import submit
from tests.support.nodes.devnets import running_devnet
from twinledger.client import Identity, Role, operations
from twinledger.devnet.creation import free_ports

pytestmark = [pytest.mark.full, pytest.mark.timeout(900)]

PAGE = OPERATIONS / "containers.md"
PARTITIONS = 6
BASE = (
    "--set=image=x:1,ledgerConfigMap=ledger,node.id=a-1,node.keysSecret=k",
    "--set=mirror.enabled=true,mirror.identitySecret=identity",
    "--set-string=mirror.env.TWINLEDGER_MIRROR__LAKE_EVERY=1",
    "--set=mirror.env.TWINLEDGER_MIRROR__LISTEN=0.0.0.0:7443",  # which becomes a free local port
)
SETTINGS = """
ledger.positions = "kafka-lab"
readings = [{{ topic = "readings", twin = "pump-7", series = "temperature", value_at = "value" }}]
[cluster]
brokers = "{}"
username = "{}"
password_file = "/run/secrets/broker/password"
ca_file = "/run/secrets/broker/ca.pem"
"""


@pytest.fixture
def stack(monkeypatch):
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")  # for pyarrow in this process
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def layout(tmp_path, stack):
    """A ledger, whose keys and profiles lie where the trial has its own."""
    layout = stack.enter_context(running_devnet(tmp_path / "D", 1)).layout
    submit(layout, operations.create_twin("pump-7"))
    profile = 'key = "identity.key"\n' + re.sub(
        "(?m)^key *=.*", "", (layout.path / "profile.toml").read_text()
    )
    for name, role in (
        ("plant", Role.OPERATOR),
        ("mirror", Role.AUDITOR),
        ("connector", Role.DEVICE),
    ):
        identity, folder = Identity.generate(f"utility/{name}"), tmp_path / "trial" / name
        submit(layout, operations.admit_identity(identity.name, identity.public_key, role))
        folder.mkdir(parents=True)
        identity.save(folder / "identity.key")
        (folder / ("admin.toml" if role is Role.OPERATOR else "profile.toml")).write_text(profile)
    return layout


def addresses(count: int) -> list[str]:
    return [f"127.0.0.1:{each}" for each in free_ports(count)]


def share_of(probes: str) -> int:
    metrics = requests.get(f"http://{probes}/metrics", timeout=WITHIN_S).text
    return int(re.findall(r"(?m)^twinledger_kafka_partitions (\d+)", metrics)[0])


def messages_reach_the_lake(broker: str, connectors: list[str], location: str, variables) -> None:
    assert len(connectors) > 1
    until(lambda: {*map(share_of, connectors)} == {PARTITIONS // len(connectors)}, "even shares")
    (block,) = blocks_of(PAGE, "kafka-and-a-lake-in-the-trial")
    producer = Producer({"bootstrap.servers": broker, "enable.idempotence": True})
    for partition in range(PARTITIONS):
        producer.produce("readings", block.text.split("'")[1], partition=partition)
    assert producer.flush(WITHIN_S) == 0
    names = ("AWS_ENDPOINT_URL", "AWS_REGION", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")
    keys = ("s3.endpoint", "s3.region", "s3.access-key-id", "s3.secret-access-key")
    pairs = zip(keys, names, strict=True) if location.startswith("s3:") else ()
    options = {key: variables[name] for key, name in pairs}

    def rows() -> list[dict[str, object]]:
        try:
            table = StaticTable.from_metadata(f"{location}/public_samples", options)
        except FileNotFoundError:
            return []
        return table.scan(selected_fields=("twin", "number")).to_arrow().to_pylist()

    until(lambda: rows() == [{"twin": "pump-7", "number": 74.2}] * PARTITIONS, "the lake's rows")


def test_the_charts_connectors_and_mirror_log_in_with_their_secrets(
    layout, stack, tmp_path, monkeypatch
):
    kafka = stack.enter_context(engines.kafka(tmp_path / "kafka", secure=True))
    store = stack.enter_context(engines.s3(tmp_path / "s3"))
    kafka.make_topic("readings", PARTITIONS)
    location = f"{store.make_bucket('bucket')}/ledger"
    submit(layout, operations.create_twin("kafka-lab"))
    monkeypatch.chdir(tmp_path)
    Path("kafka.toml").write_text(SETTINGS.format(kafka.sasl_address, kafka.login[0]))
    (block,) = blocks_of(PAGE, "kafka-and-the-lake")
    upgrade = shlex.split(block.text.replace("\\\n", "").partition("--reuse-values")[2])
    objects = rendered("a", *BASE, *upgrade)

    def start(part: str, number: int, data: dict[str, dict[str, str]]) -> str:
        pod = LocalPod(tmp_path / f"{part}-{number}", pod_of(objects, part))
        pod.store("ledger", {"profile.toml": (layout.path / "profile.toml").read_text()})
        for name, files in data.items():
            pod.store(name, files)
        stack.enter_context(pod.running())
        return pod.probes

    key = {"identity.key": Path("trial/mirror/identity.key").read_text()}
    start("mirror", 0, {"identity": key, "lab-s3": store.environment})
    data = {
        "a-kafka": objects["ConfigMap", "a-kafka"]["data"],
        "lab-kafka": {"identity.key": Path("trial/connector/identity.key").read_text()},
        "lab-brokers": {"password": kafka.login[1], "ca.pem": kafka.ca_file.read_text()},
    }
    replicas = range(objects["StatefulSet", "a-kafka"]["spec"]["replicas"])
    connectors = [start("kafka", number, data) for number in replicas]
    messages_reach_the_lake(kafka.address, connectors, location, store.environment)


class TrialStore(engines.S3):
    """SeaweedFS with a service's options and keys. Later options move it to loopback."""

    def __init__(self, folder: Path, service) -> None:
        keys = service["environment"]
        self.access_key, self.secret_key = keys["AWS_ACCESS_KEY_ID"], keys["AWS_SECRET_ACCESS_KEY"]
        super().__init__(folder)
        program, _, *options = (each for each in self._command if "-s3.config" not in each)
        variables = map("=".join, keys.items())
        self._command = ["env", *variables, program, *service["command"], *options]


class Trial:
    """The trial's services, with local paths and addresses, and SQLite for PostgreSQL."""

    def __init__(self, folder: Path, stack: ExitStack, lake: str) -> None:
        self.services, self._folder, self._stack = compose_services("kafka", lake), folder, stack
        self.broker, inner, controller, web = addresses(4)
        certificate, key = write_certificate(folder)
        self.local = {
            "127.0.0.1:9092": self.broker,
            "//:9092": f"//{self.broker}",
            "//:9094": f"//{inner}",
            "kafka:9094": inner,
            "localhost:9093": controller,
            "0.0.0.0:7443": web,
            "/var/lib/kafka": f"{folder}/kafka",
            "/var/lib/twinledger": str(folder),
            "/etc/twinledger": str(folder),
            "trial/mirror/tls.pem": str(certificate),
            "trial/mirror/tls.key": str(key),
            "postgresql://mirror:trial@postgres/ledger": "mirror.sqlite",
        }

    def variables(self, name: str) -> dict[str, str]:
        given = self.services[name].get("environment", {})
        return {key: replaced(text, self.local) for key, text in given.items()}

    def _command(self, words: list[str]) -> list[str]:
        for file in (DEPLOY / "trial").iterdir():
            (self._folder / file.name).write_text(replaced(file.read_text(), self.local))
        return [replaced(each, self.local) for each in words]

    def run_twice(self, name: str) -> None:
        """Each `up` runs such a service again."""
        words = self._command(self.services[name]["entrypoint"])
        variables = self.variables(name) | {"PATH": f"{Path(sys.executable).parent}:/usr/bin:/bin"}
        for command in [words[words.index("--") + 1 :]] * 2:
            subprocess.run(command, env=variables, cwd=self._folder, check=True)

    def start(self, name: str) -> str:
        probes = self.local["127.0.0.1:7301"] = addresses(1)[0]
        command = self._command(self.services[name]["command"])
        self._stack.enter_context(serving(command, self.variables(name), self._folder, probes))
        return probes


@pytest.mark.parametrize("lake", ["lake", "s3"])
def test_the_trials_further_files_set_up_kafka_and_a_lake(lake, layout, stack, tmp_path):
    trial = Trial(tmp_path, stack, lake)
    settings = {
        name.removeprefix("KAFKA_").lower().replace("_", "."): text
        for name, text in trial.variables("kafka").items()
    }
    stack.enter_context(engines.kafka(tmp_path / "kafka", settings=settings))
    if lake == "s3":
        store = stack.enter_context(TrialStore(tmp_path / "s3", trial.services["s3"]))
        trial.local["http://s3:8333"] = store.endpoint
        trial.run_twice("bucket")
    trial.start("mirror")
    trial.run_twice("topic")
    replicas = range(trial.services["kafka-connector"]["deploy"]["replicas"])
    connectors, variables = (
        [trial.start("kafka-connector") for _ in replicas],
        trial.variables("mirror"),
    )
    location = variables["TWINLEDGER_MIRROR__LAKE"]
    messages_reach_the_lake(trial.broker, connectors, location, variables)
