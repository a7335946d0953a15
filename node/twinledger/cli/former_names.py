"""Commands and options that had other names before 1.0.0. They work, and no help lists them.

Each function adds them to one top-level command when that is loaded. The root imports this module,
so whatever is slow to import, or needs an extra, is imported where it is used.
"""

import functools
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from twinledger.cli.shell.examples import ExampledCommand
from twinledger.cli.shell.lazy_group import LazyGroup
from twinledger.cli.shell.options import FILE
from twinledger.cli.shell.output import print_answer, print_table, print_warnings, wants_json
from twinledger.ledger.errors import Code, LedgerError

if TYPE_CHECKING:
    from twinledger.client import NodeStatus

_DAY_STEPS: Final = 97
_GAUGES: Final = {
    "height": "The last height in the log.",
    "applied_height": "The last executed height.",
    "certified_height": "The height of the newest certificate.",
    "pool_transactions": "Transactions that wait here.",
    "disk_free_bytes": "Free space where the data lies.",
    "evidence_count": "Witnesses that are convicted of signing two histories.",
}


class _HiddenArgument(click.Argument):
    def get_usage_pieces(self, ctx: click.Context) -> list[str]:  # noqa: ARG002 - click's own
        return []


def _standing_for(name: str, convert: Callable[[Any], Any] = lambda value: value) -> dict[str, Any]:
    """Returns the settings of a parameter whose value becomes the default of another one."""

    def set_default(ctx: click.Context, _parameter: click.Parameter, value: Any) -> None:
        if value is not None:
            ctx.default_map = {**(ctx.default_map or {}), name: convert(value)}

    return {"callback": set_default, "is_eager": True, "expose_value": False, "required": False}


def _hidden_option(name: str, text: str, **settings: Any) -> click.Option:
    return click.Option([name], hidden=True, help=text, **settings)


def _hidden_command(group: Any, name: str) -> Callable[..., click.Command]:
    return group.command(name, cls=ExampledCommand, hidden=True)  # type: ignore[no-any-return]


def _add_identity(command: click.Command) -> None:
    command.params.append(_hidden_option("--identity", "--key", type=FILE, **_standing_for("key")))


def _genesis(group: Any) -> None:
    from twinledger.cli.consortium.genesis import genesis_json, signers_of
    from twinledger.files.signed_files import load_genesis

    _add_identity(group.commands["sign"])

    @_hidden_command(group, "check")
    @click.argument("file", type=FILE)
    def check(file: Path) -> None:
        """Exits 1 unless every member has signed. `genesis show` says who has."""
        genesis = load_genesis(file)
        if not wants_json():
            rows = [(each.name, signers_of(genesis, each.name)) for each in genesis.members]
            print_table(("MEMBER", "SIGNED BY"), rows)
        genesis.require_signed()
        print_answer(genesis_json(genesis), f"Every member signed chain {genesis.chain_id.hex()}.")


def _consortium(group: Any) -> None:
    _add_identity(group.commands["join"].commands["init"])
    out = _HiddenArgument(["former_out"], type=FILE, **_standing_for("out"))
    group.commands["profile"].params.append(out)
    _recover(group.commands["recover"])


def _recover(group: Any) -> None:
    from twinledger.cli.consortium.recover import recovery_json
    from twinledger.consortium.recovery.file import draft
    from twinledger.consortium.recovery.judging import judge_content
    from twinledger.files.signed_files import load_statement
    from twinledger.files.user_files import replace_file
    from twinledger.maintenance.joining import read_join_file
    from twinledger.maintenance.recovery_files import check_complete, read_recovery
    from twinledger.proofs.verify import at_fork

    _add_identity(group.commands["statement"])
    _add_identity(group.commands["sign"])

    @_hidden_command(group, "add")
    @click.argument("file", type=FILE)
    @click.argument("part", type=FILE)
    def add(file: Path, part: Path) -> None:
        """Adds a statement or a join file to an unsigned draft. `draft` takes all at once."""
        before = read_recovery(file)
        if before.signatures:
            raise LedgerError(Code.RECOVERY_SEALED, f"{before.signatures[0].name} has signed it")
        statements, members = list(before.statements), list(before.members)
        try:
            statements.append(load_statement(part))
        except LedgerError:
            members.append(read_join_file(part))
        after = draft(before.chain_id, before.epoch, before.fork, statements, members)
        judge_content(after, at_fork(after).consortium, after.chain_id)
        replace_file(file, after.raw)
        group.commands["show"].callback(file=file)

    @_hidden_command(group, "check")
    @click.argument("file", type=FILE)
    def check(file: Path) -> None:
        """Exits 1 unless a recovery is complete. `show` says what it lacks."""
        recovery = read_recovery(file)
        check_complete(recovery)
        text = f"Complete. Recovery {recovery.id.hex()} opens epoch {recovery.epoch}."
        print_answer(recovery_json(recovery, 0), text)


