"""`twinledger access`: show, explain and change who may do what to a twin."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial, wraps
from itertools import chain
from typing import Any, Final

import click

from twinledger.cli.rules.reading import coming_lines
from twinledger.cli.shell.answers import Answer, for_people, narrate, warn_programs
from twinledger.cli.shell.arguments import escape_callback, time_of
from twinledger.cli.shell.asking.options import asking_terms, is_buyer
from twinledger.cli.shell.completion import twin_argument
from twinledger.cli.shell.connection import Connection, connection_options, writing_options
from twinledger.cli.shell.dry_runs import dry_run_option, submit_or_simulate, write_answer
from twinledger.cli.shell.examples import ExampledCommand, ExampledGroup
from twinledger.cli.shell.options import expected_version_option
from twinledger.cli.shell.output import (
    explains,
    leave_to_explain,
    note_lines,
    sentence,
    table_text,
    time_text,
)
from twinledger.cli.shell.rendering import LABEL_STAYS, is_aside_of_sale, read_warnings
from twinledger.cli.twins.public_page import warn_if_page_ends
from twinledger.client import (
    AccessDecision,
    Effect,
    Explanation,
    Finding,
    FleetRule,
    Ground,
    Ledger,
    Operation,
    Permission,
    SignOff,
    Subject,
    TwinPolicy,
    operations,
)
from twinledger.core.ledger.escapes import escape_key, with_own_names
from twinledger.core.ledger.json_form import record_to_json, to_json
from twinledger.core.proofs.wording.phrases import listing
from twinledger.core.twins.access_rules import AnyRule
from twinledger.system.warning import redirected

_GROUNDS: Final = {
    Ground.OWNER_ADMIN: "the owner's admins always administer and read its twins",
    Ground.READS_ALL: "admins and auditors of every member read everything",
    Ground.CLOSED: "nothing grants it",
}

_PERMISSION = click.Choice([name.lower() for name in Permission.__members__])

_SUBJECT = click.argument("subject")
_PERMISSIONS = click.argument(
    "permissions", metavar="PERMISSION...", nargs=-1, required=True, type=_PERMISSION
)
_PATH = click.option("--path", default="", help="A part of the twin. Default: the whole twin.")
_UNTIL = click.option(
    "--until",
    "expires_at",
    callback=time_of,
    metavar="TIME",
    help="When it expires: a time like 2027-03-01T08:00Z, or microseconds since 1970.",
)

_MODEL = click.option(
    "--model",
    "fleet",
    metavar="MODEL",
    help="Instead of a TWIN: all twins of this model that your member owns, now or later, with all "
    "versions and subtypes (a fleet right). It needs protocol 2.",
)


class _ForTwinOrFleet(ExampledCommand):
    """A command whose first argument, TWIN, is left out with --model."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Fills the position of TWIN with an empty text if --model is given."""
        fleet = self.make_parser(ctx).parse_args([*args])[0].get("fleet")
        if not isinstance(fleet, str):
            return super().parse_args(ctx, args)
        try:
            return super().parse_args(ctx, ["", *args])
        except click.UsageError as error:
            message = error.format_message().removesuffix(".")
            raise click.UsageError(f"{message}. With --model, name no TWIN.", ctx) from None


@click.group(
    cls=ExampledGroup,
    everyday="list grant drop transfer explain",
    example="""
twinledger access grant pump-7 member:maintenance read write --path reported/motor --devnet D
twinledger access explain maintenance/admin pump-7 reported/motor --devnet D
""",
)
def access() -> None:
    """Grants, revokes and explains who may do what to a twin.

    SUBJECT says whom a right is for: everyone, everyone:ROLE, member:NAME, member:NAME:ROLE
    or identity:MEMBER/NAME. A path says which part of the twin it covers: reported, desired,
    relationship, telemetry, command or event, or something within those, such as
    reported/motor/speed.
    """


