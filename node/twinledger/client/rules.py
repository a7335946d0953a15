"""`ledger.rules`: checks, adds, accepts, reads and disables the rules that act by themselves."""

import asyncio
import re
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final, TypeAlias

from twinledger.client import operations
from twinledger.client.approvals.asker import require_feature
from twinledger.client.connection.failures import Rejected
from twinledger.client.connection.session import Session
from twinledger.client.operations import Operation
from twinledger.client.plans.consequences import rule_checking
from twinledger.client.plans.consequences.firings import failures
from twinledger.client.plans.consequences.rule_rights import (
    RuleRights,
    missing_rights,
    sampled_twins,
    visible_policy,
)
from twinledger.client.plans.writer import Writer
from twinledger.client.reading import twin_rules
from twinledger.client.reading.verified_reads import Reads, VerifiedReads
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.records.rules import FanOutProgress, RuleRecord, TriggeredRule, TwinRule
from twinledger.client.rule_text import Checked, InvalidRule, heading, require_protocol
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.consortium.governance.protocol import GENESIS_PROTOCOL
from twinledger.core.inputs.findings import Finding, findings
from twinledger.core.ledger import names
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.proofs.wording.rule_terms import REFUSED_TWINS, idle_text
from twinledger.core.twins.rules.definitions import newest_edition, rule_name
from twinledger.core.twins.rules.records import require_offered, version_name
from twinledger.core.twins.rules.well_formed import read_definition
from twinledger.system.arguments.checking import checked_methods
from twinledger.system.arguments.forms import Seconds
from twinledger.system.arguments.names import TwinName
from twinledger.system.consent import consenting
from twinledger.system.credentials.identity import Identity
from twinledger.system.files.user_files import read_rule_file
from twinledger.system.warning import warn
from twinledger.v1.consortium_service_pb2 import ListRulesRequest
from twinledger.v1.rule_pb2 import RuleDefinition

RuleSource: TypeAlias = str | Path
"""The text of a rule, or the `Path` of a file that holds it."""
Findings: TypeAlias = list[Finding]
"""In a class with a method `list`, an annotation would take that method for the type."""

_VERSION: Final = re.compile(r"[1-9][0-9]{0,8}")
_STAYS_FIRST: Final = (
    "It stays of edition 1. For the newer behaviour, in which a require or a when sees every"
    ' sample, write "edition 2" after its model or twin.'
)


@frozen
class AddedRule:
    """The outcome of `RuleRegistry.add`; after a dry run, the outcome that it would have.

    Attributes:
        id: The version that has this text, such as `acme/service@2`.
        checked: The result of its check, with the definition and any warnings.
        offered_to: The other members that may accept it; None if it creates no twins, so all may.
        added: False if the rule's newest version was this one already.
        accepted: Whether this client's member has accepted that version, now or earlier.
        receipt: The receipt, which is unverified; None if nothing was sent.
    """

    id: str
    checked: Checked
    offered_to: tuple[str, ...] | None
    added: bool
    accepted: bool
    receipt: TransactionReceipt | None