def _demo(command: click.Command) -> None:
    settings = _standing_for("short", lambda steps: steps < _DAY_STEPS)
    text = "Less than the whole day stands for --short."
    steps = _hidden_option("--steps", text, type=click.IntRange(4, _DAY_STEPS), **settings)
    command.params.append(steps)


def _node(group: Any) -> None:
    group.when_loaded["status"] = _add_metrics
    group.hidden_commands["tiles-token"] = _tiles_token


def _tiles_token() -> click.Command:
    from twinledger.cli.mirror.tiles import tiles_token
    from twinledger.cli.shell.connection import find_target
    from twinledger.credentials.certificates import to_pem
    from twinledger.files.user_files import replace_file

    print_token: Any = tiles_token.callback

    def forward(certificate: Path | None, **options: Any) -> None:
        print_token(**options)
        print_warnings(["the tiles are served by the mirror of that node, not by the node."])
        if certificate is not None:
            trusted = find_target(options["devnet"], None, options["profile"]).trusted
            node = next(each for each in trusted.nodes if each.node_id == options["node_id"])
            if not trusted.insecure:
                replace_file(certificate, to_pem(node.certificates[-1]))

    option = click.Option(["--certificate"], type=FILE, help="Write the node's certificate here.")
    return ExampledCommand(
        "tiles-token",
        callback=forward,
        params=[*tiles_token.params, option],
        help="Does what `mirror tiles-token` does.",
        hidden=True,
        json=False,
    )


def _add_metrics(command: click.Command) -> None:
    import asyncio

    from twinledger.cli.shell.connection import find_caller, find_target
    from twinledger.client.internal.connection import endpoints_named, endpoints_of
    from twinledger.maintenance.node_status import ask_status

    show: Any = command.callback

    @functools.wraps(show)
    def status(*, metrics: bool, **options: Any) -> None:
        config, name, devnet, profile = map(options.get, ("config", "name", "devnet", "profile"))
        if not metrics or (config is None) == (name is None):
            show(**options)
            return
        if config is not None:
            from twinledger.maintenance.node_folder import own_endpoints

            endpoints = own_endpoints(config)
        else:
            trusted = find_target(devnet, None, profile).trusted
            endpoints = endpoints_named(name or "", endpoints_of(trusted))
        caller = find_caller(devnet, profile, options["key"])
        _print_metrics(asyncio.run(ask_status(endpoints, caller, options["seconds"])))

    command.callback = status
    text = "Print gauges for Prometheus. The mirror's /metrics has more."
    command.params.append(_hidden_option("--metrics", text, is_flag=True))


def _print_metrics(status: "NodeStatus") -> None:
    from twinledger.client import NodeRole

    def gauge(name: str, text: str, values: Iterable[tuple[str, int | None]]) -> None:
        click.echo(f"# HELP twinledger_{name} {text}\n# TYPE twinledger_{name} gauge")
        for node, value in values:
            if value is not None:
                click.echo(f'twinledger_{name}{{node="{node}"}} {value}')

    own = status.node_id
    for name, text in _GAUGES.items():
        gauge(name, text, [(own, getattr(status, name))])
    gauge("leads", "Whether this node orders.", [(own, int(status.role is NodeRole.LEADER))])
    gauge("warnings", "What the operator should know now.", [(own, len(status.warnings))])
    text = "Days for which a node's newest certificate still counts."
    gauge("certificate_days_left", text, status.certificate_days_left.items())


def add_to(root: LazyGroup) -> None:
    """Gives the top-level commands their former names, each when it is loaded."""
    root.when_loaded |= {"genesis": _genesis, "consortium": _consortium}
    root.when_loaded |= {"demo": _demo, "node": _node}
