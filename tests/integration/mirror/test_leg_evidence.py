"""A custodian's evidence from a private series has all of its own leg, and none of another's."""

import struct
from itertools import count, cycle

import pytest
import requests

from tests.support.cli.user import User, until
from tests.support.clients.verifiers import verifiers as verifiers  # noqa: PLC0414
from tests.support.execution.ruling import adopted
from tests.support.mirror.acting import as_admin, companies, write
from tests.support.proofs.files import ProofFile
from twinledger.client import Code, Ledger, LedgerError, Permission
from twinledger.client import operations as op
from twinledger.client.rule_text import parse_rule
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.limits import MINUTE_US
from twinledger.portal.web import logins

pytestmark = [pytest.mark.full, pytest.mark.filterwarnings("ignore")]

NINE_US = 1_772_442_000_000_000
RULE = 'rule heavy for model "Lift" edition 2 when telemetry.load > 8 for 10m then raise overload'
ARITHMETIC = """rule odd for model "Crane" edition 2
    when abs(telemetry.load) > 8.0 for 10m then raise overload"""
RIVALS = 77.125
_NUMBERS = count()


def load_at(minute: int) -> float:
    """The carrier has it from minute 30 to 247, and the second overload outlasts that."""
    if 72 <= minute < 97 or 230 <= minute < 247:
        return 12.0
    return RIVALS if 247 <= minute < 260 else 5.0


@pytest.fixture(scope="module")
def mirrors(tmp_path_factory):
    with companies(tmp_path_factory.mktemp("legs"), 2, protocol=3) as mirrors:
        write(mirrors[0], *adopted(parse_rule(RULE)))
        write(mirrors[0], *adopted(parse_rule(ARITHMETIC)))
        yield mirrors


def record(mirror, twin_id, samples):
    timed = {"load": [(NINE_US + int(minute * MINUTE_US), it) for minute, it in samples]}
    as_admin(mirror, lambda it: it.twins.record(twin_id, timed))


def readers_of(owner):
    return ["custodian", f"member:{owner.member}", f"member:{owner.member}:auditor"]


def rented(
    mirrors, twin_id, early=(), minutes=(30, 247), model="Lift", *, is_bound_late=False, then=()
):
    """Makes a twin whose logger is read on return, apart from some `early` readings.

    One whose readers change `then` has a collection of its own, where no other twin raises doubt.
    """
    owner, carrier = mirrors
    reading = op.rule(f"member:{carrier.member}", [Permission.READ, Permission.WRITE])
    write(owner, op.create_twin(twin_id, model=model), op.put_rule(twin_id, reading))
    keep_days = 30_000 + next(_NUMBERS) if then else 0
    binding = op.bind_series(twin_id, ["load"], readers_of(owner), keep_days=keep_days)
    if not is_bound_late:
        write(owner, binding)
    if early:
        record(owner, twin_id, early)
    for operation in then:
        write(owner, operation)
    authors = [it.layout.identity(it.admin) for it in mirrors]
    for minute, (giver, receiver) in zip(minutes, cycle([mirrors, mirrors[::-1]])):
        time = Timestamp(NINE_US + minute * MINUTE_US)
        handing = op.hand_over(twin_id, giver.member, receiver.member, at=time)
        as_admin(owner, lambda it, handing=handing: it.submit(handing, authors=authors))
    if is_bound_late:
        write(owner, binding)
    record(owner, twin_id, [(it, load_at(it)) for it in range(300)])


