/** The bounds of a call, and waiting within them. */

import { setMaxListeners } from "node:events";
import { fail } from "../core/errors.js";
import { excerpt } from "../core/untrusted.js";

/** The options that every call takes. */
export interface CallOptions {
  /** How long to try. Default: that of `connect`. */
  timeoutMs?: number;
  /** Ends the call early. A write that a node may have then throws `OutcomeUnknown`. */
  signal?: AbortSignal;
}

const TIMER_MS_MAX = 2 ** 31 - 1;

/** A deadline, and a signal that ends the work before it. */
export class Limit {
  readonly #endsAt: number;

  constructor(
    ms: number,
    readonly signal?: AbortSignal,
  ) {
    this.#endsAt = performance.now() + Math.min(ms, TIMER_MS_MAX);
  }

  /** The time that is left; never negative. */
  get remainingMs(): number {
    return Math.max(0, this.#endsAt - performance.now());
  }

  /** Returns a limit that ends after `ms` at the latest. */
  atMost(ms: number, signal = this.signal): Limit {
    return new Limit(Math.min(ms, this.remainingMs), signal);
  }

  /** Waits for work that cannot be cancelled. Throws the signal's reason, or `timedOut()`. */
  async race<T>(work: Promise<T>, timedOut: () => Error): Promise<T> {
    const settled = new Wakeup();
    work.then(settled.notify, settled.notify);
    if (await settled.wait(this.remainingMs, this.signal)) return work;
    throw timedOut();
  }
}

/** Lets one task wait until another has something for it. */
export class Wakeup {
  #wake: (() => void) | undefined;

  /** Ends the wait that is in progress, if there is one. */
  readonly notify = (): void => this.#wake?.();

  /** Returns true when notified and false after `ms`, or throws the signal's reason. */
  wait(ms = TIMER_MS_MAX, signal?: AbortSignal): Promise<boolean> {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      const end = (notified: boolean) => {
        clearTimeout(timer);
        signal?.removeEventListener("abort", onAbort);
        this.#wake = undefined;
        signal?.aborted ? reject(signal.reason) : resolve(notified);
      };
      const onAbort = () => end(false);
      const timer = setTimeout(onAbort, Math.ceil(ms));
      signal?.addEventListener("abort", onAbort);
      this.#wake = () => end(true);
    });
  }
}

/** Waits for `ms`, or throws the signal's reason. */
export async function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  await new Wakeup().wait(ms, signal);
}

/** Aborts a controller when one of the signals aborts, until the returned function is called. */
export function relayAbort(
  to: AbortController,
  ...signals: (AbortSignal | undefined)[]
): () => void {
  const relay = () => {
    for (const signal of signals) if (signal?.aborted) to.abort(signal.reason);
  };
  setMaxListeners(0, to.signal);
  for (const signal of signals) signal?.addEventListener("abort", relay);
  relay();
  return () => {
    for (const signal of signals) signal?.removeEventListener("abort", relay);
  };
}

/** Returns a number, or throws BAD_REQUEST unless it is above 0 and at most `greatest`. */
export function positive(name: string, value: number, greatest = Number.POSITIVE_INFINITY): number {
  if (typeof value === "number" && value > 0 && value <= greatest) return value;
  const bound = Number.isFinite(greatest) ? ` up to ${greatest}` : "";
  return fail("BAD_REQUEST", `${name} is a positive number${bound}, not ${excerpt(String(value))}`);
}

/** Returns a twin's version, or throws BAD_REQUEST. */
export function version(number: number): bigint {
  if (Number.isSafeInteger(number) && number >= 0) return BigInt(number);
  return fail("BAD_REQUEST", `a version is a whole number, not ${excerpt(String(number))}`);
}

/** Returns options, or throws BAD_REQUEST for a text, a list or anything else in their position. */
export function checkObject<T extends object>(options: T): T {
  if (typeof options === "object" && options && !(Symbol.iterator in options)) return options;
  return fail("BAD_REQUEST", "options are an object, such as {set: {flow: 12.5}}");
}

/** Refuses an option that does not exist: ignoring `readers`, say, would publish a value. */
export function checkOptions<T extends object>(options: T, ...known: (keyof T & string)[]): void {
  for (const key in checkObject(options)) {
    if (!known.includes(key)) {
      fail("BAD_REQUEST", `there is no option ${excerpt(key)}, only ${known.join(", ")}`);
    }
  }
}
