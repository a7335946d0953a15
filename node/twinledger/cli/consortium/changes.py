"""`consortium plan` and `consortium propose`: preview a change, or put it to the vote."""

import functools
from collections.abc import Callable, Collection
from pathlib import Path
from typing import Any

import click

from twinledger.cli.consortium.rendering import (
    basis_json,
    namespace_warnings,
    plan_json,
    print_basis,
    print_outcome,
    print_plan,
    quorum_warnings,
    warn_of_one_vote,
)
from twinledger.cli.content.warnings import removal_warnings
from twinledger.cli.shell.arguments import named_numbers
from twinledger.cli.shell.connection import Connection, connection_options, writing_options
from twinledger.cli.shell.examples import ExampledGroup
from twinledger.cli.shell.options import FILE
from twinledger.cli.shell.output import print_json, print_warnings, wants_json
from twinledger.client import Ledger, TransactionReceipt
from twinledger.client.operations import propose as propose_operation
from twinledger.client.records.consortium import ConsortiumState
from twinledger.client.wire import request
from twinledger.consensus import NodeId
from twinledger.consortium.governance.changes import (
    AdmitMember,
    Change,
    ChangeProtocol,
    ChangeRules,
    GrantNamespaces,
    RemoveMember,
)
from twinledger.consortium.operations.governance import read_grant
from twinledger.consortium.rules import RULE_RANGES
from twinledger.ledger import names
from twinledger.ledger.limits import RANGES
from twinledger.ledger.names import MemberName
from twinledger.maintenance.joining import read_join_file
from twinledger.maintenance.removals import answering_nodes, check_removal
from twinledger.v1 import governance_pb2

_NAMESPACES = click.argument("namespaces", nargs=-1, required=True, metavar="NAMESPACE...")


@click.group(cls=ExampledGroup, example="twinledger consortium plan admit join.json --devnet D")
def plan() -> None:
    """Shows what a change would do, and changes nothing."""


@click.group(cls=ExampledGroup, example="twinledger consortium propose admit join.json --devnet D")
def propose() -> None:
    """Plans a change and puts it to the vote."""


def _change(words: str) -> Callable[[Callable[..., Change]], None]:
    """Makes a function that returns a change a command of both groups; `words` are its example."""
    example = "\n".join(
        f"twinledger consortium {each.name} {words} --devnet D" for each in (plan, propose)
    )

    def register(build: Callable[..., Change]) -> None:
        @functools.wraps(build)
        def run(connection: Connection, **arguments: Any) -> None:
            group = click.get_current_context().parent
            act = _propose if group and group.command is propose else _show_plan
            act(build(**arguments), connection)

        for group, options in ((plan, connection_options), (propose, writing_options)):
            # Decorators append to this list, so each command needs a copy.
            vars(run)["__click_params__"] = list(vars(build)["__click_params__"])
            group.command(words.partition(" ")[0], example=example)(options(run))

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


@_change("rules remove_member_percent=66")
@click.argument("texts", nargs=-1, required=True, metavar="NAME=N...")
def rules(texts: tuple[str, ...]) -> Change:
    """Changes voting rules and limits, each as NAME=N."""
    numbers = sorted(named_numbers(texts, (*RULE_RANGES, *RANGES)).items())
    return ChangeRules(
        tuple(each for each in numbers if each[0] in RULE_RANGES),
        tuple(each for each in numbers if each[0] not in RULE_RANGES),
    )


@_change("protocol 2 100000")
@click.argument("version", type=click.IntRange(1, 2**32 - 1))
@click.argument("height", type=click.IntRange(1, 2**63 - 1))
def protocol(version: int, height: int) -> Change:
    """Upgrades the ledger to protocol VERSION, from block number HEIGHT on.

    Nodes whose program does not know that version stop there.
    """
    return ChangeProtocol(version, height)


@_change("grant-namespace dtmi:com:example maker")
@_NAMESPACES
@click.argument("member")
def grant_namespace(namespaces: tuple[str, ...], member: str) -> Change:
    """Lets a member register models whose ids begin with a namespace.

    Whoever could do so before no longer can. Registered models stay as they are.
    """
    return _granted(namespaces, names.member(member))


@_change("revoke-namespace dtmi:com:example")
@_NAMESPACES
def revoke_namespace(namespaces: tuple[str, ...]) -> Change:
    """Takes back the grant of a namespace. Registered models stay as they are."""
    return _granted(namespaces, "")


def _granted(namespaces: tuple[str, ...], member: str) -> GrantNamespaces:
    fields = {"namespaces": sorted(set(namespaces)), "member": member}
    return read_grant(request(governance_pb2.GrantNamespaces, **fields))


def _show_plan(change: Change, connection: Connection) -> None:
    """Plans a change and prints its effects."""

    async def work(ledger: Ledger) -> tuple[ConsortiumState, Collection[NodeId]]:
        print_warnings(await removal_warnings(ledger, change))
        return await ledger.consortium(allow_uncertified=True), await answering_nodes(ledger)

    now, answering = connection.run(work)
    planned = now.plan(change)
    if wants_json():
        print_json({**plan_json(planned, answering), "basis": basis_json(now)})
    else:
        print_basis(now)
        print_plan(planned, answering)


def _propose(change: Change, connection: Connection) -> None:
    """Plans a change and proposes exactly that plan."""

    async def work(ledger: Ledger) -> TransactionReceipt:
        now = await ledger.consortium(allow_uncertified=True)
        planned = now.plan(change)
        if not wants_json():
            print_basis(now)
        await check_removal(ledger, planned)
        answering = await answering_nodes(ledger)
        print_warnings([*namespace_warnings(planned), *quorum_warnings(planned, answering)])
        print_warnings(await removal_warnings(ledger, change))
        warn_of_one_vote(connection.co_signers)
        return await ledger.submit(propose_operation(planned.ground, planned.change))

    print_outcome(connection.run_up_to_date(work))
