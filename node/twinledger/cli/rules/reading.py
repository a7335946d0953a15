"""`twinledger rule list` and `rule show`: the rules on a ledger, and those of one twin."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import groupby
from typing import Any, Final

import click

from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.arguments import escaping
from twinledger.cli.shell.completion import complete_twin_id
from twinledger.cli.shell.connection import Connection, connection_options
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.output import (
    explains,
    print_fields,
    print_json,
    print_sentence,
    print_table,
    time_text,
    wants_json,
)
from twinledger.client import Ledger, RuleRecord, TwinRule
from twinledger.client.internal.governing import (
    REFUSED_TWINS,
    Need,
    coming_with,
    implied_rights,
    mechanics,
    needs_of,
    obligations,
)
from twinledger.client.internal.reading import RuleVersion
from twinledger.client.rule_text.explaining import protection_sentences
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.escapes import escape_twin_id
from twinledger.core.ledger.untrusted import printable
from twinledger.core.twins.models.naming import is_free_label
from twinledger.core.twins.rules.printing import offer_text, print_protected
from twinledger.core.twins.rules.well_formed import read_definition
from twinledger.v1.rule_pb2 import RuleDefinition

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
        callback=escaping(escape_twin_id),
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
def list_rules(twin_id: str | None, connection: Connection) -> None:
    """Lists each rule's newest version, and the older ones that members have accepted."""
    if twin_id is not None:
        _print_of_twin(twin_id, connection.run(lambda ledger: ledger.rules.of_twin(twin_id)))
        return
    records = connection.collect(lambda ledger: ledger.rules.list())
    if wants_json():
        print_json({"rules": records})
    elif records:
        rows = [(*_row(each), _acceptors(each)) for each in records]
        print_table((*_COLUMNS, "ACCEPTED BY"), rows)
    else:
        click.echo("There are no rules.")


def _row(rule: RuleVersion) -> tuple[object, ...]:
    return rule.id, rule.kind, rule.edition, scope_text(rule.definition), _terms(rule)


def _terms(rule: RuleVersion) -> str | None:
    parties = [f"ends only with {', '.join(rule.parties)}"] * bool(rule.parties)
    protects = [f"protects {print_protected(rule.protects)}"] * bool(rule.parties)
    writes = ["writes without a grant"] * rule.writes_without_grant
    return "; ".join(["follows the twin"] * rule.follows + parties + protects + writes) or None


def _print_of_twin(twin_id: str, rules: Sequence[TwinRule]) -> None:
    if wants_json():
        print_json({"twin": twin_id, "rules": rules})
    elif rules:
        rows = [(*_row(each), _ground(each), _progress(each)) for each in rules]
        print_table((*_COLUMNS, "BINDS IT AS", "ON EACH"), rows)
    else:
        print_sentence(f"No rule binds {twin_id}.")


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
def show(name: str, twin_id: str | None, connection: Connection) -> None:
    """Shows a version of a rule, by default the newest: its text, its needs, and whom it binds.

    The text is printed from what the nodes execute, so it has none of the file's comments.
    """

    async def work(ledger: Ledger) -> tuple[RuleRecord, list[RuleRecord], TwinRule | None]:
        record = await ledger.rules.get(name)
        of_twin = () if twin_id is None else await ledger.rules.of_twin(twin_id)
        binding = next((each for each in of_twin if each.name == record.name), None)
        if binding and "@" not in name and binding.id != record.id:
            record = await ledger.rules.get(binding.id)
        listed = [each async for each in ledger.rules.list(record.name)]
        return record, [each for each in listed if each.version != record.version], binding

    record, others, binding = connection.run(work)
    if wants_json():
        of_twin = {} if twin_id is None else {"twin": twin_id, "binding": binding}
        print_json(record.to_json() | {"other_versions": others} | of_twin)
        return
    authors = printable(",".join(record.origin.authors))
    print_fields(
        [
            ("version", f"{record.id}, of {record.latest}"),
            ("added", f"by {authors} at {time_text(record.origin.block_time_us)}"),
            ("edition", record.edition),
            ("for", scope_text(record.definition)),
            ("terms", printable(_terms(record) or "none")),
            ("offered to", printable(offer_text(record.offered_to))),
            ("accepted by", _acceptors(record)),
            *((f"version {each.version}", _binds(each)) for each in others),
            *(() if twin_id is None else _twin_fields(twin_id, record, binding)),
        ]
    )
    click.echo()
    print_text_and_needs(record)
    if binding and binding.progress and binding.progress.failed:
        click.echo()
        print_sentence(f"{REFUSED_TWINS}.")
    if binding and binding.progress and not binding.progress.finished:
        trigger = next_command(Step.TRIGGER_RULE, rule=binding.name, twin=twin_id)
        click.echo(f"\nThe members' mirrors continue it. So can an admin or auditor: {trigger}")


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
        if any(each.set.each or each.send.each for each in record.definition.when.actions):
            unknown = "it has not fired, or you may not read that relationship"
            yield "on each", _progress(binding) or unknown


