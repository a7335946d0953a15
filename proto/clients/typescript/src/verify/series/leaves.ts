/** The leaves of segments and seals, their notes, and the excerpts that prove them. */

import { concat, dataView, equal, natural, utf8 } from "../../core/bytes.js";
import { type CanonicalValue, decode, encode, isNumber } from "../../core/canonical.js";
import { attempt, catching, fail } from "../../core/errors.js";
import { domainHash, leafHash, nodeHash } from "../../core/hashes.js";
import { VALUES_MAX } from "../bundle.js";
import { combined, NO_SAMPLES, sampleBytes } from "../claims/totals.js";
import type { Origin } from "../ledger-types.js";
import { anything, bool, bytes, float, int, list, str, tuple } from "../shapes.js";
import { need } from "./records.js";
import type { Figures } from "./result.js";

export const NODE_BYTES = 48;
export const DAY_PART = 24n;
export const OMITTED_PART = 25n;
export const PART_MASK = 31n;
const [PARENT, CUT, SUMMARY, BODY] = [0, 1, 2, 3];
/** The limits of a public sample, and of a reason. */
const MAX = { magnitude: 1e280, bytes: 1_024, depth: 12, keyBytes: 128, reasonBytes: 1_000 };

export interface Leaf {
  readonly key: bigint;
  readonly timesUs: bigint[];
  readonly values: CanonicalValue[];
  readonly segments: bigint[];
  readonly notes: CanonicalValue[];
}

/** Returns what `read` does, unless it throws or returns nothing. */
function wellFormed<T>(fault: string, read: () => T | false): T {
  return attempt(read) || fail("BAD_SEGMENT", fault);
}

export function figuresOf(values: readonly CanonicalValue[], notes: number): Figures {
  const numbers = values.filter(isNumber);
  return {
    ...NO_SAMPLES,
    count: BigInt(values.length),
    numbers: BigInt(numbers.length),
    min: numbers.length
      ? numbers.reduce((least, it) => (natural(it, least) < 0 ? it : least))
      : null,
    max: numbers.length ? numbers.reduce((most, it) => (natural(it, most) > 0 ? it : most)) : null,
    sum: numbers.reduce((sum: number, it) => sum + Number(it), 0),
    corrections: BigInt(notes),
  };
}

export function figuresValue(it: Figures): CanonicalValue {
  return [it.count, it.numbers, it.min, it.max, it.sum, it.corrections];
}

export function together(hours: readonly Figures[]): Figures {
  return { ...combined(hours), sum: hours.reduce((sum, each) => sum + each.sum, 0) };
}

export function readFigures(item: CanonicalValue | undefined): Figures {
  return wellFormed("a leaf's figures are malformed", () => {
    const [samples, numeric, least, most, sum, notes] = tuple(6)(item);
    const [count, numbers, corrections] = [int(samples), int(numeric), int(notes)];
    const extreme = (it: CanonicalValue | undefined) =>
      (numbers && isNumber(it)) || (!numbers && it === null) ? it : fail("MALFORMED");
    const figures = { count, numbers, min: extreme(least), max: extreme(most), sum: float(sum) };
    const areCounts = numbers >= 0 && numbers <= count && corrections >= 0;
    return areCounts && { ...NO_SAMPLES, ...figures, corrections };
  });
}

export function readOmission(note: CanonicalValue) {
  return wellFormed("an omission is malformed", () => {
    const [segment, author, code, first, last, hours] = tuple(6)(note);
    const keys = { first: int(first), last: int(last), hours: int(hours) };
    return { segment: int(segment), author: str(author), code: str(code), ...keys };
  });
}

export function readDetails(raw: Uint8Array): { origin: Origin; corrects: boolean } {
  const items = decode(raw, VALUES_MAX);
  return wellFormed("the details of a segment", () => {
    const [authors, height, index, timeUs, transaction, file, corrects] = tuple(7)(items);
    bytes(file);
    const origin = {
      transactionId: bytes(transaction),
      authors: list(str)(authors),
      observedAtUs: null,
      blockTimeUs: int(timeUs),
      height: int(height),
      index: int(index),
    };
    return origin.authors.length > 0 && { origin, corrects: bool(corrects) };
  });
}

function readChange([timeUs, old, replacement, reason]: CanonicalValue[]) {
  const [value] = tuple(0, 1)(replacement);
  const values = { old: anything(old), new: value ?? null, withdrawn: value === undefined };
  return { change: { timeUs: int(timeUs), ...values }, reason: str(reason) };
}

/** Reads a correction in the form that it has in a seal. */
export function readCorrection(note: CanonicalValue) {
  const correction = wellFormed("a correction is malformed", () => {
    const items = tuple(6)(note);
    return { ...readChange(items), segment: int(items[4]), details: bytes(items[5]) };
  });
  return { ...correction, origin: readDetails(correction.details).origin };
}

