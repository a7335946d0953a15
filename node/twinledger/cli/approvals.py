"""`twinledger approval`: reads, answers and proves approvals. ``shell.asking`` asks for them."""

import sys
from collections.abc import Mapping, Sequence
from contextlib import aclosing
from functools import partial
from pathlib import Path
from typing import Any, Final

import click

from twinledger.cli.conditions import Inspection, inspection_of, print_inspection
from twinledger.cli.mirror.options import Files, files_options
from twinledger.cli.rules.reading import following_lines, text_and_needs_lines
from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.answers import narrate
from twinledger.cli.shell.arguments import hex_bytes
from twinledger.cli.shell.asking.rendering import party_text, print_operations, print_preview
from twinledger.cli.shell.connection import Connection, connection_options
from twinledger.cli.shell.dry_runs import dry_run_option
from twinledger.cli.shell.examples import ExampledGroup
from twinledger.cli.shell.options import full_option, rare_option
from twinledger.cli.shell.output import (
    confirm,
    explains,
    leave_to_explain,
    print_fields,
    print_json,
    print_table,
    time_text,
    wants_json,
    warnings_json,
)
from twinledger.cli.shell.proving import proof_options, write_proof
from twinledger.cli.shell.rendering import event_lines, is_aside_of_sale
from twinledger.client import (
    AnsweredApproval,
    Approval,
    ApprovalPreview,
    ApprovalStatus,
    Ledger,
    Operation,
    RuleRecord,
    proofs,
)
from twinledger.client.internal.reading import SIGNATURES_MISSING
from twinledger.client.internal.writing import (
    Seen,
    alarm_sentences,
    buyers_by_admin,
    digest_of,
    limit_sentences,
)
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.json_form import to_json
from twinledger.core.ledger.untrusted import legible_quote, printable, shortened
from twinledger.core.proofs.wording.catalogue import describe
from twinledger.core.proofs.wording.phrases import listing, without_escapes
from twinledger.core.twins.approvals import Seat
from twinledger.core.twins.rules.records import version_name
from twinledger.system.warning import warn

_HASH_BYTES: Final = 32
_CELL_LENGTH_MAX: Final = 60
_CHECKED_MAX: Final = 50
_NUMBER = click.argument("number", type=click.IntRange(1, 2**63 - 1))
_REASON = click.option("--reason", default="", metavar="TEXT", help="Why, for the others.")


@click.group(
    cls=ExampledGroup,
    everyday="list show approve decline",
    example="""
twinledger access transfer pack-7 maintenance --ask --reason "end of life" --devnet D
twinledger approval approve 1 --devnet D --as maintenance/admin
""",
)
def approval() -> None:
    """Reads and answers the changes that wait for approval.

    Any writing command asks for one with --ask. The change is made once enough of those who are
    asked have approved it with their own keys. Approvals need protocol 2.
    """


@approval.command("list", example="twinledger approval list --devnet D")
@click.option("--all", "closed", is_flag=True, help="Also those that have ended.")
@click.option(
    "--limit", type=click.IntRange(1), default=1000, show_default=True, help="At most this many."
)
@click.option(
    "--before",
    type=click.IntRange(1, 2**63),
    metavar="NUMBER",
    help="Only those below this number.",
)
@connection_options
def list_approvals(closed: bool, limit: int, before: int | None, connection: Connection) -> None:
    """Lists the open approvals that you may read, the newest first."""

    async def work(ledger: Ledger) -> tuple[list[Approval], dict[int, bool]]:
        listed: list[Approval] = []
        async with aclosing(ledger.approvals.list(closed=closed, before=before or 0)) as approvals:
            async for each in approvals:
                listed.append(each)
                if len(listed) > limit:
                    break
        checked = [] if wants_json() else [it for it in listed if it.status is ApprovalStatus.OPEN]
        checked.sort(key=lambda each: not each.waits_for_me)
        return listed, {
            each.number: bool(
                (await ledger.approvals.preview(each.number, conditions=False)).outdated
            )
            for each in checked[:_CHECKED_MAX]
        }

    listed, outdated = connection.run(work)
    next_before = listed[limit - 1].number if len(listed) > limit else None
    del listed[limit:]
    if wants_json():
        print_json({"approvals": listed, "next_before": next_before})
        return
    if not listed:
        click.echo(f"There is no {'' if closed else 'open '}approval that you may read.")
        return
    columns = ("NUMBER", "STATUS", "ASKER", "APPROVED", "EXPIRES", "CHANGE", "REASON")
    print_table(columns, (_row(each, outdated) for each in listed))
    if any(each.status is ApprovalStatus.OPEN and each.number not in outdated for each in listed):
        click.echo(f"Only {_CHECKED_MAX} were checked. The other open ones may be outdated.")
    if next_before:
        click.echo(f"There are more: add --before {next_before}.")
    if waiting := [
        each.number for each in listed if each.waits_for_me and not outdated.get(each.number)
    ]:
        show = next_command(Step.SHOW_APPROVAL, number=waiting[-1])
        click.echo(f"To read the oldest that waits for you: {show}")


