"""The node's own settings: one TOML file and the environment, checked before anything is opened."""

import os
from contextlib import suppress
from pathlib import Path
from typing import Annotated, Final

from pydantic import AfterValidator, Field, NonNegativeInt, RootModel, StringConstraints

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import IDENTITY_PATTERN
from twinledger.server.storage.chain.changed_records import KEPT_CHANGES_BYTES
from twinledger.server.storage.chain.store import KEPT_HEIGHTS
from twinledger.server.storage.content.room import MARGIN_BYTES, QUOTA_BYTES, Margin
from twinledger.server.storage.content.segment_store import SegmentStore
from twinledger.server.storage.content.store import ContentStore
from twinledger.server.storage.disk.room import free_bytes
from twinledger.system.files.settings import (
    Section,
    read_settings,
    setting_variables,
    spelling_warnings,
    variables_of,
)
from twinledger.system.files.user_files import errors_naming

Address = Annotated[str, StringConstraints(pattern=r"^[A-Za-z0-9.\-\[\]:]+:[0-9]{1,5}$")]

_WRITTEN: Final = (("node", "data_dir"), ("content", "folder"), ("content", "keys_folder"))


def _with_port(address: str) -> str:
    if not 0 < int(address.rpartition(":")[2]) < 1 << 16:
        raise ValueError("a port is from 1 to 65535")
    return address


class NodeSection(Section):
    """The node's id and the locations of its files. Paths are relative to the settings file."""

    id: str
    state_dir: Path = Path()
    """The folder to which the folders that the node writes are relative: data and content."""
    data_dir: Path = Path("data")
    genesis: Path = Path("genesis.json")
    join: Path | None = None
    """The join file of a node that genesis does not name."""
    peers_profile: Path | None = None
    """Other nodes' addresses and certificates, used until the ledger has reached its height."""
    recovery: Path | None = None
    """The recovery file of a node that begins with a new epoch."""


class KeysSection(Section):
    """The folder of the node's own keys, relative to the settings file."""

    folder: Path = Path("keys")


class ListenSection(Section):
    """The addresses at which the node listens."""

    client: Address
    peer: Address
    http: Annotated[Address, AfterValidator(_with_port)] | None = None
    """The plain HTTP port for health probes and metrics."""


class ConnectionsSection(Section):
    """How many connections may be open at once; fewer where the limit of open files is low."""

    clients: int = Field(default=4_096, ge=16)
    peers: int = Field(default=1_024, ge=16)
    address_percent: int = Field(default=50, ge=1, le=100)
    """The largest share of a nearly full port that one address may keep."""


class TransportSection(Section):
    """The encryption of connections."""

    insecure: bool = False
    """Use plaintext and do not authenticate peers. Only for a devnet on one machine."""
    private_without_tls: bool = False
    """Take private writes although `insecure` keeps nothing private, as for a study of traffic."""

    @property
    def takes_private_writes(self) -> bool:
        """Whether private values, files and series may be written."""
        return self.private_without_tls or not self.insecure


class PoolSection(Section):
    """The limits of the pool of pending transactions."""

    max_transactions: int = Field(default=20_000, ge=1)
    max_bytes: int = Field(default=64 << 20, ge=1 << 20)


class AllowanceSection(Section):
    """The daily allowance of a member for which the members have voted none."""

    default_mib: int = Field(default=0, ge=0, le=1 << 40)
    """0 for no limit. The file of a new node names a size."""


class StorageSection(Section):
    """When the disk counts as nearly full, and how much of the past is kept."""

    min_free_mib: int = Field(default=256, ge=1)
    kept_heights: int = Field(default=KEPT_HEIGHTS, ge=0)
    """The number of heights before the newest whose states stay provable."""
    snapshot_every: int = Field(default=10_000, ge=0)
    """The least number of blocks between two snapshots; 0 for no snapshots."""
    keep_blocks: int = Field(default=0, ge=0)
    """The number of blocks whose bodies and receipts are kept; 0 for all."""
    archive: Annotated[str, StringConstraints(pattern=f"^{IDENTITY_PATTERN}$")] | None = None
    """The identity of a mirror; blocks are pruned only once it has confirmed that it has them."""
    kept_changes_mib: int = Field(default=KEPT_CHANGES_BYTES >> 20, ge=0)
    """The budget for the records that the newest blocks changed, for mirrors; 0 keeps none."""


