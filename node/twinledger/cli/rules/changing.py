"""`twinledger rule add|accept|disable`: the commands with which admins change rules."""

from dataclasses import replace
from pathlib import Path
from typing import Final

import click

from twinledger.cli.rules.checking import (
    checked_json,
    exit_with_problems,
    file_argument,
    print_rule_warnings,
)
from twinledger.cli.rules.reading import print_text_and_needs, scope_text, twin_option
from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.asking.options import ask, asking_terms, submit
from twinledger.cli.shell.connection import Connection, writing_options
from twinledger.cli.shell.consent import rules_consent_option
from twinledger.cli.shell.dry_runs import dry_run_option
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.output import (
    explains,
    print_json,
    print_notes,
    print_sentence,
    print_warnings,
    wants_json,
    warnings_json,
)
from twinledger.client import (
    AddedRule,
    InvalidRule,
    Ledger,
    Operation,
    RuleRecord,
    TransactionReceipt,
    operations,
)
from twinledger.client.internal.governing import commitments, rule_addition
from twinledger.core.inputs.findings import Finding, findings
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.twins.rules.records import require_offered
from twinledger.system.warning import warn
from twinledger.v1.rule_pb2 import RuleDefinition

_UNCHANGED: Final = "Nothing was changed."
_TERM_WORDS: Final = ("follows ", "ends ", "protects ", "writes ")


@exampled_command(
    example="""
twinledger rule add service.rule --offer-to utility --devnet D --as maker/admin
twinledger rule add service.rule --accept --devnet D
""",
)
@file_argument
@click.option(
    "--offer-to",
    multiple=True,
    metavar="MEMBER",
    help="Let this member accept a rule that creates twins, which you will own. Repeatable.",
)
@click.option("--accept", is_flag=True, help="Also bind your own company's twins by it.")
@dry_run_option
@rules_consent_option
@writing_options
def add(
    file: Path, offer_to: tuple[str, ...], accept: bool, dry_run: bool, connection: Connection
) -> None:
    """Checks a rule, and adds it as the next version of its name. Every identity can read it.

    It binds no twin until the twin's owner accepts this version. If the newest version has the same
    text and offer already, nothing is added, so you can run it again.
    """

    async def work(ledger: Ledger) -> tuple[AddedRule, str, list[Finding]]:
        if asking_terms():
            await ask(ledger, await rule_addition(ledger.rules, file, offer_to, accept=accept))
        outcome = await ledger.rules.add(file, offer_to=offer_to, accept=accept, dry_run=dry_run)
        definition = outcome.checked.definition
        idle = await _idle_warnings(ledger, outcome.id, definition) if outcome.accepted else []
        who = "" if outcome.accepted else await _who_accepts(ledger, outcome, _member(connection))
        return outcome, who, idle

    try:
        outcome, advice, warnings = connection.run_up_to_date(work)
    except InvalidRule as invalid:
        exit_with_problems(invalid.problems, file)
    checked = outcome.checked  # the SDK has warned of its pitfalls
    lesser = replace(
        checked, warnings=tuple(e for e in checked.warnings if e not in checked.pitfalls)
    )
    if wants_json():
        content = checked_json(lesser)
        content |= warnings_json([*content["warnings"], *warnings])
        facts = {"id": outcome.id, "added": outcome.added, "accepted": outcome.accepted}
        print_json(facts | {"offered_to": outcome.offered_to, "receipt": outcome.receipt} | content)
        return
    print_rule_warnings(lesser, file)
    _print_added(outcome, advice, connection, dry_run)
    print_warnings(warnings)


def _print_added(outcome: AddedRule, advice: str, connection: Connection, dry_run: bool) -> None:
    checked = outcome.checked
    if not outcome.added:
        text = f"{outcome.id} is on the ledger already, with the same content."
        click.echo("\n".join([text, *checked.notes]))
    else:
        click.echo(f"{'Would add' if dry_run else 'Added'} {outcome.id}.")
        print_notes(*checked.notes)
    if outcome.accepted:
        _print_binding(outcome.id, checked.definition, connection, dry_run)
        if terms := [it for it in checked.text.splitlines() if it.startswith(_TERM_WORDS)]:
            click.echo(f"Its terms: {'; '.join(terms)}.")
        print_notes(*commitments(checked.definition, _member(connection)))
    if outcome.offered_to or (outcome.offered_to == () and (not outcome.accepted or explains())):
        click.echo(_offer_text(outcome.offered_to, _member(connection)))
    if advice and not dry_run:
        click.echo(advice)
    if dry_run:
        click.echo(_UNCHANGED)


