"""The rules that act by themselves, as reads return them. Access rules are in ``access``."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from twinledger.client.records.receipts import TransactionReceipt
from twinledger.core.consortium.members import CONSORTIUM_KEY, Consortium
from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.json_form import record_to_json
from twinledger.core.ledger.untrusted import printable
from twinledger.core.proofs.wording import phrases
from twinledger.core.twins.records import Origin
from twinledger.core.twins.rules import listing, records
from twinledger.core.twins.rules.printing import print_rule
from twinledger.v1 import twin_service_pb2
from twinledger.v1.rule_pb2 import RuleDefinition


class RuleVersion:
    """The properties that follow from a version's name, number and syntax tree."""

    __slots__ = ()

    name: str
    version: int
    definition: RuleDefinition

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

    @property
    def edition(self) -> int:
        """1, or 2 for a rule that sees every sample and can have terms."""
        return 2 if self.definition.HasField("second") else 1

    @property
    def follows(self) -> bool:
        """Whether it goes on binding a twin that is transferred."""
        return self.definition.second.follows

    @property
    def parties(self) -> tuple[str, ...]:
        """The members that must agree to its end."""
        return tuple(self.definition.second.parties)

    @property
    def protects(self) -> tuple[str, ...]:
        """What only its parties may change: any of alarms, readings, results and settings."""
        return tuple(self.definition.second.protects)

    @property
    def writes_without_grant(self) -> bool:
        """Whether it sets its properties on the twins that it binds, whatever their policy says."""
        return self.definition.second.writes_without_grant

    @property
    def has_terms(self) -> bool:
        """Whether it follows or has parties. It then also stays with a twin that is migrated."""
        return self.follows or bool(self.parties)

    def to_json(self) -> Any:
        """Returns its JSON form, which includes the id, the kind, the text and the terms."""
        terms: dict[str, Any]
        terms = {"edition": self.edition, "follows": self.follows, "parties": self.parties}
        terms |= {"protects": self.protects, "writes_without_grant": self.writes_without_grant}
        return record_to_json(self, id=self.id, kind=self.kind, text=self.text, **terms)


@dataclass(frozen=True, slots=True)
class RuleRecord(RuleVersion):
    """One version of a rule, and whom it binds.

    Attributes:
        name: The rule's full name, such as `acme/service`.
        version: The number of this version, from 1.
        latest: The number of the rule's newest version.
        definition: Its syntax tree.
        origin: The transaction that added it.
        accepted_by: The members whose twins it binds, by name; none if it is disabled.
        disabled: Whether it was disabled everywhere, or its member or all its parties were
            removed. Each is final.
        offered_to: The other members that may accept it; None if it creates no twins, so all may.
        parties_left: Whether it has parties, and all of them were removed.
    """

    name: str
    version: int
    latest: int
    definition: RuleDefinition
    origin: Origin
    accepted_by: tuple[str, ...]
    disabled: bool
    offered_to: tuple[str, ...] | None
    parties_left: bool = False


@frozen
class FanOutProgress:
    """How far a rule's last action on each related twin has come.

    Attributes:
        done: The twins on which it has acted.
        failed: The twins for which the action was refused. Under protocol 3, `trigger` tries them
            again.
        total: The number of related twins when it fired.
        finished: Whether no twin is left.
    """

    done: int
    failed: int
    total: int
    finished: bool

    @property
    def reached(self) -> int:
        """The twins that it has acted on or was refused."""
        return self.done + self.failed

    def __str__(self) -> str:
        total = self.reached if self.finished else max(self.total, self.reached)
        refused = f", {self.failed:,} refused" if self.failed else ""
        return f"{self.done:,} of {total:,} {'twin' if total == 1 else 'twins'}{refused}"


@dataclass(frozen=True, slots=True)
class TwinRule(RuleVersion):
    """A version of a rule that binds one twin.

    Attributes:
        name: The rule's full name, such as `acme/service`.
        version: The number of this version.
        definition: Its syntax tree.
        followed: Whether it has followed the twin, and so binds it whatever its owner has accepted.
        progress: Of its last action on each related twin; None if there was none, or this identity
            may not read that relationship.
    """

    name: str
    version: int
    definition: RuleDefinition
    followed: bool = False
    progress: FanOutProgress | None = None

    @classmethod
    def from_message(cls, message: twin_service_pb2.TwinRule) -> "TwinRule":
        """Converts the protobuf message, or raises DATA_DAMAGED."""
        if not names.is_rule_version(message.version):
            raise LedgerError(Code.DATA_DAMAGED, "the name of a rule")
        name, version = records.split_version_name(message.version)
        definition = records.VersionRecord.decode(message.record).definition.to_message()
        counts, progress = message.progress, None
        if message.HasField("progress"):
            progress = FanOutProgress(counts.done, counts.failed, counts.total, counts.finished)
        return cls(name, version, definition, message.followed, progress)


@frozen
class TriggeredRule:
    """The outcome of `RuleRegistry.trigger`. Like any receipt, it is unverified.

    Attributes:
        id: The version that binds the twin.
        receipts: One for each trigger that was due; none if others finished the work first.
        progress: As in `TwinRule`, after the last of them.
    """

    id: str
    receipts: tuple[TransactionReceipt, ...]
    progress: FanOutProgress | None


@frozen
class RuleFirings:
    """What one rule would do about an import, or did.

    Attributes:
        rule: Its version, such as `acme/service@2`.
        count: How often it fires. A plan takes it to have all its rights.
        actions: What it does each time, such as `sends stop`.
        old_commands: In a plan, how often old samples may make it send a command or set a desired
            value.
        twins: The twins of those samples.
        left_out: How many of its firings leave out a command or a desired value, because their
            samples are old. Only protocol 3 does that.
    """

    rule: str
    count: int
    actions: tuple[str, ...] = ()
    old_commands: int = 0
    twins: tuple[str, ...] = ()
    left_out: int = 0

    def sentence(self, *, is_done: bool = False) -> str:
        """Returns it in words."""
        times = f"{'fired' if is_done else 'would fire'} {phrases.plural(self.count, 'time')}"
        actions = f": it {phrases.listing(self.actions)}" if self.actions else ""
        text = f"The rule {self.rule} {times if self.count else 'may fire'}{actions}."
        if self.left_out:
            verb = "left" if is_done else "would leave"
            times = phrases.plural(self.left_out, "time")
            text += f" It {verb} out commands or desired values {times}, as the samples are old."
        return printable(text)


def rule_names(state: Mapping[bytes, bytes]) -> list[str]:
    """Returns the names of the rules among the records in `state`, in their order."""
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
        definition = stored.definition.to_message()
        parties = {*definition.second.parties}
        left = bool(parties) and parties.isdisjoint(members)
        disabled = left or version <= head.withdrawn or name.partition("/")[0] not in members
        by = () if disabled else tuple(member for member in accepted if accepted[member] == version)
        origin, offer = stored.origin, stored.offered_to
        yield RuleRecord(name, version, head.latest, definition, origin, by, disabled, offer, left)


def member_names(state: Mapping[bytes, bytes]) -> list[str]:
    """Returns the members in the consortium's record, or raises DATA_DAMAGED."""
    return [member.name for member in Consortium.decode(state.get(CONSORTIUM_KEY, b"")).members]
