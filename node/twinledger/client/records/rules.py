"""The rules that act by themselves, as reads return them. Access rules are in ``access``."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from twinledger.consortium.members import CONSORTIUM_KEY, Consortium
from twinledger.ledger.json_form import record_to_json
from twinledger.twins.records import Origin
from twinledger.twins.rules import listing, records
from twinledger.twins.rules.printing import print_rule
from twinledger.v1.rule_pb2 import RuleDefinition


@dataclass(frozen=True, slots=True)
class RuleRecord:
    """One version of a rule, and whom it binds.

    Attributes:
        name: The rule's full name, such as `acme/service`.
        version: The number of this version, from 1.
        latest: The number of the rule's newest version.
        definition: Its syntax tree.
        origin: The transaction that added it.
        accepted_by: The members whose twins it binds, by name; none if it is disabled.
        disabled: Whether it was disabled everywhere or its member was removed. Both are final.
        offered_to: The other members that may accept it; None if it creates no twins, so all may.
    """

    name: str
    version: int
    latest: int
    definition: RuleDefinition
    origin: Origin
    accepted_by: tuple[str, ...]
    disabled: bool
    offered_to: tuple[str, ...] | None

    @property
    def id(self) -> str:
        """The name of this version, such as `acme/service@2`."""
        return records.version_name(self.name, self.version)

    @property
    def member(self) -> str:
        """The member that added it, and with whose rights it acts."""
        return self.name.partition("/")[0]

    @property
    def kind(self) -> str:
        """One of `require`, `derive` and `when`."""
        return self.definition.WhichOneof("kind") or ""

    @property
    def text(self) -> str:
        """The rule as text, printed from the syntax tree that the nodes execute."""
        return print_rule(self.definition)

    def to_json(self) -> Any:
        """Returns its JSON form, which includes the id, the kind and the text."""
        return record_to_json(self, id=self.id, kind=self.kind, text=self.text)


def rule_names(state: Mapping[bytes, bytes]) -> list[str]:
    """Returns the names of the rules among some records of the state, in their order."""
    keys = [key for key in state if key.startswith(records.RULES)]
    return [key.removeprefix(records.RULES).decode(errors="replace") for key in keys]


def versions_of(name: str, state: Mapping[bytes, bytes], wanted: int) -> Iterator[RuleRecord]:
    """Yields the versions of a rule that `listing.listed_versions` returns.

    Raises:
        LedgerError: DATA_DAMAGED if a record is malformed or missing.
    """
    members = member_names(state)
    head = records.RuleHead.decode(state[records.rule_key(name)])
    accepted = listing.accepted_versions(state.get, name, members)
    for version in listing.listed_versions(head, accepted, wanted):
        key = records.version_key(records.version_name(name, version))
        stored = records.VersionRecord.decode(state.get(key, b""))
        disabled = version <= head.withdrawn or name.partition("/")[0] not in members
        by = () if disabled else tuple(each for each in accepted if accepted[each] == version)
        definition = stored.definition.to_message()
        yield RuleRecord(
            name, version, head.latest, definition, stored.origin, by, disabled, stored.offered_to
        )


def member_names(state: Mapping[bytes, bytes]) -> list[str]:
    """Returns the members in the consortium's record, or raises DATA_DAMAGED."""
    return [each.name for each in Consortium.decode(state.get(CONSORTIUM_KEY, b"")).members]
