/**
 * Extends trust from an anchor to the certified head: who may sign, and that history only grew.
 *
 * Each change of the witnesses moves trust one step forward: a quorum of the known witnesses signed
 * the head that ends at the block of the change, and that block's header commits to the next set.
 */

import { dataView, equal } from "../../core/bytes.js";
import { attempt, catching, errorsAs, fail } from "../../core/errors.js";
import { domainHash, HASH_SIZE } from "../../core/hashes.js";
import type { BlockProof, ChangeProof, HeadProof } from "../bundle.js";
import type {
  BlockHeader,
  Certificate,
  Checkpoint,
  Consortium,
  TrustState,
  WitnessSet,
} from "../ledger-types.js";
import { decodePath, verifyConsistency, verifyInclusion } from "../trees.js";
import { decodeConsortium, readGenesis } from "./consortium.js";
import { headOf, isSameHead, originOf } from "./notes.js";
import { checkCertificate, witnessSet } from "./witnesses.js";

const HEADER_SIZE = 185;

/** Returns the trust state at the start of the chain with this genesis body. */
export function atGenesis(body: Uint8Array): TrustState {
  const consortium = errorsAs("PROOF_MEMBERS", () => readGenesis(body));
  return {
    chainId: domainHash("genesis", body),
    head: null,
    consortium,
    certifiedBy: null,
    recovery: null,
  };
}

/** Checks a later change of the witnesses, and returns the trust state after it. */
export function afterChange(trust: TrustState, change: ChangeProof): TrustState {
  const head = checkHead(trust, change).checkpoint;
  const header = checkIncluded(head, change);
  if (head.size - 1n !== header.height)
    fail("PROOF_MEMBERS", "the head of a change does not end at its block");
  const consortium = readConsortium(header, change.consortium);
  if (consortium.setNumber <= trust.consortium.setNumber)
    fail("PROOF_MEMBERS", "a change leads to no later witnesses");
  if (consortium.epoch !== trust.consortium.epoch) {
    fail("PROOF_MEMBERS", "another epoch begins, and no recovery is shown");
  }
  return { ...trust, head, consortium, certifiedBy: witnessesOf(trust) };
}

/**
 * Checks the head that the claim is proven under, and returns it with the set that certified it.
 *
 * It must be larger than the head of the last change. It may be the trusted head itself, and if that
 * head's newest block changed the witnesses, the previous set certified it.
 */
export function checkFinalHead(
  trust: TrustState,
  proof: HeadProof,
  changed: boolean,
): [Certificate, WitnessSet] {
  const result = catching(
    (): [Certificate, WitnessSet] => [checkHead(trust, proof), witnessesOf(trust)],
    (error): [Certificate, WitnessSet] => {
      if (changed) throw error;
      const isTrusted = (head?: Checkpoint) =>
        head && isSameHead(head, trust.head) && !proof.consistency.length;
      if (trust.certifiedBy) {
        const again = checkCertificate(proof.certificate, trust.certifiedBy, originAt(trust));
        if (isTrusted(again.checkpoint)) return [again, trust.certifiedBy];
      } else if (isTrusted(attempt(() => headOf(proof.certificate)))) {
        // It cannot be accepted unchecked: the result also reports who signed, and when.
        fail(
          error.code,
          `${error.detail}; if the trusted head's newest block changed the witnesses, its file does not tell` +
            " who signed before: ask again after the next block, or begin at an earlier head",
        );
      }
      throw error;
    },
  );
  if (changed && result[0].checkpoint.size === trust.head?.size) {
    fail("PROOF_MEMBERS", "the head does not lie beyond the last change");
  }
  return result;
}

function checkHead(trust: TrustState, proof: HeadProof): Certificate {
  const certificate = checkCertificate(proof.certificate, witnessesOf(trust), originAt(trust));
  checkExtends(trust.head, certificate.checkpoint, proof.consistency);
  return certificate;
}

/** Checks that a head extends the previous one. Without a previous head the path is empty. */
export function checkExtends(
  previous: Checkpoint | null,
  head: Checkpoint,
  consistency: Uint8Array,
): void {
  errorsAs("PROOF_CONSISTENCY", () => {
    const path = decodePath(consistency);
    if (previous) verifyConsistency(previous, head, path);
    else if (path.length) fail("PROOF_CONSISTENCY", "the first head has a consistency path");
  });
}

/** Checks that a head's tree includes a header at its height, and returns the header. */
export function checkIncluded(head: Checkpoint, proof: BlockProof): BlockHeader {
  return errorsAs("PROOF_INCLUSION", () => {
    const header = decodeHeader(proof.header);
    verifyInclusion(head, header.height, proof.header, decodePath(proof.path));
    return header;
  });
}

/** Reads a block's header, or throws MALFORMED. */
export function decodeHeader(raw: Uint8Array): BlockHeader {
  if (raw.length !== HEADER_SIZE)
    fail("MALFORMED", `a header has ${HEADER_SIZE} bytes, not ${raw.length}`);
  if (raw[0] !== 1) fail("MALFORMED", `header format ${raw[0]} is unknown`);
  const number = (index: number) => dataView(raw).getBigUint64(1 + 8 * index);
  const hash = (index: number) =>
    raw.subarray(25 + HASH_SIZE * index, 25 + HASH_SIZE * (index + 1));
  return {
    height: number(0),
    term: number(1),
    timeUs: number(2),
    parentHash: hash(0),
    transactionsRoot: hash(1),
    receiptsRoot: hash(2),
    stateRoot: hash(3),
    consortiumHash: hash(4),
    raw,
  };
}

/** Checks that a header commits to a consortium's record, and returns the consortium. */
export function readConsortium(header: BlockHeader, record: Uint8Array): Consortium {
  if (!equal(domainHash("consortium", record), header.consortiumHash)) {
    fail("PROOF_MEMBERS", "the header commits to another consortium");
  }
  return errorsAs("PROOF_MEMBERS", () => decodeConsortium(record));
}

/** Returns the witnesses that must certify the next head. */
export function witnessesOf(trust: TrustState): WitnessSet {
  return errorsAs("PROOF_MEMBERS", () => witnessSet(trust.consortium));
}

/** Returns the origin that later heads must have. */
export function originAt(trust: TrustState): string {
  return originOf(trust.chainId, trust.consortium.epoch);
}
