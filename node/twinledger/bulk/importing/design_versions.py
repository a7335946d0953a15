"""Identifies each file of a building model, so that an earlier one does not pass for a revision."""

import re
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from hashlib import sha256
from itertools import islice
from pathlib import Path
from typing import Final, NamedTuple

_MIB: Final = 1 << 20
_MIBS_MAX: Final = 1024
"""No reader takes a larger file."""
_EXPORTED: Final = re.compile(rb"FILE_NAME\s*\([^']*+'(?:[^']|'')*+'\s*,[^']*+'([^']{10,40})'")


class Version(NamedTuple):
    """A file's digest, and the time of its export in UTC if its header states one."""

    digest: str = ""
    exported: str = ""


def version_of(path: Path) -> Version:
    """Reads a file's version. A time without a zone counts as UTC."""
    with path.open("rb") as file:
        digest, exported = sha256(head := file.read(_MIB)), ""
        for chunk in islice(iter(partial(file.read, _MIB), b""), _MIBS_MAX):
            digest.update(chunk)
    if match := _EXPORTED.search(head.partition(b"ENDSEC")[0][: 1 << 16]):
        with suppress(ValueError, OverflowError):
            time = datetime.fromisoformat(match[1].decode())
            time = time.astimezone(UTC) if time.tzinfo else time
            exported = time.replace(tzinfo=None).isoformat(timespec="seconds")
    return Version(digest.hexdigest()[:16], exported)
