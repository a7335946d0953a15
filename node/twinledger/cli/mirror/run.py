"""`twinledger mirror run`: turns the options into settings, and runs the portal with them."""

import asyncio
import os
import shlex
import sys
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from twinledger.cli.mirror.options import (
    Files,
    logins_option,
    mirror_options,
    require_known_variables,
    source_of,
)
from twinledger.cli.shell.advice import DEVNET_VARIABLE, next_command
from twinledger.cli.shell.connection import Connection
from twinledger.cli.shell.examples import exampled_command
from twinledger.cli.shell.options import DIRECTORY, FILE, rare_option
from twinledger.cli.shell.profiles import from_environment
from twinledger.core.ledger import names
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.devnet.layout import Layout
from twinledger.devnet.mirror import is_wanted_open
from twinledger.portal.access_log import ACCESS_FILE
from twinledger.portal.signing.keys import DEFAULT_FOLDER, Keys
from twinledger.portal.web import owner
from twinledger.portal.web.logins import read as read_logins
from twinledger.portal.web.public_url import PublicUrl
from twinledger.portal.web.settings import DEFAULT_ADDRESS, LOGINS_FILE, SSO_RETURN_PATH, Settings
from twinledger.server.logs import configure_logs
from twinledger.system.files import platform
from twinledger.system.files.extras import production_refused
from twinledger.system.files.user_files import errors_naming

if TYPE_CHECKING:
    from twinledger.mirror.following.link import Source


@dataclass(frozen=True, slots=True)
class _Options:
    """The options of `run`, which its help describes."""

    listen: str
    probes: str | None
    tls_certificate: Path | None
    tls_key: Path | None
    is_open: bool
    require_login: bool
    public_url: str | None
    sso: Path | None
    logins: Path | None
    allow_origin: tuple[str, ...]
    sign: bool
    keys: Path | None
    allow_admin_key: tuple[str, ...]
    webhooks: Path | None
    access_log: Path | None
    no_triggers: bool
    copy_when_behind: bool
    lake: str | None
    lake_every: int
    sql_keep: str | None
    series_quota_mib: int | None


