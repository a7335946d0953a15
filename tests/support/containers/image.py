"""Builds the image on a base from this machine's Debian mirror, so that no registry is needed."""

import json
import os
import shutil
import ssl
import subprocess
import sys
from ast import literal_eval
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import pytest

ROOT: Final = Path(__file__).resolve().parents[3]
DEPLOY: Final = ROOT / "scripts" / "deploy"
_PIP_SETTINGS: Final = ("index-url", "extra-index-url", "trusted-host", "proxy")
_PACKAGES: Final = {
    "helm": "conda-forge's kubernetes-helm",
    "docker-compose": "conda-forge's docker-compose",
    "ip": "Debian's iproute2",
    "mosquitto_pub": "Debian's mosquitto-clients",
}


def require(*programs: str) -> None:
    """Skips the test unless these programs are installed."""
    for program in programs:
        if shutil.which(program) is None:
            package = _PACKAGES.get(program, f"Debian's {program}")
            pytest.skip(f"{program} is not on the path; install {package}")


def output_of(*command: object, text: str | None = None) -> str:
    """Runs a program of this machine that must succeed."""
    words = [str(word) for word in command]
    done = subprocess.run(words, input=text, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{words}\n{done.stdout[-4000:]}\n{done.stderr[-4000:]}"
    return done.stdout


@dataclass(frozen=True)
class Image:
    """A built image.

    Attributes:
        root: Its file system.
        config: Its OCI configuration: User, Env, Entrypoint and so on.
        version: What `twinledger --version` printed under `buildah run`.
    """

    root: Path
    config: dict[str, Any]
    version: str

    @property
    def environment(self) -> dict[str, str]:
        return dict(each.split("=", 1) for each in self.config["Env"])


@contextmanager
def built_image() -> Iterator[Image]:
    """Builds the image, and removes all its layers afterwards: they take several gigabytes."""
    if os.geteuid() != 0:
        pytest.skip("building and running the image needs root")
    require("debootstrap", "buildah", "ip", "curl")
    with TemporaryDirectory(prefix="twinledger-image-") as name:
        folder = Path(name)
        buildah = ["buildah", "--storage-driver=vfs", f"--root={folder}/store"]
        buildah.append(f"--runroot={folder}/run")
        _make_base(buildah, folder / "base")
        secrets = [f"--secret=id={path.name},src={path}" for path in _build_settings(folder)]
        options = ["--isolation=chroot", "--pull-never", "--build-arg=BASE=localhost/base"]
        options += [f"--file={DEPLOY}/Dockerfile", "--tag=localhost/twinledger"]
        output_of(*buildah, "build", *options, *secrets, ROOT)
        yield opened_image(buildah)


def opened_image(buildah: list[str]) -> Image:
    """Unpacks the image localhost/twinledger of a store."""
    container = output_of(*buildah, "from", "--pull-never", "localhost/twinledger").strip()
    config = json.loads(output_of(*buildah, "inspect", container))["OCIv1"]["config"]
    run = [*buildah, "run", "--isolation=chroot", container, "--", *config["Entrypoint"]]
    root = Path(output_of(*buildah, "mount", container).strip())
    return Image(root, config, output_of(*run, "--version").strip())


def _make_base(buildah: list[str], folder: Path) -> None:
    targets = ["apt-get", "indextargets", "--no-release-info", "--format", "$(RELEASE) $(REPO_URI)"]
    sources = [line.split() for line in output_of(*targets).splitlines()]
    mirrors = [address for release, address in sources if release == "bookworm"]
    if not mirrors:
        pytest.skip("apt's settings name no mirror of Debian 12 (bookworm)")
    proxy = output_of("apt-config", "dump", "--format", "%v", "Acquire::http::Proxy").split()
    options = ["--variant=minbase", "bookworm", folder, mirrors[0]]
    output_of("env", *(f"http_proxy={each}" for each in proxy), "debootstrap", *options)
    output_of("chroot", folder, "apt-get", "clean")
    _add_python(folder)
    container = output_of(*buildah, "from", "scratch").strip()
    output_of(*buildah, "add", container, folder, "/")
    output_of(*buildah, "commit", "--rm", container, "localhost/base")
    shutil.rmtree(folder)


def _add_python(root: Path) -> None:
    """Puts this Python on the base's path, as Docker's image `python` does with its own."""
    home = Path(sys.base_prefix).resolve()
    if "conda-forge" not in sys.version:
        pytest.skip("the image's base needs a Python from conda-forge, which brings its libraries")
    shutil.copytree(home, root / home.relative_to("/"), symlinks=True)
    (root / "usr/local/bin/python3").symlink_to(home / "bin/python3")


def _build_settings(folder: Path) -> list[Path]:
    """Writes how this machine reaches its packages, as the secrets that the Dockerfile takes."""
    listed = output_of(sys.executable, "-m", "pip", "config", "list").splitlines()
    lines = sorted(listed, key=lambda line: line.startswith(":env:"))  # variables override files
    pairs = (line.split("=", 1) for line in lines)
    pip = {name.rpartition(".")[2]: literal_eval(value) for name, value in pairs}
    settings = [f"{name} = {' '.join(pip[name].split())}" for name in _PIP_SETTINGS if name in pip]
    apt = output_of("apt-config", "dump", "Acquire::http", "Acquire::https").splitlines()
    authorities = pip.get("cert") or ssl.get_default_verify_paths().cafile
    texts = {
        "ca": Path(authorities).read_text(),
        "pip": "\n".join(["[global]", "cert = /run/secrets/ca", *settings]),
        "apt": "\n".join([*apt, 'Acquire::https::CaInfo "/run/secrets/ca";']),
    }
    for name, text in texts.items():
        (folder / name).write_text(text + "\n")
    return [folder / name for name in texts]
