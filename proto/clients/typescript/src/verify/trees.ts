/**
 * Paths in the ledger's trees: the history and a block's lists (RFC 9162), and the state and a
 * twin's leaves (docs/formats, "State proof"). The only error is PROOF_INVALID.
 */

import { chunks, dataView, equal, toHex } from "../core/bytes.js";
import { fail } from "../core/errors.js";
import { domainHash, HASH_SIZE, leafHash, nodeHash, ZERO_HASH } from "../core/hashes.js";
import type { DisclosedLeaf } from "./bundle.js";

const HASHES_MAX = 64;
const BLOCK_LEVELS_MAX = 32;
const DEPTH_MAX = 256;
const STATE_PROOF_BYTES_MAX = 4 + DEPTH_MAX / 8 + HASH_SIZE * (DEPTH_MAX + 2);
const SALT_SIZE = 16;

// The kinds of node at which a key's branch can end.
const LEAF = 1;
const EMPTY = 2;
const OTHER_LEAF = 3;

/** A tree by its root and its number of leaves. */
interface Tree {
  readonly root: Uint8Array;
  readonly size: bigint;
}

export function decodePath(raw: Uint8Array): Uint8Array[] {
  if (raw.length % HASH_SIZE || raw.length > HASHES_MAX * HASH_SIZE) {
    refuse(`a proof of the history tree has at most ${HASHES_MAX} hashes of ${HASH_SIZE} bytes`);
  }
  return chunks(raw, HASH_SIZE);
}

/** Checks that a tree has a leaf at an index: RFC 9162, section 2.1.3.2. */
export function verifyInclusion(
  tree: Tree,
  index: bigint,
  leaf: Uint8Array,
  path: Uint8Array[],
): void {
  checkSizes(index + 1n, tree.size);
  const climbed = climb(leafHash(leaf), index, tree.size - 1n, path);
  if (!climbed || !equal(climbed.whole, tree.root)) refuse("it leads to another root");
}

/** Checks that the second tree begins with the first: RFC 9162, section 2.1.4.2. */
export function verifyConsistency(first: Tree, second: Tree, path: Uint8Array[]): void {
  checkSizes(first.size, second.size);
  if (first.size === second.size) {
    if (path.length || !equal(first.root, second.root)) {
      refuse("trees of equal size need equal roots and an empty path");
    }
    return;
  }
  const [start, ...siblings] = first.size & (first.size - 1n) ? path : [first.root, ...path];
  if (!start) refuse("it has no hashes");
  let [node, last] = [first.size - 1n, second.size - 1n];
  while (node & 1n) [node, last] = [node >> 1n, last >> 1n];
  const climbed = climb(start, node, last, siblings);
  if (!climbed || !equal(climbed.left, first.root) || !equal(climbed.whole, second.root)) {
    refuse("it leads to other roots");
  }
}

/** Returns the hashes with all siblings and with only those on the left; null below the root. */
function climb(start: Uint8Array, index: bigint, lastIndex: bigint, siblings: Uint8Array[]) {
  let [node, last, left, whole] = [index, lastIndex, start, start];
  for (const sibling of siblings) {
    if (last === 0n) refuse("it has more hashes than the tree has levels");
    if (node & 1n || node === last) {
      [left, whole] = [nodeHash(sibling, left), nodeHash(sibling, whole)];
      // On the tree's right edge some levels have no sibling.
      while (node && !(node & 1n)) [node, last] = [node >> 1n, last >> 1n];
    } else {
      whole = nodeHash(whole, sibling);
    }
    [node, last] = [node >> 1n, last >> 1n];
  }
  return last ? null : { left, whole };
}

function checkSizes(first: bigint, second: bigint): void {
  if (first <= 0n || first > second) refuse("the tree has no such leaf or size");
}

/**
 * Checks a leaf of a block's transactions or receipts. No hash commits to those trees' sizes, so
 * bit i of `sides` says whether hash i, counted from the leaf, is on the left.
 */
export function verifyInBlock(
  root: Uint8Array,
  leaf: Uint8Array,
  path: Uint8Array[],
  sides: bigint,
): void {
  if (path.length > BLOCK_LEVELS_MAX || sides >> BigInt(path.length) !== 0n) {
    refuse("a path's sides do not match its length");
  }
  const computed = path.reduce(
    (node, sibling, level) =>
      (sides >> BigInt(level)) & 1n ? nodeHash(sibling, node) : nodeHash(node, sibling),
    leafHash(leaf),
  );
  if (!equal(computed, root)) refuse("it leads to another root");
}

/** Returns a leaf's turns from the root (0 is left), which sort like the leaves' indexes. */
export function positionOf(sides: bigint, levels: number): string {
  return levels ? sides.toString(2).padStart(levels, "0") : "";
}

/** Returns whether the leaf at an index can have these sides in a tree of some size. */
export function fitsIndex(index: number, sides: bigint, levels: number): boolean {
  for (let depth = 0n; depth <= levels; depth++) {
    // Below `depth` the path has a hash at every level; above it, only hashes on the left.
    const upper = BigInt((BigInt(index) >> depth).toString(2).replaceAll("0", "").length);
    const low = BigInt(index) & ((1n << depth) - 1n);
    if (depth + upper === BigInt(levels) && (low | (((1n << upper) - 1n) << depth)) === sides)
      return true;
  }
  return false;
}

