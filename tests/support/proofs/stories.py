"""Chains whose proofs need every sentence: with awkward values, rules, votes and approvals."""

import random
import struct
from collections.abc import Iterator
from dataclasses import replace
from functools import cache
from math import isfinite

from tests.support.consortium.governed import join_with
from tests.support.execution.chain import MAKER, SECOND_US, UTILITY, member, two_members
from tests.support.execution.protocol_2 import admitted, approving, asked, correcting, upgraded
from tests.support.execution.protocol_2_traffic import (
    MODELS,
    ROOMY,
    Protocol2Traffic,
    about_to_upgrade,
)
from tests.support.execution.ruling import MODEL, adopt
from tests.support.execution.transactions import passing, proposing
from tests.support.ledger.wire import batch, create, increment, record, relate, retire, set_, update
from tests.support.proofs.cases import spoilt
from tests.support.proofs.files import Ledger, ProofFile
from tests.support.twins import build
from twinledger.client import operations
from twinledger.core.consortium.governance.changes import AdmitMember, ChangeRules
from twinledger.core.consortium.governance.proposals import find_proposal
from twinledger.core.ledger.canonical import INT_MAX, INT_MIN, CanonicalValue, Timestamp, encode
from twinledger.core.ledger.content.header import Header, commitment
from twinledger.core.ledger.escapes import escape_path, escape_relationship, escape_twin_id
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.v1.operation_pb2 import Operation

HOSTILE = "<b>1</b>\". On 1 May ''x'' `y` \\ \n\r\t\b\f\x00\x1b[2J\x7f\x9b\u2028\u202e   \U0001f600"
AWKWARD: list[CanonicalValue] = [
    *(0.0, -0.0, 13.0, 0.1 + 0.2, 1e15, 1e16, 1.5e21, 1e22, 1e-4, 1.5e-5, 1e-7, 5e-324, 1.7e308),
    *(0, -1, 2**53 + 1, INT_MAX, INT_MIN, True, False, None),
    *(
        "",
        HOSTILE,
        "M\u00fcller 20 \u00b0C \u6c34",
        "\ufeffmark",
        "\U0001f600" * 80,
        "\U00020000" * 81,
    ),
    *(b"", b"\xff", bytes(1_234)),
    *map(Timestamp, (0, -1, 999_999, INT_MAX, INT_MIN, -62_135_596_800_000_000)),
    *map(Timestamp, (-62_135_596_800_000_001, 253_402_300_799_999_999, 253_402_300_800_000_000)),
    *([], {}, [1, 1.0, "1", b"1", Timestamp(1)], [*range(9)], [[1]], {"a": {}}),
    {"10": 1, "9": 2.0, "__proto__": None, "\uffff": "  ", "\U00010000": HOSTILE},
    *({"$map": 1}, {"$bytes": "AA==", "origin": 1}),
]
OWN_NAMES = ("AHU 1/2", "(Halle) \u00c4", "\u6c34\u6ce5 \U0001f6b0", 'a"b_.c d.', "x y:")
_MANUAL = b"Open the valve."
_SCHEMAS = (
    build.array(build.map_of(build.enum(1, -2))),
    build.enum("on", HOSTILE, "\U0001f600" * 61),
    build.obj(a="long", b=build.obj(c="double"), d=build.array(build.enum("x"))),
    build.enum(*range(52)),
)


def random_floats(seed: int, count: int) -> list[float]:
    """Returns doubles of all magnitudes, and short decimals."""
    chance = random.Random(seed)
    doubles = [struct.unpack("d", chance.randbytes(8))[0] for _ in range(count)]
    decimals = [chance.randrange(-999, 999) * 10.0 ** chance.randrange(-9, 23) for _ in doubles]
    return [each for each in doubles if isfinite(each)] + decimals


@cache
def story(protocol: int) -> Ledger:
    """Returns a chain with every kind of leaf and record that a protocol has."""
    ledger = Ledger()
    if protocol > 1:
        upgraded(ledger)
    parts = [_values, _names, _models, _samples, _commands, _content, _rules]
    parts += [_corrections, _approvals] if protocol > 1 else []
    for part in (*parts, _votes):
        part(ledger)
    return ledger


