"""Asks each member's node and mirror, and compares the answers with the model."""

import json
import math
import os
import re
import time
from collections import Counter
from urllib.parse import urlencode

from tests.integration.features import model
from tests.integration.features.alarm_model import Alarms, Listed
from tests.integration.features.companies import MIRRORED
from tests.integration.features.files import Search, values_in, values_of_file
from tests.integration.features.model import DAY_US, RULED
from tests.integration.features.steps import Steps
from tests.support.cli import commands
from tests.support.cli.user import WITHIN_S
from twinledger.client import Code, LedgerError
from twinledger.core.ledger.canonical import Timestamp
from twinledger.testing import TestLedger

PATIENCE_S = float(os.environ.get("TWINLEDGER_WALK_PATIENCE_S", WITHIN_S))
_REFUSALS = ("SERIES_IS_PRIVATE", "SERIES_ERASED", "SERIES_NOT_FOUND")
_MEAN = re.compile(rb'"mean": ?[0-9.]+')
"""That of some values can equal another. That of a single one comes with its minimum."""
_PASSING = ("MIRROR_NOT_READY", "CONNECTION_LOST")


class NotYet(AssertionError):  # noqa: N818 - it is an error only if it lasts
    """An answer differs that mirrors and holders bring up to date in the background."""


def eventually(compare, *arguments):
    deadline = time.monotonic() + PATIENCE_S
    while True:
        try:
            return compare(*arguments)
        except NotYet:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.2)


def _text_of(time_us):
    return Timestamp(time_us).isoformat()


def _figures(pairs):
    values = [value for _, value in pairs]
    return len(values), min(values, default=None), max(values, default=None), math.fsum(values)


def _require_totals(figures, pairs):
    assert figures[:3] == _figures(pairs)[:3]
    assert math.isclose(figures[3] or 0, _figures(pairs)[3])


def _require_gaps(gaps, series, member):
    """What a member lacks is named, and nothing else is."""
    if any(kind == "missing" for kind, _, _ in gaps):
        raise NotYet(gaps)
    gaps = [it for it in gaps if it[0] != "unconfirmed"]
    for time_us in (it.time_us for it in series.samples if not it.is_for(member)):
        assert any(start <= time_us < end for _, start, end in gaps), (time_us, gaps)
    assert {kind for kind, _, _ in gaps} <= {"private", "erased"}
    assert series.hidden(member) or not gaps


