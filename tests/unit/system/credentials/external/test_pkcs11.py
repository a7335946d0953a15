"""An identity's key in a SoftHSM token: its URI, its PIN and its library."""

import json
import shutil
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace

import pytest
from pkcs11 import TokenFlag

from tests.support.cli.commands import answer, invoke, refusal
from tests.support.servers.key_holders import ED448, P256, PIN, SOFTHSM, Hsm
from twinledger.client import Identity
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.keys import verify
from twinledger.system.credentials import external
from twinledger.system.credentials.external import key, pkcs11_token
from twinledger.system.credentials.external.pkcs11_uri import MODULE_VARIABLE, Pkcs11Uri
from twinledger.system.credentials.external.reference import KeyReference

FILE = Path("utility.ada.key")
KEYGEN = "keygen", "utility/ada", "--pkcs11"


@pytest.fixture
def public_key(hsm: Hsm) -> bytes:
    hsm.add_keys("ada", "bob")
    printed = answer(*KEYGEN, hsm.uri("ada"))
    hsm.restart()
    return bytes.fromhex(printed["public_key"])


def test_the_pin_is_asked_once_and_threads_share_the_token(public_key: bytes):
    asked = []
    keys = [Identity.load(FILE, lambda path: asked.append(path) or PIN.encode()).key for _ in "ab"]
    with ThreadPoolExecutor(4) as threads:
        for signature in threads.map(lambda each: each.sign(b"message"), keys * 8):
            verify(public_key, b"message", signature)
    assert asked == [FILE]
    assert PIN not in json.loads(FILE.read_text())["location"]


@pytest.mark.usefixtures("public_key")
def test_a_refused_pin_is_not_sent_again_but_another_one_is(monkeypatch):
    tries = []
    monkeypatch.setattr(pkcs11_token, "_require_spare_try", tries.append)
    with pytest.raises(LedgerError, match=r"PIN_REFUSED.*PinIncorrect"):
        Identity.load(FILE, lambda _: b"000000")
    tries.clear()
    with pytest.raises(LedgerError, match=r"PIN_REFUSED.*PinIncorrect"):
        Identity.load(FILE, lambda _: b"000000")
    assert not tries
    assert Identity.load(FILE).key.sign(b"message")


@pytest.mark.parametrize("flag", [TokenFlag.USER_PIN_FINAL_TRY, TokenFlag.USER_PIN_LOCKED])
def test_a_token_without_a_spare_try_gets_no_pin(hsm: Hsm, flag: TokenFlag, monkeypatch):
    token = SimpleNamespace(flags=flag, serial=b"1", label="vault")  # SoftHSM never counts tries
    monkeypatch.setattr(pkcs11_token, "_find_token", lambda *_: token)
    assert refusal(*KEYGEN, hsm.uri("ada")) == "PIN_REFUSED"


def test_a_missing_pin_is_named(hsm: Hsm, monkeypatch):
    monkeypatch.delenv("TWINLEDGER_PASSPHRASE")
    assert "no PIN was given" in invoke(*KEYGEN, hsm.uri("ada")).stderr


@pytest.mark.usefixtures("public_key")
def test_a_lost_session_fails_one_signature_and_is_opened_again(hsm: Hsm, monkeypatch):
    monkeypatch.setattr(key, "PAUSE_SECONDS", 0)
    signer = Identity.load(FILE).key
    hsm.drop_sessions()
    with pytest.raises(LedgerError, match="KEY_UNAVAILABLE"):
        signer.sign(b"message")
    assert signer.sign(b"message")


@pytest.mark.usefixtures("public_key")
def test_a_signature_by_another_key_than_the_files_is_never_used():
    FILE.write_text(FILE.read_text().replace("object=ada", "object=bob"))
    with pytest.raises(LedgerError, match=r"KEY_UNSUITABLE.*signs with another key"):
        Identity.load(FILE).key.sign(b"message")


@pytest.mark.full
def test_the_uri_must_select_one_ed25519_key_of_one_token(hsm: Hsm):
    hsm.add_token("spare")
    hsm.add_keys("p256", curve=P256)
    hsm.add_keys("ed448", curve=ED448)
    hsm.add_keys("mute", SIGN=False)
    hsm.add_keys("strict", ALWAYS_AUTHENTICATE=True)
    for path, complaint in {
        "object=strict": "several tokens match",
        "token=other": "no token matches",
        "token=vault": "4 keys match",
        "token=vault;object=nobody": "has no private key",
        "token=vault;object=p256": "no Ed25519 key",
        "token=vault;object=ed448": "not Ed25519",
        "token=vault;object=mute": "forbids signing",
    }.items():
        assert complaint in invoke(*KEYGEN, f"pkcs11:{path}?module-path={SOFTHSM}").stderr
    assert not FILE.exists()
    path = "model=SoftHSM%20v2;token=vault;id=%73trict;type=public"
    assert answer(*KEYGEN, f"pkcs11:{path}?module-path={SOFTHSM}")


@pytest.mark.parametrize(
    "uri",
    [
        "pkcs11:object=a?module-path=/usr/lib/a.so&pin-value=s3cret",
        "pkcs11:object=a;pin-value=s3cret?module-path=/usr/lib/a.so",
        "pkcs11:object=a?module-path=/usr/lib/a.so;pin-value=s3cret",
        "pkcs11:object=a?module-path=/usr/lib/a.so&pin-source=s3cret",
        "pkcs11:object=a;object=b?module-path=/usr/lib/a.so",
        "pkcs11:objekt=a?module-path=/usr/lib/a.so",
        "pkcs11:object=a?module-path=a.so",
        "pkcs11:object=a?module-path=/usr/lib/%00",
        "pkcs11:object=a",
        "s3cret",
    ],
)
def test_a_uri_with_a_pin_or_a_mistake_is_refused_without_repeating_it(uri: str):
    printed = invoke(*KEYGEN, uri).stderr
    assert "PKCS#11 URI" in printed
    assert "s3cret" not in printed


@pytest.mark.usefixtures("hsm")
def test_a_library_outside_the_systems_folders_is_loaded_only_if_the_user_names_it(monkeypatch):
    copy = Path(shutil.copy(SOFTHSM, "copy.so")).resolve()
    uri = Pkcs11Uri.parse(f"pkcs11:?module-path=/usr/lib/../..{copy}")
    with pytest.raises(LedgerError, match="outside /usr/lib"):
        uri.trusted_module()
    monkeypatch.setenv(MODULE_VARIABLE, str(copy))
    assert uri.trusted_module() == Pkcs11Uri.parse("pkcs11:").trusted_module() == copy
    copy.write_bytes(b"another library")
    with pytest.raises(LedgerError, match="no PKCS#11 library"):
        uri.trusted_module()
    copy.chmod(0o666)
    with pytest.raises(LedgerError, match="every user can change it"):
        uri.trusted_module()


def test_a_missing_extra_is_named(monkeypatch):
    monkeypatch.setitem(sys.modules, "pkcs11", None)
    monkeypatch.delitem(sys.modules, pkcs11_token.__name__)
    monkeypatch.delattr(external, "pkcs11_token")
    assert "add the pkcs11 extra" in invoke(*KEYGEN, f"pkcs11:?module-path={SOFTHSM}").stderr
    reference = KeyReference("utility/ada", bytes(32), f"pkcs11:?module-path={SOFTHSM}")
    with pytest.raises(LedgerError, match="add the pkcs11 extra"):
        reference.open(FILE, lambda _: PIN.encode())
