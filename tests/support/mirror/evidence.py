"""A chain in memory with a mirror's database, from which cases are assembled."""

from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from tests.support.execution.chain import START_US, UTILITY, Judged, key_proof, signer
from tests.support.mirror.mirrored import certified
from tests.support.proofs.files import Ledger
from tests.support.proofs.world import founded
from twinledger.client import operations as op
from twinledger.core.consortium.members import CONSORTIUM_KEY
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Permission
from twinledger.mirror.cases.assembling import assemble
from twinledger.mirror.cases.request import Case, CaseRequest
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.writing import Writer
from twinledger.mirror.past.progress import no_progress
from twinledger.mirror.reading.view import View

MEMBERS = ("maker", "plant", "utility")
GUEST = "plant/guest"
OLD_US = int(datetime(2013, 12, 1, tzinfo=UTC).timestamp()) * 1_000_000


class Archive(Ledger):
    """Its blocks reach the database when a case is asked for. Close it."""

    def __init__(self, url: str | Path, members: Any = MEMBERS) -> None:
        super().__init__(founded("three", members))
        self.database = Database.open(url)
        self._writer = Writer(self.database, self.genesis.chain_id)
        self._unstored = [certified(self.newest)]

    def append(self, *transactions: bytes, time_us: int | None = None) -> list[Judged]:
        results = super().append(*transactions, time_us=time_us)
        self._unstored.append(certified(self.newest))
        # Only the head is proven from these copies of the state, which would fill the memory.
        self.states[-2] = {CONSORTIUM_KEY: self.states[-2][CONSORTIUM_KEY]}
        return results

    def run(self, *operations: Any, by: Any = (UTILITY,)) -> None:
        """Makes a block of one transaction, which must take effect."""
        assert self.append(self.sign(*operations, by=by))[0].committed, self.newest.refusals

    def wait_until(self, time_us: int) -> None:
        """Makes an empty block at a time."""
        self.append(time_us=time_us)

    @contextmanager
    def view(self, by: str = "utility/admin") -> Iterator[View]:
        if self._unstored:
            builder = self.builder()
            self._writer.append(self._unstored, proof=builder.bundle(builder.head_claim()))
            self._unstored = []
        with self.database.reading(None) as connection:
            yield View.open(connection, by, self.now_us)

    def case(self, *request: Any, by: str = "utility/admin", **options: Any) -> Case:
        with self.view(by) as view:
            return assemble(view, no_progress, CaseRequest(*request, **options))

    def close(self) -> None:
        self._writer.close()
        self.database.close()


def day(number: float) -> int:
    return START_US + int(number * DAY_US)


def old(hours: float) -> int:
    return OLD_US + int(hours * HOUR_US)


def admit_guest(archive):
    key = signer(GUEST).key.public_key
    admit = op.admit_identity(GUEST, key, Role.OPERATOR, key_proof=key_proof(key, GUEST))
    archive.run(admit, by=[signer("plant/admin")])


def granting(twin_id, *paths):
    rules = (op.rule(f"identity:{GUEST}", [Permission.READ], path=each) for each in paths)
    return [op.put_rule(twin_id, each) for each in rules]


def facts(case: Case) -> dict[str, Any]:
    return case.proof.proven.claim.facts


def courses(case: Case) -> dict[str, list[Any]]:
    """Returns the values of each property, under names such as `pack soh`."""
    return {
        f"{each['twin']} {each['path']}": [point["value"] for point in each["points"]]
        for each in facts(case)["values"]
    }


def entries(case: Case, *kinds: str) -> list[tuple[str, int]]:
    """Returns the kind and time of the timeline's entries."""
    timeline = facts(case)["timeline"]
    return [(it["kind"], it["time_us"]) for it in timeline if not kinds or it["kind"] in kinds]


def owners(case: Case) -> list[str]:
    twins = (it for state in facts(case)["states"] for it in state["twins"])
    return [*dict.fromkeys(each["owner"] for each in twins if each["id"] == case.twin_id)]