def _row(each: Approval, outdated: Mapping[int, bool]) -> tuple[object, ...]:
    status = "WAITS FOR YOU" if each.waits_for_me else each.status
    approved = sum(seat.answer is not None and seat.answer.approves for seat in each.seats)
    change = without_escapes(describe(each.operations[0], done=False, plain=True))
    more = f" (and {len(each.operations) - 1} more)" if len(each.operations) > 1 else ""
    return (
        each.number,
        "outdated" if outdated.get(each.number) else status,
        each.asker,
        f"{approved} of {each.required}",
        time_text(each.expires_at_us) if each.closed is None else None,
        shortened(change, _CELL_LENGTH_MAX) + more,
        legible_quote(shortened(each.reason, _CELL_LENGTH_MAX)),
    )


@approval.command(example="twinledger approval show 12 --devnet D")
@_NUMBER
@full_option
@connection_options
@files_options
def show(number: int, full: bool, connection: Connection, files: Files) -> None:
    """Shows an approval: who asks for what and why, who has answered, and what it would change.

    What it would change is one node's unproven answer. With --full each operation is printed with
    all its fields. A hand-over or a sale begins with the twin's open alarms and its values.
    """
    approval, preview, rules = connection.run(lambda ledger: _read(ledger, number))
    inspection = inspection_of(number, preview.conditions if preview else (), connection, files)
    if wants_json():
        texts: dict[str, object] = {"rules": [*rules.values()]} if rules else {}
        if inspection.conditions:
            texts["mirror_alarms"] = inspection.mirror_alarms
            texts["seen"] = str(inspection.seen)
        print_json(to_json(approval) | {"preview": preview} | texts | warnings_json([]))
        return
    print_inspection(inspection, full=full)
    _print_approval(approval, preview, rules, full=full)
    if approval.waits_for_me and not (preview and preview.outdated):
        click.echo(f"\nTo approve exactly this: {_approving(approval, inspection)}")
        if any(each.HasField("hand_over") for each in approval.operations):
            click.echo("If something is wrong with it, add --reservation TEXT, or decline.")


def _approving(approval: Approval, inspection: Inspection) -> str:
    """Returns the command that approves what was printed."""
    values = {"number": approval.number, "hash": approval.hash.hex()}
    if inspection.conditions:
        return next_command(Step.ACCEPT_TWIN, **values, seen=str(inspection.seen))
    return next_command(Step.APPROVE, **values)


def _seen_of(_context: click.Context, _option: click.Parameter, text: str | None) -> Seen | None:
    """A height alone, as the SDK takes it, accepts none of a mirror's alarms."""
    seen = None if text is None else Seen.parse(text) or Seen.parse(f"{text}-{digest_of(())}")
    if text is not None and seen is None:
        raise click.BadParameter("copy it from the command that was printed with the approval.")
    return seen


def _seen_height(
    approval: Approval, inspection: Inspection, seen: Seen | None, member: str
) -> int | None:
    """Returns up to which block a receiver has seen the alarms; on a terminal it can say so now."""
    is_taken = any(each.hand_over.receiver == member for each in approval.operations)
    if seen is None and not is_taken:
        return None
    if inspection.is_covered_by(seen):
        return seen.height if seen else 0
    if sys.stdin.isatty() and not wants_json():
        confirm("Accept it with these open alarms?", "signed")
        return inspection.seen.height
    alarms = " ".join(inspection.alarm_lines).removesuffix(".")
    advice = f"Nothing was signed. To accept it as it is: `{_approving(approval, inspection)}`."
    advice += " Add --reservation TEXT to record an objection, or decline it."
    raise LedgerError(Code.ALARM_UNSEEN, alarms, next_step=advice)


