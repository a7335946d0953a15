"""`twinledger rule list` and `rule show`: the rules on a ledger, and those of one twin."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import groupby
from typing import Any, Final, TypeAlias

import click

from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.answers import Answer
from twinledger.cli.shell.arguments import escape_callback
from twinledger.cli.shell.completion import complete_twin_id
from twinledger.cli.shell.connection import Connection, connection_options
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.output import (
    explains,
    fields_text,
    sentence,
    table_text,
    time_text,
)
from twinledger.client import Ledger, RuleRecord, TwinRule
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.escapes import escape_twin_id
from twinledger.core.ledger.untrusted import printable
from twinledger.core.proofs.wording.rule_terms import (
    REFUSED_TWINS,
    acts_on_each,
    coming_with,
    mechanics,
    obligations,
    protection_sentences,
    scope_text,
)
from twinledger.core.twins.rules.needs import Need, implied_rights, needs_of
from twinledger.core.twins.rules.printing import offer_text, print_protected
from twinledger.core.twins.rules.well_formed import read_definition

RuleVersion: TypeAlias = RuleRecord | TwinRule

_COLUMNS: Final = ("RULE", "KIND", "EDITION", "FOR", "TERMS")
_HEADER_WORDS: Final = ("rule ", "for ", "edition ")


def twin_option[Command: Callable[..., Any]](
    text: str, *, required: bool = False
) -> Callable[[Command], Command]:
    """Adds `--twin` with a help text; the command gets `twin_id`."""
    return click.option(
        "--twin",
        "twin_id",
        metavar="TWIN",
        required=required,
        callback=escape_callback(escape_twin_id),
        shell_complete=complete_twin_id,
        help=text,
    )


@exampled_command(
    "list",
    example="""
twinledger rule list --devnet D
twinledger rule list --twin pump-7 --devnet D
""",
)
@twin_option("Only the rules that bind this twin, in the order in which they run.")
@connection_options
def list_rules(twin_id: str | None, connection: Connection) -> Answer:
    """Lists each rule's newest version, and the older ones that members have accepted."""
    if twin_id is not None:
        rules = connection.run(lambda ledger: ledger.rules.of_twin(twin_id))
        return Answer({"twin": twin_id, "rules": rules}, _of_twin_text(twin_id, rules))
    records = connection.collect(lambda ledger: ledger.rules.list())
    rows = [(*_row(record), _acceptors(record)) for record in records]
    text = table_text((*_COLUMNS, "ACCEPTED BY"), rows) if rows else "There are no rules."
    return Answer({"rules": records}, text)


def _row(rule: RuleVersion) -> tuple[object, ...]:
    return rule.id, rule.kind, rule.edition, scope_text(rule.definition), _terms(rule)


def _terms(rule: RuleVersion) -> str | None:
    terms = []
    if rule.follows:
        terms.append("follows the twin")
    if rule.parties:
        terms.append(f"ends only with {', '.join(rule.parties)}")
        terms.append(f"protects {print_protected(rule.protects)}")
    if rule.writes_without_grant:
        terms.append("writes without a grant")
    return "; ".join(terms) or None


def _of_twin_text(twin_id: str, rules: Sequence[TwinRule]) -> str:
    if not rules:
        return sentence(f"No rule binds {twin_id}.")
    rows = [(*_row(rule), _ground(rule), _progress(rule)) for rule in rules]
    return table_text((*_COLUMNS, "BINDS IT AS", "ON EACH"), rows)


def _ground(rule: TwinRule) -> str:
    return "it has followed the twin" if rule.followed else "its owner has accepted it"


def _progress(rule: TwinRule) -> str | None:
    if rule.progress is None:
        return None
    return f"{rule.progress}, {'finished' if rule.progress.finished else 'not finished'}"


@exampled_command(
    example="""
twinledger rule show maker/service --devnet D
twinledger rule show maker/service@1 --devnet D
twinledger rule show maker/recall --twin lot-7 --devnet D
""",
)
@click.argument("name", metavar="NAME[@VERSION]")
@twin_option("Show the version that binds this twin, and how many related twins it has reached.")
@connection_options
def show(name: str, twin_id: str | None, connection: Connection) -> Answer:
    """Shows a version of a rule, by default the newest: its text, its needs, and whom it binds.

    The text is printed from what the nodes execute, so it has none of the file's comments.
    """

    async def work(ledger: Ledger) -> tuple[RuleRecord, list[RuleRecord], TwinRule | None]:
        record = await ledger.rules.get(name)
        of_twin = () if twin_id is None else await ledger.rules.of_twin(twin_id)
        binding = next((rule for rule in of_twin if rule.name == record.name), None)
        if binding and "@" not in name and binding.id != record.id:
            record = await ledger.rules.get(binding.id)
        versions = [version async for version in ledger.rules.list(record.name)]
        return record, [other for other in versions if other.version != record.version], binding

    record, others, binding = connection.run(work)
    of_twin = {} if twin_id is None else {"twin": twin_id, "binding": binding}
    document = record.to_json() | {"other_versions": others} | of_twin
    return Answer(document, _version_lines(record, others, twin_id, binding))


