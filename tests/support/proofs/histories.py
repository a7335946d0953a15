"""Chains in memory that grow, fork or change their witnesses, and proofs of their heads."""

from copy import deepcopy
from dataclasses import replace
from functools import cache

from tests.support.certificates.transport_keys import credential
from tests.support.execution.chain import START_US, member
from tests.support.ledger.wire import create, set_, update
from tests.support.proofs.cases import until_the_second_change
from tests.support.proofs.world import World
from twinledger.core.consortium.nodes import NodeCertificate
from twinledger.core.ledger.names import MemberName

UNTIL_US = 2 * START_US
NEW = credential("maker-1").certificate


@cache
def grown() -> World:
    """Ten blocks; heights 2 and 6 changed the witnesses."""
    world = until_the_second_change()
    for level in range(3):
        world.append(world.sign(update("tank-1", set_("level", float(level)))))
    return world


def head(world: World, size: int = 0, *, since: int = 0, without: tuple[str, ...] = ()) -> bytes:
    """Returns the answer of a node with one certified size to a client that trusts another."""
    builder = world.builder(size or None, without=without)
    return builder.bundle(builder.head_claim(), since)


def other_since(size: int, blocks: int) -> World:
    """The same witnesses sign another history that leaves the one of `grown` at a size."""
    world = deepcopy(grown())
    del world.blocks[size:], world.states[size:]
    world.history = type(world.history)()
    for block in world.blocks:
        world.history.append(block.header_bytes)
    world.state.leaves, world.newest = dict(world.states[-1]), world.blocks[-1]
    for number in range(blocks):
        world.append(world.sign(create(f"forged-{number}")))
    return world


def head_proof(chain: World, trusted_size: int = 0) -> bytes:
    builder = chain.builder()
    return builder.bundle(builder.head_claim(), trusted_size)


def rotate(world: World, address: str, *certificates: bytes) -> None:
    """A block in which maker's node gets an address and certificates."""
    member = world.consortium.member(MemberName("maker"))
    assert member is not None
    records = tuple(NodeCertificate(der, UNTIL_US) for der in certificates)
    record = replace(member.nodes[0], client_address=address, certificates=records)
    world.write_consortium(world.consortium.with_member(replace(member, nodes=(record,))))


def join(world: World, name: str, port: int) -> None:
    """A block in which a member with a node joins; it is a witness from the next one on."""
    before = world.consortium
    members = tuple(sorted((*before.members, member(name, port)), key=lambda each: each.name))
    world.write_consortium(replace(before, members=members, set_number=before.set_number + 1))
    world.note_change()
