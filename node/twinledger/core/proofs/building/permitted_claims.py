"""Builds the claims that callers request, as far as each may have them, in nodes and mirrors."""

from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final

from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.limits import PATH_DEPTH_MAX
from twinledger.core.ledger.names import TwinId
from twinledger.core.proofs.building import reads as read_builder
from twinledger.core.proofs.building.builder import Builder
from twinledger.core.proofs.building.false_seals import false_seal_claim
from twinledger.core.proofs.building.histories import history_claim, transaction_claim
from twinledger.core.proofs.building.series import SeriesDraft, SeriesSource
from twinledger.core.proofs.claims import Claim
from twinledger.core.proofs.series.gaps import only_by_period
from twinledger.core.proofs.series.scope import Scope
from twinledger.core.proofs.visibility import MAX_ASKED, ProofVisibility
from twinledger.core.twins.private.bindings import find_private_series
from twinledger.core.twins.series.totals import TOTALS
from twinledger.core.twins.state_keys import series_leaf_key
from twinledger.v1 import ledger_service_pb2 as pb

TRANSACTION_ID_BYTES: Final = 32
_UPDATES_BY_DEFAULT: Final = 100


@frozen
class PermittedClaims:
    """The claims of one builder that one caller may have. Only a holder has a `source`."""

    builder: Builder
    visibility: ProofVisibility
    source: SeriesSource | None = None

    def claim(self, kind: str, request: Any) -> Claim:
        """Returns the claim of a kind, which is named like its field in ProveRequest.

        Raises:
            LedgerError: BAD_REQUEST, ACCESS_DENIED, or the builder's.
        """
        return _MAKERS[kind](self, request)

    def head(self, _: pb.HeadClaim) -> Claim:
        """Returns the claim of the newest certified head."""
        return self.builder.head_claim()

    def twin(self, request: pb.TwinClaim) -> Claim:
        """Returns the claim of a whole twin, or of its readable parts."""
        twin_id = self._twin(request.twin_id)
        whole = self.builder.twin_claim(twin_id, _height(request))
        if self.visibility.visibility.sees_all:
            return whole
        keys = [leaf.key for leaf in whole.leaves]
        readable = self.visibility.readable_keys(twin_id, keys)
        if len(readable) == len(keys):
            return whole
        if not request.readable:
            raise _denied("a part of the twin is hidden from this identity; ask for parts of it")
        return read_builder.parts_claim(self.builder, {twin_id: readable}, _height(request))

    def property(self, request: pb.PropertyClaim) -> Claim:
        """Returns the claim of one property or relationship, or of its absence."""
        twin_id = self._twin(request.twin_id)
        key = request.key.encode()
        self.visibility.require_leaf(twin_id, key)
        if request.key.startswith(series_leaf_key("")):
            self._require_public([(twin_id, request.key.partition("/")[2])], request)
        claim = self.builder.property_claim(twin_id, key, _height(request))
        self.visibility.require_no_neighbour(claim)
        return claim

    def absent(self, request: pb.AbsentClaim) -> Claim:
        """Returns the claim that a twin does not exist. It is for callers who see every twin."""
        twin_id = names.twin_id(request.twin_id)
        if not self.visibility.knows(twin_id):
            self.visibility.require_whole()
        claim = self.builder.absent_claim(twin_id, _height(request))
        self.visibility.require_no_neighbour(claim)  # a twin that it knows, before its creation
        return claim

    def history(self, request: pb.HistoryClaim) -> Claim:
        """Returns a passport, without the transactions and effects that the caller may not see."""
        twin_id = self._twin(request.twin_id)
        is_visible = self.visibility.shows_transaction
        claim = history_claim(
            self.builder, twin_id, _height(request), is_visible, self.visibility.shows_effect
        )
        keys = [leaf.key for leaf in claim.leaves]
        if len(self.visibility.readable_keys(twin_id, keys)) < len(keys):
            raise _denied("a part of the twin is hidden from this identity")
        return claim

    def silence(self, request: pb.SilenceClaim) -> Claim:
        """Returns the claim that a twin had no update."""
        twin_id = self._twin(request.twin_id)
        until = _height(request, "to_height")
        return self.builder.silence_claim(twin_id, request.from_height, until)

    def transaction(self, request: pb.TransactionClaim) -> Claim:
        """Returns the claim of a transaction's outcome. A hidden one is reported as not found."""
        if len(request.transaction_id) != TRANSACTION_ID_BYTES:
            detail = f"a transaction id has {TRANSACTION_ID_BYTES} bytes"
            raise LedgerError(Code.BAD_REQUEST, detail)
        # A node that has not reached the caller's head yet cannot say that it does not exist.
        self.builder.certified(None)
        location = self.builder.chain.location(request.transaction_id)
        if location is None:
            raise _not_found(request.transaction_id)
        raw = self.builder.chain.transactions(location.height)[location.transaction_index]
        if not self.visibility.proves_outcome(location.height, location.transaction_index, raw):
            raise _not_found(request.transaction_id)
        return transaction_claim(self.builder, request.transaction_id)

    def block(self, request: pb.BlockClaim) -> Claim:
        """Returns the claim of a whole block."""
        self.visibility.require_whole()
        return read_builder.block_claim(self.builder, request.height)

    def state(self, request: pb.StateClaim) -> Claim:
        """Returns the claim of values of the state."""
        for key in _bounded(request.keys):
            self.visibility.require_state(key)
        totals = {key.rpartition(b"/")[0] for key in request.keys if key.startswith(TOTALS)}
        texts = (key[len(TOTALS) :].decode(errors="replace") for key in totals)
        if not request.public_part:
            self._require_public([text.partition("/")[::2] for text in texts], request)
        claim = read_builder.state_claim(self.builder, request.keys, _height(request))
        self.visibility.require_no_neighbour(claim)
        return claim

    def parts(self, request: pb.PartsClaim) -> Claim:
        """Returns the claim of parts of twins. Hidden parts are left out, like missing ones."""
        _bounded([key for part in request.twins for key in (part.twin_id, *part.keys)])
        wanted: dict[TwinId, list[bytes]] = {}
        for part in request.twins:
            twin_id = names.twin_id(part.twin_id)
            if self.visibility.knows(twin_id):
                keys = self.visibility.readable_keys(twin_id, [key.encode() for key in part.keys])
                wanted.setdefault(twin_id, []).extend(keys)
        return read_builder.parts_claim(self.builder, wanted, _height(request))

    def updates(self, request: pb.UpdatesClaim) -> Claim:
        """Returns the claim of those transactions of a twin's updates that the caller may see."""
        twin_id = self._twin(request.twin_id)
        if request.page_size > MAX_ASKED:
            raise LedgerError(Code.BAD_REQUEST, f"page_size is at most {MAX_ASKED}")
        is_visible = self.visibility.shows_transaction
        return read_builder.updates_claim(
            self.builder,
            twin_id,
            request.after_version,
            request.page_size or _UPDATES_BY_DEFAULT,
            is_visible,
            self.visibility.shows_effect,
        )

    def block_transactions(self, request: pb.BlockTransactionsClaim) -> Claim:
        """Returns the claim of the requested transactions of a block that the caller may see."""
        indexes = _bounded(request.indexes)
        is_visible = self.visibility.shows_transaction
        return read_builder.block_transactions_claim(
            self.builder, request.height, indexes, is_visible, self.visibility.shows_effect
        )

    def series(self, request: pb.SeriesClaim) -> Claim:
        """Returns the claim of a private series, without the bindings of other readers."""
        draft, hidden = self._draft(request)
        hidden.update(_bounded(request.without_bindings))
        scope = Scope(request.from_us, request.to_us, request.detail)
        return draft.claim(scope, hidden, with_public=not request.without_public)

    def false_seal(self, request: pb.FalseSealClaim) -> Claim:
        """Returns the claim that a seal is false in a binding that the caller may read."""
        draft, hidden = self._draft(request)
        return false_seal_claim(draft, request.day, hidden)

    def _draft(self, request: pb.SeriesClaim | pb.FalseSealClaim) -> tuple[SeriesDraft, set[int]]:
        name = self._twin(request.twin_id), names.path(request.series, PATH_DEPTH_MAX)
        hidden = self.visibility.hidden_bindings(*name)
        state = self.visibility.visibility.state
        if self.source is None:
            raise LedgerError(Code.SERIES_IS_PRIVATE, "only a reader's node proves its samples")
        return SeriesDraft(self.builder, self.source, state, name, _height(request)), hidden

    def _require_public(self, named: Iterable[tuple[str, str]], request: Any) -> None:
        """Refuses a file that would pass for all of a private series. Bare claims serve reads."""
        if self.builder.under_size:
            return
        for twin_id, series in named:
            record = find_private_series(self.visibility.visibility.state, twin_id, series)
            height = _height(request)
            if record and (height is None or record.bindings[0].begun <= height):
                raise only_by_period(twin_id, series)

    def _twin(self, text: str) -> TwinId:
        twin_id = names.twin_id(text)
        self.visibility.require_twin(twin_id)
        return twin_id


