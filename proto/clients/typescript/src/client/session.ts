/** The state that the parts of one client share: its nodes, the ledger's time, the seen height. */

import { setMaxListeners } from "node:events";
import { fail, LedgerError } from "../core/errors.js";
import { LedgerService } from "../v1/ledger_service_pb.js";
import type { Consortium } from "../verify/ledger-types.js";
import { type Attempt, Attempts, LATE_MS, warn } from "./attempts.js";
import { hasCode } from "./failures.js";
import { type CallOptions, checkOptions, Limit, positive } from "./limit.js";
import type { Nodes, RemoteNode } from "./nodes.js";

const { getHead, getReadHeight } = LedgerService.method;

export class Session {
  /** The time of the newest certified block. */
  #blockTimeUs = 0n;
  /** A height that certainly exists. */
  #provenHeight = 0;
  /** The heights in the receipts that each node gave, which may be invented. */
  readonly #claimed = new Map<string, number>();

  constructor(
    readonly nodes: Nodes,
    readonly timeoutMs: number,
    readonly allowsImplausible = false,
  ) {}

  /** The ledger's time. Block time never decreases, so it may be ahead of every clock. */
  get nowUs(): bigint {
    const clockUs = BigInt(Date.now()) * 1000n;
    return clockUs > this.#blockTimeUs ? clockUs : this.#blockTimeUs;
  }

  /** The greatest height that this client has seen. No read returns an older state. */
  get seenHeight(): number {
    return Math.max(this.#provenHeight, ...this.#claimed.values());
  }

  /** Returns the limit of a call, which may have the other options that are named. */
  limit<T extends CallOptions>(options: T, ...others: (keyof T & string)[]): Limit {
    this.nodes.closed.throwIfAborted();
    checkOptions(options, ...others, "timeoutMs", "signal");
    const { timeoutMs, signal } = options;
    // As `fetch` does: any number of calls may share a signal, and each removes its listener.
    if (signal instanceof AbortSignal) setMaxListeners(Number.POSITIVE_INFINITY, signal);
    else if (signal) fail("BAD_REQUEST", "signal is an AbortSignal, such as controller.signal");
    return new Limit(positive("timeoutMs", timeoutMs ?? this.timeoutMs), signal);
  }

  /** Takes the time and the nodes from a certified head. */
  adopt(height: number, timeUs: bigint, { members }: Consortium): void {
    this.#blockTimeUs = timeUs;
    this.#provenHeight = Math.max(this.#provenHeight, height);
    this.nodes.adopt(height, members);
  }

  /** Records that a node has executed a height, and that this client saw it. */
  note(node: RemoteNode, height: number): void {
    this.#claimed.set(node.id, Math.max(height, this.#claimed.get(node.id) ?? 0));
    node.reached = Math.max(node.reached, height);
  }

  /** Tries node after node, whatever height each has reached. */
  ask<T>(limit: Limit, attempt: Attempt<T>): Promise<T> {
    return new Attempts<T>(this.nodes, limit).run(attempt);
  }

  /** Reads from a node that has executed everything that this client has seen. */
  read<T>(limit: Limit, attempt: Attempt<T>): Promise<T> {
    return this.ask(limit, async (node, each) => {
      await this.catchUp(node, each);
      return attempt(node, each);
    });
  }

  async catchUp(node: RemoteNode, limit: Limit): Promise<void> {
    const wanted = this.seenHeight;
    if (node.reached >= wanted) return;
    try {
      const head = await node.call(getHead, { minHeight: BigInt(wanted) }, limit.atMost(LATE_MS));
      node.reached = Math.max(node.reached, Number(head.height));
    } catch (error) {
      if (!hasCode(error, "HEIGHT_NOT_REACHED", "CONNECTION_LOST")) throw error;
    }
    if (node.reached >= wanted) return;
    const newest = await node.call(getReadHeight, {}, limit.atMost(LATE_MS));
    if (Math.max(this.#provenHeight, Number(newest.height)) < wanted) {
      await this.#doubt(wanted, limit.atMost(LATE_MS));
    }
    throw new LedgerError("HEIGHT_NOT_REACHED", `${node.address} is not yet at ${wanted}`);
  }

  /**
   * Drops a height that a node invented, which would otherwise block all reads. Enough members must
   * report that a majority of the nodes has not reached it. They may be repeating a leader's lie,
   * so it stays if as many have executed it.
   */
  async #doubt(claimed: number, limit: Limit): Promise<void> {
    const executed = new Set<string>();
    const below = new Map<string, number>();
    await Promise.allSettled(
      this.nodes.all.map(async (node) => {
        if ((await node.call(getHead, {}, limit)).height >= claimed) executed.add(node.member);
        const { height } = await node.call(getReadHeight, {}, limit);
        if (height < claimed) below.set(node.member, Number(height));
      }),
    );
    const { needed, members } = this.nodes;
    if (executed.size >= needed) {
      this.#provenHeight = Math.max(this.#provenHeight, claimed);
    } else if (members > 1 && below.size >= Math.min(needed, members - 1)) {
      const reached = Math.max(...below.values());
      for (const [id, height] of this.#claimed) {
        if (height !== claimed) continue;
        warn(`${id} claimed height ${claimed}, but the ledger has only reached ${reached}`);
        this.#claimed.set(id, reached);
      }
    }
  }
}
