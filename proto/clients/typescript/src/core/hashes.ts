/** SHA-256, the domains that keep its uses apart, and the Merkle trees of RFC 9162. */

import { sha256 } from "@noble/hashes/sha2.js";
import { concat, utf8 } from "./bytes.js";

/** The purposes for which bytes are hashed or signed: docs/formats, "Domains". */
export type Domain =
  | "approval"
  | "collection"
  | "consortium"
  | "content"
  | "content-header"
  | "effect"
  | "endorsed-cosignature"
  | "genesis"
  | "header"
  | "history"
  | "read-token"
  | "recovery"
  | "sample"
  | "transaction"
  | `segment-${"chain" | "details" | "leaf"}`
  | `sign-${"endorsement" | "group" | "holding" | "join" | "key" | "recovery" | "statement" | "transaction"}`
  | `state-${"leaf" | "node" | "path" | "value"}`
  | `twin-${"path" | "salt" | "value"}`;

export const HASH_SIZE = 32;
/** The start of a hash chain, and the hash of a subtree of the state without leaves. */
export const ZERO_HASH: Uint8Array = new Uint8Array(HASH_SIZE);

const prefixes: Partial<Record<Domain, Uint8Array>> = {};

/** Returns the SHA-256 of the parts, one after the other. */
export function hash(...parts: Uint8Array[]): Uint8Array {
  return sha256(concat(...parts));
}

/** Returns a domain's prefix followed by the parts: the bytes that are signed or hashed. */
export function inDomain(domain: Domain, ...parts: Uint8Array[]): Uint8Array {
  prefixes[domain] ??= utf8(`twinledger/v1/${domain}\0`);
  return concat(prefixes[domain], ...parts);
}

export function domainHash(domain: Domain, ...parts: Uint8Array[]): Uint8Array {
  return sha256(inDomain(domain, ...parts));
}

/** Returns the id of the transaction with this serialized body. */
export function transactionId(body: Uint8Array): Uint8Array {
  return domainHash("transaction", body);
}

export function leafHash(leaf: Uint8Array): Uint8Array {
  return hash(Uint8Array.of(0), leaf);
}

export function nodeHash(left: Uint8Array, right: Uint8Array): Uint8Array {
  return hash(Uint8Array.of(1), left, right);
}

/** Returns the root over the leaves in their order. */
export function treeHash(leaves: readonly Uint8Array[]): Uint8Array {
  const [first] = leaves;
  if (first === undefined) return hash();
  if (leaves.length === 1) return leafHash(first);
  const split = 2 ** (31 - Math.clz32(leaves.length - 1));
  return nodeHash(treeHash(leaves.slice(0, split)), treeHash(leaves.slice(split)));
}
