/**
 * Transactions, their receipts, and the effects of rules and approvals.
 *
 * Operations are not validated again: the ledger has done that, and the bundle proves the outcome.
 * So a verifier also accepts transactions with operations that it does not know.
 */

import { type DescField, type DescMessage, isMessage, ScalarType } from "@bufbuild/protobuf";
import { type ReflectMessage, reflect } from "@bufbuild/protobuf/reflect";
import { chunks, compare, equal, isBytes, startsWith, toLatin1 } from "../../core/bytes.js";
import { type CanonicalValue, decode, encode } from "../../core/canonical.js";
import { attempt, errorsAs, fail } from "../../core/errors.js";
import {
  domainHash,
  HASH_SIZE,
  inDomain,
  leafHash,
  nodeHash,
  transactionId,
  treeHash,
} from "../../core/hashes.js";
import { SIGNATURE_SIZE, verifySignature } from "../../core/keys.js";
import { readMessage } from "../../core/messages.js";
import { isRuleVersion } from "../../core/names.js";
import { toWire } from "../../core/values.js";
import { type Operation, OperationSchema } from "../../v1/operation_pb.js";
import { SignedTransactionSchema, TransactionBodySchema } from "../../v1/transaction_pb.js";
import { ValueSchema } from "../../v1/value_pb.js";
import type { DisclosedTransaction, OutcomeProof } from "../bundle.js";
import type {
  BlockHeader,
  Effect,
  Outcome,
  Receipt,
  ReceiptEvent,
  Transaction,
} from "../ledger-types.js";
import { anything, bytes, int, list, map, str } from "../shapes.js";
import { decodePath, verifyInBlock } from "../trees.js";

const GROUP_SUITE = 2;
const GROUP_DEPTH_MAX = 6;
const RULE_OPERATIONS = ["create_twin", "update_twin", "relate", "send_command", "raise_event"];
/** The beginning of a receipt with effects, which is a list of five items. */
const WITH_EFFECTS = Uint8Array.of(8, 0, 0, 0, 5);

export const EVENT_KINDS: readonly string[] = `
  TWIN_CREATED TWIN_UPDATED RELATED UNRELATED TWIN_RETIRED TWIN_MIGRATED TWIN_TRANSFERRED POLICY_CHANGED
  SAMPLES_RECORDED MODEL_REGISTERED COMMAND_SENT COMMAND_ANSWERED EVENT_RAISED CONTENT_PUT CONTENT_SHARED
  CONTENT_ERASED RULE_FIRED RULE_FAILED RULE_ADDED RULE_ACCEPTED RULE_DISABLED IDENTITY_ADMITTED IDENTITY_REVOKED
  KEY_ROTATED PROPOSED VOTED PROPOSAL_PASSED PROPOSAL_REJECTED PROPOSAL_WITHDRAWN NODE_UPDATED NODE_REPLACED
  WITNESS_DISQUALIFIED SAMPLES_RECOUNTED SAMPLES_CORRECTED FLEET_RULES_CHANGED APPROVAL_ASKED APPROVED DECLINED
  APPROVAL_DECLINED APPROVAL_WITHDRAWN APPROVAL_EXECUTED APPROVAL_DEFERRED ALARM_CLOSED RULE_TRIGGERED
  RULE_ENDED SERIES_BOUND SERIES_UNSHARED SERIES_ERASED PRIVATE_MODELS_CHANGED
  SEGMENT_COMMITTED DAY_SEALED SEAL_CONFIRMED SEAL_DISPUTED TWIN_HANDED_OVER CUSTODY_REPORTED`
  .trim()
  .split(/\s+/);

/** Checks a transaction and its receipt under a block's roots, or throws PROOF_TRANSACTION. */
export function checkOutcome(header: BlockHeader, proof: OutcomeProof): Outcome {
  return errorsAs("PROOF_TRANSACTION", () => {
    verifyInBlock(
      header.transactionsRoot,
      proof.transaction,
      decodePath(proof.transactionPath),
      proof.sides,
    );
    verifyInBlock(header.receiptsRoot, proof.receipt, decodePath(proof.receiptPath), proof.sides);
    const receipt = decodeReceipt(proof.receipt);
    if (receipt.outcome === "NOT_CONSUMED") {
      malformed("this copy did not count in its block, so it is no outcome of the transaction");
    }
    if (receipt.effects.length) malformed("a receipt's leaf holds effects");
    const signed = readMessage(SignedTransactionSchema, proof.transaction);
    if (!equal(receipt.transactionId, transactionId(signed.body)))
      malformed("the receipt is another transaction's");
    const effects = checkEffects(proof.effects, effectIds(receipt.events));
    return { transaction: checkSignatures(signed), receipt, effects };
  });
}

