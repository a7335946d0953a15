"""Devnets that are taken down when a test ends, however it ends."""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from twinledger.devnet.control import Devnet
from twinledger.devnet.creation import create


@contextmanager
def new_devnet(folder: Path, nodes: int, **options: Any) -> Iterator[Devnet]:
    """Creates a devnet whose nodes the caller starts; the options are those of `create`."""
    devnet = Devnet(create(folder, nodes, **options))
    try:
        yield devnet
    finally:
        devnet.down()


@contextmanager
def running_devnet(folder: Path, nodes: int = 1, **options: Any) -> Iterator[Devnet]:
    """Creates a devnet and starts all its nodes."""
    with new_devnet(folder, nodes, **options) as devnet:
        asyncio.run(devnet.up())
        yield devnet