class Comparison:
    """`counts` says how much was compared that was not empty."""

    def __init__(self, steps: Steps) -> None:
        self.steps, self.companies, self.counts = steps, steps.companies, Counter()
        self._alarms = {(twin, it): Alarms(it) for twin in steps.twins for it in MIRRORED}
        self._search, self.asking = Search(), ""

    @property
    def _period(self):
        return self.steps.start_us, self.steps.now_us // DAY_US * DAY_US + DAY_US

    def follow(self) -> None:
        """Brings the model's alarms up to the last step."""
        steps = self.steps
        for (twin, _), alarms in self._alarms.items():
            alarms.follow(twin.series[RULED], steps.rule_of(twin), steps.number, steps.now_us)

    def compare(self, *, everything: bool = False) -> None:
        """Asks again whatever the last step can have changed, and searches all files."""
        steps, members = self.steps, self.companies.members
        questions = [
            (member, twin, name)
            for member in members
            for twin in steps.twins
            for name, series in twin.series.items()
            if series.samples
            if everything or series in steps.touched or member == steps.restarted
        ]
        for question in questions:
            self._compare(self._node, *question)
        self.companies.catch_up()
        for member, twin, name in (it for it in questions if it[0] in MIRRORED):
            self._compare(self._mirror, member, twin, name)
            if name == RULED:
                self._compare(self._listed_alarms, member, twin)
            if name == RULED and self._alarms[twin, member].terms:
                self._compare(self._evidence, member, twin)
        for member in members:
            self._compare(self._files, member)

    def _compare(self, compare, *arguments):
        names = (getattr(it, "id", it) for it in arguments)
        self.asking = f"{compare.__name__.strip('_')} of {' '.join(names)}"
        eventually(compare, *arguments)

    def _secrets(self, member):
        """Returns the private values, present and corrected, that are not for a member."""
        every = (it for twin in self.steps.twins for it in twin.series.values())
        samples = (it for series in every for it in series.samples if not it.is_for(member))
        return {value for it in samples for value in it.values} - {None}

    def _require_no_secret(self, member, raw):
        assert not values_in(_MEAN.sub(b"", raw)) & self._secrets(member)

    def _rest(self, member, path):
        status, raw = self.companies.rest(member, path)
        self._require_no_secret(member, raw)
        answer = json.loads(raw)
        if status != 200 and answer["code"] not in _REFUSALS:
            assert answer["code"] in _PASSING, answer
            raise NotYet(answer)
        return answer

    # Samples and totals.

    def _node(self, member, twin, name):
        twins, series = self.companies.client(member).twins, twin.series[name]
        pairs = series.pairs(member)
        try:
            totals = twins.totals(twin.id, name, *self._period, partial=True)
            _require_gaps([(it.kind, it.from_us, it.to_us) for it in totals.gaps], series, member)
            _require_totals((totals.count, totals.min, totals.max, totals.sum), pairs)
            samples = twins.samples(twin.id, name, partial=True)
        except LedgerError as error:
            if error.code is Code.PRUNED:
                assert self.steps.is_pruned
                assert any(not it.terms for it in series.samples)
                self.counts["pruned reads"] += 1
            elif error.code not in _REFUSALS or pairs:
                raise
        else:
            _require_gaps([(it.kind, it.from_us, it.to_us) for it in samples.gaps], series, member)
            assert sorted(zip(samples.times_us, samples.values, strict=True)) == pairs
            self.counts.update({"samples of nodes": len(pairs), "gaps": len(samples.gaps)})
        latest = twins.get(twin.id).latest.get(name)
        assert latest not in self._secrets(member)
        private = [it for it in series.of(member) if it.terms and it.value is not None]
        if not series.periods or (private and not series.hidden(member)):
            assert latest in (pairs[-1][1] if pairs else None, *(it.value for it in private[-1:]))

    def _mirror(self, member, twin, name):
        series, period = twin.series[name], "from={}&to={}&partial=true".format(*self._period)
        pairs = series.pairs(member)
        samples = self._rest(member, f"/twins/{twin.id}/samples/{name}?{period}&limit=200")
        totals = self._rest(member, f"/twins/{twin.id}/totals/{name}?{period}")
        if name == RULED:
            self._rest(member, f"/twins/{twin.id}")
        for answer in (samples, totals):
            if "code" in answer:
                assert not pairs, answer
                return
            gaps = [(it["kind"], it["from_us"], it["to_us"]) for it in answer.get("gaps", ())]
            _require_gaps(gaps, series, member)
        assert sorted((it["time_us"], it["value"]) for it in samples["items"]) == pairs
        figures = (totals["totals"].get(it) for it in ("count", "min", "max", "sum"))
        _require_totals(tuple(figures), pairs)
        assert not pairs or math.isclose(totals["totals"]["mean"], _figures(pairs)[3] / len(pairs))
        self.counts["samples of mirrors"] += len(pairs)

    # Alarms.

    def _listed_alarms(self, member, twin):
        alarms, listed, series = self._alarms[twin, member], [], twin.series[RULED]
        public = (it for it in series.samples if not it.terms)
        corrected_us = {it.time_us for it in public if it.is_corrected_while_private}
        for it in self._rest(member, f"/alarms?twin={twin.id}&limit=200")["items"]:
            if (it["kind"], it["name"]) == ("event", "warm") and it["time_us"] in corrected_us:
                assert it["verdict"] == "not_checked"
                continue  # the ledger has fired after the public part of the series had ended
            spell = it["episode"] or (it["correction"] or {}).get("before")
            if it["name"] != "warm" or not spell:
                raise NotYet(it)
            figures = (spell[each] for each in ("start_us", "end_us", "peak"))
            listed.append(Listed(it["rule"], it["is_private"], *figures, bool(it["correction"])))
        if differences := alarms.differences(listed):
            raise NotYet("\n".join([*differences, "Listed:", *map(str, listed)]))
        for term in alarms.terms:
            self.counts.update(
                f"{'private' if it.is_private else 'public'} alarms" for it in term.due
            )
            self.counts["corrected alarms"] += len(term.kept)

    def _save_evidence(self, member, twin, path):
        """Returns an error, or None. The command costs more than REST, so members take turns."""
        is_due = any(it.due for it in self._alarms[twin, member].terms[-1:] if not it.is_over)
        period = dict(zip(("from", "to"), map(_text_of, self._period), strict=True))
        options = {"alarm": "warm"} | ({} if is_due and self.steps.number % 2 else period)
        path.unlink(missing_ok=True)
        if MIRRORED.index(member) == self.steps.number % 11:
            words = (it for name, text in options.items() for it in (f"--{name}", text))
            command = "twin", "evidence", twin.id, *words, "--out", path, "--yes"
            done = self.companies.command(member, *command)
            self._require_no_secret(member, done.output.encode())
            self.counts["evidence by the command"] += not done.exit_code
            return json.loads(done.stderr) if done.exit_code else None
        query = urlencode(options | {"format": "proof"})
        status, raw = self.companies.rest(member, f"/twins/{twin.id}/evidence?{query}")
        path.write_bytes(raw)
        return None if status == 200 else json.loads(raw)

    def _evidence(self, member, twin):
        path = self.companies.folder / "evidence.proof"
        if error := self._save_evidence(member, twin, path):
            if error["code"] in (*_PASSING, "HEIGHT_NOT_REACHED"):
                raise NotYet(error)
            assert error["code"] in _REFUSALS, error
            assert not twin.series[RULED].of(member), error
            return
        self._require_no_secret(member, path.read_bytes())
        verified = commands.run("verify", path, "--chain-id", self.companies.chain_id)
        facts = json.loads(verified.stdout)["facts"]
        assert verified.exit_code == (0 if facts["complete"] else 3)
        self._require_facts(facts, member, twin)

    def _require_facts(self, facts, member, twin):
        series, rule = twin.series[RULED], self.steps.versions[facts["rule"]]
        assert rule in (it.rule for it in self._alarms[twin, member].terms)
        from_us, to_us = facts["shown_from_us"], facts["shown_to_us"]
        own = [it for it in series.of(member) if facts["from_us"] <= it.time_us < facts["to_us"]]
        pairs = [(it.time_us, it.value) for it in own if it.value is not None]
        assert sorted(map(tuple, facts["readings"])) == pairs
        assert len(facts["corrections"]) == sum(len(it.values) - 1 for it in own)
        if not any(start < to_us and from_us < end for start, end in series.hidden(member)):
            assert facts["complete"]
        if any(from_us <= it.time_us < to_us for it in series.samples if not it.is_for(member)):
            assert not facts["complete"]
        if not facts["complete"]:
            self.counts["evidence in part"] += 1
            return
        is_cut = bool(series.periods) or any(it.time_us < facts["from_us"] for it in series.samples)
        expected = _answer(pairs, rule, twin, is_cut=is_cut)
        assert _stated(facts["figures"]) == expected, facts["figures"]
        before = _answer([(it.time_us, it.values[0]) for it in own], rule, twin, is_cut=is_cut)
        if (before[0] != expected[0] and facts["before_corrections"]) or before[1] != expected[1]:
            assert _stated(facts["before_corrections"]) == before
        self.counts["excursions in evidence"] += len(expected[0])

    # Files.

    def _files(self, member):
        """Erasing takes a moment. A value that was never for the member stays for good."""
        found = self._search.values(self.companies.folders(member))
        if leaks := {it: found[it] for it in found.keys() & self._secrets(member)}:
            raise NotYet(leaks)
        every = (it for twin in self.steps.twins for it in twin.series.values())
        own = {it.values[0] for series in every for it in series.of(member) if it.terms}
        for folder in self.companies.folders(member):
            if lacking := own - self._search.values([folder]).keys():
                raise NotYet(f"{folder} lacks {lacking}")
        self.counts["private values in files"] += len(own)

    # Another ledger.

    def export_and_import(self):
        """Moves all that a member may read to a new ledger, which has a rival too."""
        steps, member = self.steps, self.steps.chance.choice(self.companies.members)
        if not any(it.of(member) for twin in steps.twins for it in twin.series.values()):
            return None
        steps.doing, steps.touched = f"{member} exports, and another ledger imports", []
        path = self.companies.folder / f"export-{steps.number}.zip"
        self.companies.client(member).export(path, prefix="box-", history=True, private=True)
        assert not values_of_file(path) & self._secrets(member)
        with TestLedger(["maker", "rival"], protocol=3) as copy:
            copy.advance_to(self.companies.ledger.now)
            imports = copy.client("maker").imports
            plan = imports.plan(path, skip_refused=True)  # the rights name other members
            assert all("rights.jsonl" in each.example for each in plan.refusals), plan.refusals
            imports.run(plan)
            for twin in steps.twins:
                for name, series in twin.series.items():
                    self._require_copy(copy, twin.id, name, series, member)
        return steps.doing

    def _require_copy(self, copy, twin_id, name, series, member):
        """A series with private samples comes back private as a whole."""
        every, public = series.pairs(member), series.pairs(None)
        imported = _samples_at(copy.client("maker"), twin_id, name)
        pruned = {*public} - {*imported} if self.steps.is_pruned else ()
        assert imported == [it for it in every if it not in pruned]
        rivals = _samples_at(copy.client("rival"), twin_id, name)
        assert rivals == (imported if every == public else [])
        self.counts["imported samples"] += len(imported)