def traffic(seed: int, rounds: int) -> Ledger:
    """Returns a random chain that changes to protocol 2, and has many faulty transactions."""
    ledger = Ledger(two_members(ROOMY))
    about_to_upgrade(ledger)
    for payload in Protocol2Traffic(seed).blocks(ledger, rounds):
        if not ledger.follow(payload):
            break
    return ledger


def opened_files(ledger: Ledger) -> Iterator[ProofFile]:
    """Yields the files in which a reader opens the private value and the file of a story."""
    for path, opening in _openings().items():
        claim = ledger.builder().property_claim(TwinId("safe"), f"content/{path}".encode())
        file = ledger.file(f"opened {path}", replace(claim, opening=opening))
        yield file
        yield replace(file, name=f"{file.name} with its file", attached=_MANUAL)
        yield replace(file, name=f"{file.name} with another file", attached=_MANUAL.upper())


def _commit(ledger: Ledger, *changes: Operation) -> None:
    assert ledger.submit(*changes).committed, ledger.newest.refusals


def _values(ledger: Ledger) -> None:
    changes = [set_(f"v/{n}", each) for n, each in enumerate(AWKWARD)]
    _commit(ledger, create("odd", *changes, set_("n", 1), model="a 'b'  \"c\" \\"))
    _commit(ledger, update("odd", increment("n", 2**53), expected=1))
    _commit(ledger, operations.update_twin("odd", desired={"1": 2.0}, observed_at=-1))
    good = ledger.sign(update("gone", set_("x", HOSTILE)), create("never"))
    ledger.append(good, *spoilt(good), b"no transaction")


def _names(ledger: Ledger) -> None:
    previous = "odd"
    for own in OWN_NAMES:
        twin_id, link = escape_twin_id(own), escape_relationship(own)
        made = create(twin_id, set_(escape_path(own), 1), model="Pump")
        _commit(ledger, made, relate(twin_id, link, previous))
        previous = twin_id
    _commit(ledger, create("old"), create("new"), relate(previous, "had", "old"))
    _commit(ledger, retire("old", "new"))


def _models(ledger: Ledger) -> None:
    part = build.model("dtmi:utility:Motor;1", build.telemetry("heat", "double"))
    part.contents[0].telemetry.semantic_type = "Temperature"
    part.contents[0].telemetry.unit = "degreeCelsius"
    base = build.model("dtmi:utility:Base;1", build.prop("on", "long", writable=True))
    base.contents[0].property.quantity.unit = 'per "day"'
    whole = build.model(
        "dtmi:utility:Whole;1",
        *(build.prop(f"p{n}", each) for n, each in enumerate(_SCHEMAS)),
        build.command("stop"),
        build.command("start", "long", build.obj(done="boolean")),
        build.relationship("feeds"),
        build.relationship("has", part.id, 3),
        build.component("motor", part.id),
        extends=[base.id],
    )
    _commit(ledger, *map(operations.register_model, (part, base, whole)))


def _samples(ledger: Ledger) -> None:
    series = {
        "tenths": [0.1, 0.2, 0.7, 1e-9],
        "whole": [1, 2**53 + 1],
        "mixed": ["on"],
        "texts": [HOSTILE],
        "tie": [123456789012344.5],
    }
    batches = [batch(name, [*range(len(each))], each) for name, each in series.items()]
    _commit(ledger, create("meter"), record("meter", *batches, batch("mixed", [1], [2.5])))


def _commands(ledger: Ledger) -> None:
    deadline = ledger.now_us + HOUR_US
    values: list[CanonicalValue] = [{"rpm": 5.0}, None, None, None]
    sent = [operations.send_command("valve", "go", each, deadline=deadline) for each in values]
    _commit(ledger, create("valve"), *sent)
    device = admitted(ledger, "utility/gw", Role.DEVICE)
    answers = [
        operations.answer_command("valve", "go", 2),
        operations.answer_command("valve", "go", 3, [1.0]),
        operations.answer_command("valve", "go", 4, error='"jammed"  \u00e9'),
    ]
    assert ledger.submit(*answers, by=[device]).committed, ledger.newest.refusals


