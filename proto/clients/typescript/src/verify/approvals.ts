/**
 * Approval files: the proof of an approval's record, and of each transaction that signed for it.
 *
 * The record names the transactions, so the sender can leave no answer out. The hash that each answer
 * signed is computed again from the asker's transaction, so it needs no word of the ledger.
 */

import { equal, toHex, utf8 } from "../core/bytes.js";
import { encode, uint32 } from "../core/canonical.js";
import { attempt, fail } from "../core/errors.js";
import { domainHash } from "../core/hashes.js";
import { readMessage, writeMessage } from "../core/messages.js";
import { OperationSchema } from "../v1/operation_pb.js";
import { keyText, origin } from "./claims/records.js";
import { effectId } from "./claims/transactions.js";
import type { ApprovalAnswer, ApprovalRecord, Outcome } from "./ledger-types.js";
import type { CheckedClaim, Proven, VerifiedApproval } from "./result.js";
import {
  bool,
  bytes,
  fields,
  int,
  list,
  nullable,
  record,
  type Shape,
  stored,
  str,
  tuple,
} from "./shapes.js";

const CHOICES_MAX = 4_096;
const STATUSES = ["open", "executed", "declined", "withdrawn", "expired"] as const;

const answerFields = fields({ approves: bool, publicKey: bytes, reason: str, origin });
const answer: Shape<ApprovalAnswer> = (it) => {
  const content = answerFields(it);
  return { identity: str(content.origin.authors[0]), ...content };
};
const approvalRecord = record("approval", {
  asked: answer,
  closed: nullable(answer),
  ground: bytes,
  lifetimeUs: int,
  operations: list(bytes),
  reason: str,
  required: int,
  salt: bytes,
  seats: list((it) => {
    const [party, given] = tuple(2)(it);
    return { party: str(party), answer: nullable(answer)(given) };
  }),
  status: (it) => STATUSES.find((each) => each === it) ?? fail("MALFORMED"),
  twins: list(str),
});

/** Returns the approval whose record is all that a claim proves, or null for any other claim. */
export function approvalIn(claim: CheckedClaim): ApprovalRecord | null {
  const only = claim.kind === "state" && claim.values.length === 1 ? claim.values[0] : undefined;
  const [raw, number] = [only?.value, only && /^approval\/(\d+)$/.exec(keyText(only.key))?.[1]];
  const approval = raw && number ? attempt(() => decodeApproval(BigInt(number), raw)) : undefined;
  return approval?.operations.length ? approval : null;
}

function decodeApproval(number: bigint, raw: Uint8Array): ApprovalRecord {
  const content = stored(raw, approvalRecord, "the record of an approval");
  const { status, reason, lifetimeUs, required, asked, seats, closed, salt } = content;
  const terms = [reason, lifetimeUs, seats.map((seat) => seat.party), required];
  return {
    number,
    status,
    hash: domainHash("approval", encode([asked.identity, ...terms, content.operations, salt])),
    reason,
    expiresAtUs: asked.origin.blockTimeUs + lifetimeUs,
    operations: content.operations.map((each) =>
      readMessage(OperationSchema, each, { newer: true }),
    ),
    required,
    asked,
    seats,
    closed,
    salt,
  };
}

/** Checks that verified proofs are those of an approval and of all who signed for it. */
export function checkApproval([first, ...others]: readonly Proven[]): VerifiedApproval {
  const record = first && approvalIn(first.claim);
  if (!record || first.claim.kind !== "state")
    invalid("it does not begin with the record of one approval");
  const transactions = others.map(({ claim, ...proven }) => {
    if (claim.kind !== "transaction") invalid("after the record, it may prove only transactions");
    if (claim.receipt.outcome !== "COMMITTED") invalid("one of its transactions had no effect");
    return { ...proven, claim };
  });
  const outcomes = transactions.map((each) => each.claim);
  const ids = outcomes.map((each) => toHex(each.transaction.id));
  const answers = [record.asked, ...record.seats.map((seat) => seat.answer), record.closed].filter(
    (it) => it !== null,
  );
  const idOf = (each: ApprovalAnswer) => toHex(each.origin.transactionId);
  const mismatch = () => invalid("its transactions are not exactly those that the approval names");
  if (ids.join() !== [...new Set(answers.map(idOf))].join()) mismatch();
  if (!equal(askedHash(record, outcomes[0] ?? mismatch()), record.hash))
    invalid("the record is not what was asked for");
  for (const each of answers)
    checkAnswer(record, each, outcomes[ids.indexOf(idOf(each))] ?? mismatch());
  const executedBy = record.status === "executed" ? countedApprovers(record, outcomes) : null;
  return {
    kind: "approval",
    proven: { ...first, claim: first.claim },
    record,
    transactions,
    executedBy,
  };
}

