"""The `twinledger twin` commands that change twins. Each submits one transaction."""

import functools
from collections.abc import Callable, Collection, Iterable, Mapping
from difflib import get_close_matches
from typing import TYPE_CHECKING, Any, Final

import click

from twinledger.cli.content.arguments import holder_options, private_arguments, require_public
from twinledger.cli.content.rendering import reader_lines
from twinledger.cli.shell.answers import Answer, narrate
from twinledger.cli.shell.arguments import (
    amounts,
    assignments,
    escape_assignment,
    escape_callback,
    time_of,
    unless_assignment,
)
from twinledger.cli.shell.asking.options import ask, asking_terms, refuse_to_ask
from twinledger.cli.shell.completion import twin_argument
from twinledger.cli.shell.connection import Connection, writing_options
from twinledger.cli.shell.consent import public_option
from twinledger.cli.shell.dry_runs import dry_run_option, submit_or_simulate, write_answer
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import expected_version_option
from twinledger.cli.shell.output import warning_lines
from twinledger.cli.shell.sending import TransactionSender
from twinledger.client import (
    Code,
    Ledger,
    LedgerError,
    Operation,
    PropertyValue,
    Simulation,
    Slot,
    TransactionReceipt,
    operations,
)
from twinledger.core.inputs.values import read_sample
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import suppress_codes
from twinledger.core.ledger.escapes import escape_path, escape_twin_id, twin_name
from twinledger.core.ledger.names import Section
from twinledger.system.consent import consenting

if TYPE_CHECKING:
    from twinledger.cli.twins import public_page
else:
    public_page = deferred("twinledger.cli.twins.public_page")

type _Values = dict[str, PropertyValue]

NEGATIVE_VALUES: Final = {"ignore_unknown_options": True}
_VALUED: Final = ("values", "desired")
_COPIES_ALONE: Final = "--copies is for private values; name their readers with --for"
_ESCAPED = escape_callback(escape_assignment)
_DELETE = click.option(
    "--delete",
    multiple=True,
    callback=escape_callback(escape_path),
    metavar="PATH",
    help="Delete a reported property.",
)
_VALUES = click.argument("values", nargs=-1, callback=_ESCAPED, metavar="[PATH=VALUE]...")
_DESIRED = click.option(
    "--desired",
    multiple=True,
    callback=_ESCAPED,
    metavar="PATH=VALUE",
    help="A value that the thing should have, such as a set point.",
)
_OBSERVED = click.option(
    "--observed-at",
    callback=time_of,
    metavar="TIME",
    help="When the device observed it: a time like 2026-03-01T08:00Z, or microseconds since 1970.",
)


def submits(build: Callable[..., Operation]) -> Callable[..., Any]:
    """Turns a function that returns an operation into a command that submits it.

    The command gains `--dry-run` and `writing_options`, and answers with the receipt.
    """

    @dry_run_option
    @writing_options
    @functools.wraps(build)
    def submit(*, dry_run: bool, connection: Connection, **arguments: Any) -> Answer:
        changes = [build(**arguments)]
        return write_answer(
            connection.run(lambda ledger: submit_or_simulate(ledger, changes, dry_run=dry_run))
        )

    return submit


def value_argument[Command: Callable[..., Any]](
    name: str, default: str | None = None
) -> Callable[[Command], Command]:
    """Adds a last argument VALUE.

    Its command needs NEGATIVE_VALUES. Otherwise -4.5 would be an option.
    """

    def check(ctx: click.Context, _parameter: click.Parameter, text: str | None) -> str | None:
        if text is not None and text.startswith("-") and isinstance(read_sample(text), str):
            options = [option for parameter in ctx.command.params for option in parameter.opts]
            raise click.NoSuchOption(text, possibilities=get_close_matches(text, options, n=1))
        return text

    return click.argument(name, required=False, default=default, callback=check, metavar="[VALUE]")


def _by_path(texts: Iterable[str], prefix: str = "") -> dict[str, str]:
    """Splits PATH=VALUE arguments, whose syntax was checked."""
    parts = (text.partition("=") for text in texts)
    return {prefix + path: value for path, _, value in parts}


async def _parse_values(
    ledger: Ledger,
    twin_id: str,
    typed: Mapping[str, Any],
    model: str | None = None,
    *,
    strict: bool = False,
) -> tuple[_Values, _Values]:
    """Returns the reported and the desired values of a command, as the twin's model means them."""
    parse = functools.partial(ledger.twins.parse, twin_id, model=model, strict=strict)
    reported = await parse(_by_path(typed["values"]))
    return reported, await parse(_by_path(typed["desired"]), slot=Slot.DESIRED)


