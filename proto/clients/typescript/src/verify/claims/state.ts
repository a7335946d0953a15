/** Checks values, twins' records and their leaves under a block's state root. */

import { compare, isAscending, utf8 } from "../../core/bytes.js";
import { type Code, errorsAs, fail } from "../../core/errors.js";
import { twinId } from "../../core/names.js";
import type { PartProof, TwinProof, ValueProof } from "../bundle.js";
import type { BlockHeader, TwinLeaves, TwinRecord } from "../ledger-types.js";
import { decodeStateProof, verifyLeaf, verifyValue } from "../trees.js";
import { checkStateKey, decodeLeaf, decodeTwin } from "./records.js";

/** Throws this code unless the keys ascend strictly. */
export function checkOrder<T>(
  keys: readonly T[],
  order: (one: T, other: T) => number,
  code: Code,
): void {
  if (!isAscending(keys, order)) fail(code, "its entries are out of order or duplicated");
}

export function twinKey(id: string): Uint8Array {
  return utf8(`twin/${twinId(id)}`);
}

/** Checks a state value, or its absence. */
export function checkValue(header: BlockHeader, { key, value, proof }: ValueProof): void {
  checkStateKey(key);
  verifyValue(header.stateRoot, key, value, decodeStateProof(proof));
}

/** Checks a twin's record, or throws PROOF_STATE. */
export function checkRecord(
  header: BlockHeader,
  id: string,
  { record, proof }: Omit<TwinProof, "block">,
): TwinRecord {
  return errorsAs("PROOF_STATE", () => {
    verifyValue(header.stateRoot, twinKey(id), record, decodeStateProof(proof));
    return decodeTwin(id, record);
  });
}

/** Checks a twin's record and some of its leaves, or throws PROOF_STATE or PROOF_PROPERTY. */
export function checkPart(header: BlockHeader, part: PartProof): TwinLeaves {
  const twin = checkRecord(header, part.id, part);
  const keys = part.leaves.map((each) => each.leaf.key);
  checkOrder(keys, compare, "PROOF_PROPERTY");
  errorsAs("PROOF_PROPERTY", () => {
    for (const { leaf, proof } of part.leaves)
      verifyLeaf(twin.propertyRoot, leaf.key, leaf, decodeStateProof(proof));
  });
  return { twin, leaves: part.leaves.map((each) => decodeLeaf(each.leaf)) };
}
