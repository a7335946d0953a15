"""The tables of episodes and their alarms. The row types in `mirror.episodes` describe them.

The database has them for public readings, and a file in the mirror's folder for private ones.
A change needs a migration of both.
"""

from typing import Any, Final

from sqlalchemy import BigInteger, Boolean, Column, Double, Index, MetaData, Table, Text

metadata: Final = MetaData()
_NAME: Final = Text().with_variant(Text(collation="C"), "postgresql")


def _columns(kind: Any, names: str, *, key: bool = False, null: bool = False) -> list[Column[Any]]:
    options: dict[str, Any] = {"primary_key": key, "nullable": null, "autoincrement": False}
    return [Column(name, kind, **options) for name in names.split()]


def _table(name: str, *groups: list[Any]) -> Table:
    return Table(
        name, metadata, *(item for group in groups for item in group), sqlite_with_rowid=False
    )


def _stretch_key() -> list[Column[Any]]:
    return [
        *_columns(_NAME, "twin_id rule", key=True),
        *_columns(Boolean, "as_recorded", key=True),
        *_columns(BigInteger, "start_us", key=True),
    ]


head: Final = _table(
    "episode_head",
    _columns(BigInteger, "height", key=True),
    _columns(_NAME, "block_hash"),
    _columns(BigInteger, "time_us lake_version sequence unchecked"),
)
tracks: Final = _table(
    "episode_tracks",
    _columns(_NAME, "twin_id rule", key=True),
    _columns(BigInteger, "rule_version since_height until_height judged_version"),
    _columns(Boolean, "is_corrected"),
    _columns(Text, "peak_path unit sources backlog"),
)
pieces: Final = _table(
    "episode_pieces",
    _stretch_key(),
    _columns(BigInteger, "end_us"),
    _columns(Text, "figures"),
)
episodes: Final = _table(
    "episodes",
    _stretch_key(),
    _columns(BigInteger, "end_us", null=True),
    _columns(BigInteger, "held_us counted_us"),
    _columns(Double, "peak", null=True),
    _columns(BigInteger, "peak_us", null=True),
    _columns(BigInteger, "gaps gap_us"),
    _columns(Boolean, "confirmed lasted"),
    _columns(BigInteger, "readings"),
    _columns(_NAME, "state reason"),
    _columns(BigInteger, "basis_us moment_us"),
    _columns(Double, "score"),
    _columns(BigInteger, "peak_height first_height last_height height"),
)
alarms: Final = _table(
    "episode_alarms",
    _columns(_NAME, "alarm_id", key=True),
    _columns(_NAME, "twin_id name rule"),
    _columns(BigInteger, "rule_version"),
    _columns(_NAME, "kind state verdict"),
    _columns(BigInteger, "firings version height block_time_us time_us known_us"),
    _columns(BigInteger, "from_us to_us basis_us"),
    _columns(Boolean, "holds", null=True),
    _columns(BigInteger, "start_us end_us held_us counted_us", null=True),
    _columns(Double, "peak", null=True),
    _columns(BigInteger, "peak_us gaps gap_us", null=True),
    _columns(Boolean, "confirmed", null=True),
    _columns(Text, "peak_path unit"),
    _columns(BigInteger, "corrected_height"),
    _columns(BigInteger, "recorded_start_us recorded_end_us recorded_held_us", null=True),
    _columns(Double, "recorded_peak", null=True),
    _columns(Text, "reason"),
    _columns(BigInteger, "closed_version wake_us", null=True),
    _columns(BigInteger, "moment_us last_height peak_height sequence opened_sequence"),
    [
        Index("episode_alarms_by_time", "twin_id", "rule", "to_us"),
        Index("episode_alarms_by_group", "state", "twin_id", "name", "height", "version"),
        Index("episode_alarms_by_height", "state", "height", "twin_id", "version"),
        Index("episode_alarms_by_sequence", "sequence"),
        Index("episode_alarms_by_wake", "wake_us"),
    ],
)
firings: Final = _table(
    "episode_firings",
    _columns(_NAME, "twin_id", key=True),
    _columns(BigInteger, "version", key=True),
    _columns(_NAME, "alarm_id"),
    [Index("episode_firings_by_alarm", "alarm_id", "version")],
)
TABLES: Final = (head, tracks, pieces, episodes, alarms, firings)