@exampled_command(
    example="""
twinledger twin create pump-7 flow=12.5 state=on --model Pump
twinledger twin create patient-3 vitals/pulse=72 --for member:maintenance
twinledger twin create tank-1 'limits={"low": 0.5, "high": 9.0}' --desired level=5.0
""",
)
@click.argument(
    "twin_id",
    metavar="TWIN",
    callback=escape_callback(functools.partial(unless_assignment, escape_twin_id)),
)
@_VALUES
@click.option(
    "--model",
    default="",
    help="What kind of thing it is: a registered model, such as dtmi:maker:Pump;1 or Pump for"
    " short, which every write must then fit. Any other name is a free label, as is label:Pump.",
)
@_DESIRED
@holder_options
@_OBSERVED
@dry_run_option
@writing_options
def create(*, dry_run: bool, connection: Connection, **typed: Any) -> Answer:
    """Creates a twin, owned by the member that signs.

    With --for all its values are private, and follow in a second transaction.
    """
    if typed["readers"] and not any(typed[name] for name in _VALUED):
        raise click.UsageError("--for makes values private, not the twin; name at least one")
    if typed["copies"] and not typed["readers"]:
        raise click.UsageError(_COPIES_ALONE)
    _creation(typed, *_values_without_model(typed))  # finds mistakes before any node is asked
    if typed["readers"]:
        return connection.run(lambda ledger: _create_private(ledger, typed, dry_run))
    twin_id = typed["twin_id"]

    async def send(ledger: Ledger) -> TransactionReceipt | Simulation:
        reported, desired = await _parse_values(ledger, twin_id, typed, typed["model"])
        return await submit_or_simulate(
            ledger, [_creation(typed, reported, desired)], dry_run=dry_run
        )

    notes = [] if twin_name(twin_id) == twin_id else [f"Its id in the ledger is `{twin_id}`."]
    return write_answer(connection.run(send), notes=notes)


def _values_without_model(typed: Mapping[str, Any]) -> tuple[_Values, _Values]:
    return assignments(typed["values"]), assignments(typed["desired"])


def _creation(typed: Mapping[str, Any], reported: _Values, desired: _Values) -> Operation:
    return operations.create_twin(
        typed["twin_id"],
        model=typed["model"],
        set=reported,
        desired=desired,
        observed_at=typed["observed_at"],
    )


async def _create_private(ledger: Ledger, typed: Mapping[str, Any], dry_run: bool) -> Answer:
    """Creates an empty twin and then puts its values, since content is staged for a twin."""
    refuse_to_ask("it would hold a private value")
    twin_id = typed["twin_id"]
    empty = _creation(typed, {}, {})
    # A mistake should leave no empty twin behind, so all is tried out first.
    reported, desired = await _parse_values(ledger, twin_id, typed, typed["model"], strict=True)
    alone = TransactionSender.alone(ledger)  # a new twin has no sign-off
    await alone.simulate(empty)
    puts = await _stage(alone, typed, reported, desired, dry_run=True)
    result: TransactionReceipt | Simulation = await alone.simulate(empty, *puts)
    if not dry_run:
        await ledger.submit(empty)
        try:
            puts = await _stage(ledger, typed, reported, desired, dry_run=False)
            result = await ledger.submit(*puts)
        except LedgerError:
            advice = f"{twin_id} was created. To try its values again, use `set`."
            narrate(warning_lines([advice]), err=True)
            raise
    return write_answer(result, notes=reader_lines(puts))


