/**
 * Checks what a reader discloses of a private property or a file, against the proven commitment.
 * A node proves only the ledger's record. The opening needs no holder, so it outlives an erasure.
 */

import { chunks, equal, fromHex, utf8 } from "../../core/bytes.js";
import { type CanonicalValue, decode, encode } from "../../core/canonical.js";
import { attempt, fail } from "../../core/errors.js";
import { domainHash, HASH_SIZE, hash } from "../../core/hashes.js";
import type { ClaimOf } from "../bundle.js";
import type { Checkpoint, Leaf, Opening } from "../ledger-types.js";
import type { CheckedClaim } from "../result.js";
import { bytes, int, record, str } from "../shapes.js";

const CHUNK_BYTES = 1 << 20;
const FILE_BYTES_MAX = 16 * 2 ** 30;
const HEADER_BYTES_MAX = (FILE_BYTES_MAX / CHUNK_BYTES) * HASH_SIZE + 1024;
const VALUE_BYTES_MAX = 64 << 10;
const SALT_BYTES = 32;
const NAME_BYTES_MAX = 255;
/** RFC 6838, section 4.2. */
const MEDIA_TYPE = /^([A-Za-z0-9][\w!#$&^.+-]{0,126}\/[A-Za-z0-9][\w!#$&^.+-]{0,126})?$/;

const headerRecord = record("header", {
  chunks: bytes,
  mediaType: str,
  name: str,
  salt: bytes,
  size: int,
});
type Header = ReturnType<typeof headerRecord>;

/** Checks the opening of a claim whose leaf was checked, or throws PROOF_PROPERTY. */
export function checkOpening(
  claim: ClaimOf<"property">,
  leaf: Leaf | null,
  head: Checkpoint,
): Opening {
  return (
    attempt(() => opened(claim, leaf, fromHex(head.origin.split("/")[1] ?? ""))) ??
    fail("PROOF_PROPERTY", "the private value or file in it is not one that the ledger vouches for")
  );
}

function opened(
  claim: ClaimOf<"property">,
  leaf: Leaf | null,
  chainId: Uint8Array,
): Opening | undefined {
  const [raw, value] = claim.opening;
  if (
    leaf?.kind !== "content" ||
    !raw ||
    claim.opening.length !== (leaf.path.startsWith("file/") ? 1 : 2)
  )
    return;
  const committed = new Map<string, CanonicalValue>([
    ["author", str(leaf.origin.authors[0])],
    ["chain_id", chainId],
    ["header", domainHash("content-header", raw)],
    ["path", leaf.path],
    ["twin_id", claim.id],
  ]);
  if (!equal(domainHash("content", encode(committed)), leaf.commitment)) return;
  // The ledger never saw the header, so its author may have committed to any bytes.
  if (raw.length > HEADER_BYTES_MAX) return;
  const header = headerRecord(decode(raw));
  if (!isValid(header)) return;
  const { size, mediaType, name } = header;
  if (!value) return { kind: "file", size, mediaType, name, chunks: header.chunks };
  return size <= VALUE_BYTES_MAX && describes(header, value)
    ? { kind: "value", value: decode(value) }
    : undefined;
}

function isValid(header: Header): boolean {
  const size = Number(header.size);
  return (
    header.salt.length === SALT_BYTES &&
    size >= 0 &&
    size <= FILE_BYTES_MAX &&
    header.chunks.length === Math.ceil(size / CHUNK_BYTES) * HASH_SIZE &&
    MEDIA_TYPE.test(header.mediaType) &&
    !/[^ -~\P{ASCII}]|[/\\]/u.test(header.name) &&
    utf8(header.name).length <= NAME_BYTES_MAX
  );
}

function describes(header: Pick<Header, "size" | "chunks">, content: Uint8Array): boolean {
  return (
    BigInt(content.length) === header.size &&
    chunks(content, CHUNK_BYTES).every((chunk, i) =>
      equal(hash(chunk), header.chunks.subarray(i * HASH_SIZE, (i + 1) * HASH_SIZE)),
    )
  );
}

/** Checks a file against a verified claim, and returns its SHA-256; or throws FILE_DIFFERS or NO_FILE_PROVEN. */
export function checkFile(claim: CheckedClaim, content: Uint8Array): Uint8Array {
  if (claim.kind !== "property" || claim.opening?.kind !== "file") fail("NO_FILE_PROVEN");
  return describes(claim.opening, content) ? hash(content) : fail("FILE_DIFFERS");
}
