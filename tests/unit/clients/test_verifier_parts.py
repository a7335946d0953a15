"""The parts of the TypeScript verifier that whole proof files seldom reach agree with Python's."""

import json
import random
import re
from base64 import b64decode
from collections.abc import Callable
from dataclasses import asdict

import pytest

from tests.support.clients.modules import ACCEPTED, agreed_verdicts, evaluated
from tests.support.clients.toolchains import ROOT, npm_package, run
from tests.support.ledger.wire import batch, create, record
from tests.support.lengths import by_length
from tests.support.proofs.world import World
from twinledger.core.consortium.files.genesis import read_genesis
from twinledger.core.consortium.files.join_file import JoinFile
from twinledger.core.consortium.recovery.file import RecoveryFile
from twinledger.core.consortium.rules import DEFAULT_RULES, RULE_RANGES
from twinledger.core.ledger.heads.checkpoint import head_of
from twinledger.core.ledger.limits import DEFAULT_LIMITS, HOUR_US, RANGES
from twinledger.core.ledger.receipt import EventKind
from twinledger.core.proofs.building.reads import state_claim
from twinledger.core.proofs.bundle import Bundle
from twinledger.core.proofs.checking.totals import check_samples
from twinledger.core.proofs.verify import check_head_not_truncated, verify
from twinledger.core.twins.series.range_totals import covering_keys
from twinledger.core.twins.state_kinds import TABLE, StateLeafKind

PUBLISHED = json.loads((ROOT / "docs" / "formats" / "bundles.json").read_text())
BUNDLE = Bundle.decode(b64decode(PUBLISHED["bundles"][0]["file"]))
RECOVERY = b64decode(PUBLISHED["recovery"]["file"])
JOIN = RecoveryFile.parse(RECOVERY).members[0].raw
PIECES = [
    *rb'" \ \u \ud800 , : { } [[[[[[ ] = - 1.0 e NaN null 0 A'.split(),
    *(b"9" * 20, b"'", b" ", b"\n", b"\r", b"\0", b"\xff", "\u00e9\U0001f4a7".encode()),
]
PARSERS = {
    "genesis": (read_genesis, "consortium", "readGenesis", BUNDLE.anchor.genesis),
    "recovery": (RecoveryFile.parse, "recovery", "parseRecovery", RECOVERY),
    "join": (JoinFile.parse, "signed-files", "parseJoinFile", JOIN),
    "note": (head_of, "notes", "headOf", BUNDLE.head.certificate),
}


@pytest.mark.slow
def test_the_tests_of_the_package_pass():
    output = run("npm", "test", cwd=npm_package())
    assert re.search(r"\bpass [1-9]", output)


@pytest.mark.slow
def test_both_know_the_same_kinds_of_events():
    assert evaluated("verify/claims/transactions", "module.EVENT_KINDS") == list(EventKind)


def test_both_know_the_same_kinds_of_keys():
    names = "[module.STATE_PREFIXES, module.TWIN_TREE_PREFIXES, [...module.LEAF_KINDS]]"
    assert evaluated("verify/claims/records", names) == [
        [kind.prefix.decode() for kind in TABLE.kinds if isinstance(kind, StateLeafKind)],
        [kind.prefix.decode() for kind in TABLE.kinds if kind in TABLE.leaf_kinds],
        [[prefix.decode(), kind.name] for prefix, kind in TABLE.by_leaf_prefix.items()],
    ]


def test_both_know_the_same_limits_and_rules():
    assert evaluated("verify/chain/limits", "[module.LIMITS, module.RULES]") == [
        {name: [default, *ranges[name]] for name, default in asdict(defaults).items()}
        for defaults, ranges in ((DEFAULT_LIMITS, RANGES), (DEFAULT_RULES, RULE_RANGES))
    ]


