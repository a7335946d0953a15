"""A member whose witness key is lost and replaced keeps cosigning, through every change."""

from dataclasses import replace
from itertools import pairwise

import pytest

from tests.support.consortium.witnesses import ENDORSED, ORIGIN, Honest, key_of, name_of, signed
from tests.support.ledger.refusals import refused
from tests.support.proofs.verdicts import REFERENCE
from tests.unit.core.consortium.heads.steps import admin_of, after, endorsed, exchange, seat, seats
from twinledger.core.consortium.rules import MEMBERS_MAX
from twinledger.core.consortium.witnesses import (
    Certificate,
    WitnessSet,
    certify,
    check_certificate,
    eligible_keys,
)
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.heads.checkpoint import Checkpoint
from twinledger.core.ledger.heads.endorsement import MAX_ENDORSEMENTS, Endorsement
from twinledger.core.ledger.heads.note import MAX_BYTES
from twinledger.core.ledger.keys import SigningKey
from twinledger.core.ledger.names import MemberName

HEAD = Checkpoint(ORIGIN, 7, bytes(32))
Ledger = dict[bytes, Endorsement]


def admitted(newcomer: SigningKey, name: str, admin: SigningKey) -> dict[bytes, Endorsement]:
    """Returns the ledger's record of an admin admitting another admin or key."""
    (made,) = endorsed(admin, newcomer, name, admin).values()
    return {newcomer.public_key: made}


def note_by(known: WitnessSet, *numbers: int, ledger: Ledger = ENDORSED) -> bytes:
    """The certificate of a head under a set, by the keys of these numbers."""
    keys = eligible_keys(known, ledger.get)
    made = [
        replace(signed(n, HEAD).cosignature, endorsements=keys[key_of(n).public_key])
        for n in numbers
    ]
    return certify(known, HEAD, made).raw


def checked(raw: bytes, known: WitnessSet, origin: str) -> Certificate:
    """The certificate, read by the code and by the page of the formats alike."""
    on_page = {
        "witnesses": {each.name: each.public_key for each in known.witnesses},
        "seats": {
            seat.member: (seat.public_key, {admin.name: admin.public_key for admin in seat.admins})
            for seat in known.seats
        },
        "quorum": known.quorum,
    }
    try:
        certificate = check_certificate(raw, known, origin)
    except LedgerError as error:
        with pytest.raises(REFERENCE.Refused, match=error.code):
            REFERENCE.check_certificate(raw, on_page, origin)
        raise
    assert REFERENCE.check_certificate(raw, on_page, origin)["size"] == certificate.checkpoint.size
    return certificate


@pytest.mark.parametrize(
    ("members", "quorum", "lost"), [(5, 0, 2), (4, 4, 1), (5, 5, 2), (11, 0, 5)]
)
def test_lost_keys_that_were_replaced_hold_up_no_change(members: int, quorum: int, lost: int):
    """As many disks are lost as the majority that orders bears; each change is a block."""
    sets = [seats(members, quorum)]
    for member in range(lost):
        sets.append(after(sets[-1], 100 + member))
    numbers = [*range(lost, members), *range(100, 100 + lost)]
    nodes = [Honest.start(number, "a", sets[0]) for number in numbers]
    for node in nodes:
        for following in sets[1:]:
            node.execute(following)
        node.execute()
    for size in range(2, lost + 2):
        exchange(nodes, {node.number: node.sign() for node in nodes})
        assert {node.certified_size for node in nodes} == {size}
        checked(nodes[0].certificates[-1].raw, sets[size - 2], ORIGIN)
    exchange(nodes, {node.number: node.sign() for node in nodes})
    assert {node.certified_size for node in nodes} == {lost + 2}
    newest = checked(nodes[0].certificates[-1].raw, sets[-1], ORIGIN)
    assert not any(made.endorsements for made in newest.cosignatures)