def print_coming(twin_id: str, rules: Sequence[RuleVersion]) -> None:
    """Prints the rules that follow a twin to its new owner."""
    print_sentence(f"{coming_with(twin_id, len(rules))}, and the new owner agrees by signing.")
    for rule in rules:
        print_following(rule)


def print_following(rule: RuleVersion) -> None:
    """Prints the terms and the behaviour of a rule that follows a twin, whatever its scope."""
    click.echo(f"{rule.id}:")
    if explains():
        print_text_and_needs(rule)
        return
    lines = [it for it in rule.text.splitlines() if not it.startswith(_HEADER_WORDS)]
    for line in (*lines, *protection_sentences(rule.definition)):
        click.echo(f"  {printable(line)}")


def print_text_and_needs(rule: RuleVersion) -> None:
    """Prints a version's text, all that it may do to the twins that it binds, and its terms."""
    click.echo(rule.text.rstrip())
    terms = [*obligations(rule.definition, rule.member)]
    if (details := [*mechanics(rule.definition)]) and explains():
        terms += details
    for heading, lines in (
        ("Without any grant, it may", [*_rights(implied_rights(rule.definition))]),
        (f"With the rights of an operator of {rule.member}, it may", [*_powers(rule)]),
        ("An owner should know:", terms),
    ):
        if lines:
            click.echo("\n".join(["", heading, *(f"  {printable(line)}" for line in lines)]))


def _rights(needs: Iterable[Need], on_each: str = "") -> Iterator[str]:
    ordered = sorted(needs, key=lambda need: need[:2])
    for (relationship, permission), group in groupby(ordered, lambda need: need[:2]):
        verb = "send" if permission.name == "COMMAND" else str(permission.name).lower()
        twin = "each twin" if relationship == on_each and verb != "read" else "the twin"
        target = f" of {twin} that is related by {relationship}" if relationship else ""
        yield f"{verb} {', '.join(each.path for each in group)}{target}"


def _powers(rule: RuleVersion) -> Iterator[str]:
    fan_out = read_definition(rule.definition).fan_out
    yield from _rights(needs_of(rule.definition), fan_out.relationship if fan_out else "")
    for action in rule.definition.when.actions:
        if action.HasField("create"):
            yield f"create a twin of the model {action.create.model}, which {rule.member} owns"
    if rule.kind == "require":
        yield "reject every change after which this is not true"


def scope_text(definition: RuleDefinition) -> str:
    """Returns the twins that a rule is for, such as `twin ID`, `label NAME` or `model ID`."""
    twin_id, subtypes = definition.twin_id, " and subtypes" * definition.second.subtypes
    kind = "label" if is_free_label(definition.model) else "model"
    return printable(f"twin {twin_id}" if twin_id else f"{kind} {definition.model}{subtypes}")


def _acceptors(record: RuleRecord) -> str:
    if record.parties_left:
        return "nobody (ended: its parties have left)"
    return "nobody (disabled)" if record.disabled else ", ".join(record.accepted_by) or "nobody"


def _binds(record: RuleRecord) -> str:
    return f"accepted by {_acceptors(record)}"
