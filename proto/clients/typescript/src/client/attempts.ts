/**
 * Tries node after node until one answers or the deadline passes.
 *
 * Every request can be repeated safely: reads change nothing, and a transaction that is submitted
 * again gets its first receipt. One node may lie, so a refusal is final only if enough members give
 * it or no other node can be asked. When a node is slow, the next one is asked in parallel.
 */

import { LedgerError } from "../core/errors.js";
import {
  fromAnswer,
  hasCode,
  KeptOut,
  NO_ANSWER,
  NoEffect,
  NotAccepted,
  NotReached,
  NotSigned,
  NotTrusted,
  REFUSED_FOR_NOW,
  RETRYABLE,
  Unconfirmed,
} from "./failures.js";
import { Cancellation, type Limit, Wakeup } from "./limit.js";
import type { Nodes, RemoteNode } from "./nodes.js";

/** The timeout for one node, which may be cut off from the others without knowing it yet. */
export const ATTEMPT_MS = 10_000;
/** After this long the next node is asked in parallel. */
export const LATE_MS = 2_000;
const AT_ONCE = 2;
const PAUSE_MS_MIN = 50;
const PAUSE_MS_MAX = 1_000;
/** Asking another node cannot change these. */
const FINAL = [NotSigned, NotTrusted, KeptOut];

/** Asks one node. It must end soon after its limit's signal. */
export type Attempt<T> = (node: RemoteNode, limit: Limit) => Promise<T>;

type NodeTest = (node: RemoteNode) => boolean;

/** Returns the pause after a number of failures: none during a round of the nodes, then growing. */
function pauseMs(failures: number, failure: LedgerError, nodes: Nodes): number {
  if (failure.retryAfterUs) return Math.min(failure.retryAfterUs / 1000, PAUSE_MS_MAX);
  const rounds = failures / nodes.all.length;
  if (!Number.isInteger(rounds)) return 0;
  // Jitter keeps clients that lost the same node from retrying in step.
  return Math.min(PAUSE_MS_MAX, PAUSE_MS_MIN * 2 ** (rounds - 1)) * (0.5 + Math.random() / 2);
}

/** The final refusals of one request. Too few are not believed while another node is left. */
class Refusals {
  #refused = new Map<RemoteNode, LedgerError>();
  /** The other failures, by the node's id. */
  #undecided = new Set<string>();
  #busy = new Set<string>();
  #silent = new Set<string>();

  constructor(
    readonly nodes: Nodes,
    readonly prefers: NodeTest,
  ) {}