def damaged(raw: bytes, chance: random.Random) -> bytes:
    # The fields and the signatures of a long file are at its two ends.
    at = chance.choice([chance.randrange(len(raw)), chance.randrange(200), -chance.randint(2, 200)])
    lines = raw.splitlines(keepends=True)
    line = chance.randrange(len(lines))
    variants: list[Callable[[], bytes]] = [
        lambda: raw[:at] + chance.choice(PIECES) + raw[at:],
        lambda: raw[:at] + chance.choice(PIECES) + raw[at + 1 :],
        lambda: raw[:at] + raw[at + 1 :],
        lambda: b"".join(lines[:line] + lines[line + 1 :]),
        lambda: b"".join(lines[: line + 1] + lines[line:]),
    ]
    return chance.choice(variants)()


@pytest.mark.slow
@pytest.mark.parametrize("kind", PARSERS)
def test_a_damaged_text_file_is_refused_in_the_same_words(kind: str):
    parse, module, function, raw = PARSERS[kind]
    chance = random.Random(kind)
    calls = [[raw], *([damaged(raw, chance)] for _ in range(by_length(60, 600)))]
    verdicts = agreed_verdicts(parse, f"verify/chain/{module}", f"module.{function}", calls)
    assert verdicts[0] == ACCEPTED
    assert len(set(verdicts)) > 5


@pytest.mark.slow
def test_samples_are_checked_against_hourly_totals_in_the_same_words():
    samples = [(hour * HOUR_US + 5, hour) for hour in range(12)] + [(11 * HOUR_US + 6, 2**53 + 1)]
    ledger = World()
    batches = [batch("flow", [time_us], [value]) for time_us, value in samples]
    ledger.append(ledger.sign(create("pump"), record("pump", *batches)))
    keys = covering_keys("pump", "flow", 0, 13 * HOUR_US, hourly=True)
    builder = ledger.builder()
    raw = builder.bundle(state_claim(builder, [key.encode() for key in keys]))
    variants = [
        samples,
        [*samples, (13 * HOUR_US, 1)],
        [*samples, (12 * HOUR_US, 1), (12 * HOUR_US, 2)],
        [*samples[:-1], (11 * HOUR_US + 6, 2**53)],
        [*samples[:-2], *samples[:-3:-1]],
        [],
    ]

    def python(raw: bytes, chain_id: bytes, given: list[tuple[int, str]]) -> None:
        claim = verify(raw, chain_id).disclosed
        check_samples(claim, [time_us for time_us, _ in given], [int(it) for _, it in given])

    typescript = """(raw, chainId, given) => module.checkSamples(
        module.verify(raw, chainId).claim,
        given.map(([timeUs, value]) => ({ timeUs: BigInt(timeUs), value: BigInt(value) })))"""
    calls = [[raw, ledger.genesis.chain_id, [(us, str(v)) for us, v in it]] for it in variants]
    verdicts = agreed_verdicts(python, "verify/index", typescript, calls)
    assert [each.partition(":")[0] for each in verdicts] == [ACCEPTED] * 2 + ["SAMPLES_DIFFER"] * 4


@pytest.mark.slow
def test_endorsed_keys_convict_a_recovery_whose_witnesses_have_other_keys():
    cut_off, recovered = World(), World()
    for ledger in (cut_off, recovered):
        ledger.append()
        ledger.change_witness_key("utility", without=["plant"])
    chain_id, recovery = recovered.genesis.chain_id, recovered.recover(lost=0).raw
    for name in ("maker", "utility"):
        cut_off.change_witness_key(name, without=["plant"])
    cut_off.change_admin("maker", without=["plant"])
    cut_off.append()
    builder = cut_off.builder(without=["plant"])
    calls = [[builder.bundle(builder.head_claim(), 2), recovery, chain_id]]
    function = "module.checkHeadNotTruncated"
    (verdict,) = agreed_verdicts(check_head_not_truncated, "verify/verify", function, calls)
    assert verdict.startswith("PROOF_TRUNCATED")
