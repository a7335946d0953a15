"""Members, identities, proposals, models and fleet rules. Every identity may read them.

They are always those of the newest height: the mirror keeps no earlier ones.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import islice
from typing import Any

from sqlalchemy import select

from twinledger.core.consortium.governance import proposals as stored
from twinledger.core.consortium.governance.plan import Plan, plan
from twinledger.core.consortium.governance.proposals import Proposal, Status
from twinledger.core.consortium.governance.protocol import Protocol, load_protocol
from twinledger.core.consortium.identities import IdentityRecord, find_identity
from twinledger.core.consortium.members import Consortium, load_consortium
from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.json_form import record_to_json
from twinledger.core.ledger.roles import Role
from twinledger.core.proofs.wording.proposals import meaning
from twinledger.core.twins import fleets
from twinledger.core.twins.access_rules import FleetRule
from twinledger.core.twins.models import ModelRecord, model_key
from twinledger.mirror.database import schema
from twinledger.mirror.reading.answers import Page
from twinledger.mirror.reading.paging import PAGE_MAX, Paging, check_limit, split
from twinledger.mirror.reading.view import View

_MODELS_PAGE_MAX = 100
_UNVOTED_EXAMINED = 200


@dataclass(frozen=True, slots=True)
class ProposalDetail:
    """A proposal with its votes and its plan.

    Attributes:
        proposal: Its record.
        status: open, passed, rejected, withdrawn, expired, or ``ground moved``.
        plan: The consortium before and after it; None unless it can still pass.
        obstacle: Why an open proposal cannot pass as things stand; else None.
        meaning: Its change in plain sentences.
    """

    proposal: Proposal
    status: str
    plan: Plan | None = None
    obstacle: str | None = None
    meaning: tuple[str, ...] = ()

    def to_json(self) -> Any:
        """Returns its JSON form, with the hash that a vote names."""
        return record_to_json(self, plan_hash=self.proposal.plan)


@dataclass(frozen=True, slots=True)
class Fleet:
    """A member's access rules for all its twins of a model. Some of them may have expired."""

    owner: str
    rules: tuple[FleetRule, ...]


def current(view: View) -> Consortium:
    """Returns the members with their admins and nodes, the rules and the limits."""
    return load_consortium(view.state)


def protocol(view: View) -> Protocol:
    """Returns the newest protocol version that the members agreed on, and where it begins."""
    return load_protocol(view.state)


def protocol_in_force(view: View) -> int:
    """Returns the protocol version of the next block."""
    return protocol(view).at(view.newest_height + 1)


def delegates(view: View, member: str, limit: int) -> list[str]:
    """Returns the first of a member's delegates that can sign now."""
    table, now_us = schema.identities.c, view.visibility.time_us
    query = select(table.identity).filter_by(role=Role.DELEGATE.name.lower(), revoked=False)
    # "0" follows "/", so these are the member's identities.
    query = query.where(table.identity > f"{member}/", table.identity < f"{member}0")
    listed = (name for (name,) in view.rows(query.order_by(table.identity).limit(PAGE_MAX)))
    records = filter(None, (find_identity(view.state, name) for name in listed))
    return [record.identity for record in islice((x for x in records if x.valid_at(now_us)), limit)]


def fleet(view: View, member: str) -> Fleet:
    """Returns a member's fleet rules, or raises MEMBER_NOT_FOUND."""
    rules = fleets.fleet_rules(fleets.load_fleet(view.state, owner := names.member(member)))
    if not rules and current(view).member(owner) is None:
        raise LedgerError(Code.MEMBER_NOT_FOUND, member)
    return Fleet(member, rules)


def identities(
    view: View, *, member: str | None = None, limit: int = 100, after: str | None = None
) -> Page[IdentityRecord]:
    """Returns the identities of one member or of all, by name."""
    check_limit(limit)
    paging = Paging.resume(view, after, ("identities", member), str)
    table = schema.identities.c
    query = select(table.identity)
    if member is not None:
        query = query.where(table.member == names.member(member))
    rows, last = paging.by_name(query, limit)
    records = (find_identity(view.state, row.identity) for row in rows)
    return paging.page([record for record in records if record is not None], last)


def proposals(view: View, *, limit: int = 100, after: str | None = None) -> Page[ProposalDetail]:
    """Returns proposals, the newest first."""
    check_limit(limit)
    paging = Paging.resume(view, after, "proposals", int)
    newest = stored.count(view.state)
    first = min(newest, paging.position[0] - 1) if paging.position else newest
    numbers, last = split(range(first, 0, -1), limit, lambda number: [number])
    return paging.page([proposal(view, number) for number in numbers], last)


def open_among(view: View, numbers: Iterable[int]) -> int:
    """Returns how many of the proposals with these `numbers` can still be voted on."""
    return sum(1 for _ in _still_open(view, numbers))


def _still_open(view: View, numbers: Iterable[int]) -> Iterator[int]:
    consortium = current(view)
    agreed = protocol(view)
    time_us = view.visibility.time_us
    for record in filter(None, (stored.find_proposal(view.state, number) for number in numbers)):
        if record.status_in(consortium, agreed, view.newest_height, time_us) == Status.OPEN:
            yield record.number


def unvoted(view: View, limit: int) -> tuple[list[int], bool]:
    """Returns the newest proposals that lack the reader's member's vote, and if more may do so."""
    table, votes = schema.proposals.c, schema.votes.c
    voted = select(votes.member).filter_by(proposal=table.number, member=view.reader.member)
    query = select(table.number).where(table.status == Status.OPEN.value, ~voted.exists())
    query = query.where(table.expires_at_us >= view.visibility.time_us)
    rows = view.rows(query.order_by(table.number.desc()).limit(_UNVOTED_EXAMINED))
    numbers = [*islice(_still_open(view, (name for (name,) in rows)), limit + 1)] if rows else []
    return numbers[:limit], len(numbers) > limit or len(rows) == _UNVOTED_EXAMINED


def proposal(view: View, number: int) -> ProposalDetail:
    """Returns one proposal, or raises PROPOSAL_NOT_FOUND."""
    record = stored.find_proposal(view.state, number) if number > 0 else None
    if record is None:
        raise LedgerError(Code.PROPOSAL_NOT_FOUND, str(number))
    consortium = current(view)
    agreed = protocol(view)
    status = record.status_in(consortium, agreed, view.newest_height, view.visibility.time_us)
    if status != Status.OPEN:
        return ProposalDetail(record, status, meaning=tuple(meaning(record.change)))
    sentences = tuple(meaning(record.change, consortium))
    try:
        planned = plan(consortium, agreed, record.change, view.newest_height + 1)
    except LedgerError as error:
        return ProposalDetail(record, status, obstacle=error.message, meaning=sentences)
    return ProposalDetail(record, status, planned, meaning=sentences)


def models(view: View, *, limit: int = 100, after: str | None = None) -> Page[ModelRecord]:
    """Returns registered models by id."""
    check_limit(limit, _MODELS_PAGE_MAX)
    paging = Paging.resume(view, after, "models", str)
    rows, last = paging.by_name(select(schema.models.c.model_id), limit)
    return paging.page([model(view, row.model_id) for row in rows], last)


def model(view: View, model_id: str) -> ModelRecord:
    """Returns a registered model, or raises MODEL_NOT_FOUND."""
    raw = view.state.get(model_key(names.model(model_id)))
    if raw is None:
        raise LedgerError(Code.MODEL_NOT_FOUND, model_id)
    return ModelRecord.decode(raw)