def test_of_a_member_that_replaced_its_node_the_new_one_is_silent_until_it_signs():
    """An operator who is told of the old one would replace it again, and be refused."""
    before = seats(5)
    node, new = (Honest.start(number, "a", before) for number in (0, 103))
    for each in (node, new):
        each.execute(after(before, 103))
    node.sign()
    assert name_of(3) not in node.keeper.gathering.silent()
    assert name_of(103) in node.keeper.gathering.silent()
    node.receive(new.sign(), 103)
    assert name_of(103) not in node.keeper.gathering.silent()


def test_a_late_signature_that_must_be_endorsed_is_not_added_where_others_suffice():
    before = seats(4)
    nodes = [Honest.start(number, "a", before) for number in (0, 1, 2, 103)]
    for node in nodes:
        node.execute(after(before, 103))
    sent = {node.number: node.sign() for node in nodes}
    exchange(nodes[:1], {number: sent[number] for number in (1, 2)})
    assert nodes[0].certified_size == 2
    nodes[0].receive(sent[103], 103)
    assert nodes[0].keeper.next_check() is None


def test_a_node_that_changed_its_key_speaks_for_its_member_under_the_same_name(monkeypatch):
    """Nobody can tell from the name which key signed: the checks do."""
    before, new = seats(3, quorum=3), key_of(102)
    for old, made in endorsed(key_of(2), new, name_of(2), admin_of(2)).items():
        monkeypatch.setitem(ENDORSED, old, made)
    following = WitnessSet((*before.seats[:2], replace(seat(2), public_key=new.public_key)), 3)
    nodes = [Honest.start(number, "a", before) for number in (0, 1)]
    for node in nodes:
        node.execute(following)
    by_new_key = replace(signed(102, nodes[0].branch.head(2)).cosignature, name=name_of(2))
    sent = replace(signed(2, nodes[0].branch.head(2)), cosignature=by_new_key)
    exchange(nodes, {0: nodes[0].sign(), 1: nodes[1].sign(), 2: [sent]})
    assert [node.certified_size for node in nodes] == [2, 2]


def test_a_key_that_was_replaced_again_before_it_ever_signed_holds_up_nothing():
    sets = [seats(5)]
    for number in (103, 203, 104, 303):
        sets.append(after(sets[-1], number))
    raw = note_by(sets[0], 0, 1, 2, 303)
    assert checked(raw, sets[0], ORIGIN).checkpoint == HEAD
    for known in sets[1:4]:
        with refused(Code.CERTIFICATE_INVALID):
            checked(raw, known, ORIGIN)


@pytest.mark.parametrize("admins", [1, 2, 10])
def test_admins_may_come_one_after_another_before_the_last_endorses_a_witness_s_key(admins: int):
    """Those who know only the first follow them, whether or not it was revoked since."""
    known, newcomers = seats(4), [admin_of(3), *map(key_of, range(901, 901 + admins))]
    ledger = endorsed(key_of(3), key_of(103), name_of(103), newcomers[-1])
    for number, (by, newcomer) in enumerate(pairwise(newcomers)):
        ledger |= admitted(newcomer, f"member-3/admin-{number}", by)
    raw = note_by(known, 0, 1, 103, ledger=ledger)
    (made,) = [m for m in checked(raw, known, ORIGIN).cosignatures if m.endorsements]
    assert len(made.endorsements) == admins + 1


def test_a_node_counts_nobody_whom_verifiers_would_refuse():
    """An admin that came since the last certified head is known to nobody: neither is its word."""
    known, stranger = seats(4), key_of(901)
    ledger = endorsed(key_of(3), key_of(103), name_of(103), stranger)
    assert key_of(103).public_key not in eligible_keys(known, ledger.get)
    ledger |= endorsed(key_of(103), key_of(203), name_of(203), admin_of(3))
    assert key_of(203).public_key not in eligible_keys(known, ledger.get)


def test_an_endorsement_by_another_member_s_admin_is_refused():
    known = seats(4)
    made = endorsed(key_of(3), key_of(103), name_of(103), admin_of(0))
    signatures = [signed(number, HEAD).cosignature for number in (0, 1, 103)]
    signatures[2] = replace(signatures[2], endorsements=tuple(made.values()))
    with refused(Code.CERTIFICATE_INVALID, "no known signer"):
        checked(certify(known, HEAD, signatures).raw, known, ORIGIN)


