"""The table of top-level commands, each with its module and the extra that it needs."""

import click

from twinledger.cli import former_names
from twinledger.cli.shell.lazy_group import LazyCommand, LazyGroup

_HERE = "twinledger.cli"

_TRYING = "To try it out"
_USING = "Everyday commands"
_CHECKING = "For auditors and lawyers"
_ADMINISTERING = "For a company's admins"
_OPERATING = "For operators"
_RARE = "Less often needed"

COMMANDS = {
    "devnet": LazyCommand(
        f"{_HERE}.local.devnet", "devnet", "node", "Run a trial ledger on this machine.", _TRYING
    ),
    "demo": LazyCommand(
        f"{_HERE}.local.demo", "demo", "demo", "Watch one of six stories on a new ledger.", _TRYING
    ),
    "twin": LazyCommand(
        f"{_HERE}.twins.group", "twin", "client", "Create, change, read and prove twins.", _USING
    ),
    "import": LazyCommand(
        f"{_HERE}.exchange.importing",
        "import_files",
        "client",
        "Bring samples, twins and models in from files.",
        _USING,
    ),
    "export": LazyCommand(
        f"{_HERE}.exchange.exporting",
        "export",
        "client",
        "Take twins, models and samples out, as an archive or as tables.",
        _USING,
    ),
    "model": LazyCommand(
        f"{_HERE}.models", "model", "client", "Define the types of twins.", _USING
    ),
    "rule": LazyCommand(
        f"{_HERE}.rules.group",
        "rule",
        "client",
        "Agree on rules that act by themselves.",
        _USING,
    ),
    "alarm": LazyCommand(
        f"{_HERE}.alarms", "alarm", "client", "List raised events, and close them.", _USING
    ),
    "access": LazyCommand(
        f"{_HERE}.twins.access", "access", "client", "Decide who may read or change a twin.", _USING
    ),
    "approval": LazyCommand(
        f"{_HERE}.approvals", "approval", "client", "Answer changes that wait for approval.", _USING
    ),
    "publish": LazyCommand(
        f"{_HERE}.publishing.group",
        "publish",
        "mirror",
        "Give your products a page that anybody with their label can open.",
        _USING,
    ),
    "verify": LazyCommand(
        f"{_HERE}.verify", "verify", "client", "Check a proof file, offline.", _CHECKING
    ),
    "verifier": LazyCommand(
        f"{_HERE}.verifier",
        "verifier",
        "client",
        "Write a web page that checks proof files, offline.",
        _CHECKING,
    ),
    "block": LazyCommand(
        f"{_HERE}.transactions.block",
        "block_commands",
        "client",
        "Read the numbered batches in which changes are recorded.",
        _CHECKING,
    ),
    "identity": LazyCommand(
        f"{_HERE}.consortium.identity",
        "identity",
        "client",
        "Register and revoke your company's people and devices.",
        _ADMINISTERING,
    ),
    "consortium": LazyCommand(
        f"{_HERE}.consortium.group",
        "consortium",
        "client",
        "Join, see the members, and vote on members and limits.",
        _ADMINISTERING,
    ),
    "genesis": LazyCommand(
        f"{_HERE}.consortium.genesis",
        "genesis",
        "client",
        "Found a new ledger with other companies.",
        _ADMINISTERING,
    ),
    "node": LazyCommand(
        f"{_HERE}.nodes.group",
        "node",
        "client",
        "Set up, run, back up and check your company's server.",
        _OPERATING,
    ),
    "mirror": LazyCommand(
        f"{_HERE}.mirror.group",
        "mirror",
        "client",
        "Run your company's explorer, REST interface and SQL copy.",
        _OPERATING,
    ),
    "connect": LazyCommand(
        f"{_HERE}.connect",
        "connect",
        "connectors",
        "Connect a plant's machines to the ledger.",
        _OPERATING,
    ),
    "prediction": LazyCommand(
        f"{_HERE}.mirror.predictions",
        "prediction",
        "mirror",
        "Compare forecasts and anomaly scores with what happened.",
        _RARE,
    ),
    "content": LazyCommand(
        f"{_HERE}.content.status",
        "content",
        "client",
        "See who holds private values and files, and who erased them.",
        _RARE,
    ),
    "tx": LazyCommand(
        f"{_HERE}.transactions.tx",
        "tx",
        "client",
        "Send changes (transactions) from a file; look up their outcome.",
        _RARE,
    ),
    "keygen": LazyCommand(
        f"{_HERE}.consortium.keygen",
        "keygen",
        "client",
        "Make a key with which a person or device signs.",
        _RARE,
    ),
    "token": LazyCommand(
        f"{_HERE}.nodes.token",
        "token",
        "client",
        "Print what a tool such as grpcurl needs to call a node.",
        _RARE,
    ),
    "sim": LazyCommand(
        f"{_HERE}.local.sim",
        "sim",
        "client",
        "Test twinledger itself against simulated crashes.",
        _RARE,
    ),
}


def _print_version(context: click.Context, _option: click.Parameter, wanted: bool) -> None:
    if wanted and not context.resilient_parsing:
        from importlib.metadata import version

        from twinledger.compiled import FORM

        click.echo(f"twinledger, version {version('twinledger')}, {FORM}")
        context.exit()


@click.group(
    cls=LazyGroup,
    lazy_commands=COMMANDS,
    context_settings={"help_option_names": ["-h", "--help"]},
    example="""
# Start a trial ledger in the folder D, create a twin, and read it:
twinledger devnet up --dir D --detach
twinledger twin create pump-7 flow=12.5 --devnet D
twinledger twin get pump-7 --devnet D

# Learn more about any command, and stop the trial ledger when you are done:
twinledger twin --help
twinledger devnet down --dir D
""",
)
@click.option(
    "--version",
    is_flag=True,
    expose_value=False,
    is_eager=True,
    callback=_print_version,
    help="Show the version, and whether it runs compiled, and exit.",
)
def root() -> None:
    """Keeps one shared record (a ledger) of machines and other things for several companies.

    Each thing has an entry (its twin), each company (a member) runs a server (a node) with a copy,
    and every change is signed, so that anyone can later prove who wrote what and when.
    """


former_names.add_to(root)
