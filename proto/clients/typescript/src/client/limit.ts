/** The bounds of a call, and waiting within them. */

import { fail } from "../core/errors.js";
import { excerpt } from "../core/untrusted.js";
import { isPlain, typeName } from "./values.js";

/** The options that every call takes. */
export interface CallOptions {
  /** How long to try. Default: that of `connect`. */
  timeoutMs?: number;
  /** Ends the call early. A write that a node may have then throws `OutcomeUnknown`. */
  signal?: AbortSignal;
}

const TIMER_MS_MAX = 2 ** 31 - 1;
const CANCELLED = new Error("it was cancelled");

/** The part of an AbortSignal that this client uses. */
export interface Signal {
  readonly aborted: boolean;
  readonly reason: unknown;
  throwIfAborted(): void;
  addEventListener(type: "abort", listener: () => void): void;
  removeEventListener(type: "abort", listener: () => void): void;
}

/**
 * A signal that its owner aborts, or else one of its parents. An AbortController would cost more
 * than all other work for a transaction, because it searches its list of listeners at each change.
 */
export class Cancellation implements Signal {
  aborted = false;
  reason: unknown;
  readonly #listeners = new Set<() => void>();
  readonly #parents: (Signal | undefined)[];
  readonly #relay = () => {
    for (const parent of this.#parents) if (parent?.aborted) this.abort(parent.reason);
  };

  /** One that has parents must be aborted in the end, so that they forget it. */
  constructor(...parents: (Signal | undefined)[]) {
    this.#parents = parents;
    for (const parent of parents) parent?.addEventListener("abort", this.#relay);
    this.#relay();
  }

  abort(reason: unknown = CANCELLED): void {
    if (this.aborted) return;
    [this.aborted, this.reason] = [true, reason];
    for (const parent of this.#parents) parent?.removeEventListener("abort", this.#relay);
    for (const listener of this.#listeners) listener();
  }

  throwIfAborted(): void {
    if (this.aborted) throw this.reason;
  }

  addEventListener(_: "abort", listener: () => void): void {
    this.#listeners.add(listener);
  }

  removeEventListener(_: "abort", listener: () => void): void {
    this.#listeners.delete(listener);
  }
}

/** A deadline, and a signal that ends the work before it. */
export class Limit {
  readonly #endsAt: number;

  constructor(
    ms: number,
    readonly signal?: Signal,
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
  wait(ms = TIMER_MS_MAX, signal?: Signal): Promise<boolean> {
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
export async function sleep(ms: number, signal?: Signal): Promise<void> {
  await new Wakeup().wait(ms, signal);
}

/**
 * Hands a generator to the caller. An error that the caller throws into it never reaches `start`,
 * which would blame a node, and ending it aborts the `next` that is waiting.
 */
export function interruptible<T>(
  signal: Signal | undefined,
  start: (signal: Signal) => AsyncIterable<T>,
): AsyncGenerator<T, void> {
  const ended = new Cancellation();
  async function* items() {
    const either = new Cancellation(signal, ended);
    try {
      for await (const item of start(either)) yield item;
    } catch (error) {
      if (!ended.aborted) throw error;
    } finally {
      either.abort();
    }
  }
  const generator = items();
  const finish = generator.return.bind(generator);
  generator.return = (value) => {
    ended.abort();
    return finish(value);
  };
  generator.throw = (error) => generator.return().then(() => Promise.reject(error));
  return generator;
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

/** Refuses a surplus argument, which JavaScript would drop with any precondition in it. */
export function checkCount({ length }: IArguments, most: number): void {
  if (length > most) fail("BAD_REQUEST", `too many arguments; all options go into number ${most}`);
}

/** Returns options. Any but a plain object, such as an Error or a promise, would pass for none. */
export function checkObject<T extends object>(options: T): T {
  if (isPlain(options)) return options;
  return fail("BAD_REQUEST", `options are a plain object, not ${typeName(options)}`);
}

/** Refuses an option that does not exist: ignoring `readers`, say, would publish a value. */
export function checkOptions<T extends object>(options: T, ...known: (keyof T & string)[]): void {
  for (const key in checkObject(options)) {
    if (!known.includes(key)) {
      fail("BAD_REQUEST", `there is no option ${excerpt(key)}, only ${known.join(", ")}`);
    }
  }
}