@access.command(
    "list",
    cls=_ForTwinOrFleet,
    example="""
twinledger access list pump-7 --devnet D
twinledger access list --model Pump --devnet D
""",
)
@twin_argument
@click.option(
    "--model",
    "fleet",
    metavar="MODEL",
    help="Instead of a TWIN: the fleet rights that cover this model, or with '' all of them.",
)
@click.option("--owner", default="", metavar="MEMBER", help="With --model: whose. Default: yours.")
@connection_options
def list_rules(twin_id: str, fleet: str | None, owner: str, connection: Connection) -> Answer:
    """Shows a twin's rights, fleet rights and sign-offs, as far as you may see them."""
    if fleet is not None:
        rules = connection.run(lambda ledger: ledger.access.fleet_rules(fleet, owner=owner))
        return Answer({"fleet_rules": rules}, _fleet_lines(rules, fleet, owner))
    if owner:
        raise click.UsageError("--owner goes with --model")
    policy = connection.run(lambda ledger: ledger.access.policy(twin_id))
    return Answer(policy, _policy_lines(twin_id, policy))


def _policy_lines(twin_id: str, policy: TwinPolicy) -> Iterator[str]:
    yield sentence(f"{twin_id}, owned by {policy.owner}, at height {policy.height}")
    entries = [
        *map(_rule_text, policy.rules),
        *map(_sign_off_text, policy.sign_offs),
        *map(_fleet_rule_text, policy.fleet_rules),
    ]
    for entry in entries:
        yield f"  {entry}"
    if policy.partial:
        yield "  and more, which you may not see"
    elif not entries:
        yield "  nothing beside the default rights"


def _fleet_lines(rules: Sequence[FleetRule], model: str, owner: str) -> Iterator[str]:
    yield from map(_fleet_rule_text, rules)
    if not rules:
        scope = f" for {model}. To list all, pass --model ''" if model else ""
        yield sentence(f"{owner or 'Your member'} has no fleet rights{scope}.")


@access.command(
    example="""
twinledger access explain maintenance/admin pump-7 reported/motor --devnet D
twinledger access explain utility/gateway-1 pump-7 --devnet D
"""
)
@click.argument("about", metavar="IDENTITY")
@twin_argument
@click.argument("path", default="", callback=escape_callback(escape_key))
@connection_options
def explain(about: str, twin_id: str, path: str, connection: Connection) -> Answer:
    """Shows what an identity may do at a path of a twin, and which grant or denial decides it.

    Without a PATH it covers the whole twin. You may ask about another identity only if you
    administer the twin or may read everything.
    """
    explanation = connection.run(
        lambda ledger: ledger.access.explain(twin_id, path, identity=about)
    )
    decisions = [
        record_to_json(
            decision, permission=_permission_text(decision.permission), because=reason(decision)
        )
        for decision in explanation.decisions
    ]
    question = {"identity": about, "twin": twin_id, "path": path}
    heading = f"{about}, of {path or 'the whole'} of {twin_id}, at height {explanation.height}"
    return Answer(
        question | record_to_json(explanation, decisions=decisions),
        [sentence(heading), _decisions_table(explanation)],
    )


def _decisions_table(explanation: Explanation) -> str:
    rows = [
        (
            _permission_text(decision.permission),
            "yes" if decision.allowed else "no",
            reason(decision),
        )
        for decision in explanation.decisions
    ]
    return table_text(("MAY", "ANSWER", "BECAUSE"), rows)


def _changes_policy(build: Callable[..., Operation]) -> Callable[..., Any]:
    """Turns a function that returns a change of rights into a command that submits it."""

    @expected_version_option
    @dry_run_option
    @writing_options
    @wraps(build)
    def submit(*, dry_run: bool, connection: Connection, **arguments: Any) -> Answer:
        operation = build(**arguments)

        async def send(ledger: Ledger) -> Answer:
            findings = await ledger.access.findings(operation)
            result = await submit_or_simulate(ledger, [operation], dry_run=dry_run)
            # A receipt is followed by notes, while a dry run has only findings.
            notes = [] if dry_run else [note for note in findings if note.code == "FLEET_SCOPE"]
            warnings = [finding for finding in findings if finding not in notes]
            return write_answer(result, [*read_warnings([operation]), *warnings], notes=notes)

        return connection.run(send)

    return submit


