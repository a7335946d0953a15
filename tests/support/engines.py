"""A real Kafka, SeaweedFS as S3, and Spark, on 127.0.0.1: for tests, and as `scripts/engines`.

Each is installed at its first use. A test is skipped if a program for that is missing.
"""

import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any, Self

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError
from confluent_kafka.admin import AdminClient, NewTopic

from tests.support.certificates.web_certificate import write_certificate
from tests.support.servers import engine_cache
from tests.support.servers.engine_cache import EngineError
from twinledger.devnet.creation import free_ports

USAGE = """usage: scripts/engines install [kafka] [s3] [spark]
       scripts/engines up
       scripts/engines spark-submit JOB.py [ARGUMENTS]"""

HOST = "127.0.0.1"
DEADLINE_S = 180
JAVA_OPTIONS = ("-XX:+UseSerialGC", "-Djava.net.preferIPv4Stack=true")


class Server:
    """A process that keeps its ports and its data from one start to the next."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder.resolve()
        self.folder.mkdir(parents=True, exist_ok=True)
        self.process: subprocess.Popen[bytes] | None = None
        self._command: list[str] = []

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    @property
    def log(self) -> str:
        """The output since the last start."""
        return (self.folder / "log").read_text(errors="replace")

    def start(self) -> None:
        """Starts it, and waits until it serves."""
        assert self.process is None, "it is running"
        with (self.folder / "log").open("wb") as log:
            self.process = subprocess.Popen(
                self._command, cwd=self.folder, env=_without_aws(), stdout=log, stderr=log
            )
        deadline = time.monotonic() + DEADLINE_S
        with ExitStack() as on_failure:
            on_failure.callback(self.kill)
            while not self._is_ready():
                if self.process.poll() is not None or time.monotonic() > deadline:
                    raise EngineError(f"{type(self).__name__} did not start:\n{self.log[-4000:]}")
                time.sleep(0.1)
            on_failure.pop_all()

    def stop(self) -> None:
        """Lets it shut down in order."""
        self._end(signal.SIGTERM)

    def kill(self) -> None:
        self._end(signal.SIGKILL)

    def pause(self) -> None:
        """Freezes it: connections are accepted, and not answered."""
        assert self.process is not None
        self.process.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        assert self.process is not None
        self.process.send_signal(signal.SIGCONT)

    def _end(self, number: signal.Signals) -> None:
        if self.process is not None:
            self.process.send_signal(number)
            self.resume()
            self.process.wait(DEADLINE_S)
            self.process = None

    def _is_ready(self) -> bool:
        raise NotImplementedError


class Kafka(Server):
    """One broker that is its own controller. It creates no topic by itself.

    Attributes:
        address: The listener without TLS or login.
        ssl_address, mutual_tls_address, sasl_address: The further listeners of a secure broker.
            The last is SASL_SSL, and takes `login` by PLAIN, SCRAM-SHA-256 and SCRAM-SHA-512.
        ca_file: The certificate of a secure broker.
        client_certificate, client_key: The files that the listener with mutual TLS accepts.
    """

    login = ("connector", "kafka-test-password")
    SCRAM = ("SCRAM-SHA-256", "SCRAM-SHA-512")

    def __init__(self, folder: Path, secure: bool, settings: Mapping[str, object]) -> None:
        super().__init__(folder)
        java = ["java", *JAVA_OPTIONS, "-Xmx512m", "-XX:TieredStopAtLevel=1"]
        java += ["-cp", f"{engine_cache.kafka_jars()}/*"]
        self.address, controller, *others = (f"{HOST}:{port}" for port in free_ports(5))
        listeners = {"PLAINTEXT": self.address, "CONTROLLER": controller}
        if secure:
            self.ssl_address, self.mutual_tls_address, self.sasl_address = others
            listeners.update(zip(("SSL", "MUTUAL", "SASL_SSL"), others, strict=True))
        values = self._settings(listeners) | (self._security() if secure else {}) | dict(settings)
        file = self.folder / "server.properties"
        file.write_text("".join(f"{name}={value}\n" for name, value in values.items()))
        self._command = [*java, "kafka.Kafka", str(file)]
        if not (self.folder / "data/meta.properties").exists():
            user = "[name={},password={}]".format(*self.login)
            options = [f"--config={file}", f"--cluster-id={os.urandom(11).hex()}"]
            options += [f"--add-scram={mechanism}={user}" for mechanism in self.SCRAM]
            engine_cache.run(*java, "kafka.tools.StorageTool", "format", *options)

    def make_topic(self, name: str, partitions: int = 1) -> None:
        admin = AdminClient({"bootstrap.servers": self.address})
        admin.create_topics([NewTopic(name, partitions, 1)])[name].result(DEADLINE_S)
        # The controller answers before the broker has heard of the topic.
        deadline = time.monotonic() + DEADLINE_S
        while name not in admin.list_topics(timeout=DEADLINE_S).topics:
            assert time.monotonic() < deadline, self.log

    def _settings(self, listeners: Mapping[str, str]) -> dict[str, object]:
        return {
            "node.id": 1,
            "process.roles": "broker,controller",
            "log.dirs": self.folder / "data",
            "listeners": ",".join(f"{name}://{address}" for name, address in listeners.items()),
            "listener.security.protocol.map": (
                "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SSL,MUTUAL:SSL,SASL_SSL:SASL_SSL"
            ),
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": f"1@{listeners['CONTROLLER']}",
            "auto.create.topics.enable": "false",
            "offsets.topic.num.partitions": 1,
            "offsets.topic.replication.factor": 1,
            "transaction.state.log.num.partitions": 1,
            "transaction.state.log.replication.factor": 1,
            "transaction.state.log.min.isr": 1,
            "group.initial.rebalance.delay.ms": 0,
            "group.min.session.timeout.ms": 500,
            "log.cleaner.dedupe.buffer.size": 8 << 20,
        }

    def _security(self) -> dict[str, object]:
        self.ca_file, key = write_certificate(self.folder, "broker")
        self.client_certificate, self.client_key = write_certificate(self.folder, "client")
        (self.folder / "keystore.pem").write_text(key.read_text() + self.ca_file.read_text())
        modules = dict.fromkeys(self.SCRAM, "scram.ScramLoginModule required")
        modules["PLAIN"] = 'plain.PlainLoginModule required user_{}="{}"'.format(*self.login)
        return {
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": self.folder / "keystore.pem",
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": self.client_certificate,
            "listener.name.mutual.ssl.client.auth": "required",
            "sasl.enabled.mechanisms": ",".join(modules),
            **{
                f"listener.name.sasl_ssl.{mechanism.lower()}.sasl.jaas.config": (
                    f"org.apache.kafka.common.security.{module};"
                )
                for mechanism, module in modules.items()
            },
        }

    def _is_ready(self) -> bool:
        return "Kafka Server started" in self.log


class S3(Server):
    """SeaweedFS's master, volume server, filer and S3 gateway, in one process.

    Attributes:
        endpoint: The gateway's URL.
        environment: The variables that give a program this store, and no other.
        client: A boto3 client, which does not retry.
    """

    access_key, secret_key, region = "twinledger", "s3-test-secret-key", "us-east-1"

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        parts = ("master", "volume", "filer", "s3")
        names = [f"{part}.{port}" for part in parts for port in ("port", "port.grpc")]
        self._ports = dict(zip(names, free_ports(len(names)), strict=True))
        self.endpoint = f"http://{HOST}:{self._ports['s3.port']}"
        self.environment = {
            "AWS_ENDPOINT_URL": self.endpoint,
            "AWS_ACCESS_KEY_ID": self.access_key,
            "AWS_SECRET_ACCESS_KEY": self.secret_key,
            "AWS_REGION": self.region,
            "AWS_EC2_METADATA_DISABLED": "true",
        }
        self._command = [str(engine_cache.weed_program()), "server", *self._configure()]
        self.client = boto3.Session(self.access_key, self.secret_key, None, self.region).client(
            "s3",
            endpoint_url=self.endpoint,
            config=Config(retries={"total_max_attempts": 1}, proxies={}, defaults_mode="legacy"),
        )

    def __exit__(self, *_: object) -> None:
        self.kill()
        self.client.close()
        for port in self._ports.values():  # no option moves these sockets
            for file in Path("/tmp").glob(f"seaweedfs-*-grpc-{port}.sock"):
                file.unlink()

    def make_bucket(self, name: str) -> str:
        """Creates a bucket, and returns its `s3://` URL."""
        self.client.create_bucket(Bucket=name)
        return f"s3://{name}"

    def set_full(self, bucket: str, is_full: bool) -> None:
        """Makes a bucket refuse writes, as an exceeded quota does, or take them again."""
        master = f"-master={HOST}:{self._ports['master.port']}.{self._ports['master.port.grpc']}"
        change = "-readOnly" if is_full else "-delete"
        line = f"fs.configure -locationPrefix=/buckets/{bucket}/ {change} -apply\n"
        command = [self._command[0], "shell", master]
        subprocess.run(command, input=line.encode(), check=True, capture_output=True)

    def _configure(self) -> list[str]:
        """Writes the server's files, and returns its options."""
        keys = {"accessKey": self.access_key, "secretKey": self.secret_key}
        identity = {"name": "tests", "credentials": [keys], "actions": ["Admin"]}
        (self.folder / "s3.json").write_text(json.dumps({"identities": [identity]}))
        # Each bucket has volumes of its own, and would get seven at a time.
        (self.folder / "master.toml").write_text("[master.volume_growth]\ncopy_1 = 1\n")
        options = self._ports | {
            "dir": self.folder,
            "ip": HOST,
            "ip.bind": HOST,
            "master.peers": "none",
            "master.telemetry": "false",
            "master.volumeSizeLimitMB": 1024,
            "volume.max": 200,
            "volume.minFreeSpace": "100MiB",
            "volume.preStopSeconds": 0,
            "filer.localSocket": "filer.sock",
            "s3": "true",
            "s3.config": "s3.json",
            "s3.localSocket": "s3.sock",
            "s3.port.iceberg": 0,
        }
        return [f"-{name}={value}" for name, value in options.items()]

    def _is_ready(self) -> bool:
        try:
            self.client.list_buckets()
        except BotoCoreError, ClientError:
            return False
        return "added volume server" in self.log


