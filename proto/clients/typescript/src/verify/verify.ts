/** Verifies a bundle, whose bytes may be hostile: from its anchor, over its changes, to its claim. */

import { equal, fromHex, toHex } from "../core/bytes.js";
import { errorsAs, fail } from "../core/errors.js";
import { domainHash } from "../core/hashes.js";
import { type Bundle, decodeBundle, type RecoveryProof } from "./bundle.js";
import { headOf, isSameHead, originOf } from "./chain/notes.js";
import {
  checkNotTruncated,
  checkSigners,
  judge,
  parseRecovery,
  truncated,
} from "./chain/recovery.js";
import {
  afterChange,
  atGenesis,
  checkExtends,
  checkFinalHead,
  originAt,
  witnessesOf,
} from "./chain/trust.js";
import { certifiedByLater } from "./chain/witnesses.js";
import { checkClaim } from "./claims/checks.js";
import type { Checkpoint, Consortium, Recovery, TrustState } from "./ledger-types.js";
import type { Proven } from "./result.js";

type AtHead = TrustState & { readonly head: Checkpoint };

/**
 * Verifies a bundle, or throws a LedgerError.
 *
 * @param chainId The expected chain, 32 bytes. It anchors a bundle that begins at genesis.
 * @param trusted The head at which the bundle must begin: `Proven.trusted` of a verified head.
 */
export function verify(
  raw: Uint8Array,
  chainId?: Uint8Array | null,
  trusted?: TrustState | null,
): Proven {
  const bundle = decodeBundle(raw);
  const proven = verifyFrom(bundle, start(bundle, chainId, trusted));
  // No error names the file's own chain id: pasting that would make any forgery pass.
  return chainId || trusted ? proven : fail("PROOF_NOT_ANCHORED", "no chain id was given");
}

/**
 * Returns the trust state for the bundle of a head that the caller has verified before.
 *
 * Only the parts that need no earlier trust are checked again: a bundle anchored at another head
 * cannot be verified without that head.
 */
export function trustedHead(raw: Uint8Array): TrustState {
  const bundle = decodeBundle(raw);
  const { anchor, claim } = bundle;
  if (claim.kind !== "head") fail("PROOF_NOT_ANCHORED", "the trusted file does not prove a head");
  if ("genesis" in anchor) return trustOf(verifyFrom(bundle, atGenesis(anchor.genesis)));
  const head = errorsAs("CERTIFICATE_INVALID", () => headOf(bundle.head.certificate));
  const { consortium } = checkClaim(claim, head);
  const chainId = fromHex(/^twinledger\/([0-9a-f]{64})/.exec(head.origin)?.[1] ?? "");
  if (!chainId.length || head.origin !== originOf(chainId, consortium.epoch)) {
    fail("CERTIFICATE_INVALID", "its origin is not that of a ledger");
  }
  return { chainId, head, consortium, certifiedBy: null, recovery: null };
}

function start(
  { anchor }: Bundle,
  chainId?: Uint8Array | null,
  trusted?: TrustState | null,
): TrustState {
  if ("genesis" in anchor) {
    if (trusted) fail("PROOF_NOT_ANCHORED", "it begins at genesis, not at the head that you trust");
    if (chainId && !equal(chainId, domainHash("genesis", anchor.genesis))) {
      fail("PROOF_WRONG_CHAIN", `it is not of ${toHex(chainId)}`);
    }
    return atGenesis(anchor.genesis);
  }
  if (!trusted?.head) {
    fail(
      "PROOF_NOT_ANCHORED",
      `it begins at a head of size ${anchor.size}, which you must have verified before`,
    );
  }
  if (chainId && !equal(chainId, trusted.chainId)) {
    fail("PROOF_WRONG_CHAIN", `the trusted head is not of ${toHex(chainId)}`);
  }
  if (anchor.size !== trusted.head.size || !equal(anchor.root, trusted.head.root)) {
    fail(
      "PROOF_NOT_ANCHORED",
      `it begins at another head than the trusted one of size ${trusted.head.size}`,
    );
  }
  return trusted;
}