@exampled_command(example="twinledger mirror run --profile auditor.toml", json=False)
@mirror_options
@click.option(
    "--listen",
    default=DEFAULT_ADDRESS,
    show_default=True,
    metavar="HOST:PORT",
    help="Serve here; port 0 takes a free one. Beyond this machine it needs TLS.",
)
@rare_option(
    "--probes", metavar="HOST:PORT", help="Serve /livez and /readyz here, without TLS or a login."
)
@click.option("--tls-certificate", type=FILE, help="The certificate for HTTPS, with its chain.")
@click.option("--tls-key", type=FILE, help="That certificate's private key.")
@rare_option(
    "--open",
    "is_open",
    is_flag=True,
    help="Demand no login: every user of this machine reads everything, private values too."
    " Only on loopback.",
)
@rare_option(
    "--require-login",
    is_flag=True,
    help="Act as if other machines could reach it: start only if it has a login, demand one for"
    " /readyz too, and make no link for a devnet.",
)
@click.option(
    "--public-url",
    metavar="URL",
    help="Its address behind a proxy, such as https://example.com/ledger.",
)
@click.option("--sso", type=FILE, help="Offer single sign-on as this TOML file says.")
@logins_option
@rare_option(
    "--allow-origin",
    multiple=True,
    metavar="ORIGIN",
    help="Let pages of this origin, such as http://localhost:3000, call REST and AAS. Repeatable.",
)
@click.option(
    "--sign",
    is_flag=True,
    help="Sign for the logins and tokens that were added with --sign. With --devnet and"
    " without --keys, also sign as any of its identities for whoever has the devnet's link.",
)
@click.option(
    "--keys",
    type=DIRECTORY,
    help=f"The folder of their key files. [default: {DEFAULT_FOLDER} in the mirror's folder]",
)
@rare_option(
    "--allow-admin-key",
    multiple=True,
    metavar="MEMBER/NAME",
    help="Sign as this admin too, although it could take the member over. Repeatable.",
)
@click.option(
    "--webhooks",
    type=FILE,
    help="Post events as this file says. [default: webhooks.toml in the mirror's folder, if any]",
)
@rare_option(
    "--access-log",
    type=FILE,
    help=f"Log who reads and signs. [default with --sign: {ACCESS_FILE} in the mirror's folder]",
)
@rare_option(
    "--no-triggers",
    is_flag=True,
    help="Send nothing: leave the rules that are due to other mirrors.",
)
@rare_option(
    "--copy-when-behind",
    is_flag=True,
    help="Copy the state instead of executing missed blocks, and answer no query meanwhile.",
)
@click.option(
    "--lake",
    metavar="LOCATION",
    help="Keep the samples as Iceberg tables too, in a folder or at s3://BUCKET/PREFIX.",
)
@rare_option(
    "--lake-every",
    type=click.IntRange(1, 86_400),
    default=60,
    show_default=True,
    metavar="SECONDS",
    help="How often new samples go there.",
)
@rare_option(
    "--sql-keep",
    metavar="DAYS",
    help="Let public samples older than this, such as 90d, leave the database for the lake.",
)
@rare_option(
    "--series-quota-mib",
    type=click.IntRange(0),
    metavar="MIB",
    help="The room for the private samples of each other member, and for their alarms."
    " [default: a quarter of the disk]",
)
def run(connection: Connection, files: Files, **given: Any) -> None:
    """Runs a mirror until it receives SIGTERM or Ctrl-C.

    It follows the node of its identity's member, or the one that --node names, and no other. The
    identity must be an auditor or an admin. It prints its address, and logs JSON lines to standard
    error. It also starts while its node or its database is down, and waits for them. Unless you
    give --timeout, it waits 10 seconds for an answer of its node, not the 30 of other commands.

    It serves nothing without a login, which `twinledger mirror login add` makes. For a devnet it
    makes a token, and prints a link that carries it.

    With that identity it triggers the rules that are due, such as an alarm of silence.

    A variable such as TWINLEDGER_MIRROR__TLS_KEY, with two underscores, stands in for an option.
    """
    require_known_variables()
    options = _Options(**given)
    probes = _probes_address(options.probes)
    settings = _web_settings(options, files)
    _require_linux_if_reachable(settings)
    source = source_of(connection)
    keys = _signing_keys(connection, files, options.sign, options.keys, options.allow_admin_key)
    settings = _with_login_rule(settings, connection, files, keys)
    _serve(source, files, settings, probes, keys, options)


def _web_settings(options: _Options, files: Files) -> Settings:
    return Settings(
        options.listen,
        options.logins or files.folder / LOGINS_FILE,
        options.tls_certificate,
        options.tls_key,
        options.require_login,
        options.allow_origin,
        public_url=None if options.public_url is None else PublicUrl.parse(options.public_url),
        sso=options.sso,
        is_open=options.is_open,
    )


def _serve(
    source: "Source",
    files: Files,
    settings: Settings,
    probes: tuple[str, int] | None,
    keys: Keys | None,
    options: _Options,
) -> None:
    access_file = options.access_log
    if options.sign:
        access_file = access_file or files.folder / ACCESS_FILE
        # Imports keep notes, and a service or a container has no home to write to.
        os.environ.setdefault("XDG_STATE_HOME", str(files.folder))
    from twinledger.cli.mirror.iceberg import lake_settings
    from twinledger.portal import running  # slow to import

    tables = lake_settings(files.folder, options.lake, options.lake_every, options.sql_keep)
    quota_mib = options.series_quota_mib
    configure_logs(source.identity.name, "info", hides_error_texts=True)
    mirror = running.run(
        source,
        files.folder,
        files.database,
        settings,
        partial(_announce, settings, files.folder),
        probes,
        sends_triggers=not options.no_triggers,
        copies_when_behind=options.copy_when_behind,
        keys=keys,
        webhooks_file=options.webhooks,
        access_file=access_file,
        lake=tables,
        series_quota_bytes=None if quota_mib is None else quota_mib << 20,
    )
    asyncio.run(mirror)