def _version_lines(
    record: RuleRecord, others: Sequence[RuleRecord], twin_id: str | None, binding: TwinRule | None
) -> Iterator[str]:
    authors = printable(",".join(record.origin.authors))
    yield fields_text(
        [
            ("version", f"{record.id}, of {record.latest}"),
            ("added", f"by {authors} at {time_text(record.origin.block_time_us)}"),
            ("edition", record.edition),
            ("for", scope_text(record.definition)),
            ("terms", printable(_terms(record) or "none")),
            ("offered to", printable(offer_text(record.offered_to))),
            ("accepted by", _acceptors(record)),
            *((f"version {other.version}", f"accepted by {_acceptors(other)}") for other in others),
            *(() if twin_id is None else _twin_fields(twin_id, record, binding)),
        ]
    )
    yield ""
    yield from text_and_needs_lines(record)
    if binding and binding.progress and binding.progress.failed:
        yield f"\n{REFUSED_TWINS}."
    if binding and binding.progress and not binding.progress.finished:
        trigger = next_command(Step.TRIGGER_RULE, rule=binding.name, twin=twin_id)
        yield f"\nThe members' mirrors continue it. So can an admin or auditor: {trigger}"


def _twin_fields(
    twin_id: str, record: RuleRecord, binding: TwinRule | None
) -> Iterator[tuple[str, str]]:
    yield "twin", twin_id
    if binding is None:
        yield "binds it", "no"
    elif binding.id != record.id:
        yield "binds it", f"no, {binding.id} does"
    else:
        yield "binds it", f"yes, as {_ground(binding)}"
        if acts_on_each(record.definition):
            unknown = "it has not fired, or you may not read that relationship"
            yield "on each", _progress(binding) or unknown


def coming_lines(twin_id: str, rules: Sequence[RuleVersion]) -> Iterator[str]:
    """Yields the rules that follow a twin to its new owner."""
    coming = coming_with(printable(twin_id), len(rules))
    yield sentence(f"{coming}, and the new owner agrees by signing.")
    for rule in rules:
        yield from following_lines(rule)


def following_lines(rule: RuleVersion) -> Iterator[str]:
    """Yields the terms and the behaviour of a rule that follows a twin, whatever its scope."""
    yield f"{rule.id}:"
    if explains():
        yield from text_and_needs_lines(rule)
        return
    body = [line for line in rule.text.splitlines() if not line.startswith(_HEADER_WORDS)]
    for line in (*body, *protection_sentences(rule.definition)):
        yield f"  {printable(line)}"


def text_and_needs_lines(rule: RuleVersion) -> Iterator[str]:
    """Yields a version's text, all that it may do to the twins that it binds, and its terms."""
    yield rule.text.rstrip()
    terms = [*obligations(rule.definition, rule.member)]
    if (details := [*mechanics(rule.definition)]) and explains():
        terms += details
    for heading, lines in (
        ("Without any grant, it may", [*_rights(implied_rights(rule.definition))]),
        (f"With the rights of an operator of {rule.member}, it may", [*_powers(rule)]),
        ("An owner should know:", terms),
    ):
        if lines:
            yield f"\n{heading}"
            yield from (f"  {printable(line)}" for line in lines)


def _rights(needs: Iterable[Need], on_each: str = "") -> Iterator[str]:
    ordered = sorted(needs, key=lambda need: need[:2])
    for (relationship, permission), group in groupby(ordered, lambda need: need[:2]):
        verb = "send" if permission.name == "COMMAND" else str(permission.name).lower()
        twin = "each twin" if relationship == on_each and verb != "read" else "the twin"
        target = f" of {twin} that is related by {relationship}" if relationship else ""
        yield f"{verb} {', '.join(need.path for need in group)}{target}"


def _powers(rule: RuleVersion) -> Iterator[str]:
    fan_out = read_definition(rule.definition).fan_out
    yield from _rights(needs_of(rule.definition), fan_out.relationship if fan_out else "")
    for action in rule.definition.when.actions:
        if action.HasField("create"):
            yield f"create a twin of the model {action.create.model}, which {rule.member} owns"
    if rule.kind == "require":
        yield "reject every change after which this is not true"


def _acceptors(record: RuleRecord) -> str:
    if record.parties_left:
        return "nobody (ended: its parties have left)"
    return "nobody (disabled)" if record.disabled else ", ".join(record.accepted_by) or "nobody"
