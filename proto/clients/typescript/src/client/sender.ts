/** Signs transactions, and sends each to node after node until one reports its outcome. */

import { toHex } from "../core/bytes.js";
import { fail, LedgerError, unproven } from "../core/errors.js";
import { LedgerService, Stage, type TransactionStatus } from "../v1/ledger_service_pb.js";
import { Attempts } from "./attempts.js";
import { type Identity, signerTimedOut } from "./credentials.js";
import { asKeptOut, bodyOf, Disclosure } from "./disclosure.js";
import {
  Expired,
  hasCode,
  NoEffect,
  NotAccepted,
  RETRYABLE,
  rejectionOf,
  Unconfirmed,
} from "./failures.js";
import { type CallOptions, type Limit, sleep } from "./limit.js";
import { type RemoteNode, SPARED_MS } from "./nodes.js";
import { Planner } from "./planner.js";
import { checkPlausible } from "./plausible.js";
import type { Reads } from "./reads.js";
import { type Receipt, receiptOf } from "./records.js";
import type { Session } from "./session.js";
import {
  Draft,
  type OperationInput,
  OutcomeUnknown,
  type SignedTransaction,
  SigningQueue,
} from "./signing.js";
import { SubmitStream, TRANSACTION_BYTES_MAX } from "./stream.js";

/** The operations of one transaction, which succeed or fail together. */
export type Operations = OperationInput | readonly OperationInput[];

export interface SendOptions extends CallOptions {
  /** Wait until a quorum of the members has signed the block, and prove the receipt. */
  certified?: boolean;
}

export interface WriteOptions extends SendOptions {
  /** All who sign. The first one's member owns new twins. Default: the client's identity. */
  authors?: readonly Identity[];
  /**
   * Show the values to every member for ever. A twin that has or had private data needs it for a new
   * property or series, an erased path, and samples under the name of a private property.
   */
  public?: boolean;
}

/** Every consortium allows twice this lifetime. */
export const LIFETIME_MS = 300_000;
/** With this many submissions at once, a client uses a stream. */
const BUSY_CALLS = 4;
/** How long no stream is opened after a node had no room for one. */
const SINGLE_CALLS_MS = 5_000;
const SEND_AGAIN_MS_MIN = 50;
/** How long the stream of `submitMany` may give no result before another node is asked too. */
const SILENT_MS = 5_000;

export class Sender {
  readonly planner: Planner;
  readonly #signing = new SigningQueue();
  readonly #disclosure: Disclosure;
  readonly #streams = new WeakMap<RemoteNode, SubmitStream>();
  #calls = 0;

  constructor(
    readonly session: Session,
    readonly reads: Reads,
  ) {
    this.planner = new Planner(session);
    this.#disclosure = new Disclosure(session.nodes);
  }

  draft(operations: Operations, options: WriteOptions = {}, lifetimeMs = LIFETIME_MS): Draft {
    const { chainId, identity } = this.session.nodes.caller;
    const authors = options.authors ?? [identity];
    const { nowUs, allowsImplausible } = this.session;
    const draft = new Draft(chainId, authors, operations, nowUs, lifetimeMs, options.public);
    if (!allowsImplausible) draft.operations.forEach(checkPlausible);
    return draft;
  }

  async submit(operations: Operations, options: WriteOptions): Promise<Receipt> {
    const limit = this.session.limit(options, "authors", "certified", "public");
    const draft = this.draft(operations, options);
    const rejection = await this.planner.plan(draft, limit);
    if (rejection) throw rejection;
    return this.send(await this.sign(draft, limit), limit, options);
  }