class ContentSection(Section):
    """Where private properties and files are kept, and how much room they may take."""

    folder: Path = Path("content")
    keys_folder: Path = Path("content-keys")
    """The key of each item. An erasure cannot reach a copy of this folder, so never make one."""
    quota_mib: int = Field(default=QUOTA_BYTES >> 20, ge=0)
    """The most that this node keeps for the authors of one member."""
    quotas_mib: dict[str, NonNegativeInt] = Field(default_factory=dict)
    """Other quotas for some members, by name."""
    margin_mib: int = Field(default=MARGIN_BYTES >> 20, ge=0)
    """The free space that content leaves, beyond `storage.min_free_mib`."""
    series_quota_mib: NonNegativeInt | None = None
    """The most of private series for each other member's authors; unset, a quarter of the disk."""
    series_quotas_mib: dict[str, NonNegativeInt] = Field(default_factory=dict)
    """Other such quotas, by name. The own member has none unless it is named."""
    mirrors: list[Annotated[str, StringConstraints(pattern=f"^{IDENTITY_PATTERN}$")]] = Field(
        default_factory=list
    )
    """The identities on whose word a seal replaces its segments; without any, MEMBER/mirror."""


class ConsensusSection(Section):
    """The timing of consensus: the length of a tick, and heartbeats and elections in ticks."""

    tick_ms: int = Field(default=20, ge=1, le=1000)
    heartbeat_ticks: int = Field(default=3, ge=1)
    election_ticks: int = Field(default=15, ge=2)
    order_within_s: float = Field(default=30.0, ge=0.1, le=3600)
    """How long a leader may take to order a transaction before that raises an alarm."""
    follow_few: bool = False
    """Whether this node helps a few others elect a leader although it knows of a larger quorum."""


class HeadsSection(Section):
    """How often the newest head is signed again while nothing is executed."""

    sign_again_s: float = Field(default=10.0, ge=0.1, le=3600)


class PeersSection(RootModel[dict[str, Address]]):
    """Addresses of other nodes, by node id, that override those on the ledger (as behind a NAT)."""

    root: dict[str, Address] = {}


class LogSection(Section):
    """The JSON lines written to standard error."""

    level: Annotated[str, StringConstraints(pattern="^(debug|info|warning|error)$")] = "info"


class Configuration(Section):
    """The whole file."""

    node: NodeSection
    keys: KeysSection = KeysSection()
    listen: ListenSection
    connections: ConnectionsSection = ConnectionsSection()
    transport: TransportSection = TransportSection()
    pool: PoolSection = PoolSection()
    allowance: AllowanceSection = AllowanceSection()
    storage: StorageSection = StorageSection()
    content: ContentSection = ContentSection()
    consensus: ConsensusSection = ConsensusSection()
    heads: HeadsSection = HeadsSection()
    peers: PeersSection = PeersSection()
    log: LogSection = LogSection()

    def segment_store(self, chain_id: bytes, member: str, epoch: int = 0) -> SegmentStore:
        """Returns the store of a member's segments and seals. It touches no file yet."""
        content, quota_mib = self.content, self.content.series_quota_mib
        below = f"{chain_id.hex()[:16]}/segments"
        return SegmentStore(
            folder=content.folder / below,
            keys_folder=content.keys_folder / below,
            margin=Margin((self.storage.min_free_mib + content.margin_mib) << 20, free_bytes),
            epoch=epoch,
            member=member,
            quota_bytes=None if quota_mib is None else quota_mib << 20,
            quotas={name: mib << 20 for name, mib in content.series_quotas_mib.items()},
        )

    def content_store(self, chain_id: bytes) -> ContentStore:
        """Returns the content store that these settings describe. It touches no file yet."""
        content = self.content
        return ContentStore(
            chain_id,
            content.folder,
            content.keys_folder,
            quota_bytes=content.quota_mib << 20,
            quotas={member: mib << 20 for member, mib in content.quotas_mib.items()},
            min_free_bytes=(self.storage.min_free_mib + content.margin_mib) << 20,
        )


