/** Checks what a claim shows of a day: its seal and its later segments. */

import { dataView, equal, isAscending, natural } from "../../core/bytes.js";
import { domainHash } from "../../core/hashes.js";
import type { DayProof } from "../bundle.js";
import { HOUR_US } from "../claims/totals.js";
import type { Origin, SeriesBinding } from "../ledger-types.js";
import { anything, list } from "../shapes.js";
import {
  DAY_PART,
  Excerpt,
  keyRange,
  type Leaf,
  NODE_BYTES,
  OMITTED_PART,
  PART_MASK,
  readCorrection,
  readDetails,
  readFigures,
  readOmission,
  spans,
  timesOf,
} from "./leaves.js";
import { checkLinks, type Day, need, type Slot, sealIn, sealWord } from "./records.js";
import type { Figures, Gap, SealWord } from "./result.js";

export const DAY_US = 24n * HOUR_US;
/** How far a sample's time may lie after that of its block. */
const LEAD_US = 600_000_000n;

/** Returns the last time of a binding's samples. A hand-over can state an earlier `toUs`. */
export function lastUs({ toUs, handedUs = 0n }: SeriesBinding): bigint {
  return (handedUs > toUs ? handedUs : toUs) + LEAD_US;
}
export const HOURS = Array.from({ length: 24 }, (_, hour) => BigInt(hour));
/** The refusals that need a twin's terms, which no proof shows. */
const MAKERS_CODES = ["TWIN_RETIRED", "ACCESS_DENIED", "SIGN_OFF_MISSING", "MODEL_VIOLATION"];

export type Period = Pick<Gap, "fromUs" | "toUs">;
export type Scope = Period & { readonly detail: string };
/** A binding, and the part of a period in which it can have samples. */
export type Span = Slot & Period;
type SegmentProof = DayProof["segments"][number];

interface Segment extends Omit<SegmentProof, "excerpt"> {
  readonly number: bigint;
  readonly origin: Origin;
  readonly corrects: boolean;
  /** The wanted keys whose hours it has. */
  readonly keys: bigint[];
  readonly excerpt: Excerpt;
  /** The slots of its root's two keys. Only for those has the ledger checked the authors' right. */
  readonly checked: bigint[];
}

export function gap(kind: Gap["kind"], { fromUs, toUs }: Period, more: Partial<Gap> = {}): Gap {
  return { kind, fromUs, toUs, author: "", code: "", isMakersWord: false, ...more };
}

/** Returns the period from the hour of the first key through that of the last. */
export function periodOf(day: bigint, keys: readonly bigint[]): Period {
  const startUs = (key = 0n) => day * DAY_US + (key & PART_MASK) * HOUR_US;
  return { fromUs: startUs(keys[0]), toUs: startUs(keys.at(-1)) + HOUR_US };
}

/** Returns the keys of a span's hours in a day. */
export function keysOf({ key, fromUs, toUs }: Span, day: bigint): bigint[] {
  const [first, last] = [fromUs / HOUR_US - day * 24n, (toUs - 1n) / HOUR_US - day * 24n];
  return HOURS.filter((hour) => first <= hour && hour <= last).map((hour) => key | hour);
}

export function hasHour(hours: bigint, key: bigint): boolean {
  return Boolean((hours >> (key & PART_MASK)) & 1n);
}

/** Returns whether the totals of a day or a month may stand for its hours. */
export function sumsUp(scope: Scope, { fromUs, toUs }: Period): boolean {
  return scope.detail === "totals" && scope.fromUs <= fromUs && toUs <= scope.toUs;
}

