"""Questions about a chain with something of everything: models, migrations, garbage, proposals."""

import base64
import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Any

import pytest

from tests.support.execution.chain import MAKER, SECOND_US, START_US, signer
from tests.support.mirror.mirrored import Mirrored
from tests.support.mirror.story import TANK, opened, pruned, refused, story, without_writes
from tests.support.servers.postgres import DATABASES, empty_database
from tests.support.twins.build import model, prop, telemetry
from tests.unit.mirror.reading.world import walk
from twinledger.client import operations
from twinledger.client.records.receipts import Cursor
from twinledger.core.inputs.steps import Steps
from twinledger.core.ledger.canonical import INT_MAX, INT_MIN, Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.json_form import to_json
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Effect, Permission
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.following.progress import Progress
from twinledger.mirror.reading import chain, consortium, facets, history, overview, twins
from twinledger.mirror.reading.answers import Quantity, Span, ValueChange
from twinledger.mirror.reading.filtering.filters import parse_search
from twinledger.mirror.reading.series import ranking, samples
from twinledger.mirror.reading.sql import sorting
from twinledger.mirror.reading.view import View
from twinledger.system.node_status import NodeStatus
from twinledger.v1 import operator_service_pb2
from twinledger.v1.model_pb2 import LocalText

ADMIN, GATEWAY = "utility/admin", "utility/gateway"


@pytest.fixture(scope="module", params=DATABASES)
def database(request: pytest.FixtureRequest) -> Iterator[Database]:
    with opened(empty_database(request, request.param)) as (result, writer):
        writer.append(story().blocks)
        yield result


@pytest.fixture
def mirrored(tmp_path) -> Iterator[Mirrored]:
    with Mirrored(tmp_path / "mirror.sqlite") as result:
        yield result


@contextmanager
def viewed(database: Database, identity: str = ADMIN, now_us: int = 0) -> Iterator[View]:
    with database.reading(None) as connection:
        yield View.open(connection, identity, now_us)


def test_a_migration_changes_a_type_from_its_height_on_and_is_no_new_reading(database: Database):
    with viewed(database) as view:
        before, after = (twins.get(view.at(height), "tank") for height in (4, 5))
        volumes = samples.page(view, "tank", "volume").items
    assert (before.model, after.model) == ("", TANK)
    assert [(repr(v.value), v.version) for v in before.properties] == [("2", 1), ("9", 1)]
    assert [(repr(v.value), v.version) for v in after.properties] == [("2.0", 1), ("9.0", 1)]
    assert [each.value for each in volumes] == [9]


def test_a_models_short_name_stands_for_it_in_a_filter(database: Database):
    short, whole = (parse_search(f"model={it} subtypes=false") for it in ("tank", TANK))
    with viewed(database) as view:
        assert twins.page(view, short).items == twins.page(view, whole).items != ()
        assert ranking.rank(view, "volume", short) == ranking.rank(view, "volume", whole)
        for search in ("model=label:Valve", f"model={TANK} volume>99"):
            assert not twins.page(view, parse_search(search)).items


def test_a_history_has_sentences_and_the_results_of_increments(database: Database):
    with viewed(database) as view:
        newest = history.of_twin(view, "pump", limit=1).items[0]
        retirement = history.of_twin(view, "meter-1").items[0]
        early = history.timeline(view, "pump", until_us=START_US - 3, limit=100).page.items
    assert newest.sentence == "added 5 to pump's starts"
    assert newest.changes == (ValueChange("reported/starts", 10, 15, True, False),)
    assert [(c.key, c.new) for c in retirement.changes] == [
        ("retired", True),
        ("successor", "meter-2"),
    ]
    assert [entry.update.origin.height for entry in early] == [6], "a sample counts by its own time"