/** Returns the times of a segment's leaf; none if it is not well-formed. */
export function timesOf({ timesUs, values, segments, notes }: Leaf, corrects: boolean): bigint[] {
  if (segments.length || (corrects ? values : notes).length) return [];
  if (!corrects) return values.every(isSample) ? timesUs : [];
  const changes = attempt(() => notes.map((each) => readChange(tuple(4)(each)))) ?? [];
  const areSound = changes.every(
    ({ change, reason }) =>
      hasBytes(reason, MAX.reasonBytes) &&
      [change.old, change.new].every(isSample) &&
      (change.withdrawn || !equal(sampleBytes(change.old), sampleBytes(change.new))),
  );
  return areSound ? changes.map(({ change }) => change.timeUs) : [];
}

function hasBytes(text: string, most: number): boolean {
  return text !== "" && utf8(text).length <= most;
}

function isSample(value: CanonicalValue): boolean {
  if (isNumber(value)) return Math.abs(Number(value)) <= MAX.magnitude;
  return encode(value).length <= MAX.bytes && nests(value, MAX.depth);
}

function nests(it: CanonicalValue, depth: number): boolean {
  if (!Array.isArray(it) && !(it instanceof Map)) return true;
  const hasKeys = Array.isArray(it) || [...it.keys()].every((key) => hasBytes(key, MAX.keyBytes));
  return depth > 0 && hasKeys && [...it.values()].every((each) => nests(each, depth - 1));
}

export function keyRange(node: Uint8Array): [bigint, bigint] {
  return [dataView(node).getBigUint64(0), dataView(node).getBigUint64(8)];
}

export function spans(node: Uint8Array, key: bigint): boolean {
  const [first, last] = keyRange(node);
  return first <= key && key <= last;
}

/** An excerpt that was checked against its root. */
export class Excerpt {
  /** Of each leaf that it has, keys ascending. */
  readonly figures = new Map<bigint, Figures>();
  /** Those that it has with their bodies. */
  readonly leaves = new Map<bigint, Leaf>();
  private readonly cuts: Uint8Array[] = [];

  constructor(root: Uint8Array, items: readonly Uint8Array[]) {
    const stack: Uint8Array[] = [];
    for (const item of items) {
      const [left, right] = item.length === 1 && item[0] === PARENT ? stack.splice(-2) : [];
      const node = catching(
        () => (left && right ? parent(left, right) : this.read(item[0], item.subarray(1))),
        ({ code, detail }) =>
          fail(code, code === "BAD_SEGMENT" ? detail : "an excerpt is malformed"),
      );
      stack.push(node);
    }
    const [top, other] = stack;
    need(top && !other && equal(top, root), "an excerpt does not lead to its root");
  }

  /** Returns those keys that a part which is cut off could hold. */
  hidden(keys: readonly bigint[]): bigint[] {
    return keys.filter((key) => this.cuts.some((cut) => spans(cut, key)));
  }

  needOnly(keys: readonly bigint[]): void {
    const isWithin = [...this.figures.keys()].every((key) => keys.includes(key));
    need(isWithin, "it shows a leaf outside its series or period");
  }

  notesAt(key: bigint): CanonicalValue[] {
    need(this.leaves.has(key) || !this.figures.has(key), "a leaf lacks its notes");
    return this.leaves.get(key)?.notes ?? [];
  }

  private read(kind: number | undefined, raw: Uint8Array): Uint8Array {
    if (kind === CUT && raw.length === NODE_BYTES && spans(raw, keyRange(raw)[0])) {
      this.cuts.push(raw);
      return raw;
    }
    if ((kind !== SUMMARY && kind !== BODY) || raw.length < 8) fail("MALFORMED");
    const [key, keyBytes, rest] = [
      dataView(raw).getBigUint64(0),
      raw.subarray(0, 8),
      raw.subarray(8),
    ];
    const summary = kind === BODY ? this.readBody(key, rest) : rest;
    const [figures, hash] = tuple(2)(decode(summary, VALUES_MAX));
    bytes(hash);
    this.figures.set(key, readFigures(figures));
    return concat(keyBytes, keyBytes, leafHash(concat(keyBytes, summary)));
  }

  /** Keeps a leaf, and returns its summary. */
  private readBody(key: bigint, body: Uint8Array): Uint8Array {
    const items = decode(body);
    const leaf = wellFormed("a leaf is malformed", () => {
      const [salt, times, samples, numbers, notes] = tuple(5)(items);
      bytes(salt);
      const [timesUs, segments] = [list(int)(times), list(int)(numbers)];
      const values = list(anything)(samples);
      const fits = timesUs.length === values.length && [0, values.length].includes(segments.length);
      return fits && { key, timesUs, values, segments, notes: list(anything)(notes) };
    });
    this.leaves.set(key, leaf);
    const figures = figuresOf(leaf.values, leaf.notes.length);
    return encode([figuresValue(figures), domainHash("segment-leaf", body)]);
  }
}

function parent(left: Uint8Array, right: Uint8Array): Uint8Array {
  if (keyRange(left)[1] >= keyRange(right)[0]) fail("BAD_SEGMENT", "its keys do not ascend");
  return concat(left.subarray(0, 8), right.subarray(8, 16), nodeHash(left, right));
}
