"""Errors have fields, and the sentences that released clients match stay as they are."""

import asyncio
import pickle
from dataclasses import replace
from unittest.mock import AsyncMock

import grpc.aio
import pytest

from tests.support.execution.chain import MAKER, UTILITY, Chain, identities, signer
from tests.support.execution.ruling import MODEL, adopt
from tests.support.ledger.wire import admit
from twinledger.cli.shell.failures import error_json
from twinledger.client.connection.failures import RuleLacksRight, rejected
from twinledger.client.operations import create_twin, record, transfer_twin, update_twin
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.core.ledger.catalogue.fields import FIELDS_MAX, derived_fields
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.untrusted import received_fields
from twinledger.core.twins.operations.exposure import kept_out
from twinledger.portal.web.errors import body_of
from twinledger.server.calls.handlers import abort
from twinledger.server.calls.methods import error_message
from twinledger.server.ordering.statuses import Settled
from twinledger.server.services.rendering import render_receipt
from twinledger.system.rpc import from_message, from_rpc
from twinledger.v1.block_pb2 import Receipt

SET = update_twin("pump", set={"x": -1})
KEPT_OUT = kept_out(Code.PROPERTY_IS_PRIVATE, 3, "reported/price of pump was private")
ITS_FIELDS = {"path": "reported/price", "twin": "pump", "kept_out": "3"}


@pytest.fixture
def chain() -> Chain:
    chain, device = Chain(), signer("utility/gateway")
    chain.submit(admit(device.identity, device.key.public_key, Role.DEVICE))
    assert chain.submit(create_twin("pump", set={"x": 1}, model=MODEL)).committed
    return chain


def receipt_for(chain: Chain, operation, by=UTILITY, reader="utility/admin") -> Receipt:
    receipt, message = chain.submit(operation, by=[by]).receipt, Receipt()
    [identity] = [each for each in identities(chain.state) if each.identity == reader]
    render_receipt(message, Settled(1, 0, 0, receipt, chain.newest.refusals[0]), identity)
    return message


@pytest.mark.parametrize(
    ("operation", "by", "detail", "fields"),
    [
        (
            SET,
            MAKER,
            "maker/admin has no write permission for reported/x of pump",
            {"permission": "write", "path": "reported/x", "twin": "pump"},
        ),
        (
            transfer_twin("pump", "maker"),
            UTILITY,
            "accepting pump needs the signature of an admin or operator of maker",
            {"case": "others_must_sign", "twin": "pump", "signer": "maker"},
        ),
        (
            update_twin("pump", set={"x": 2}, expected_version=7),
            UTILITY,
            "pump is at version 1, not the expected 7",
            {"twin": "pump", "version": "1", "expected_version": "7"},
        ),
    ],
)
def test_a_rejection_has_its_released_sentence_and_its_fields(chain, operation, by, detail, fields):
    message = receipt_for(chain, operation, by)
    assert (message.detail, dict(message.fields)) == (detail, fields)


def test_a_sample_from_the_future_names_its_series(chain):
    ahead = record("pump", {"flow": [(2 * chain.now_us, 1.0)]})
    assert dict(receipt_for(chain, ahead).fields) == {"series": "flow"}


def test_a_violated_rule_names_what_it_reads(chain):
    adopt(chain, "require x > 0")
    message = receipt_for(chain, SET)
    assert message.detail == "utility/rule@1 on pump, which reads reported/x"
    assert dict(message.fields) == {"rule": "utility/rule@1", "twin": "pump", "reads": "reported/x"}


def test_a_receipt_of_a_released_node_gets_the_same_fields(chain):
    adopt(chain, "require x > 0", by=MAKER)
    message = receipt_for(chain, SET)
    assert message.detail == "maker/rule@1 on pump, which lacks the right to read reported/x"
    new = TransactionReceipt.from_message(message)
    message.ClearField("fields")
    old = TransactionReceipt.from_message(message)
    assert (old, hash(old), old.fields) == (new, hash(new), new.fields)
    error = rejected(old)
    assert isinstance(error, RuleLacksRight)
    assert (error.rule, error.twin_id, error.path) == ("maker/rule@1", "pump", "reported/x")


def test_a_reader_without_the_detail_gets_no_fields(chain):
    assert not receipt_for(chain, SET, MAKER, reader="utility/gateway").fields
    whole = TransactionReceipt.from_message(receipt_for(chain, SET, MAKER))
    assert whole.fields
    assert not rejected(replace(whole, detail=None)).fields


def test_a_refusal_before_any_block_keeps_its_ending_and_has_fields_on_every_interface():
    assert KEPT_OUT.detail.endswith("; it was kept out of the blocks (operation 3, counted from 0)")
    assert body_of(KEPT_OUT)["fields"] == error_json(KEPT_OUT)["fields"] == ITS_FIELDS
    message = error_message(KEPT_OUT)
    message.message = "other words"
    assert from_message(message).fields == ITS_FIELDS
    assert from_message(error_message(KEPT_OUT, for_peer=True)).fields == ITS_FIELDS
    context = AsyncMock()
    with pytest.raises(LedgerError):
        asyncio.run(abort(context, KEPT_OUT))
    status, text, [(key, raw)] = context.abort.call_args.args
    trailer = grpc.aio.Metadata((key, raw.replace(b" was ", b" WAS ")))
    failure = grpc.aio.AioRpcError(status, grpc.aio.Metadata(), trailer, text)
    assert from_rpc(failure, "node").fields == ITS_FIELDS


def test_fields_outlast_a_position_before_the_detail_and_a_remark_after_it():
    error = LedgerError(Code.MODEL_VIOLATION, "a.csv, line 7: in dtmi:a:B;1, x is not defined")
    error.detail += ". Nothing was sent"
    expected = {"model": "dtmi:a:B;1", "path": "x", "problem": "is not defined"}
    assert pickle.loads(pickle.dumps(error)).fields == expected


def test_a_nodes_fields_are_bounded_and_must_have_their_form():
    malformed = {"twin": "a --force", "kept_out": "x", "Odd name": "1", "long": "x" * 513}
    assert received_fields(malformed | {"newer": "a\nb"}) == {"newer": "a\\nb"}
    assert len(received_fields({f"f{n}": "x" for n in range(100)})) == FIELDS_MAX
    assert derived_fields("OF_A_LATER_RELEASE", "anything") == {}