@checked_methods
class RuleRegistry:
    """A ledger's rules, as `ledger.rules`. Every identity may read them; only admins change them.

    A rule is named `acme/service`, and one of its versions `acme/service@2`. A name without a
    member means a rule of this client's member. For rights see `ledger.access`.
    """

    def __init__(self, session: Session, writer: Writer, reads: Reads) -> None:
        self._lookout = writer.planner.lookout
        self._session = session
        self._writer = writer
        self._reads = reads

    async def check(self, rule: RuleSource, *, timeout_seconds: Seconds | None = None) -> Checked:
        """Checks a rule against the ledger's models; returns its definition, types and explanation.

        Where there is no model, a bare name means the series, or else the reported property, that
        the rule's twin has, or one of the first twins with its label. Any other is a problem. A
        rule with parties protects its readings, results and alarms, unless its text has a line
        `protects`. From protocol 2 on, a text that names no edition is of the second.

        Raises:
            InvalidRule: with each problem's line and column.
            LedgerError: MODEL_NOT_FOUND or TWIN_NOT_FOUND for those that the rule names;
                PROTOCOL_TOO_OLD for a rule that needs a newer protocol than the ledger's.
        """
        checked = await self._checked(await _text_of(rule), timeout_seconds)
        checked.require_valid()
        return checked

    async def add(
        self,
        rule: RuleSource,
        *,
        offer_to: Sequence[str] = (),
        accept: bool = False,
        ignore_rules: bool = False,
        dry_run: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> AddedRule:
        """Checks a rule, and adds it as the next version of its name. That binds no twin yet.

        A rule that creates twins, which this client's member will own, can be accepted only by that
        member and by those in `offer_to`. If the newest version has the same text and offer and is
        not disabled, it adds nothing, also if that version is of the first edition and the text
        names none. With `accept` this client's member accepts the version in the same transaction.
        With `dry_run` a node only simulates the transaction. `timeout_seconds` applies to each
        call. The check's `pitfalls` are issued as `LedgerWarning`s, and with `accept` so are the
        warnings of `accept`.

        Raises:
            LedgerError: as `check` and `Ledger.submit` do.
        """
        added, changes = await self._addition(rule, offer_to, accept, timeout_seconds)
        with consenting(ignore_rules=ignore_rules):
            if changes and dry_run:
                await self._writer.simulate(changes, timeout_seconds)
            elif changes:
                receipt = await self._writer.commit_all(changes, timeout_seconds)
                return replace(added, receipt=receipt)
        return added

    async def _addition(
        self, rule: RuleSource, offer_to: Sequence[str], accept: bool, timeout_seconds: float | None
    ) -> tuple[AddedRule, Sequence[Operation]]:
        text = await _text_of(rule)
        own_name = (await asyncio.to_thread(heading, text)).name
        member = self._member()
        name = f"{member}/{own_name}"
        offer = tuple(sorted(set(offer_to) - {member}))
        newest = await self._find(name, 0, timeout_seconds)
        is_open = newest and not newest.disabled and (newest.offered_to or ()) == offer
        standing = newest.definition if newest and is_open else None
        checked = await self._checked(text, timeout_seconds, standing)
        checked.require_valid()
        tree = read_definition(checked.definition)
        definition = tree.to_message()
        if newest and definition == standing:
            version = newest.version
            added = False
            was_accepted = member in newest.accepted_by
        else:
            version = newest.version + 1 if newest else 1
            added = True
            was_accepted = False
        changes = [operations.add_rule(definition, version, offer_to=offer)] if added else []
        if accept and not was_accepted:  # its own author has written that line
            needs_no_grant = definition.second.writes_without_grant
            changes.append(operations.accept_rule(name, version, grant_writes=needs_no_grant))
        rule_id = version_name(name, version)
        if not changes and was_accepted:  # the plan of a change finds the pitfalls by itself
            warn(await self.pitfalls(rule_id))
        elif not changes:
            warn(rule_checking.as_findings(rule_id, checked.pitfalls))
        accepted = accept or was_accepted
        offered_to = offer if tree.creates else None
        return AddedRule(rule_id, checked, offered_to, added, accepted, None), changes

    async def accept(
        self,
        version: str,
        *,
        grant_writes: bool = False,
        authors: Sequence[Identity] = (),
        ignore_rules: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> TransactionReceipt:
        """Binds this client's member's twins by a version, such as `acme/service@2`.

        It replaces any other version of that rule. The number is required, so that a version which
        was added meanwhile is never accepted unseen. Each of its `pitfalls`, such as a missing
        right, is first issued as a `LedgerWarning`. If the version that it replaces has parties,
        `authors` lists all signers, this member's first; or use `Approvals.ask`. A version that
        reads a private series, which it cannot see, needs `ignore_rules`. One that `writes without
        a grant` needs `grant_writes`.

        Raises:
            Rejected: UNKNOWN_RULE, RULE_WITHDRAWN, RULE_NOT_OFFERED, WRITES_NOT_GRANTED,
                PARTY_MISSING or TOO_MANY_ACCEPTED among others.
        """
        operation = acceptance(self, version, grant_writes=grant_writes)
        with consenting(ignore_rules=ignore_rules):
            return await self._writer.commit(operation, timeout_seconds, authors)

    async def offered(self, name: str) -> RuleRecord:
        """Returns a version that this client's member may accept, to read before it does so.

        The version may be left out of `name` only while the rule has just one.

        Raises:
            LedgerError: BAD_REQUEST if it has several; UNKNOWN_RULE, RULE_WITHDRAWN or
                RULE_NOT_OFFERED; MEMBER_NOT_FOUND if all its parties have left.
        """
        record = await self.get(name)
        if "@" not in name and record.latest > 1:
            show = Step.SHOW_RULE.inline(rule=record.id)
            detail = f"{record.name} has {record.latest} versions, so name one, as in {record.id}"
            raise LedgerError(Code.BAD_REQUEST, f"{detail}. To read that one: {show}")
        if record.parties_left:
            raise LedgerError(Code.MEMBER_NOT_FOUND, f"the parties of {record.id}, so it has ended")
        if record.disabled:
            raise LedgerError(Code.RULE_WITHDRAWN, record.id)
        require_offered(record.id, record.offered_to, self._member())
        return record

    async def review(self, record: RuleRecord) -> Sequence[Finding]:
        """Returns the lesser warnings about a version: those that are none of its `pitfalls`.

        They name doubtful lines of its text, and say if it would bind no twin of this member.
        """
        warnings = await self._text_warnings(record)
        if not (await self.rights(record.id, record.definition)).twins:
            warnings.append(Finding("RULE_IS_IDLE", idle_text(record.definition), rule=record.id))
        return warnings

    async def _text_warnings(self, record: RuleRecord) -> Findings:
        try:
            checked = await self.check(record.text)
        except InvalidRule:  # its problems are among the pitfalls
            return []
        except LedgerError as error:
            if error.code not in (Code.TWIN_NOT_FOUND, Code.MODEL_NOT_FOUND):
                raise
            return [Finding("RULE_IS_IDLE", error.summary, rule=record.id)]
        texts = [
            f"line {warning.line} of the rule: {warning.message}"
            for warning in checked.warnings
            if warning not in checked.pitfalls
        ]
        return findings("RULE_PITFALL", texts, rule=record.id)

    async def disable(
        self,
        name: str,
        *,
        everywhere: bool = False,
        twin_id: TwinName | None = None,
        authors: Sequence[Identity] = (),
        timeout_seconds: Seconds | None = None,
    ) -> TransactionReceipt:
        """Frees this client's member's twins from a rule, whichever version it had accepted.

        Twins that the rule has followed stay bound: `twin_id` frees one of those instead. With
        `everywhere` the rule's own member ends all versions so far, for every member and twin. If
        the rule has parties, `authors` is as in `accept`.

        Raises:
            Rejected: UNKNOWN_RULE, RULE_NOT_ACCEPTED, RULE_NOT_FOLLOWING, PARTY_MISSING or
                RULE_WITHDRAWN among others.
        """
        if twin_id is None:
            operation = operations.disable_rule(self.full_name(name), everywhere=everywhere)
        elif everywhere:
            raise LedgerError(Code.BAD_REQUEST, "give everywhere or twin_id, not both")
        else:
            operation = operations.end_rule(self.full_name(name), twin_id)
        return await self._writer.commit(operation, timeout_seconds, authors)

    async def trigger(
        self,
        name: str,
        twin_id: TwinName,
        *,
        progress: Callable[[FanOutProgress], object] | None = None,
        timeout_seconds: Seconds | None = None,
    ) -> TriggeredRule:
        """Has the ledger do what is due for a rule and a twin, as mirrors do by themselves.

        It needs an admin or an auditor. If the rule acts on each related twin, it sends triggers
        until none is left, and calls `progress` in the event loop after each. `timeout_seconds`
        applies to each transaction. A `LedgerWarning` names the twins on which the rule failed.

        Under protocol 3, if that action has finished but some twins refused it, each of those is
        tried once more. That needs an admin of the twin's owner or of the rule's member.

        Raises:
            LedgerError: RULE_NOT_DUE, TWIN_NOT_FOUND or ACCESS_DENIED among others.
        """
        operation = operations.trigger_rule(self.full_name(name), twin_id)
        seconds = timeout_seconds
        read = partial(self._binding, operation.trigger_rule.rule, twin_id, seconds)
        await require_feature(self._session, Feature.TRIGGERS, seconds)
        rule = await read()
        receipts = list[TransactionReceipt]()
        untried = rule.progress.failed if rule.progress and rule.progress.finished else 0
        try:
            while True:
                earlier = rule.progress
                try:
                    receipts.append(await self._writer.sender.commit([operation], seconds))
                except Rejected as error:
                    if error.code is not Code.RULE_NOT_DUE or not earlier:
                        raise
                    untried = 0
                    if earlier.finished and not receipts:  # else others have finished it first
                        if earlier.failed:
                            error.detail += f". It has finished with {earlier}. {REFUSED_TWINS}"
                        raise
                rule = await read()
                if rule.progress and progress:
                    progress(rule.progress)
                parts = sum(
                    bool(firing.related_id)
                    for receipt in receipts[-1:]
                    for firing in receipt.firings
                )
                untried = untried - parts if parts and rule.progress else 0
                is_over = rule.progress in (None, earlier) or (
                    rule.progress and rule.progress.finished
                )
                if is_over and untried <= 0:
                    return TriggeredRule(rule.id, tuple(receipts), rule.progress)
        finally:
            warn(
                failures(firing for receipt in receipts for firing in receipt.firings),
                may_raise=False,
            )

    async def _binding(self, name: str, twin_id: str, timeout_seconds: float | None) -> TwinRule:
        for rule in await twin_rules.reported(self._session, twin_id, timeout_seconds):
            if rule.name == name:
                return rule
        raise LedgerError(Code.RULE_NOT_DUE, f"{name} does not bind {twin_id}")

    async def of_twin(
        self, twin_id: TwinName, *, timeout_seconds: Seconds | None = None
    ) -> tuple[TwinRule, ...]:
        """Returns the rules that bind a twin, in their order; proven only to admins and auditors.

        Raises:
            LedgerError: TWIN_NOT_FOUND.
        """
        if isinstance(self._reads, VerifiedReads):
            proven = await twin_rules.proven(self._reads.light, twin_id, timeout_seconds)
            if proven is not None:
                return proven
        return await twin_rules.reported(self._session, twin_id, timeout_seconds)

    async def get(self, name: str, *, timeout_seconds: Seconds | None = None) -> RuleRecord:
        """Returns the version that is named, or else the rule's newest. It is proven as in `list`.

        Raises:
            LedgerError: UNKNOWN_RULE, which is proven only to admins and auditors.
        """
        rule, number = self._split(name)
        record = await self._find(rule, number, timeout_seconds)
        if record is None:
            raise LedgerError(Code.UNKNOWN_RULE, version_name(rule, number) if number else rule)
        return record

    async def list(self, name: str = "") -> AsyncGenerator[RuleRecord]:
        """Yields the newest version and the accepted ones of one rule, or of all rules by name.

        Each is proven, but the completeness of the list is not. That no member is missing from
        `accepted_by` is proven only to admins and auditors.
        """
        request = ListRulesRequest(name=name and self.full_name(name))
        while True:
            versions, request.after_name = await self._reads.rule_page(request, None)
            for version in versions:
                yield version
            if not request.after_name:
                return

    async def rights(
        self, version: str, definition: RuleDefinition, *, timeout_seconds: Seconds | None = None
    ) -> RuleRights:
        """Returns the permissions that a version would lack on this client's member's twins.

        It examines the first ten twins of a model. The version need not be added yet.
        """
        twins = await sampled_twins(self._reads, definition, self._member(), timeout_seconds)
        name = version_name(*self._split(version))
        now_us = self._session.time.now_us
        policy_of = partial(visible_policy, self._reads, timeout_seconds=timeout_seconds)
        missing = await missing_rights(twins, name, definition, policy_of, now_us)
        return RuleRights(tuple(twin.id for twin in twins), tuple(missing))

    async def pitfalls(self, name: str) -> Sequence[Finding]:
        """Returns the warnings that `accept` gives for a version, also if it is accepted already.

        They name what it leaves out, and what keeps it from working on the first ten twins of this
        client's member. They are not proven.

        Raises:
            LedgerError: UNKNOWN_RULE.
        """
        return await self._lookout.of_acceptance(self._member(), await self.get(name))

    def full_name(self, name: str) -> str:
        """Returns a name without a version with its member in front, or raises INVALID_RULE."""
        if "@" in name:
            raise LedgerError(Code.BAD_REQUEST, f"give {excerpt(name)} without its version")
        return rule_name(name if "/" in name else f"{self._member()}/{name}")

    async def _checked(
        self, text: str, timeout_seconds: float | None, standing: RuleDefinition | None = None
    ) -> Checked:
        """Checks a text for the ledger's protocol, or in the first edition if it is `standing`."""
        named = (await asyncio.to_thread(heading, text)).models
        model_names = await self._writer.planner.resolver.names(named)
        check = partial(
            rule_checking.check, self._reads, text, timeout_seconds, model_names=model_names
        )
        state = await self._reads.consortium(timeout_seconds, allow_uncertified=True)
        if (
            Feature.SECOND_EDITION.is_in(state.protocol_in_force)
            and standing is not None
            and not standing.HasField("second")
        ):
            with suppress(InvalidRule):
                first = await check(default_edition=1)
                if (
                    not first.problems
                    and read_definition(first.definition).to_message() == standing
                ):
                    return first if first.names_edition else replace(first, notes=(_STAYS_FIRST,))
        members = [member.name for member in state.consortium.members]
        checked = await check(
            members=members, default_edition=newest_edition(state.protocol_in_force)
        )
        require_protocol(checked.definition, state.protocol or GENESIS_PROTOCOL, state.height + 1)
        return checked

    def _member(self) -> str:
        return names.member_of(self._writer.sender.signer().identity)

    def _split(self, text: str) -> tuple[str, int]:
        """Returns the full name and the version in NAME@VERSION; the version is 0 in NAME."""
        name, at, number = text.partition("@")
        if at and not _VERSION.fullmatch(number):
            detail = f"{excerpt(text)} is not a version of a rule, like acme/service@2"
            raise LedgerError(Code.BAD_REQUEST, detail)
        return self.full_name(name), int(number or 0)

    async def _find(
        self, name: str, version: int, timeout_seconds: float | None
    ) -> RuleRecord | None:
        """Returns a version of a rule, or its newest for 0; None if there is none."""
        request = ListRulesRequest(name=name, version=version)
        page = await self._reads.rule_page(request, timeout_seconds)
        return next((record for record in page.versions if version in (0, record.version)), None)


def acceptance(rules: RuleRegistry, version: str, *, grant_writes: bool = False) -> Operation:
    """Returns the operation of `RuleRegistry.accept`."""
    name, number = rules._split(version)  # noqa: SLF001 - its own module
    if not number:
        raise LedgerError(Code.BAD_REQUEST, f"name the version to accept, as in {name}@1")
    return operations.accept_rule(name, number, grant_writes=grant_writes)


async def rule_addition(
    writer: Writer,
    rule: RuleSource,
    offer_to: Sequence[str],
    timeout_seconds: float | None,
    *,
    accept: bool,
) -> list[Operation]:
    """Returns the operations that `RuleRegistry.add` would submit."""
    rules = RuleRegistry(writer.session, writer, writer.reads)
    _, changes = await rules._addition(rule, offer_to, accept, timeout_seconds)  # noqa: SLF001 - own module
    return [*changes]


async def _text_of(rule: RuleSource) -> str:
    return rule if isinstance(rule, str) else await asyncio.to_thread(read_rule_file, rule)
