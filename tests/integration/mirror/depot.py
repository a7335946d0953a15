"""A small ledger for the explorer's tests: chargers, a van, a boiler with rules, and hostile text.

Yesterday charger-1 gave 10 kW all day, 240 kWh. charger-2 gave 50 kW for four hours, 200 kWh: the
higher mean, but the lower amount.
"""

import asyncio
import json
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from twinledger.client import Identity, Ledger, ModelHash, connect
from twinledger.client import operations as op
from twinledger.client.rule_text import parse_rule
from twinledger.client.sending import guards
from twinledger.core.consortium.governance.changes import ChangeRules
from twinledger.core.ledger.canonical import INT_MAX, Timestamp
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Permission
from twinledger.devnet.layout import Layout
from twinledger.portal.web import logins
from twinledger.portal.web.settings import LOGINS_FILE
from twinledger.system.warning import LedgerWarning

HOUR_US = 3_600_000_000
PASSWORD = "correct horse battery"
LOGINS = {"ada": "utility/admin", "guest": "maintenance/guest", "meter": "utility/meter"}
"""The guest may read no twin."""
MARKUP = "<img src=//evil.example/x onerror=hit()></script>{{hit()}}${hit()}`\"'{c}**b**"
GIF = b"GIF89a\1\0\1\0\x80\0\0\0\0\0\xff\xff\xff,\0\0\0\0\1\0\1\0\0\2\2D\1\0;"
CHARGER = "dtmi:utility:Charger;1"
_QUOTED = json.dumps(MARKUP)
_RULES = (
    f"""rule cold for model "Boiler" when telemetry.temperature < 40 && state != {_QUOTED}
    then create "WorkOrder" related by concerns with reason = {_QUOTED} + "\\u202e"
    raise cold({_QUOTED})""",
    """rule stop for twin "boiler-1" when telemetry.temperature < 39
    then send stop on feeds within 5m""",
)
"""Both fire at the boiler's last reading. The second fails, because the boiler feeds nothing."""
_MODEL = {
    "@context": ["dtmi:dtdl:context;3", "dtmi:dtdl:extension:quantitativeTypes;1"],
    "@id": CHARGER,
    "@type": "Interface",
    "displayName": "<b>Charger</b>",
    "contents": [
        {"@type": ["Telemetry", "Power"], "name": "power", "schema": "double", "unit": "kilowatt"},
        {"@type": "Property", "name": "x", "schema": "double"},
        {"@type": "Property", "name": "y", "schema": "double"},
        {"@type": "Relationship", "name": "charges"},
    ],
}


@dataclass(frozen=True)
class Depot:
    """The hostile twin's transaction and block, the last block, and the cause of the firings."""

    transaction_id: str
    hostile_height: int
    height: int
    yesterday_us: int
    cause_id: str


def add_logins(folder: Path) -> None:
    folder.mkdir()
    for name, identity in LOGINS.items():
        logins.add(folder / LOGINS_FILE, name, identity, PASSWORD)


def fill(layout: Layout) -> Depot:
    """Puts the depot on a devnet of two members."""
    return asyncio.run(_fill(layout))