def test_an_old_endorsement_does_not_bring_a_dead_key_back():
    sets = [seats(4)]
    sets.append(after(sets[0], 103))
    sets.append(after(sets[1], 203))
    raw = note_by(sets[0], 0, 1, 103)
    checked(raw, sets[0], ORIGIN)
    with refused(Code.CERTIFICATE_INVALID):
        checked(raw, sets[2], ORIGIN)


def test_an_admins_key_cannot_serve_as_a_witness_key():
    known, new_admin = seats(4), key_of(103)
    made = endorsed(admin_of(3), new_admin, name_of(103), admin_of(3))
    signatures = [signed(number, HEAD).cosignature for number in (0, 1, 103)]
    signatures[2] = replace(signatures[2], endorsements=tuple(made.values()))
    with refused(Code.CERTIFICATE_INVALID, "no key that may sign"):
        checked(certify(known, HEAD, signatures).raw, known, ORIGIN)


def test_admins_that_only_endorse_each_other_are_not_trusted():
    """No ledger has such a circle; it would end no node."""
    known, one, two = seats(4), key_of(901), key_of(902)
    ledger = (
        admitted(one, "member-3/one", two)
        | admitted(two, "member-3/two", one)
        | endorsed(key_of(3), key_of(103), name_of(103), two)
    )
    assert len(eligible_keys(known, ledger.get)) == 4


def test_a_key_and_its_successor_count_as_one_signer():
    known = seats(4)
    after(known, 103)
    with refused(Code.CERTIFICATE_INVALID, "one member"):
        checked(note_by(known, 0, 3, 103), known, ORIGIN)


@pytest.mark.slow
def test_as_many_endorsements_as_there_can_be_fit_in_a_note():
    """All members have the longest names, and need them all."""
    of_members = [f"{number:02}".ljust(64, "m") for number in range(MEMBERS_MAX)]
    known = WitnessSet(
        tuple(
            replace(seat(number), member=MemberName(name), name=f"{name}/{'n' * 64}")
            for number, name in enumerate(of_members)
        ),
        MEMBERS_MAX,
    )
    ledger: Ledger = {}
    for number, each in enumerate(known.seats):
        for round_ in range(MAX_ENDORSEMENTS + 1):
            before, new = key_of(100 * round_ + number), key_of(100 * round_ + number + 100)
            ledger |= endorsed(before, new, each.name, admin_of(number))
    keys = eligible_keys(known, ledger.get)
    assert max(map(len, keys.values())) == MAX_ENDORSEMENTS
    made = [
        replace(
            signed(100 * MAX_ENDORSEMENTS + number, HEAD).cosignature,
            name=each.name,
            endorsements=keys[key_of(100 * MAX_ENDORSEMENTS + number).public_key],
        )
        for number, each in enumerate(known.seats)
    ]
    raw = certify(known, HEAD, made).raw
    assert MAX_BYTES * 0.9 < len(raw) < MAX_BYTES
    assert len(checked(raw, known, ORIGIN).cosignatures) == MEMBERS_MAX


def test_a_certificate_has_no_more_endorsements_than_its_quorum_needs():
    known = seats(5)
    after(after(known, 103), 104)
    certificate = checked(note_by(known, 0, 1, 2, 103, 104), known, ORIGIN)
    assert sum(bool(made.endorsements) for made in certificate.cosignatures) == 1


def test_a_key_that_is_convicted_while_its_signature_is_checked_does_not_count():
    first = seats(4)
    replaced = after(first, 103)
    convicted = replace(
        replaced,
        seats=tuple(
            replace(each, disqualified=each.name == name_of(103)) for each in replaced.seats
        ),
    )
    node, other, newcomer = (Honest.start(number, "a", first) for number in (0, 1, 103))
    for each in (node, other, newcomer):
        each.execute(replaced)
    node.sign()
    node.receive(other.sign(), 1)
    node.receive(newcomer.sign(), 103)
    check = node.keeper.next_check()
    assert check is not None
    valid = check.run()
    node.execute(convicted)
    findings = node.keeper.checked(check, valid)
    assert valid == (True, True, True)
    assert findings.certificate is None
