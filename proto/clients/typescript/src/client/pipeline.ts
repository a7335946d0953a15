/** Feeds the items of `submitMany` to the sender, a window at a time. */

import { LedgerError } from "../core/errors.js";
import { Cancellation, Limit, type Signal, Wakeup } from "./limit.js";
import type { Receipt } from "./records.js";
import type { Operations, Sender } from "./sender.js";
import { Draft, SignedTransaction } from "./signing.js";

/** The result of one item of `submitMany`: a receipt, or the error that `submit` would throw. */
export type TransactionResult = {
  /** The item's position among the items, from 0. */
  readonly position: number;
  readonly transaction: SignedTransaction;
} & (
  | { readonly receipt: Receipt; readonly error?: undefined }
  | { readonly receipt?: undefined; readonly error: LedgerError }
);

type Item = Operations | SignedTransaction;
export type Items = Iterable<Item> | AsyncIterable<Item>;

/** One run of `submitMany`. Its window holds the unsettled items and the untaken results. */
export class Pipeline {
  readonly #results: TransactionResult[] = [];
  readonly #changed = new Wakeup();
  readonly #room = new Wakeup();
  #unsettled = 0;
  #isFeeding = true;
  /** The errors that ended the feeding; the first is thrown. */
  readonly #errors: unknown[] = [];

  constructor(
    readonly sender: Sender,
    readonly window: number,
    readonly timeoutMs: number,
    readonly isPublic?: boolean,
  ) {}

  /** Yields each result when it is known. Any error comes after the results of all that was sent. */
  async *run(items: Items, signal: Signal): AsyncGenerator<TransactionResult, void> {
    signal.throwIfAborted();
    const cancellation = new Cancellation(signal, this.sender.session.nodes.closed);
    cancellation.addEventListener("abort", () => this.#stop(cancellation.reason));
    this.#feed(items, cancellation).catch((error) => this.#stop(error));
    try {
      while (this.#isFeeding || this.#unsettled > 0 || this.#results.length > 0) {
        const result = this.#results.shift();
        this.#room.notify();
        if (result) yield result;
        else await this.#changed.wait();
      }
      if (this.#errors.length > 0) throw this.#errors[0];
    } finally {
      cancellation.abort();
    }
  }

  async #feed(items: Items, cancellation: Cancellation): Promise<void> {
    let position = 0;
    for await (const item of items) {
      if (!this.#isFeeding) return;
      const unsigned =
        item instanceof SignedTransaction
          ? item
          : this.sender.draft(item, { public: this.isPublic });
      this.#unsettled++;
      this.#settle(position++, unsigned, new Limit(this.timeoutMs, cancellation))
        .catch((error) => this.#stop(error))
        .then(() => {
          this.#unsettled--;
          this.#room.notify();
          this.#changed.notify();
        });
      while (this.#isFeeding && this.#unsettled + this.#results.length >= this.window) {
        await this.#room.wait();
      }
      if (!this.#isFeeding) return;
    }
    this.#isFeeding = false;
    this.#changed.notify();
  }

  async #settle(position: number, item: Draft | SignedTransaction, limit: Limit): Promise<void> {
    const rejection = item instanceof Draft && (await this.sender.planner.plan(item, limit));
    const transaction = item instanceof Draft ? await this.sender.sign(item, limit) : item;
    try {
      if (rejection) throw rejection; // it is signed only because each result has a transaction
      const receipt = await this.sender.send(transaction, limit, { oneOfMany: true });
      this.#results.push({ position, transaction, receipt });
    } catch (error) {
      if (!(error instanceof LedgerError)) throw error; // aborted before it was sent
      this.#results.push({ position, transaction, error });
    }
  }

  #stop(error: unknown): void {
    if (this.#errors.length === 0) this.#errors.push(error);
    this.#isFeeding = false;
    this.#room.notify();
    this.#changed.notify();
  }
}
