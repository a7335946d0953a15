/** The entrance for any proof file: a bundle, or a trace, approval or erasure made of bundles. */

import { equal, fromHex, isBytes, startsWith } from "../core/bytes.js";
import { decode } from "../core/canonical.js";
import { errorsAs, fail } from "../core/errors.js";
import { excerpt } from "../core/untrusted.js";
import { checkApproval } from "./approvals.js";
import { decodeBundle, MAX_BYTES, VALUES_MAX } from "./bundle.js";
import { checkNotTruncated, parseRecovery } from "./chain/recovery.js";
import { checkFile } from "./claims/openings.js";
import { checkErasure, decodeErasure, ERASURE } from "./erasures.js";
import { asSigned, asWritten } from "./mailed.js";
import type { Proven, VerifiedFile, VerifiedTrace } from "./result.js";
import { checkHeadNotTruncated, trustedHead, verify, verifyRecovery } from "./verify.js";

const TRACE = "twinledger-trace/v1\n";
const APPROVAL = "twinledger-approval/v1\n";
const TWINS_MAX = 2_000;
const APPROVAL_BUNDLES_MAX = 260;

/** The options of `twinledger verify`. Nothing is proven without `chainId` or `trustedHead`. */
export interface VerifyOptions {
  /**
   * The id of the ledger that you trust: 32 bytes, or 64 hex digits. Get it from the companies that
   * run the ledger, never from the proof or only from whoever sent it.
   */
  readonly chainId?: Uint8Array | string | undefined;
  /** An earlier proof of a head that you verified yourself, and at which this one begins. */
  readonly trustedHead?: Uint8Array | undefined;
  /** A recovery file: fail with PROOF_TRUNCATED if the recovery discarded the proven block. */
  readonly recovery?: Uint8Array | undefined;
  /** A file that was attached to a twin: check it against the proof of that file. */
  readonly file?: { readonly name: string; readonly bytes: Uint8Array } | undefined;
}

/** Verifies a proof file, whose bytes may be hostile. Returns what is proven, or throws a LedgerError. */
export function verifyFile(proof: Uint8Array, options: VerifyOptions = {}): VerifiedFile {
  checkArguments(proof, options);
  const chainId = readChainId(options.chainId);
  // One byte past the limit is enough to refuse a file.
  const bounded = (raw: Uint8Array) => raw.subarray(0, MAX_BYTES + 1);
  const raw = asWritten(bounded(proof), decodeFile);
  const recovery = options.recovery && asSigned(bounded(options.recovery), parseRecovery);
  const trusted =
    options.trustedHead && trustedHead(asWritten(bounded(options.trustedHead), decodeFile));
  const verifyEach = (bundles: Uint8Array[]) =>
    bundles.map((each) => verify(each, chainId, trusted));
  let result: VerifiedFile;
  if (startsWith(raw, TRACE)) result = checkTrace(verifyEach(decodeTrace(raw)));
  else if (startsWith(raw, APPROVAL)) result = checkApproval(verifyEach(decodeApproval(raw)));
  else if (startsWith(raw, ERASURE)) {
    const { bundles, signed } = decodeErasure(raw);
    result = checkErasure(verifyEach(bundles), signed);
  } else {
    if (recovery && chainId && !trusted) checkHeadNotTruncated(raw, recovery, chainId);
    result = { kind: "bundle", proven: verify(raw, chainId, trusted) };
  }
  const { proven } = result;
  if (recovery) {
    checkNotTruncated(
      proven.claim.header.height,
      proven.certificate,
      verifyRecovery(recovery, proven.chainId).recovery,
    );
  }
  if (!options.file) return result;
  return {
    kind: "bundle",
    proven,
    checkedFile: { name: options.file.name, sha256: checkFile(proven.claim, options.file.bytes) },
  };
}

