"""Renders the review of a change."""

from typing import Any

import click

from twinledger.cli.consortium.rendering import plan_json, print_plan, way_back_lines
from twinledger.cli.consortium.upgrading import readiness_json, readiness_text
from twinledger.cli.shell.output import print_warnings
from twinledger.client.internal.governing import Review, plan_warnings


def review_json(review: Review) -> dict[str, Any]:
    """Returns the plan with all of its review."""
    nodes = {"nodes": readiness_json(review.readiness)} if review.readiness else {}
    content = plan_json(review.planned, review.answering)
    return content | nodes | {"voids": review.voids, "warnings": review.warnings}


def print_review(review: Review) -> None:
    """Prints the plan with all of its review."""
    own = plan_warnings(review.planned, review.answering)
    print_warnings(each for each in review.warnings if each not in own)
    print_plan(review.planned, review.answering, own)
    if review.readiness:
        click.echo(f"\n{readiness_text(review.readiness)}")
    click.echo("\n".join(["", *way_back_lines(review.planned)]))