def verdict(verifiers, mirror, sender, twin_id, **period) -> str:
    """Asks the owner's mirror, which hides from a carrier an alarm that spans legs."""
    mirror.wait_for(as_admin(mirror, lambda it: it.linearize()))
    token = logins.add_token(mirror.logins, f"sender-{next(_NUMBERS)}", sender.admin)[1]
    url, headers = f"{mirror.url}/api/v1/twins/{twin_id}", {"Authorization": f"Bearer {token}"}
    query = {"alarm": "overload", "format": "proof", **period}
    got = None

    def is_answered():
        nonlocal got
        got = requests.get(f"{url}/evidence", query, headers=headers, timeout=120)
        return got.ok or got.json()["code"] != "HEIGHT_NOT_REACHED"

    until(is_answered, "the lake has the samples")
    assert got.ok, got.text
    assert sender is mirror or struct.pack(">d", RIVALS) not in got.content
    file = ProofFile(twin_id, got.content, mirror.layout.profile.chain_id)
    assert verifiers.agreed([file]) == {"PROVEN": 1}
    return " ".join(verifiers.python(file)[1].split())


def test_a_custodian_gets_all_of_its_leg_and_no_doubt_that_can_be_ruled_out(mirrors, verifiers):
    owner, carrier = mirrors
    rented(mirrors, "lift")
    text = verdict(verifiers, owner, carrier, "lift")
    assert "in 2 excursions from 10:12 UTC on 2 March 2026: 41 minutes in all" in text
    period = {"from": "2026-03-02T09:30Z", "to": "2026-03-02T10:00Z"}
    calm = verdict(verifiers, owner, carrier, "lift", **period)
    assert "had no excursion from 09:30" in calm
    for doubt in ("IN PART", "MISSING", "NOT all", "No readings", "NOT shown:", "may exist"):
        assert doubt not in text + calm

    record(carrier, "lift", [(80.5, 12.0)])
    assert carrier.admin in verdict(verifiers, owner, owner, "lift").partition("As of")[0]
    record(carrier, "lift", [(84.5, 5.0)])
    assert carrier.admin in verdict(verifiers, owner, owner, "lift").partition("As of")[0]
    record(carrier, "lift", [(72, 12.0)])  # the first overload again, as if it were the carrier's
    assert carrier.admin in verdict(verifiers, owner, owner, "lift").partition("As of")[0]

    rented(mirrors, "second", is_bound_late=True)
    assert "IN PART" not in verdict(verifiers, owner, carrier, "second")

    rented(mirrors, "hoist", early=[(100, RIVALS)])
    text = verdict(verifiers, owner, carrier, "hoist")
    assert text.startswith("PROVEN IN PART")
    assert "may exist." in text
    assert "MISSING" not in text


@pytest.mark.parametrize("change", ["unshared", "shared"])
def test_a_change_of_readers_before_the_hand_over_leaves_no_gap_in_a_leg(
    mirrors, verifiers, change
):
    owner, carrier = mirrors
    for twin_id, early in ((change, ()), (f"{change}-early", [(100, RIVALS)])):
        sharing = op.bind_series(
            twin_id, ["load"], readers_of(owner), keep_days=29_000, replaces=True
        )
        unsharing = op.unshare_series(twin_id, ["load"], [f"member:{owner.member}:auditor"])
        rented(mirrors, twin_id, early, then=[sharing if change == "shared" else unsharing])
        text = verdict(verifiers, owner, carrier, twin_id)
        assert "41 minutes in all" in text
        assert ("IN PART" in text) == bool(early)


def test_a_custodian_gets_evidence_while_its_leg_and_the_excursion_go_on(mirrors, verifiers):
    owner, carrier = mirrors
    rented(mirrors, "kept", minutes=(260,))
    record(owner, "kept", [(300, 12.0), (315, 12.0)])
    assert "from 14:00 UTC on 2 March 2026" in verdict(verifiers, owner, carrier, "kept")


def test_the_command_blames_a_mirror_that_is_behind_and_not_pruning(mirrors, monkeypatch, tmp_path):
    owner, prove = mirrors[0], Ledger.prove
    rented(mirrors, "lagging")
    command = "twin", "evidence", "lagging", "--alarm", "overload", "--yes", *owner.where
    owner.wait_for(as_admin(owner, lambda it: it.linearize()))

    async def sealed_meanwhile(ledger, question, **options):
        if question.kind == "series":
            raise LedgerError(Code.PRUNED)
        return await prove(ledger, question, **options)

    monkeypatch.setattr(Ledger, "prove", sealed_meanwhile)
    output = User().fail("HEIGHT_NOT_REACHED", *command, "--out", tmp_path / "proof")
    assert "behind its node" in output


