/**
 * The one encoding of everything in the state, in receipts and in proofs: docs/formats, "Canonical
 * values". Each value has one encoding, and the decoder accepts nothing else.
 */

import { compare, dataView, fromUtf8, hasLoneSurrogate, isBytes, utf8 } from "./bytes.js";
import { fail } from "./errors.js";

/** How deeply lists and maps may nest. */
export const MAX_DEPTH = 16;
export const INT_MAX = 2n ** 63n - 1n;

/** A point in time. It is a kind of value of its own, and finer than a Date. */
export class Timestamp {
  /** Microseconds since 1970. */
  readonly us: bigint;

  constructor(us: bigint) {
    this.us = us;
  }

  /** Returns the millisecond that it lies in; an invalid Date beyond the range of those. */
  toDate(): Date {
    return new Date(Number((this.us - this.usInMillisecond()) / 1000n));
  }

  /** Returns it exactly, like `2026-12-24T18:00:00.000250Z`; beyond a Date's range, like `9 us`. */
  toJSON(): string {
    const date = this.toDate();
    if (Number.isNaN(date.getTime())) return `${this.us} us`;
    return date.toISOString().replace("Z", `${String(this.usInMillisecond()).padStart(3, "0")}Z`);
  }

  /**
   * Converts as a Date does: to its text, or for `<` and `-` to milliseconds, here with a fraction.
   * Throws BAD_VALUE where a number cannot tell microseconds apart, from the year 2248.
   */
  [Symbol.toPrimitive](hint: string): string | number {
    if (hint !== "number") return this.toJSON();
    const [ms, us] = [Number(this.us / 1000n), Number(this.us % 1000n)];
    if (Math.abs(ms) < (us ? 2 ** 43 : 2 ** 53)) return ms + us / 1000;
    return fail("BAD_VALUE", `a number cannot hold ${this.toJSON()}; use its bigint, us`);
  }

  private usInMillisecond(): bigint {
    return ((this.us % 1000n) + 1000n) % 1000n;
  }
}

/** An integer is a bigint, and a number is always a float: 1n and 1 are different values. */
export type CanonicalValue =
  | null
  | boolean
  | bigint
  | number
  | string
  | Uint8Array
  | Timestamp
  | CanonicalValue[]
  | CanonicalMap;
export type CanonicalMap = Map<string, CanonicalValue>;

/** Returns whether a value is an int or a double. */
export function isNumber(value: CanonicalValue | undefined): value is number | bigint {
  return typeof value === "number" || typeof value === "bigint";
}

// The first byte of an encoding.
const NULL = 0;
const FALSE = 1;
const TRUE = 2;
const INT = 3;
const DOUBLE = 4;
const STRING = 5;
const BYTES = 6;
const TIMESTAMP = 7;
const LIST = 8;
const MAP = 9;

/** Encodes a value, or throws NOT_FINITE, VALUE_TOO_DEEP or BAD_VALUE. */
export function encode(value: CanonicalValue): Uint8Array {
  const parts: Uint8Array[] = [];
  write(parts, value, 0);
  // Not `concat`: a long list has more parts than a call may have arguments.
  const raw = new Uint8Array(parts.reduce((size, part) => size + part.length, 0));
  let offset = 0;
  for (const part of parts) {
    raw.set(part, offset);
    offset += part.length;
  }
  return raw;
}

/** Returns a map's entries in the order of their keys' UTF-8, which is not JavaScript's order. */
export function sortedEntries<T>(map: ReadonlyMap<string, T>): [string, T][] {
  return [...map]
    .map((entry) => {
      if (typeof entry[0] !== "string") fail("BAD_VALUE", "a map's key is not text");
      if (hasLoneSurrogate(entry[0])) fail("BAD_VALUE", "a map's key holds a lone surrogate");
      return { entry, key: utf8(entry[0]) };
    })
    .sort((one, other) => compare(one.key, other.key))
    .map(({ entry }) => entry);
}

function write(parts: Uint8Array[], value: CanonicalValue, depth: number): void {
  if (value === null) parts.push(Uint8Array.of(NULL));
  else if (typeof value === "boolean") parts.push(Uint8Array.of(value ? TRUE : FALSE));
  else if (typeof value === "bigint") parts.push(integer(INT, value));
  else if (typeof value === "number") parts.push(double(value));
  else if (typeof value === "string") parts.push(Uint8Array.of(STRING), ...sized(utf8(value)));
  else if (isBytes(value)) parts.push(Uint8Array.of(BYTES), ...sized(value));
  else if (value instanceof Timestamp) parts.push(integer(TIMESTAMP, value.us));
  else if (!Array.isArray(value) && !(value instanceof Map)) {
    fail("BAD_VALUE", `${typeof value} has no canonical encoding`);
  } else if (depth >= MAX_DEPTH) fail("VALUE_TOO_DEEP", `at most ${MAX_DEPTH} lists and maps nest`);
  else if (Array.isArray(value)) {
    parts.push(Uint8Array.of(LIST), uint32(value.length));
    for (const item of value) write(parts, item, depth + 1);
  } else {
    parts.push(Uint8Array.of(MAP), uint32(value.size));
    for (const [key, item] of sortedEntries(value)) {
      parts.push(...sized(utf8(key)));
      write(parts, item, depth + 1);
    }
  }
}

