"""Admitting callers by validity, revocation, key and rate, and checking them again later."""

from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from types import SimpleNamespace
from typing import Any

import pytest

from tests.support.consortium.governed import World
from tests.support.execution.chain import START_US, member, signer
from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.consortium.members import CONSORTIUM_KEY, load_consortium
from twinledger.core.consortium.storing import bury_member
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import IdentityName
from twinledger.core.ledger.read_token import METADATA_KEY, make_token
from twinledger.core.ledger.roles import Role
from twinledger.server.calls.authentication import Authenticator, Caller
from twinledger.server.calls.methods import Audience
from twinledger.server.calls.rate_limits import Rates
from twinledger.server.clock import Clock

METHOD = "/twinledger.v1.TwinService/GetTwin"
NAME = IdentityName("utility/eve")
HOUR_US = 3_600_000_000


@dataclass
class Town:
    """A state, a clock, and the authenticator of a node."""

    leaves: dict[bytes, bytes] = field(default_factory=dict)
    now_us: int = START_US
    running_us: int = 0

    def get(self, key: bytes) -> bytes | None:
        return self.leaves.get(key)

    def scan(self, prefix: bytes) -> Iterator[tuple[bytes, bytes]]:
        raise NotImplementedError  # the authenticator looks nobody up by prefix

    def authenticator(self) -> Authenticator:
        chain: Any = SimpleNamespace(newest=self)
        rates = Rates(lambda: self.now_us / 1e6)
        clock = Clock(lambda: self.now_us, lambda: self.running_us)
        return Authenticator(chain, bytes(32), "utility-1", "utility", clock, rates)

    def put(self, **changes: Any) -> IdentityRecord:
        record = replace(IdentityRecord(NAME, signer(NAME).key.public_key, Role.DEVICE), **changes)
        self.leaves[record.key] = record.encode()
        return record

    def enter(
        self, authenticator: Authenticator, audience: Audience = Audience.PER_CALLER
    ) -> Caller:
        key = signer(NAME).key
        token = make_token(key, NAME, bytes(32), "utility-1", METHOD, self.now_us)
        return authenticator.enter(METHOD, audience, [(METADATA_KEY, token)])


@pytest.fixture
def town() -> Town:
    return Town(World.of(2).leaves)


def refused(call: Any, *arguments: Any) -> LedgerError:
    with pytest.raises(LedgerError) as error:
        call(*arguments)
    return error.value


def test_an_identity_is_authenticated_only_while_it_is_valid(town: Town):
    town.put(valid_from_us=START_US + HOUR_US, valid_until_us=START_US + 2 * HOUR_US)
    authenticator = town.authenticator()
    assert refused(town.enter, authenticator).code is Code.IDENTITY_NOT_VALID
    town.now_us = START_US + HOUR_US
    assert town.enter(authenticator).record.identity == NAME
    town.now_us = START_US + 2 * HOUR_US - 1
    town.enter(authenticator)
    town.now_us += 1
    assert refused(town.enter, authenticator).code is Code.IDENTITY_NOT_VALID


def test_a_stream_ends_when_its_callers_validity_expires(town: Town):
    town.put(valid_until_us=START_US + HOUR_US)
    caller = town.enter(town.authenticator())
    caller.recheck()
    town.now_us += HOUR_US
    assert refused(caller.recheck).code is Code.IDENTITY_NOT_VALID


def test_a_refusal_for_expiry_names_the_clock_that_was_used(town: Town):
    town.put()
    authenticator, made_us = town.authenticator(), town.now_us
    key = signer(NAME).key
    token = make_token(key, NAME, bytes(32), "utility-1", METHOD, made_us)
    calling = METHOD, Audience.PER_CALLER, [(METADATA_KEY, token)]
    town.now_us = made_us + 90_000_000
    assert refused(authenticator.enter, *calling).code is Code.TIME_UNCERTAIN
    town.running_us = 10_000_000
    error = refused(authenticator.enter, *calling)
    assert (error.code, error.detail) == (
        Code.TOKEN_EXPIRED,
        "it expired 30 s ago by this node's time",
    )
    town.now_us = made_us - 61_000_000
    assert refused(authenticator.enter, *calling).detail.endswith("61 s ahead of this node's time")


def test_a_stream_ends_when_its_caller_is_revoked_or_changes_its_key(town: Town):
    town.put()
    caller = town.enter(town.authenticator())
    town.put(public_key=signer("another").key.public_key)
    assert refused(caller.recheck).code is Code.TOKEN_REFUSED
    town.put(revoked=True)
    assert refused(caller.recheck).code is Code.IDENTITY_REVOKED


def test_nobody_of_a_removed_member_is_authenticated_and_its_streams_end(town: Town):
    town.put()
    caller = town.enter(town.authenticator())
    world = World(town.leaves)
    bury_member(world, member("utility", 7000), 9)
    assert refused(caller.recheck).code is Code.IDENTITY_REVOKED
    assert refused(town.enter, town.authenticator()).code is Code.IDENTITY_REVOKED


def test_a_checked_token_counts_no_more_once_the_key_has_changed(town: Town):
    town.put()
    authenticator = town.authenticator()
    town.enter(authenticator)
    town.put(public_key=signer("another").key.public_key)
    assert refused(town.enter, authenticator).code is Code.TOKEN_REFUSED


def test_a_stream_ends_when_its_caller_has_another_role(town: Town):
    town.put(role=Role.AUDITOR)
    caller = town.enter(town.authenticator(), Audience.LEDGER_READERS)
    town.put(role=Role.DEVICE)
    assert refused(caller.recheck).code is Code.ACCESS_DENIED


def test_calls_beyond_the_ledgers_limit_are_refused_with_a_delay(town: Town):
    town.put()
    consortium = load_consortium(town)
    limits = replace(consortium.limits, max_requests_per_s=2)
    town.leaves[CONSORTIUM_KEY] = replace(consortium, limits=limits).encode()
    authenticator = town.authenticator()
    for _ in range(4):
        town.enter(authenticator)
    refusal = refused(town.enter, authenticator)
    assert (refusal.code, refusal.retry_after_us) == (Code.RATE_LIMITED, 500_000)
    town.now_us += 500_000
    town.enter(authenticator)
    assert refused(town.enter, authenticator).code is Code.RATE_LIMITED
