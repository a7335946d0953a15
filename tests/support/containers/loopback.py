"""Runs the commands of pods and services without the image, as processes on loopback."""

import os
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from tempfile import NamedTemporaryFile
from typing import Any

import requests

from tests.support.cli.user import WITHIN_S, until
from tests.support.containers.cluster import project
from twinledger.devnet.creation import free_ports


def pod_of(objects: dict[tuple[str, str], Any], part: str) -> dict[str, Any]:
    return objects["StatefulSet", f"a-{part}"]["spec"]["template"]["spec"]


def replaced(text: str, replacements: Mapping[str, str]) -> str:
    for old, new in replacements.items():
        text = text.replace(old, new)
    return text


@contextmanager
def serving(
    arguments: Sequence[str], variables: Mapping[str, str], folder: Path, probes: str
) -> Iterator[None]:
    """Runs `twinledger` with only these variables, and waits until it is ready."""
    command = [sys.executable, "-m", "twinledger.cli", *arguments]

    def is_ready() -> bool:
        assert process.poll() is None, Path(log.name).read_text()
        try:
            return requests.get(f"http://{probes}/readyz", timeout=WITHIN_S).ok
        except requests.ConnectionError:
            return False

    with (
        NamedTemporaryFile(dir=folder, suffix=".log", delete=False) as log,
        subprocess.Popen(command, env=variables, cwd=folder, stdout=log, stderr=log) as process,
    ):
        try:
            until(is_ready, f"the readiness of the process that writes {log.name}")
            yield
        finally:
            process.terminate()


class LocalPod:
    """A pod as processes on loopback, with its file system below a folder."""

    def __init__(self, root: Path, spec: dict[str, Any]) -> None:
        self._root, self._spec = root, spec
        (self._main,) = spec["containers"]
        self._mounts = {each["name"]: each["mountPath"] for each in self._main["volumeMounts"]}
        for path in self._mounts.values():
            (root / path[1:]).mkdir(parents=True)
        self._variables: dict[str, str] = {}
        self.address, self.probes = (f"127.0.0.1:{each}" for each in free_ports(2))
        self._replaced = {"0.0.0.0:7443": self.address, "0.0.0.0:7301": self.probes}
        for path in ("/run/secrets", "/var/lib/twinledger", "/etc/twinledger", "/etc/connector"):
            self._replaced[path] = f"{root}{path}"

    def store(self, name: str, files: dict[str, str]) -> None:
        """Sets a Secret or ConfigMap, which the pod must use."""
        if {"secretRef": {"name": name}} in self._main.get("envFrom", ()):
            self._variables |= files
            return
        (volume,) = (
            each
            for each in self._spec["volumes"]
            if name
            in (each.get("secret", {}).get("secretName"), each.get("configMap", {}).get("name"))
        )
        mode = volume.get("secret", {}).get("defaultMode", 0o644)
        folder = self._root / self._mounts[volume["name"]][1:]
        contents = {key: self._here(text).encode() for key, text in files.items()}
        project(folder, contents, mode, os.getegid())

    def _here(self, text: str) -> str:
        return replaced(text, self._replaced)

    @contextmanager
    def running(self) -> Iterator[None]:
        subprocess.run([*map(self._here, self._spec["initContainers"][0]["command"])], check=True)
        variables = {each["name"]: self._here(each["value"]) for each in self._main["env"]}
        arguments = [*map(self._here, self._main["args"])]
        with serving(arguments, self._variables | variables, self._root, self.probes):
            yield
