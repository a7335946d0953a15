"""`consortium plan` and `consortium propose`: preview a change, or put it to the vote."""

import functools
from collections.abc import Callable
from itertools import chain
from pathlib import Path
from typing import Any

import click

from twinledger.cli.consortium.rendering import (
    basis_json,
    basis_text,
    one_vote_warnings,
    outcome_answer,
    reason_lines,
    review_json,
    review_lines,
    way_back_text,
)
from twinledger.cli.consortium.upgrading import force_option, readiness_text
from twinledger.cli.shell.answers import Answer, narrate
from twinledger.cli.shell.arguments import named_numbers
from twinledger.cli.shell.asking.options import submit
from twinledger.cli.shell.connection import Connection, connection_options, writing_options
from twinledger.cli.shell.examples import ExampledGroup
from twinledger.cli.shell.options import FILE
from twinledger.cli.shell.output import warning_lines
from twinledger.cli.shell.sizes import read_size
from twinledger.client import Ledger, TransactionReceipt, operations
from twinledger.core.consortium.governance.allowances import setting_of
from twinledger.core.consortium.governance.changes import (
    AdmitMember,
    Change,
    ChangeProtocol,
    ChangeRules,
    GrantNamespaces,
    ReleaseSignOffs,
    RemoveMember,
)
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.consortium.operations.governance import read_grant
from twinledger.core.consortium.operations.kind import read_reason
from twinledger.core.consortium.rules import RULE_RANGES
from twinledger.core.ledger import names
from twinledger.core.ledger.limits import RANGES
from twinledger.core.ledger.names import MemberName
from twinledger.core.proofs.wording.proposals import meaning
from twinledger.server.maintenance.joining import read_join_file
from twinledger.system.warning import warn

_NAMESPACES = click.argument("namespaces", nargs=-1, required=True, metavar="NAMESPACE...")
_REASON = click.option("--reason", metavar="TEXT", help="Why, for the voters. Needs protocol 2.")
_SUGGESTED = 0
"""The height of an upgrade for which `Governance.review` is to choose one."""


@click.group(cls=ExampledGroup, example="twinledger consortium plan admit join.json --devnet D")
def plan() -> None:
    """Shows what a change would do, and changes nothing."""


@click.group(cls=ExampledGroup, example="twinledger consortium propose admit join.json --devnet D")
def propose() -> None:
    """Plans a change and puts it to the vote."""


def _change(words: str) -> Callable[[Callable[..., Change]], None]:
    """Makes a function that returns a change a command of both groups; `words` are its example."""
    example = "\n".join(
        f"twinledger consortium {group.name} {words} --devnet D" for group in (plan, propose)
    )

    def register(build: Callable[..., Change]) -> None:
        @functools.wraps(build)
        def run(
            connection: Connection,
            reason: str | None,
            force: bool = False,
            **arguments: Any,
        ) -> Answer:
            group = click.get_current_context().parent
            change = build(**arguments)
            reason = read_reason(reason or "", is_required=False)
            if group and group.command is propose:
                return _propose(change, reason, connection, force=force)
            return _plan(change, reason, connection)

        for group, options in ((plan, connection_options), (propose, writing_options)):
            # Decorators append to this list, so each command needs a copy.
            vars(run)["__click_params__"] = list(vars(build)["__click_params__"])
            if group is propose and build.__name__ == "protocol":
                force_option(run)
            group.command(words.partition(" ")[0], example=example)(options(_REASON(run)))

    return register


@_change("admit join.json")
@click.argument("join_file", type=FILE)
def admit(join_file: Path) -> Change:
    """Admits the member of a join file."""
    return AdmitMember(read_join_file(join_file).raw)


@_change("remove maker")
@click.argument("member")
def remove(member: str) -> Change:
    """Removes a member with its node and its identities."""
    return RemoveMember(MemberName(member))


@_change("release-sign-offs maker")
@click.argument("member")
def release_sign_offs(member: str) -> Change:
    """Lets sign-offs be replaced or deleted without a member that was removed.

    Their remaining parties must still agree to each change. It needs protocol 3.
    """
    return ReleaseSignOffs(names.member(member))