@contextmanager
def kafka(
    folder: Path, *, secure: bool = False, settings: Mapping[str, object] | None = None
) -> Iterator[Kafka]:
    """Runs a broker with its data in `folder`. `settings` go into its server.properties."""
    with Kafka(folder, secure, settings or {}) as broker:
        yield broker


@contextmanager
def s3(folder: Path) -> Iterator[S3]:
    """Runs an object store with its data in `folder`."""
    with S3(folder) as store:
        yield store


def spark_submit(
    job: Path | str,
    *arguments: object,
    environment: Mapping[str, str] | None = None,
    check: bool = True,
    timeout_s: float = 600,
) -> subprocess.CompletedProcess[str]:
    """Runs a job on two executors. Of the AWS variables, it sees only those in `environment`.

    Raises:
        EngineError: The job failed, and `check` is set.
    """
    words, variables = list(map(str, (job, *arguments))), _without_aws() | dict(environment or {})
    with _spark(words, variables, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        output, log = process.communicate(timeout=timeout_s)
    if check and process.returncode:
        raise EngineError(f"{job} failed:\n{output[-8000:]}\n{log[-4000:]}")
    return subprocess.CompletedProcess(words, process.returncode, output, log)


@contextmanager
def _spark(
    arguments: list[str], environment: Mapping[str, str], **streams: Any
) -> Iterator[subprocess.Popen[str]]:
    installation = engine_cache.spark_home()
    # Executors leave their files in Spark's home, so each job gets one of its own.
    with tempfile.TemporaryDirectory(prefix="spark-") as home:
        for name in ("bin", "jars", "python"):
            Path(home, name).symlink_to(installation / name)
        Path(home, "log4j2.properties").write_text(
            "rootLogger = warn, console\nappender.console.name = console\n"
            "appender.console.type = Console\nappender.console.target = SYSTEM_ERR\n"
        )
        settings = {
            "master": "local-cluster[2,1,1024]",
            "ui.enabled": "false",
            "driver.extraJavaOptions": " ".join(JAVA_OPTIONS),
            "executor.extraJavaOptions": " ".join(JAVA_OPTIONS),
            # A short job would be over before the second executor has started.
            "cores.max": 2,
            "scheduler.minRegisteredResourcesRatio": 1,
            "scheduler.maxRegisteredResourcesWaitingTime": f"{DEADLINE_S}s",
            "sql.shuffle.partitions": 4,
            "sql.warehouse.dir": f"{home}/warehouse",
        }
        lines = (f"spark.{name} {value}\n" for name, value in settings.items())
        Path(home, "spark-defaults.conf").write_text("".join(lines))
        variables = {
            **environment,
            **dict.fromkeys(("SPARK_HOME", "SPARK_CONF_DIR", "SPARK_LOCAL_DIRS"), home),
            **dict.fromkeys(("SPARK_LOCAL_IP", "SPARK_LOCAL_HOSTNAME"), HOST),
            **dict.fromkeys(("PYSPARK_PYTHON", "PYSPARK_DRIVER_PYTHON"), sys.executable),
            "AWS_EC2_METADATA_DISABLED": "true",
            "JAVA_HOME": str(engine_cache.spark_java_home()),
        }
        command = [f"{home}/bin/spark-submit", *arguments]
        with subprocess.Popen(
            command, env=variables, text=True, start_new_session=True, **streams
        ) as process:
            try:
                yield process
            finally:
                with suppress(ProcessLookupError):  # all have ended
                    os.killpg(process.pid, signal.SIGKILL)


def _without_aws() -> dict[str, str]:
    """Returns this process's variables, except those that could lead to a real account."""
    return {name: value for name, value in os.environ.items() if not name.startswith("AWS_")}


INSTALLERS = {
    "kafka": engine_cache.kafka_jars,
    "s3": engine_cache.weed_program,
    "spark": engine_cache.spark_home,
}


def _up() -> None:
    with (
        tempfile.TemporaryDirectory(prefix="engines-") as folder,
        kafka(Path(folder, "kafka")) as broker,
        s3(Path(folder, "s3")) as store,
    ):
        broker.make_topic("readings", 6)
        print(f"Kafka: {broker.address}, with the topic readings (6 partitions)")
        print(f"S3:    {store.endpoint}, with the bucket {store.make_bucket('lake')}\n")
        for name, value in store.environment.items():
            print(f"export {name}={value}")
        print(f"\nCtrl-C stops both and deletes their data and logs in {folder}.", flush=True)
        pid, _ = os.wait()
        ended = broker if broker.process and broker.process.pid == pid else store
        raise EngineError(f"{type(ended).__name__} has stopped:\n{ended.log[-4000:]}")


def main(arguments: list[str]) -> int | str:
    """Runs `scripts/engines`, and returns its exit status or its error."""
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    try:
        match arguments:
            case ["install", *names] if set(names) <= set(INSTALLERS):
                for name in names or INSTALLERS:
                    print(f"{name}: {INSTALLERS[name]()}")
            case ["up"]:
                _up()
            case ["spark-submit", _, *_]:
                with _spark(arguments[1:], os.environ) as process:
                    return process.wait()
            case ["--help" | "-h"]:
                print(USAGE)
            case _:
                return USAGE
    except (EngineError, pytest.skip.Exception) as error:
        return f"engines: {error}"
    except KeyboardInterrupt:
        return 130
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
