import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { concat, fromHex, toHex, utf8 } from "../src/core/bytes.js";
import { type CanonicalValue, decode, encode, Timestamp } from "../src/core/canonical.js";
import { LedgerError } from "../src/core/errors.js";
import { domainHash, treeHash } from "../src/core/hashes.js";
import { readMessage, writeMessage } from "../src/core/messages.js";
import { fromWire, toWire } from "../src/core/values.js";
import { AnswerCommandSchema } from "../src/v1/operation_pb.js";
import { SignedTransactionSchema, TransactionBodySchema } from "../src/v1/transaction_pb.js";
import { parseSignedFile } from "../src/verify/chain/signed-files.js";
import { atGenesis, decodeHeader, readConsortium } from "../src/verify/chain/trust.js";
import {
  checkSignatures,
  decodeReceipt,
  receiptsMatch,
} from "../src/verify/claims/transactions.js";
import {
  decodePath,
  decodeStateProof,
  propertyRoot,
  verifyConsistency,
  verifyInclusion,
  verifyLeaf,
  verifyValue,
} from "../src/verify/trees.js";
import { assertRefused, readFormats } from "./published.js";

interface Tagged {
  bool?: boolean;
  int?: string;
  double?: number;
  string?: string;
  bytes?: string;
  timestamp?: string;
  list?: Tagged[];
  map?: Record<string, Tagged>;
}
interface Tree<Change> {
  steps: { changes: ({ key: string } & Change)[]; root: string }[];
  proofs: { key: string; proof: string }[];
}

const vectors = readFormats<{
  values: { value: Tagged; encoded: string }[];
  trees: { leaves: string[]; root: string }[];
  history_tree: {
    inclusion: { index: number; size: number; proof: string }[];
    consistency: { first: number; second: number; proof: string }[];
  };
  state_tree: Tree<{ value: string | null }>;
  twin_tree: Tree<{ salt: string | null; record: string | null }>;
  genesis: {
    file: string;
    chain_id: string;
    header: string;
    writes: { key: string; value: string }[];
  };
  signing: Record<"body" | "transaction_id" | "signed_transaction", string>;
  blocks: {
    header: string;
    header_hash: string;
    height: number;
    transactions: string[];
    receipts: string[];
    outcomes: string[];
  }[];
}>("vectors.json");

function untagged(it: Tagged): CanonicalValue {
  if (it.int) return BigInt(it.int);
  if (it.timestamp) return new Timestamp(BigInt(it.timestamp));
  if (it.bytes !== undefined) return fromHex(it.bytes);
  if (it.map) return new Map(Object.entries(it.map).map(([key, each]) => [key, untagged(each)]));
  return it.list?.map(untagged) ?? it.bool ?? it.double ?? it.string ?? null;
}

test("each value has its published encoding, and survives the wire", () => {
  for (const { value, encoded } of vectors.values) {
    assert.equal(toHex(encode(untagged(value))), encoded);
    assert.deepEqual(decode(Buffer.from(encoded, "hex")), untagged(value));
    // The wire has no empty key.
    if (!value.map?.[""]) assert.deepEqual(fromWire(toWire(untagged(value))), untagged(value));
  }
});

test("a text keeps a leading byte order mark, and a map the key __proto__", () => {
  const value = new Map([["__proto__", "\ufeffa"]]);
  assert.deepEqual(decode(encode(value)), value);
});

test("a value without an encoding is refused, not changed", () => {
  assertRefused(() => encode(2n ** 63n), "BAD_VALUE", "an int needs more than 64 bits");
  assertRefused(() => encode("\ud800"), "BAD_VALUE", "text holds a lone surrogate");
  assertRefused(() => encode(Number.NEGATIVE_INFINITY), "NOT_FINITE", "-inf");
  const endless: CanonicalValue[] = [];
  endless.push(endless);
  assertRefused(() => encode(endless), "VALUE_TOO_DEEP");
});

test("the decoder takes only what the encoder writes", () => {
  for (const [hex, detail] of Object.entries({
    "0000": "bytes follow a canonical value",
    "047ff8000000000000": "a canonical double is not finite",
    "0500000003eda080": "a canonical text is not UTF-8",
    "06ffffffff": "a canonical length points past the end",
    "08ffffffff00": "a canonical value ends too early",
    "0900000002000000016100000000016100": "a canonical map's keys are not ascending",
    ["0800000001".repeat(17)]: "more than 16 lists and maps nest",
  })) {
    assertRefused(() => decode(fromHex(hex)), "MALFORMED", detail);
  }
});

test("a time before 1970 keeps its microseconds in JSON", () => {
  assert.equal(JSON.stringify(new Timestamp(-1n)), '"1969-12-31T23:59:59.999999Z"');
});