@_change("rules remove_member_percent=66")
@click.argument("texts", nargs=-1, required=True, metavar="NAME=N...")
def rules(texts: tuple[str, ...]) -> Change:
    """Changes settings, such as voting thresholds and limits, each as NAME=N."""
    numbers = sorted(named_numbers(texts, (*RULE_RANGES, *RANGES)).items())
    return ChangeRules(
        rules=tuple((name, value) for name, value in numbers if name in RULE_RANGES),
        limits=tuple((name, value) for name, value in numbers if name not in RULE_RANGES),
    )


@_change("allowance 500MiB")
@click.argument("size")
@click.option("--member", help="Set this member's own allowance, which replaces the general one.")
def allowance(size: str, member: str | None) -> Change:
    """Limits the bytes that each member may add to the ledger in a day.

    SIZE is such as 500MiB or 2GB, or `off`, which leaves only the nodes' default. It needs
    protocol 3.
    """
    setting = setting_of("" if member is None else names.member(member))
    return ChangeRules((), ((setting, 0 if size == "off" else read_size(size)),))


@_change("protocol 2")
@click.argument("version", type=click.IntRange(1, 2**32 - 1))
@click.argument("height", type=click.IntRange(1, 2**63 - 1), required=False)
def protocol(version: int, height: int | None) -> Change:
    """Upgrades the ledger to protocol VERSION, from block number HEIGHT on.

    Without HEIGHT it chooses one that leaves about three days to vote, at the recent rate of
    blocks. It shows which nodes are ready: the others stop there.
    """
    return ChangeProtocol(version, height or _SUGGESTED)


@_change("grant-namespace dtmi:com:example maker")
@_NAMESPACES
@click.argument("member")
def grant_namespace(namespaces: tuple[str, ...], member: str) -> Change:
    """Lets a member register models whose ids begin with a namespace.

    Whoever could do so before no longer can. Registered models stay as they are.
    """
    return _namespace_grant(namespaces, names.member(member))


@_change("revoke-namespace dtmi:com:example")
@_NAMESPACES
def revoke_namespace(namespaces: tuple[str, ...]) -> Change:
    """Takes back the grant of a namespace. Registered models stay as they are."""
    return _namespace_grant(namespaces, "")


def _namespace_grant(namespaces: tuple[str, ...], member: str) -> GrantNamespaces:
    grant = GrantNamespaces(tuple(sorted(set(namespaces))), member)
    # The ledger's own reader refuses a malformed namespace, before any node is asked.
    return read_grant(operations.propose(bytes(32), grant).propose.grant_namespaces)


def _plan(change: Change, reason: str, connection: Connection) -> Answer:
    """Plans a change, and answers with its effects."""
    review = connection.run(lambda ledger: ledger.governance.review(change))
    narrate([basis_text(review.state), *warning_lines(review.other_warnings)], err=True)
    record = review_json(review) | {"reason": reason, "basis": basis_json(review.state)}
    return Answer(record, chain(reason_lines(reason), review_lines(review)), is_bare=True)


def _propose(change: Change, reason: str, connection: Connection, *, force: bool) -> Answer:
    """Plans a change and proposes exactly that plan."""
    proposed = change

    async def work(ledger: Ledger) -> TransactionReceipt:
        nonlocal proposed
        review = await ledger.governance.review(change)
        proposed = review.planned.change
        takes_reason = Feature.PROPOSAL_REASONS.is_in(review.state.protocol_in_force)
        if reason and review.readiness and not takes_reason:
            raise click.UsageError("leave out --reason: proposals have one only from protocol 2 on")
        narrate(basis_text(review.state), err=True)
        operation = await ledger.governance.prepare_proposal(review, reason=reason, force=force)
        narrate(meaning(proposed, review.planned.before), err=True)
        if review.readiness:
            narrate(readiness_text(review.readiness), err=True)
        narrate(way_back_text(review.planned), err=True)
        warn([*one_vote_warnings(connection.co_signers), *review.warnings])
        return await submit(ledger, operation)

    receipt = connection.run_up_to_date(work)
    return outcome_answer(receipt, proposed)