@access.command(
    cls=_ForTwinOrFleet,
    example="""
twinledger access grant pump-7 member:maintenance read write --path reported/motor --devnet D
twinledger access grant pump-7 identity:regulator/eve read --until 2027-01-01T00:00Z --devnet D
twinledger access grant --model 'dtmi:utility:Pack;1' member:maker read --path telemetry/soh
""",
)
@twin_argument
@_SUBJECT
@_PERMISSIONS
@_PATH
@_UNTIL
@_MODEL
@_changes_policy
def grant(**arguments: Any) -> Operation:
    """Grants permissions, replacing any earlier grant to this subject at this path."""
    return _put(effect=Effect.GRANT, **arguments)


def _put(
    twin_id: str,
    fleet: str | None,
    permissions: Sequence[str],
    expected_version: int | None,
    **terms: Any,
) -> Operation:
    rule = operations.rule(permissions=_permissions(permissions), **terms)
    if fleet is None:
        return operations.put_rule(twin_id, rule, expected_version=expected_version)
    _check_fleet(terms["subject"], expected_version)
    return operations.put_fleet_rule(fleet, rule)


def _check_fleet(subject: str, expected_version: int | None) -> None:
    Subject.parse(subject)
    if expected_version is not None:
        raise click.UsageError("--expected-version is for a twin; a fleet has no version")


@access.command(
    cls=_ForTwinOrFleet,
    example="twinledger access revoke pump-7 everyone:device write --path desired --devnet D",
)
@twin_argument
@_SUBJECT
@_PERMISSIONS
@_PATH
@_UNTIL
@_MODEL
@_changes_policy
def revoke(**arguments: Any) -> Operation:
    """Revokes permissions that are granted at this path or above it.

    This adds a denial, which stays in force until it expires or is dropped. To undo a grant and
    change nothing else, drop the grant instead.

    Revoking read hides nothing from a member that runs a node: its disk holds every public value.
    """
    return _put(effect=Effect.REVOKE, **arguments)


@access.command(
    cls=_ForTwinOrFleet,
    example="twinledger access drop pump-7 member:maintenance --path reported/motor --devnet D",
)
@twin_argument
@_SUBJECT
@_PATH
@click.option(
    "--effect",
    type=click.Choice(to_json(list(Effect))),
    default="grant",
    show_default=True,
    help="Whether to drop the grant, or the denial that `revoke` has added.",
)
@_MODEL
@_changes_policy
def drop(
    twin_id: str, fleet: str | None, effect: str, expected_version: int | None, **terms: Any
) -> Operation:
    """Removes a grant, or with --effect revoke a denial."""
    terms["effect"] = Effect[effect.upper()]
    if fleet is None:
        return operations.delete_rule(twin_id, expected_version=expected_version, **terms)
    _check_fleet(terms["subject"], expected_version)
    return operations.delete_fleet_rule(fleet, **terms)


@access.command(
    "sign-off",
    example="""
twinledger access sign-off pump-7 2 member:utility member:maintenance --for transfer --devnet D
""",
)
@twin_argument
@click.argument("required", type=click.IntRange(1))
@click.argument("parties", metavar="PARTY...", nargs=-1, required=True)
@click.option(
    "--for",
    "permissions",
    type=_PERMISSION,
    multiple=True,
    required=True,
    help="The permission whose use needs the signatures. Repeat it for several.",
)
@_PATH
@_UNTIL
@_changes_policy
def sign_off(
    twin_id: str, permissions: Sequence[str], expected_version: int | None, **terms: Any
) -> Operation:
    """Makes changes to a twin need the signatures of several parties.

    REQUIRED is how many of the parties must sign; each signature counts for one of them. A PARTY is
    member:NAME, member:NAME:ROLE or identity:MEMBER/NAME. Changing a sign-off needs the signatures
    that it currently demands.
    """
    demand = operations.sign_off(permissions=_permissions(permissions), **terms)
    return operations.put_sign_off(twin_id, demand, expected_version=expected_version)


@access.command(
    example="twinledger access lift pump-7 --also-sign D/keys/maintenance.admin.key --devnet D",
)
@twin_argument
@_PATH
@_changes_policy
def lift(twin_id: str, path: str, expected_version: int | None) -> Operation:
    """Removes a demand for several signatures (a sign-off).

    Removing it needs the signatures that it demands.
    """
    return operations.delete_sign_off(twin_id, path=path, expected_version=expected_version)


