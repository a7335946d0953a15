"""`tx submit` and `tx status`: JSON lines in, the outcome of each line out."""

import json
import re
from pathlib import Path
from typing import Any

import pytest
from click.testing import Result
from google.protobuf import json_format

from tests.support.cli.cases import UPDATE
from tests.support.cli.running import Run
from tests.support.client.fake_node import FakeNode, Refusal
from twinledger.client import Identity, connect_sync, operations
from twinledger.core.ledger.json_form import message_from_json
from twinledger.core.ledger.transaction import operation_messages
from twinledger.core.proofs import signed_transactions
from twinledger.v1 import ledger_service_pb2, transaction_pb2


def lines(done: Result) -> dict[int, Any]:
    return {printed["line"]: printed for printed in map(json.loads, done.stdout.splitlines())}


def test_every_line_is_one_transaction(talk: Run, node: FakeNode, tmp_path: Path) -> None:
    path = tmp_path / "operations.jsonl"
    path.write_text("".join(UPDATE % n for n in range(20)) + "\n  \n")
    done = talk("tx", "submit", path, "--wait", "committed", "--json")
    assert done.exit_code == 0, done.stderr
    assert sorted(lines(done)) == list(range(1, 21))
    assert {printed["stage"] for printed in lines(done).values()} == {"COMMITTED"}
    assert node.ledger.height == 20


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ('{"operation": "create", "twin": "a", "set": {"t": "20°C"}}', "line 2: it is not UTF-8"),
        ("[]", "NO_OPERATIONS"),
    ],
)
def test_a_latin_1_or_empty_line_is_named_and_nothing_of_its_file_is_sent(
    talk: Run, node: FakeNode, tmp_path: Path, line: str, error: str
) -> None:
    path = tmp_path / "operations.jsonl"
    path.write_bytes((UPDATE % 1 + line).encode("latin-1"))
    done = talk("tx", "submit", path)
    assert (done.exit_code, node.ledger.height) == (1, 0)
    assert error in done.stderr
    assert "line 2" in done.stderr


def test_a_block_is_shown_although_a_transaction_in_it_has_no_json(
    talk: Run, node: FakeNode
) -> None:
    operation = operations.update_twin("pump-7", [operations.set_property("flow", 1.0)])
    operation.update_twin.changes[0].set.double_value = float("nan")
    identity = Identity.generate("a/b")
    with connect_sync(node.address, insecure=True, verify=False, identity=identity) as ledger:
        ledger.submit(operation)
    done = talk("block", "get", "1")
    assert done.exit_code == 0, done.stderr
    assert "not a valid transaction" in done.stdout


def test_a_list_is_one_transaction_of_several_operations(talk: Run, node: FakeNode) -> None:
    text = (
        '[{"operation": "create", "twin": "tank-1"},'
        ' {"operation": "relate", "source": "pump-7", "name": "feeds", "target": "tank-1"}]'
    )
    assert talk("tx", "submit", "-", text=text).exit_code == 0
    body = transaction_pb2.SignedTransaction.FromString(node.received[0]).body
    expected = [operations.create_twin("tank-1"), operations.relate("pump-7", "feeds", "tank-1")]
    assert list(operation_messages(body)) == expected


def test_one_line_without_effect_fails_the_command_and_is_named(talk: Run, node: FakeNode) -> None:
    node.ledger.outcomes.extend(["COMMITTED", "TWIN_NOT_FOUND", "COMMITTED"])
    text = "".join(UPDATE % n for n in range(3))
    done = talk("tx", "submit", "-", "--in-order", "--json", text=text)
    assert done.exit_code == 1
    printed = lines(done)
    assert printed[2]["error"]["code"] == "TWIN_NOT_FOUND"
    assert printed[1]["error"] is None
    assert printed[3]["error"] is None


def test_the_text_output_reports_how_many_were_done(talk: Run, node: FakeNode) -> None:
    node.ledger.outcomes.extend(["COMMITTED", "TWIN_NOT_FOUND"])
    done = talk("tx", "submit", "-", "--in-order", text=UPDATE % 1 + UPDATE % 2)
    assert done.exit_code == 1
    assert "1 done, 1 failed." in done.stdout
    assert "line 2: TWIN_NOT_FOUND" in done.stderr


def test_a_line_that_may_have_taken_effect_is_not_counted_as_failed(
    talk: Run, node: FakeNode
) -> None:
    node.steps.extend([Refusal("OUTCOME_UNKNOWN"), Refusal("TOO_LARGE"), Refusal("TOO_LARGE")])
    done = talk("tx", "submit", "-", text=UPDATE % 1 + UPDATE % 2)
    assert done.exit_code == 1
    assert "0 done, 1 failed, 1 not known." in done.stdout
    assert "line 1: OUTCOME_UNKNOWN" in done.stderr
    assert "line 2: TOO_LARGE" in done.stderr


def test_an_invalid_line_ends_the_command_and_is_named(talk: Run, node: FakeNode) -> None:
    done = talk("tx", "submit", "-", "--json", text=UPDATE % 1 + "{oops\n" + UPDATE % 3)
    assert done.exit_code == 1
    error = json.loads(done.stderr)
    assert error["code"] == "BAD_REQUEST"
    assert "line 2" in error["message"]
    assert lines(done).keys() == {1}
    assert node.ledger.height == 1


def test_without_waiting_a_line_is_pending(talk: Run) -> None:
    done = talk("tx", "submit", "-", "--wait", "none", "--json", text=UPDATE % 1)
    assert done.exit_code == 0
    assert lines(done)[1]["stage"] == "PENDING"


