"""Random approvals: of any operations, and with answers by those who are asked and by others."""

from collections.abc import Sequence
from typing import Any, Final

from tests.support.execution.chain import SECOND_US, Chain, identities, signer
from tests.support.execution.hostile import FOUNDERS, Hostile, founded, ground, voting
from tests.support.ledger.wire import admit
from twinledger.core.consortium.governance.proposals import count as proposal_count
from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.consortium.members import load_consortium
from twinledger.core.ledger.limits import DAY_US, DEFAULT_LIMITS, Limits
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.state import decode_leaf
from twinledger.core.ledger.transaction import Signer
from twinledger.core.twins.approvals import find_approval
from twinledger.v1.governance_pb2 import ChangeProtocol, Propose
from twinledger.v1.operation_pb2 import Operation

Fields = dict[str, Any]
ODD_REASONS: Final = ("", "é" * 500, "é" * 500 + ".", "\0\n")
ODD_PARTIES: Final = ("everyone", "member:nobody", "member:delegate", "identity:maker", "")


def record_at(chain: Chain, key: str) -> Any:
    """The value at a key of the state, or None."""
    raw = chain.state.get(key.encode())
    return None if raw is None else decode_leaf(raw)


def upgrade(chain: Chain, height: int, voters: Sequence[str], version: int = 2) -> None:
    """Has these members agree on a protocol from a height on."""
    change = ChangeProtocol(version=version, activation_height=height)
    first, *others = [signer(f"{name}/admin") for name in voters]
    propose = Operation(propose=Propose(ground=ground(chain), change_protocol=change))
    assert chain.submit(propose, by=[first]).committed
    vote = voting(chain, proposal_count(chain.state), approve=True)
    assert all(each.committed for each in chain.append(*[chain.sign(vote, by=[a]) for a in others]))


def founded_later(
    chain_type: type[Chain] = Chain, limits: Limits = DEFAULT_LIMITS, version: int = 2
) -> Chain:
    """The consortium of `founded` under a later protocol, with delegates."""
    chain = founded(chain_type, limits)
    upgrade(chain, chain.newest.header.height + 3, FOUNDERS[:4], version)
    for name in FOUNDERS[:3]:
        new = signer(f"{name}/delegate")
        admitting = admit(new.identity, new.key.public_key, Role.DELEGATE)
        assert chain.submit(admitting, by=[signer(f"{name}/admin")]).committed
    return chain


class ApprovalTraffic(Hostile):
    """Makes the transactions of `Hostile`, and puts such operations up for approval."""

    def transaction(self, chain: Chain) -> bytes:
        make = self._one_of((super().transaction, self._asking, self._answering, self._answering))
        return make(chain)

    def _approvable(self, chain: Chain) -> list[Operation]:
        return [self._one_of(self._makers)(chain) for _ in range(self._one_of((1, 1, 1, 2)))]

    def _chance(self, share: float) -> bool:
        return self._random.random() < share

    def _reason(self) -> str:
        return self._mostly("why", ODD_REASONS)

    def _people(self, chain: Chain) -> list[IdentityRecord]:
        members = {member.name for member in load_consortium(chain.state).members}
        return [who for who in identities(chain.state) if not who.revoked and who.member in members]

    def _asking(self, chain: Chain) -> bytes:
        self._about = self._one_of(load_consortium(chain.state).members).name
        asks = [self._ask(chain) for _ in range(self._one_of((1, 1, 1, 2)))]
        first, *_ = *asks[0].ask_approval.operations, Operation()
        return chain.sign(*asks, by=self._signers(chain, first))

    def _signers(self, chain: Chain, _operation: Operation) -> list[Signer]:
        anybody = [self.signer(self._one_of(self._people(chain)))]
        return anybody if self._chance(0.2) else self._authors(chain)

    def _ask(self, chain: Chain) -> Operation:
        people = self._people(chain)
        admins = [who for who in people if who.role is Role.ADMIN]
        asked = [self._one_of(self._one_of((people, admins))) for _ in range(3)]
        named = [self._one_of(_parties_of(who)) for who in asked[: self._one_of((1, 2, 2, 3))]]
        parties = [self._mostly(party, (*ODD_PARTIES, named[0])) for party in dict.fromkeys(named)]
        lifetime_us = self._one_of((1, 2 * SECOND_US, *[9 * SECOND_US, 30 * DAY_US] * 3))
        inner = self._approvable(chain)
        fields: Fields = {
            "reason": self._reason(),
            "lifetime_us": self._mostly(lifetime_us, (0, -1, 30 * DAY_US + 1, 2**63 - 1)),
            "parties": parties,
            "required": self._mostly(self._one_of((1, 1, len(parties))), (0, 4, 2**32 - 1)),
            "operations": self._mostly(
                inner, ([], [Operation()], [self._answer(chain, 1)], inner * 40)
            ),
        }
        return Operation(ask_approval=fields)

    def _answering(self, chain: Chain) -> bytes:
        """Mostly answers to the newest open approvals, by somebody whom the first of them asks."""
        newest, people = record_at(chain, "approvals") or 0, self._people(chain)
        known = {n: record_at(chain, f"approval/{n:010}") for n in range(newest + 1)[1:][-6:]}
        still_open = [n for n, each in known.items() if _is_open(chain, each) or self._chance(0.03)]
        if not still_open:
            return self._asking(chain)
        numbers = [self._one_of(still_open[-3:]) for _ in range(self._mostly(1, (3,)))]
        numbers += [self._one_of(still_open)] * self._chance(0.2)
        parties = {party for party, _ in known[numbers[0]]["seats"]}
        (asker,) = known[numbers[0]]["asked"]["origin"]["authors"]
        asked = [w for w in people if parties & set(_parties_of(w)) and w.identity != asker]
        admins = [who for who in asked if who.role is Role.ADMIN] or asked
        askers = [who for who in people if who.identity == asker]
        first = self._one_of(self._one_of((*[asked, admins] * 5, people, askers)) or people)
        odd = (0, 1, newest + 1, 2**63 - 1, 2**63)
        operations = [self._answer(chain, self._mostly(number, odd)) for number in numbers]
        if first in askers and self._chance(0.7):
            operations = [self._answer(chain, numbers[0], approving=0)]
        if self._chance(0.1):
            operations[self._one_of((0, 1)) : 0] = self._approvable(chain)
        authors = dict.fromkeys([first, *self._random.sample(people, self._one_of((0, 0, 1)))])
        return chain.sign(*operations, by=[self.signer(who) for who in authors])

    def _answer(self, chain: Chain, number: int, approving: float = 0.8) -> Operation:
        is_known = 1 <= number <= (record_at(chain, "approvals") or 0)
        usual = find_approval(chain.state, number).hash if is_known else bytes(32)
        fields: Fields = {
            "approval": number,
            "hash": self._mostly(usual, (bytes(32), bytes(32), b"")),
        }
        if self._chance(approving):
            return Operation(approve=fields)
        return Operation(decline=fields | {"reason": self._reason()})


def _is_open(chain: Chain, approval: Fields) -> bool:
    expiry_us = approval["asked"]["origin"]["block_time"].us + approval["lifetime_us"]
    return bool(approval["status"] == "open" and chain.now_us <= expiry_us)


def _parties_of(who: IdentityRecord) -> tuple[str, ...]:
    member = f"member:{who.member}"
    roles = [who.role.name.lower(), *["operator"] * (who.role is Role.DELEGATE)]
    return member, *[f"{member}:{role}" for role in roles], f"identity:{who.identity}"
