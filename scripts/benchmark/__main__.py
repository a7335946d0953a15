"""The command line of scripts/bench. A benchmark is imported only when it is run."""

import signal
from importlib import import_module
from typing import Final

import click

_HELP: Final = ("-h", "--help")
_ENDINGS: Final = (signal.SIGTERM, signal.SIGHUP)

DEFAULT: Final = "speed"
COMMANDS: Final = {
    DEFAULT: "speed.main",
    "all": "everything",
    "targets": "targets.main",
    "overload": "speed.overload",
    "prepare": "speed.preparing",
    "report": "speed.reporting",
    "failover": "cluster.failover",
    "distance": "cluster.distance",
    "reads": "cluster.reads",
    "telemetry": "cluster.telemetry",
    "plant": "plant.main",
    "import": "cluster.imports",
    "ifc": "cluster.buildings",
    "connectors": "cluster.connectors",
    "kafka": "cluster.kafka",
    "opcua": "cluster.opcua",
    "steady": "cluster.steady",
    "memory": "cluster.memory",
    "content": "cluster.content",
    "fixture": "cluster.fixture",
    "startup": "cluster.startup",
    "clients": "cluster.clients",
    "hostile": "hostile.main",
    "mirror": "mirror.main",
    "gaps": "mirror.gaps",
    "lake": "lake.main",
    "audit": "parts.audits",
    "disk": "parts.disk",
    "models": "parts.models",
    "proofs": "parts.proofs",
    "rules": "parts.rules",
    "storage": "parts.storage",
    "trees": "parts.trees",
    "votes": "parts.votes",
}
"""For each subcommand, the module whose `main` it is."""


class Benchmarks(click.Group):
    """The subcommands, of which the first is the default."""

    def list_commands(self, ctx: click.Context) -> list[str]:  # noqa: ARG002 - click's signature
        """Returns the names of the subcommands."""
        return list(COMMANDS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:  # noqa: ARG002
        """Imports and returns a subcommand; None if there is no such."""
        if cmd_name not in COMMANDS:
            return None
        command: click.Command = import_module(f"scripts.benchmark.{COMMANDS[cmd_name]}").main
        return command

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Parses the arguments, as those of the default subcommand unless they name one."""
        if not args or (args[0].startswith("-") and args[0] not in _HELP):
            compares = any(each.partition("=")[0] == "--against" for each in args)
            args = ["targets" if compares else DEFAULT, *args]
        return super().parse_args(ctx, args)


@click.group(cls=Benchmarks, context_settings={"help_option_names": _HELP, "terminal_width": 100})
def main() -> None:
    """Measures this ledger. See docs/benchmarks.md.

    Without a command it runs `speed`, and takes the options that `speed --help` lists. With
    --against it runs `targets`.
    """


def interrupt_on_termination() -> None:
    """Makes `kill` and a closed terminal act like Ctrl-C, which stops the nodes and removes data.

    Only the first signal counts: `timeout` sends two, and the second would interrupt the cleaning.
    """

    def interrupt(*_: object) -> None:
        for number in _ENDINGS:
            signal.signal(number, lambda *_: None)
        raise KeyboardInterrupt

    for number in _ENDINGS:
        if signal.getsignal(number) != signal.SIG_IGN:  # as under nohup
            signal.signal(number, interrupt)


if __name__ == "__main__":
    interrupt_on_termination()
    main(prog_name="scripts/bench")