/** Returns a number's four bytes, the highest first. */
export function uint32(number: number): Uint8Array {
  return Uint8Array.of(number >>> 24, number >>> 16, number >>> 8, number);
}

function sized(raw: Uint8Array): Uint8Array[] {
  return [uint32(raw.length), raw];
}

function integer(tag: number, number: bigint): Uint8Array {
  if (BigInt.asIntN(64, number) !== number) fail("BAD_VALUE", "an int needs more than 64 bits");
  const raw = new Uint8Array(9).fill(tag);
  dataView(raw).setBigInt64(1, number);
  return raw;
}

function double(number: number): Uint8Array {
  if (!Number.isFinite(number))
    fail("NOT_FINITE", String(number).replace("inity", "").toLowerCase());
  const raw = new Uint8Array(9).fill(DOUBLE);
  dataView(raw).setFloat64(1, number);
  return raw;
}

/** Decodes a value, or throws MALFORMED unless `encode` could have written the bytes. */
export function decode(raw: Uint8Array, valuesMax = Infinity): CanonicalValue {
  const [value, end] = decodeFirst(raw, valuesMax);
  return end === raw.length ? value : malformed("bytes follow a canonical value");
}

/**
 * Returns the value that the bytes begin with and the offset of its end, or throws MALFORMED.
 *
 * `valuesMax` bounds the memory for hostile bytes: an empty map takes 5 of them, and 200 in memory.
 */
export function decodeFirst(raw: Uint8Array, valuesMax = Infinity): [CanonicalValue, number] {
  const reader = new Reader(raw, valuesMax);
  return [reader.value(0), reader.offset];
}

class Reader {
  offset = 0;
  private readonly raw: Uint8Array;
  private readonly view: DataView;
  private valuesLeft: number;

  constructor(raw: Uint8Array, valuesMax: number) {
    this.valuesLeft = valuesMax;
    // A plain array, because the `slice` of a Buffer would not copy.
    this.raw = new Uint8Array(raw.buffer, raw.byteOffset, raw.length);
    this.view = dataView(raw);
  }

  value(depth: number): CanonicalValue {
    if (--this.valuesLeft < 0) malformed("it has more values than any proof");
    const tag = this.view.getUint8(this.skip(1));
    switch (tag) {
      case NULL:
        return null;
      case FALSE:
      case TRUE:
        return tag === TRUE;
      case INT:
        return this.view.getBigInt64(this.skip(8));
      case DOUBLE: {
        const number = this.view.getFloat64(this.skip(8));
        return Number.isFinite(number) ? number : malformed("a canonical double is not finite");
      }
      case STRING:
        return text(this.sized());
      case BYTES:
        return this.sized().slice();
      case TIMESTAMP:
        return new Timestamp(this.view.getBigInt64(this.skip(8)));
      case LIST:
        return this.list(depth);
      case MAP:
        return this.map(depth);
      default:
        return malformed(`canonical kind ${tag} is unknown`);
    }
  }

  /** Passes over some bytes, and returns the offset of the first. */
  private skip(size: number, fault = "a canonical value ends too early"): number {
    this.offset += size;
    return this.offset > this.raw.length ? malformed(fault) : this.offset - size;
  }

  private sized(): Uint8Array {
    const size = this.view.getUint32(this.skip(4));
    const start = this.skip(size, "a canonical length points past the end");
    return this.raw.subarray(start, this.offset);
  }

  private count(depth: number): number {
    if (depth >= MAX_DEPTH) malformed(`more than ${MAX_DEPTH} lists and maps nest`);
    return this.view.getUint32(this.skip(4));
  }

  private list(depth: number): CanonicalValue[] {
    const items = []; // it grows with what was read: the count may be a lie
    for (let left = this.count(depth); left > 0; left--) items.push(this.value(depth + 1));
    return items;
  }

  private map(depth: number): CanonicalMap {
    const entries: CanonicalMap = new Map();
    let previous: Uint8Array | undefined;
    for (let left = this.count(depth); left > 0; left--) {
      const key = this.sized();
      if (previous && compare(previous, key) >= 0) {
        malformed("a canonical map's keys are not ascending");
      }
      previous = key;
      const item = this.value(depth + 1);
      entries.set(text(key), item);
    }
    return entries;
  }
}

function text(raw: Uint8Array): string {
  return fromUtf8(raw) ?? malformed("a canonical text is not UTF-8");
}

function malformed(detail: string): never {
  return fail("MALFORMED", detail);
}