/** Reads a serialized SignedTransaction without checking its signatures, or throws MALFORMED. */
export function decodeTransaction(raw: Uint8Array): Transaction {
  return readBody(readMessage(SignedTransactionSchema, raw).body);
}

function readBody(raw: Uint8Array): Transaction {
  const body = readMessage(TransactionBodySchema, raw, { newer: true });
  return { id: transactionId(raw), body, authors: body.authors.map((author) => author.identity) };
}

/** Checks the signature of every author, or throws MALFORMED, WRONG_SIGNATURE_COUNT or BAD_SIGNATURE. */
export function checkSignatures({ body, signatures }: DisclosedTransaction): Transaction {
  const transaction = readBody(body);
  const { authors } = transaction.body;
  if (!authors.length || authors.length !== signatures.length)
    fail("WRONG_SIGNATURE_COUNT", "each author signs once");
  for (const [i, { publicKey }] of authors.entries()) {
    const signature = bytes(signatures[i]);
    const path = signature.subarray(1 + SIGNATURE_SIZE);
    const levels = path.length / HASH_SIZE;
    if (
      signature[0] === GROUP_SUITE &&
      Number.isInteger(levels) &&
      levels >= 1 &&
      levels <= GROUP_DEPTH_MAX
    ) {
      // One signature over a tree of transactions, in which the smaller child is hashed first.
      const root = chunks(path, HASH_SIZE).reduce(
        (node, sibling) =>
          compare(node, sibling) < 0 ? nodeHash(node, sibling) : nodeHash(sibling, node),
        leafHash(transaction.id),
      );
      verifySignature(
        publicKey,
        inDomain("sign-group", root),
        signature.subarray(1, 1 + SIGNATURE_SIZE),
      );
    } else {
      verifySignature(publicKey, inDomain("sign-transaction", body), signature);
    }
  }
  return transaction;
}

/** Reads a receipt or its leaf, and checks any effects against their ids; or throws MALFORMED. */
export function decodeReceipt(raw: Uint8Array): Receipt {
  const items = decode(raw);
  const [format, id, outcome, listed, disclosed] =
    Array.isArray(items) && items.length <= 5 ? items : [];
  if (
    typeof format !== "bigint" ||
    !isBytes(id) ||
    typeof outcome !== "string" ||
    !Array.isArray(listed)
  ) {
    malformed("it is no receipt");
  }
  if (format !== 1n) malformed(`receipt format ${format} is unknown`);
  if (outcome !== "COMMITTED" && outcome !== "REJECTED" && outcome !== "NOT_CONSUMED") {
    malformed("a receipt has an unknown outcome");
  }
  const events = listed.map(readEvent);
  if (disclosed === undefined) return { transactionId: id, outcome, events, effects: [] };
  const [ids, effects] = [effectIds(events), attempt(() => list(bytes)(disclosed)) ?? []];
  if (
    !ids.length ||
    ids.length !== effects.length ||
    !effects.every((it, i) => equal(effectId(it), bytes(ids[i])))
  ) {
    malformed("a receipt's effects do not match their ids");
  }
  return { transactionId: id, outcome, events, effects };
}

function readEvent(item: CanonicalValue): ReceiptEvent {
  const [kind, subject, version, effect] = Array.isArray(item) && item.length <= 4 ? item : [];
  if (typeof kind === "string" && typeof subject === "string" && typeof version === "bigint") {
    if (!EVENT_KINDS.includes(kind)) malformed("a receipt's event is of an unknown kind");
    if (effect === undefined) return { kind, subject, version, effect: null };
    if (isBytes(effect) && effect.length === HASH_SIZE) return { kind, subject, version, effect };
  }
  return malformed("a receipt's event is malformed");
}