def test_a_cursor_is_refused_if_it_is_damaged_or_of_another_question(database: Database):
    def forged(index: int, part: Any) -> str:
        parts = json.loads(base64.urlsafe_b64decode(cursor + "=="))
        parts[index] = part
        return base64.urlsafe_b64encode(json.dumps(parts).encode()).decode()

    with viewed(database) as view:
        cursor = twins.page(view, sort="flow", limit=1).next or ""
        assert twins.page(view, sort="flow", after=forged(3, "z")).items
        changes = [(0, 6), (0, 99), (0, -1), (2, 2**70), (3, float("nan")), (3, 1), (4, "\0")]
        for after in (cursor[:-3], "é", "W10", "W1tb" * 400, *(forged(*c) for c in changes)):
            with refused(Code.BAD_CURSOR):
                twins.page(view, sort="flow", after=after)
        with refused(Code.BAD_CURSOR):
            twins.page(view, sort="-flow", after=cursor)


def test_blocks_show_garbage_and_the_codes_of_refusals(database: Database):
    with viewed(database) as view:
        assert [each.height for each in walk(chain.blocks, view, limit=3)] == [*range(7, -1, -1)]
        listed = walk(chain.transactions, view, 3, limit=4)
        assert chain.transaction(view, listed[4].transaction_id) == listed[4]
        assert chain.block(view, 3).hash == story().blocks[3].header.hash()
        assert chain.height_at(view, START_US + 3 * SECOND_US + 1) == 3
        with refused(Code.BLOCK_NOT_FOUND):
            chain.block(view, 2**70)
    assert [len(each.operations) for each in listed] == [1, 2, 0, 0, 1, 2]
    assert (listed[4].code, listed[4].failed_operation) == ("TWIN_NOT_FOUND", 0)
    assert listed[4].sentences == ("add 1 to nobody's starts",)
    assert json.dumps(to_json(listed))


def test_proposals_identities_and_models_are_for_everybody(database: Database):
    with viewed(database, GATEWAY) as view:
        (proposal,) = consortium.proposals(view).items
        identities = walk(consortium.identities, view, member="utility", limit=1)
        assert [each.model.id for each in consortium.models(view).items] == [TANK]
        with refused(Code.PROPOSAL_NOT_FOUND):
            consortium.proposal(view, 2)
    assert proposal.plan is not None
    assert (proposal.plan.hash, proposal.plan.after.limits.max_authors) == (
        proposal.proposal.plan,
        9,
    )
    assert [each.identity for each in identities] == [ADMIN, GATEWAY]
    with viewed(database, now_us=proposal.proposal.expires_at_us + 1) as view:
        meaning = ("The limit of signers of a transaction becomes 9.",)
        expired = replace(proposal, status="expired", plan=None, meaning=meaning)
        assert consortium.proposal(view, 1) == expired
        assert overview.overview(view, Progress()).counts.open_proposals == 0


def test_rates_can_end_when_something_last_happened(database: Database):
    with viewed(database) as view:
        until_us = overview.last_active_us(view)
    with viewed(database, now_us=until_us + 86_400 * SECOND_US) as view:
        (rate,) = overview.rates(view, periods=1, until_us=overview.last_active_us(view))
    assert rate.transactions


def test_only_those_who_read_all_learn_how_much_the_blocks_hold(database: Database):
    with viewed(database) as view:
        rates = overview.rates(view, every_us=4 * SECOND_US, periods=3)
    with viewed(database, GATEWAY) as view:
        restricted = overview.rates(view, every_us=4 * SECOND_US, periods=3)
        assert chain.block(view, 3).transactions is None
        with refused(Code.ACCESS_DENIED):
            chain.transactions(view, 3)
    assert [(r.blocks, r.transactions, r.samples) for r in rates] == [
        (0, 0, 0),
        (4, 14, 2),
        (4, 9, 2),
    ]
    assert restricted == tuple(
        replace(r, transactions=None, updates=None, samples=None) for r in rates
    )