/** Yields each segment that could hold a wanted key. `after` segments precede the links. */
export function* checkSegments(
  wanted: readonly bigint[],
  after: bigint,
  links: readonly Uint8Array[],
  proofs: readonly SegmentProof[],
): Generator<Segment> {
  const needed = links.flatMap((link, at) => {
    const hours = BigInt(dataView(link).getUint32(NODE_BYTES));
    const keys = wanted.filter((key) => hasHour(hours, key));
    return keys.some((key) => spans(link, key)) ? { link, keys, at } : [];
  });
  need(needed.length === proofs.length, "it has other segments than its period needs");
  for (const [position, { link, keys, at }] of needed.entries()) {
    const proof = proofs[position] as SegmentProof;
    const details = readDetails(proof.details);
    const hash = domainHash("segment-details", proof.details);
    need(equal(hash, link.subarray(NODE_BYTES + 4)), "the details of a segment were altered");
    const excerpt = new Excerpt(link.subarray(0, NODE_BYTES), proof.excerpt);
    excerpt.needOnly(keys);
    need(excerpt.leaves.size === excerpt.figures.size, "an unsealed leaf has no body");
    const checked = keyRange(link).map((key) => key & ~PART_MASK);
    yield { ...proof, ...details, number: after + BigInt(at + 1), keys, excerpt, checked };
  }
}

function areInHour(timesUs: readonly bigint[], day: bigint, key: bigint): boolean {
  const { fromUs, toUs } = periodOf(day, [key]);
  return timesUs.every((each) => fromUs <= each && each < toUs);
}

/** Returns the code of a leaf whose form or period is wrong; else nothing. */
export function evidentRefusal(
  leaf: Leaf,
  day: bigint,
  { origin, corrects }: Segment,
  binding: SeriesBinding,
): string {
  const timesUs = timesOf(leaf, corrects);
  if (!timesUs.length || !areInHour(timesUs, day, leaf.key)) return "BAD_SEGMENT";
  const precedes = (height: bigint) => height > 0 && height < origin.height;
  const endUs = corrects ? lastUs(binding) : binding.toUs;
  const isOutside = (us: bigint) => us < binding.fromUs || (precedes(binding.ended) && us >= endUs);
  if (!precedes(binding.begun) || precedes(binding.closed) || timesUs.some(isOutside)) {
    return "SERIES_NOT_BOUND";
  }
  return timesUs.some((each) => each > origin.blockTimeUs + LEAD_US) ? "BAD_SAMPLE_TIME" : "";
}

/** Returns a segment's leaf that counts, in the form that it has in a seal. */
export function asSealed(leaf: Leaf, { number, details }: Segment): Leaf {
  const notes = leaf.notes.map((note) => [...list(anything)(note), number, details]);
  return { ...leaf, segments: leaf.values.map(() => number), notes };
}

/** All that counts of one day, from each collection that is added. */
export class DayContent {
  readonly day: bigint;
  /** The leaves with bodies, in a seal's form, by key and then in the order of segments. */
  readonly leaves = new Map<bigint, Leaf[]>();
  /** The figures of the sealed hours and days that come without samples. */
  readonly figures = new Map<bigint, Figures>();
  readonly authors = new Set<string>();
  /** The authors of the unsealed leaves, by `KEY SEGMENT`. */
  readonly authorsOf = new Map<string, readonly string[]>();
  readonly unprovenRights = new Set<string>();
  readonly seals: SealWord[] = [];
  readonly gaps: Gap[] = [];
  disclosed = 0;
  private readonly scope: Scope;

  constructor(scope: Scope, day: bigint) {
    this.scope = scope;
    this.day = day;
  }

  /** Checks and adds the day of one collection, given the spans with hours in it. */
  add(own: readonly Span[], record: Day, proof: DayProof): void {
    const [keys, { lacks }] = [own.flatMap((span) => keysOf(span, this.day)), proof];
    const isSealed = proof.seal || proof.excerpt.length;
    if (lacks) {
      const isEmpty = !(isSealed || proof.links.length || proof.segments.length);
      need(
        isEmpty && (lacks === "missing" || (lacks === "expired" && own[0]?.binding.keepDays)),
        "a day is left out for no known reason",
      );
      this.lack(lacks, keys);
      return;
    }
    const seal = isSealed ? sealIn(record, proof.seal) : null;
    const links = checkLinks(record, seal, proof.links);
    if (seal) {
      const excerpt = new Excerpt(seal.root, proof.excerpt);
      excerpt.needOnly(own.flatMap((span) => this.addSealed(span, excerpt)));
      for (const span of own) {
        const word = sealWord(record, seal, this.day, span);
        const period = periodOf(this.day, keysOf(span, this.day));
        this.seals.push(word);
        this.gaps.push(...word.disputers.map((author) => gap("disputed", period, { author })));
      }
    }
    for (const segment of checkSegments(keys, seal?.segments ?? 0n, links, proof.segments)) {
      this.addSegment(own, segment);
    }
  }