test("the paths of the history tree lead to the published roots, and to no others", () => {
  for (const { leaves, root } of vectors.trees)
    assert.equal(toHex(treeHash(leaves.map(fromHex))), root);
  const leaves = vectors.trees.at(-1)?.leaves.map(fromHex) ?? [];
  const tree = (size: number) => ({ size: BigInt(size), root: treeHash(leaves.slice(0, size)) });
  for (const { index, size, proof } of vectors.history_tree.inclusion) {
    const check = (leaf = new Uint8Array()) =>
      verifyInclusion(tree(size), BigInt(index), leaf, decodePath(fromHex(proof)));
    check(leaves[index]);
    assertRefused(() => check(Uint8Array.of(7)), "PROOF_INVALID");
  }
  for (const { first, second, proof } of vectors.history_tree.consistency) {
    const path = decodePath(fromHex(proof));
    verifyConsistency(tree(first), tree(second), path);
    assertRefused(
      () => verifyConsistency({ ...tree(first), root: treeHash([]) }, tree(second), path),
      "PROOF_INVALID",
    );
  }
});

test("a state proof shows a key's presence or its absence, never both", () => {
  const { steps, proofs } = vectors.state_tree;
  const state = new Map(
    steps.flatMap((step) => step.changes).map(({ key, value }) => [key, value]),
  );
  const root = fromHex(steps.at(-1)?.root ?? "");
  for (const { key, proof } of proofs) {
    const check = (value?: string | null) =>
      verifyValue(root, utf8(key), value ? fromHex(value) : null, decodeStateProof(fromHex(proof)));
    check(state.get(key));
    assertRefused(() => check(state.get(key) ? null : "00"), "PROOF_INVALID");
  }
});

test("a twin's leaves have the published root after each step, and each has its proof", () => {
  const leaves = new Map<string, Record<"key" | "salt" | "record", Uint8Array>>();
  for (const { changes, root } of vectors.twin_tree.steps) {
    for (const { key, salt, record } of changes) {
      if (salt && record)
        leaves.set(key, { key: utf8(key), salt: fromHex(salt), record: fromHex(record) });
      else leaves.delete(key);
    }
    assert.equal(toHex(propertyRoot([...leaves.values()])), root);
  }
  for (const { key, proof } of vectors.twin_tree.proofs) {
    verifyLeaf(
      propertyRoot([...leaves.values()]),
      utf8(key),
      leaves.get(key) ?? null,
      decodeStateProof(fromHex(proof)),
    );
  }
});

test("the genesis file gives the chain id, and the consortium that the state records", () => {
  const { file, chain_id, header, writes } = vectors.genesis;
  const trust = atGenesis(parseSignedFile(utf8(file), "GENESIS_INVALID").body);
  assert.equal(toHex(trust.chainId), chain_id);
  const record = fromHex(writes.find((each) => each.key === "consortium")?.value ?? "");
  assert.deepEqual(trust.consortium, readConsortium(decodeHeader(fromHex(header)), record));
});

test("each block's header commits to its transactions and receipts", () => {
  for (const block of vectors.blocks) {
    const [header, receipts] = [decodeHeader(fromHex(block.header)), block.receipts.map(fromHex)];
    assert.equal(header.height, BigInt(block.height));
    assert.equal(toHex(domainHash("header", header.raw)), block.header_hash);
    assert.deepEqual(header.transactionsRoot, treeHash(block.transactions.map(fromHex)));
    assert.ok(receiptsMatch(receipts, header.receiptsRoot));
    assert.deepEqual(
      receipts.map((each) => decodeReceipt(each).outcome),
      block.outcomes,
    );
  }
});

test("the published transaction is canonical, and signed by its author", () => {
  const signed = readMessage(SignedTransactionSchema, fromHex(vectors.signing.signed_transaction));
  const { id, authors, body } = checkSignatures(signed);
  assert.deepEqual([toHex(id), authors], [vectors.signing.transaction_id, ["utility/admin"]]);
  assert.equal(toHex(writeMessage(TransactionBodySchema, body)), vectors.signing.body);
  const other = writeMessage(TransactionBodySchema, { ...body, expiresAtUs: 1n });
  assertRefused(() => checkSignatures({ ...signed, body: other }), "BAD_SIGNATURE");
});

test("a oneof is written in the order of fields, and another order is refused by name", () => {
  const answer = create(AnswerCommandSchema, {
    observedAtUs: 7n,
    answer: { case: "error", value: "x" },
  });
  assert.equal(toHex(writeMessage(AnswerCommandSchema, answer)), "2a01783007");
  const detail = "a AnswerCommand is not canonically encoded: observed_at_us must come after error";
  assertRefused(() => readMessage(AnswerCommandSchema, fromHex("30072a0178")), "MALFORMED", detail);
});

test("an unknown field is refused, unless a newer ledger has accepted the message", () => {
  const raw = concat(fromHex(vectors.signing.body), fromHex("980601"));
  const detail = "in TransactionBody: TransactionBody has no field 99";
  assertRefused(() => readMessage(TransactionBodySchema, raw), "UNKNOWN_FIELD", detail);
  assert.equal(readMessage(TransactionBodySchema, raw, { newer: true }).operations.length, 1);
});

test("an error prints its code, its sentence and its next step", () => {
  assert.equal(
    String(new LedgerError("UNKNOWN_SUITE", "suite 9")),
    "UNKNOWN_SUITE: The signature is of a kind that this ledger does not know: suite 9. Next: Sign with Ed25519 (suite 1).",
  );
});
