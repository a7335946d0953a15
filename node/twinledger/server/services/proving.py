"""Proves claims from this node's stores, for `LedgerService.Prove` and `ProveTwins`."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace

from twinledger.core.consortium.witnesses import Certificate
from twinledger.core.ledger.block import executed_transactions
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.proofs.building.builder import Builder, too_large
from twinledger.core.proofs.building.change_paths import ChangePaths
from twinledger.core.proofs.building.permitted_claims import PermittedClaims
from twinledger.core.proofs.building.sources import Location, UpdateLocation
from twinledger.core.proofs.bundle import MAX_BYTES, encode_claim
from twinledger.core.proofs.claims import BlockProof
from twinledger.core.proofs.visibility import BlockContent, ProofVisibility
from twinledger.server.calls.authentication import Caller, visibility_of
from twinledger.server.calls.readers import read_each
from twinledger.server.certifying.heads import Heads
from twinledger.server.segments.reading.pages import series_page
from twinledger.server.segments.reading.source import ReadableFiles
from twinledger.server.services.updates import stored_updates
from twinledger.server.storage.chain.proofs import ChainProofs
from twinledger.server.storage.chain.reader import ChainReader, StoredBlock
from twinledger.server.storage.chain.store import ChainStore
from twinledger.v1 import ledger_service_pb2 as pb


class ProvenSnapshot(ChainProofs):
    """A snapshot of the chain as proofs read it. Implements proofs.builder.ProvenChain."""

    def header_bytes(self, height: int) -> bytes:
        """Returns a block's header."""
        return self._chain.header_bytes(height)

    def transactions(self, height: int) -> Sequence[bytes]:
        """Returns a block's transactions."""
        block = self._chain.block(height)
        return executed_transactions(block.payload, len(block.receipts))

    def receipts(self, height: int) -> Sequence[bytes]:
        """Returns a block's receipts."""
        return self._chain.receipts(height)

    def updates(self, twin_id: str, after_version: int, limit: int) -> Sequence[UpdateLocation]:
        """Returns the locations of a twin's updates."""
        return self._chain.updates(twin_id, after_version, limit)

    def location(self, transaction_id: bytes) -> Location | None:
        """Returns the location of the transaction that consumed an id."""
        return self._chain.location(transaction_id)


@dataclass(frozen=True, slots=True)
class ClaimProver:
    """Proves claims under certified heads. May be used from any thread."""

    chain: ChainStore
    heads: Heads
    paths: ChangePaths
    _newest_blocks: dict[int, BlockProof] = field(default_factory=dict, init=False)

    def prove(
        self, request: pb.ProveRequest, caller: Caller, files: ReadableFiles | None = None
    ) -> pb.ProveResponse:
        """Returns a bundle, a claim alone, or a claim with a head, if the caller may read it.

        Raises:
            LedgerError: BAD_REQUEST, NOT_CERTIFIED, HEIGHT_NOT_REACHED, PRUNED, TWIN_NOT_FOUND,
                TWIN_EXISTS, TRANSACTION_NOT_FOUND, PROOF_SILENCE, PROOF_TOO_LARGE, ACCESS_DENIED.
        """
        if request.WhichOneof("claim") is None:
            raise LedgerError(Code.BAD_REQUEST, "it names no claim")
        certificate = self._certificate()
        with self.chain.snapshot() as reader, _certified_yet(certificate, reader):
            if files is not None:  # its own snapshot may be older than the certificate
                files.visibility = visibility_of(caller, reader)
            if not request.with_head:
                return self._prove(request, request.under_size, certificate, reader, caller, files)
            head = pb.ProveRequest(head=pb.HeadClaim(), trusted_size=request.trusted_size)
            response = self._prove(head, 0, certificate, reader, caller)
            with suppress(LedgerError):
                size = certificate.checkpoint.size
                response.MergeFrom(self._prove(request, size, certificate, reader, caller, files))
            return response

    def prove_twins(
        self, request: pb.ProveTwinsRequest, allowed: int, caller: Caller
    ) -> pb.ProveTwinsResponse:
        """Returns the claims of the first `allowed` twins, as far as they fit into one call.

        Raises:
            LedgerError: BAD_REQUEST, NOT_CERTIFIED.
        """
        if not request.under_size:
            raise LedgerError(Code.BAD_REQUEST, "it names no head")
        certificate = self._certificate()
        with self.chain.snapshot() as reader:
            permitted = self._permitted(request.under_size, certificate, reader, caller)
            claims = read_each(
                request.twins[:allowed],
                lambda claim: encode_claim(permitted.claim("twin", claim)),
            )
        return pb.ProveTwinsResponse(claims=claims + [b""] * (len(request.twins) - allowed))

    def _certificate(self) -> Certificate:
        """Returns the newest certificate. A snapshot taken later has every block that it covers."""
        certificate = self.heads.certificate
        if certificate is None:
            raise LedgerError(Code.NOT_CERTIFIED)
        return certificate

    def _permitted(
        self, under_size: int, certificate: Certificate, reader: ChainReader, caller: Caller
    ) -> PermittedClaims:
        builder = Builder(
            ProvenSnapshot(reader), self.paths, certificate.raw, under_size, self._newest_blocks
        )
        visibility = ProofVisibility(
            visibility_of(caller, reader), lambda height: _content(reader.block(height))
        )
        return PermittedClaims(builder, visibility)

    def _prove(
        self,
        request: pb.ProveRequest,
        under_size: int,
        certificate: Certificate,
        reader: ChainReader,
        caller: Caller,
        files: ReadableFiles | None = None,
    ) -> pb.ProveResponse:
        permitted = self._permitted(under_size, certificate, reader, caller)
        if files is not None:
            if request.HasField("page") and request.HasField("series"):
                return series_page(permitted, files, request)
            permitted = replace(permitted, source=files)
        kind = request.WhichOneof("claim") or ""
        claim = permitted.claim(kind, getattr(request, kind))
        if files is not None:
            asked = request.series
            files.require_unsealed(asked.height if asked.HasField("height") else None)
        if not under_size:
            return pb.ProveResponse(bundle=permitted.builder.bundle(claim, request.trusted_size))
        raw = encode_claim(claim)
        if len(raw) > MAX_BYTES:
            raise too_large()
        return pb.ProveResponse(claim=raw)


def _content(block: StoredBlock) -> BlockContent:
    transactions = executed_transactions(block.payload, len(block.receipts))
    return BlockContent(transactions, block.receipts, stored_updates(block))


@contextmanager
def _certified_yet(certificate: Certificate, reader: ChainReader) -> Iterator[None]:
    """Turns PRUNED into NOT_CERTIFIED while the only certified states are already pruned.

    A node keeps the state of the newest head that it knows to be certified. But newer heads may be
    certified between reading the certificate and taking the snapshot, and the data folder may come
    from a version that did not keep that state.
    """
    try:
        yield
    except LedgerError as error:
        newest, oldest = certificate.checkpoint.height, reader.trees.oldest_height
        if error.code is not Code.PRUNED or newest >= oldest:
            raise
        detail = f"it knows {newest} as certified, and keeps the states from {oldest} on"
        raise LedgerError(Code.NOT_CERTIFIED, detail) from error
