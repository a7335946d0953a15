"""A member's secret key, the pseudonyms that follow from it, and the index of known names.

Both are private content of one twin, for that member alone. Without the key, nobody can test
whether a twin is of a certain patient, or a series of a certain test.
"""

import hmac
import json
import re
from collections import defaultdict
from collections.abc import Iterable
from itertools import islice
from typing import Final

from twinledger.client.connection.session import Session
from twinledger.client.content.opening import Opener
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.twins import Twin
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.twins.content.records import Content
from twinledger.plugins.fhir.documents.resources import PATIENT, Resource, kind_of
from twinledger.plugins.fhir.documents.results import Measure
from twinledger.plugins.fhir.stored.dossiers import PREFIX, is_patient
from twinledger.plugins.fhir.stored.logs import Log, damaged

KEY: Final = "key"
_HEX: Final = re.compile(r"[0-9a-f]{64}")
MENTION: Final = "mention "
"""Before a name in the index: the twin only refers to it. An erasure asks for these."""
_NAMES_PER_LINE: Final = 10_000


class Register:
    """The key and the index, as one import or erasure finds them.

    Attributes:
        member: The member that imports.
        twin_id: The twin that has them.
        twin: That twin, if it exists.
        key: The key, in hex.
        is_new: Whether the ledger lacks the key.
        readers: The readers of both.
        log: The index: for each twin, the pseudonyms of the names that lead to it.
        incomplete: The twins with a line that lacks the references in contained resources.
    """

    def __init__(self, member: str, source: str, new_key: str = "") -> None:
        self.member: str = member
        self._source = source
        self.twin_id: str = f"{PREFIX}{member}-key"
        self.twin: Twin | None = None
        self.key: str = new_key
        self.is_new: bool = True
        self.readers: tuple[str, ...] = (f"member:{member}",)
        self.log: Log = Log("index")
        self.incomplete: set[str] = set()
        self._twins: dict[str, tuple[str, ...]] = {}
        self._added = defaultdict[str, list[str]](list)

    async def read(
        self, session: Session, reads: Reads, opener: Opener, timeout_seconds: float | None
    ) -> None:
        """Reads both, or raises if the key is there but cannot be used."""
        with suppress_codes(Code.TWIN_NOT_FOUND):
            self.twin = await reads.complete_twin(self.twin_id, timeout_seconds)
        if self.twin is None or (content := self._key_record(self.twin)) is None:
            return
        try:
            key = (await opener.open_one(content.reference, frozenset(), timeout_seconds)).value
            lines = await self.log.read(session, opener.holders, self.twin, timeout_seconds)
        except LedgerError as error:
            raise self._unreadable() if error.code is Code.NOT_A_READER else error from None
        if not (isinstance(key, str) and _HEX.fullmatch(key)):
            raise damaged(content.reference)
        self.key = key
        self.is_new = False
        self.readers = content.readers
        try:
            for line in (json.loads(line) for _, line in lines):
                for name in line["names"]:
                    self._twins[name] = (*self._twins.get(name, ()), str(line["twin"]))
                if "contained" not in line:
                    self.incomplete.add(str(line["twin"]))
        except ValueError, TypeError, KeyError, RecursionError:
            raise damaged(f"the index of {self.twin_id}") from None

    def _key_record(self, twin: Twin) -> Content | None:
        content = next(
            (content for content in twin.contents if content.path == f"reported/{KEY}"), None
        )
        if twin.owner != self.member or (content and content.reference.member != self.member):
            detail = f"another member owns or wrote {self.twin_id}, and could undo the pseudonyms"
            step = f"Have it transferred to {self.member}, and set a new key (docs/fhir.md)."
            raise LedgerError(Code.ACCESS_DENIED, detail, next_step=step)
        if twin.partial:
            raise self._unreadable()
        if content and content.erased:
            detail = f"the key of {self.twin_id}, without which no import finds its earlier twins"
            step = "To begin again with new twins, set a new key (docs/fhir.md)."
            raise LedgerError(Code.CONTENT_ERASED, detail, next_step=step)
        return content

    def _unreadable(self) -> LedgerError:
        step = f"Import as an identity that may read all of {self.twin_id}."
        return LedgerError(Code.NOT_A_READER, f"the key in {self.twin_id}", next_step=step)

    def _pseudonym(self, length: int, *parts: str) -> str:
        message = json.dumps([self._source, *parts], separators=(",", ":")).encode()
        return hmac.digest(bytes.fromhex(self.key), message, "sha256").hex()[:length]

    def twin_of(self, name: str) -> str:
        """Returns the id of the twin for a Patient or a Device."""
        source = self._source and f":{self._source}"
        kind = kind_of(name).lower()
        return f"{PREFIX}{self.member}{source}-{kind}-{self._pseudonym(20, 'twin', name)}"

    def series_of(self, twin_id: str, measure: Measure) -> str:
        """Returns the name of a series. For the same test it differs from twin to twin."""
        return f"results/r{self._pseudonym(12, 'series', twin_id, *measure)}"

    def twins_with(self, name: str) -> tuple[str, ...]:
        """Returns the twins that have had a resource with `name` as its name or alias."""
        return self._twins.get(self._pseudonym(24, "name", name), ())

    def patients_of(self, resource: Resource) -> set[str]:
        """Returns the twins of the patients whom a resource surely names. They need not exist."""
        patients = set[str]()
        for name in resource.mentions:
            is_id = name.startswith(f"{PATIENT}/")
            twin_ids = (self.twin_of(name),) if is_id else self.twins_with(name)
            patients.update(filter(is_patient, twin_ids if len(twin_ids) == 1 else ()))
        return patients

    def note(self, twin_id: str, names: Iterable[str]) -> None:
        """Adds names to the index."""
        for name in (self._pseudonym(24, "name", name) for name in names):
            if twin_id not in (known := self._twins.get(name, ())):
                self._twins[name] = (*known, twin_id)
                self._added[twin_id].append(name)

    def conclude(self) -> None:
        """Turns the added names into lines of the log."""
        for twin_id, added in self._added.items():
            rest = iter(added)
            while names := [*islice(rest, _NAMES_PER_LINE)]:
                line = {"twin": twin_id, "names": names, "contained": True}
                self.log.added[json.dumps(line)] = None
