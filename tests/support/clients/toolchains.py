"""The built Go and TypeScript clients. Without its toolchain, a test of a client is skipped."""

import subprocess
from functools import cache
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[3]
CLIENTS = ROOT / "proto" / "clients"
UNAVAILABLE = 69


def run(*command: str | Path, cwd: Path = ROOT, **options) -> str:
    """Returns the output of a program that must succeed."""
    done = subprocess.run(command, cwd=cwd, capture_output=True, text=True, check=False, **options)
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout


def go_module() -> Path:
    """Returns the folder of the Go client, which is compiled into Go's own cache."""
    return _client("go")


def npm_package() -> Path:
    """Returns the folder of the TypeScript client, with `node_modules` and a current `dist`."""
    return _client("typescript")


def _client(language: str) -> Path:
    done = _build(language)
    if done.returncode == UNAVAILABLE:
        pytest.skip(done.stdout.strip())
    assert done.returncode == 0, done.stdout + done.stderr
    return CLIENTS / language


@cache
def _build(language: str) -> subprocess.CompletedProcess[str]:
    command = [ROOT / "scripts" / "clients", "build", language]
    return subprocess.run(command, capture_output=True, text=True, check=False)
