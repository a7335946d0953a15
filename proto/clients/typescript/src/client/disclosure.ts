/**
 * Decides which node may be handed a transaction, so that no private value leaves its member.
 *
 * A node refuses a plain value that may be meant to be private, but by then it has seen the value.
 * There is one rule for that. A trusted node may see any value, so it gets every transaction while
 * it is up. Any other node gets a value that is not declared public only after a trusted answer has
 * said that its path is public. trusted.ts says which nodes and answers those are.
 */

import { fromBinary } from "@bufbuild/protobuf";
import { fromHex } from "../core/bytes.js";
import { Timestamp } from "../core/canonical.js";
import { type Code, fail, type LedgerError } from "../core/errors.js";
import { excerpt } from "../core/untrusted.js";
import { LedgerService, PathStatus } from "../v1/ledger_service_pb.js";
import { SignedTransactionSchema, TransactionBodySchema } from "../v1/transaction_pb.js";
import { hasCode, KeptOut, NotAccepted, Rejected } from "./failures.js";
import type { Limit } from "./limit.js";
import type { Nodes, RemoteNode } from "./nodes.js";
import { PlainValues, type TwinPath } from "./plain-values.js";
import { PUBLIC_SALT, type SignedTransaction } from "./signing.js";
import { PathChecks, trustedAnswer } from "./trusted.js";

const OWN_CHANGE =
  "may turn private by its own transaction, and your member's node does not answer: " +
  "send the values separately";

export class Disclosure {
  readonly #checks: PathChecks;

  constructor(readonly nodes: Nodes) {
    this.#checks = new PathChecks(nodes);
  }

  /** Returns `node` if it may get a transaction, or else a trusted one. */
  async recipient(
    node: RemoteNode,
    transaction: SignedTransaction,
    limit: Limit,
  ): Promise<RemoteNode> {
    if (this.nodes.trusts(node)) return node;
    const { salt, operations } = bodyOf(transaction);
    const isDeclared = PUBLIC_SALT.every((byte, index) => salt[index] === byte);
    const values = new PlainValues(operations, isDeclared);
    if (values.paths.length === 0) return node;
    let obstacle: unknown;
    try {
      const statuses = await this.#checks.statuses(node, values.paths, limit);
      obstacle = firstRefusal(transaction, values, statuses);
      if (obstacle === undefined) return node;
    } catch (error) {
      obstacle = error;
    }
    const trusted = this.nodes.first((each) => this.nodes.prefers(each));
    if (trusted) return trusted;
    const mayBeAtANode = transaction.deliveries.open > 1; // the call that is running counts too
    if (mayBeAtANode && (obstacle instanceof KeptOut || hasCode(obstacle, "NO_LEADER"))) {
      if (await this.#isOrdered(node, transaction, limit)) return node;
      fail("CONNECTION_LOST", "no trusted node reports its outcome, and no other may see it");
    }
    throw obstacle;
  }

  /** Returns whether a transaction is in a block, so that sending it discloses nothing. */
  #isOrdered(node: RemoteNode, { id }: SignedTransaction, limit: Limit): Promise<boolean> {
    const request = { transactionId: fromHex(id) };
    return trustedAnswer(this.nodes, node, limit, async (asked, each) => {
      const { status } = await asked.call(LedgerService.method.getTransaction, request, each);
      return status?.receipt !== undefined;
    });
  }
}

/** Returns a node's error for a transaction, as `Rejected` if it has kept a value out. */
export function asKeptOut(error: unknown, transaction: SignedTransaction, node: RemoteNode) {
  if (!(error instanceof NotAccepted && error.fields.kept_out)) return error;
  const kind = node.isOwn ? KeptOut : Rejected;
  return new kind(error.code, error.detail, keptOutReceipt(transaction), error.fields);
}

/** Returns the refusal of the first value that an untrusted node must not see. */
function firstRefusal(
  transaction: SignedTransaction,
  values: PlainValues,
  statuses: readonly (PathStatus | undefined)[],
): LedgerError | undefined {
  const refuse = ({ twinId, path }: TwinPath, code: Code, reason: string) => {
    const detail = `${excerpt(path)} of ${excerpt(twinId)} ${reason}; it was not sent`;
    return new KeptOut(code, detail, keptOutReceipt(transaction));
  };
  for (const [index, path] of values.paths.entries()) {
    switch (statuses[index]) {
      case PathStatus.PUBLIC:
        break;
      case PathStatus.NO_TWIN:
        return refuse(path, "TWIN_NOT_FOUND", "has no twin");
      case PathStatus.NEW:
        if (values.isDeclared) break;
        return refuse(path, "PROPERTY_IS_PRIVATE", "is new, and its twin has private data");
      case PathStatus.PRIVATE_NAME:
        if (values.isDeclared) break;
        return refuse(path, "PROPERTY_IS_PRIVATE", "has a name that is or was private");
      default:
        return refuse(path, "SERIES_IS_PRIVATE", "is a private series");
    }
  }
  const [first] = values.paths;
  if (first && values.changesPrivacy) return refuse(first, "PROPERTY_IS_PRIVATE", OWN_CHANGE);
  return undefined;
}

export function bodyOf(transaction: SignedTransaction) {
  const { body } = fromBinary(SignedTransactionSchema, transaction.bytes);
  return fromBinary(TransactionBodySchema, body);
}

function keptOutReceipt({ id: transactionId }: SignedTransaction) {
  const position = { height: 0, index: 0, cursor: "0:0", blockTime: new Timestamp(0n) };
  return { transactionId, committed: false, ...position, events: [], proven: false };
}
