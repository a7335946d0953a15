"""Proofs through the mirror: valid offline, equal to the tables, no more than the node gives."""

from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from typing import Any

import pytest
from click.testing import CliRunner

from tests.support.ledger.refusals import refused
from tests.support.mirror.rig import (
    DAY_US,
    HOUR_US,
    KEPT_HEIGHTS,
    SECRET,
    Rig,
    proof_of,
    restricted,
)
from twinledger.cli.root import root
from twinledger.client import Code, LedgerError, proofs
from twinledger.client import operations as op
from twinledger.core.proofs.verify import verify
from twinledger.mirror.following.follower import Follower
from twinledger.mirror.proofs import fetching, proving, response_verification
from twinledger.mirror.reading import history, twins
from twinledger.mirror.reading.answers import TwinDetail
from twinledger.mirror.reading.sql import large_values
from twinledger.mirror.reading.view import ITEMS_MAX

DAY = {"from": "2025-01-01T00:00Z", "to": "2025-01-02T00:00Z"}
ADMIN = "utility/admin"


def samples(twin_id: str, *values: float, first_us: int = DAY_US) -> op.Operation:
    return op.record(twin_id, {"flow": [(first_us + n, each) for n, each in enumerate(values)]})


def test_a_current_value_is_proven_by_the_state_and_an_old_one_by_its_transaction(rig: Rig):
    first = rig.write(op.create_twin("p-value", set={"flow": 1.5, "label": "P7"}))
    rig.write(op.update_twin("p-value", set={"flow": 2.5}))
    current = proof_of(rig, "/twins/p-value/values/flow")
    assert (current["kind"], current["facts"]["leaf"]["value"]) == ("property", 2.5)
    old = proof_of(rig, "/twins/p-value/values/flow", at=first.height)
    assert (old["kind"], old["facts"]["transaction_id"]) == (
        "transaction",
        first.transaction_id.hex(),
    )


def test_a_twin_with_too_many_items_is_refused_before_the_node_proves_it(rig: Rig, monkeypatch):
    rig.write(op.create_twin("p-full", set={"a": [{}], "b": [{}]}))
    monkeypatch.setattr(large_values, "items_in", lambda json: ITEMS_MAX * (json == "[{}]"))
    assert proof_of(rig, "/twins/p-full/values/b")["facts"]["leaf"]["value"] == [{}]
    monkeypatch.delattr(fetching, "first")
    with refused(Code.ANSWER_TOO_LARGE):
        rig.run(proving.prove_twin(rig.mirror, ADMIN, "p-full"))


def test_an_old_sum_is_proven_by_the_state_while_the_node_keeps_it(rig: Rig):
    rig.write(op.create_twin("p-sum", set={"starts": 10}))
    added = rig.write(op.update_twin("p-sum", increment={"starts": 1}))
    rig.write(op.update_twin("p-sum", increment={"starts": 1}))
    assert (
        proof_of(rig, "/twins/p-sum/values/starts", at=added.height)["facts"]["leaf"]["value"] == 11
    )
    for _ in range(KEPT_HEIGHTS + 1):
        rig.write(op.update_twin("p-sum", increment={"starts": 1}))
    late = proof_of(rig, "/twins/p-sum/values/starts", at=added.height)
    assert late["kind"] == "transaction"
    assert any("only the amount" in each for each in late["not_proven"])


def test_a_twin_and_one_value_are_proven_at_a_height_that_the_node_no_longer_keeps(rig: Rig):
    guest = rig.admit("p-buyer")
    created = op.create_twin("p-old", set={"co2": 4107, "recipe": SECRET})
    rig.write(created, *restricted("p-old", guest, "reported/co2"))
    sale = rig.write(op.create_twin("p-old-sale")).height
    for number in range(KEPT_HEIGHTS + 1):
        rig.write(op.update_twin("p-old", set={"co2": number}))
    with refused(Code.PRUNED):
        rig.ledger.prove(proofs.twin("p-old", at=sale))

    whole = proof_of(rig, "/twins/p-old", at=sale)
    assert (whole["kind"], SECRET.encode().hex() in whole["bundle"]) == ("twin", True)
    readable = proof_of(rig, "/twins/p-old", guest, at=sale)
    assert (readable["kind"], SECRET.encode().hex() in readable["bundle"]) == ("parts", False)

    path = "/twins/p-old/values/co2"
    assert proof_of(rig, path, at=sale)["kind"] == "transaction"
    alone = rig.request(path, params={"at": sale, "claim": "property", "format": "proof"}).content
    claim = verify(alone, rig.ledger.chain_id).claim
    assert (claim.header.height, claim.facts["leaf"]["value"]) == (sale, 4107)
    assert SECRET.encode() not in alone
    assert proof_of(rig, path, guest, at=sale)["facts"]["leaf"]["value"] == 4107
    assert proof_of(rig, path, claim="property")["facts"]["leaf"]["value"] == KEPT_HEIGHTS
    hidden = {"at": sale, "claim": "property", "proof": "true"}
    assert rig.refusal("/twins/p-old/values/recipe", guest, **hidden)[0] == 404
    assert rig.refusal(path, claim="property") == (400, "BAD_REQUEST")


