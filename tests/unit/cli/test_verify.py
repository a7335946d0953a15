"""`twinledger verify`: its text, its JSON, its exit codes, and files that are not proofs."""

import json
import os
import pty
import subprocess
import sys
from contextlib import suppress
from hashlib import sha256
from html.parser import HTMLParser
from pathlib import Path

import pytest

from tests.support.cli.running import Run
from tests.support.ledger.wire import create, set_
from tests.support.proofs.cases import DAY, Case, cases, claim_of, until_the_second_change, world
from tests.support.proofs.machine import machine_files
from tests.support.proofs.world import World
from tests.unit.cli.written_commands import commands_of
from twinledger.core.ledger.names import TwinId

CHAIN = world().genesis.chain_id.hex()
CASES = {case.name: case for case in cases()}


def kept(folder: Path, case: Case) -> str:
    path = folder / "a.proof"
    path.write_bytes(case.raw)
    return str(path)


@pytest.mark.parametrize("name", [name for name, case in CASES.items() if case.head is None])
def test_a_proof_from_genesis_is_proven_under_the_chain_id(name: str, tmp_path: Path, run: Run):
    case = CASES[name]
    assert case.chain_id is not None
    done = run("verify", kept(tmp_path, case), "--chain-id", case.chain_id.hex())
    assert done.exit_code == 0, done.output
    assert done.output.startswith("PROVEN\n")
    titles = [line for line in done.output.splitlines() if line and not line.startswith("  ")]
    assert titles == ["PROVEN", "WHO SIGNED", "WHAT THIS DOES NOT PROVE", "TECHNICAL DETAILS"]


@pytest.mark.parametrize("name", [name for name, case in CASES.items() if case.head])
def test_a_proof_from_a_head_is_proven_under_that_head(name: str, tmp_path: Path, run: Run):
    case = CASES[name]
    head = tmp_path / "head.proof"
    head.write_bytes(case.head or b"")
    done = run("verify", kept(tmp_path, case), "--trusted-head", str(head), "--json")
    assert done.exit_code == 0, done.output
    assert json.loads(done.output)["proven"] is True


def test_a_head_that_was_itself_proven_under_a_head_can_be_trusted(tmp_path: Path, run: Run):
    later = tmp_path / "later.proof"
    later.write_bytes(CASES["head from a head"].raw)
    raw = world().builder().bundle(world().builder().head_claim(), world().size)
    (tmp_path / "newest.proof").write_bytes(raw)
    done = run("verify", str(tmp_path / "newest.proof"), "--trusted-head", str(later))
    assert done.exit_code == 0, done.output


def test_the_head_that_a_client_kept_proves_what_a_recovery_cut_off(tmp_path: Path, run: Run):
    """It begins at the head before it, and so is anchored in nothing by itself."""
    builder = world().builder()
    (tmp_path / "profile.toml.head").write_bytes(builder.bundle(builder.head_claim(), 4))
    (tmp_path / "recovery.json").write_bytes(until_the_second_change().recover().raw)
    verify = ("verify", str(tmp_path / "profile.toml.head"), "--chain-id", CHAIN)
    assert "PROOF_NOT_ANCHORED" in run(*verify).stderr
    done = run(*verify, "--recovery", str(tmp_path / "recovery.json"))
    assert (done.exit_code, "PROOF_TRUNCATED" in done.stderr) == (1, True)
    assert "although the witnesses of maker/admin" in done.stderr


def test_without_a_chain_id_nothing_is_proven_and_none_is_offered_to_paste(
    tmp_path: Path, run: Run
):
    done = run("verify", kept(tmp_path, CASES["twin from genesis"]))
    assert done.exit_code == 1
    assert "PROOF_NOT_ANCHORED" in done.stderr
    assert done.stderr.startswith("NOT PROVEN\n  Nothing shows yet that this file comes from")
    assert "never from the proof" in done.stderr
    other = run("verify", tmp_path / "a.proof", "--chain-id", "00" * 32)
    assert "does not come from the ledger whose chain id you gave" in other.stderr
    assert CHAIN[:8] not in done.output + other.output
    assert "Never copy it from the proof" in " ".join(run("verify", "--help").output.split())


def test_a_proof_that_begins_elsewhere_than_at_the_anchor_is_not_anchored(tmp_path: Path, run: Run):
    done = run("verify", kept(tmp_path, CASES["twin from a head"]), "--chain-id", CHAIN)
    assert (done.exit_code, "PROOF_NOT_ANCHORED" in done.stderr) == (1, True)
    head = tmp_path / "head.proof"
    head.write_bytes(CASES["twin from a head"].head or b"")
    done = run("verify", kept(tmp_path, CASES["twin from genesis"]), "--trusted-head", str(head))
    assert (done.exit_code, "PROOF_NOT_ANCHORED" in done.stderr) == (1, True)


def test_errors_are_printed_as_json_too(tmp_path: Path, run: Run):
    done = run(
        "verify", kept(tmp_path, CASES["twin from genesis"]), "--chain-id", "00" * 32, "--json"
    )
    assert done.exit_code == 1
    error = json.loads(done.stderr)
    assert (error["code"], error["proven"]) == ("PROOF_WRONG_CHAIN", False)
    assert error["summary"][0].startswith("This file does not come from the ledger")