def test_the_time_between_two_legs_is_said_to_be_withheld(mirrors, verifiers):
    owner, carrier = mirrors
    rented(mirrors, "twice", minutes=(30, 60, 120, 200))
    period = {"from": "2026-03-02T09:00Z", "to": "2026-03-02T13:00Z"}
    text = verdict(verifiers, owner, carrier, "twice", **period)
    assert f"WITHHELD: the readings of 60 minutes with {owner.member}." in text


@pytest.mark.parametrize("model", ["Lift", "Crane"])
def test_no_public_reading_holds_through_a_leg_that_began_ended(mirrors, verifiers, model):
    """The owner's own leg is mostly light, which the carrier may not read."""
    owner, carrier = mirrors
    early, twin_id = [(0.5, 12.0), (20.5, 12.0)], f"late-{model.lower()}"
    rented(mirrors, twin_id, early, minutes=(85, 200), model=model, is_bound_late=True)
    period = {"from": "2026-03-02T09:00Z", "to": "2026-03-02T12:00Z"}
    text = verdict(verifiers, owner, carrier, twin_id, **period)
    assert "32 minutes in all" in text
    assert "They may REFUTE 20 minutes" in text


def test_minutes_that_withheld_readings_may_refute_are_no_minimum(mirrors, verifiers):
    owner, carrier = mirrors
    early = [(130.5, 12.0), (140.5, 12.0), (150.5, 12.0)]
    rented(mirrors, "within", early, minutes=(100, 120, 180, 200), is_bound_late=True)
    period = {"from": "2026-03-02T11:00Z", "to": "2026-03-02T12:00Z"}
    text = verdict(verifiers, owner, carrier, "within", **period)
    assert "They may REFUTE 20 minutes" in text
    assert "at least" not in text
    assert "had no excursion" in verdict(verifiers, owner, owner, "within", **period)


def test_a_withheld_reading_may_hold_until_the_next_one_that_is_shown(mirrors, verifiers):
    owner, carrier = mirrors
    reading = op.rule(f"member:{carrier.member}", [Permission.READ])
    binding = op.bind_series("live", ["load"], ["custodian", f"member:{owner.member}"])
    write(owner, op.create_twin("live", model="Lift"), op.put_rule("live", reading), binding)
    record(owner, "live", [(31, 5.0)])
    handing = op.hand_over("live", owner.member, carrier.member, at=Timestamp(NINE_US))
    authors = [it.layout.identity(it.admin) for it in mirrors]
    as_admin(owner, lambda it: it.submit(handing, authors=authors))
    record(owner, "live", [(30, 12.0), (90, 5.0)])
    period = {"from": "2026-03-02T09:00Z", "to": "2026-03-02T11:00Z"}
    assert "They may REFUTE 60 minutes" in verdict(verifiers, owner, carrier, "live", **period)


def test_a_public_reading_from_before_the_period_states_no_excursion(mirrors, verifiers):
    owner, carrier = mirrors
    rented(mirrors, "prior", [(20.5, 12.0)], minutes=(100, 247), model="Crane", is_bound_late=True)
    period = {"from": "2026-03-02T10:00Z", "to": "2026-03-02T14:00Z"}
    text = verdict(verifiers, owner, carrier, "prior", **period)
    assert "was in alarm from 12:50 UTC on 2 March 2026" in text


def test_a_stated_spell_that_goes_on_from_another_leg_counts_however_short(mirrors, verifiers):
    owner, carrier = mirrors
    rented(mirrors, "crane", minutes=(92, 200), model="Crane")
    text = verdict(verifiers, owner, carrier, "crane")
    assert "from 10:32 UTC on 2 March 2026 until 10:37: 5 minutes" in text
    assert "EARLIER" in text