def _probes_address(probes: str | None) -> tuple[str, int] | None:
    if probes is None:
        return None
    if not names.is_address(probes):
        raise LedgerError(Code.CONFIG_INVALID, "--probes is HOST:PORT, such as 0.0.0.0:7481")
    return names.host_and_port(probes)


def _require_linux_if_reachable(settings: Settings) -> None:
    if not platform.is_linux() and (settings.public_url or not settings.host.is_loopback):
        raise production_refused("mirror")


def _with_login_rule(
    settings: Settings, connection: Connection, files: Files, signing: Keys | None
) -> Settings:
    """Closes a mirror that signs with real keys, and lets a devnet's owner in."""
    if signing and not signing.is_trial:
        settings = replace(settings, require_login=True)
    if settings.is_local and _follows_open_devnet(connection):
        settings = replace(settings, is_open=True)
    if connection.target.devnet and settings.is_local:
        settings = replace(settings, owner_token=owner.token_in(files.folder))
    return settings


def _follows_open_devnet(connection: Connection) -> bool:
    """Returns whether the user wants a devnet's mirrors open, and this ledger is that devnet.

    So the variable, left in a shell, opens no mirror of a real ledger.
    """
    if not is_wanted_open():
        return False
    if connection.target.devnet:
        return True
    folder = from_environment(DEVNET_VARIABLE)
    return folder is not None and Layout.load(folder).chain_id == connection.target.trusted.chain_id


def _signing_keys(
    connection: Connection, files: Files, sign: bool, folder: Path | None, admins: tuple[str, ...]
) -> Keys | None:
    """Returns the keys with which the mirror signs; None without --sign."""
    if not sign:
        if folder or admins:
            raise LedgerError(Code.CONFIG_INVALID, "--keys and --allow-admin-key need --sign")
        return None
    member = source_of(connection).identity.member
    devnet = connection.target.devnet
    if devnet and folder is None:
        return Keys(devnet.path / DEFAULT_FOLDER, member, is_trial=True)
    if folder is None:
        folder = files.folder / DEFAULT_FOLDER
        with errors_naming(folder):
            files.folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            folder.mkdir(mode=0o700, exist_ok=True)
    if not folder.is_dir():
        raise LedgerError(Code.CONFIG_INVALID, f"--keys: {folder} is not a folder")
    return Keys(folder.absolute(), member, frozenset(map(names.identity, admins)))


def _announce(settings: Settings, folder: Path, url: str) -> None:
    proxy = f" for the proxy at {settings.public_url}/" if settings.public_url else ""
    click.echo(f"The mirror serves at {url}{proxy}")
    if settings.sso:
        click.echo(f"Its redirect address is {settings.public_url}{SSO_RETURN_PATH}")
    elif advice := _how_to_log_in(settings, folder, url):
        click.echo(advice)


def _how_to_log_in(settings: Settings, folder: Path, url: str) -> str | None:
    """Returns what an operator needs to get in; None if the mirror has ordinary logins."""
    if settings.is_open:
        return "It is open: every user of this machine can read everything there."
    if settings.owner_token and sys.stdout.isatty():
        return f"This link logs you in: {owner.link(url, settings.owner_token)}"
    if settings.owner_token:  # the output may be a log, which must not hold the token
        link = owner.link(url, "TOKEN")
        return f"Log in at {link} with the TOKEN in {folder / owner.TOKEN_FILE}"
    if settings.logins is None or read_logins(settings.logins):
        return None
    command = next_command(Step.ADD_LOGIN, folder=folder)
    if settings.logins != folder / LOGINS_FILE:
        command += f" --logins {shlex.quote(str(settings.logins))}"
    return f"It has no login yet, and shows nothing without one. Add one while it runs: {command}"
