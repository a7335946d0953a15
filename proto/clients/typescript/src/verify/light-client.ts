/**
 * The checks with which a client follows the ledger from head to head.
 *
 * The client keeps one TrustState. It accepts a newer head only with a consistency proof from that
 * one, and only if the witnesses that it knows lead to those who signed. A claim then needs no
 * certificate of its own: it is checked under the trusted head.
 */

import { equal } from "../core/bytes.js";
import { attempt, catching, errorsAs, fail, type LedgerError } from "../core/errors.js";
import { type Bundle, decodeBundle, decodeClaim } from "./bundle.js";
import { headOf, isSameHead } from "./chain/notes.js";
import { truncated } from "./chain/recovery.js";
import { checkFinalHead, originAt, witnessesOf } from "./chain/trust.js";
import { checkCertificate } from "./chain/witnesses.js";
import { checkClaim } from "./claims/checks.js";
import type { Certificate, Checkpoint, TrustState } from "./ledger-types.js";
import type { Proven } from "./result.js";
import { verify } from "./verify.js";

const NO_HEAD = "it does not prove a state of the ledger";

export interface Followed {
  readonly trust: TrustState;
  /**
   * The head's verified signatures, whose times show how fresh it is. Null if the head is the one
   * that was trusted already, and the witnesses that the client knows did not make its certificate.
   */
  readonly certificate: Certificate | null;
}

/**
 * Verifies a node's proof of its newest head, and returns the client's new trust state.
 * Throws HEAD_ROLLED_BACK, HEAD_CONFLICT, or as `verify` does.
 *
 * @param trust Null if the client knows only the chain id.
 */
export function follow(raw: Uint8Array, chainId: Uint8Array, trust: TrustState | null): Followed {
  const bundle = decodeBundle(raw);
  if (bundle.claim.kind !== "head") fail("PROOF_INVALID", NO_HEAD);
  if (trust?.head) {
    const head = errorsAs("CERTIFICATE_INVALID", () => headOf(bundle.head.certificate));
    refuseEarlierAnchor(bundle, trust.head);
    // Another origin is another epoch or another chain, and `verify` decides which.
    if (head.origin === trust.head.origin) refuseEarlierHead(bundle, head, trust, trust.head);
    if (isSameHead(head, trust.head) && !bundle.changes.length && !bundle.head.consistency.length) {
      // The same head, signed again or by another quorum: the trust state stays as it is.
      checkClaim(bundle.claim, trust.head);
      return {
        trust,
        certificate: attempt(() => checkFinalHead(trust, bundle.head, false)[0]) ?? null,
      };
    }
  }
  const { trusted, certificate } = verify(raw, chainId, trust);
  return { trust: trusted ?? fail("PROOF_INVALID", NO_HEAD), certificate };
}

/** Decodes a claim that was sent without a bundle, and checks it under the trusted head. */
export function checkBareClaim(
  raw: Uint8Array,
  trust: TrustState,
): Pick<Proven, "disclosed" | "claim"> {
  if (!trust.head) fail("PROOF_NOT_ANCHORED", "no head is known");
  const disclosed = decodeClaim(raw);
  return { disclosed, claim: checkClaim(disclosed, trust.head) };
}

/**
 * Returns a PROOF_TRUNCATED error if a recovery cut off the trusted head, otherwise null.
 *
 * @param raw The bundle of a node's newest head, anchored at genesis.
 */
export function truncation(
  raw: Uint8Array,
  { chainId, head, consortium }: TrustState,
): LedgerError | null {
  // A bundle contains only the newest recovery; earlier ones are inside that one's proof.
  let { recovery } = verify(raw, chainId);
  while (head && recovery && recovery.epoch > consortium.epoch) {
    if (head.size - 1n > recovery.fork.height) return truncated(head.size - 1n, recovery);
    recovery = verify(recovery.fork.proof, chainId).recovery;
  }
  return null;
}

function refuseEarlierAnchor({ anchor }: Bundle, known: Checkpoint): void {
  // A node must answer from the trusted head; a bundle from genesis proves no growth.
  if ("genesis" in anchor)
    fail("HEAD_ROLLED_BACK", `it begins at genesis, not at the known size ${known.size}`);
  if (anchor.size < known.size) {
    fail(
      "HEAD_ROLLED_BACK",
      `it begins at size ${anchor.size}, below the known size ${known.size}`,
    );
  }
  if (anchor.size === known.size && !equal(anchor.root, known.root)) {
    fail("HEAD_CONFLICT", `the node has another history in its first ${known.size} blocks`);
  }
}

function refuseEarlierHead(
  bundle: Bundle,
  head: Checkpoint,
  trust: TrustState,
  known: Checkpoint,
): void {
  if (head.size < known.size)
    fail("HEAD_ROLLED_BACK", `it is of size ${head.size}, below the known size ${known.size}`);
  if (head.size > known.size || equal(head.root, known.root)) return;
  catching(
    () => checkCertificate(bundle.head.certificate, witnessesOf(trust), originAt(trust)),
    (error) => {
      // If its newest block changed the witnesses, the previous set certifies it.
      if (!trust.certifiedBy) throw error;
      checkCertificate(bundle.head.certificate, trust.certifiedBy, originAt(trust));
    },
  );
  fail("HEAD_CONFLICT", `members signed two versions of the first ${head.size} blocks`);
}