  /** Adds a binding's part of a seal, and returns the keys that it may show. */
  private addSealed(span: Span, excerpt: Excerpt): bigint[] {
    const [keys, whole] = [keysOf(span, this.day), span.key | DAY_PART];
    const lists = [0n, span.key | OMITTED_PART];
    if (excerpt.hidden(lists).length) this.lack("missing", keys);
    const omissions = lists.flatMap((key) => excerpt.notesAt(key).map(readOmission));
    for (const { first, last, hours, author, code } of omissions) {
      const met = keys.filter((key) => hasHour(hours, key));
      if (first > (span.key | PART_MASK) || last < span.key || !met.length) continue;
      const missing = gap("missing", periodOf(this.day, met), { author });
      this.gaps.push(
        code === "CONTENT_UNAVAILABLE" ? missing : { ...missing, kind: "refused", code },
      );
    }
    if (sumsUp(this.scope, periodOf(this.day, HOURS)) && excerpt.figures.has(whole)) {
      const notes = excerpt.notesAt(whole);
      need(notes.length === 1, "a sealed day is malformed");
      this.figures.set(whole, readFigures(notes[0]));
      return [...lists, whole];
    }
    this.lack("missing", excerpt.hidden(keys));
    for (const key of keys) {
      const [leaf, figures] = [excerpt.leaves.get(key), excerpt.figures.get(key)];
      if (leaf) {
        const changedUs = leaf.notes.map((note) => readCorrection(note).change.timeUs);
        const isWithin = areInHour([...leaf.timesUs, ...changedUs], this.day, key);
        need(isWithin && leaf.segments.length === leaf.values.length, "a sealed hour is malformed");
        this.leaves.set(key, [leaf]);
        this.disclosed += leaf.values.length + leaf.notes.length;
      } else if (figures) {
        need(this.scope.detail !== "samples", "an hour lacks its samples");
        this.figures.set(key, figures);
      }
    }
    return [...lists, ...keys];
  }

  private addSegment(own: readonly Span[], segment: Segment): void {
    const [author = ""] = segment.origin.authors;
    const areInOrder = isAscending(segment.refused, (one, other) => natural(one.key, other.key));
    need(areInOrder, "refusals are out of order");
    const refused = new Map(segment.refused.map(({ key, code }) => [key, code]));
    const refuse = (key: bigint, keys: bigint[]) => {
      this.lack("refused", keys, author, refused.get(key));
      refused.delete(key);
    };
    const hidden = segment.excerpt.hidden(segment.keys);
    if (hidden.length && refused.get(0n) === "BAD_SEGMENT") refuse(0n, hidden);
    else this.lack("missing", hidden, author);
    for (const [key, leaf] of segment.excerpt.leaves) {
      this.disclosed += leaf.values.length + leaf.notes.length;
      const { binding } = own.find((span) => span.key === (key & ~PART_MASK)) as Span;
      const code = evidentRefusal(leaf, this.day, segment, binding);
      if (code) this.gaps.push(gap("refused", periodOf(this.day, [key]), { author, code }));
      else if (MAKERS_CODES.includes(refused.get(key) ?? "")) refuse(key, [key]);
      else {
        const sealed = asSealed(leaf, segment);
        if (!this.leaves.get(key)?.push(sealed)) this.leaves.set(key, [sealed]);
        this.authorsOf.set(`${key} ${segment.number}`, segment.origin.authors);
        for (const each of segment.origin.authors) {
          this.authors.add(each);
          if (!segment.checked.includes(key & ~PART_MASK)) this.unprovenRights.add(each);
        }
      }
    }
    need(!refused.size, "a refusal fits no leaf");
  }

  /** Notes a gap on the maker's word, in the hour of each key. */
  private lack(kind: Gap["kind"], keys: readonly bigint[], author = "", code = ""): void {
    for (const key of keys) {
      this.gaps.push(gap(kind, periodOf(this.day, [key]), { author, code, isMakersWord: true }));
    }
  }
}