async def _read(
    ledger: Ledger, number: int
) -> tuple[Approval, ApprovalPreview | None, dict[str, RuleRecord]]:
    """Returns an approval with its preview, and the versions of rules that it would agree to."""
    approval, rules = await ledger.approvals.get(number), {}
    for version in dict.fromkeys(it for each in approval.operations for it in _agreed_to(each)):
        with suppress_codes(Code.UNKNOWN_RULE, Code.BAD_REQUEST):  # it may add that one first
            rules[version] = await ledger.rules.get(version)
    if approval.status is not ApprovalStatus.OPEN:
        return approval, None, rules
    own, parties = ledger.identity, [seat.party for seat in approval.seats]
    if (
        own
        and own.member in buyers_by_admin(approval.operations, parties)
        and f"member:{own.member}:admin" in approval.unanswered
        and not (approval.waits_for_me or own.name == approval.asker)
    ):
        text = (
            f"{own.name} cannot approve this sale: it asks the admins of {own.member}, and no"
            " delegate, not even one who was admitted since. Have an admin approve it, or have"
            f" {approval.asker} ask again once there is a delegate."
        )
        warn([Finding("APPROVAL_NEEDS_ADMIN", text)])
    return approval, await ledger.approvals.preview(number), rules


def _agreed_to(operation: Operation) -> Sequence[str]:
    if operation.HasField("accept_rule"):
        return [version_name(operation.accept_rule.rule, operation.accept_rule.version)]
    return operation.transfer_twin.rules


def _print_rules(
    operations: Sequence[Operation], rules: Mapping[str, RuleRecord], *, brief: bool = False
) -> None:
    """Prints the text of each version once, however many twins it comes with."""
    unprinted = {**rules}
    for each in operations:
        versions = _agreed_to(each)
        for rule in [unprinted.pop(it) for it in versions if it in unprinted]:
            click.echo()
            if brief and each.HasField("transfer_twin"):
                narrate(following_lines(rule))
            else:
                click.echo(f"{rule.id}:")
                narrate(text_and_needs_lines(rule))


def _print_approval(
    approval: Approval,
    preview: ApprovalPreview | None,
    rules: Mapping[str, RuleRecord],
    *,
    full: bool,
) -> None:
    status, closed = str(approval.status), approval.closed
    if closed is not None:
        status += (
            f" at {time_text(closed.origin.block_time_us)}, by the answer of {closed.identity}"
        )
        status += f": {legible_quote(closed.reason)}" if closed.reason else ""
    elif preview and preview.outdated:
        status = "outdated"
    print_fields(
        [
            ("approval", approval.number),
            ("status", printable(status)),
            ("asker", printable(approval.asker)),
            ("asked", time_text(approval.asked.origin.block_time_us)),
            ("expires", time_text(approval.expires_at_us)),
            ("reason", legible_quote(approval.reason)),
            ("needs", party_text([seat.party for seat in approval.seats], approval.required)),
            ("hash", approval.hash.hex()),
        ]
    )
    click.echo("\nIt asks for approval to:")
    print_operations(approval.operations, full=full)
    _print_rules(approval.operations, rules)
    click.echo()
    print_table(("PARTY", "ANSWER", "BY", "TIME", "REASON"), map(_seat_row, approval.seats))
    if preview is not None:
        print_preview(preview, full=full)


def _print_question(
    approval: Approval,
    preview: ApprovalPreview | None,
    rules: Mapping[str, RuleRecord],
    *,
    full: bool,
) -> None:
    """Prints who asks for what and why, and what it would change; all of it after an objection."""
    has_remarks = any(
        it.answer and (it.answer.reason or not it.answer.approves) for it in approval.seats
    )
    if full or has_remarks or explains():
        _print_approval(approval, preview, rules, full=full)
        return
    click.echo(f"{printable(approval.asker)} asks ({legible_quote(approval.reason)}) to:")
    print_operations(approval.operations, full=full)
    _print_rules(approval.operations, rules, brief=True)
    if preview is not None:
        print_preview(preview, full=full, brief=True)


def _is_printed(approval: Approval, preview: ApprovalPreview | None, finding: Finding) -> bool:
    """Returns whether a finding of approving only repeats what was printed before."""
    conditions = preview.conditions if preview else ()
    alarms = (" ".join(alarm_sentences(each)) for each in conditions)
    if finding.code == "RULE_FOLLOWS" or finding in (*alarms, *limit_sentences(conditions)):
        return True
    if finding.code in ("RULE_ENDS", "RULE_STARTS") and preview:
        change = (finding.fields.get("rule"), finding.fields.get("twin"))
        return change in {(it.rule, it.twin_id) for it in preview.binding_changes}
    is_sale = all(each.HasField("transfer_twin") for each in approval.operations)
    return is_sale and is_aside_of_sale(finding)


def _seat_row(seat: Seat) -> tuple[object, ...]:
    answer = seat.answer
    if answer is None:
        return seat.party, "none", None, None, None
    return (
        seat.party,
        "approved" if answer.approves else "declined",
        answer.identity,
        time_text(answer.origin.block_time_us),
        legible_quote(answer.reason) if answer.reason else None,
    )


