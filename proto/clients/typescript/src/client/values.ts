/**
 * Converts JavaScript's values to the ledger's, and back.
 *
 * The ledger tells the int 21 from the double 21.0, and JavaScript does not. A whole number is
 * written as an int, because the ledger turns an int into a double wherever a model or the previous
 * value asks for one, and never the reverse.
 */

import { types } from "node:util";
import { hasLoneSurrogate } from "../core/bytes.js";
import { type CanonicalValue, MAX_DEPTH, Timestamp } from "../core/canonical.js";
import { catching, fail } from "../core/errors.js";
import { excerpt } from "../core/untrusted.js";
import { toWire } from "../core/values.js";
import type { Value as ValueMessage } from "../v1/value_pb.js";
import { checkPositions } from "./fitting.js";

/** A number that is a double on the ledger even if it is whole: `new Double(21)` is 21.0. */
export class Double {
  constructor(readonly value: number) {}

  [Symbol.toPrimitive](): number {
    return this.value;
  }

  toJSON(): number {
    return this.value;
  }
}

type Scalar = null | boolean | number | bigint | string | Uint8Array | Timestamp;

/** A value as reads return it. An int is a bigint only if a number cannot hold it. */
export type Value = Scalar | Value[] | { [key: string]: Value };

/** A value as writes take it. */
export type ValueInput = Scalar | Double | Date | readonly ValueInput[] | Values;

/** Values by name. An `interface` fits no index signature, so its values are checked at run time. */
export type Values =
  | { readonly [key: string]: ValueInput }
  | ReadonlyMap<string, ValueInput>
  | (object & { then?: never; [Symbol.iterator]?: never; [Symbol.hasInstance]?: never });

/** Items by name. */
export type Named<T> = Readonly<Record<string, T>> | ReadonlyMap<string, T>;

/** A point in time. A number is none, because its unit would be a guess. */
export type Time = Date | Timestamp;

/** Converts a value. An error names `source`, the argument that it came from. */
export function toMessage(value: ValueInput, source: string): ValueMessage {
  return catching(
    () => {
      const canonical = toCanonical(value, MAX_DEPTH);
      checkPositions(canonical);
      return toWire(canonical);
    },
    (error) => fail(error.code, `${source}: ${error.detail}`),
  );
}

function toCanonical(value: unknown, depthLeft: number): CanonicalValue {
  if (value === null || typeof value === "boolean") return value;
  if (typeof value === "string") return checkText(value);
  if (typeof value === "bigint") return int64(value);
  if (typeof value === "number") {
    return Number.isSafeInteger(value) && !Object.is(value, -0) ? BigInt(value) : finite(value);
  }
  if (value instanceof Double) return finite(value.value);
  if (types.isUint8Array(value)) return new Uint8Array(value);
  if (types.isDate(value) || value instanceof Timestamp) return new Timestamp(microseconds(value));
  if (value === undefined) fail("BAD_VALUE", "undefined is no value; write null, or leave it out");
  if (depthLeft <= 0) fail("VALUE_TOO_DEEP", `at most ${MAX_DEPTH} lists and maps nest`);
  // Unlike `map`, `from` visits the holes of an array.
  if (Array.isArray(value)) return Array.from(value, (item) => toCanonical(item, depthLeft - 1));
  const entries = entriesOf(value as Values);
  return new Map(entries.map(([key, item]) => [key, toCanonical(item, depthLeft - 1)]));
}

/** Returns the entries of a plain object or a Map. Any other object would lose its content. */
export function entriesOf<T>(items: Named<T> | Values): [string, T][] {
  if (types.isMap(items)) return [...(items as Map<string, T>)];
  if (isPlain(items)) return Object.entries(items);
  return fail("BAD_VALUE", `expected a plain object or a Map, not ${typeName(items)}`);
}

/** Judges by depth and not by identity, since a test runner may have its own Object. */
export function isPlain(value: unknown): boolean {
  if (typeof value !== "object" || !value) return false;
  const prototype = Object.getPrototypeOf(value);
  return prototype === null || Object.getPrototypeOf(prototype) === null;
}

export function typeName(value: unknown): string {
  return value?.constructor?.name || String(value);
}

/** Refuses half of a surrogate pair, which an encoder would silently replace. */
export function checkText(text: string): string {
  if (hasLoneSurrogate(text)) fail("BAD_VALUE", `${excerpt(text)} holds a lone surrogate`);
  return text;
}

function int64(value: bigint): bigint {
  if (BigInt.asIntN(64, value) !== value) fail("BAD_VALUE", `${value} has more than 64 bits`);
  return value;
}

function finite(value: number): number {
  return Number.isFinite(value) ? value : fail("NOT_FINITE", String(value));
}

function microseconds(time: Time): bigint {
  if (time instanceof Timestamp && typeof time.us === "bigint") return int64(time.us);
  if (!types.isDate(time)) {
    fail("BAD_VALUE", `a time is a Date or a Timestamp of a bigint, not ${typeName(time)}`);
  }
  if (Number.isNaN(time.getTime())) fail("BAD_VALUE", "the Date is invalid");
  return BigInt(time.getTime()) * 1000n;
}

/** Converts the time of an observation, where a wrong unit would stay in the history for ever. */
export function statedMicroseconds(time: Time): bigint {
  const us = microseconds(time);
  if (us >= 10n ** 9n && us < 10n ** 13n) {
    fail("BAD_REQUEST", "the time is early in 1970: a Date takes milliseconds, a Timestamp µs");
  }
  return us;
}

/** Converts a value of the ledger. With `exact`, ints are bigints, and whole doubles Doubles. */
export function fromCanonical(value: CanonicalValue): Value;
export function fromCanonical(value: CanonicalValue, exact: true): ValueInput;
export function fromCanonical(value: CanonicalValue, exact?: true): ValueInput {
  if (typeof value === "bigint") {
    return !exact && Number.isSafeInteger(Number(value)) ? Number(value) : value;
  }
  if (typeof value === "number")
    return exact && Number.isInteger(value) ? new Double(value) : value;
  const convert = (item: CanonicalValue) =>
    exact ? fromCanonical(item, exact) : fromCanonical(item);
  if (Array.isArray(value)) return value.map(convert);
  if (!(value instanceof Map)) return value;
  // `fromEntries` defines each key, so `__proto__` is a key like any other.
  return Object.fromEntries(Array.from(value, ([key, item]) => [key, convert(item)]));
}