def test_a_page_gets_the_sum_of_an_old_increment_from_the_archive(rig: Rig):
    rig.write(op.create_twin("p-count", set={"starts": 10}))
    for _ in range(KEPT_HEIGHTS + 3):
        rig.write(op.update_twin("p-count", increment={"starts": 1}))
    asked = (rig.mirror, ADMIN, "p-count", "reported/starts", 2)
    proof = rig.run(proving.prove_value(*asked, with_author=True))
    assert proof.proven.claim.facts["leaf"]["value"] == 11


def test_a_sample_in_the_middle_of_the_last_batch_is_not_proven_by_the_last_one(rig: Rig):
    rig.write(op.create_twin("p-sample"), samples("p-sample", 1.0, 2.0, 3.0))
    assert proof_of(rig, "/twins/p-sample/values/flow")["facts"]["leaf"]["value"] == 3.0
    middle = proof_of(rig, "/twins/p-sample/values/flow", time=DAY_US + 1)
    assert middle["facts"]["operations"][1]["batches"][0]["doubles"] == [1.0, 2.0, 3.0]


def test_every_single_answer_has_a_proof_of_its_own_kind(rig: Rig):
    written = rig.write(
        op.create_twin("p-all", set={"raw": b"\0", "nested": {"a": [1]}}, desired={"flow": 2}),
        op.create_twin("p-all-tank"),
        op.relate("p-all", "feeds", "p-all-tank"),
        samples("p-all", 1.0, 2.0),
        samples("p-all", 4.0, first_us=DAY_US + 5 * HOUR_US),
    )
    kinds = {
        "/twins/p-all": "twin",
        "/twins/p-all/values/desired/flow": "property",
        "/twins/p-all/history/3": "transaction",
        f"/transactions/{written.transaction_id.hex()}": "transaction",
        f"/blocks/{written.height}": "block",
        "/members": "state",
    }
    assert {path: proof_of(rig, path)["kind"] for path in kinds} == kinds
    totals = rig.get("/twins/p-all/totals/flow", proof="true", **DAY)
    assert totals.pop("proof")["facts"]["totals"]["sum"] == totals["totals"]["sum"] == 7.0
    assert totals == rig.get("/twins/p-all/totals/flow", **DAY)


def test_the_file_of_a_proof_is_accepted_by_the_verify_command(rig: Rig, tmp_path):
    rig.write(op.create_twin("p-file", set={"flow": 12.5}))
    answer = rig.request("/twins/p-file/values/flow?format=proof")
    assert answer.headers["content-disposition"] == 'attachment; filename="p-file-flow.proof"'
    (file := tmp_path / "flow.proof").write_bytes(answer.content)
    done = CliRunner().invoke(root, ["verify", str(file), "--chain-id", rig.ledger.chain_id.hex()])
    assert done.exit_code == 0, done.output
    assert "12.5" in done.output


