"""ConsortiumService: members, nodes, identities, models and rules, as this node has them."""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import islice
from typing import ClassVar, Final

from twinledger.core.consortium.governance.proposals import count, proposal_key
from twinledger.core.consortium.governance.protocol import PROTOCOL_KEY
from twinledger.core.consortium.identities import (
    IdentityRecord,
    find_identity,
    identities_at,
    identity_key,
)
from twinledger.core.consortium.members import CONSORTIUM_KEY, load_consortium
from twinledger.core.ledger import names
from twinledger.core.ledger.names import IdentityName
from twinledger.core.twins.models import ModelRecord, model_key
from twinledger.core.twins.private.defaults import PRIVATE_MODELS
from twinledger.core.twins.rules import listing
from twinledger.core.twins.rules.records import RULES, rule_key
from twinledger.server.calls.authentication import Caller, visibility_of
from twinledger.server.calls.methods import (
    FIELDS,
    TRANSACTIONS,
    Audience,
    page_size,
    rpc,
)
from twinledger.server.services.approvals.listing import list_approvals
from twinledger.server.services.approvals.previewing import preview_approval
from twinledger.server.services.rendering import identity_message, member_message, origin_message
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.server.storage.chain.store import ChainStore
from twinledger.v1 import consortium_service_pb2 as pb

_PAGE_BYTES: Final = 1 << 20
"""A page of models or rules ends with the one that takes it past this size."""


@dataclass(slots=True)
class ConsortiumService:
    """The handlers of ConsortiumService."""

    DESCRIPTOR: ClassVar = pb.DESCRIPTOR.services_by_name["ConsortiumService"]

    chain: ChainStore
    chain_id: bytes
    takes_private_writes: bool = True

    @rpc(Audience.IDENTITIES, FIELDS)
    def get_consortium(self, _: pb.GetConsortiumRequest) -> pb.GetConsortiumResponse:
        """Returns the members and their nodes."""
        with self.chain.snapshot() as state:
            consortium = load_consortium(state)
            height = state.applied_height or 0
            return pb.GetConsortiumResponse(
                chain_id=self.chain_id,
                name=consortium.name,
                members=[member_message(member) for member in consortium.members],
                height=height,
                block_time_us=state.header(height).time_us,
                record=state.get(CONSORTIUM_KEY) or b"",
                protocol=state.get(PROTOCOL_KEY) or b"",
                lacks_private_models=not state.keys_after(PRIVATE_MODELS, PRIVATE_MODELS, 1),
                refuses_private_writes=not self.takes_private_writes,
            )

    @rpc(Audience.IDENTITIES, FIELDS)
    def list_proposals(self, request: pb.ListProposalsRequest) -> pb.ListProposalsResponse:
        """Returns a page of proposals, the newest first."""
        size = page_size(request.page_size)
        with self.chain.snapshot() as state:
            newest = count(state)
            first = min(newest, request.before_number - 1) if request.before_number else newest
            numbers = range(first, max(0, first - size), -1)
            height = state.applied_height or 0
            records = {number: state.get(proposal_key(number)) or b"" for number in numbers}
            return pb.ListProposalsResponse(
                proposals=[
                    pb.ProposalRecord(number=number, record=raw) for number, raw in records.items()
                ],
                next_before_number=numbers[-1] if numbers and numbers[-1] > 1 else 0,
                height=height,
                block_time_us=state.header(height).time_us,
            )

    @rpc(Audience.IDENTITIES, FIELDS)
    def list_identities(self, request: pb.ListIdentitiesRequest) -> pb.ListIdentitiesResponse:
        """Returns a page of identities."""
        size = page_size(request.page_size)
        with self.chain.snapshot() as state:
            page = list(
                islice(_identities(state, request.member, request.after_identity), size + 1)
            )
            return pb.ListIdentitiesResponse(
                identities=[identity_message(record) for record in page[:size]],
                next_after_identity=page[size - 1].identity if len(page) > size else "",
                height=state.applied_height or 0,
            )

    @rpc(Audience.IDENTITIES, FIELDS)
    def get_model(self, request: pb.GetModelRequest) -> pb.GetModelResponse:
        """Returns a model, if it is registered."""
        with self.chain.snapshot() as state:
            raw = state.get(model_key(names.model(request.model_id)))
        return pb.GetModelResponse(record=None if raw is None else _model_message(raw))

    @rpc(Audience.IDENTITIES, FIELDS)
    def list_models(self, request: pb.ListModelsRequest) -> pb.ListModelsResponse:
        """Returns a page of models."""
        size = page_size(request.page_size)
        room = _PAGE_BYTES
        with self.chain.snapshot() as state:
            page = pb.ListModelsResponse(height=state.applied_height or 0)
            for _, raw in state.scan_after(model_key(request.prefix), model_key(request.after_id)):
                if len(page.records) == size or room < 0:
                    page.next_after_id = page.records[-1].model.id
                    break
                page.records.append(_model_message(raw))
                room -= len(raw)
            return page

    @rpc(Audience.IDENTITIES, FIELDS)
    def list_rules(self, request: pb.ListRulesRequest) -> pb.ListRulesResponse:
        """Returns the records of one rule, or of a page of rules."""
        size = page_size(request.page_size)
        room = _PAGE_BYTES
        with self.chain.snapshot() as state:
            members = [member.name for member in load_consortium(state).members]
            page = pb.ListRulesResponse(height=state.applied_height or 0)
            page.records.add(key=CONSORTIUM_KEY, value=state.get(CONSORTIUM_KEY))
            for number, rule in enumerate(_rule_names(state, request)):
                if number == size or room < 0:
                    page.more = True
                    break
                versions = listing.version_keys(state.get, rule, members, request.version)
                for key in (*listing.changing_keys(rule, members), *versions):
                    if raw := state.get(key):
                        page.records.add(key=key, value=raw)
                        room -= len(raw)
            return page

    @rpc(Audience.PER_CALLER, FIELDS)
    def list_approvals(
        self, request: pb.ListApprovalsRequest, caller: Caller
    ) -> pb.ListApprovalsResponse:
        """Returns a page of the approvals that the caller may read."""
        with self.chain.snapshot() as state:
            return list_approvals(request, visibility_of(caller, state))

    @rpc(Audience.PER_CALLER, TRANSACTIONS)
    def preview_approval(
        self, request: pb.PreviewApprovalRequest, caller: Caller
    ) -> pb.PreviewApprovalResponse:
        """Returns an approval, or the parties of a new one, and what executing it would do."""
        with self.chain.snapshot() as state:
            return preview_approval(request, visibility_of(caller, state), self.chain_id)


def _rule_names(state: ChainReader, request: pb.ListRulesRequest) -> Iterator[str]:
    if request.name:
        yield request.name
        return
    for key, _ in state.scan_after(RULES, rule_key(request.after_name)):
        yield key.removeprefix(RULES).decode()


def _model_message(raw: bytes) -> pb.ModelRecord:
    record = ModelRecord.decode(raw)
    return pb.ModelRecord(model=record.model, origin=origin_message(record.origin))


def _identities(state: ChainReader, member: str, after: str) -> Iterator[IdentityRecord]:
    identities_prefix = identity_key(IdentityName(""))
    prefix = identities_prefix + (f"{member}/".encode() if member else b"")
    keys = (key for key, _ in state.scan_after(prefix, identities_prefix + after.encode()))
    for identity in identities_at(keys):
        record = find_identity(state, identity)
        if record is not None:
            yield record
