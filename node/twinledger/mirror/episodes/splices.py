"""Replaces the pieces of a period, and with them the episodes that touch it."""
# ruff: noqa: S608 - only constants become part of a statement

import json
from dataclasses import dataclass
from typing import Any, Final

from sqlalchemy import Connection, Table

from twinledger.mirror.database import bulk, episode_schema
from twinledger.mirror.episodes import pieces
from twinledger.mirror.episodes.pieces import END_US, Episode, Piece, State, episodes_of, joined
from twinledger.mirror.episodes.tracks import Track

OF_LAYER: Final = "twin_id = ? AND rule = ? AND as_recorded = ?"
_JSON: Final = json.JSONEncoder(separators=(",", ":"))


@dataclass(frozen=True, slots=True)
class Layer:
    """A track's stored stretches, by the corrected samples or as those were recorded."""

    store: Connection
    track: Track
    as_recorded: bool = False

    @property
    def key(self) -> tuple[str, str, bool]:
        """The parameters of `OF_LAYER`."""
        return self.track.twin_id, self.track.rule, self.as_recorded

    def episodes(self, from_us: int, to_us: int) -> list[Episode]:
        """Returns the episodes and unchecked stretches that have a part of a period."""
        episodes = map(episode_of, self._rows("episodes", from_us, to_us))
        return [episode for episode in episodes if episode.overlaps(from_us, to_us)]

    def pieces(self, from_us: int, to_us: int) -> list[Piece]:
        """Returns the pieces that have a part of a period."""
        return [*self._pieces(from_us, to_us).values()]

    def is_unchecked(self, from_us: int, to_us: int) -> bool:
        """Returns whether the rule fails in a part of a period, or lacks readings."""
        return any(
            episode.state in (State.UNKNOWN, State.FAILED)
            for episode in self.episodes(from_us, to_us)
        )

    def widened(self, from_us: int, to_us: int) -> tuple[int, int]:
        """Returns a period that cuts no piece's figures apart."""
        for piece in self._pieces(from_us, from_us + 1).values():
            from_us = piece.start_us if piece.moment_us >= from_us else from_us
        for piece in self._pieces(to_us - 1, to_us).values():
            to_us = piece.end_us if piece.moments else to_us
        return from_us, to_us

    def splice(self, from_us: int, to_us: int, new: list[Piece]) -> tuple[int, int]:
        """Stores the pieces of a period. Returns the period of the episodes that it has remade."""
        first_us, last_us = from_us, to_us
        for episode in (touched := self.episodes(from_us - 1, to_us + 1)):
            first_us = min(first_us, episode.start_us)
            last_us = max(last_us, episode.to_us)
        for episode in self.episodes(last_us, last_us + 1) if to_us < last_us < END_US else ():
            last_us = episode.to_us  # a dropout may now join it to an earlier one
            touched.append(episode)
        prefix = self.track.prefixes.pop(self.as_recorded, None)
        kept = (
            [prefix] if prefix and prefix.start_us == first_us and prefix.end_us < from_us else []
        )
        stored = self._pieces(kept[0].end_us if kept else first_us - 1, last_us)
        rows = [
            row
            for row, piece in stored.items()
            if piece.end_us > first_us or piece.state == State.ARMED
        ]
        old = [stored[row] for row in rows]
        left = [piece.copy() for piece in old if piece.start_us < from_us]
        for piece in left:
            piece.end_us = min(piece.end_us, from_us)
        right = [
            piece
            if piece.start_us >= to_us
            else Piece(to_us, piece.end_us, piece.state, piece.reason, piece.basis_us)
            for piece in old
            if piece.end_us > to_us
        ]
        all_pieces = _coalesced([*left, *new, *right])
        self._replace(episode_schema.pieces, rows, [*map(_row, all_pieces)])
        episodes = [*episodes_of(self.track.inputs.condition, kept + all_pieces)]
        self._replace(episode_schema.episodes, touched, episodes)
        if last_us == END_US and not self.track.inputs.condition.silent:
            for summed in joined(kept + all_pieces[:-2])[-1:]:
                self.track.prefixes[self.as_recorded] = summed
        return min([first_us, *(episode.start_us for episode in episodes[:1])]), last_us

    def _pieces(self, from_us: int, to_us: int) -> dict[tuple[int, int, str], Piece]:
        rows = (row[3:] for row in self._rows("episode_pieces", from_us, to_us))
        return {row: Piece(*row[:2], *json.loads(row[2])) for row in rows if row[1] > from_us}

    def _rows(self, table: str, from_us: int, to_us: int) -> list[Any]:
        query = f"""SELECT * FROM {table} WHERE {OF_LAYER}
            AND start_us < ? AND start_us >= coalesce(
            (SELECT max(start_us) FROM {table} WHERE {OF_LAYER} AND start_us <= ?), 0)
            ORDER BY start_us"""
        return bulk.all_rows(self.store, query, *self.key, to_us, *self.key, from_us)

    def _replace(self, table: Table, old: list[Any], new: list[Any]) -> None:
        gone = {row[0] for row in old} - {row[0] for row in new}
        bulk.delete(self.store, table, [(*self.key, start_us) for start_us in gone])
        bulk.upsert(self.store, table, [(*self.key, *row) for row in {*new} - {*old}])


def episode_of(row: Any) -> Episode:
    """Returns a row of `episodes`."""
    return Episode._make((*row[3:11], bool(row[11]), bool(row[12]), *row[13:]))  # SQLite has ints


def _row(piece: Piece) -> tuple[int, int, str]:
    return piece.start_us, piece.end_us, _JSON.encode(pieces.FIELDS(piece)[2:])


def _coalesced(all_pieces: list[Piece]) -> list[Piece]:
    result: list[Piece] = []
    for piece in all_pieces:
        last = result[-1] if result and result[-1].state == piece.state else None
        if (
            last
            and last.is_continued_by(piece)
            and last.moments + piece.moments <= pieces.MOMENTS_MAX
        ):
            last.extend(piece)
        else:
            result.append(piece.copy())
    return result
