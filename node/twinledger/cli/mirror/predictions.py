"""`twinledger prediction`: lists and scores predictions from a mirror's database."""

from collections import Counter
from collections.abc import Iterator
from datetime import timedelta

import click

from twinledger.cli.mirror.asking import mirror_reader
from twinledger.cli.mirror.options import Files, mirror_options
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.arguments import escape_callback
from twinledger.cli.shell.completion import twin_argument
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.examples import ExampledGroup
from twinledger.cli.shell.options import partial_option
from twinledger.cli.shell.output import (
    fields_text,
    warning_lines,
)
from twinledger.core.ledger.escapes import escape_twin_id, with_own_names
from twinledger.core.ledger.untrusted import printable
from twinledger.mirror.predictions import queries
from twinledger.mirror.predictions.answers import Scorecard


@click.group(
    cls=ExampledGroup,
    example="""
twinledger prediction list tank-1 --devnet D
twinledger prediction score tank-1.level --devnet D
""",
)
def prediction() -> None:
    """Compares forecasts and anomaly scores with what happened.

    It reads the database of your member's mirror with your identity's rights. Programs record
    predictions; docs/predictions.md says how.
    """


@prediction.command("list", example="twinledger prediction list tank-1 --devnet D")
@twin_argument
@mirror_options
def list_predictors(twin_id: str, connection: Connection, files: Files) -> Answer:
    """Lists the twins that hold predictions about a twin."""
    with mirror_reader(connection, files) as mirror:
        answer = mirror.ask(queries.predictors, twin_id)
    text = "\n".join(answer.predictors) or f"{twin_id} has no predictor that you may read."
    return Answer(answer, with_own_names(text), is_bare=True)


@prediction.command(example="twinledger prediction score tank-1.level --devnet D")
@click.argument("predictor", callback=escape_callback(escape_twin_id))
@click.option(
    "--limit",
    type=click.IntRange(1, queries.PREDICTIONS_MAX),
    default=queries.PREDICTIONS_MAX,
    show_default=True,
    metavar="N",
    help="Score only so many of the newest predictions.",
)
@partial_option
@mirror_options
def score(
    predictor: str, limit: int, connection: Connection, files: Files, *, is_partial: bool
) -> Answer:
    """Shows how well a predictor has done.

    Only outcomes that reached the ledger after their prediction count; the others are hindsight.
    """
    with mirror_reader(connection, files, must_be_whole=not is_partial) as mirror:
        card = mirror.ask(queries.score, predictor, limit=limit)
    fields = [*_sources(card), *(_figures(card) if card.readable else ())]
    return Answer(card, fields_text(fields), remarks=warning_lines(_gaps(card)), is_bare=True)


def _gaps(card: Scorecard) -> Iterator[str]:
    if not card.readable:
        yield "you may not read what happened, so nothing is compared."
    if card.skipped:
        yield f"{card.skipped:,} left out: with other terms, or not valid."
    if not card.complete:
        yield "older predictions, or some samples, are left out."


def _sources(card: Scorecard) -> list[tuple[str, str]]:
    newest = card.predictions[0]
    target = card.target
    checks = Counter(predicted.input_check for predicted in card.predictions)
    return [
        (
            target.kind.value,
            with_own_names(f"{target.series} of {target.twin_id}, by {card.owner}"),
        ),
        ("predictions", f"{len(card.predictions):,}, the newest in block {newest.height}"),
        ("model", f"{printable(newest.model.name)}, {newest.model.sha256.hex()}"),
        *([("assumes", printable(newest.assumptions))] if newest.assumptions else []),
        ("input", ", ".join(f"{check} ({count:,})" for check, count in sorted(checks.items()))),
        ("window", str(timedelta(microseconds=target.window_us))),
    ]


def _figures(card: Scorecard) -> list[tuple[str, object]]:
    figures: list[tuple[str, object]] = []
    if forecast := card.forecast:
        figures += [
            (name, getattr(forecast, name)) for name in ("compared", "hindsight", "waiting")
        ]
        for name in ("mae", "rmse", "bias", "skill"):
            figure = getattr(forecast, name)
            figures.append((name, None if figure is None else f"{figure:.4g}"))
    if anomaly := card.anomaly:
        lead_us = anomaly.mean_lead_us
        figures += [(name, getattr(anomaly, name)) for name in ("caught", "missed", "hindsight")]
        figures += [
            ("mean lead", None if lead_us is None else timedelta(seconds=lead_us // 1_000_000)),
            ("alarms", len(anomaly.alarms_us)),
            ("false alarms", anomaly.false_alarms),
            ("waiting", anomaly.waiting),
        ]
    return figures
