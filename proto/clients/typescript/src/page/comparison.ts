/**
 * Compares what a public product page displays with what a proof shows.
 *
 * The page marks each value with `data-twin` and `data-key`, and the text of that element is what
 * is compared: an attribute could stay as it is while the text is edited.
 *
 * - `data-field` names another fact than the value: see `ofTwin` and `ofLeaf`.
 * - `data-at` is a JSON list of keys and indexes, which leads into a list or a map.
 * - `data-word-for` has the text to compare if the element shows a model's word instead.
 * - `data-decimal` is the comma of a number that has one for its point.
 */

import { type CanonicalValue, Timestamp } from "../core/canonical.js";
import { twinName } from "../core/escapes.js";
import { memberOf } from "../core/names.js";
import type { Leaf, TwinRecord } from "../verify/ledger-types.js";
import type { CheckedParts } from "../verify/result.js";
import { legibleQuote, shortened } from "../wording/formats.js";
import { name, value } from "../wording/phrases.js";

const DIGITS_MIN = 6;
const QUOTED_MAX = 80;
/** All that the page writes in place of a value (`MISSING` in words.py). */
const MISSING = ["not recorded", "too large for this page", "recorded, but not on this page"];

export interface Comparison {
  readonly elements: readonly {
    readonly element: HTMLElement;
    readonly agrees: boolean;
    /** The proven value, if the element has a word or a rounded number for it. */
    readonly exact: string | undefined;
  }[];
  /** The rows without a value, of which a proof says nothing. */
  readonly unchecked: readonly string[];
  /** One sentence for each difference. */
  readonly differences: readonly string[];
}

/** Compares every marked element with a verified claim, and every leaf of that with the page. */
export function compare(page: ParentNode, claim: CheckedParts): Comparison {
  const differences: string[] = [];
  const missing = new Map(
    claim.twins.flatMap(({ twin, leaves }) => leaves.map((leaf) => [leaf, twin.id] as const)),
  );
  const unmarked = new Set(claim.twins.map(({ twin }) => twin).filter((twin) => twin.retired));
  const marked = page.querySelectorAll<HTMLElement>("[data-key], [data-field]");
  const elements = Array.from(marked, (element) => {
    const { key, field, at, wordFor, decimal } = element.dataset;
    const id = element.closest<HTMLElement>("[data-twin]")?.dataset.twin ?? "";
    const part = claim.twins.find(({ twin }) => twin.id === id);
    const leaf = part?.leaves.find((each) => each.key === key);
    if (leaf && !field) missing.delete(leaf);
    const whole = key ? leaf && ofLeaf(leaf, field) : part && ofTwin(part.twin, field);
    const [text, proven] = [wordFor ?? element.textContent, entryOf(whole, at)];
    const figures = plainNumber(text, decimal);
    const agrees = proven !== undefined && displays(text, figures, proven);
    if (part && field === "retired") unmarked.delete(part.twin);
    if (!agrees) {
      const subject = `${name(id)}'s ${[key, field].flatMap((it) => (it ? name(it) : [])).join(" ")}`;
      const proof = proven === undefined ? "nothing" : value(proven);
      const quote = quoted(text);
      differences.push(`As ${subject} the page shows ${quote}, but the proof shows ${proof}.`);
    }
    const isRounded = typeof proven === "number" && Number(figures) !== proven;
    return { element, agrees, exact: wordFor ?? (isRounded ? value(proven) : undefined) };
  });
  for (const [leaf, id] of missing) {
    differences.push(`The page leaves out ${name(id)}'s ${name(leaf.key)}, which the proof shows.`);
  }
  for (const { id } of unmarked) {
    differences.push(`The page leaves out that ${name(id)} is retired, which the proof shows.`);
  }
  const unchecked: string[] = [];
  for (const cell of page.querySelectorAll("dt + dd")) {
    if (cell.querySelector("[data-key]")) continue;
    const id = cell.closest<HTMLElement>("[data-twin]")?.dataset.twin ?? "";
    const row = `${name(id)}'s ${quoted(cell.previousElementSibling?.textContent ?? "")}`;
    const text = cell.textContent;
    if (MISSING.includes(text)) unchecked.push(`${row} (${text})`);
    else differences.push(`As ${row} the page shows ${quoted(text)}, but the proof shows nothing.`);
  }
  return { elements, unchecked, differences };
}

function quoted(text: string): string {
  return legibleQuote(shortened(text, QUOTED_MAX));
}

function ofTwin(twin: TwinRecord, field = ""): CanonicalValue | undefined {
  return new Map<string, CanonicalValue>([
    ["id", twin.id],
    ["owner", twin.owner],
    ["retired", twin.retired],
    ["successor", twin.successorId],
  ]).get(field);
}

function ofLeaf(leaf: Leaf, field = "value"): CanonicalValue | undefined {
  const { authors, blockTimeUs, observedAtUs } = leaf.origin;
  const observedUs = leaf.kind === "series" ? leaf.latestUs : observedAtUs;
  return new Map<string, CanonicalValue | undefined>([
    ["value", "target" in leaf ? leaf.target : "value" in leaf ? leaf.value : undefined],
    ["company", [...new Set(authors.map(memberOf))].join(", ")],
    ["recorded", new Timestamp(blockTimeUs)],
    ["observed", observedUs === null ? undefined : new Timestamp(observedUs)],
  ]).get(field);
}

function entryOf(whole: CanonicalValue | undefined, at = "[]"): CanonicalValue | undefined {
  let entry = whole;
  for (const step of JSON.parse(at) as unknown[]) {
    if (entry instanceof Map && typeof step === "string") entry = entry.get(step);
    else entry = Array.isArray(entry) && typeof step === "number" ? entry[step] : undefined;
  }
  return entry;
}

/** Returns whether a text is one of the forms in which a page may write a value. */
function displays(text: string, figures: string, proven: CanonicalValue): boolean {
  const trimmed = text.trim();
  if (trimmed === value(proven)) return true;
  switch (typeof proven) {
    case "boolean":
      return trimmed === (proven ? "yes" : "no");
    case "string":
      return displaysText(text, proven);
    case "bigint":
      return figures === String(proven);
    case "number":
      return displaysFloat(figures, proven);
    default:
      return false;
  }
}

function displaysText(text: string, proven: string): boolean {
  const plain = (it: string) => it.replace(/\s+/g, " ").trim();
  return [proven, twinName(proven)].map(plain).includes(plain(text));
}

/** Returns a number as programs write it. Spaces go only between thousands: `8 3` is not 83. */
function plainNumber(text: string, decimal = "."): string {
  const [whole = "", ...rest] = text.trim().split(decimal);
  const isGrouped = /^-?[1-9]\d{0,2}(\s\d{3})+$/.test(whole);
  return [isGrouped ? whole.replace(/\s/g, "") : whole, ...rest].join(".");
}

function displaysFloat(text: string, proven: number): boolean {
  const [, whole, fraction = "", exponent = 0] =
    /^-?(\d+)(?:\.(\d+))?(?:e([+-]?\d+))?$/.exec(text) ?? [];
  if (whole === undefined) return false;
  // Halves are rounded up by some languages and to the even digit by others.
  const lastDigit = 10 ** (Number(exponent) - fraction.length);
  const sixthDigit = 10 ** (Math.floor(Math.log10(Math.abs(proven))) + 1 - DIGITS_MIN);
  return Math.abs(Number(text) - proven) <= Math.min(lastDigit, sixthDigit) * 0.500_001;
}