def _samples_at(client, twin_id, name):
    try:
        samples = client.twins.samples(twin_id, name)
    except LedgerError as error:
        if error.code not in (Code.SERIES_IS_PRIVATE, Code.SERIES_NOT_FOUND):
            raise
        return []
    return sorted(zip(samples.times_us, samples.values, strict=True))


def _stated(figures):
    spans = (*figures["excursions"], *figures["shorter"])
    every = sorted((it["start_us"], it["end_us"], it["peak"]) for it in spans)
    counted = [it["start_us"] for it in figures["excursions"]]
    return every, counted, {member: us for member, us in figures["by_custodian"].items() if us}


def _answer(pairs, rule, twin, *, is_cut):
    """Returns the episodes, the starts of those that count, and each custodian's time in those.

    Unless the file can show that the series begins in its period, it `is_cut` before.
    """
    every, held = model.episodes(pairs, rule.limit), Counter()
    counted = [
        it
        for it in every
        if it.end_us is None or (is_cut and it.start_us == pairs[0][0]) or it.lasts(rule, 0)
    ]
    for it in counted:
        for member, from_us, to_us in twin.shares(it.start_us, it.until_us):
            held[member] += to_us - from_us
    return [it[:3] for it in every], [it.start_us for it in counted], dict(held)
