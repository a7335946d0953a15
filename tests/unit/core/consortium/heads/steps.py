"""Steps that tests of heads share: exchanging signatures, changing witnesses and keys."""

from dataclasses import replace

from tests.support.consortium.witnesses import ENDORSED, ORIGIN, Honest, key_of, name_of, witnesses
from twinledger.core.consortium.members import Admin
from twinledger.core.consortium.rules import default_quorum
from twinledger.core.consortium.witnesses import Witness, WitnessSet
from twinledger.core.ledger.heads.endorsement import Endorsement, endorse
from twinledger.core.ledger.heads.evidence import SignedHead
from twinledger.core.ledger.keys import SigningKey
from twinledger.core.ledger.names import MemberName

FOUR = witnesses(0, 1, 2, 3)
FIVE = witnesses(1, 2, 3, 4, 5)


def exchange(nodes: list[Honest], sent: dict[int, list[SignedHead]]) -> None:
    for number, heads in sent.items():
        for node in nodes:
            if node.number != number:
                node.receive(heads, number)
    for node in nodes:
        node.check()


def with_change(numbers: range, before: int = 2, after: int = 3) -> list[Honest]:
    """Nodes that executed blocks before, the change to witnesses 1 to 5, and blocks after it."""
    nodes = [Honest.start(number, "a", FOUR) for number in numbers]
    for node in nodes:
        for _ in range(before):
            node.execute()
        node.execute(FIVE)
        for _ in range(after):
            node.execute()
    return nodes


def admin_of(member: int) -> SigningKey:
    return SigningKey.load((b"admin of member %02d" % member).ljust(32, b"."))


def seat(number: int, before: bytes | None = None) -> Witness:
    admins = (Admin("admin", admin_of(number % 100).public_key),)
    member, name = MemberName(f"member-{number % 100}"), name_of(number)
    return Witness(member, name, key_of(number).public_key, False, admins, before)


def seats(members: int, quorum: int = 0) -> WitnessSet:
    return WitnessSet(tuple(map(seat, range(members))), quorum or default_quorum(members))


def endorsed(
    before: SigningKey, after: SigningKey, name: str, admin: SigningKey
) -> dict[bytes, Endorsement]:
    """Returns the ledger's record of a witness's new key."""
    old, new = before.public_key, after.public_key
    signature = endorse(admin, ORIGIN, old, new, name)
    return {old: Endorsement(old, new, name, admin.public_key, signature)}


def after(before: WitnessSet, number: int) -> WitnessSet:
    """The set once a member has replaced its node by the one of this number."""
    ENDORSED.update(
        endorsed(key_of(number - 100), key_of(number), name_of(number), admin_of(number % 100))
    )
    new = seat(number, key_of(number - 100).public_key)
    kept = tuple(new if each.member == new.member else each for each in before.seats)
    return replace(before, seats=kept)
