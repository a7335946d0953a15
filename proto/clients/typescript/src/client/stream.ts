/**
 * Carries many transactions over one stream to a node, because a call costs both sides several
 * times as much as the transaction in it. Nothing here retries: the stream's failure is that of
 * each attempt on it. A node reserves room for an open stream, so an idle one is closed.
 */

import type { ServiceError } from "@grpc/grpc-js";
import { LedgerError } from "../core/errors.js";
import {
  LedgerService,
  type SubmitResult,
  type TransactionStatus,
} from "../v1/ledger_service_pb.js";
import { ATTEMPT_MS } from "./attempts.js";
import { fromAnswer, fromMessage, NotAccepted, NotReached } from "./failures.js";
import { Limit } from "./limit.js";
import type { RemoteNode } from "./nodes.js";

/** The largest transaction that any consortium can permit, and the most in one message. */
export const TRANSACTION_BYTES_MAX = 1 << 20;
const MESSAGE_TRANSACTIONS_MAX = 256;
/** How often deadlines are checked. A stream that was unused for so long is closed. */
const CHECK_MS = 100;

interface Entry {
  readonly bytes: Uint8Array;
  readonly limit: Limit;
  /** Its number on the stream, and that of its message, once it is written. */
  position?: { sequence: bigint; message: number };
  settle(answer: TransactionStatus | LedgerError | undefined): void;
}

/** It holds only transactions whose callers still wait, so it needs no bound of its own. */
export class SubmitStream {
  /** Why it has ended, if it has. */
  failure: LedgerError | undefined;
  readonly #unwritten = new Set<Entry>();
  readonly #written = new Map<bigint, Entry>();
  readonly #timer = setInterval(() => this.#check(), CHECK_MS);
  #call: { write(request: { transactions: Uint8Array[] }): boolean; cancel(): void } | undefined;
  #isBlocked = false;
  #sequence = 0n;
  #messages = 0;
  #heardAt = performance.now();

  constructor(readonly node: RemoteNode) {
    this.#open().catch((error) => this.#end(fromAnswer(error, node.address)));
  }

  /** How long ago the node last gave a result. */
  get silentMs(): number {
    return performance.now() - this.#heardAt;
  }

  /** Queues a transaction for the next message, and answers as the call `Submit` would. */
  send(bytes: Uint8Array, limit: Limit): Promise<TransactionStatus | undefined> {
    return new Promise((resolve, reject) => {
      const onAbort = () => this.#giveUp(entry);
      const entry: Entry = {
        bytes,
        limit,
        settle: (answer) => {
          limit.signal?.removeEventListener("abort", onAbort);
          if (entry.position) this.#written.delete(entry.position.sequence);
          this.#unwritten.delete(entry);
          answer instanceof LedgerError ? reject(answer) : resolve(answer);
        },
      };
      limit.signal?.addEventListener("abort", onAbort);
      if (this.#unwritten.size === 0) setImmediate(() => this.#write());
      this.#unwritten.add(entry);
    });
  }

  async #open(): Promise<void> {
    const call = await this.node.open(LedgerService.method.submitStream, new Limit(ATTEMPT_MS));
    this.#call = call;
    call.on("data", ({ results }: { results: SubmitResult[] }) => this.#read(results));
    call.on("error", (error: ServiceError) => this.#end(this.node.failure(error)));
    call.on("end", () => this.#end(this.#lost("it hung up")));
    call.on("drain", () => {
      this.#isBlocked = false;
      this.#write();
    });
    if (this.failure) call.cancel();
    this.#write();
  }

  #write(): void {
    while (this.#call && !this.#isBlocked && this.#unwritten.size > 0) {
      const [transactions, message] = [[] as Uint8Array[], this.#messages++];
      let size = 0;
      for (const entry of this.#unwritten) {
        size += entry.bytes.length;
        if (size > TRANSACTION_BYTES_MAX || transactions.length === MESSAGE_TRANSACTIONS_MAX) break;
        transactions.push(entry.bytes);
        entry.position = { sequence: this.#sequence++, message };
        this.#unwritten.delete(entry);
        this.#written.set(entry.position.sequence, entry);
      }
      this.#isBlocked = !this.#call.write({ transactions });
    }
  }

  #read(results: SubmitResult[]): void {
    for (const { sequence, result } of results) {
      const entry = this.#written.get(sequence);
      if (!entry) continue;
      this.#heardAt = performance.now();
      entry.settle(
        result.case === "error"
          ? fromMessage(result.value, Number(result.value.retryAfterUs))
          : result.value,
      );
    }
  }

  /** A stream that answers nothing is given up, or new transactions would keep it open for ever. */
  #check(): void {
    const entries = [...this.#written.values(), ...this.#unwritten];
    for (const entry of entries) if (entry.limit.remainingMs === 0) this.#giveUp(entry);
    if (this.silentMs > (entries.length ? ATTEMPT_MS : CHECK_MS))
      this.#end(this.#lost("it is silent"));
  }

  #giveUp(entry: Entry): void {
    entry.settle(failureOf(entry, this.#lost("no answer in time")));
  }

  #lost(reason: string): LedgerError {
    return new LedgerError("CONNECTION_LOST", `${this.node.address}: ${reason}`);
  }

  #end(failure: LedgerError): void {
    if (this.failure) return;
    this.failure = failure;
    clearInterval(this.#timer);
    this.#call?.cancel();
    for (const entry of [...this.#written.values(), ...this.#unwritten]) {
      entry.settle(failureOf(entry, failure));
    }
  }
}

/** Returns a stream's failure for one transaction: a refusal only if the node has not read it. */
function failureOf({ position }: Entry, failure: LedgerError): LedgerError {
  if (!(failure instanceof NotAccepted)) return position ? failure : new NotReached(failure.detail);
  if (!position || failure.messagesRead <= position.message) return failure;
  return new LedgerError(failure.code, failure.detail, failure.retryAfterUs);
}