def test_in_order_sends_a_line_only_when_the_one_before_is_done(talk: Run, node: FakeNode) -> None:
    text = "".join(UPDATE % n for n in range(5))
    assert talk("tx", "submit", "-", "--in-order", text=text).exit_code == 0
    assert node.messages == [1] * 5


def test_status_reports_the_outcome_of_a_transaction(talk: Run) -> None:
    receipt = json.loads(talk("twin", "set", "pump-7", "flow=1", "--json").stdout)
    printed = json.loads(talk("tx", "status", receipt["transaction_id"], "--json").stdout)
    assert printed["stage"] == "COMMITTED"
    assert printed["receipt"] == receipt
    assert json.loads(talk("tx", "status", "00" * 32, "--json").stdout)["stage"] == "UNKNOWN"
    assert "COMMITTED" in talk("tx", "status", receipt["transaction_id"]).stdout


def test_an_invalid_id_is_refused(talk: Run) -> None:
    done = talk("tx", "status", "zz", "--json")
    assert done.exit_code == 1
    assert json.loads(done.stderr)["code"] == "BAD_REQUEST"


def test_a_missing_file_is_a_usage_error(talk: Run, tmp_path: Path) -> None:
    assert talk("tx", "submit", tmp_path / "nowhere.jsonl").exit_code == 2


def test_sign_prints_a_valid_transaction_and_sends_nothing(
    run: Run, profile: Path, node: FakeNode
) -> None:
    done = run("tx", "sign", "-", "--profile", profile, text=UPDATE % 1)
    signed = message_from_json(transaction_pb2.SignedTransaction, json.loads(done.stdout))
    assert signed_transactions.check(signed_transactions.split(signed.SerializeToString()))
    assert [each.update_twin.twin_id for each in operation_messages(signed.body)] == ["pump-7"]
    assert node.ledger.height == 0
    assert run("tx", "sign", "-", "--profile", profile, text=UPDATE % 1 + UPDATE % 2).exit_code == 2


@pytest.mark.parametrize("wait", [None, "none", "committed", "certified"])
def test_sign_prints_a_submit_request_in_the_json_of_protobuf(
    run: Run, profile: Path, wait: str | None
) -> None:
    options = ("--wait", wait) if wait else ()
    done = run("tx", "sign", "-", "--grpcurl", *options, "--profile", profile, text=UPDATE % 1)
    request = json_format.Parse(done.stdout, ledger_service_pb2.SubmitRequest())
    assert signed_transactions.check(signed_transactions.split(request.transaction))
    assert json.loads(done.stdout)["wait_for"] == f"WAIT_FOR_{wait or 'committed'}".upper()


def test_sign_refuses_a_wait_that_its_output_cannot_carry(run: Run, profile: Path) -> None:
    done = run("tx", "sign", "-", "--wait", "certified", "--profile", profile, text=UPDATE % 1)
    assert (done.exit_code, done.stdout) == (2, "")
    assert "--wait needs --grpcurl" in done.stderr


@pytest.mark.parametrize(
    "words",
    [
        "tx sign - --node=x",
        "tx sign - --timeout=1",
        "tx sign - --unverified",
        "mirror run --unverified",
    ],
)
def test_a_command_has_no_option_that_it_would_ignore(run: Run, words: str) -> None:
    done = run(*words.split())
    assert done.exit_code == 2
    assert "No such option" in done.stderr


@pytest.mark.parametrize(
    ("line", "code"),
    [
        ('{"operation": "update" "twin": "pump-7"}', "BAD_REQUEST"),
        ('{"operation": "update", "twin": "pump-7"', "BAD_REQUEST"),
        ('{"operation": "updat", "twin": "pump-7"}', "UNKNOWN_OPERATION"),
        ('{"operation": "create", "twin": "pump-7 "}', "BAD_TWIN_ID"),
        (json.dumps([{"operation": "create", "twin": "a"}] * 2_000), "TOO_MANY_OPERATIONS"),
    ],
    ids=range(5),
)
def test_a_file_with_a_mistake_sends_nothing_and_names_only_its_line(
    talk: Run, node: FakeNode, tmp_path: Path, line: str, code: str
) -> None:
    path = tmp_path / "operations.jsonl"
    path.write_text(UPDATE % 1 * 99 + f"\n{line}\n" + UPDATE % 2)
    done = talk("tx", "submit", path, "--json")
    error = json.loads(done.stderr)
    assert (done.exit_code, error["code"], node.received) == (1, code, [])
    assert re.findall(r"line \d+", error["message"]) == ["line 101"]
    assert error["message"].endswith("Nothing was sent.")


def test_sign_takes_further_signers(run: Run, profile: Path, tmp_path: Path) -> None:
    Identity.generate("maker/admin").save(tmp_path / "maker.key")
    options = ("--profile", profile, "--also-sign", tmp_path / "maker.key")
    done = run("tx", "sign", "-", *options, text=UPDATE % 1)
    signed = message_from_json(transaction_pb2.SignedTransaction, json.loads(done.stdout))
    assert signed_transactions.check(signed_transactions.split(signed.SerializeToString()))
    authors = transaction_pb2.TransactionBody.FromString(signed.body).authors
    assert [each.identity for each in authors] == ["utility/gateway", "maker/admin"]


def test_a_file_that_gives_a_twin_too_many_relationships_sends_nothing(
    talk: Run, node: FakeNode, tmp_path: Path
) -> None:
    line = '{"operation": "relate", "source": "b-%d", "name": "in", "target": "hub"}\n'
    (path := tmp_path / "hub.jsonl").write_text("".join(line % n for n in range(1_001)))
    error = json.loads(talk("tx", "submit", path, "--json").stderr)
    assert (error["code"], node.received) == ("TOO_MANY_RELATIONSHIPS", [])
    assert "line 1001: the file has more than 1,000 to hub" in error["message"]