  /** Signs a draft, in one group with those of concurrent calls. */
  async sign(draft: Draft, limit: Limit): Promise<SignedTransaction> {
    try {
      limit.signal?.throwIfAborted();
      return await limit.race(this.#signing.sign(draft), signerTimedOut);
    } catch (error) {
      this.planner.end(draft.deliveries);
      throw error;
    }
  }

  /** Sends the same bytes until the outcome is known. `oneOfMany` is for `submitMany`. */
  async send(
    transaction: SignedTransaction,
    limit: Limit,
    { certified = false, oneOfMany = false }: { certified?: boolean; oneOfMany?: boolean },
  ): Promise<Receipt> {
    const { deliveries, bytes } = transaction;
    if (bytes.length > TRANSACTION_BYTES_MAX) {
      this.planner.end(deliveries);
      fail("TOO_LARGE", `${bytes.length} of ${TRANSACTION_BYTES_MAX} bytes, the protocol's limit`);
    }
    // While a node works through a stream, sending all of it to another would only add load.
    const halfMs = limit.remainingMs / 2;
    const isLate = (node: RemoteNode) =>
      limit.remainingMs < halfMs || (this.#streams.get(node)?.silentMs ?? SILENT_MS) >= SILENT_MS;
    const { nodes } = this.session;
    const prefers = (node: RemoteNode) => nodes.prefers(node);
    const attempts = new Attempts<Receipt>(nodes, limit, oneOfMany ? isLate : undefined, prefers);
    this.#calls++;
    deliveries.open++; // for a concurrent call with the same transaction, this one may yet send it
    this.planner.begin(deliveries);
    try {
      const receipt = await attempts.run(async (asked, each) => {
        const node = await this.#disclosure.recipient(asked, transaction, each);
        const status = await this.#deliver(transaction, node, each, oneOfMany);
        return this.#outcome(transaction, status, node, certified ? each : undefined);
      });
      this.planner.end(deliveries, true);
      return receipt;
    } catch (failure) {
      const { operations, expiresAtUs } = bodyOf(transaction);
      this.planner.forget(operations);
      // A node that refused it may have kept it, if too few others confirmed the refusal.
      const isAborted = !(failure instanceof LedgerError) || this.session.nodes.isClosed;
      if (failure instanceof Unconfirmed || (isAborted && attempts.refusals.best))
        deliveries.open++;
      // A node refuses by its own state, while another may have the transaction in a block by now.
      if (failure instanceof NoEffect || deliveries.open === 1) {
        this.planner.end(deliveries);
        throw failure;
      }
      if (deliveries.modelChanges.length) {
        const leftMs = Math.max(0, Number(expiresAtUs - this.session.nowUs) / 1000);
        setTimeout(() => this.planner.end(deliveries), leftMs).unref();
      }
      throw new OutcomeUnknown(transaction, failure);
    } finally {
      this.#calls--;
      deliveries.open--;
    }
  }

  /** Hands a transaction to a node. One of many waits there while the node asks for a pause. */
  async #deliver(
    transaction: SignedTransaction,
    node: RemoteNode,
    limit: Limit,
    oneOfMany: boolean,
  ) {
    for (;;) {
      try {
        return await this.#deliverOnce(transaction, node, limit, oneOfMany);
      } catch (error) {
        const isFull = error instanceof NotAccepted && hasCode(error, "POOL_FULL", "RATE_LIMITED");
        const pause = isFull ? Math.max(error.retryAfterUs / 1000, SEND_AGAIN_MS_MIN) : 0;
        if (!oneOfMany || !isFull || pause >= limit.remainingMs) {
          if (hasCode(error, ...RETRYABLE)) node.sparedUntil = performance.now() + SPARED_MS;
          throw asKeptOut(error, transaction, node);
        }
        await sleep(pause, limit.signal);
      }
    }
  }

  async #deliverOnce(
    { bytes, deliveries }: SignedTransaction,
    node: RemoteNode,
    limit: Limit,
    oneOfMany: boolean,
  ) {
    limit.signal?.throwIfAborted();
    // A stream ends with the caller's key, and gRPC may drop the last answers before an error.
    const isBusy = (oneOfMany || this.#calls >= BUSY_CALLS) && !deliveries.mayEndKeys;
    const stream = isBusy ? this.#streamTo(node) : undefined;
    let hasBegun = false;
    const begin = () => {
      hasBegun = true;
      deliveries.open++;
    };
    try {
      if (!stream) {
        const request = { transaction: bytes };
        return (await node.call(LedgerService.method.submit, request, limit, begin)).status;
      }
      begin();
      return await stream.send(bytes, limit);
    } catch (error) {
      if (hasBegun) deliveries.end(error);
      throw error;
    }
  }

  #streamTo(node: RemoteNode): SubmitStream | undefined {
    let stream = this.#streams.get(node);
    if (stream?.failure?.code === "OVERLOADED" && stream.silentMs < SINGLE_CALLS_MS)
      return undefined;
    if (!stream || stream.failure) {
      stream = new SubmitStream(node);
      this.#streams.set(node, stream);
    }
    return stream;
  }

  /** Returns the receipt in a node's answer, proven if there is a limit for that. */
  async #outcome(
    { id }: SignedTransaction,
    status: TransactionStatus | undefined,
    node: RemoteNode,
    proving?: Limit,
  ) {
    const reported = status?.receipt;
    if (!status || [status, reported].some((each) => each && toHex(each.transactionId) !== id)) {
      throw unproven(`it is about a transaction other than ${id}`);
    }
    if (status.stage === Stage.EXPIRED) throw new Expired(id);
    if (!reported) throw unproven(`transaction ${id} has no receipt`);
    let receipt = receiptOf(reported);
    if (proving) receipt = await this.reads.proveReceipt(receipt, proving);
    this.session.note(node, receipt.height);
    if (receipt.committed) return receipt;
    throw rejectionOf(reported, receipt);
  }
}