/** A check that JavaScript's caller asked for under a wrong name or type must not silently be left out. */
function checkArguments(
  proof: unknown,
  { chainId: _, trustedHead, recovery, file, ...others }: VerifyOptions,
): void {
  const [unknown] = Object.keys(others);
  if (unknown !== undefined) {
    fail(
      "BAD_REQUEST",
      `verifyFile has no option ${excerpt(unknown)}, only chainId, trustedHead, recovery and file`,
    );
  }
  const files = {
    "the proof": proof ?? null,
    trustedHead,
    recovery,
    "file.bytes": file === undefined ? file : (file?.bytes ?? null),
  };
  for (const [name, value] of Object.entries(files)) {
    if (value !== undefined && !isBytes(value))
      fail("BAD_REQUEST", `${name} must be the file's bytes, as a Uint8Array`);
  }
}

function readChainId(given: Uint8Array | string | undefined): Uint8Array | undefined {
  if (given === undefined || (isBytes(given) && given.length === 32)) return given;
  const digits = typeof given === "string" ? given.replace(/\s/g, "") : "";
  return /^[0-9a-f]{64}$/i.test(digits)
    ? fromHex(digits)
    : fail("BAD_REQUEST", "a chain id is 64 hex digits");
}

function decodeFile(raw: Uint8Array): object {
  if (startsWith(raw, APPROVAL)) return decodeApproval(raw);
  if (startsWith(raw, ERASURE)) return decodeErasure(raw);
  return startsWith(raw, TRACE) ? decodeTrace(raw) : decodeBundle(raw);
}

function decodeTrace(raw: Uint8Array): Uint8Array[] {
  if (raw.length > MAX_BYTES)
    fail("PROOF_MALFORMED", `it is no trace of at most ${MAX_BYTES} bytes`);
  return decodeList(raw, TRACE, 1, TWINS_MAX, "a trace");
}

function decodeApproval(raw: Uint8Array): Uint8Array[] {
  return decodeList(raw, APPROVAL, 2, APPROVAL_BUNDLES_MAX, "an approval");
}

function decodeList(
  raw: Uint8Array,
  firstLine: string,
  least: number,
  most: number,
  title: string,
): Uint8Array[] {
  const items =
    raw.length <= MAX_BYTES &&
    errorsAs("PROOF_MALFORMED", () => decode(raw.subarray(firstLine.length), VALUES_MAX));
  if (Array.isArray(items) && items.length >= least && items.length <= most && items.every(isBytes))
    return items;
  return fail("PROOF_MALFORMED", `${title} is a list of ${least} to ${most} proofs`);
}

/**
 * Checks that verified proofs are exactly those of the first twin and of all downstream of it.
 *
 * The proof of a whole twin shows all relationships that start from it. So if every target is proven
 * whole too, all after the same block, then no twin is left out.
 */
function checkTrace(proofs: readonly Proven[]): VerifiedTrace {
  const [first] = proofs;
  const notWhole = () => fail("PROOF_INVALID", "a trace consists of whole twins after one block");
  if (first?.claim.kind !== "twin") return notWhole();
  const start = first.claim;
  const claims = proofs.map(({ claim }) =>
    claim.kind === "twin" && equal(claim.header.raw, start.header.raw) ? claim : notWhole(),
  );
  const byId = new Map(claims.map(({ twin, leaves }) => [twin.id, { twin, leaves }]));
  // Iterating a Map also visits what is added meanwhile, so this is a queue.
  const reached = new Map([[start.twin.id, { twin: start.twin, leaves: start.leaves, depth: 0 }]]);
  for (const [source, { leaves, depth }] of reached) {
    for (const leaf of leaves) {
      if (leaf.kind !== "relationship" || reached.has(leaf.target)) continue;
      const target =
        byId.get(leaf.target) ??
        fail("TRACE_INCOMPLETE", `${source} leads to ${leaf.target}, which is not in the file`);
      reached.set(leaf.target, { ...target, depth: depth + 1 });
    }
  }
  if (reached.size !== proofs.length)
    fail("PROOF_INVALID", "it has a twin twice, or one that nothing leads to");
  return { kind: "trace", proven: { ...first, claim: start }, twins: [...reached.values()] };
}
