"""The portal records private samples in one transaction, and once for an idempotency key."""

import asyncio
from unittest.mock import AsyncMock

import pytest

from tests.integration.segments.writing.looking import refused, values
from tests.support.mirror.rig import rig_in
from tests.support.mirror.writing import Application
from twinledger.client import Code, WritePlan, operations
from twinledger.client.internal.writing import Privacy
from twinledger.portal.signing import signer
from twinledger.portal.signing.actions import twins
from twinledger.portal.signing.drafts import Draft
from twinledger.portal.signing.idempotency import Idempotency

TWO_DAYS = [{"time": f"2025-01-0{day}T08:00Z", "value": 61.25 + day} for day in (1, 2)]


def test_a_request_binds_its_series_and_a_later_one_stays_private(tmp_path, monkeypatch):
    signers = []
    monkeypatch.setattr(
        "tests.support.mirror.rig.Signer",
        lambda *it: signers.append(signer.Signer(*it)) or signers[0],
    )
    with rig_in(tmp_path, str(tmp_path / "mirror.sqlite"), signs=True) as rig:
        rig.upgrade(3)
        erp = Application(rig, "erp")
        twin_id = erp.twin()
        line = f"POST /twins/{twin_id}/samples/pulse"
        for slip in ("readers=", "readers", "reader=all", "readers=,", "keep=", "copies=1"):
            assert erp.refusal(f"{line}?{slip}", {"value": 1})[0] == 400
        assert erp.refusal(line, {"value": 1, "readers": None})[0] == 400
        tried = erp.write(f"{line}?readers=all&dry_run=true", TWO_DAYS)["operations"]
        assert [each["operation"] for each in tried] == ["bind_series", *["commit_segment"] * 2]
        first, again = (
            erp.write(f"{line}?readers=all&keep=99y", TWO_DAYS, Idempotency_Key="k") for _ in "12"
        )
        assert (len(first["receipt"]["events"]), again["receipt"]) == (2, first["receipt"])
        (event,) = erp.write(line, {"value": 70.5})["receipt"]["events"]
        assert event["kind"] == "SEGMENT_COMMITTED"
        fix = {"series": "pulse", "time": TWO_DAYS[0]["time"], "value": 60, "reason": "misread"}
        (event,) = erp.write(f"POST /twins/{twin_id}/corrections", fix)["receipt"]["events"]
        assert event["kind"] == "SEGMENT_COMMITTED"
        assert erp.refusal(f"{line}?keep=1y", {"value": 1})[1] == "READERS_DIFFER"
        assert erp.refusal(f"{line}?ask=please", {"value": 1})[1] == "NOT_APPROVABLE"
        assert erp.refusal(line, {"value": 1}, If_Match='"2"')[1] == "BAD_REQUEST"
        for query in ("", "?ask=please&approvers=member:utility", "?dry_run=true"):
            assert erp.refusal(f"{line}s{query}", {"value": 1})[1] == "PROPERTY_IS_PRIVATE"
        assert erp.write(f"{line}s?public=true", {"value": 1})["version"]

        name = Idempotency("k", b"").name("utility/erp")
        fingerprint = signers[0]._store.find(name).fingerprint[:32]

        def has_fingerprint():
            rig.run(signers[0].forget_erased())
            return any(fingerprint in it.read_bytes() for it in tmp_path.glob("idempotency*"))

        assert has_fingerprint()
        rig.write(operations.erase_series(twin_id, ["pulse"]))
        assert not has_fingerprint()
        again = erp.write(f"{line}?readers=all&keep=99y", TWO_DAYS, Idempotency_Key="k")
        assert again["receipt"] == first["receipt"]
        assert erp.refusal(line, TWO_DAYS, Idempotency_Key="k")[1] == "IDEMPOTENCY_KEY_REUSED"


@pytest.mark.filterwarnings("ignore:Private, for")
def test_a_confirmed_reading_goes_only_to_the_readers_that_were_shown(site, clinic, twin):
    actor, journal = signer.Actor("clinic/admin", "login", lambda: None), AsyncMock()

    def action(*readers):
        recording = twins.record(twin, {"pulse": [(site.now, 61)]}, privacy=Privacy(readers))
        return twins.if_model(recording, twin, "dtmi:clinic:Bed;1")

    async def confirm(shown, sent):
        async with site.connect() as ledger:
            draft = Draft(
                actor.identity, WritePlan((*await shown.build(ledger, True),)), None, sent
            )
            await signer._act(sent, ledger, signer._ActorSender(ledger, actor, draft, journal))

    with refused(Code.CONFIRMATION_OUTDATED):
        asyncio.run(confirm(action(), action("all")))
    asyncio.run(confirm(*[action()] * 2))
    assert (values(clinic, twin), journal.begin.call_count) == ([61], 1)
