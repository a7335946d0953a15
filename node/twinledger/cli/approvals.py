"""`twinledger approval`: reads, answers and proves approvals. ``shell.asking`` asks for them."""

import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import aclosing
from functools import partial
from itertools import chain
from pathlib import Path
from typing import Any, Final

import click

from twinledger.cli.conditions import Inspection, inspection_lines, inspection_of
from twinledger.cli.mirror.options import Files, files_options
from twinledger.cli.rules.reading import following_lines, text_and_needs_lines
from twinledger.cli.shell.advice import next_command
from twinledger.cli.shell.answers import Answer, for_people, is_for_people, narrate
from twinledger.cli.shell.arguments import hex_bytes
from twinledger.cli.shell.asking.rendering import operation_lines, party_text, preview_lines
from twinledger.cli.shell.connection import Connection, connection_options
from twinledger.cli.shell.dry_runs import dry_run_option
from twinledger.cli.shell.examples import ExampledGroup
from twinledger.cli.shell.options import full_option, rare_option
from twinledger.cli.shell.output import (
    confirm,
    explains,
    fields_text,
    leave_to_explain,
    table_text,
    time_text,
)
from twinledger.cli.shell.proving import proof_options, prove_to_file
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
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.json_form import to_json
from twinledger.core.ledger.untrusted import legible_quote, printable, shortened
from twinledger.core.proofs.wording.catalogue import describe
from twinledger.core.proofs.wording.phrases import listing, without_escapes
from twinledger.core.queries.seen_alarms import Seen, digest_of
from twinledger.core.twins.approvals import Seat
from twinledger.core.twins.rules.records import version_name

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
def list_approvals(closed: bool, limit: int, before: int | None, connection: Connection) -> Answer:
    """Lists the open approvals that you may read, the newest first."""

    async def work(ledger: Ledger) -> Answer:
        listed: list[Approval] = []
        async with aclosing(ledger.approvals.list(closed=closed, before=before or 0)) as approvals:
            async for approval in approvals:
                listed.append(approval)
                if len(listed) > limit:
                    break
        next_before = listed[limit - 1].number if len(listed) > limit else None
        del listed[limit:]
        record = {"approvals": listed, "next_before": next_before}
        if not listed:
            return Answer(
                record, f"There is no {'' if closed else 'open '}approval that you may read."
            )
        outdated = await for_people(partial(_check_outdated, ledger, listed), dict[int, bool]())
        return Answer(record, _list_lines(listed, outdated, next_before))

    return connection.run(work)


async def _check_outdated(ledger: Ledger, approvals: Sequence[Approval]) -> dict[int, bool]:
    """Returns, by number, whether open approvals are outdated.

    It checks at most `_CHECKED_MAX`, beginning with the approvals that wait for this identity.
    """
    checked = [approval for approval in approvals if approval.status is ApprovalStatus.OPEN]
    checked.sort(key=lambda approval: not approval.waits_for_me)
    outdated = {}
    for approval in checked[:_CHECKED_MAX]:
        preview = await ledger.approvals.preview(approval.number, conditions=False)
        outdated[approval.number] = bool(preview.outdated)
    return outdated


def _list_lines(
    approvals: Sequence[Approval], outdated: Mapping[int, bool], next_before: int | None
) -> Iterator[str]:
    columns = ("NUMBER", "STATUS", "ASKER", "APPROVED", "EXPIRES", "CHANGE", "REASON")
    yield table_text(columns, (_row(approval, outdated) for approval in approvals))
    if sum(approval.status is ApprovalStatus.OPEN for approval in approvals) > len(outdated):
        yield f"Only {_CHECKED_MAX} were checked. The other open ones may be outdated."
    if next_before:
        yield f"There are more: add --before {next_before}."
    waiting = [approval.number for approval in approvals if approval.waits_for_me]
    if current := [number for number in waiting if not outdated.get(number)]:
        command = next_command(Step.SHOW_APPROVAL, number=current[-1])
        yield f"To read the oldest that waits for you: {command}"


def _row(approval: Approval, outdated: Mapping[int, bool]) -> tuple[object, ...]:
    status = "WAITS FOR YOU" if approval.waits_for_me else approval.status
    approved = sum(seat.answer is not None and seat.answer.approves for seat in approval.seats)
    first, *others = approval.operations
    change = without_escapes(describe(first, done=False, plain=True))
    more = f" (and {len(others)} more)" if others else ""
    return (
        approval.number,
        "outdated" if outdated.get(approval.number) else status,
        approval.asker,
        f"{approved} of {approval.required}",
        time_text(approval.expires_at_us) if approval.closed is None else None,
        shortened(change, _CELL_LENGTH_MAX) + more,
        legible_quote(shortened(approval.reason, _CELL_LENGTH_MAX)),
    )


