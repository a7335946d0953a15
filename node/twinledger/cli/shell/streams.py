"""Handles standard output and error that cannot be written, as with a closed pipe or full disk."""

import os
import sys
from pathlib import Path
from typing import TextIO


def drop_output(stream: TextIO) -> None:
    """Sends what a stream has buffered, and all that is written to it later, nowhere."""
    with Path(os.devnull).open("wb") as nowhere:
        os.dup2(nowhere.fileno(), stream.fileno())


def drop_failed_output() -> None:
    """For a command that has failed: else Python retries the write at exit, and exits with 120."""
    for stream in filter(None, (sys.__stdout__, sys.__stderr__)):
        try:
            stream.flush()
        except OSError:
            drop_output(stream)