def test_a_proof_discloses_no_more_than_the_node_would_prove_to_the_same_identity(rig: Rig):
    guest = rig.admit("p-guest")
    mixed = rig.write(
        op.create_twin("p-hidden", set={"recipe": SECRET}),
        op.create_twin("p-part", set={"flow": 1, "recipe": SECRET}),
        samples("p-part", 1.0),
        *restricted("p-part", guest, "reported/flow", "reported/missing"),
        *restricted("p-hidden", guest),
    )
    plain = rig.write(op.update_twin("p-part", set={"flow": 2}))
    name = f"utility/{guest}"
    values = [("p-part", f"reported/{path}") for path in ("flow", "recipe", "missing")]
    values.append(("p-hidden", "reported/recipe"))
    hour = ("p-part", "flow", DAY_US, DAY_US + HOUR_US)
    mixed_id, plain_id = mixed.transaction_id, plain.transaction_id
    cases: list[tuple[Any, Any, Any]] = [
        *((proofs.twin_property(*each), proving.prove_value, each) for each in values),
        (proofs.readable_twin("p-part"), proving.prove_twin, ["p-part"]),
        (proofs.readable_twin("p-hidden"), proving.prove_twin, ["p-hidden"]),
        (proofs.transaction(mixed_id), proving.prove_transaction, [mixed_id]),
        (proofs.transaction(mixed_id), proving.prove_update, ["p-part", 1]),
        (proofs.transaction(plain_id), proving.prove_transaction, [plain_id]),
        (proofs.block_transactions(mixed.height), proving.prove_block, [mixed.height]),
        (proofs.totals(*hour), proving.prove_totals, hour),
    ]

    def claim(prove, *arguments):
        try:
            return prove(*arguments).proven.disclosed
        except LedgerError as error:
            assert error.code.endswith("_NOT_FOUND") or error.code is Code.ACCESS_DENIED  # noqa: PT017
            return None

    with rig.node_as(guest) as node:
        by_node = [claim(node.prove, question) for question, _, _ in cases]
    by_mirror = [claim(rig.run, prove(rig.mirror, name, *given)) for _, prove, given in cases]
    assert by_mirror == by_node
    assert [each.kind for each in by_mirror if each][-3:] == [
        "parts",
        "transaction",
        "transactions",
    ]
    # The transaction of the old value is hidden, so the state of its block proves it.
    old = proof_of(rig, "/twins/p-part/values/flow", guest, at=mixed.height)
    assert (old["kind"], old["facts"]["leaf"]["value"]) == ("property", 1)


def test_an_author_gets_the_proof_of_its_own_transaction_without_the_right_to_read(rig: Rig):
    writer = rig.admit("p-writer")
    rig.write(op.create_twin("p-own"), *restricted("p-own", writer))
    own = rig.write(op.update_twin("p-own", set={"flow": 1}), by=writer)
    assert (
        proof_of(rig, f"/transactions/{own.transaction_id.hex()}", writer)["kind"] == "transaction"
    )


@pytest.fixture(scope="module")
def forged(rig: Rig) -> int:
    """The height at which p-forged got version 2, its sample. Version 3 set flow from 1 to 2."""
    height = rig.write(op.create_twin("p-forged", set={"flow": 1}), samples("p-forged", 5.0)).height
    rig.write(op.update_twin("p-forged", set={"flow": 2}))
    return height


TWIN = "twin_id = 'p-forged'"
SERIES = f"series_id IN (SELECT series_id FROM series_ids WHERE {TWIN})"
FLOW = f"{TWIN} AND key = 'reported/flow'"
TOTALS = "/twins/p-forged/totals/flow?from=2025-01-01T00:00Z&to=2025-01-02T00:00Z&"


@pytest.mark.parametrize(
    ("path", "table", "column", "value", "where"),
    [
        ("/twins/p-forged/values/flow?", "properties", "json", "3", TWIN),
        ("/twins/p-forged/values/flow?", "properties", "number", 3, TWIN),
        ("/twins/p-forged/values/flow?", "properties", "authors", "utility/other", TWIN),
        ("/twins/p-forged/values/flow?at={}&", "changes", "json", "3", f"{FLOW} AND version = 1"),
        ("/twins/p-forged/values/telemetry/flow?", "sample_rows", "number", 6, SERIES),
        ("/twins/p-forged/history/2?", "sample_rows", "number", 6, SERIES),
        ("/twins/p-forged/history/3?", "updates", "authors", "a/b", f"{TWIN} AND version = 3"),
        ("/twins/p-forged?at={}&", "changes", "json", "3", f"{FLOW} AND version = 1"),
        (TOTALS, "sample_rows", "number", 6, SERIES),
        (TOTALS, "totals", "sum", 6, f"{TWIN} AND period = 'hour'"),
        ("/blocks/{}?", "transactions", "authors", "a/b", "height = {}"),
        ("/blocks/{}?", "blocks", "time_us", 1, "height = {}"),
    ],
)
def test_a_forged_table_is_never_called_proven(
    rig: Rig, forged: int, path: str, table: str, column: str, value: object, where: str
):
    url = f"{path.format(forged)}proof=true"
    with rig.tampered(table, column, value, where.format(forged)):
        assert rig.refusal(url) == (500, "PROOF_DIFFERS")
    rig.get(url)


def test_tables_that_were_forged_to_agree_with_each_other_still_contradict_the_proof(rig: Rig):
    rig.write(
        op.create_twin("p-agreed", set={"n": 1}), op.update_twin("p-agreed", increment={"n": 1})
    )
    twin, forgery = "twin_id = 'p-agreed'", {"number": 3, "json": "3"}
    with ExitStack() as stack:
        for table, where in (("properties", twin), ("changes", f"{twin} AND version = 2")):
            for column, value in forgery.items():
                stack.enter_context(rig.tampered(table, column, value, where))
        assert rig.get("/twins/p-agreed/values/n")["value"] == 3
        for path in ("/twins/p-agreed/values/n", "/twins/p-agreed"):
            assert rig.refusal(path, proof="true") == (500, "PROOF_DIFFERS")