def _offer_text(offered_to: tuple[str, ...], member: str) -> str:
    if offered_to:
        return (
            f"It creates twins that {member} will own, and is offered to {', '.join(offered_to)}."
        )
    return (
        f"It creates twins and is offered to nobody, so only {member} can accept it."
        " For another member, add it again with --offer-to MEMBER."
    )


async def _who_accepts(ledger: Ledger, outcome: AddedRule, member: str) -> str:
    """Returns the next step for a version that its own member has not accepted, if there is one."""
    version, definition, offered_to = outcome.id, outcome.checked.definition, outcome.offered_to
    command = next_command(Step.ACCEPT_RULE, rule=version)
    if offered_to != () and not (await ledger.rules.rights(version, definition)).twins:
        command = next_command(Step.ACCEPT_RULE, rule=version, profile="THEIR_PROFILE")
    command += " --grant-writes" * definition.second.writes_without_grant
    if not definition.twin_id:
        if offered_to == ():
            return f"It binds your company's twins once an admin accepts this version: {command}"
        return f"It binds the twins of each member whose admin accepts this version: {command}"
    owner = (await ledger.twins.get(definition.twin_id)).owner
    if offered_to is not None and owner not in (member, *offered_to):
        return f"{definition.twin_id} belongs to {owner}, so it needs --offer-to {owner}."
    return f"It binds {definition.twin_id} once an admin of {owner} accepts this version: {command}"


@exampled_command(example="twinledger rule accept maker/service@1 --devnet D")
@click.argument("name", metavar="NAME[@VERSION]")
@click.option(
    "--grant-writes",
    is_flag=True,
    help="Agree that a rule which `writes without a grant` does so. No denial stops it.",
)
@dry_run_option
@rules_consent_option
@writing_options
def accept(name: str, grant_writes: bool, dry_run: bool, connection: Connection) -> None:
    """Binds your company's twins by one version of a rule, in place of any other version.

    It prints the rule and what it may do; to read that first, use --dry-run. The version may be
    left out only while the rule has just one. Another member's rule that creates twins must be
    offered to your company. If the version that it replaces has parties, they must agree: use --ask
    or --also-sign.
    """

    async def work(ledger: Ledger) -> tuple[RuleRecord, TransactionReceipt | None, list[Finding]]:
        record = await ledger.rules.get(name)
        if "@" not in name and record.latest > 1:
            show = Step.SHOW_RULE.inline(rule=record.id)
            detail = f"{record.name} has {record.latest} versions, so name one, as in {record.id}"
            raise LedgerError(Code.BAD_REQUEST, f"{detail}. To read that one: {show}")
        if record.parties_left:
            raise LedgerError(Code.MEMBER_NOT_FOUND, f"the parties of {record.id}, so it has ended")
        if record.disabled:
            raise LedgerError(Code.RULE_WITHDRAWN, record.id)
        require_offered(record.id, record.offered_to, _member(connection))
        if not wants_json():
            print_text_and_needs(record)
            click.echo()
        warnings = await _check_warnings(ledger, record)
        warnings += await _idle_warnings(ledger, record.id, record.definition)
        if _member(connection) in record.accepted_by:
            warn(await ledger.rules.pitfalls(record.id))
            return record, None, warnings
        grants = record.writes_without_grant and (grant_writes or dry_run)
        operation = operations.accept_rule(record.name, record.version, grant_writes=grants)
        return record, await _submit(ledger, operation, dry_run), warnings

    record, receipt, warnings = connection.run_up_to_date(work)
    if wants_json():
        terms = [*commitments(record.definition, record.member)]
        facts = {"id": record.id, "text": record.text, "commitments": terms, "receipt": receipt}
        print_json({**facts, "warnings": [], **warnings_json(warnings)})
        return
    _print_binding(record.id, record.definition, connection, dry_run)
    if dry_run and record.writes_without_grant and not grant_writes:
        click.echo("It writes without a grant, so accepting it needs --grant-writes.")
    if receipt is None:
        click.echo(_UNCHANGED)
    print_warnings(warnings)