function verifyFrom(bundle: Bundle, anchored: TrustState): Proven {
  const trust = bundle.changes.reduce(
    (before, change) =>
      "recovery" in change ? afterRecovery(before, change) : afterChange(before, change),
    anchored,
  );
  const [certificate, witnessSet] = checkFinalHead(trust, bundle.head, bundle.changes.length > 0);
  const claim = checkClaim(bundle.claim, certificate.checkpoint);
  const trusted =
    claim.kind === "head" ? advanced(trust, certificate.checkpoint, claim.consortium) : null;
  const { chainId, recovery } = trust;
  return { chainId, certificate, witnessSet, disclosed: bundle.claim, claim, trusted, recovery };
}

/** Returns the trust state at a head that was just verified. */
function advanced(trust: TrustState, head: Checkpoint, consortium: Consortium): TrustState {
  // The newest block itself may have changed the set; the previous set certified that block.
  const passed = consortium.setNumber - trust.consortium.setNumber;
  if ((passed !== 0n && passed !== 1n) || consortium.epoch !== trust.consortium.epoch) {
    fail("PROOF_MEMBERS", "a change of the witnesses is missing");
  }
  // The same head keeps the set that certified it, which may differ from the next.
  return isSameHead(head, trust.head)
    ? trust
    : { ...trust, head, consortium, certifiedBy: witnessesOf(trust) };
}

function trustOf({ trusted, certificate }: Proven): AtHead {
  return trusted
    ? { ...trusted, head: certificate.checkpoint }
    : fail("PROOF_NOT_ANCHORED", "it does not prove a head");
}

function afterRecovery(trust: TrustState, proof: RecoveryProof): TrustState {
  const opened = verifyRecovery(proof.recovery, trust.chainId);
  if (trust.consortium.epoch >= opened.recovery.epoch)
    fail("PROOF_RECOVERY", "it does not open a later epoch");
  if (trust.head && trust.head.size > opened.head.size)
    throw truncated(trust.head.size - 1n, opened.recovery);
  checkExtends(trust.head, opened.head, proof.consistency);
  return opened;
}

/** Verifies a recovery file, and returns the trust state of the new epoch; or throws PROOF_RECOVERY. */
export function verifyRecovery(
  raw: Uint8Array,
  chainId: Uint8Array,
): AtHead & { readonly recovery: Recovery } {
  return errorsAs("PROOF_RECOVERY", () => {
    // The fork is verified only once: recoveries nest, so twice would double the work at each level.
    let forked: AtHead | undefined;
    const file = parseRecovery(raw, (signed, fork) => {
      forked = atFork(fork, chainId);
      checkSigners(signed, forked.consortium);
    });
    if (!equal(file.chainId, chainId)) fail("PROOF_RECOVERY", "it is of another chain");
    const { head, consortium } = forked ?? atFork(file.recovery.fork, chainId);
    return {
      chainId,
      head,
      consortium: judge(file, consortium),
      certifiedBy: null,
      recovery: file.recovery,
    };
  });
}

function atFork(fork: Recovery["fork"], chainId: Uint8Array): AtHead {
  const trust = trustOf(verify(fork.proof, chainId));
  if (trust.head.size !== fork.height + 1n || !equal(trust.head.root, fork.root)) {
    fail("PROOF_RECOVERY", "its proof is not for the head at its fork");
  }
  return trust;
}

/**
 * Throws PROOF_TRUNCATED for the bundle of a head that a recovery cut off, if it is anchored at
 * another head. That anchor need not be known: the recovery supplies the witnesses at its fork, and
 * it is enough that they certified a larger head.
 */
export function checkHeadNotTruncated(
  raw: Uint8Array,
  recoveryFile: Uint8Array,
  chainId: Uint8Array,
): void {
  const { anchor, changes, head, claim } = decodeBundle(raw);
  if ("genesis" in anchor || claim.kind !== "head") return;
  const { recovery } = verifyRecovery(recoveryFile, chainId);
  const fork = atFork(recovery.fork, chainId);
  const witnesses = witnessesOf(fork);
  for (const each of [...changes, head]) {
    const certificate =
      "certificate" in each && certifiedByLater(each.certificate, witnesses, originAt(fork));
    if (certificate) checkNotTruncated(certificate.checkpoint.size - 1n, certificate, recovery);
  }
}