/** The branch from the root to where a key's leaf is or would be. */
export interface StateProof {
  readonly end: number;
  readonly siblings: readonly Uint8Array[];
  /** The path and the value's hash of the leaf at the end, if that belongs to another key. */
  readonly other: readonly Uint8Array[];
}

export function decodeStateProof(raw: Uint8Array): StateProof {
  if (raw.length < 4 || raw.length > STATE_PROOF_BYTES_MAX) {
    refuse(`a state proof has 4 to ${STATE_PROOF_BYTES_MAX} bytes, not ${raw.length}`);
  }
  const [end, depth] = [raw[1] ?? 0, dataView(raw).getUint16(2)];
  if (raw[0] !== 1 || end < LEAF || end > OTHER_LEAF || depth > DEPTH_MAX) {
    refuse("its first four bytes are not those of a state proof");
  }
  const start = 4 + Math.ceil(depth / 8);
  const bits = Array.from({ length: 8 * (start - 4) }, (_, level) => bit(raw, 32 + level));
  const present = bits.slice(0, depth);
  const count = present.filter(Boolean).length;
  if (raw.length !== start + HASH_SIZE * (count + (end === OTHER_LEAF ? 2 : 0))) {
    refuse("it does not have the declared number of hashes");
  }
  const hashes = chunks(raw.subarray(start), HASH_SIZE);
  if (bits.includes(true, depth) || hashes.slice(0, count).some((each) => equal(each, ZERO_HASH))) {
    refuse("its encoding is not canonical");
  }
  const siblings = present.map((isPresent) => (isPresent && hashes.shift()) || ZERO_HASH);
  return { end, siblings, other: hashes };
}

/** Checks that the state has a value at a key, or that it has none. */
export function verifyValue(
  root: Uint8Array,
  key: Uint8Array,
  value: Uint8Array | null,
  proof: StateProof,
): void {
  verifyBranch(
    root,
    domainHash("state-path", key),
    value && domainHash("state-value", value),
    proof,
  );
}

/** Checks that a twin's tree has a leaf at a key, or that it has none. */
export function verifyLeaf(
  root: Uint8Array,
  key: Uint8Array,
  leaf: DisclosedLeaf | null,
  proof: StateProof,
): void {
  verifyBranch(root, domainHash("twin-path", key), leaf && recordHash(leaf), proof);
}

/** Returns the root of a twin's tree that has exactly these leaves. */
export function propertyRoot(leaves: readonly DisclosedLeaf[]): Uint8Array {
  const hashed = leaves.map((leaf) => ({
    path: domainHash("twin-path", leaf.key),
    value: recordHash(leaf),
  }));
  if (new Set(hashed.map(({ path }) => toHex(path))).size < leaves.length) {
    refuse("a leaf of the twin is shown twice");
  }
  const subtree = (below: typeof hashed, level: number): Uint8Array => {
    const [first] = below;
    if (!first) return ZERO_HASH;
    if (below.length === 1) return domainHash("state-leaf", first.path, first.value);
    const half = (side: boolean) =>
      subtree(
        below.filter(({ path }) => bit(path, level) === side),
        level + 1,
      );
    return domainHash("state-node", half(false), half(true));
  };
  return subtree(hashed, 0);
}

function recordHash(leaf: DisclosedLeaf): Uint8Array {
  // With another size, the same bytes could be split into another salt and record.
  if (leaf.salt.length !== SALT_SIZE) refuse(`the salt of a twin's leaf has ${SALT_SIZE} bytes`);
  return domainHash("twin-value", leaf.salt, leaf.record);
}

function verifyBranch(
  root: Uint8Array,
  path: Uint8Array,
  valueHash: Uint8Array | null,
  proof: StateProof,
): void {
  const end = valueHash ? presentEnd(path, valueHash, proof) : absentEnd(path, proof);
  if (proof.siblings.at(-1) === ZERO_HASH) refuse("its path is longer than the tree's branch");
  const computed = proof.siblings.reduceRight(
    (node, sibling, level) =>
      domainHash("state-node", ...(bit(path, level) ? [sibling, node] : [node, sibling])),
    end,
  );
  if (!equal(computed, root)) refuse("it leads to another root");
}

function presentEnd(path: Uint8Array, valueHash: Uint8Array, proof: StateProof): Uint8Array {
  if (proof.end !== LEAF) refuse("it is a proof of absence");
  return domainHash("state-leaf", path, valueHash);
}

function absentEnd(path: Uint8Array, proof: StateProof): Uint8Array {
  if (proof.end === EMPTY) return ZERO_HASH;
  const [other] = proof.other;
  if (!other) refuse("it is a proof of presence");
  // Another key's leaf proves absence only if it lies on this key's branch.
  if (
    equal(other, path) ||
    proof.siblings.some((_, level) => bit(other, level) !== bit(path, level))
  ) {
    refuse("the leaf it presents is not another key's leaf on this key's branch");
  }
  return domainHash("state-leaf", ...proof.other);
}

function bit(raw: Uint8Array, index: number): boolean {
  return ((raw[index >> 3] ?? 0) & (0x80 >> (index & 7))) !== 0;
}

function refuse(detail: string): never {
  return fail("PROOF_INVALID", detail);
}
