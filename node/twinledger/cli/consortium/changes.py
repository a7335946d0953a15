"""`consortium plan` and `consortium propose`: preview a change, or put it to the vote."""

from collections.abc import Callable, Collection
from pathlib import Path
from typing import Any

import click

from twinledger.cli.consortium.rendering import (
    basis_json,
    namespace_warnings,
    plan_json,
    print_basis,
    print_plan,
    quorum_warnings,
    receipt_text,
)
from twinledger.cli.content.warnings import removal_warnings
from twinledger.cli.shell.connection import Connection, connection_options
from twinledger.cli.shell.examples import ExampledCommand, ExampledGroup
from twinledger.cli.shell.options import FILE, json_option
from twinledger.cli.shell.output import print_json, print_warnings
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
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.limits import RANGES
from twinledger.ledger.names import MemberName
from twinledger.maintenance.joining import read_join_file
from twinledger.maintenance.removals import answering_nodes, check_removal
from twinledger.v1 import governance_pb2

Act = Callable[[Change, bool, Connection], None]

_NAMESPACES = click.argument("namespaces", nargs=-1, required=True, metavar="NAMESPACE...")


def changes(name: str, act: Act, description: str) -> click.Group:
    """Returns a group with one command for each kind of change; each passes it to `act`."""
    group = ExampledGroup(
        name, help=description, example=f"twinledger consortium {name} admit join.json --devnet D"
    )
    for command in (_admit, _remove, _rules, _protocol, _grant, _revoke):
        group.add_command(command(name, act))
    return group


def _admit(group: str, act: Act) -> click.Command:
    def admit(join_file: Path, as_json: bool, connection: Connection) -> None:
        """Admits the member of a join file."""
        act(AdmitMember(read_join_file(join_file).raw), as_json, connection)

    arguments = click.argument("join_file", type=FILE)
    return _command(arguments(admit), f"twinledger consortium {group} admit join.json --devnet D")


def _remove(group: str, act: Act) -> click.Command:
    def remove(member: str, as_json: bool, connection: Connection) -> None:
        """Removes a member with its node and its identities."""
        act(RemoveMember(MemberName(member)), as_json, connection)

    argument = click.argument("member")
    return _command(argument(remove), f"twinledger consortium {group} remove maker --devnet D")


def _rules(group: str, act: Act) -> click.Command:
    def rules(numbers: tuple[str, ...], as_json: bool, connection: Connection) -> None:
        """Changes rules and limits, each as NAME=N."""
        act(_changed(numbers), as_json, connection)

    argument = click.argument("numbers", nargs=-1, required=True, metavar="NAME=N...")
    example = f"twinledger consortium {group} rules remove_member_percent=66 --devnet D"
    return _command(argument(rules), example)


def _protocol(group: str, act: Act) -> click.Command:
    def protocol(version: int, height: int, as_json: bool, connection: Connection) -> None:
        """Upgrades the ledger to protocol VERSION, from block number HEIGHT on.

        Nodes whose program does not know that version stop there.
        """
        act(ChangeProtocol(version, height), as_json, connection)

    with_height = click.argument("height", type=click.IntRange(1, 2**63 - 1))(protocol)
    with_both = click.argument("version", type=click.IntRange(1, 2**32 - 1))(with_height)
    return _command(with_both, f"twinledger consortium {group} protocol 2 100000 --devnet D")


def _grant(group: str, act: Act) -> click.Command:
    def grant_namespace(
        namespaces: tuple[str, ...], member: str, as_json: bool, connection: Connection
    ) -> None:
        """Lets a member register models whose ids begin with a namespace.

        Whoever could do so before no longer can. Registered models stay as they are.
        """
        act(_granted(namespaces, names.member(member)), as_json, connection)

    example = f"twinledger consortium {group} grant-namespace dtmi:com:example maker --devnet D"
    return _command(_NAMESPACES(click.argument("member")(grant_namespace)), example)


def _revoke(group: str, act: Act) -> click.Command:
    def revoke_namespace(
        namespaces: tuple[str, ...], as_json: bool, connection: Connection
    ) -> None:
        """Takes back the grant of a namespace. Registered models stay as they are."""
        act(_granted(namespaces, ""), as_json, connection)

    example = f"twinledger consortium {group} revoke-namespace dtmi:com:example --devnet D"
    return _command(_NAMESPACES(revoke_namespace), example)


def _granted(namespaces: tuple[str, ...], member: str) -> GrantNamespaces:
    fields = {"namespaces": sorted(set(namespaces)), "member": member}
    return read_grant(request(governance_pb2.GrantNamespaces, **fields))


def _command(function: Callable[..., Any], example: str) -> click.Command:
    decorated = json_option(connection_options(function))
    return click.command(cls=ExampledCommand, example=example)(decorated)


def _changed(numbers: tuple[str, ...]) -> ChangeRules:
    rules: dict[str, int] = {}
    limits: dict[str, int] = {}
    for text in numbers:
        name, _, number = text.partition("=")
        into = rules if name in RULE_RANGES else limits
        if name not in RULE_RANGES.keys() | RANGES.keys() or not number.isdecimal():
            known = ", ".join((*RULE_RANGES, *RANGES))
            raise LedgerError(
                Code.BAD_REQUEST, f"{text!r} is not NAME=NUMBER; the names are {known}"
            )
        into[name] = int(number)
    return ChangeRules(tuple(sorted(rules.items())), tuple(sorted(limits.items())))


def show_plan(change: Change, as_json: bool, connection: Connection) -> None:
    """Plans a change and prints its effects."""

    async def work(ledger: Ledger) -> tuple[ConsortiumState, Collection[NodeId]]:
        print_warnings(await removal_warnings(ledger, change))
        return await ledger.consortium(allow_uncertified=True), await answering_nodes(ledger)

    now, answering = connection.run(work)
    planned = now.plan(change)
    if as_json:
        print_json({**plan_json(planned, answering), "basis": basis_json(now)})
    else:
        print_basis(now)
        print_plan(planned, answering)


def propose(change: Change, as_json: bool, connection: Connection) -> None:
    """Plans a change and proposes exactly that plan."""

    async def work(ledger: Ledger) -> TransactionReceipt:
        now = await ledger.consortium(allow_uncertified=True)
        planned = now.plan(change)
        if not as_json:
            print_basis(now)
        await check_removal(ledger, planned)
        answering = await answering_nodes(ledger)
        for warning in (*namespace_warnings(planned), *quorum_warnings(planned, answering)):
            click.echo(f"Warning: {warning}", err=True)
        print_warnings(await removal_warnings(ledger, change))
        return await ledger.submit(propose_operation(planned.ground, planned.change))

    receipt = connection.run_up_to_date(work)
    if as_json:
        print_json(receipt)
    else:
        click.echo(receipt_text(receipt))