@access.command(
    example="""
twinledger access transfer pump-7 maintenance \\
    --also-sign D/keys/maintenance.admin.key --devnet D
""",
)
@twin_argument
@click.argument("new_owner", metavar="MEMBER")
@click.option(
    "--keep-custody",
    is_flag=True,
    help="The thing stays with you until you hand it over. It needs protocol 3.",
)
@expected_version_option
@dry_run_option
@writing_options
def transfer(
    *,
    twin_id: str,
    new_owner: str,
    keep_custody: bool,
    expected_version: int | None,
    dry_run: bool,
    connection: Connection,
) -> Answer:
    """Transfers a twin to another member. An admin or operator of that member must sign too.

    Its rights and sign-offs stay as they are. It is bound by the rules that the new owner has
    accepted; a note names each that ends or starts. The new owner is shown the rules that follow
    the twin, and its admin or delegate must agree to them. Begin with --dry-run.
    """
    leave_to_explain(is_aside_of_sale)

    async def send(ledger: Ledger) -> Answer:
        await warn_if_page_ends(ledger, connection.target, twin_id, owner=new_owner)
        findings: list[Finding] = []
        with redirected(findings.append):  # they name the rules, whose whole texts people get
            sale = await ledger.prepare.transfer(
                twin_id, new_owner, keep_custody=keep_custody, expected_version=expected_version
            )
        warn_programs(findings)
        narrate(await for_people(partial(_rules_of_sale, ledger, sale[0]), list[str]()))
        result = await submit_or_simulate(ledger, sale, dry_run=dry_run)
        answer = write_answer(result, read_warnings(sale))
        return replace(answer, text=chain(answer.text, note_lines(LABEL_STAYS)))

    return connection.run(send)


async def _rules_of_sale(ledger: Ledger, sale: Operation) -> list[str]:
    """Returns the texts of the rules that follow a twin. A seller who only asks needs none."""
    terms = sale.transfer_twin
    if terms.rules and (not asking_terms() or is_buyer(ledger, terms.new_owner) or explains()):
        rules = [await ledger.rules.get(version) for version in terms.rules]
        return [*coming_lines(terms.twin_id, rules), ""]
    return []


def _permissions(names: Sequence[str]) -> list[Permission]:
    return [Permission[name.upper()] for name in names]


def reason(decision: AccessDecision) -> str:
    """Returns a sentence with the ground or the deciding rule, and any sign-offs that apply."""
    if decision.rule is None:
        sentence = _GROUNDS[decision.ground]
    elif isinstance(decision.rule, FleetRule):
        sentence = _fleet_rule_text(decision.rule)
    else:
        kind = "default right" if decision.ground is Ground.DEFAULT else "right in the policy"
        sentence = f"{kind}: {_rule_text(decision.rule)}"
    if decision.allowed:
        sentence += "".join(f"; but {text}" for text in map(_sign_off_text, decision.sign_offs))
    return sentence


def _rule_text(rule: AnyRule) -> str:
    may = "may" if rule.effect is Effect.GRANT else "may not"
    return f"{rule.subject.text} {may} {_scope_text(rule)}"


def _fleet_rule_text(rule: FleetRule) -> str:
    return f"fleet right for {rule.model}: {_rule_text(rule)}"


def _sign_off_text(demand: SignOff) -> str:
    parties = listing([party.text for party in demand.parties])
    return f"{demand.required} of {parties} must sign to {_scope_text(demand)}"


def _scope_text(entry: AnyRule | SignOff) -> str:
    """Returns the permissions, path and expiry: `read and write the whole twin until ...`."""
    part = f"at and below {with_own_names(entry.path)}" if entry.path else "the whole twin"
    expiry = "" if entry.expires_at_us is None else f" until {time_text(entry.expires_at_us)}"
    return f"{_permission_text(entry.permissions)} {part}{expiry}"


def _permission_text(permissions: Permission) -> str:
    return listing(to_json(permissions))