def _print_binding(
    version: str, definition: RuleDefinition, connection: Connection, dry_run: bool
) -> None:
    member, scope = _member(connection), scope_text(definition)
    twins = f"{scope} while {member} owns it" if definition.twin_id else f"its twins of the {scope}"
    verbs = ("would accept", "would bind") if dry_run else ("has accepted", "binds")
    click.echo(f"{member} {verbs[0]} {version}, which {verbs[1]} {twins}.")


async def _check_warnings(ledger: Ledger, record: RuleRecord) -> list[Finding]:
    """Returns the findings of a check, apart from the problems and pitfalls that the SDK gives."""
    try:
        checked = await ledger.rules.check(record.text)
    except InvalidRule:
        return []
    except LedgerError as error:
        if error.code not in (Code.TWIN_NOT_FOUND, Code.MODEL_NOT_FOUND):
            raise
        return [Finding("RULE_IS_IDLE", error.summary, rule=record.id)]
    lesser = [each for each in checked.warnings if each not in checked.pitfalls]
    texts = (f"line {each.line} of the rule: {each.message}" for each in lesser)
    return findings("RULE_PITFALL", texts, rule=record.id)


async def _idle_warnings(ledger: Ledger, version: str, definition: RuleDefinition) -> list[Finding]:
    """Returns a warning if the rule would bind no twin."""
    if (await ledger.rules.rights(version, definition)).twins:
        return []
    twin = scope_text(definition) if definition.twin_id else f"twin of the {scope_text(definition)}"
    text = f"Your company owns no active {twin}, so it does nothing yet."
    return [Finding("RULE_IS_IDLE", text, rule=version)]


@exampled_command(
    example="""
twinledger rule disable maker/service --devnet D
twinledger rule disable maker/warranty --twin pack-7 --ask --reason "scrapped" --devnet D
twinledger rule disable maker/service --everywhere --devnet D --as maker/admin
""",
)
@click.argument("name")
@click.option(
    "--everywhere",
    is_flag=True,
    help="End all its versions so far, for every member and for good. Only for your own rules.",
)
@twin_option("Free only this twin, which the rule has followed from another owner or model.")
@dry_run_option
@writing_options
def disable(
    name: str, everywhere: bool, twin_id: str | None, dry_run: bool, connection: Connection
) -> None:
    """Frees your company's twins from a rule. What it has done so far stays.

    Without --everywhere you can accept it again later. Twins that the rule has followed stay bound
    until you name them with --twin. If it has parties, they must agree: use --ask or --also-sign.
    """
    if everywhere and twin_id is not None:
        raise click.UsageError("use --everywhere or --twin, not both")

    async def work(ledger: Ledger) -> tuple[str, TransactionReceipt | None]:
        rule = ledger.rules.full_name(name)
        if twin_id is None:
            operation = operations.disable_rule(rule, everywhere=everywhere)
        else:
            operation = operations.end_rule(rule, twin_id)
        return rule, await _submit(ledger, operation, dry_run)

    rule, receipt = connection.run_up_to_date(work)
    if wants_json():
        facts = {"name": rule, "everywhere": everywhere, "twin": twin_id, "receipt": receipt}
        print_json(facts | warnings_json([]))
        return
    whom = twin_id or ("every member" if everywhere else f"the twins of {_member(connection)}")
    if dry_run:
        print_sentence(f"Would disable {rule} for {whom}. {_UNCHANGED}")
    else:
        print_sentence(f"Disabled {rule} for {whom}.")


async def _submit(ledger: Ledger, operation: Operation, dry_run: bool) -> TransactionReceipt | None:
    """Submits an operation, or only raises the error that it would get."""
    if not dry_run:
        return await submit(ledger, operation)
    await ledger.simulate(operation)
    return None


def _member(connection: Connection) -> str:
    identity = connection.target.identity
    return identity.member if identity else ""
