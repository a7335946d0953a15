"""`twinledger rule add|accept|disable`: the commands with which admins change rules."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

import click

from twinledger.cli.rules.checking import (
    checked_json,
    file_argument,
    problems_answer,
    rule_warning_lines,
)
from twinledger.cli.rules.reading import text_and_needs_lines, twin_option
from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.answers import Answer, narrate
from twinledger.cli.shell.asking.options import ask, asking_terms, submit
from twinledger.cli.shell.connection import Connection, writing_options
from twinledger.cli.shell.consent import rules_consent_option
from twinledger.cli.shell.dry_runs import dry_run_option
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.output import (
    explains,
    note_lines,
    sentence,
    warning_lines,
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
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.proofs.wording.rule_terms import commitments, idle_text, scope_text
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
) -> Answer:
    """Checks a rule, and adds it as the next version of its name. Every identity can read it.

    It binds no twin until the twin's owner accepts this version. If the newest version has the same
    text and offer already, nothing is added, so you can run it again.
    """
    member = _member(connection)

    async def work(ledger: Ledger) -> tuple[AddedRule, str, list[Finding]]:
        if asking_terms():
            await ask(ledger, await ledger.prepare.add_rule(file, offer_to=offer_to, accept=accept))
        outcome = await ledger.rules.add(file, offer_to=offer_to, accept=accept, dry_run=dry_run)
        if outcome.accepted:
            return outcome, "", await _idle_warnings(ledger, outcome)
        return outcome, await _who_accepts(ledger, outcome, member), []

    try:
        outcome, advice, warnings = connection.run_up_to_date(work)
    except InvalidRule as invalid:
        return problems_answer(invalid, file)
    checked = outcome.checked  # the SDK has warned of its pitfalls
    lesser = [warning for warning in checked.warnings if warning not in checked.pitfalls]
    checked = replace(checked, warnings=tuple(lesser))
    narrate(rule_warning_lines(checked, file), err=True)
    record = {
        "id": outcome.id,
        "added": outcome.added,
        "accepted": outcome.accepted,
        "offered_to": outcome.offered_to,
        "receipt": outcome.receipt,
        **checked_json(checked),
    }
    record |= warnings_json([*map(str, lesser), *warnings])
    lines = _added_lines(outcome, advice, member, dry_run=dry_run)
    return Answer(record, lines, remarks=warning_lines(warnings))


def _added_lines(outcome: AddedRule, advice: str, member: str, *, dry_run: bool) -> Iterator[str]:
    checked = outcome.checked
    if outcome.added:
        yield f"{'Would add' if dry_run else 'Added'} {outcome.id}."
        yield from note_lines(*checked.notes)
    else:
        yield f"{outcome.id} is on the ledger already, with the same content."
        yield from checked.notes
    if outcome.accepted:
        yield _binding_text(outcome.id, checked.definition, member, dry_run=dry_run)
        if terms := [line for line in checked.text.splitlines() if line.startswith(_TERM_WORDS)]:
            yield f"Its terms: {'; '.join(terms)}."
        yield from note_lines(*commitments(checked.definition, member))
    if outcome.offered_to or (outcome.offered_to == () and (not outcome.accepted or explains())):
        yield _offer_text(outcome.offered_to, member)
    if dry_run:
        yield _UNCHANGED
    elif advice:
        yield advice


async def _idle_warnings(ledger: Ledger, outcome: AddedRule) -> list[Finding]:
    """Returns a warning if the rule would bind no twin."""
    definition = outcome.checked.definition
    if (await ledger.rules.rights(outcome.id, definition)).twins:
        return []
    return [Finding("RULE_IS_IDLE", idle_text(definition), rule=outcome.id)]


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
    version = outcome.id
    definition = outcome.checked.definition
    offered_to = outcome.offered_to
    command = next_command(Step.ACCEPT_RULE, rule=version)
    if offered_to != () and not (await ledger.rules.rights(version, definition)).twins:
        command = next_command(Step.ACCEPT_RULE, rule=version, profile="THEIR_PROFILE")
    if definition.second.writes_without_grant:
        command += " --grant-writes"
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
def accept(name: str, grant_writes: bool, dry_run: bool, connection: Connection) -> Answer:
    """Binds your company's twins by one version of a rule, in place of any other version.

    It prints the rule and what it may do; to read that first, use --dry-run. The version may be
    left out only while the rule has just one. Another member's rule that creates twins must be
    offered to your company. If the version that it replaces has parties, they must agree: use --ask
    or --also-sign.
    """
    member = _member(connection)

    async def work(ledger: Ledger) -> tuple[RuleRecord, TransactionReceipt | None, Sequence[str]]:
        record = await ledger.rules.offered(name)
        narrate(text_and_needs_lines(record))
        narrate("")
        warnings = await ledger.rules.review(record)
        if member in record.accepted_by:
            warn(await ledger.rules.pitfalls(record.id))
            return record, None, warnings
        grants = record.writes_without_grant and (grant_writes or dry_run)
        operation = operations.accept_rule(record.name, record.version, grant_writes=grants)
        return record, await _submit(ledger, operation, dry_run), warnings

    record, receipt, warnings = connection.run_up_to_date(work)
    lines = [_binding_text(record.id, record.definition, member, dry_run=dry_run)]
    if dry_run and record.writes_without_grant and not grant_writes:
        lines.append("It writes without a grant, so accepting it needs --grant-writes.")
    if receipt is None:
        lines.append(_UNCHANGED)
    terms = [*commitments(record.definition, record.member)]
    facts = {"id": record.id, "text": record.text, "commitments": terms, "receipt": receipt}
    return Answer(facts | {"warnings": []}, lines, warnings)


def _binding_text(version: str, definition: RuleDefinition, member: str, *, dry_run: bool) -> str:
    scope = scope_text(definition)
    twins = f"{scope} while {member} owns it" if definition.twin_id else f"its twins of the {scope}"
    if dry_run:
        return f"{member} would accept {version}, which would bind {twins}."
    return f"{member} has accepted {version}, which binds {twins}."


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
) -> Answer:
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
    whom = twin_id or ("every member" if everywhere else f"the twins of {_member(connection)}")
    text = f"Disabled {rule} for {whom}."
    if dry_run:
        text = f"Would disable {rule} for {whom}. {_UNCHANGED}"
    record = {"name": rule, "everywhere": everywhere, "twin": twin_id, "receipt": receipt}
    return Answer(record, sentence(text))


async def _submit(ledger: Ledger, operation: Operation, dry_run: bool) -> TransactionReceipt | None:
    """Submits an operation, or only raises the error that it would get."""
    if not dry_run:
        return await submit(ledger, operation)
    await ledger.simulate(operation)
    return None


def _member(connection: Connection) -> str:
    identity = connection.target.identity
    return identity.member if identity else ""
