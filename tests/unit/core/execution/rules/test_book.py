"""Decoded rules are kept between blocks, and that changes nothing."""

from tests.support.execution.chain import Chain
from tests.support.execution.ruling import MODEL, adopt
from twinledger.client.operations import create_twin
from twinledger.core.execution.rules.book import decode_version
from twinledger.core.twins.rules.records import version_key


def record_of(body: str) -> bytes:
    chain = Chain()
    adopt(chain, body)
    raw = chain.state.get(version_key("utility/rule@1"))
    assert raw is not None
    return raw


def test_only_a_small_rule_stays_decoded():
    small, large = record_of("require true"), record_of(f'require "{"a" * 2_048}" != ""')
    assert decode_version(small) is decode_version(small)
    assert decode_version(large) is not decode_version(large)


def test_rules_of_one_name_on_two_chains_are_kept_apart():
    for body, committed in [("require true", True), ("require false", False)]:
        chain = Chain()
        adopt(chain, body)
        assert chain.submit(create_twin("pump", model=MODEL)).committed is committed
