"""Runs the pods that Helm renders from the chart, as a kubelet would."""

import os
import shlex
import shutil
from dataclasses import replace
from pathlib import Path
from tempfile import mkdtemp
from typing import Any, Final

import pytest
import yaml

from tests.support.cli.user import until
from tests.support.containers.image import DEPLOY, Image, output_of, require
from tests.support.containers.runtime import Container, Machine, Mount, Process

CHART: Final = DEPLOY / "chart"
_REPLACING: Final = ["--dry-run=client", "-o", "yaml", "|", "kubectl", "replace", "-f", "-"]


def rendered(release: str, *options: str) -> dict[tuple[str, str], Any]:
    """Returns the chart's objects by kind and name."""
    require("helm")
    objects = yaml.safe_load_all(output_of("helm", "template", release, CHART, *options))
    return {(each["kind"], each["metadata"]["name"]): each for each in objects}


def project(folder: Path, files: dict[str, bytes], mode: int, group: int) -> None:
    """Writes a volume as the kubelet does: its files are links through one link that is swapped."""
    version = Path(mkdtemp(prefix="..", dir=folder))
    version.chmod(0o755)
    for key, content in files.items():
        (version / key).write_bytes(content)
        os.chown(version / key, -1, group)
        (version / key).chmod(mode | 0o440)
    (folder / "..next").symlink_to(version.name)
    (folder / "..next").replace(folder / "..data")
    for key in files.keys() - {each.name for each in folder.iterdir()}:
        (folder / key).symlink_to(f"..data/{key}")
    for each in folder.iterdir():
        if each.name not in (*files, "..data", version.name):
            (Path.unlink if each.is_symlink() else shutil.rmtree)(each)


class Pod:
    """The pod of a StatefulSet, which has one init container and one container."""

    def __init__(self, cluster: "Cluster", stateful_set: dict[str, Any]) -> None:
        self._cluster, self._machine = cluster, cluster.machine
        self.stateful_set = stateful_set
        self.name = f"{stateful_set['metadata']['name']}-0"
        self._spec = stateful_set["spec"]["template"]["spec"]
        (self._init,), (self._main,) = self._spec["initContainers"], self._spec["containers"]
        self.address = self._machine.host(self.name)
        self.start()

    def start(self) -> None:
        self.init = self._machine.start(self._container(self._init))
        self.process: Process | None = None

    def wait_until_ready(self) -> None:
        """Starts the container once the init container has ended, and waits for every probe."""
        if self.process is None:
            self.init.output()
            self.process = self._machine.start(self._container(self._main))
        for kind in ("startup", "liveness", "readiness"):
            until(lambda kind=kind: self.probe(kind)[0] == 200, f"the {kind} of {self.name}")

    def probe(self, kind: str) -> tuple[int, str]:
        assert self.process.is_running, self.process.log
        probe = self._main[f"{kind}Probe"]
        ports = {each["name"]: each["containerPort"] for each in self._main["ports"]}
        url = f"http://{self.address}:{ports[probe['httpGet']['port']]}{probe['httpGet']['path']}"
        return self._machine.get(url, "--max-time", probe["timeoutSeconds"])

    def execute(self, container: str, *command: str) -> Process:
        is_init = container == self._init["name"]
        assert (self.init if is_init else self.process).is_running
        return self._machine.execute(
            self._container(self._init if is_init else self._main), *command
        )

    @property
    def grace_seconds(self) -> int:
        return self._spec.get("terminationGracePeriodSeconds", 30)

    def pre_stop(self) -> Process:
        """Runs the hook, which must end within the grace period."""
        hook = self.execute(
            self._main["name"], *self._main["lifecycle"]["preStop"]["exec"]["command"]
        )
        hook.wait(self.grace_seconds)
        return hook

    def stop(self) -> None:
        """Ends the container with SIGTERM, on which it must exit with 0."""
        if self.process is not None:
            assert self.process.stop(self.grace_seconds) == 0, self.process.log
        elif self.init.is_running:
            self.init.stop(self.grace_seconds)

    def claim(self, name: str) -> Path:
        """Returns a volume: a new file system of root, which `fsGroup` opens to the pod."""
        owner = f"0:{self._spec['securityContext']['fsGroup']}"
        path = self._machine.volume(f"{name}-{self.name}", owner, 0o2775)
        (path / "lost+found").mkdir(exist_ok=True)
        return path

    def _container(self, spec: dict[str, Any]) -> Container:
        image, security = self._cluster.image, self._spec["securityContext"]
        base = Container.of(image, self.name)
        mounts = [
            Mount(self._volume(each["name"]), each["mountPath"], each.get("readOnly", False))
            for each in spec["volumeMounts"]
        ]
        variables = {each["name"]: self._value(each) for each in spec.get("env", ())}
        return replace(
            base,
            command=[*spec.get("command", image.config["Entrypoint"]), *spec.get("args", ())],
            environment={**base.environment, **variables},
            user=f"{security['runAsUser']}:{security['runAsGroup']}",
            mounts=mounts,
            folder=spec.get("workingDir", base.folder),
            read_only=spec["securityContext"]["readOnlyRootFilesystem"],
        )

    def _value(self, variable: dict[str, Any]) -> str:
        if "value" in variable:
            return variable["value"]
        reference = variable["valueFrom"]["secretKeyRef"]
        return self._cluster.data["secret", reference["name"]][reference["key"]].decode()

    def _volume(self, name: str) -> Path:
        claims = self.stateful_set["spec"]["volumeClaimTemplates"]
        if name in [each["metadata"]["name"] for each in claims]:
            return self.claim(name)
        (volume,) = [each for each in self._spec["volumes"] if each["name"] == name]
        group = self._spec["securityContext"]["fsGroup"]
        match volume:
            case {"secret": {"secretName": secret, **rest}}:
                return self._cluster.project(
                    "secret", secret, rest.get("defaultMode", 0o644), group
                )
            case {"configMap": {"name": config_map}}:
                return self._cluster.project("configmap", config_map, 0o644, group)
        assert "emptyDir" in volume
        return self._machine.volume(f"{name}-{self.name}")