_MAKERS: Final[dict[str, Callable[[PermittedClaims, Any], Claim]]] = {
    "head": PermittedClaims.head,
    "twin": PermittedClaims.twin,
    "property": PermittedClaims.property,
    "absent": PermittedClaims.absent,
    "history": PermittedClaims.history,
    "silence": PermittedClaims.silence,
    "transaction": PermittedClaims.transaction,
    "block": PermittedClaims.block,
    "state": PermittedClaims.state,
    "parts": PermittedClaims.parts,
    "updates": PermittedClaims.updates,
    "block_transactions": PermittedClaims.block_transactions,
    "series": PermittedClaims.series,
    "false_seal": PermittedClaims.false_seal,
}


def _height(claim: Any, name: str = "height") -> int | None:
    return getattr(claim, name) if claim.HasField(name) else None


def _bounded(request: Sequence[Any]) -> Sequence[Any]:
    if len(request) > MAX_ASKED:
        raise LedgerError(Code.BAD_REQUEST, f"at most {MAX_ASKED} at once")
    return request


def _denied(detail: str) -> LedgerError:
    return LedgerError(Code.ACCESS_DENIED, detail)


def _not_found(transaction_id: bytes) -> LedgerError:
    return LedgerError(Code.TRANSACTION_NOT_FOUND, transaction_id.hex())
