"""An import through the signer, and a change that must not overwrite another."""

import asyncio
import logging
from dataclasses import replace

import pytest

from tests.support.twins import build
from twinledger.bulk.importing.plan import Choices, OnConflict
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.client import Code, LedgerError, Role, Timestamp, operations
from twinledger.core.twins.access_rules import Permission
from twinledger.portal.explorer.editing import rights
from twinledger.portal.signing import imports
from twinledger.portal.signing.actions import twins
from twinledger.portal.signing.imports import Imports, Source

USUAL = Choices(OnConflict.STOP, skip_refused=False, create_missing=False)
LOGGER = Source("logger.csv", b"time,flow\n2026-03-13T08:00:00Z,1.5\n2026-03-13T09:00:00Z,2.5\n")


@pytest.fixture
def importer(rig, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    return Imports(rig.signer)


def plan(rig, importer, actor, twin_id, choices=USUAL):
    return rig.run(importer.plan(actor, LOGGER, TableMapping(twin=twin_id), choices))


def refusal(rig, call):
    with pytest.raises(LedgerError) as raised:
        rig.run(call)
    return raised.value


def test_a_plan_is_run_once_by_its_own_actor_and_every_step_is_logged(rig, importer, caplog):
    ana, twin_id = rig.actor(), rig.twin()
    with caplog.at_level(logging.INFO, "twinledger.access"):
        planned = plan(rig, importer, ana, twin_id)
        other = replace(ana, account="other")
        assert refusal(rig, importer.run(other, planned)).code is Code.CONFIRMATION_OUTDATED
        assert rig.read(twin_id).version == 1
        rig.run(importer.refused_rows(ana, planned))
        assert rig.run(importer.run(ana, planned)).recorded.samples == 2
    assert refusal(rig, importer.run(ana, planned)).code is Code.CONFIRMATION_OUTDATED
    logged = [each for each in caplog.records if each.name == "twinledger.access"]
    assert [(it.msg, it.access["identity"], it.access["twins"]) for it in logged] == [
        (action, ana.identity, [twin_id]) for action in ("read", "export", "signed")
    ]


def test_a_plan_that_has_changed_signs_nothing_but_other_samples_do_not_stop_it(rig, importer):
    ana, twin_id = rig.actor(), rig.twin()
    writing = USUAL._replace(on_conflict=OnConflict.WRITE)
    planned = plan(rig, importer, ana, twin_id, writing)
    rig.write(operations.record(twin_id, {"flow": [(Timestamp(1_773_388_800_000_000), 9.0)]}))
    assert refusal(rig, importer.run(ana, planned)).code is Code.CONFIRMATION_OUTDATED
    assert rig.read(twin_id).version == 2
    planned = plan(rig, importer, ana, twin_id, writing)
    rig.write(operations.record(twin_id, {"level": [(Timestamp(1_773_388_800_000_000), 9.0)]}))
    assert rig.run(importer.run(ana, planned)).recorded.samples == 2


@pytest.mark.parametrize("code", [Code.LOGIN_REQUIRED, Code.IMPORT_STOPPED])
def test_a_run_signs_nothing_more_once_its_login_has_ended_or_it_is_stopped(rig, importer, code):
    ended = []

    def check():
        if ended:
            raise LedgerError(code)

    def end(_stage, done, _total):
        if done:
            importer.discard(planned) if code is Code.IMPORT_STOPPED else ended.append(True)

    ana, twin_id = rig.actor(check=check), f"{rig.twin()}-new"
    planned = plan(rig, importer, ana, twin_id)
    error = refusal(rig, importer.run(ana, planned, end))
    assert error.code is Code.IMPORT_INCOMPLETE
    assert error.detail.startswith(f"it recorded 1 twin, and stopped at {code}")
    assert rig.read(twin_id).series == ()


def test_saved_options_cannot_name_a_file_of_the_mirror(rig, importer, tmp_path):
    ana, tags = rig.actor(), b"tag,twin,series\nflow,%s,flow\n"
    (tmp_path / "own.csv").write_bytes(tags % b"secret")
    mapping = TableMapping.parse(f'tags = "{tmp_path / "own.csv"}"'.encode(), "saved.toml")
    assert refusal(rig, importer.plan(ana, LOGGER, mapping, USUAL)).code is Code.FILE_AMBIGUOUS
    named = LOGGER._replace(name=str(tmp_path / "own.csv"))
    call = importer.plan(ana, named, mapping, USUAL, tags=Source("t.csv", tags % b"uploaded"))
    assert "created empty: uploaded" in str(rig.run(call).plan)
    call = importer.plan(ana, LOGGER, mapping, USUAL, tags=Source("t.csv", b"a,b\n1,2\n"))
    assert refusal(rig, call).detail.startswith("t.csv")


def test_imports_and_waiting_plans_are_bounded(rig, importer, monkeypatch):
    ana, mapping = rig.actor(), TableMapping(twin="new")

    async def together(*accounts):
        calls = [importer.plan(replace(ana, account=it), LOGGER, mapping, USUAL) for it in accounts]
        return await asyncio.gather(*calls, return_exceptions=True)

    first, twice, _, third = rig.run(together("a", "a", "b", "c"))
    assert twice.code is third.code is Code.OVERLOADED
    for account in "cdef":
        rig.run(together(account))
    call = importer.run(replace(ana, account="a"), first)
    assert refusal(rig, call).code is Code.CONFIRMATION_OUTDATED
    monkeypatch.setattr(imports, "ENTRIES_MAX", 1)
    call = importer.plan(
        ana, Source("r.csv", b"Tag,Maker\na,x\nb,y\n"), TableMapping(id="Tag"), USUAL
    )
    assert "at most 1 twins" in refusal(rig, call).detail
    monkeypatch.setattr(imports, "ITEMS_MAX", 1)
    assert rig.run(together("a"))[0].code is Code.FILE_TOO_LARGE


def test_a_confirmed_change_is_not_made_over_another_but_beside_samples(rig):
    ana, twin_id = rig.actor(), rig.twin(flow=1.0)

    def drafted(seen):
        update = twins.update(twin_id, [operations.set_property("flow", 5.0)])
        mark = twins.mark_of("reported/flow", {"reported/flow": seen}, ())
        action = twins.if_unchanged(update, twin_id, "reported/flow", mark)
        return rig.run(rig.signer.draft(ana, action))

    draft = drafted(1.0)
    rig.write(operations.update_twin(twin_id, set={"flow": 2.0}))
    assert refusal(rig, rig.signer.confirm(ana, draft)).code is Code.VALUE_CHANGED
    draft = drafted(2.0)
    rig.write(operations.record(twin_id, {"level": [(Timestamp(1_773_388_800_000_000), 9.0)]}))
    rig.run(rig.signer.confirm(ana, draft))
    assert rig.read(twin_id).reported == {"flow": 5.0}


def test_a_value_that_was_entered_for_one_model_is_not_written_under_another(rig):
    ana, twin_id = rig.actor(), rig.twin()
    update = twins.update(twin_id, [operations.set_property("flow", 5.0)])
    draft = rig.run(rig.signer.draft(ana, twins.if_model(update, twin_id, rig.read(twin_id).model)))
    model = build.model("dtmi:utility:Later;1", build.prop("flow", "double"))
    rig.write(operations.register_model(model))
    rig.write(operations.Operation(migrate_twin={"twin_id": twin_id, "model": model.id}))
    assert refusal(rig, rig.signer.confirm(ana, draft)).code is Code.VERSION_MISMATCH


def test_buttons_follow_the_rights_at_each_path(rig):
    auditor, twin_id = rig.actor(Role.AUDITOR).identity, rig.twin()
    subject = f"identity:{auditor}"
    rule = operations.rule(subject, [Permission.WRITE], path="desired/speed")
    rig.write(operations.put_rule(twin_id, rule))
    allowed = rig.run(rig.mirror.ask(auditor, rights.on_twin, twin_id))
    paths = ["desired/speed/max", "desired/speedy", "reported/speed", "file"]
    assert [allowed.allow(Permission.WRITE, each) for each in paths] == [True, False, False, False]
    assert allowed.allow_some(Permission.WRITE, "desired")
    assert not allowed.allow_some(Permission.WRITE, "reported")
    rig.write(operations.retire_twin(twin_id))
    assert rig.run(rig.mirror.ask(auditor, rights.on_twin, twin_id)) == rights.NONE
