"""Proofs include enough changes of the witnesses, but only few, whatever a member does."""

from dataclasses import dataclass, field, replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.support.ledger.refusals import refused
from tests.support.proofs.verdicts import reference_verdict, verdict
from tests.support.proofs.world import NAMES, Book, World
from twinledger.core.consortium.rules import Rules, default_quorum
from twinledger.core.consortium.witnesses import witness_set
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.heads.endorsement import Endorsement
from twinledger.core.ledger.heads.note import SignedNote
from twinledger.core.ledger.trees.history_proof import encode_path
from twinledger.core.proofs.building.change_paths import ChangePaths
from twinledger.core.proofs.bundle import Bundle, ChangeProof
from twinledger.core.proofs.checking.trust import TrustState
from twinledger.core.proofs.light_client import follow
from twinledger.core.proofs.verify import verify


def proof(world: World, size: int = 0, *, since: int = 0) -> bytes:
    """The bundle of a head, of the newest one by default."""
    builder = world.builder(size or None)
    return builder.bundle(builder.head_claim(), since)


SIX = [*NAMES, "sensors", "water"]


def changes(raw: bytes) -> tuple[ChangeProof, ...]:
    return tuple(each for each in Bundle.decode(raw).changes if isinstance(each, ChangeProof))


def check(world: World, raw: bytes, head: bytes | None = None) -> None:
    """Both verifiers must prove it, from genesis or from the head in a file."""
    chain_id = world.genesis.chain_id
    trusted = None if head is None else verify(head, chain_id).trusted
    known = None if head else chain_id
    assert (verdict(raw, known, trusted), reference_verdict(raw, known, head)) == ("PROVEN",) * 2


@pytest.mark.slow
def test_hundreds_of_changes_of_admins_are_one_step():
    world = World()
    for _ in range(300):
        world.change_admin("maker")
    world.append()
    raw = proof(world)
    assert len(changes(raw)) == 1
    check(world, raw)


def test_a_member_that_changes_its_witness_key_all_the_time_makes_no_proof_longer():
    world = World()
    for _ in range(60):
        world.change_witness_key("maker")
    world.append()
    raw = proof(world)
    assert len(changes(raw)) == 1
    assert b"maker/" not in changes(raw)[0].certificate
    check(world, raw)


def hostile_quorum(count: int) -> World:
    """The changes of a member's witness key; each certificate needs that very key."""
    world = World()
    for _ in range(count):
        world.change_witness_key("maker", without=["plant"])
    world.append()
    return world


def many_changes(count: int) -> World:
    """The same, but no endorsement leads from one key to the next: every change must be shown."""
    world = hostile_quorum(count)
    world.endorsements.clear()
    return world


def test_without_a_shorter_path_to_the_signing_keys_every_change_is_included():
    world = many_changes(12)
    raw = proof(world)
    assert len(changes(raw)) == 12
    check(world, raw)


def test_while_one_is_away_another_may_change_its_key_all_the_time_for_few_steps():
    world = hostile_quorum(100)
    raw = proof(world)
    assert len(changes(raw)) == 4  # a known key, and 24 endorsements that fit in a line
    assert len(raw) < 1000 * 60
    check(world, raw)


@pytest.mark.slow
def test_years_of_new_keys_are_few_steps_even_when_all_but_one_must_sign():
    world = World(members=SIX)
    world.change(replace(world.consortium, rules=Rules(certificate_quorum=5)))
    for number in range(150):
        world.change_witness_key(SIX[number % 6])
    world.append()
    raw = proof(world)
    assert len(changes(raw)) == 2
    check(world, raw)
    for trusted in (2, 50, 148, 151):
        check(world, proof(world, since=trusted), proof(world, trusted))


def lines(raw: bytes) -> list[tuple[str, bool]]:
    """Who signed a change, and whether it had to be endorsed."""
    note = SignedNote.parse(changes(raw)[-1].certificate)
    return [(line.name, len(line.signature) > 72) for line in note.lines]


def test_no_more_lines_are_endorsed_than_the_quorum_needs():
    world = World()
    for name in NAMES[1:]:
        world.change_witness_key(name)
    world.change_witness_key("plant")
    world.change_admin("maker")
    world.append()
    raw = proof(world)
    assert lines(raw) == [
        ("maker/maker-1", False),
        ("regulator/regulator-1", True),
        ("utility/utility-1", True),
    ]
    check(world, raw)


def test_a_new_node_is_known_by_its_member_whose_old_key_was_convicted():
    world = World()
    world.convict("maker")
    trusted = world.size
    world.replace_voter("maker", "maker-2")
    for name in ("regulator", "utility", "maker"):
        world.change_witness_key(name, without=["plant"])
    world.change_admin("utility", without=["plant"])
    world.append()
    raw = proof(world, since=trusted)
    assert ("maker/maker-2", True) in lines(raw)
    assert len(changes(raw)) == 1
    check(world, raw, proof(world, trusted))