def test_alarms_about_the_node_and_the_mirror_are_not_for_devices(database: Database):
    peers = [operator_service_pb2.PeerStatus(node_id="maker-1")]
    status = operator_service_pb2.GetStatusResponse(warnings=["The disk is full."], peers=peers)
    behind = Progress(history_height=7, certified_height=999, node=NodeStatus.from_message(status))

    def kinds(progress: Progress, identity: str = ADMIN, now_us: int = 0) -> list[str]:
        with viewed(database, identity, now_us) as view:
            return [alarm.kind for alarm in overview.overview(view, progress).alarms]

    assert kinds(behind) == ["mirror_behind", "node_warning", "witness_silent"]
    assert kinds(Progress(error=LedgerError(Code.CONNECTION_LOST))) == ["mirror_waiting"]
    assert kinds(behind, GATEWAY) == []
    assert kinds(Progress(), now_us=3 * START_US) == ["certificate_ending"] * 2


def test_a_member_gets_the_receipts_of_its_own_transactions_and_no_hidden_values(
    mirrored: Mirrored,
):
    mirrored.run(operations.admit_identity(GATEWAY, signer(GATEWAY).key.public_key, Role.DEVICE))
    hiding = operations.rule(
        "everyone", [Permission.READ], path="reported/pin", effect=Effect.REVOKE
    )
    own = mirrored.run(
        operations.create_twin("lock", set={"pin": 7}), operations.put_rule("lock", hiding)
    )
    foreign = mirrored.run(operations.create_twin("mill"), by=[MAKER])
    mirrored.run(operations.send_command("lock", "open", deadline=START_US + SECOND_US))
    with viewed(mirrored.database, GATEWAY) as view:
        receipt, lock = chain.transaction(view, own.transaction_id), twins.get(view, "lock")
        assert twins.get(view.at(3), "lock").commands == ()
        assert twins.get(view, "lock", time_us=0).partial  # the pin's time is hidden too
        assert receipt.authors == ()
        with refused(Code.TRANSACTION_NOT_FOUND):
            chain.transaction(view, foreign.transaction_id)
    assert (receipt.events, receipt.operations, receipt.sentences) == (own.events, (), ())
    assert (lock.partial, lock.properties, [each.name for each in lock.commands]) == (
        True,
        (),
        ["open"],
    )
    assert [rule.path for rule in lock.policy.rules] == ["reported/pin"]


def test_units_and_display_names_come_from_the_model(mirrored: Mirrored):
    pump = model("dtmi:utility:Pump;1", prop("head", "double"), telemetry("flow", "double"))
    pump.labels.display_name.append(LocalText(language="en", text="Pump"))
    pump.contents[0].property.quantity.unit, pump.contents[1].telemetry.unit = "metre", "litre"
    pump.contents[1].labels.display_name.append(LocalText(language="de", text="Fluss\x1b"))
    creation = operations.create_twin("p", model=pump.id, set={"head": 1.0})
    mirrored.run(operations.register_model(pump), creation)
    mirrored.run(operations.record("p", {"flow": [(START_US, 2.0)]}))
    with viewed(mirrored.database) as view:
        detail, (head, flow) = twins.get(view, "p"), facets.quantities(view)
        assert (
            samples.chart(view, "p", "flow").unit
            == ranking.rank(view, "flow").twins[0].unit
            == "litre"
        )
    assert (detail.model_label, detail.properties[0].unit) == ("Pump", "metre")
    assert head == Quantity("reported/head", True, "metre")
    assert flow.label == detail.series[0].last.label
    assert flow.label.startswith("Fluss")
    assert flow.label.isprintable()


@pytest.mark.slow
def test_absurd_times_and_numbers_spoil_neither_span_nor_chart_nor_ranking(database_url: str):
    times = [INT_MIN + 1, 0, START_US - 9_000 * DAY_US, START_US - DAY_US, START_US, INT_MAX - 1]
    numbers = [1.7e308, 1.7e308, 5e-324, 0.0, 0.0, 0.0]
    with Mirrored(database_url) as mirrored:
        mirrored.run(
            operations.create_twin("p"),
            *(
                operations.update_twin("p", set={"x": number}, observed_at=Timestamp(time_us))
                for time_us, number in zip(times, numbers, strict=True)
            ),
        )
        with viewed(mirrored.database) as view:
            assert facets.span(view, "p") == facets.span(view) == Span(START_US - DAY_US, START_US)
            chart = samples.chart(view, "p", "x", from_us=-(2**70), to_us=2**70, points=9)
            assert (len(chart.buckets), sum(each.count for each in chart.buckets)) == (2, 4)
            assert ranking.rank(view, "x").twins[0].count == 4
            assert twins.values_at(view, "x", time_us=2**70)["p"].time_us == INT_MAX - 1