@approval.command(example="twinledger approval approve 12 --devnet D --as maintenance/admin")
@_NUMBER
@click.option(
    "--hash",
    "expected",
    metavar="HEX",
    help="Fail with APPROVAL_DIFFERS, and sign nothing, unless the approval has this hash.",
)
@rare_option("--force", is_flag=True, help="Revoke an identity although a sign-off needs it.")
@click.option(
    "--seen",
    callback=_seen_of,
    metavar="SEEN",
    help="From `approval show`: take the twin with the alarms that it printed, and no other.",
)
@click.option(
    "--reservation",
    default="",
    metavar="TEXT",
    help="Accept with this objection on record, such as a dented lid. It needs protocol 3.",
)
@dry_run_option
@full_option
@connection_options
@files_options
def approve(
    *,
    number: int,
    expected: str | None,
    seen: Seen | None,
    full: bool,
    connection: Connection,
    files: Files,
    **terms: Any,
) -> None:
    """Prints an approval and approves it for your party. The last one needed executes it.

    Nothing is sent if it would fail for a reason other than missing signatures. If it was approved
    and could not be executed, approving again tries again. A twin with an open alarm is taken over
    only with --seen, or if you confirm that on a terminal.
    """
    approval_hash = None if expected is None else hex_bytes(expected, _HASH_BYTES, "--hash")
    approval, preview, rules = connection.run(lambda ledger: _read(ledger, number))
    inspection = inspection_of(number, preview.conditions if preview else (), connection, files)
    if not wants_json():
        print_inspection(inspection, full=full, brief=True)
        _print_question(approval, preview, rules, full=full)
        click.echo()
        leave_to_explain(partial(_is_printed, approval, preview))
    signed, own = approval_hash or approval.hash, connection.target.identity
    if own and signed == approval.hash:
        terms["seen"] = _seen_height(approval, inspection, seen, own.member)
    answered = connection.run(lambda ledger: ledger.approvals.approve(number, signed, **terms))
    dry_run = terms["dry_run"]
    _print_answer(answered, "Would approve" if dry_run else "Approved", dry_run=dry_run)


@approval.command(example='twinledger approval decline 12 --reason "too worn" --devnet D')
@_NUMBER
@_REASON
@connection_options
def decline(number: int, reason: str, connection: Connection) -> None:
    """Declines an approval for your party, for good. It ends once too few parties are left."""
    _print_answer(connection.run(lambda it: it.approvals.decline(number, reason)), "Declined")


@approval.command(example="twinledger approval withdraw 12 --devnet D")
@_NUMBER
@_REASON
@connection_options
def withdraw(number: int, reason: str, connection: Connection) -> None:
    """Ends an approval that you, or an identity of the member that you administer, asked for."""
    _print_answer(connection.run(lambda it: it.approvals.withdraw(number, reason)), "Withdrew")


def _print_answer(answered: AnsweredApproval, verb: str, *, dry_run: bool = False) -> None:
    if wants_json():
        print_json(to_json(answered) | {"executed": answered.executed} | warnings_json([]))
        return
    receipt, number = answered.receipt, answered.approval.number
    block = f" in block {receipt.height}" if receipt and not dry_run else ""
    click.echo(f"{verb} approval {number}{block}. {_outcome_text(answered, dry_run)}")
    if dry_run:
        click.echo("Nothing was changed. This is one node's unproven answer.")
    elif receipt and answered.executed:
        for line in event_lines(receipt)[receipt.approvals[0].position + 1 :]:
            click.echo(line)


def _outcome_text(answered: AnsweredApproval, dry_run: bool) -> str:
    was = "would be" if dry_run else "was"
    if answered.receipt is None:
        return "Whether that would execute it could not be checked."
    if answered.executed:
        return f"It {was} executed."
    if answered.status is not ApprovalStatus.OPEN:
        return "It has ended, and changed nothing."
    text, parties = f"It {was} NOT executed", printable(listing(answered.waits_for))
    if answered.code:
        text += f" ({': '.join(filter(None, (answered.code, answered.detail)))})"
        if answered.code not in SIGNATURES_MISSING:
            return f"{text}. It stays open: approve it again once that is mended."
    others = parties or "another identity of the parties, with a valid key and the rights"
    return f"{text} yet." if dry_run else f"{text}, and waits for {others}."


@approval.command(example="twinledger approval prove 12 --out sale.proof --devnet D")
@_NUMBER
@proof_options
def prove(number: int, head: Path | None, out: Path, connection: Connection) -> None:
    """Writes a file that proves what was asked, each answer with its signature, and the outcome.

    Anyone can check the file with `twinledger verify`, offline.
    """
    write_proof(proofs.approval(number), head, out, connection)