def test_a_member_that_rejoined_under_its_name_does_not_sign_for_its_earlier_self():
    world = World()
    world.change_witness_key("maker")
    world.remove("maker")
    world.admit("maker")
    for _ in range(3):
        world.change_witness_key("maker")
    world.change_admin("plant")
    world.append()
    raw = proof(world)
    assert lines(raw) == [(f"{name}/{name}-1", False) for name in NAMES[1:]]
    check(world, raw)


def test_endorsements_shorten_proofs_in_the_epoch_after_a_recovery():
    world = hostile_quorum(30)
    world.recover()
    begun = world.size
    for _ in range(30):
        world.change_witness_key("maker", without=["plant"])
    world.append()
    raw = proof(world)
    assert len(changes(raw)) == 2
    check(world, raw)
    check(world, proof(world, since=begun + 3), proof(world, begun + 3))


def test_one_certificate_without_that_key_is_enough_to_leave_out_all_before():
    world = hostile_quorum(12)
    world.change_admin("plant", without=["maker"])
    world.append()
    raw = proof(world)
    assert len(changes(raw)) == 1
    check(world, raw)


@pytest.mark.parametrize("number", range(5))
def test_a_change_that_too_few_known_witnesses_signed_is_refused(number: int):
    """One change less, and all hashes right: only the signatures do not suffice."""
    world = many_changes(5)
    bundle = Bundle.decode(proof(world))
    sizes = [0, *(size for size, _ in world.book.all_changes), world.size]
    path = encode_path(world.consistency(sizes[number], sizes[number + 2])) if number else b""
    included, head = [*bundle.changes[:number], *bundle.changes[number + 1 :]], bundle.head
    if number < len(included):
        included[number] = replace(included[number], consistency=path)
    else:
        head = replace(head, consistency=path)
    raw = replace(bundle, changes=tuple(included), head=head).encode()
    assert verdict(raw, world.genesis.chain_id, None) == "CERTIFICATE_INVALID"
    assert reference_verdict(raw, world.genesis.chain_id, None) == "CERTIFICATE_INVALID"


def test_a_change_that_leads_to_no_later_witnesses_is_refused():
    world = World()
    world.change_admin("maker")
    world.write_consortium(world.consortium)  # its set number stays
    world.note_change()
    world.append()
    included = [
        world.builder(size + 1).bundle(world.builder(size + 1).head_claim(), size - 1)
        for size, _ in world.book.all_changes
    ]
    both = tuple(change for raw in included for change in changes(raw))
    first = replace(both[0], consistency=b"")
    raw = replace(Bundle.decode(proof(world)), changes=(first, both[1])).encode()
    with refused(Code.PROOF_MEMBERS, "no later witnesses"):
        verify(raw, world.genesis.chain_id)
    assert reference_verdict(raw, world.genesis.chain_id, None) == "PROOF_MEMBERS"


def test_a_change_whose_certificate_is_missing_is_left_out_where_others_serve():
    world = World()
    for name in NAMES:
        world.change_witness_key(name)
    world.append()
    world.endorsements.clear()
    assert len(changes(proof(world))) == 2
    del world._changes[1]
    check(world, proof(world))
    assert len(changes(proof(world))) == 3
    del world._changes[-1]
    with refused(Code.NOT_CERTIFIED, "block 4"):
        proof(world)


def test_no_step_begins_before_the_trusted_head_when_certificates_are_missing():
    world = World(members=SIX)
    world.change_admin("maker")
    for quorum in (5, 0):
        world.change(replace(world.consortium, rules=Rules(certificate_quorum=quorum)))
    world.change_admin("maker", without=["plant", "sensors"])
    world.append()
    trusted = 3  # from here on five had to sign, from before it four
    check(world, proof(world, since=trusted), proof(world, trusted))
    del world._changes[1:3]
    with refused(Code.NOT_CERTIFIED, "block 3"):
        proof(world, since=trusted)


def test_a_quorum_that_was_larger_for_a_time_costs_a_step_and_no_proof():
    world = World(members=SIX)
    world.change_admin("maker")
    for quorum in (5, 0):
        world.change(replace(world.consortium, rules=Rules(certificate_quorum=quorum)))
    for _ in range(9):
        world.change_admin("maker", without=["plant", "sensors"])
    world.append()
    for size in range(1, world.size):
        raw = proof(world, since=size)
        assert len(changes(raw)) <= 2
        check(world, raw, proof(world, size))


@pytest.mark.slow
def test_a_recovery_file_has_room_for_a_long_proof():
    world = many_changes(250)
    assert len(world.recover().raw) > 1 << 20
    world.append()
    check(world, proof(world))