def test_a_chart_has_at_most_its_points_and_refuses_too_many_buckets(
    mirrored: Mirrored, monkeypatch: pytest.MonkeyPatch
):
    day = [(START_US - DAY_US + n * HOUR_US // 4, float(n)) for n in range(96)]
    mirrored.run(operations.create_twin("p"), operations.record("p", {"flow": day}))
    monkeypatch.setattr(samples, "BUCKETS_MAX", 50)
    monkeypatch.setattr(samples, "REPORTS_EXAMINED", 95)
    with viewed(mirrored.database) as view:
        for points, every in ((48, "30m"), (47, "1h"), (1, "1d")):
            assert (
                samples.chart(view, "p", "flow", points=points).every_us
                == Steps.parse(every).length_us
            )
        with refused(Code.BAD_REQUEST):
            samples.chart(view, "p", "flow", steps=Steps.parse("5m"), points=1)
        assert not ranking.rank(view, "flow").twins[0].reporters.complete


@pytest.mark.slow
def test_a_mirror_without_the_old_bodies_answers_from_the_state_and_says_what_it_lacks(tmp_path):
    with opened(str(tmp_path / "mirror.sqlite")) as (database, writer):
        writer.append([*pruned(*story().blocks[:6]), *without_writes(*story().blocks[6:])])
        writer.replace_state(story().height, story().states[-1])
        with viewed(database) as view:
            pump, (ranked,) = twins.get(view, "pump"), ranking.rank(view, "telemetry/flow").twins
            assert twins.count(view.at(6), parse_search("owner=maker flow=0.5")) == 1
            assert len(history.of_twin(view, "pump").items) == 3
            assert samples.chart(view, "pump", "flow", steps=Steps(HOUR_US)).buckets[0].count == 3
            assert "lacks blocks" in samples.page(view, "pump", "flow").warnings[0]
            whole = replace(view, must_be_whole=True)
            for query in (samples.page, samples.chart):
                with refused(Code.ANSWER_INCOMPLETE):
                    query(whole, "pump", "flow")
            assert not samples.page(whole, "pump", "flow", from_us=START_US + DAY_US).warnings
            with refused(Code.PRUNED):
                view.at(5)
            with refused(Code.PRUNED):
                history.updates_after(view, Cursor(5, 0))
            with refused(Code.PRUNED):
                chain.transactions(view, 5)
    values = {each.key: each for each in (*pump.properties, pump.series[0].last)}
    assert {key: (each.value, each.version) for key, each in values.items()} == {
        "desired/state": ("on", None),
        "reported/speed": (3.0, None),
        "reported/starts": (15, pump.version),
        "telemetry/flow": (2.5, None),
    }
    assert ranked.sum == 8


@pytest.mark.parametrize("few", [1, 1_000], ids=["by walking", "by index"])
def test_a_twin_whose_value_is_hidden_is_sorted_by_its_series_or_else_last(
    mirrored: Mirrored, few: int, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(sorting, "FEW_TO_SORT", few)
    hiding = operations.rule("everyone", [Permission.READ], path="reported", effect=Effect.REVOKE)
    mirrored.run(
        operations.admit_identity(GATEWAY, signer(GATEWAY).key.public_key, Role.DEVICE),
        *(operations.create_twin(name, set={"pay": pay}) for pay, name in enumerate("abcd")),
        *(operations.put_rule(name, hiding) for name in "ab"),
        *(operations.record(name, {"pay": [(START_US, 2.5)]}) for name in "bd"),
    )
    with viewed(mirrored.database, GATEWAY) as view:
        assert [twin.id for twin in walk(twins.page, view, sort="pay", limit=2)] == [*"cbda"]
