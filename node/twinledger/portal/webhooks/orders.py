"""The operator's orders to a webhook, which a mirror carries out whenever it next runs.

An order is an empty file beside the cursor, and its name says all. So only the mirror writes the
cursor, and it can read an order whichever user has given it.
"""

import os
import re
from contextlib import suppress
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path

from twinledger.system.files import durable
from twinledger.system.files.user_files import errors_naming


class Action(StrEnum):
    """What an order asks for."""

    RESUME = "resume"
    RESEND = "resend"
    DISCARD = "discard"


@dataclass(frozen=True, slots=True)
class Order:
    """An action, and the numbers of the entries that it is for."""

    action: Action
    numbers: range = range(0)


def give(folder: Path, name: str, order: Order) -> None:
    """Stores an order for a webhook, or raises CONFIG_INVALID."""
    path = folder / f"{name}.{order.action}.{order.numbers.start}-{order.numbers.stop}"
    with errors_naming(path), suppress(FileExistsError):
        durable.create(path, b"")


def read_pending(folder: Path, name: str) -> dict[Path, Order]:
    """Returns a webhook's orders by their files, or raises CONFIG_INVALID."""
    form = re.compile(rf"{name}\.({'|'.join(Action)})\.([0-9]+)-([0-9]+)")
    files = []
    with errors_naming(folder), suppress(FileNotFoundError):
        files = os.listdir(folder)  # noqa: PTH208 - it runs for every batch
    orders = {}
    for match in filter(None, map(form.fullmatch, files)):
        action, start, stop = match.groups()
        orders[folder / match.string] = Order(Action(action), range(int(start), int(stop)))
    return orders