@approval.command(example="twinledger approval show 12 --devnet D")
@_NUMBER
@full_option
@connection_options
@files_options
def show(number: int, full: bool, connection: Connection, files: Files) -> Answer:
    """Shows an approval: who asks for what and why, who has answered, and what it would change.

    What it would change is one node's unproven answer. With --full each operation is printed with
    all its fields. A hand-over or a sale begins with the twin's open alarms and its values.
    """
    approval, preview, rules = connection.run(lambda ledger: _read(ledger, number))
    inspection = inspection_of(number, preview, connection, files)
    record = to_json(approval) | {"preview": preview}
    if rules:
        record["rules"] = [*rules.values()]
    if inspection.conditions:
        record |= {"mirror_alarms": inspection.mirror_alarms, "seen": str(inspection.seen)}

    def lines() -> Iterator[str]:
        yield from inspection_lines(inspection, full=full)
        yield from _approval_lines(approval, preview, rules, full=full)
        if approval.waits_for_me and not (preview and preview.outdated):
            yield f"\nTo approve exactly this: {_approve_command(approval, inspection)}"
            if any(operation.HasField("hand_over") for operation in approval.operations):
                yield "If something is wrong with it, add --reservation TEXT, or decline."

    return Answer(record, lines())


def _approve_command(approval: Approval, inspection: Inspection) -> str:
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
    is_taken = any(operation.hand_over.receiver == member for operation in approval.operations)
    if seen is None and not is_taken:
        return None
    if inspection.is_covered_by(seen):
        return seen.height if seen else 0
    if sys.stdin.isatty() and is_for_people():
        confirm("Accept it with these open alarms?", "signed")
        return inspection.seen.height
    alarms = " ".join(inspection.alarm_lines).removesuffix(".")
    advice = (
        f"Nothing was signed. To accept it as it is: `{_approve_command(approval, inspection)}`."
    )
    advice += " Add --reservation TEXT to record an objection, or decline it."
    raise LedgerError(Code.ALARM_UNSEEN, alarms, next_step=advice)


async def _read(
    ledger: Ledger, number: int
) -> tuple[Approval, ApprovalPreview | None, dict[str, RuleRecord]]:
    """Returns an approval with its preview, and the versions of rules that it would agree to."""
    approval = await ledger.approvals.get(number)
    rules = {}
    for version in dict.fromkeys(chain.from_iterable(map(_agreed_to, approval.operations))):
        with suppress_codes(Code.UNKNOWN_RULE, Code.BAD_REQUEST):  # it may add that one first
            rules[version] = await ledger.rules.get(version)
    if approval.status is not ApprovalStatus.OPEN:
        return approval, None, rules
    return approval, await ledger.approvals.preview(number), rules


def _agreed_to(operation: Operation) -> Sequence[str]:
    if operation.HasField("accept_rule"):
        return [version_name(operation.accept_rule.rule, operation.accept_rule.version)]
    return operation.transfer_twin.rules


def _rule_lines(
    operations: Sequence[Operation], rules: Mapping[str, RuleRecord], *, brief: bool = False
) -> Iterator[str]:
    """Yields the text of each version once, however many twins it comes with."""
    remaining = {**rules}
    for operation in operations:
        for version in _agreed_to(operation):
            if (rule := remaining.pop(version, None)) is None:
                continue
            yield ""
            if brief and operation.HasField("transfer_twin"):
                yield from following_lines(rule)
            else:
                yield f"{rule.id}:"
                yield from text_and_needs_lines(rule)