def test_a_client_at_the_head_of_a_change_goes_on_when_others_sign_it_anew():
    world = World()
    chain_id = world.genesis.chain_id
    for _ in range(3):
        world.change_witness_key("maker", without=["plant"])
    known = follow(proof(world), chain_id, None)
    for away in NAMES[1:]:
        again = world.builder(without=[away])
        raw = again.bundle(again.head_claim(), known.size)
        assert follow(raw, chain_id, known) == known
        verify(raw, trusted=known)  # as a file too, which says who signed
    world.append()
    assert follow(proof(world, since=known.size), chain_id, known).size == world.size


def test_a_certificate_that_was_missing_counts_as_soon_as_it_comes():
    world = many_changes(3)
    certificates = world.book.all_changes
    book = Book([certificates[0], certificates[2]], world.book.all_members)
    paths = ChangePaths(book, world.genesis.body, world.endorsements.get)
    with refused(Code.NOT_CERTIFIED, "block 2"):
        paths.between(0, world.size)
    book.all_changes.append(certificates[1])
    assert len(paths.between(0, world.size)) == 3


@dataclass
class CountingBook(Book):
    """Counts what is read of it."""

    reads: list[str] = field(default_factory=list)

    def change(self, size: int) -> bytes | None:
        self.reads.append("change")
        return super().change(size)

    def newest_change(self, until_size: int) -> int:
        self.reads.append("newest_change")
        return super().newest_change(until_size)

    def newest_members(self, until_size: int) -> tuple[int, bytes]:
        self.reads.append("newest_members")
        return super().newest_members(until_size)


@pytest.mark.slow
def test_few_records_are_read_however_many_changes_there_were_and_fewer_the_next_time():
    world = World()
    for _ in range(100):
        world.change_admin("maker")
    for _ in range(30):
        world.change_witness_key("plant", without=["regulator"])
    for _ in range(100):
        world.change_admin("maker", without=["regulator"])
    book = CountingBook(world.book.all_changes, world.book.all_members)

    def endorsed(key: bytes) -> Endorsement | None:
        book.reads.append("endorsement")
        return world.endorsements.get(key)

    paths = ChangePaths(book, world.genesis.body, endorsed)
    first = paths.between(0, world.size + 1)
    assert len(first) == 2
    assert book.reads.count("endorsement") < 500
    assert len(book.reads) - book.reads.count("endorsement") < 60
    book.reads.clear()
    assert paths.between(0, world.size + 1) == first
    assert len(book.reads) < 10


@dataclass(frozen=True)
class Step:
    """A change of the witnesses, and how many of those who need not sign its head stay away."""

    kind: str
    chosen: int
    away: int


KINDS = ["admin", "key", "key", "lost", "admit", "return", "remove", "convict", "quorum", "none"]
steps = st.lists(
    st.builds(Step, st.sampled_from(KINDS), st.integers(0, 99), st.integers(0, 99)),
    min_size=1,
    max_size=14,
)


def take(world: World, step: Step) -> None:
    """Does a step, where it is possible."""
    consortium, witnesses = world.consortium, witness_set(world.consortium)
    names = [each.name for each in consortium.members]
    name = names[step.chosen % len(names)]
    gone = [each for each in NAMES if each not in names]
    able, convicted = len(witnesses.witnesses), len(witnesses.seats) - len(witnesses.witnesses)
    spare = able - witnesses.quorum
    turned = names[step.away % len(names) :] + names[: step.away % len(names)]
    without = turned[: step.away % (spare + 1)]
    match step.kind:
        case "admin":
            world.change_admin(name, without=without)
        case "key":
            world.change_witness_key(name, without=without)
        case "lost" if name != "regulator" and "regulator" in names and spare:
            world.replace_voter(name, f"{name}-again-{world.size}", lost=True)
        case "admit" if not convicted:
            world.admit(f"member-{world.size}", without=without)
        case "return" if gone and not convicted:
            world.admit(gone[0], without=without)
        case "remove" if len(names) > 2 and not convicted:
            world.remove(name, without=without)
        case "convict" if spare:
            world.convict(name, without=without)
        case "quorum":
            least = default_quorum(len(names))
            rules = Rules(certificate_quorum=least + step.chosen % (able - least + 1))
            world.change(replace(consortium, rules=rules), without=without)
        case _:
            world.append()


@pytest.mark.slow
@settings(max_examples=25, deadline=None)
@given(steps, st.data())
def test_from_every_trusted_head_every_later_one_is_proven(script: list[Step], data: st.DataObject):
    world = World()
    for step in script:
        take(world, step)
    chain_id = world.genesis.chain_id
    size = data.draw(st.integers(1, world.size))
    check(world, proof(world, size))
    known: TrustState | None = None
    for later in sorted(data.draw(st.sets(st.integers(1, size), max_size=3)) | {size}):
        if known is not None:
            check(world, proof(world, later, since=known.size), proof(world, known.size))
        known = follow(proof(world, later, since=known.size if known else 0), chain_id, known)
        assert known.consortium.encode() == world.builder(later).head_claim().consortium