  /** The refusal to report if no other node can be asked. */
  get best(): LedgerError | undefined {
    const weight = (each: LedgerError) => depth(each) * 1000 + members(this.#agreeing(each));
    const [refusal] = [...this.#refused.values()].sort((a, b) => weight(b) - weight(a));
    if (!refusal) return undefined;
    const agreeing = this.#agreeing(refusal).map((node) => node.id);
    if (refusal instanceof NoEffect && [...this.#undecided].some((id) => !agreeing.includes(id))) {
      // A silent or busy node may have the transaction, or get it from a liar later.
      return new LedgerError(refusal.code, `${refusal.detail}; only by ${agreeing.join(" and ")}`);
    }
    const isUnconfirmed = [...this.#busy].some((id) => !this.#hasRefused(id));
    return refusal instanceof NotAccepted && isUnconfirmed
      ? new Unconfirmed(refusal.code, refusal.detail)
      : refusal;
  }

  /** Returns the node to ask next, or throws the best refusal if there is none. */
  next(): RemoteNode {
    const node = this.another([]);
    if (node) return node;
    throw this.best;
  }

  /** Returns a node to ask in addition to the running ones, if there is one. */
  another(running: RemoteNode[]): RemoteNode | undefined {
    const isSpent = (id: string) => this.#silent.has(id) || this.#hasRefused(id);
    const isLeft = ({ id }: RemoteNode) => !isSpent(id) && !running.some((node) => node.id === id);
    return (
      this.nodes.first((node) => isLeft(node) && this.prefers(node)) ?? this.nodes.first(isLeft)
    );
  }

  /** Records a failure. Throws it if retrying cannot help and enough members gave the same. */
  note(node: RemoteNode, failure: LedgerError): void {
    if (FINAL.some((kind) => failure instanceof kind)) throw failure;
    if (RETRYABLE.has(failure.code)) {
      this.#undecided.add(node.id);
      if (REFUSED_FOR_NOW.has(failure.code)) this.#busy.add(node.id);
      // A caller should not have to wait for nodes that are down to learn of its own error.
      if (this.#refused.size && NO_ANSWER.has(failure.code)) this.#silent.add(node.id);
      return;
    }
    this.#refused.set(node, failure);
    // With only one member, all its nodes are asked, since one may be behind.
    const { needed } = this.nodes;
    if (needed > 1 && members(this.#agreeing(failure)) >= needed) {
      this.overrule(node, failure);
      throw failure;
    }
  }

  /** Warns of and demotes each node that refused what `by` answered, or refused otherwise. */
  overrule(by: RemoteNode, final?: LedgerError): void {
    for (const [node, refusal] of this.#refused) {
      if (refusal.code !== final?.code && !hasCode(refusal, "PRUNED", "TRANSACTION_NOT_FOUND")) {
        warn(`${node.id} refused a request that ${by.id} did not: ${refusal.summary}`);
        this.nodes.demote(node);
      }
    }
    for (const each of [this.#refused, this.#undecided, this.#busy, this.#silent]) each.clear();
  }

  #hasRefused(id: string): boolean {
    for (const node of this.#refused.keys()) if (node.id === id) return true;
    return false;
  }

  /** Refusing a transaction differs from reporting its outcome, even with the same code. */
  #agreeing(refusal: LedgerError): RemoteNode[] {
    return [...this.#refused]
      .filter(([, each]) => each.code === refusal.code && depth(each) === depth(refusal))
      .map(([node]) => node);
  }
}

/** Ranks how far a node got: to the caller's token, to the request, or to its outcome. */
function depth(refusal: LedgerError): number {
  if (refusal instanceof NoEffect) return 2;
  return hasCode(refusal, "TOKEN_EXPIRED", "TOKEN_REFUSED") ? 0 : 1;
}

function members(nodes: RemoteNode[]): number {
  return new Set(nodes.map((node) => node.member)).size;
}

export function warn(text: string): void {
  process.emitWarning(text, "LedgerWarning");
}

/** The attempts of one request. */
export class Attempts<T> {
  readonly refusals: Refusals;
  readonly #running = new Map<RemoteNode, { cancellation: Cancellation; ended: Promise<void> }>();
  readonly #results: ([RemoteNode, LedgerError] | [RemoteNode, undefined, T])[] = [];
  readonly #wakeup = new Wakeup();
  readonly #tlsErrors = new Map<RemoteNode, LedgerError>();
  #failures = 0;
  #failure: LedgerError | undefined;

  /**
   * With `isLate`, that function and not the time decides when a node has had its chance. The nodes
   * that it `prefers` come before the others.
   */
  constructor(
    readonly nodes: Nodes,
    readonly limit: Limit,
    readonly isLate?: NodeTest,
    prefers: NodeTest = () => true,
  ) {
    this.refusals = new Refusals(nodes, prefers);
  }

  /** Returns the first answer. Throws the final refusal, the last failure, or an abort's reason. */
  async run(attempt: Attempt<T>): Promise<T> {
    try {
      for (;;) {
        this.limit.signal?.throwIfAborted();
        const next = this.#next();
        if (next) this.#start(next, attempt);
        await this.#untilResultOrLate();
        for (let result = this.#results.shift(); result; result = this.#results.shift()) {
          this.#running.delete(result[0]);
          if (result[1] === undefined) {
            this.refusals.overrule(result[0]);
            return result[2];
          }
          await this.failed(result[0], result[1]);
        }
      }
    } finally {
      const running = [...this.#running.values()];
      for (const { cancellation } of running) cancellation.abort();
      for (const { ended } of running) await ended;
    }
  }

  #next(): RemoteNode | undefined {
    if (this.#running.size === 0) return this.refusals.next();
    const hasRoom = this.#running.size < AT_ONCE && this.limit.remainingMs > 0;
    return hasRoom ? this.refusals.another([...this.#running.keys()]) : undefined;
  }

  #start(node: RemoteNode, attempt: Attempt<T>): void {
    const cancellation = new Cancellation();
    const ms = this.isLate ? Number.POSITIVE_INFINITY : ATTEMPT_MS;
    const ended = attempt(node, this.limit.atMost(ms, cancellation))
      .then(
        (answer) => this.#results.push([node, undefined, answer]),
        (error) => this.#results.push([node, fromAnswer(error, node.address)]),
      )
      .then(this.#wakeup.notify);
    this.#running.set(node, { cancellation, ended });
  }

  async #untilResultOrLate(): Promise<void> {
    while (this.#results.length === 0) {
      if (await this.#wakeup.wait(LATE_MS, this.limit.signal)) continue;
      const running = [...this.#running.keys()];
      if (!this.isLate || running.every(this.isLate)) {
        for (const node of running) this.nodes.demote(node);
        return;
      }
    }
  }

  /** Handles a failure, and waits until the next node may be asked or another attempt ends. */
  async failed(node: RemoteNode, failure: LedgerError): Promise<void> {
    this.refusals.note(node, failure);
    let pause = 0;
    if (RETRYABLE.has(failure.code)) {
      this.nodes.demote(node);
      // An earlier failure says more than one without a connection or cut off by the deadline.
      if (!(failure instanceof NotReached) && this.limit.remainingMs > 1) this.#failure = failure;
      const tlsError = failure instanceof NotReached && failure.tlsError;
      if (tlsError && this.#tlsErrors.set(node, tlsError).size === this.nodes.all.length) {
        throw tlsError;
      }
      pause = pauseMs(++this.#failures, failure, this.nodes);
    }
    if (this.#running.size === 0 && pause + 1 >= this.limit.remainingMs) {
      throw this.refusals.best ?? this.#failure ?? failure;
    }
    if (pause && this.#results.length === 0) await this.#wakeup.wait(pause, this.limit.signal);
  }
}