async def _fill(layout: Layout) -> Depot:
    start_us = (time.time_ns() // 1000 // (24 * HOUR_US) - 1) * 24 * HOUR_US
    meter, guest = Identity.generate("utility/meter"), Identity.generate(LOGINS["guest"])
    async with connect(
        profile=layout.profile, identity=layout.identity("maintenance/admin")
    ) as other:
        await other.identities.admit(guest.name, guest.public_key, Role.OPERATOR)
    async with connect(profile=layout.profile, identity=layout.identity()) as ledger:
        await ledger.identities.admit(meter.name, meter.public_key, Role.DEVICE)
        await ledger.models.add(_MODEL)
        await _create(ledger, start_us)
        with patch.object(guards, "observed_us", return_value=None):  # as another client would
            hostile = await _add_hostile(ledger)
        await _add_predictions(ledger, start_us)
        with pytest.warns(LedgerWarning, match="utility/stop@1 failed"):
            cause = await _add_boiler(ledger, start_us)
        await _add_safe(ledger)
        change = ChangeRules((("admit_member_percent", 75),))
        await ledger.submit(op.propose((await ledger.consortium()).plan(change).ground, change))
    async with connect(profile=layout.profile, identity=meter) as ledger:
        for twin_id, hours, power in (("charger-2", 4, 50.0), ("charger-1", 24, 10.0)):
            readings = [(start_us + n * HOUR_US, power + n % 2 * 2 - 1) for n in range(hours)]
            records = [op.record(twin_id, {"power": [each]}) for each in readings]
            last = await ledger.submit(*records, certified=True)
    return Depot(hostile.transaction_id.hex(), hostile.height, last.height, start_us, cause)


async def _create(ledger: Ledger, start_us: int) -> None:
    await ledger.submit(
        op.create_twin("charger-1", set={"x": 0.0, "y": 0.0}, model=CHARGER, observed_at=start_us),
        op.create_twin("charger-2", set={"x": 3.0, "y": 4.0}, model=CHARGER, observed_at=start_us),
        op.create_twin("van-1", set={"mileage": 1000}, model="Van", observed_at=start_us),
        op.update_twin("van-1", set={"mileage": 1250}, observed_at=start_us + 12 * HOUR_US),
        op.relate("charger-1", "charges", "van-1", observed_at=start_us + HOUR_US),
        op.put_rule("van-1", op.rule("everyone:device", [Permission.WRITE], path="reported")),
    )


async def _add_safe(ledger: Ledger) -> None:
    """Adds a twin that the meter may read, with content that only the admin may."""
    content, readers = ledger.content, ["identity:utility/admin"]
    await ledger.submit(op.create_twin("safe-1", set={"colour": "red"}))
    await content.set("safe-1", {"code": 1111, "pin": 2222}, readers=readers)
    await content.erase("safe-1", "pin")
    files = {"door.gif": GIF, "plan.svg": b"<svg onload='hit()'/>", "manual.pdf": b"%PDF-1.4"}
    await ledger.submit(
        *await content.stage("safe-1", {"code": MARKUP}),
        *[
            await content.stage_file("safe-1", raw, name=name, readers=readers)
            for name, raw in files.items()
        ],
    )


async def _add_predictions(ledger: Ledger, start_us: int) -> None:
    """Adds a tank with a forecast and an anomaly score."""
    await ledger.submit(op.create_twin("tank-1"), op.record("tank-1", {"level": [(start_us, 4.0)]}))
    points = [(start_us, 4.0), (start_us + HOUR_US, 7.0)]
    terms: dict[str, Any] = {
        "model": ModelHash.of(MARKUP, b""),
        "inputs": [],
        "assumptions": MARKUP,
    }
    await ledger.predictions.forecast("seer", "tank-1", "level", points, **terms)
    terms |= {"threshold": 5, "events": "burst", "horizon_seconds": 7200}
    await ledger.predictions.anomaly("watch", "tank-1", "level", points, **terms)
    await ledger.twins.record(
        "tank-1", {"level": [(start_us + HOUR_US, 8.0)], "burst": [(start_us + 2 * HOUR_US, 1)]}
    )


async def _add_boiler(ledger: Ledger, start_us: int) -> str:
    """Returns the id of the transaction that makes the rules fire."""
    rules = [parse_rule(text) for text in _RULES]
    await ledger.submit(
        op.create_twin("boiler-1", set={"state": "on"}, model="Boiler"),
        op.record("boiler-1", {"temperature": [(start_us, 41.5)]}),
        *map(op.add_rule, rules),
        *(op.accept_rule(f"utility/{each.name}", 1) for each in rules),
    )
    cold = await ledger.submit(op.record("boiler-1", {"temperature": [(start_us + HOUR_US, 38.5)]}))
    return cold.transaction_id.hex()


async def _add_hostile(ledger: Ledger):
    values: dict[str, Any] = {
        "text": MARKUP,
        "hidden": "a\0b\u202ec" + "w" * 500,
        "table": {MARKUP: [MARKUP]},
        "due": Timestamp(INT_MAX),
        "huge": 1.7e308,
    }
    deadline_us = time.time_ns() // 1000 + HOUR_US
    return await ledger.submit(
        op.create_twin("hostile", set=values, model=MARKUP),
        op.update_twin("hostile", set={"huge": -1.7e308}),
        op.update_twin("hostile", set={"late": 1}, observed_at=INT_MAX),
        op.record("hostile", {"mood": [(deadline_us - 2 * HOUR_US, MARKUP)]}),
        op.relate("hostile", "haunts", "van-1"),
        op.send_command("hostile", "say", MARKUP, deadline=deadline_us),
    )
