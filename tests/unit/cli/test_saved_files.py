"""Every file that people save or mail is read as it was meant, and signed bytes stay the same."""

import codecs
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.cli.cases import MAKER, UPDATE, join, submitted
from tests.support.cli.running import Run, code_of, json_of
from tests.support.client.fake_node import FakeNode
from tests.support.proofs.cases import cases, until_the_second_change
from twinledger.client import Identity, Profile, TrustedHead
from twinledger.core.consortium.files.genesis import Genesis
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import IdentityName
from twinledger.core.ledger.transaction import Signer
from twinledger.server.configuration import load
from twinledger.server.monitoring import shutting_out
from twinledger.system.files.settings import Section, read_settings
from twinledger.system.files.signed_files import load_statement
from twinledger.system.files.text import LineSplitter

Form = Callable[[bytes], bytes]


def crlf(raw: bytes) -> bytes:
    return raw.replace(b"\n", b"\r\n")


OF_ANY_FILE: dict[str, Form] = {
    "mark": lambda raw: codecs.BOM_UTF8 + raw,
    "crlf": crlf,
    "no last newline": lambda raw: raw.removesuffix(b"\n"),
    "extra newline": lambda raw: raw + b"\n",
    "all at once": lambda raw: codecs.BOM_UTF8 + crlf(raw + b"\n\n"),
}
OF_TEXTS = OF_ANY_FILE | {"utf-16": lambda raw: crlf(raw).decode().encode("utf-16")}
OF_SIGNED_FILES = OF_TEXTS | {
    "cr": lambda raw: raw.replace(b"\n", b"\r"),
    "mixed": lambda raw: raw.replace(b"\n", b"\r\n", 3),
    "windows-1252": lambda raw: crlf(raw).decode().encode("cp1252"),
    "spaces": lambda raw: raw.replace(b"\n", b" \n"),
}
# Only these hold the keys by which one can tell whether a blank first line was signed.
OF_FOUNDING_FILES = OF_SIGNED_FILES | {"blank first line": lambda raw: b"\n" + raw}
signed_files = pytest.mark.parametrize("form", OF_SIGNED_FILES.values(), ids=OF_SIGNED_FILES)
any_file = pytest.mark.parametrize("form", OF_ANY_FILE.values(), ids=OF_ANY_FILE)
texts = pytest.mark.parametrize("form", OF_TEXTS.values(), ids=OF_TEXTS)


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def saved(name: str | Path, form: Form, raw: bytes | None = None) -> Path:
    path = Path(name)
    path.write_bytes(form(path.read_bytes() if raw is None else raw))
    return path


@texts
def test_lines_of_json_a_profile_and_its_key(
    talk: Run, node: FakeNode, profile: Path, form: Form
) -> None:
    before = Profile.load(profile)
    assert Profile.load(saved(profile, form)) == before
    saved("gateway.key", form)
    done = talk("tx", "submit", saved("a.jsonl", form, (UPDATE % 1 + UPDATE % 2).encode()))
    assert (done.stdout, node.ledger.height) == ("2 done, 0 failed.\n", 2)


@texts
def test_lines_are_the_same_wherever_their_input_is_cut(form: Form) -> None:
    raw, splitter = form('"20 °C"\n\n"\U0001f600"\n'.encode()), LineSplitter(100)
    lines = [line for at in range(len(raw) + 1) for line in splitter.feed(raw[at : at + 1])]
    assert [each.decode() for each in lines[:3]] == ['"20 °C"', "", '"\U0001f600"']


def test_a_line_without_an_end_is_not_kept_for_ever() -> None:
    with pytest.raises(LedgerError) as raised:
        list(LineSplitter(100).feed(bytes(101)))
    assert raised.value.code is Code.TOO_LARGE


@texts
def test_settings_and_the_members_that_are_shut_out(form: Form, tmp_path: Path) -> None:
    class Settings(Section):
        name: str

    assert read_settings(saved("a.toml", form, 'name = "Köln"\n'.encode()), Settings).name == "Köln"
    shutting_out.change(tmp_path, "maker")
    saved(vars(shutting_out)["_FILE"], form)
    assert shutting_out.read(tmp_path) == {"maker"}