def _approval_lines(
    approval: Approval,
    preview: ApprovalPreview | None,
    rules: Mapping[str, RuleRecord],
    *,
    full: bool,
) -> Iterator[str]:
    status = str(approval.status)
    closed = approval.closed
    if closed is not None:
        status += (
            f" at {time_text(closed.origin.block_time_us)}, by the answer of {closed.identity}"
        )
        status += f": {legible_quote(closed.reason)}" if closed.reason else ""
    elif preview and preview.outdated:
        status = "outdated"
    yield fields_text(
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
    yield "\nIt asks for approval to:"
    yield from operation_lines(approval.operations, full=full)
    yield from _rule_lines(approval.operations, rules)
    yield ""
    yield table_text(("PARTY", "ANSWER", "BY", "TIME", "REASON"), map(_seat_row, approval.seats))
    if preview is not None:
        yield from preview_lines(preview, full=full)


def _question_lines(
    approval: Approval,
    preview: ApprovalPreview | None,
    rules: Mapping[str, RuleRecord],
    *,
    full: bool,
) -> Iterator[str]:
    """Yields who asks for what and why, and what it would change; all of it after an objection."""
    answers = [seat.answer for seat in approval.seats if seat.answer]
    has_remarks = any(answer.reason or not answer.approves for answer in answers)
    if full or has_remarks or explains():
        yield from _approval_lines(approval, preview, rules, full=full)
        return
    yield f"{printable(approval.asker)} asks ({legible_quote(approval.reason)}) to:"
    yield from operation_lines(approval.operations, full=full)
    yield from _rule_lines(approval.operations, rules, brief=True)
    if preview is not None:
        yield from preview_lines(preview, full=full, brief=True)


def _is_printed(approval: Approval, preview: ApprovalPreview | None, finding: Finding) -> bool:
    """Returns whether a finding of approving only repeats what was printed before."""
    if finding.code == "RULE_FOLLOWS":
        return True
    if preview is not None:
        alarms = [" ".join(condition.alarm_sentences) for condition in preview.conditions]
        if finding in (*alarms, *preview.caveats):
            return True
        if finding.code in ("RULE_ENDS", "RULE_STARTS"):
            binding = (finding.fields.get("rule"), finding.fields.get("twin"))
            return binding in {(change.rule, change.twin_id) for change in preview.binding_changes}
    is_sale = all(operation.HasField("transfer_twin") for operation in approval.operations)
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
) -> Answer:
    """Prints an approval and approves it for your party. The last one needed executes it.

    Nothing is sent if it would fail for a reason other than missing signatures. If it was approved
    and could not be executed, approving again tries again. A twin with an open alarm is taken over
    only with --seen, or if you confirm that on a terminal.
    """
    approval_hash = None if expected is None else hex_bytes(expected, _HASH_BYTES, "--hash")
    approval, preview, rules = connection.run(lambda ledger: _read(ledger, number))
    inspection = inspection_of(number, preview, connection, files)
    narrate(inspection_lines(inspection, full=full, brief=True))
    narrate(_question_lines(approval, preview, rules, full=full))
    narrate("")
    leave_to_explain(partial(_is_printed, approval, preview))
    signed = approval_hash or approval.hash
    own = connection.target.identity
    if own and signed == approval.hash:
        terms["seen"] = _seen_height(approval, inspection, seen, own.member)
    answered = connection.run(lambda ledger: ledger.approvals.approve(number, signed, **terms))
    dry_run = terms["dry_run"]
    return _answer_of(answered, "Would approve" if dry_run else "Approved", dry_run=dry_run)


@approval.command(example='twinledger approval decline 12 --reason "too worn" --devnet D')
@_NUMBER
@_REASON
@connection_options
def decline(number: int, reason: str, connection: Connection) -> Answer:
    """Declines an approval for your party, for good. It ends once too few parties are left."""
    answered = connection.run(lambda ledger: ledger.approvals.decline(number, reason))
    return _answer_of(answered, "Declined")


@approval.command(example="twinledger approval withdraw 12 --devnet D")
@_NUMBER
@_REASON
@connection_options
def withdraw(number: int, reason: str, connection: Connection) -> Answer:
    """Ends an approval that you, or an identity of the member that you administer, asked for."""
    answered = connection.run(lambda ledger: ledger.approvals.withdraw(number, reason))
    return _answer_of(answered, "Withdrew")


def _answer_of(answered: AnsweredApproval, verb: str, *, dry_run: bool = False) -> Answer:
    receipt, number = answered.receipt, answered.approval.number
    block = f" in block {receipt.height}" if receipt and not dry_run else ""
    lines = [f"{verb} approval {number}{block}. {_outcome_text(answered, dry_run)}"]
    if dry_run:
        lines.append("Nothing was changed. This is one node's unproven answer.")
    elif receipt and answered.executed:
        lines += event_lines(receipt)[receipt.approvals[0].position + 1 :]
    return Answer(to_json(answered) | {"executed": answered.executed}, lines)


def _outcome_text(answered: AnsweredApproval, dry_run: bool) -> str:
    was = "would be" if dry_run else "was"
    if answered.receipt is None:
        return "Whether that would execute it could not be checked."
    if answered.executed:
        return f"It {was} executed."
    if answered.status is not ApprovalStatus.OPEN:
        return "It has ended, and changed nothing."
    text = f"It {was} NOT executed"
    parties = printable(listing(answered.waits_for))
    if answered.code:
        text += f" ({': '.join(filter(None, (answered.code, answered.detail)))})"
        if not answered.lacks_signatures:
            return f"{text}. It stays open: approve it again once that is mended."
    others = parties or "another identity of the parties, with a valid key and the rights"
    return f"{text} yet." if dry_run else f"{text}, and waits for {others}."


@approval.command(example="twinledger approval prove 12 --out sale.proof --devnet D")
@_NUMBER
@proof_options
def prove(number: int, head: Path | None, out: Path, connection: Connection) -> Answer:
    """Writes a file that proves what was asked, each answer with its signature, and the outcome.

    Anyone can check the file with `twinledger verify`, offline.
    """
    return prove_to_file(proofs.approval(number), head, out, connection)
