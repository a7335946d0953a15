"""The interface of a format's plug-in: recognize, read and plan, export, and check an erasure.

``docs/plugins.md`` shows a small one. Every import loads all formats, so a plug-in's module imports
its libraries only in the methods that use them.
"""

import json
import re
from collections.abc import Iterator, Sequence
from functools import cache
from typing import TYPE_CHECKING, ClassVar, Final

from twinledger.bulk.records import FormatEntry, Record
from twinledger.bulk.source_file import SourceFile
from twinledger.client.content.guards import ContentGuard
from twinledger.core.inputs.findings import findings
from twinledger.core.ledger.errors import Code
from twinledger.system.plugins import FORMATS, Plugins, load_plugins
from twinledger.system.warning import warn

if TYPE_CHECKING:
    from twinledger.bulk.exporting.documents import DocumentExport
    from twinledger.bulk.importing.format_planner import FormatPlanner
    from twinledger.bulk.importing.plan import Choices
    from twinledger.bulk.writers.writer import Output

_SIGNATURE_BYTES: Final = 8192


class Format(ContentGuard):
    """A file format. A subclass needs a `title`, `read`, and a `signature` or `recognizes`.

    The name of its entry point is its name for `export --format`.

    Attributes:
        title: What people call the format.
        signature: A pattern for the start of its files' text, in which case does not matter. With
            one, its files are also found in folders and packages.
        options: The options of an import that only this format heeds, as fields of `Choices`.
        library: The module and the extra that reading needs, if `client` lacks it.
        can_export: Whether it has a `writer` or `export`.
        suffix: The ending with which an export's name chooses this format, if any.
    """

    title: ClassVar[str]
    signature: ClassVar[str] = ""
    options: ClassVar[tuple[str, ...]] = ()
    library: ClassVar[tuple[str, str] | None] = None
    can_export: ClassVar[bool] = False
    suffix: ClassVar[str] = ""

    def has_signature(self, start: bytes) -> bool:
        """Returns whether the first bytes of a file match `signature`."""
        start = start[:_SIGNATURE_BYTES]
        text = start.decode(json.detect_encoding(start), "replace").lstrip()
        return bool(self.signature and re.match(self.signature, text, re.DOTALL | re.IGNORECASE))

    def recognizes(self, file: SourceFile) -> bool:
        """Returns whether a file is of this format. A file that two formats claim is refused."""
        return self.has_signature(file.start)

    def read(self, file: SourceFile) -> Iterator[Record]:
        """Yields the twins, relationships and samples of a file that it has recognized."""
        raise NotImplementedError

    def plan(
        self, entries: Sequence[FormatEntry], choices: "Choices", timeout_seconds: float | None
    ) -> "FormatPlanner":
        """Returns the planner of the `FormatEntry`s that `read` has yielded, if it yields any."""
        raise NotImplementedError

    def writer(self) -> "type[Output]":
        """Returns a `Writer`, which is given the whole ledger. Without one, `export` is called."""
        from twinledger.bulk.writers.writer import Output  # noqa: PLC0415 - only exports need it

        return Output

    async def export(self, export: "DocumentExport") -> None:
        """Reads what it needs from the ledger, and writes the file."""
        raise NotImplementedError


@cache
def formats() -> Plugins[Format]:
    """Returns the installed formats."""
    return load_plugins(FORMATS, Format)


def format_with_signature(start: bytes) -> Format | None:
    """Returns a format whose signature the first bytes of a file have."""
    return next((known for known in formats().loaded.values() if known.has_signature(start)), None)


def warn_of_failed_formats() -> None:
    """Names each format that failed to load, since its files are not recognized."""
    failures = formats().failures.values()
    warn(findings(Code.PLUGIN_FAILED, [failure.summary for failure in failures]), may_raise=False)
