"""The eight ways in. Each writes rows to their twins, and returns the code of each refusal.

A row that was accepted has None instead, and one that the way cannot express is left out.
"""

import asyncio
import csv
import io
import json
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple
from zoneinfo import ZoneInfo

import requests

from tests.integration.inputs import forms
from tests.integration.inputs.forms import InexpressibleError
from tests.integration.inputs.rows import Row
from tests.support.cli import commands, user
from tests.support.cli.user import WITHIN_S
from tests.support.clients.drivers import ClientError, running_driver
from tests.support.clients.values import Native
from tests.support.connectors.in_process import BARE, connector, until
from tests.support.connectors.plant import settings_file
from tests.support.mirror.signing import PASSWORD, SigningMirror
from tests.support.servers.mosquitto import Device, Mosquitto
from twinledger.client import Code, LedgerError, SyncLedger, Timestamp
from twinledger.connectors import read_rejections, read_status
from twinledger.devnet.layout import profile_path
from twinledger.plugins.mqtt import settings

Rows = Mapping[str, Row]
Refusals = dict[str, Code | None]
"""Both are by twin."""
_ANY_TIME = "2026-03-01T06:00:00+00:00"


class Site(NamedTuple):
    folder: Path
    mirror: SigningMirror
    ledger: SyncLedger


def _each(rows: Rows, write: Callable[[str, Row], Code | None], at_once: int = 8) -> Refusals:
    refusals = Refusals()

    def attempt(twin: str) -> None:
        with suppress(InexpressibleError):
            try:
                refusals[twin] = write(twin, rows[twin])
            except (LedgerError, ClientError) as error:
                refusals[twin] = Code(error.code)

    with ThreadPoolExecutor(at_once) as threads:
        list((threads.map if at_once > 1 else map)(attempt, rows))
    return refusals


def _lacks(*features: object) -> None:
    if any(features):
        raise InexpressibleError


def _table(twin: str, row: Row) -> tuple[str, dict[str, Any]]:
    """Returns a logger's table or a register with one row, and the options that it needs."""
    header, first = ("Time", row.at or _ANY_TIME) if row.sample else ("Tag", twin)
    text = io.StringIO()
    units, cell = ([("", row.unit)], row.text) if row.unit_row else ([], row.measure)
    csv.writer(text).writerows([(header, row.name), *units, (first, cell)])
    options = {"zone": row.zone, "time_format": row.epoch, "strip_units": cell != row.text}
    return text.getvalue(), {name: value for name, value in options.items() if value}


def _time(row: Row) -> datetime | int:
    """Returns a row's time as a program has it."""
    if row.at.isdecimal():
        return int(row.at)
    try:
        time = datetime.fromisoformat(row.at or _ANY_TIME)
        return time.replace(tzinfo=ZoneInfo(row.zone)) if row.zone and not time.tzinfo else time
    except ValueError, KeyError:
        raise InexpressibleError from None


def command_line(site: Site, rows: Rows) -> Refusals:
    def write(twin: str, row: Row) -> Code | None:
        table, options = _table(twin, row)
        if not row.sample:
            _lacks(row.zone)
            words = [f"{row.name}={row.measure}", *(["--observed-at", row.at] if row.at else [])]
        elif row.at or row.unit:
            flags = [f"--{name.replace('_', '-')}={it}" for name, it in options.items()]
            words = [row.name, "--csv", "-", *(each.removesuffix("=True") for each in flags)]
        else:
            words = [row.name, row.text]
        words += ["--devnet", site.mirror.layout.path, *["--public"] * row.public]
        done = commands.run("twin", "record" if row.sample else "set", twin, *words, text=table)
        return Code(json.loads(done.stderr.splitlines()[-1])["code"]) if done.exit_code else None

    return _each(rows, write, at_once=1)  # a command takes over the process's output


def sdk(site: Site, rows: Rows) -> Refusals:
    def write(twin: str, row: Row) -> None:
        _lacks(row.is_text, row.unit, row.epoch)
        twins, time = site.ledger.twins, _time(row)
        if row.sample:
            twins.record(twin, {row.name: [(time, row.given)]}, public=row.public)
        else:
            at = time if row.at else None
            twins.update(twin, set={row.name: row.given}, observed_at=at, public=row.public)

    return _each(rows, write)


def other_client(language: str, site: Site, rows: Rows) -> Refusals:
    def write(twin: str, row: Row) -> None:
        _lacks(row.is_text, row.unit, row.epoch, row.zone)
        time = _time(row)
        if isinstance(time, datetime):
            _lacks(time.tzinfo is None)
            time = round(time.timestamp() * 1e6)
        else:
            _lacks(language == "go")  # a time.Time has no unit that could be mistaken
        value = Native("an integer that is too large") if row.given == 2**63 else row.given
        call = partial(client.call, twin=twin, public=row.public)
        if row.sample:
            call("record", samples={row.name: [[Timestamp(time), value]]})
        else:
            at = {"observed_at": Timestamp(time)} if row.at else {}
            call("update", set={row.name: value}, **at)

    layout = site.mirror.layout
    files = profile_path(layout.path), layout.key_file(site.mirror.admin)
    with running_driver(language) as driver, driver.connect(*files) as client:
        return _each(rows, write)