def _openings() -> dict[str, tuple[bytes, ...]]:
    value = encode({"price": 4200.0, "note": HOSTILE})
    file = Header.describe([_MANUAL], salt=bytes(32))
    return {
        "desired/price": (Header.describe([value], salt=bytes(32)).encode(), value),
        "file/manual.txt": (replace(file, media_type="text/plain", name="M  \u00e4.txt").encode(),),
    }


def _content(ledger: Ledger) -> None:
    """The twin also has a leaf of each other kind, so that its proof shows their order."""
    _commit(
        ledger,
        create("safe", set_("locked", True)),
        relate("safe", "beside", "valve"),
        record("safe", batch("heat", [1], [20.5])),
        operations.send_command("safe", "lock", deadline=ledger.now_us + HOUR_US),
    )
    chain_id, twin_id = ledger.genesis.chain_id, TwinId("safe")
    for path, (header, *_) in _openings().items():
        sealed = commitment(chain_id, twin_id, path, UTILITY.identity, header)
        readers = ["identity:maker/admin", "member:maker:device", "member:utility"]
        _commit(ledger, operations.put_content(twin_id, path, sealed, readers))
    _commit(ledger, operations.erase_content(twin_id, "desired/price"))


def _rules(ledger: Ledger) -> None:
    adopt(ledger, 'when reported.flow < 1 then create "Order" related by concerns raise dry')
    adopt(ledger, "when reported.flow < 1 then set x = 1 / reported.zero", "faulty")
    _commit(ledger, create("pump", set_("flow", 2.0), set_("zero", 0), model=MODEL))
    _commit(ledger, update("pump", set_("flow", 0.5)))


def _votes(ledger: Ledger) -> None:
    passing(ledger, ChangeRules((("admit_member_percent", 60),), ()))
    (result,) = ledger.append(proposing(ledger, AdmitMember(join_with(member("bank", 9900)))))
    proposal = find_proposal(ledger.state, int(result.events[0].subject))
    assert proposal is not None
    ledger.submit(operations.vote(proposal.number, proposal.plan, approve=False), by=[MAKER])


def _corrections(ledger: Ledger) -> None:
    _commit(ledger, record("meter", batch("slip", [1, 2, 3], [2100.0, 5.0, 7.0])))
    changes = SampleChange(1, 2100.0, 21), SampleChange(2, 5.0, withdrawn=True)
    _commit(ledger, *correcting("meter", "slip", [(1, 2100.0), (2, 5.0), (3, 7.0)], *changes))
    _commit(ledger, operations.relate("meter", "on", "pump", properties={"metres": 2.0}))
    adopt(ledger, "when reported.flow > 9 then set stale = true on each feeds", "each")
    _commit(ledger, relate("pump", "feeds", "valve"), update("pump", set_("flow", 10.0)))


def _approvals(ledger: Ledger) -> None:
    change = update("valve", set_("open", True))
    approving(ledger, asked(ledger, change, create("spare")), MAKER)
    for by, reason in ((MAKER, 'too "dear"'), (UTILITY, "")):
        approval = asked(ledger, change)
        ledger.submit(operations.decline(approval.number, approval.hash, reason), by=[by])
    lead = admitted(ledger, "maker/lead", Role.DELEGATE)
    aide = admitted(ledger, "maker/aide", Role.OPERATOR)
    parties = ["identity:maker/aide", "member:maker:admin", "member:maker:delegate"]
    approval = asked(ledger, change, parties=parties, required=2)
    approving(ledger, approval, aide)
    ledger.submit(operations.revoke_identity(aide.identity), by=[MAKER])
    for by in (lead, MAKER):
        approving(ledger, approval, by)
    undecided = asked(ledger, change, parties=parties[1:])
    ledger.submit(operations.decline(undecided.number, undecided.hash), by=[lead])
    approving(ledger, asked(ledger, operations.register_model(MODELS[0])), MAKER)
    deferred = asked(ledger, create("taken"))
    _commit(ledger, create("taken"))
    approving(ledger, deferred, MAKER)
    _commit(ledger, operations.ask_approval([change], parties[1:], "soon", lifetime_us=HOUR_US))
    ledger.append(time_us=ledger.now_us + DAY_US + SECOND_US)