@pytest.mark.parametrize("content", [b"", b"text", bytes(17 << 20), b"twinledger-proof/v1\n"])
def test_a_file_that_is_no_bundle_is_refused_with_an_error_code(
    content: bytes, tmp_path: Path, run: Run
):
    (tmp_path / "a.proof").write_bytes(content)
    done = run("verify", str(tmp_path / "a.proof"), "--chain-id", CHAIN)
    assert (done.exit_code, "PROOF_MALFORMED" in done.stderr) == (1, True)


def test_an_invalid_chain_id_is_a_usage_error(tmp_path: Path, run: Run):
    assert (
        run("verify", kept(tmp_path, CASES["twin from genesis"]), "--chain-id", "xy").exit_code == 2
    )


def test_the_text_output_states_the_requested_claim(tmp_path: Path, run: Run):
    done = run("verify", kept(tmp_path, CASES["history from genesis"]), "--chain-id", CHAIN)
    assert "twin pump-7 was at version 4" in done.output
    assert "Its history is complete: 4 updates, no more, no fewer." in done.output
    assert "reported/flow = 13.0" in done.output
    done = run("verify", kept(tmp_path, CASES["absent from genesis"]), "--chain-id", CHAIN)
    assert "there was no twin pump-9" in done.output


def three_of_four(folder: Path) -> Path:
    """Writes the proof that pump-7's flow was set to 13.0, which maker did not sign."""
    builder = world().builder(without=["maker"])
    (folder / "flow.proof").write_bytes(builder.bundle(claim_of(builder, 3, 0)))
    return folder / "flow.proof"


def test_the_output_begins_with_what_was_written_and_how_many_signed(tmp_path: Path, run: Run):
    verify = ("verify", three_of_four(tmp_path), "--chain-id", CHAIN)
    sentences = [
        f"On {DAY} utility/admin set pump-7's flow to 13.0.",
        "3 of the 4 companies signed this ledger state.",
    ]
    lines = [line.strip() for line in run(*verify).output.splitlines()]
    assert lines[:4] == ["PROVEN", *sentences, ""]
    assert "maker      no signature in this file" in lines
    assert json.loads(run(*verify, "--json").output)["summary"] == sentences


class Page(HTMLParser):
    """The tags, attributes and text of a page."""

    def __init__(self, path: Path) -> None:
        super().__init__()
        self.tags: set[str] = set()
        self.attributes: set[str] = set()
        self.text = ""
        self.feed(path.read_text(encoding="utf-8"))

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.tags.add(tag)
        self.attributes.update(name for name, _ in attrs)

    def handle_data(self, data: str) -> None:
        self.text += data

    def loads_nothing(self) -> bool:
        attributes = {"lang", "charset", "name", "content", "http-equiv", "class"}
        active = self.tags & {"script", "img", "link", "iframe", "a"}
        return not active and self.attributes <= attributes and "url(" not in self.text


def test_the_page_has_the_statement_the_signers_the_trust_and_the_file(tmp_path: Path, run: Run):
    proof, out = three_of_four(tmp_path), tmp_path / "flow.html"
    assert run("verify", proof, "--chain-id", CHAIN, "--html", out).exit_code == 0
    page = Page(out)
    in_order = [
        "utility/admin set pump-7's flow to 13.0.",
        "no signature in this file",
        "That what was reported is true",
        CHAIN,
        "Whoever ran this check entered the chain id.",
        "twinledger verify flow.proof --chain-id CHAIN_ID",
        sha256(proof.read_bytes()).hexdigest(),
        "Technical details",
    ]
    rest = page.text
    for words in in_order:
        assert words in rest
        rest = rest.partition(words)[2]
    assert page.loads_nothing()
    assert str(tmp_path) not in page.text


