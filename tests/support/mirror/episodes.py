"""A `Mirrored` chain under protocol 3, with its lake and both keepers of episodes."""

import copy
from contextlib import ExitStack, contextmanager
from itertools import groupby

from tests.support.execution.chain import MAKER, START_US, UTILITY, key_proof, signer
from tests.support.execution.ruling import MODEL, adopted, definition
from tests.support.mirror.correcting import Correcting
from tests.support.mirror.lake import Files, KeptLake
from twinledger.client import operations as op
from twinledger.core.ledger.limits import DAY_US, MINUTE_US
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.mirror.database import episode_schema
from twinledger.mirror.database.bulk import all_rows
from twinledger.mirror.episodes.alarm_rows import Alarm
from twinledger.mirror.episodes.service import Keepers
from twinledger.mirror.episodes.splices import episode_of
from twinledger.mirror.episodes.stores import destroy_private, private_store
from twinledger.mirror.reading.sql import bindings
from twinledger.mirror.reading.view import LakeAccess, View

WARM = "when telemetry.heat > 8 for 10m then raise warm(telemetry.heat)"
GUEST = "maker/guest"
NOW = 3 * 24 * 60 + 30
"""The minute at which the chain begins."""
QUARANTINE = f'{WARM} set quality = "quarantined"'
RECENT = [(NOW - it, 4.0) for it in (20, 10, 0)]


def spell(start, minutes, value=12.0):
    return [(start + it, value) for it in range(minutes)] + [(start + minutes, 4.0)]


def ask(box, query, *args, identity=UTILITY.identity, settles=True, **kwargs):
    if settles:
        box.settle()
    with box.view(identity) as view:
        return query(view, *args, **kwargs)


def let_guest_read(box, *paths):
    key = signer(GUEST).key.public_key
    box.run(
        op.admit_identity(GUEST, key, Role.OPERATOR, key_proof=key_proof(key, GUEST)), by=[MAKER]
    )
    rules = (op.rule(f"identity:{GUEST}", [Permission.READ], path=it) for it in paths)
    box.run(*(op.put_rule("box", it) for it in rules))


def at(minutes):
    """A time from half an hour before the midnight that is three days before the chain begins."""
    return START_US - 3 * DAY_US + round((minutes - 30) * MINUTE_US)


def copy_state(box):
    box.writer.replace_state(box.height, box.states[box.height])


@contextmanager
def cut_off(box):
    """A recovery loses the blocks that are made within it."""
    kept, height, entries = dict(vars(box.chain)), box.height, copy.deepcopy(box.files.entries)
    kept["state"] = copy.deepcopy(kept["state"])
    yield
    vars(box.chain).update(kept)
    box.files.entries = entries
    del box.blocks[height + 1 :], box.states[height + 1 :]
    box.writer.cut(height)
    copy_state(box)
    box.run(op.create_twin("recovered"))
    box.kept.catch_up()


class Watched(Correcting):
    """It has the twin `box`. If it `is_private`, so is each series that `send` writes."""

    def __init__(self, url, folder, *, is_private=False, who=UTILITY):
        super().__init__(url)
        self.upgrade(3)
        self.is_private, self.files = is_private, Files(self)
        self.kept = KeptLake(self.files, folder, who)
        self.restart()
        self.run(op.create_twin("box", model=MODEL))

    def restart(self, quota_bytes=None):
        where = self.database, self.kept.lake, self.kept.who.identity
        self.keepers = Keepers(*where, self.writer.store_episodes, quota_bytes)

    def rebuild(self):
        def forget(store):
            for table in episode_schema.TABLES:
                store.execute(table.delete())

        destroy_private(self.kept.lake.folder.parent)
        self.writer.store_episodes(forget)
        self.restart()

    def adopt(self, body=WARM, version=1, name="rule", scope=f'model "{MODEL}"'):
        self.run(*adopted(definition(f"edition 2 {body}", name, scope), version=version))

    def send(self, samples, series="heat", twin_id="box"):
        """Records pairs of minutes and values."""
        samples = sorted(((at(it), value) for it, value in samples), key=lambda it: it[0])
        if not self.is_private:
            self.record(twin_id, series, samples)
            return
        for _, of_day in groupby(samples, lambda it: it[0] // DAY_US):
            self.files.record({self.slot(series, twin_id): [*of_day]})

    def change(self, minutes, old, new=None, *, withdrawn=False, series="heat", twin_id="box"):
        change = SampleChange(at(minutes), old, new, withdrawn)
        if self.is_private:
            self.files.correct(self.slot(series, twin_id), change)
        else:
            self.correct(twin_id, series, change)

    def slot(self, series="heat", twin_id="box"):
        with self.view() as view:
            if bound := bindings.find(view, twin_id, f"telemetry/{series}"):
                return bound.slot(len(bound.bindings) - 1)
        self.run(op.bind_series(twin_id, [series], ["member:utility"]))
        return self.slot(series, twin_id)

    def settle(self, after_minutes=0):
        """Lets the mirror's clock advance, and does all that is due."""
        self.kept.catch_up(round(after_minutes * MINUTE_US))
        for keeper in self.keepers.both:
            assert not all(self.keepers.step(keeper, self.kept.now_us()) for _ in range(2_000))

    @contextmanager
    def view(self, identity=None):
        lake, now_us = self.kept.lake, self.kept.now_us()
        with self.database.reading(None) as it, ExitStack() as stack:
            access = LakeAccess(
                self.kept.who.identity.partition("/")[0],
                lambda _: stack.enter_context(lake.snapshot(it, now_us)),
                mirror_folder=lake.folder.parent,
            )
            yield View.open(it, identity or self.kept.who.identity, now_us, access)

    def stored(self, query):
        self.settle()
        with self.view() as view, private_store(view) as private:
            store = private if self.is_private else view.connection
            return all_rows(store, query) if store else []

    def episodes(self, twin_id="box", *, as_recorded=False):
        query = (
            f"SELECT * FROM episodes WHERE twin_id = '{twin_id}' AND as_recorded = {as_recorded}"
        )
        return [*map(episode_of, self.stored(f"{query} ORDER BY rule, start_us"))]

    def alarms(self, state="open"):
        query = f"SELECT * FROM episode_alarms WHERE state = '{state}' ORDER BY from_us"
        return [*map(Alarm._make, self.stored(query))]

    def close(self):
        self.kept.close()
        super().close()
