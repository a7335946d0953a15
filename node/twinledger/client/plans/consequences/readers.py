"""Finds the readers that a private value, file or series will not reach."""

import asyncio
from collections.abc import Sequence
from functools import partial
from typing import Final

from twinledger.client.connection.session import Session
from twinledger.client.operations import Operation
from twinledger.client.plans.consequences.rule_rights import access_of
from twinledger.client.reading.best_effort import best_effort
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.client.records.access import TwinPolicy
from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.inputs.findings import Finding, Weight
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.core.ledger.json_form import to_json
from twinledger.core.ledger.names import IdentityName
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access import CUSTODY_FILES
from twinledger.core.twins.access_rules import Effect, Permission, Subject
from twinledger.core.twins.content.rights import member_of_reader
from twinledger.core.twins.private.collections import is_custodian

_CODE: Final = "READER_LEFT_OUT"
_NO_POLICY: Final = (Code.TWIN_NOT_FOUND, Code.ACCESS_DENIED, Code.IDENTITY_NOT_FOUND)
_SECONDS_MAX: Final = 2.0
_PAUSE_SECONDS: Final = 0.05


async def left_out(
    session: Session, operations: Sequence[Operation], member: str, timeout_seconds: float | None
) -> list[Finding]:
    """Returns the readers that have left, or that a policy keeps out. `member` is the writer's."""
    named = [
        (body.twin_id, body.path, reader)
        for put, share in (
            (operation.put_content, operation.share_content) for operation in operations
        )
        for body, readers in ((put, put.readers), (share, share.add))
        for reader in readers
        # A hand-over's photo is for its receiver, who may read it as the custodian.
        if reader != f"member:{member}" and not body.path.startswith(f"{CUSTODY_FILES}/")
    ]
    named += [
        (series.twin_id, f"telemetry/{series.series[0]}", reader)
        for series in (
            operation.bind_series for operation in operations if operation.bind_series.series
        )
        for reader in series.readers
        if reader not in (f"member:{member}", "all") and not is_custodian(reader)
    ]
    if not named:
        return []
    findings = list[Finding]()
    policies = dict[str, TwinPolicy]()
    unchecked = dict.fromkeys(named)
    async with best_effort(session, timeout_seconds), asyncio.timeout(_SECONDS_MAX):
        state = await PlainReads(session).consortium(None, allow_uncertified=True)
        for twin_id, path, text in [*unchecked]:
            reader, holder = Subject.parse(text), member_of_reader(text)
            if state.consortium.member(holder) is None:
                if not path.startswith("telemetry/"):  # such a binding is rejected
                    findings.append(_gone(twin_id, holder))
            else:
                # A twin may be new, and not every writer may read its policy.
                with suppress_codes(*_NO_POLICY):
                    policy = policies.get(twin_id) or await _policy(session, twin_id)
                    policies[twin_id] = policy
                    admits = partial(_admits, session, twin_id, policy, path, reader)
                    if not (policy.partial or await admits()):
                        findings.append(_kept_out(twin_id, policy, path, reader))
            del unchecked[twin_id, path, text]
    if unchecked:
        twin_id, path, text = next(iter(unchecked))
        more = f", nor for {len(unchecked) - 1:,} more readers" if len(unchecked) > 1 else ""
        text = f"It could not be checked in time whether {text} may read {path} of {twin_id}{more}."
        findings.append(Finding(_CODE, text, Weight.NOTE, twin=twin_id, path=path))
    return [*dict.fromkeys(findings)]


async def _policy(session: Session, twin_id: str) -> TwinPolicy:
    """Returns a policy with all the grants that this client has made."""
    height = session.seen.height
    while True:
        if (policy := await PlainReads(session).policy(twin_id, None)).height >= height:
            return policy
        await asyncio.sleep(_PAUSE_SECONDS)


async def _admits(
    session: Session, twin_id: str, policy: TwinPolicy, path: str, reader: Subject
) -> bool:
    """Returns whether a reader may read a path; a whole member is judged by its operators."""
    if reader.identity:
        explanation = await PlainReads(session).explanation(twin_id, path, reader.identity, None)
        return any(
            decision.allowed
            for decision in explanation.decisions
            if decision.permission is Permission.READ
        )
    anybody = IdentityRecord(IdentityName(f"{reader.member}/*"), b"", reader.role or Role.OPERATOR)
    return access_of(policy, session.time.now_us).decide(anybody, Permission.READ, path).allowed


def _gone(twin_id: str, member: str) -> Finding:
    text = (
        f"{member} is not in the consortium, so it does not get this and keeps no second copy. If"
        " it has left, unshare it, and share with another member if you need one (docs/privacy.md)."
    )
    return Finding(_CODE, text, twin=twin_id)


def _kept_out(twin_id: str, policy: TwinPolicy, path: str, reader: Subject) -> Finding:
    permissions = Permission.READ
    for rule in policy.rules:  # a grant replaces the earlier one
        if (rule.path, rule.subject, rule.effect) == (path, reader, Effect.GRANT):
            permissions |= rule.permissions
    grant = Step.GRANT_ACCESS.inline(
        twin=twin_id, subject=reader.text, permission=to_json(permissions), path=path
    )
    exception = "" if reader.identity or reader.role else ", except its admins and auditors"
    text = (
        f"the policy of {twin_id} keeps {reader.text} from reading {path.removeprefix('reported/')}"
        f"{exception}. Whoever administers it can grant that: {grant}"
    )
    return Finding(_CODE, text, twin=twin_id, path=path, reader=reader.text)