@exampled_command(
    "set",
    example="""
twinledger twin set pump-7 flow=13.0 state=on --expected-version 3
twinledger twin set pump-7 --increment starts=1 --delete note --desired flow=15.0
twinledger twin set pump-7 price=4200 --for member:maintenance
""",
)
@twin_argument
@_VALUES
@_DESIRED
@_DELETE
@click.option(
    "--increment",
    multiple=True,
    callback=_ESCAPED,
    metavar="PATH=AMOUNT",
    help="Add to a number; an absent property counts as 0.",
)
@holder_options
@click.option(
    "--public",
    is_flag=True,
    help="Send the values to every member without looking: makes an erased property public.",
)
@expected_version_option
@_OBSERVED
@click.option(
    "--unless-late",
    is_flag=True,
    help="Change nothing if a value that it replaces was observed after --observed-at. It needs "
    "protocol 2.",
)
@dry_run_option
@writing_options
def set_properties(*, dry_run: bool, connection: Connection, **typed: Any) -> Answer:
    """Changes properties of a twin, all or none.

    Deletions come first, then values, increments, and desired values. A PATH may name an object
    (site) or one of its fields (site/floor), however the object was written.

    With --for the values are private: only the readers' nodes get them, and they can be erased. A
    property that is private stays so without --for.
    """
    if not any(typed[name] for name in ("values", "desired", "delete", "increment")):
        raise click.UsageError("say what to change, such as flow=12.5")
    if typed["readers"] and (typed["delete"] or typed["increment"]):
        raise click.UsageError("--for goes with values only, not with --delete or --increment")
    if typed["readers"] and typed["public"]:
        raise click.UsageError("pass either --for or --public")
    if typed["unless_late"] and typed["observed_at"] is None:
        raise click.UsageError("--unless-late needs --observed-at")
    _update(typed, *_values_without_model(typed))  # finds mistakes before any node is asked
    twin_id = typed["twin_id"]

    async def send(ledger: Ledger) -> Answer:
        is_stated = typed["readers"] or typed["public"]
        paths = () if is_stated else await ledger.content.private_paths(twin_id)
        require_public(typed, paths, "delete", "increment")
        puts: list[Operation] = []
        if typed["readers"] or any(private_arguments(typed, name, paths) for name in _VALUED):
            plain, puts = await _split_and_stage(ledger, typed, paths, dry_run=dry_run)
            result = await submit_or_simulate(ledger, [*plain, *puts], dry_run=dry_run)
        elif typed["copies"]:
            raise click.UsageError(_COPIES_ALONE)
        else:
            update = _update(typed, *await _parse_values(ledger, twin_id, typed))
            result = await submit_or_simulate(ledger, [update], dry_run=dry_run)
        return write_answer(result, notes=reader_lines(puts))

    with consenting(typed["public"]):
        return connection.run(send)


def _update(typed: Mapping[str, Any], reported: _Values, desired: _Values) -> Operation:
    return operations.update_twin(
        typed["twin_id"],
        set=reported,
        delete=typed["delete"],
        increment=amounts(typed["increment"]),
        desired=desired,
        expected_version=typed["expected_version"],
        observed_at=typed["observed_at"],
        unless_late=typed["unless_late"],
    )


async def _split_and_stage(
    ledger: Ledger, typed: Mapping[str, Any], paths: Collection[str], *, dry_run: bool
) -> tuple[list[Operation], list[Operation]]:
    """Stages the private values; returns the operations for the public changes, and for those."""
    if typed["unless_late"]:
        raise click.UsageError("--unless-late is not for private values")
    private = {
        name: typed[name] if typed["readers"] else private_arguments(typed, name, paths)
        for name in _VALUED
    }
    public = {name: [text for text in typed[name] if text not in private[name]] for name in _VALUED}
    is_mixed = any([*public.values(), typed["delete"], typed["increment"]])
    twin_id = typed["twin_id"]
    private_reported, private_desired = await _parse_values(ledger, twin_id, private)
    plain = [_update(typed, *await _parse_values(ledger, twin_id, public))] if is_mixed else []
    version = None if is_mixed else typed["expected_version"]
    return plain, await _stage(
        ledger, typed, private_reported, private_desired, version, dry_run=dry_run
    )


async def _stage(
    ledger: Ledger,
    typed: Mapping[str, Any],
    reported: _Values,
    desired: _Values,
    expected_version: int | None = None,
    *,
    dry_run: bool,
) -> list[Operation]:
    refuse_to_ask("it would hold a private value or a file")
    return await ledger.content.stage(
        typed["twin_id"],
        reported,
        desired=desired,
        readers=typed["readers"],
        copies=typed["copies"] or 0,
        expected_version=expected_version,
        observed_at=typed["observed_at"],
        dry_run=dry_run,
    )