@pytest.mark.slow
@pytest.mark.parametrize("form", OF_FOUNDING_FILES.values(), ids=OF_FOUNDING_FILES)
def test_a_mailed_genesis_keeps_its_chain_id_and_a_node_gets_the_signed_bytes(
    run: Run, tmp_path: Path, form: Form
) -> None:
    join(run, tmp_path / "utility", "utility", 1)
    json_of(run, "genesis", "create", "g.json", "--name", "n")
    added = json_of(run, "genesis", "add", saved("g.json", form), saved("utility/join.json", form))
    key = ("--key", "utility/utility.admin.key")
    signed = json_of(run, "genesis", "sign", saved("g.json", form), *key)
    raw = Path("g.json").read_bytes()
    assert json_of(run, "genesis", "show", saved("g.json", form)) == signed
    assert signed["chain_id"] == added["chain_id"] == Genesis.parse(raw).chain_id.hex()
    json_of(run, "node", "init", "--id", "utility-1", "--genesis", "g.json", "--dir", "utility")
    assert Path("utility/genesis.json").read_bytes() == raw
    settings = load(Path("utility/node.toml"))
    assert load(saved("utility/node.toml", form)) == settings
    saved("g.json", form, raw.replace(b'"name": "n"', b'"name": "m"'))
    assert code_of(run, "genesis", "show", "g.json") == "GENESIS_ALTERED"


def test_a_genesis_that_was_signed_with_crlf_keeps_its_chain_id(run: Run, tmp_path: Path) -> None:
    join(run, tmp_path / "utility", "utility", 1)
    json_of(run, "genesis", "create", "g.json", "--name", "n")
    json_of(run, "genesis", "add", "g.json", "utility/join.json")
    admin = Identity.load("utility/utility.admin.key")
    draft = Genesis.parse(crlf(Path("g.json").read_bytes()))
    genesis = draft.signed_by(Signer(IdentityName(admin.name), admin.key))
    mailed = crlf(genesis.raw.replace(b"\r\n", b"\n"))
    for raw in (genesis.raw, genesis.raw + b"\n", mailed):
        Path("g.json").write_bytes(raw)
        assert json_of(run, "genesis", "show", "g.json")["chain_id"] == genesis.chain_id.hex()


@pytest.mark.slow
@signed_files
def test_a_recovery_and_a_statement(run: Run, form: Form) -> None:
    recovery = until_the_second_change().recover()
    show = ("consortium", "recover", "show")
    expected = json_of(run, *show, saved("r.json", bytes, recovery.raw))
    assert json_of(run, *show, saved("r.json", form)) == expected
    raw = recovery.statements[0].raw
    assert load_statement(saved("a.statement", form, raw)).raw == raw
    case = next(each for each in cases() if each.chain_id == recovery.chain_id)
    verify = ("verify", saved("a.proof", bytes, case.raw), "--chain-id", recovery.chain_id.hex())
    answers = [
        run(*verify, "--recovery", saved("r.json", each, recovery.raw), "--json").output
        for each in (bytes, form)
    ]
    assert answers[0] == answers[1]


@any_file
def test_proofs_and_evidence(run: Run, talk: Run, node: FakeNode, form: Form) -> None:
    case = next(each for each in cases() if each.head)
    head = ("--trusted-head", saved("head.proof", form, case.head))
    assert json_of(run, "verify", saved("a.proof", form, case.raw), *head)["proven"]
    assert run("verify", saved("a.proof", form, case.raw + b"x"), *head).exit_code == 1
    assert case.head
    assert TrustedHead.load("head.proof") == TrustedHead.load(saved("as.written", bytes, case.head))
    file = saved("a.evidence", form, MAKER.encode())
    json_of(talk, "consortium", "evidence", "submit", "--file", file)
    assert submitted(node) == MAKER.encode()


@pytest.mark.parametrize(
    ("sealed_with", "form"),
    [(b"secret", OF_TEXTS["all at once"]), (codecs.BOM_UTF8 + b"secret", OF_TEXTS["mark"])],
    ids=["as it is typed", "as 1.0.0 read its file"],
)
def test_a_passphrase_file(monkeypatch: pytest.MonkeyPatch, sealed_with: bytes, form: Form) -> None:
    identity = Identity.generate("a/b")
    identity.save("a.key", sealed_with)
    saved("passphrase", form, b"secret\n").chmod(0o600)
    monkeypatch.delenv("TWINLEDGER_PASSPHRASE", raising=False)
    monkeypatch.setenv("TWINLEDGER_PASSPHRASE_FILE", "passphrase")
    assert Identity.load("a.key").public_key == identity.public_key
