"""The command line of scripts/bench. A benchmark is imported only when it is run."""

from importlib import import_module
from typing import Final

import click

DEFAULT: Final = "speed"
COMMANDS: Final = {
    DEFAULT: "speed.main",
    "overload": "speed.overload",
    "prepare": "speed.preparing",
    "report": "speed.reporting",
    "failover": "cluster.failover",
    "distance": "cluster.distance",
    "reads": "cluster.reads",
    "telemetry": "cluster.telemetry",
    "hostile": "hostile.main",
    "mirror": "mirror.main",
    "audit": "parts.audits",
    "disk": "parts.disk",
    "models": "parts.models",
    "proofs": "parts.proofs",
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
        if not args or (args[0].startswith("-") and args[0] != "--help"):
            args = [DEFAULT, *args]
        return super().parse_args(ctx, args)


@click.group(cls=Benchmarks)
def main() -> None:
    """Measures this ledger; without a subcommand, its speed. See docs/benchmarks.md."""


if __name__ == "__main__":
    main(prog_name="scripts/bench")
