"""The table of top-level commands, each with its module and the extra that it needs."""

from typing import Final

import click

from twinledger.cli.shell.lazy_group import LazyCommand, LazyGroup

COMMANDS: Final = {
    "devnet": LazyCommand("local.devnet", "Run a trial ledger on this machine.", "node"),
    "demo": LazyCommand("local.demo", "Watch one of six stories on a new ledger.", "demo"),
    "twin": LazyCommand("twins.group", "Create, change, read and prove twins."),
    "import": LazyCommand(
        "bulk.importing:import_files", "Bring samples, twins and models in from files."
    ),
    "export": LazyCommand(
        "bulk.exporting", "Take twins, models and samples out, as an archive or as tables."
    ),
    "model": LazyCommand("models", "Define the types of twins."),
    "rule": LazyCommand("rules.group", "Agree on rules that act by themselves."),
    "alarm": LazyCommand("alarms", "List raised events, and close them."),
    "access": LazyCommand("twins.access", "Decide who may read or change a twin."),
    "approval": LazyCommand("approvals", "Answer changes that wait for approval."),
    "publish": LazyCommand(
        "publishing.group",
        "Give your products a page that anybody with their label can open.",
        "mirror",
    ),
    "verify": LazyCommand("verify", "Check a proof file, offline."),
    "verifier": LazyCommand("verifier", "Write a web page that checks proof files, offline."),
    "block": LazyCommand(
        "transactions.block:block_commands",
        "Read the numbered batches in which changes are recorded.",
    ),
    "identity": LazyCommand(
        "consortium.identity", "Register and revoke your company's people and devices."
    ),
    "consortium": LazyCommand(
        "consortium.group", "Join, see the members, and vote on members and limits."
    ),
    "genesis": LazyCommand("consortium.genesis", "Found a new ledger with other companies."),
    "node": LazyCommand("nodes.group", "Set up, run, back up and check your company's server."),
    "mirror": LazyCommand(
        "mirror.group", "Run your company's explorer, REST interface and SQL copy."
    ),
    "connect": LazyCommand(
        "connect.group", "Connect a plant's machines to the ledger.", "connectors"
    ),
    "prediction": LazyCommand(
        "mirror.predictions", "Compare forecasts and anomaly scores with what happened.", "mirror"
    ),
    "content": LazyCommand(
        "content.status", "See who holds private values and files, and who erased them."
    ),
    "tx": LazyCommand(
        "transactions.tx", "Send changes (transactions) from a file; look up their outcome."
    ),
    "keygen": LazyCommand("consortium.keygen", "Make a key with which a person or device signs."),
    "token": LazyCommand("nodes.token", "Print what a tool such as grpcurl needs to call a node."),
    "sim": LazyCommand("local.sim", "Test twinledger itself against simulated crashes."),
}
HEADINGS: Final = {
    "To try it out": "devnet demo",
    "Everyday commands": "twin import export model rule alarm access approval publish",
    "For auditors and lawyers": "verify verifier block",
    "For a company's admins": "identity consortium genesis",
    "For operators": "node mirror connect",
    "Less often needed": "prediction content tx keygen token sim",
}


def _print_version(context: click.Context, _option: click.Parameter, wanted: bool) -> None:
    if wanted and not context.resilient_parsing:
        from importlib.metadata import version

        from twinledger.compiled import FORM

        click.echo(f"twinledger, version {version('twinledger')}, {FORM}")
        context.exit()


@click.group(
    cls=LazyGroup,
    headings=HEADINGS,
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