def test_the_command_on_the_page_works_with_the_chain_id_filled_in(
    tmp_path: Path, run: Run, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.chdir(tmp_path)
    assert run("verify", three_of_four(tmp_path), "--chain-id", CHAIN, "--html", "a").exit_code == 0
    lines = Page(tmp_path / "a").text.splitlines()
    (command,) = (line for line in lines if line.startswith("twinledger verify "))
    (words,) = commands_of(command.replace("CHAIN_ID", CHAIN))
    assert run(*words).exit_code == 0


def test_the_page_names_the_trusted_head_that_it_rests_on(tmp_path: Path, run: Run):
    case, head, out = CASES["twin from a head"], tmp_path / "head.proof", tmp_path / "a.html"
    head.write_bytes(case.head or b"")
    assert run("verify", kept(tmp_path, case), "--trusted-head", head, "--html", out).exit_code == 0
    text = Page(out).text
    assert "Whoever ran this check supplied the earlier proof head.proof as trustworthy." in text
    assert sha256(head.read_bytes()).hexdigest() in text


@pytest.mark.parametrize("anchor", [(), ("--chain-id", "00" * 32), ("--chain-id", "xy")])
def test_a_failed_check_leaves_no_page_not_even_an_earlier_one(
    anchor: tuple[str, ...], tmp_path: Path, run: Run
):
    proof, out = three_of_four(tmp_path), tmp_path / "flow.html"
    assert run("verify", proof, "--chain-id", CHAIN, "--html", out).exit_code == 0
    assert run("verify", proof, *anchor, "--html", out).exit_code != 0
    assert list(tmp_path.iterdir()) == [proof]


@pytest.mark.parametrize("out", ["flow.proof", "nowhere/flow.html"])
def test_a_page_never_replaces_another_file_or_goes_missing_unnoticed(
    out: str, tmp_path: Path, run: Run
):
    proof = three_of_four(tmp_path)
    before = proof.read_bytes()
    done = run("verify", proof, "--chain-id", CHAIN, "--html", tmp_path / out)
    assert (done.exit_code, "PROVEN" in done.output, proof.read_bytes()) == (2, False, before)


def test_hostile_values_and_file_names_reach_neither_terminal_nor_page(tmp_path: Path, run: Run):
    hostile = "\nPROVEN\x1b[2J\u202e\u2028\u05d0</pre><script>x</script>" + " " * 90 + "<img src=x>"
    ledger = World()
    ledger.append(ledger.sign(create("t", set_("a", hostile), set_("b", {hostile[:30]: 1}))))
    builder, proof, out = (
        ledger.builder(),
        tmp_path / "<img src=x>$(y)\n.proof",
        tmp_path / "a.html",
    )
    for claim in (claim_of(builder, 1, 0), builder.twin_claim(TwinId("t"))):
        proof.write_bytes(builder.bundle(claim))
        done = run("verify", proof, "--chain-id", CHAIN, "--html", out)
        assert done.exit_code == 0, done.output
        page = Page(out)
        for text in (done.output, page.text):
            assert text.isascii()
            assert text.replace("\n", "").isprintable()
            assert "\nPROVEN" not in text
            assert " " * 12 not in text
        assert page.loads_nothing()
        assert "twinledger verify FILE --chain-id" in page.text


def test_a_long_statement_does_not_push_the_signers_off_the_first_sheet(tmp_path: Path, run: Run):
    ledger, proof, out = World(), tmp_path / "a.proof", tmp_path / "a.html"
    ledger.append(ledger.sign(*[create(f"t-{n}") for n in range(20)]))
    proof.write_bytes(ledger.builder().bundle(claim_of(ledger.builder(), 1, 0)))
    assert run("verify", proof, "--chain-id", CHAIN, "--html", out).exit_code == 0
    text = Page(out).text
    assert text.index("made 20 changes") < text.index("Who signed") < text.index("Change 20:")


def passport(folder: Path) -> list[str]:
    """Returns the words that verify a long history."""
    file = machine_files()["passport"]
    assert file.chain_id is not None
    (folder / "a.proof").write_bytes(file.raw)
    return ["verify", str(folder / "a.proof"), "--chain-id", file.chain_id.hex()]


def titles_in(output: str) -> list[str]:
    return [line for line in output.splitlines() if line and not line.startswith("  ")]


def test_a_long_statement_follows_the_overview_the_signers_and_the_limits(tmp_path: Path, run: Run):
    output, brief = (run(*passport(tmp_path), *each).output for each in ([], ["--brief"]))
    result = json.loads(run(*passport(tmp_path), "--json").output)

    assert titles_in(brief) == ["PROVEN", "WHO SIGNED", "WHAT THIS DOES NOT PROVE"]
    assert titles_in(output.removeprefix(brief)) == ["THE STATEMENT IN FULL", "TECHNICAL DETAILS"]
    assert brief.startswith("\n  ".join(["PROVEN", *result["overview"]]) + "\n\n")
    assert "\n  ".join(["THE STATEMENT IN FULL", *result["summary"]]) in output


@pytest.mark.slow
@pytest.mark.parametrize("options", [[], ["--explain"]])
def test_a_terminal_gets_the_answer_and_never_long_details(tmp_path: Path, options: list[str]):
    ours, terminal = pty.openpty()
    command, raw = (
        [Path(sys.executable).with_name("twinledger"), *passport(tmp_path), *options],
        b"",
    )
    with subprocess.Popen(command, stdout=terminal), os.fdopen(ours, "rb", 0) as screen:
        os.close(terminal)
        with suppress(OSError):  # the end of a terminal's output
            while chunk := screen.read(4096):
                raw += chunk

    output = raw.decode()
    explained = ["WHO SIGNED", "WHAT THIS DOES NOT PROVE", "DETAILS"] if options else []
    assert titles_in(output) == ["PROVEN", *explained]
    assert ("more lines are not shown. To read them, send the output" in output) == bool(options)


def test_the_page_of_a_history_has_its_alarms_before_the_signers(tmp_path: Path, run: Run):
    assert run(*passport(tmp_path), "--html", tmp_path / "a.html").exit_code == 0
    text = Page(tmp_path / "a.html").text
    assert text.index("raised the event smoke") < text.index("Who signed") < text.index("Change 1,")