class Cluster:
    """One release of the chart, and an admin's machine from which `kubectl` and `helm` are run.

    Attributes:
        home: The admin's folder.
        data: The files of each Secret and ConfigMap.
    """

    def __init__(self, machine: Machine, image: Image, release: str) -> None:
        require("helm")
        self.machine, self.image, self._release = machine, image, release
        machine.host(f"{release}-node-0", f"{release}.example")  # as its two Services would
        admin = Container.of(image, f"{release}-admin")
        self.home = machine.volume(admin.host, admin.user, 0o700)
        self._admin = replace(admin, mounts=[Mount(self.home, admin.folder)], read_only=True)
        self.data: dict[tuple[str, str], dict[str, bytes]] = {}
        self._projected: dict[tuple[str, str], tuple[int, int]] = {}
        self._options: list[str] = []
        self.pods: dict[str, Pod] = {}

    def type(self, line: str) -> str:
        """Runs a line on the admin's machine, and returns what it printed."""
        match shlex.split(line):
            case ["kubectl", "create", "secret" as kind, "generic", name, *options]:
                self._create(kind, name, options)
            case ["kubectl", "create", "configmap" as kind, name, *options]:
                self._create(kind, name, options)
            case ["kubectl", "exec", pod, "--container", container, "--", *command]:
                return self.pods[pod].execute(container, *command).output()
            case ["kubectl", "wait", "--for=condition=Ready", pod, _]:
                self.pods[pod.removeprefix("pod/")].wait_until_ready()
            case ["helm", "install", self._release, "scripts/deploy/chart", *options]:
                self.apply(*options)
            case [
                "helm",
                "upgrade",
                self._release,
                "scripts/deploy/chart",
                "--reuse-values",
                *more,
            ]:
                self.apply(*more)
            case ["kubectl" | "helm", *_]:
                pytest.fail(f"nothing here plays this command: {line}")
            case _:
                return self.machine.execute(self._admin, "sh", "-euc", line).output()
        return ""

    def notes(self) -> str:
        command = ["helm", "install", self._release, CHART, "--dry-run=client", *self._options]
        return output_of(*command).partition("NOTES:")[2]

    def apply(self, *options: str) -> None:
        """Renders the chart with these further options, and replaces the pods that have changed."""
        self._options += options
        objects = rendered(self._release, *self._options)
        for (kind, name), each in objects.items():
            if kind == "ConfigMap":
                self.store("configmap", name, {k: v.encode() for k, v in each["data"].items()})
        for (kind, name), each in objects.items():
            old = self.pods.get(f"{name}-0")
            if kind == "StatefulSet" and (old is None or old.stateful_set != each):
                if old is not None:
                    old.stop()
                self.pods[f"{name}-0"] = Pod(self, each)

    def _create(self, kind: str, name: str, options: list[str]) -> None:
        is_replacing = options[-len(_REPLACING) :] == _REPLACING
        assert ((kind, name) in self.data) == is_replacing
        files = {}
        for option in options[: -len(_REPLACING)] if is_replacing else options:
            key, _, source = option.removeprefix("--from-file=").rpartition("=")
            path = self.home / source
            for file in path.iterdir() if path.is_dir() else [path]:
                files[key or file.name] = file.read_bytes()
        self.store(kind, name, files)

    def store(self, kind: str, name: str, files: dict[str, bytes]) -> None:
        """Sets a Secret or ConfigMap, and updates it where it is mounted."""
        self.data[kind, name] = files
        if (kind, name) in self._projected:
            self._write(kind, name)

    def project(self, kind: str, name: str, mode: int, group: int) -> Path:
        """Returns the folder that holds the files of a Secret or ConfigMap."""
        if (kind, name) not in self._projected:
            self._projected[kind, name] = mode, group
            self._write(kind, name)
        return self.machine.volume(f"{kind}-{name}")

    def _write(self, kind: str, name: str) -> None:
        folder, files = self.machine.volume(f"{kind}-{name}"), self.data[kind, name]
        project(folder, files, *self._projected[kind, name])