function askedHash(
  record: ApprovalRecord,
  { transaction: { body, authors }, receipt }: Outcome,
): Uint8Array {
  const index = receipt.events.findIndex(
    (it) => it.kind === "APPROVAL_ASKED" && it.subject === `${record.number}`,
  );
  const kind = body.operations[index]?.kind;
  if (kind?.case !== "askApproval") invalid("its first transaction did not ask for this approval");
  const { reason, lifetimeUs, parties, required } = kind.value;
  const operations = kind.value.operations.map((each) => writeMessage(OperationSchema, each));
  const salt = leafSalt(body.salt, index, "approval");
  return domainHash(
    "approval",
    encode([str(authors[0]), reason, lifetimeUs, parties, BigInt(required), operations, salt]),
  );
}

function checkAnswer(
  record: ApprovalRecord,
  given: ApprovalAnswer,
  { transaction: { body } }: Outcome,
): void {
  const [author] = body.authors;
  if (author?.identity !== given.identity || !equal(author.publicKey, given.publicKey)) {
    invalid("an answer has another author than its transaction");
  }
  if (given === record.asked) return;
  const expected = given.approves ? "approve" : "decline";
  const hasReply = body.operations.some(
    ({ kind }) =>
      kind.case === expected &&
      kind.value.approval === record.number &&
      equal(kind.value.hash, record.hash),
  );
  if (!hasReply) invalid("an answer did not sign the hash of what was asked for");
}

/** Returns the approvers who counted, by finding the authors that give the first effect's id. */
function countedApprovers(record: ApprovalRecord, outcomes: readonly Outcome[]): string[] | null {
  const approvers = record.seats.flatMap((seat) =>
    seat.answer?.approves ? [seat.answer.identity] : [],
  );
  const operation = bytes(
    record.operations.slice(0, 1).map((each) => writeMessage(OperationSchema, each))[0],
  );
  for (const { receipt } of outcomes) {
    const index =
      1 +
      receipt.events.findIndex(
        (it) => it.kind === "APPROVAL_EXECUTED" && it.subject === `${record.number}`,
      );
    const event = index ? receipt.events[index] : undefined;
    if (!event) continue;
    const salt = leafSalt(record.salt, index, "effect");
    let choices = 0;
    for (const counted of subsets(approvers)) {
      if (!event.effect || ++choices > CHOICES_MAX) break;
      const authors = [record.asked.identity, ...counted];
      const effect = encode([
        receipt.transactionId,
        BigInt(index),
        authors,
        salt,
        operation,
        record.number,
      ]);
      if (equal(effectId(effect), event.effect)) return counted;
    }
    return null;
  }
  return invalid("none of its transactions executed the approval");
}

/** Yields the subsets that are not empty, the largest first. */
function* subsets(items: readonly string[]): Generator<string[]> {
  for (let size = items.length; size > 0; size--) yield* combinations(items, size);
}

function* combinations(items: readonly string[], size: number): Generator<string[]> {
  if (size === 0) return yield [];
  for (const [i, item] of items.slice(0, items.length - size + 1).entries()) {
    for (const rest of combinations(items.slice(i + 1), size - 1)) yield [item, ...rest];
  }
}

function leafSalt(salt: Uint8Array, index: number, key: string): Uint8Array {
  return domainHash("twin-salt", salt, uint32(index), utf8(key)).subarray(0, 16);
}

function invalid(detail: string): never {
  return fail("PROOF_INVALID", detail);
}
