"""The calls that the everyday commands make, as a program with the blocking client makes them."""

from contextlib import contextmanager

import pytest

from tests.support.ledger.refusals import refused
from twinledger.client import (
    Code,
    DoesNotFit,
    LedgerError,
    LedgerWarning,
    Permission,
    SampleSource,
    Slot,
    sign_offline,
)
from twinledger.client import operations as op
from twinledger.testing import TestLedger


def pump(version: int, *contents: dict[str, object]) -> dict[str, object]:
    return {
        "@context": "dtmi:dtdl:context;2",
        "@id": f"dtmi:maker:Pump;{version}",
        "@type": "Interface",
        "contents": [*contents],
    }


SERIAL = {"@type": "Property", "name": "serial", "schema": "string"}
HEAT = {
    "@type": ["Telemetry", "Temperature"],
    "name": "heat",
    "schema": "double",
    "unit": "degreeCelsius",
}


@pytest.fixture(scope="module")
def site():
    with TestLedger(["maker", "carrier"]) as ledger:
        ledger.client("maker").models.add([pump(1, SERIAL, HEAT), pump(2, HEAT)])
        yield ledger


@pytest.fixture
def maker(site):
    return site.client("maker")


def test_typed_texts_are_read_as_the_model_means_them(maker):
    texts = {"serial": "1.10"}
    values = maker.twins.parse("pump-1", texts, model="dtmi:maker:Pump;1")
    assert values == {"serial": "1.10"}
    with refused(Code.NUMBER_AMBIGUOUS):
        maker.twins.parse("pump-1", texts, model="")
    with refused(Code.MODEL_VIOLATION):
        maker.twins.parse(
            "pump-1", {"heat": "warm"}, slot=Slot.SERIES, model="dtmi:maker:Pump;1", strict=True
        )
    maker.twins.create("pump-1", model="dtmi:maker:Pump;1", set=values)
    assert maker.twins.parse("pump-1", {"heat": "20"}, slot=Slot.SERIES) == {"heat": 20.0}
    maker.readings.record_value("pump-1", "heat", "20")
    assert [*maker.twins.units(maker.twins.get("pump-1"))] == ["heat"]


def test_a_prepared_migration_lists_what_does_not_fit(maker):
    maker.twins.create("pump-2", model="dtmi:maker:Pump;1", set={"serial": "a"})
    with pytest.raises(DoesNotFit) as caught:
        maker.prepare.migrate("pump-2", "dtmi:maker:Pump;2")
    assert [misfit.key for misfit in caught.value.misfits] == ["reported/serial"]
    migration = maker.prepare.migrate("pump-2", "dtmi:maker:Pump;2", delete=["serial"])
    assert maker.twins.get("pump-2").version == 1
    assert maker.submit(*migration).committed


def test_a_table_is_recorded_once_and_a_conflict_stops_it(maker, tmp_path):
    maker.twins.create("meter")
    file = tmp_path / "flow.csv"

    def record(text, **terms):
        file.write_text(text)
        source = SampleSource.read(file, "flow", options={"zone": "UTC"})
        return maker.readings.record_file("meter", "flow", source, **terms)

    first, second = "2026-03-01 08:00,1.5\n", "2026-03-01 08:01,2.5\n"
    asked = record(first, for_approval=True)
    assert (asked.receipts, asked.operations[0].WhichOneof("kind")) == ((), "record")
    assert record(first).samples.values == [1.5]
    again = record(first + second)
    assert (again.samples.values, again.skipped) == ([2.5], 1)
    other = first.replace("1.5", "9.5")
    with refused(Code.IMPORT_CONFLICT):
        record(other)
    with pytest.warns(LedgerWarning, match="already has a sample"):
        assert record(other, dry_run=True).refusal.code is Code.IMPORT_CONFLICT
    assert record(other, on_conflict="skip").conflicts == 1
    with refused(Code.BAD_REQUEST, "on_conflict"):
        record(other, on_conflict="guess")
    assert maker.twins.samples("meter", "flow").values == [1.5, 2.5]


def test_a_client_with_options_adds_signers_and_sees_each_transaction(site, maker):
    sent = []

    @contextmanager
    def sending(transaction):
        yield
        sent.append(transaction.id)

    def refuse_retiring(operations):
        if operations[0].HasField("retire_twin"):
            raise LedgerError(Code.BAD_REQUEST, "not here")

    maker.twins.create("crate")
    both = maker.with_options(
        co_signers=[site.client("carrier").identity],
        before_signing=refuse_retiring,
        around_sending=sending,
    )
    with refused(Code.BAD_REQUEST, "not here"):
        both.twins.retire("crate")
    receipt = both.access.transfer("crate", "carrier")
    assert (sent, maker.twins.get("crate").owner) == ([receipt.transaction_id], "carrier")


def test_a_transaction_that_is_signed_offline_can_be_sent(maker):
    signed = sign_offline(maker.chain_id, [maker.identity], op.create_twin("offline"))
    assert maker.send(signed).transaction_id == signed.id


def test_screening_names_the_line_that_would_disclose_a_private_value(maker):
    maker.twins.create("pack", set={"colour": "blue"})
    maker.content.set("pack", {"price": 5})
    lines = [
        (1, [op.update_twin("pack", set={"colour": "red"})]),
        (3, [op.update_twin("pack", set={"price": 6})]),
    ]
    maker.screening().check_file(lambda: lines[:1])
    with refused(Code.PROPERTY_IS_PRIVATE, "line 3"):
        maker.screening().check_file(lambda: lines)
    erasure = maker.prepare.erase("pack", "price")
    assert [content.path for content in erasure.erased_contents] == ["reported/price"]
    assert maker.content.get("pack", "price") == 5


def test_the_findings_of_a_right_name_an_unknown_member(maker):
    rule = op.rule("member:carier", [Permission.READ])
    findings = maker.access.findings(op.put_fleet_rule("dtmi:maker:Pump;1", rule))
    assert [finding.code for finding in findings] == ["NO_SUCH_MEMBER", "FLEET_SCOPE"]
