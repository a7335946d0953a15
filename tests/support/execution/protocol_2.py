"""A chain in memory under protocol 2, and the steps of corrections and approvals on it."""

from collections.abc import Sequence

from tests.support.execution.chain import START_US, UTILITY, Chain, Judged, member, signer
from tests.support.execution.transactions import passing
from twinledger.client import Samples, operations
from twinledger.core.consortium.files.genesis import Genesis, build
from twinledger.core.consortium.governance.changes import ChangeProtocol
from twinledger.core.ledger.limits import DEFAULT_LIMITS, Limits
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.transaction import Signer
from twinledger.core.twins.approvals import ApprovalRecord, find_approval
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.v1.operation_pb2 import Operation


def genesis_of_format_2(
    limits: Limits = DEFAULT_LIMITS, names: Sequence[str] = ("utility", "maker")
) -> Genesis:
    return signed_genesis(2, limits, names)


def signed_genesis(
    protocol: int, limits: Limits = DEFAULT_LIMITS, names: Sequence[str] = ("utility", "maker")
) -> Genesis:
    """The signed genesis of members who begin with a protocol."""
    members = [member(name, 7000 + 10 * number) for number, name in enumerate(names)]
    genesis = Genesis.parse(
        build(f"format {protocol}", START_US, members, limits, protocol=protocol)
    )
    for name in names:
        genesis = genesis.signed_by(signer(f"{name}/admin"))
    return genesis


def upgraded(chain: Chain | None = None, version: int = 2) -> Chain:
    """Has `utility` and `maker` vote for a protocol from the next block on."""
    chain = chain or Chain()
    passing(chain, ChangeProtocol(version, chain.newest.header.height + 3))
    return chain


def admitted(chain: Chain, identity: str, role: Role) -> Signer:
    """Has its member's admin admit an identity."""
    new, admin = signer(identity), signer(f"{identity.partition('/')[0]}/admin")
    admit = operations.admit_identity(identity, new.key.public_key, role)
    assert chain.outcome(admit, by=[admin]) == "COMMITTED"
    return new


def correcting(
    twin_id: str, series: str, hour: Sequence[tuple[int, object]], *changes: SampleChange
) -> list[Operation]:
    """The recount of an hour that has these samples, and the correction."""
    samples = Samples([time_us for time_us, _ in hour], [value for _, value in hour])
    recount = operations.recount_samples(twin_id, series, samples, changes)
    return [recount, operations.correct_samples(twin_id, series, changes, "a slip")]


def asked(
    chain: Chain,
    *inner: Operation,
    parties: Sequence[str] = ("member:maker",),
    required: int = 1,
    by: Signer = UTILITY,
) -> ApprovalRecord:
    """Puts operations up for approval."""
    ask = operations.ask_approval(inner, parties, "agreed by phone", required=required)
    judged = chain.submit(ask, by=[by])
    assert judged.outcome == "COMMITTED"
    return find_approval(chain.state, int(judged.events[0].subject))


def approving(chain: Chain, approval: ApprovalRecord, by: Signer) -> Judged:
    """Sends an approver's transaction."""
    return chain.submit(operations.approve(approval.number, approval.hash), by=[by])