@exampled_command(
    example="""
twinledger twin relate pump-7 feeds tank-1 --devnet D
twinledger twin relate pump-7 feeds tank-1 medium=water length=12.5 --replace --devnet D
"""
)
@click.argument("source")
@click.argument("name")
@click.argument("other", metavar="TARGET")
@click.argument("values", nargs=-1, metavar="[KEY=VALUE]...")
@click.option("--replace", is_flag=True, help="Give an existing one exactly these properties.")
@expected_version_option
@dry_run_option
@writing_options
def relate(*, replace: bool, dry_run: bool, connection: Connection, **typed: Any) -> Answer:
    """Links one twin to another by a relationship NAME, such as feeds.

    Each KEY=VALUE is a property of the relationship, which needs protocol 2.
    """
    source = typed["source"]
    name = typed["name"]
    target = typed["other"]
    version = typed["expected_version"]
    steps = [operations.unrelate(source, name, target, expected_version=version)] if replace else []
    # This finds mistakes before any node is asked.
    plain = operations.relate(source, name, target, properties=assignments(typed["values"])).relate

    async def send(ledger: Ledger) -> TransactionReceipt | Simulation:
        prefix = f"{plain.name}/"
        texts = _by_path(typed["values"], prefix)
        parsed = await ledger.twins.parse(plain.source_id, texts, slot=Slot.RELATIONSHIP)
        values = {path.removeprefix(prefix): value for path, value in parsed.items()}
        added = operations.relate(
            source, name, target, expected_version=None if replace else version, properties=values
        )
        return await submit_or_simulate(ledger, [*steps, added], dry_run=dry_run)

    return write_answer(connection.run(send))


@exampled_command(example="twinledger twin unrelate pump-7 feeds tank-1 --devnet D")
@click.argument("source")
@click.argument("name")
@click.argument("other", metavar="TARGET")
@expected_version_option
@submits
def unrelate(source: str, name: str, other: str, expected_version: int | None) -> Operation:
    """Removes a relationship."""
    return operations.unrelate(source, name, other, expected_version=expected_version)


@exampled_command(example="twinledger twin retire pump-7 --successor pump-8 --devnet D")
@twin_argument
@click.option("--successor", default="", metavar="TWIN", help="The twin that replaces it.")
@expected_version_option
@submits
def retire(twin_id: str, successor: str, expected_version: int | None) -> Operation:
    """Retires a twin: it stays readable for ever, but its properties can no longer change."""
    return operations.retire_twin(twin_id, successor=successor, expected_version=expected_version)


@exampled_command(
    example="""
twinledger twin migrate pump-7 'dtmi:maker:Pump;2' --dry-run
twinledger twin migrate pump-7 'dtmi:maker:Pump;2' serial=A17 --delete note --unrelate feeds/tank-1
""",
)
@twin_argument
@click.argument("model")
@_VALUES
@_DESIRED
@_DELETE
@click.option("--delete-desired", multiple=True, metavar="PATH", help="Delete a desired property.")
@click.option("--unrelate", multiple=True, metavar="NAME/TARGET", help="Remove a relationship.")
@public_option
@dry_run_option
@writing_options
def migrate(*, dry_run: bool, connection: Connection, **typed: Any) -> Answer:
    """Moves a twin to another version of its MODEL, or gives it its first one.

    The changes that make it fit are a part of the same transaction. If anything still does not fit,
    nothing changes, and all of that is listed. Begin with --dry-run.
    """
    twin_id = typed["twin_id"]
    deletions = [
        operations.delete_property(path, Section.DESIRED) for path in typed["delete_desired"]
    ]

    async def send(ledger: Ledger) -> TransactionReceipt | Simulation:
        if any(typed[name] for name in _VALUED) and not typed["public"]:
            require_public(typed, await ledger.content.private_paths(twin_id), *_VALUED)
        _values_without_model(typed)  # checks their syntax
        model = typed["model"]
        with suppress_codes(Code.MODEL_NOT_FOUND):  # the migration explains that
            model = (await ledger.models.get(model)).model.id
        reported, desired = await _parse_values(ledger, twin_id, typed, model)
        await public_page.warn_if_page_ends(ledger, connection.target, twin_id, model=model)
        changes: dict[str, Any] = {
            "set": reported,
            "desired": desired,
            "delete": typed["delete"],
            "unrelate": typed["unrelate"],
        }
        if asking_terms():
            await ask(ledger, await ledger.prepare.migrate(twin_id, model, deletions, **changes))
        return await ledger.twins.migrate(
            twin_id, model, deletions, **changes, dry_run=dry_run, public=typed["public"]
        )

    with consenting(typed["public"]):
        return write_answer(connection.run(send))