/** Returns whether these are the receipts under a root, each with exactly its effects. */
export function receiptsMatch(receipts: readonly Uint8Array[], root: Uint8Array): boolean {
  const leaves = attempt(() => receipts.map(leafOf));
  return leaves !== undefined && equal(treeHash(leaves), root);
}

/** Returns a receipt without its effects, or throws if it does not have them all. */
function leafOf(raw: Uint8Array): Uint8Array {
  if (startsWith(raw, WITH_EFFECTS)) {
    decodeReceipt(raw);
    return encode(list(anything)(decode(raw)).slice(0, -1));
  }
  // Effects follow one of these events, so most receipts need no decoding.
  const lacksEffects =
    /RULE_FIRED|APPROVAL_EXECUTED/.test(toLatin1(raw)) &&
    effectIds(decodeReceipt(raw).events).length;
  return lacksEffects ? malformed("a receipt lacks its effects") : raw;
}

export function effectIds(events: readonly ReceiptEvent[]): Uint8Array[] {
  return events.flatMap((event) => (event.effect ? [event.effect] : []));
}

export function effectId(raw: Uint8Array): Uint8Array {
  return domainHash("effect", raw);
}

/** Checks that disclosed effects have some of these ids, in order, and reads them. */
export function checkEffects(effects: readonly Uint8Array[], ids: readonly Uint8Array[]): Effect[] {
  let next = 0;
  for (const id of effects.map(effectId)) {
    while (
      !equal(id, ids[next++] ?? malformed("it discloses an effect that does not belong to it"))
    );
  }
  return effects.map(decodeEffect);
}

/** Reads a canonical effect, or throws MALFORMED. */
export function decodeEffect(raw: Uint8Array): Effect {
  const items = decode(raw);
  const { content, ...effect } =
    attempt(() => readEffect(items)) ?? malformed("it is no effect of a rule or an approval");
  const operation = isBytes(content)
    ? readMessage(OperationSchema, content, { newer: true })
    : ruleOperation(content);
  return { id: effectId(raw), ...effect, operation };
}

function readEffect(items: CanonicalValue) {
  const [cause, index, author, salt, content, number, surplus] = list(anything)(items);
  const shared = { causeId: bytes(cause), index: int(index) };
  bytes(salt);
  if (number === undefined) {
    const [kind = "", ...others] = map(content).keys();
    if (!isRuleVersion(str(author)) || others.length || !RULE_OPERATIONS.includes(kind)) return;
    return { ...shared, authors: [str(author)], approval: 0n, content: map(content) };
  }
  const [authors, approval] = [list(str)(author), int(number)];
  if (surplus !== undefined || approval <= 0n || !authors.length) return;
  return { ...shared, authors, approval, content: bytes(content) };
}

/** A rule's operation is a map of its fields by name, and each Value in it is in canonical bytes. */
function ruleOperation(content: CanonicalValue): Operation {
  try {
    const { message } = toMessage(OperationSchema, content);
    if (isMessage(message, OperationSchema)) return message;
  } catch {
    // Reflection refuses a value that does not fit its field with an error of its own.
  }
  return malformed("an effect's operation is malformed");
}

function toMessage(schema: DescMessage, content: CanonicalValue): ReflectMessage {
  if (schema === ValueSchema) return reflect(ValueSchema, toWire(decode(bytes(content))));
  const message = reflect(schema);
  for (const [name, value] of map(content)) {
    const field = schema.fields.find((each) => each.name === name) ?? malformed(name);
    if (field.fieldKind !== "list") message.set(field, toField(field, value));
    else for (const item of list(anything)(value)) message.get(field).add(toField(field, item));
  }
  return message;
}

function toField(field: DescField, value: CanonicalValue): unknown {
  if (field.message) return toMessage(field.message, value);
  const isSmall =
    field.enum || field.scalar === ScalarType.INT32 || field.scalar === ScalarType.UINT32;
  if (field.scalar === ScalarType.BOOL || field.scalar === ScalarType.STRING) return value;
  return isSmall ? Number(int(value)) : int(value);
}

function malformed(detail: string): never {
  return fail("MALFORMED", detail);
}