def test_while_the_node_is_silent_answers_come_without_proofs(rig: Rig, monkeypatch):
    async def silent(_follower):
        raise LedgerError(Code.CONNECTION_LOST)

    monkeypatch.setattr(Follower, "ledger", silent)
    assert rig.get("/members")
    assert rig.refusal("/members", proof="true") == (503, "CONNECTION_LOST")


def test_a_value_is_not_proven_by_a_transaction_that_did_not_write_it(rig: Rig, forged: int):
    with ExitStack() as stack:
        for column, value in {"version": 2, "number": 3, "json": "3"}.items():
            where = f"{FLOW} AND height = {forged}"
            stack.enter_context(rig.tampered("changes", column, value, where))
        path = "/twins/p-forged/values/flow"
        assert rig.get(path, at=forged)["value"] == 3
        assert rig.refusal(path, at=forged, proof="true") == (500, "PROOF_DIFFERS")


@pytest.fixture(scope="module")
def noticed(rig: Rig) -> tuple[TwinDetail, TwinDetail]:
    """p-page as a page had it at two heights; the second is the newest."""
    first = rig.write(
        op.create_twin("p-page", set={"flow": 1, "starts": 0}),
        op.create_twin("p-page-tank"),
        op.relate("p-page", "feeds", "p-page-tank"),
        samples("p-page", 1.0),
        op.send_command("p-page", "stop", 5, deadline=rig.mirror.now_us() + HOUR_US),
    )
    rig.write(
        op.update_twin("p-page", set={"flow": 2}, increment={"starts": 1}),
        op.unrelate("p-page", "feeds", "p-page-tank"),
        samples("p-page", 2.0, first_us=DAY_US + 1),
    )
    old, new = (
        rig.run(rig.mirror.ask_at(ADMIN, at, twins.get, "p-page")) for at in (first.height, None)
    )
    return old, new


def vouched(rig: Rig, vouch: Any, *arguments: Any, **options: Any) -> Any:
    """Returns the gap of an answer's proof, or the code of its refusal."""
    try:
        return rig.run(vouch(rig.mirror, ADMIN, *arguments, **options)).gap
    except LedgerError as error:
        return error.code


def test_a_page_made_from_tables_that_were_changed_back_since_is_not_proven(rig: Rig, noticed):
    for value in (each for twin in noticed for each in (twin.properties[0], twin.series[0].last)):
        ask = partial(vouched, rig, response_verification.for_value, "p-page", with_author=True)
        other = replace(value.origin, authors=("utility/other",))
        assert ask(value) == ""
        assert ask(replace(value, value=9)) is Code.PROOF_DIFFERS
        assert ask(replace(value, origin=other)) is Code.PROOF_DIFFERS
    (link,), (command,) = noticed[0].outgoing, noticed[1].commands
    assert vouched(rig, response_verification.for_link, link) == ""
    assert (
        vouched(rig, response_verification.for_link, replace(link, version=6)) is Code.PROOF_DIFFERS
    )
    assert vouched(rig, response_verification.for_request, command) == ""
    assert (
        vouched(rig, response_verification.for_request, replace(command, value=6))
        is Code.PROOF_DIFFERS
    )


def test_a_proof_names_the_part_of_an_answer_that_it_lacks(rig: Rig, noticed):
    assert "who" in vouched(
        rig, response_verification.for_value, "p-page", noticed[1].series[0].last
    )
    entry = rig.run(rig.mirror.ask(ADMIN, history.of_version, "p-page", 5))
    assert "increment" in vouched(rig, response_verification.for_update, entry)
    for forgery in ({"key": "reported/other"}, {"new": 9}, {"removed": True}):
        changes = (replace(entry.changes[0], **forgery),)
        assert (
            vouched(rig, response_verification.for_update, replace(entry, changes=changes))
            == "PROOF_DIFFERS"
        )


def test_a_whole_number_in_a_series_of_doubles_is_no_forgery(rig: Rig):
    rig.write(op.create_twin("p-whole"), samples("p-whole", 1.5))
    height = rig.write(samples("p-whole", 2, first_us=DAY_US + 1)).height
    assert proof_of(rig, "/twins/p-whole/values/flow")["facts"]["leaf"]["value"] == 2
    rig.write(samples("p-whole", 2.5, first_us=DAY_US + 2))
    assert proof_of(rig, "/twins/p-whole", at=height)["kind"] == "twin"