def rest(site: Site, rows: Rows) -> Refusals:
    def write(twin: str, row: Row) -> Code | None:
        _lacks(row.is_text, row.unit, row.epoch, row.zone, row.public and not row.sample)
        url = f"{site.mirror.url}/api/v1/twins/{twin}"
        if row.sample:
            send = partial(session.post, f"{url}/samples/{row.name}")
            body = f'{{"value": {row.json}, "time": "{row.at or _ANY_TIME}"}}'
            query = {"public": "true" if row.public else None}
        else:
            send, body = partial(session.patch, url), row.json
            for key in reversed(["reported", *row.name.split("/")]):
                body = f'{{"{key}": {body}}}'
            query = {"observed_at": row.at or None}
        answer = send(body.encode(), params=query, timeout=WITHIN_S)
        return None if answer.ok else Code(answer.json()["code"])

    with requests.Session() as session:
        session.trust_env = False
        session.headers.update(
            site.mirror.application("erp") | {"Content-Type": "application/json"}
        )
        return _each(rows, write)


def explorer(site: Site, rows: Rows) -> Refusals:
    def write(twin: str, row: Row) -> Code | None:
        _lacks(row.at, row.public)
        with forms.opened(session, site.mirror.url, f"/twins/{twin}", row.zone) as page:
            return forms.enter(page, row)

    with requests.Session() as session:
        session.trust_env = False
        login = {"name": "ana", "password": PASSWORD}
        session.post(f"{site.mirror.url}/login", login, allow_redirects=False, timeout=WITHIN_S)
        return _each(rows, write, at_once=4)


def importing(site: Site, rows: Rows) -> Refusals:
    def write(twin: str, row: Row) -> Code | None:
        _lacks(not row.sample and (row.at or row.zone))
        (table, options), file = _table(twin, row), site.folder / f"{twin}.csv"
        file.write_bytes(table.encode())
        options |= {"twin": twin} if row.sample else {"id": "Tag"}
        plan = site.ledger.imports.plan(file, public=row.public, **options)
        if plan.refusals:
            return Code(plan.refusals[0].code or "IMPORT_REFUSED")
        site.ledger.imports.run(plan)
        return None

    return _each(rows, write, at_once=1)  # imports of one user wait for each other


def _mapping(twin: str, row: Row) -> str:
    keys = {
        "topic": twin,
        "twin": twin,
        "series" if row.sample else "property": row.name,
        "value_at": not row.is_text and "value",
        "time_at": row.at and "time",
        "time_zone": row.zone,
        "time_unit": row.epoch,
        "unit_at": row.unit and "unit",
    }
    return "\n[[readings]]\n" + "".join(f'{key} = "{it}"\n' for key, it in keys.items() if it)


def mqtt(site: Site, rows: Rows) -> Refusals:
    def publish() -> None:
        with Device(broker) as device:
            for twin, row in rows.items():
                document = f'{{"value": {row.json}, "time": "{row.at}", "unit": "{row.unit}"}}'
                device.publish(twin, row.text if row.is_text else document)

    def is_delivered() -> bool:
        return not read_status(loaded.outbox.file).waiting

    async def connect() -> Refusals:
        async with connector(loaded, site.mirror.layout) as run:
            await until(lambda: run.subscribed)
            await asyncio.to_thread(publish)
            await run.accepted_until_now(broker)
            await asyncio.to_thread(user.until, is_delivered, "an empty outbox")
        dropped = [each for each in run.problems if each.code is not Code.TIME_DOUBTFUL]
        codes = {each.subject.removeprefix("topic "): each.code for each in dropped}
        codes |= {each.twin: each.error.code for each in read_rejections(loaded.outbox.file)}
        return {twin: codes.get(twin) for twin in rows}

    # `public` is a setting of the whole connector.
    rows = {twin: it for twin, it in rows.items() if not it.public and (it.at or not it.zone)}
    with Mosquitto(site.folder / "broker") as broker:
        mappings = "".join(_mapping(*each) for each in rows.items()) + BARE
        loaded = settings.load(settings_file(site.folder, site.mirror.layout, broker, mappings))
        return asyncio.run(connect())


WRITERS: dict[str, Callable[[Site, Rows], Refusals]] = {
    "cli": command_line,
    "sdk": sdk,
    "rest": rest,
    "forms": explorer,
    "import": importing,
    "mqtt": mqtt,
    "go": partial(other_client, "go"),
    "typescript": partial(other_client, "typescript"),
}