def load(path: Path, text: str | None = None) -> Configuration:
    """Reads and checks a configuration file, and makes its relative paths absolute.

    The environment overrides the file. `text` is its content, if it is not written yet.

    Raises:
        LedgerError: CONFIG_INVALID, naming the key and what is wrong with it.
    """
    configuration = read_settings(path, Configuration, setting_variables(), text)
    if configuration.consensus.election_ticks <= configuration.consensus.heartbeat_ticks:
        raise LedgerError(
            Code.CONFIG_INVALID,
            f"{path}: consensus.election_ticks must be greater than consensus.heartbeat_ticks",
        )
    _require_nothing_left_behind(configuration, path)
    configuration = _with_absolute_paths(configuration, path.resolve().parent)
    _require_content_apart(configuration, path)
    if os.geteuid() == 0:
        for owned_path in (path.absolute().parent, path, configuration.node.data_dir):
            _require_owned_by_root(owned_path)
    return configuration


def variable_warnings() -> list[str]:
    """Returns a sentence for each variable that only looks like a setting's."""
    return spelling_warnings(variables_of(Configuration))


def _require_owned_by_root(path: Path) -> None:
    """Refuses a path of another user, whose links could make root overwrite any file."""
    with errors_naming(path), suppress(FileNotFoundError, NotADirectoryError):
        if user := path.stat().st_uid:
            detail = f"{path} belongs to another user; run this with sudo -u '#{user}', not as root"
            raise LedgerError(Code.CONFIG_INVALID, detail)


def _require_nothing_left_behind(configuration: Configuration, path: Path) -> None:
    """Refuses a `state_dir` that would hide folders which the node has beside its settings."""
    folder = path.resolve().parent
    for table, key in _WRITTEN:
        relative = getattr(getattr(configuration, table), key)
        old = folder / relative
        new = folder / configuration.node.state_dir / relative
        if os.path.lexists(old) and os.path.realpath(old) != os.path.realpath(new):
            advice = f"move {old} there"
            if os.path.lexists(new):
                advice = (
                    f"{old} exists too. Overwrite neither: the one that the node last ran on"
                    " belongs at the first path, and the other one somewhere else"
                )
            detail = f"{path}: node.state_dir puts {table}.{key} at {new}; {advice}"
            raise LedgerError(Code.CONFIG_INVALID, detail)


def _require_content_apart(configuration: Configuration, path: Path) -> None:
    """Refuses folders for content that copies of the data or of the content would include."""
    own = {
        "content.keys_folder": configuration.content.keys_folder,
        "content.folder": configuration.content.folder,
    }
    others = {"node.data_dir": configuration.node.data_dir}
    for name, folder in own.items():
        for other_name, other in (own | others).items():
            inside = Path(os.path.realpath(folder)).is_relative_to(os.path.realpath(other))
            if inside and name != other_name:
                raise LedgerError(Code.CONFIG_INVALID, f"{path}: {name} lies within {other_name}")


def _with_absolute_paths(configuration: Configuration, folder: Path) -> Configuration:
    sections = {}
    state = folder / configuration.node.state_dir
    for name, section in configuration:
        paths = {
            key: (state if (name, key) in _WRITTEN else folder) / value
            for key, value in section
            if isinstance(value, Path)
        }
        sections[name] = section.model_copy(update=paths)
    return configuration.model_copy(update=sections)
