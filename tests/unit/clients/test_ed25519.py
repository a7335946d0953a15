"""The TypeScript verifier accepts exactly the signatures and keys that the ledger accepts."""

import json
from typing import Any

import pytest
from nacl.bindings import crypto_core_ed25519_add

from tests.support.clients.modules import ACCEPTED, agreed_verdicts
from tests.support.clients.toolchains import ROOT
from twinledger.core.ledger import keys

KEY = keys.SigningKey.load(bytes(range(32)))
FIELD = 2**255 - 19
OF_ORDER_8 = bytes.fromhex("c7176a703d4dd84fba3c0b760d10670f2a2053fa2c39ccc64ec7fd7792ac037a")


def published(name: str) -> Any:
    path = ROOT.parent / "shared" / "vectors" / "ed25519" / name
    if not path.is_file():
        pytest.skip(f"the published Ed25519 cases are not here: shared/vectors/ed25519/{name}")
    return json.loads(path.read_text(encoding="utf-8"))


def accepted(*cases: tuple[str, str, str]) -> list[bool]:
    calls = [[bytes.fromhex(part) for part in case] for case in cases]
    verdicts = agreed_verdicts(keys.verify, "core/keys", "module.verifySignature", calls)
    return [each == ACCEPTED for each in verdicts]


@pytest.mark.slow
def test_of_the_cases_that_libraries_disagree_on_both_accept_only_the_fourth():
    cases = [(it["pub_key"], it["message"], it["signature"]) for it in published("speccheck.json")]
    assert accepted(*cases) == [number == 3 for number in range(12)]


@pytest.mark.slow
def test_both_give_every_wycheproof_case_its_verdict():
    cases = [
        ((group["publicKey"]["pk"], test["msg"], test["sig"]), test["result"] == "valid")
        for group in published("wycheproof.json")["testGroups"]
        for test in group["tests"]
    ]
    assert len(cases) == 151
    assert accepted(*[case for case, _ in cases]) == [is_valid for _, is_valid in cases]


@pytest.mark.slow
def test_a_signature_that_has_passed_vouches_for_no_other_message_or_key():
    key, other = KEY.public_key.hex(), keys.SigningKey.load(bytes(32)).public_key.hex()
    signature = KEY.sign(b"\x01").hex()
    cases = [(key, "01", signature), (key, "02", signature), (other, "01", signature)]
    assert accepted(*cases, *cases) == [True, False, False] * 2


def test_both_take_only_canonical_points_of_the_main_group_as_keys():
    mixed = [KEY.public_key]
    for _ in range(7):
        mixed.append(crypto_core_ed25519_add(mixed[-1], OF_ORDER_8))
    edges = [
        (y + sign).to_bytes(32, "little")
        for y in (0, 1, 2, *range(FIELD - 1, 2**255))
        for sign in (0, 2**255)
    ]
    cve_2025_69277 = b"\x95" + b"\x99" * 31
    calls = [[each] for each in (*mixed, *edges, OF_ORDER_8, cve_2025_69277, b"")]
    verdicts = agreed_verdicts(keys.check_public_key, "core/keys", "module.checkPublicKey", calls)
    assert [number for number, each in enumerate(verdicts) if each == ACCEPTED] == [0]
