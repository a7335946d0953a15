"""The programs of Kafka, SeaweedFS and Spark, installed once into the user's cache."""

import fcntl
import hashlib
import os
import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

KAFKA_JARS = ("org.apache.kafka:kafka_2.13:4.4.0", "org.slf4j:slf4j-simple:1.7.36")
SEAWEEDFS = "seaweedfs==4.18"
PYSPARK = "pyspark==4.1.4"
SPARK_JAVA = "openjdk=21"
"""Iceberg has no runtime for a Spark after 4.1, and that one fails on Java 25."""
SPARK_JARS = (
    "org.apache.iceberg:iceberg-spark-runtime-4.1_2.13:1.12.0",
    "org.apache.iceberg:iceberg-aws-bundle:1.12.0",
    "org.xerial:sqlite-jdbc:3.55.0.0",
    "org.postgresql:postgresql:42.7.15",
)
COPY_JARS = "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies"
INSTALL_TIMEOUT_S = 1800

REMEDIES = {
    "java": "sudo apt-get install default-jre-headless",
    "mvn": "sudo apt-get install maven",
    "micromamba": "see https://mamba.readthedocs.io",
}


class EngineError(Exception):
    """An engine could not be installed or started, or its job failed."""


def kafka_jars() -> Path:
    """Returns the folder of the broker's class path."""
    _find_program("java")
    return _installed("kafka", KAFKA_JARS, lambda folder: _copy_jars(folder, KAFKA_JARS)) / "jars"


def weed_program() -> Path:
    """Returns SeaweedFS's program."""
    return _from_conda_forge("seaweedfs", SEAWEEDFS) / "bin/weed"


def spark_java_home() -> Path:
    """Returns the folder of a Java that Spark runs on."""
    return _from_conda_forge("java", SPARK_JAVA) / "lib/jvm"


def _from_conda_forge(name: str, package: str) -> Path:
    def install(folder: Path) -> None:
        options = ("--yes", "--quiet", "--override-channels", "--channel=conda-forge")
        run(_find_program("micromamba"), "create", *options, f"--prefix={folder}/conda", package)

    return _installed(name, (package,), install) / "conda"


def spark_home() -> Path:
    """Returns the folder of a Spark that has Iceberg and the JDBC drivers on its class path."""

    def install(folder: Path) -> None:
        _find_program("mvn")  # before the long download
        # Spark gives its jobs its own zip files of pyspark and py4j, so any Python can use them.
        options = ("--quiet", "--no-deps", "--no-compile", f"--target={folder}")
        run(sys.executable, "-m", "pip", "install", *options, PYSPARK)
        _copy_jars(folder / "pyspark", SPARK_JARS, "-DexcludeTransitive")

    spark_java_home()
    return _installed("spark", (PYSPARK, *SPARK_JARS), install) / "pyspark"


def run(*command: str) -> None:
    """Runs a step of an installation, whose output matters only if it fails."""
    result = subprocess.run(
        command, capture_output=True, text=True, check=False, timeout=INSTALL_TIMEOUT_S
    )
    if result.returncode:
        raise EngineError(f"{command[0]} failed:\n{result.stdout}{result.stderr}")


def _find_program(name: str) -> str:
    return shutil.which(name) or pytest.skip(f"{name} is not installed: {REMEDIES[name]}")


def _installed(name: str, versions: tuple[str, ...], install: Callable[[Path], None]) -> Path:
    """Returns the folder for these versions. An installation that was interrupted is repeated."""
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "twinledger-engines"
    digest = hashlib.sha256(" ".join(versions).encode()).hexdigest()
    folder = cache.resolve() / f"{name}-{digest[:8]}"
    cache.mkdir(parents=True, exist_ok=True)
    with (cache / f"{name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (folder / "ready").exists():
            sys.stderr.write(f"Installing {name} into {folder}; this is done once.\n")
            if folder.exists():
                shutil.rmtree(folder)
            folder.mkdir()
            install(folder)
            (folder / "ready").write_text("\n".join(versions) + "\n")
    return folder


def _copy_jars(folder: Path, artifacts: tuple[str, ...], *options: str) -> None:
    """Has Maven put the artifacts into `folder/jars`."""
    coordinates = "<groupId>{}</groupId><artifactId>{}</artifactId><version>{}</version>".format
    wanted = (f"<dependency>{coordinates(*each.split(':'))}</dependency>" for each in artifacts)
    (folder / "pom.xml").write_text(
        f"<project><modelVersion>4.0.0</modelVersion>{coordinates('local', 'engines', 1)}"
        f"<dependencies>{''.join(wanted)}</dependencies></project>"
    )
    maven = (_find_program("mvn"), "--batch-mode", "--quiet", "--strict-checksums")
    run(*maven, f"--file={folder}/pom.xml", COPY_JARS, f"-DoutputDirectory={folder}/jars", *options)
