"""Members, identities, proposals and models. Every identity may read them.

They are always those of the newest height: the mirror keeps no earlier ones.
"""

from dataclasses import dataclass

from sqlalchemy import select

from twinledger.consortium.governance import proposals as stored
from twinledger.consortium.governance.plan import Plan, ground_of, plan
from twinledger.consortium.governance.proposals import Proposal, Status
from twinledger.consortium.governance.protocol import load_protocol
from twinledger.consortium.identities import IdentityRecord, find_identity
from twinledger.consortium.members import Consortium, load_consortium
from twinledger.ledger import names
from twinledger.ledger.errors import Code, LedgerError
from twinledger.mirror.database import schema
from twinledger.mirror.reading.answers import Page
from twinledger.mirror.reading.paging import Paging, check_limit, split
from twinledger.mirror.reading.view import View
from twinledger.twins.models import ModelRecord, model_key

_MODELS_PAGE_MAX = 100


@dataclass(frozen=True, slots=True)
class ProposalDetail:
    """A proposal with its votes and its plan.

    Attributes:
        proposal: Its record.
        status: open, passed, rejected, withdrawn, expired, or ``ground moved``.
        plan: The consortium before and after it; None unless it can still pass.
        obstacle: Why an open proposal cannot pass as things stand; else None.
    """

    proposal: Proposal
    status: str
    plan: Plan | None = None
    obstacle: str | None = None


def current(view: View) -> Consortium:
    """Returns the members with their admins and nodes, the rules and the limits."""
    return load_consortium(view.state)


def identities(
    view: View, *, member: str | None = None, limit: int = 100, after: str | None = None
) -> Page[IdentityRecord]:
    """Returns the identities of one member or of all, by name."""
    check_limit(limit)
    paging, table = Paging.resume(view, after, ("identities", member), str), schema.identities.c
    query = select(table.identity)
    if member is not None:
        query = query.where(table.member == names.member(member))
    rows, last = paging.by_name(query, limit)
    records = (find_identity(view.state, row.identity) for row in rows)
    return paging.page([record for record in records if record is not None], last)


def proposals(view: View, *, limit: int = 100, after: str | None = None) -> Page[ProposalDetail]:
    """Returns proposals, the newest first."""
    check_limit(limit)
    paging, newest = Paging.resume(view, after, "proposals", int), stored.count(view.state)
    first = min(newest, paging.position[0] - 1) if paging.position else newest
    numbers, last = split(range(first, 0, -1), limit, lambda number: [number])
    return paging.page([proposal(view, number) for number in numbers], last)


def proposal(view: View, number: int) -> ProposalDetail:
    """Returns one proposal, or raises PROPOSAL_NOT_FOUND."""
    record = stored.find_proposal(view.state, number) if number > 0 else None
    if record is None:
        raise LedgerError(Code.PROPOSAL_NOT_FOUND, str(number))
    consortium, protocol = current(view), load_protocol(view.state)
    status = record.status_text(ground_of(consortium, protocol), view.visibility.time_us)
    if status != Status.OPEN:
        return ProposalDetail(record, status)
    try:
        planned = plan(consortium, protocol, record.change, view.newest_height + 1)
    except LedgerError as error:
        return ProposalDetail(record, status, obstacle=error.message)
    return ProposalDetail(record, status, planned)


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
