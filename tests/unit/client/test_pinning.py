"""A client connects over TLS only to nodes that present the certificates of its profile."""

from collections.abc import Callable, Iterator

import pytest

from tests.support.certificates.strange_certificates import STRANGE
from tests.support.certificates.transport_keys import credential
from tests.support.client.fake_node import CHAIN_ID, FakeLedger, FakeNode
from tests.support.client.looped import looped
from tests.support.ledger.refusals import refused
from twinledger.client import Code, LedgerError, Profile, TrustedNode, connect
from twinledger.system.credentials.channels import Credential

pytestmark = pytest.mark.slow

Serve = Callable[..., FakeNode]
TIMEOUT = 20.0


@pytest.fixture
def serve() -> Iterator[Serve]:
    """Starts fake nodes that show certificates; the first is the one shown to whoever asks none."""
    ledger, made = FakeLedger(), list[FakeNode]()

    def start(*credentials: Credential) -> FakeNode:
        made.append(FakeNode(ledger, credentials))
        return made[-1]

    yield start
    for node in made:
        node.stop()


def trusting(node: FakeNode, *certificates: bytes, insecure: bool = False) -> Profile:
    record = TrustedNode(node.name, node.address, "127.0.0.1:1", certificates)
    return Profile(CHAIN_ID, (record,), insecure=insecure)


async def refusal(
    profile: Profile | None, *addresses: str, insecure: bool = False, seconds: float = TIMEOUT
) -> LedgerError:
    connecting = connect(addresses, profile=profile, timeout_seconds=seconds, insecure=insecure)
    with pytest.raises(LedgerError) as raised:
        async with connecting:
            pytest.fail("it connected")
    return raised.value


@looped
async def test_a_node_that_presents_its_certificate_is_accepted(serve):
    own = credential("node-1")
    node = serve(own)
    async with connect(profile=trusting(node, own.certificate)) as ledger:
        assert ledger.chain_id == CHAIN_ID
        assert ledger.addresses == (node.address,)


@looped
async def test_a_certificate_of_the_same_name_from_another_issuer_is_refused(serve):
    node = serve(credential("node-1"))
    expected = credential("node-1").certificate
    error = await refusal(trusting(node, expected))
    assert error.code is Code.CERTIFICATE_MISMATCH
    assert "which this client does not know" in error.detail
    assert "of node-1" in error.detail


@looped
async def test_the_certificate_of_another_node_of_the_profile_is_named(serve):
    one, two = credential("node-1"), credential("node-2")
    node = serve(two)
    there = TrustedNode("node-1", node.address, "127.0.0.1:1", (one.certificate,))
    elsewhere = TrustedNode("node-2", "127.0.0.1:1", "127.0.0.1:1", (two.certificate,))
    # The other node is down and may come back, so this is known only in the end.
    profile = Profile(CHAIN_ID, (there, elsewhere))
    error = await refusal(profile, node.address, seconds=0.5)
    assert error.code is Code.CERTIFICATE_MISMATCH
    assert "of node-2 instead of" in error.detail


@looped
async def test_a_client_without_a_profile_learns_that_tls_is_spoken(serve):
    node = serve(credential("node-1"))
    error = await refusal(None, node.address, insecure=True)
    assert error.code is Code.TLS_REQUIRED
    assert node.address in error.detail


@looped
async def test_a_client_with_a_profile_learns_that_plaintext_is_spoken(serve):
    node = serve()
    error = await refusal(trusting(node, credential("node-1").certificate))
    assert error.code is Code.TLS_MISSING
    assert node.address in error.detail


@looped
async def test_a_node_that_is_down_is_only_a_lost_connection(serve):
    node = serve()
    node.stop()
    profile = trusting(node, credential("node-1").certificate)
    with refused(Code.CONNECTION_LOST):
        async with connect(profile=profile, timeout_seconds=0.3):
            pytest.fail("it connected")


@looped
async def test_a_wrong_node_is_passed_over_while_a_right_one_answers(serve):
    own = credential("node-2")
    wrong, right = serve(credential("node-1")), serve(own)
    nodes = (
        *trusting(wrong, credential("node-1").certificate).nodes,
        *trusting(right, own.certificate).nodes,
    )
    async with connect(profile=Profile(CHAIN_ID, nodes), discover=False) as ledger:
        assert (await ledger.status()).node_id == right.name


@pytest.mark.parametrize("known", ["old", "new"])
@looped
async def test_a_node_that_changes_its_certificate_is_found_by_either(serve, known):
    credentials = {"new": credential("node-1"), "old": credential("node-1")}
    node = serve(credentials["new"], credentials["old"])
    async with connect(profile=trusting(node, credentials[known].certificate)) as ledger:
        assert ledger.chain_id == CHAIN_ID


@looped
async def test_a_client_that_knows_both_certificates_works_with_the_one_that_is_left(serve):
    old, new = credential("node-1"), credential("node-1")
    node = serve(old)
    async with connect(profile=trusting(node, old.certificate, new.certificate)) as ledger:
        assert ledger.chain_id == CHAIN_ID


@looped
async def test_unproven_claims_about_other_nodes_do_not_change_the_trusted_nodes(serve):
    one, two = credential("node-1"), credential("node-2")
    first, second = serve(one), serve(two)
    profile = trusting(first, one.certificate)
    async with connect(profile=profile, verify=False) as ledger:
        assert len((await ledger.consortium()).trusted_nodes) == 2
        assert ledger.profile == profile
        assert second.address not in ledger.addresses


@looped
async def test_a_profile_that_says_insecure_speaks_plaintext(serve):
    node = serve()
    async with connect(profile=trusting(node, insecure=True)) as ledger:
        assert ledger.chain_id == CHAIN_ID


def test_plaintext_must_be_asked_for():
    with refused(Code.BAD_REQUEST, "profile"):
        connect("127.0.0.1:1")


def test_a_profile_of_another_chain_is_refused():
    profile = Profile(CHAIN_ID, (TrustedNode("a", "a:1", "a:2", (b"x",)),))
    with refused(Code.WRONG_CHAIN):
        connect(profile=profile, chain_id="ff" * 32)


def test_an_address_that_the_profile_does_not_name_is_refused():
    profile = Profile(CHAIN_ID, (TrustedNode("a", "a:1", "a:2", (b"x",)),))
    with refused(Code.NO_SUCH_NODE, "b:1"):
        connect("b:1", profile=profile)


@pytest.mark.parametrize("strange", STRANGE)
@looped
async def test_a_node_with_an_unusual_certificate_keeps_no_client_from_the_others(serve, strange):
    own = credential("node-2")
    right = serve(own)
    odd = TrustedNode("a", "127.0.0.1:1", "127.0.0.1:1", (strange(own).certificate,))
    profile = Profile(CHAIN_ID, (odd, *trusting(right, own.certificate).nodes))
    async with connect(profile=profile, timeout_seconds=TIMEOUT) as ledger:
        assert ledger.chain_id == CHAIN_ID


@looped
async def test_bytes_that_are_no_certificate_are_never_trusted(serve):
    node = serve(credential("node-1"))
    error = await refusal(trusting(node, b"nonsense"))
    assert error.code is Code.BAD_CERTIFICATE
