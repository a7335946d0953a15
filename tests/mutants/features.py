"""Small wrong edits in different features, each of which the short walk across features must catch.

`scripts/mutants --walk` applies them one at a time to a copy, and prints where the walk fails.
Files are relative to node/twinledger.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.mutants.catalogue import Mutant

ROOT = Path(__file__).resolve().parents[2]
PRODUCT = Path("node/twinledger")
_COPIED = ("node", "consensus", "proto/twinledger", "tests/support", "tests/integration/features")
_WALK = ("tests/integration/features/test_walk.py", "-k", "short_walk")
_FAILURE = re.compile(r"^E +Seed \d+ fails at (.*?)\. Day 0", re.MULTILINE)
_PATIENCE_S = "30"

MUTANTS = (
    Mutant(
        "mirror-ignores-a-public-correction",
        "mirror/database/sample_tables.py",
        "else sample_columns(value_of(change.json))",
        "else sample_columns(value_of(change.old_json))",
    ),
    Mutant(
        "correction-takes-an-alarm-away",
        "mirror/episodes/removals.py",
        "    if (taken and is_total) or _covers(taken, *span):\n",
        "    if True:\n",
    ),
    Mutant(
        "alarm-has-the-least-peak",
        "mirror/episodes/pieces.py",
        "if self.peak is None or score > self.score:",
        "if self.peak is None or score < self.score:",
    ),
    Mutant(
        "evidence-blames-the-first-custodian-alone",
        "core/proofs/excursions/episodes.py",
        "    last = leg_at(legs, max(episode.start_us, episode.until_us - 1))\n",
        "    last = first\n",
    ),
    Mutant(
        "leg-begins-at-the-block-and-not-at-the-stated-time",
        "core/twins/private/legs.py",
        "cut_us = max(binding.from_us, self._entry.since_us)",
        "cut_us = max(binding.from_us, self._context.time_us)",
    ),
    Mutant(
        "client-ignores-a-private-correction",
        "core/segments/merging.py",
        "            hour.values[position] = change.new\n",
        "",
    ),
    Mutant(
        "export-makes-private-samples-public",
        "bulk/exporting/private_samples.py",
        "writer.write_samples(hours, is_private=True, keep_days=days)",
        "writer.write_samples(hours)",
    ),
    Mutant(
        "seal-has-the-totals-of-one-hour-for-its-day",
        "core/segments/merging.py",
        "            figures.append(leaf.figures)\n",
        "            figures = [leaf.figures]\n",
    ),
    Mutant(
        "migration-rewrites-which-rules-have-bound-a-twin",
        "mirror/episodes/terms.py",
        '    for name in ("owner", "model"):\n',
        '    fields["model"] = twin.model\n    for name in ("owner",):\n',
    ),
    Mutant(
        "lake-keeps-what-its-member-has-lost",
        "mirror/lake/keeping/erasing.py",
        "    if store.rows(query):\n",
        "    if False:\n",
    ),
    Mutant(
        "node-keeps-what-its-member-has-lost",
        "server/segments/copies.py",
        "is_due = file.holds_any(slots)\n",
        "is_due = False\n",
    ),
    Mutant(
        "sale-does-not-end-the-period-of-the-seller",
        "core/twins/private/changing.py",
        "replace(ended(binding, context), sold=height)",
        "replace(binding, sold=height)",
    ),
)


def occurrences(mutant: Mutant) -> int:
    """Counts the places that the mutant would edit."""
    return (ROOT / PRODUCT / mutant.file).read_text(encoding="utf-8").count(mutant.old)


def first_difference(mutant: Mutant | None) -> str | None:
    """Returns where the short walk fails in a copy with this edit, or None if it passes."""
    with tempfile.TemporaryDirectory() as folder:
        copy = Path(folder)
        for part in _COPIED:
            shutil.copytree(ROOT / part, copy / part, ignore=shutil.ignore_patterns("node_modules"))
        for name in ("pyproject.toml", "tests/conftest.py"):
            shutil.copy(ROOT / name, copy / name)
        if mutant:
            path = copy / PRODUCT / mutant.file
            text = path.read_text(encoding="utf-8")
            path.write_text(text.replace(mutant.old, mutant.new), encoding="utf-8")
        roots = os.pathsep.join(str(copy / it) for it in ("node", "consensus", "proto"))
        done = subprocess.run(
            [sys.executable, "-m", "pytest", "-q", "--timeout=900", "--tb=short", *_WALK],
            cwd=copy,
            env={**os.environ, "PYTHONPATH": roots, "TWINLEDGER_WALK_PATIENCE_S": _PATIENCE_S},
            capture_output=True,
            text=True,
            check=False,
        )
    if done.returncode == 0:
        return None
    if not (match := _FAILURE.search(done.stdout)):
        raise RuntimeError(f"the walk did not run:\n{done.stdout}{done.stderr}")
    return match[1]
