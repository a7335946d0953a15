"""Every identity can read the consortium, even if it may not see that a record is absent."""

from collections.abc import Collection
from unittest.mock import Mock

import pytest

from tests.support.client.looped import looped
from tests.support.consortium.governed import World
from tests.support.ledger.refusals import refused
from twinledger.client import Code, Identity, IdentityRecord, LedgerError, Role
from twinledger.client.reading.verified_reads import VerifiedReads
from twinledger.core.consortium.governance.changes import ChangeProtocol
from twinledger.core.consortium.governance.protocol import PROTOCOL_KEY
from twinledger.core.consortium.members import CONSORTIUM_KEY
from twinledger.core.ledger.names import IdentityName

CONSORTIUM = World.of(4).consortium


def reads_denying_the_protocol(role: Role) -> VerifiedReads:
    caller = Identity.generate("a/caller")
    record = IdentityRecord(IdentityName(caller.name), caller.public_key, role)
    values = {CONSORTIUM_KEY: CONSORTIUM.encode(), record.key: record.encode()}

    async def state(keys: Collection[bytes], _: float | None) -> tuple[dict[bytes, bytes], int]:
        if PROTOCOL_KEY in keys:
            raise LedgerError(Code.ACCESS_DENIED)
        return {key: values[key] for key in keys}, 5

    session = Mock(identity=caller)
    return VerifiedReads(session, Mock(session=session, state=state))


@looped
async def test_an_operator_reads_the_consortium_but_no_protocol_that_was_not_proven() -> None:
    reads = reads_denying_the_protocol(Role.OPERATOR)
    state = await reads.consortium(None, allow_uncertified=False)
    assert (state.consortium, state.protocol, state.height) == (CONSORTIUM, None, 5)
    with pytest.raises(LedgerError, match="ACCESS_DENIED"):
        state.plan(ChangeProtocol(2, 100))


@looped
async def test_an_admin_does_not_accept_that_the_protocol_is_hidden() -> None:
    with refused(Code.ANSWER_UNPROVEN):
        await reads_denying_the_protocol(Role.ADMIN).consortium(None, allow_uncertified=False)
