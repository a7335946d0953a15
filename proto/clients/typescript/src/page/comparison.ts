/**
 * Compares what a public product page displays with what a proof shows.
 *
 * The page marks each value with `data-twin` and `data-key`, and the text of that element is what
 * is compared: an attribute could stay as it is while the text is edited.
 *
 * - `data-field` names another fact than the value: see `ofTwin` and `ofLeaf`.
 * - `data-at` is a JSON list of keys and indexes, which leads into a list or a map.
 * - `data-word-for` has the text to compare if the element shows a model's word instead.
 */

import { type CanonicalValue, Timestamp } from "../core/canonical.js";
import { twinName } from "../core/escapes.js";
import { memberOf } from "../core/names.js";
import type { CheckedParts, Leaf, TwinRecord } from "../verify/result.js";
import { day, legible, legibleQuote, shortened } from "../wording/formats.js";
import { name, value } from "../wording/phrases.js";

/** Less of a text could have another meaning than the whole. */
const BEGINNING_MIN = 40;
const DIGITS_MIN = 6;
const QUOTED_MAX = 80;
const INVISIBLE = /[\p{C}\p{Zl}\p{Zp}]/gu;

export interface Comparison {
  readonly elements: readonly { readonly element: HTMLElement; readonly agrees: boolean }[];
  /** One sentence for each difference. */
  readonly differences: readonly string[];
}

/** Compares every marked element with a verified claim, and every leaf of that with the page. */
export function compare(page: ParentNode, claim: CheckedParts): Comparison {
  const differences: string[] = [];
  const missing = new Map(
    claim.twins.flatMap(({ twin, leaves }) => leaves.map((leaf) => [leaf, twin.id] as const)),
  );
  const marked = page.querySelectorAll<HTMLElement>("[data-key], [data-field]");
  const elements = Array.from(marked, (element) => {
    const { key, field, at, wordFor } = element.dataset;
    const id = element.closest<HTMLElement>("[data-twin]")?.dataset.twin ?? "";
    const part = claim.twins.find(({ twin }) => twin.id === id);
    const leaf = part?.leaves.find((each) => each.key === key);
    if (leaf && !field) missing.delete(leaf);
    const whole = key ? leaf && ofLeaf(leaf, field) : part && ofTwin(part.twin, claim, field);
    const [text, proven] = [wordFor ?? element.textContent, entryOf(whole, at)];
    const agrees = proven !== undefined && displays(text, proven);
    if (!agrees) {
      const subject = `${name(id)}'s ${[key, field].flatMap((it) => (it ? name(it) : [])).join(" ")}`;
      const proof = proven === undefined ? "nothing" : value(proven);
      const quote = legibleQuote(shortened(text, QUOTED_MAX));
      differences.push(`As ${subject} the page shows ${quote}, but the proof shows ${proof}.`);
    }
    return { element, agrees };
  });
  for (const [leaf, id] of missing) {
    differences.push(`The page leaves out ${name(id)}'s ${name(leaf.key)}, which the proof shows.`);
  }
  return { elements, differences };
}

function ofTwin(twin: TwinRecord, claim: CheckedParts, field = ""): CanonicalValue | undefined {
  return new Map<string, CanonicalValue>([
    ["id", twin.id],
    ["owner", twin.owner],
    ["model", twin.model],
    ["retired", twin.retired],
    ["successor", twin.successorId],
    ["as-of", new Timestamp(claim.header.timeUs)],
  ]).get(field);
}

function ofLeaf(leaf: Leaf, field = "value"): CanonicalValue | undefined {
  const { authors, blockTimeUs, observedAtUs } = leaf.origin;
  const observedUs = leaf.kind === "series" ? leaf.latestUs : observedAtUs;
  return new Map<string, CanonicalValue | undefined>([
    ["value", "target" in leaf ? leaf.target : "value" in leaf ? leaf.value : undefined],
    ["by", authors.join(", ")],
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
export function displays(text: string, proven: CanonicalValue): boolean {
  const trimmed = text.trim();
  if (trimmed === value(proven)) return true;
  if (proven === null) return trimmed === "none";
  if (proven instanceof Timestamp) return trimmed === day(proven.us);
  switch (typeof proven) {
    case "boolean":
      return trimmed === (proven ? "yes" : "no");
    case "string":
      return displaysText(text, proven);
    case "bigint":
      return ungrouped(trimmed) === String(proven);
    case "number":
      return displaysFloat(ungrouped(trimmed), proven);
    default:
      return false;
  }
}

function displaysText(text: string, proven: string): boolean {
  const plain = (it: string) => it.replaceAll("\ufffd", "").replace(/\s+/g, " ").trim();
  const displayed = plain(text);
  const beginning = displayed.endsWith("…") ? displayed.slice(0, -1) : "";
  return [proven, twinName(proven), legible(proven), proven.replace(INVISIBLE, "")]
    .map(plain)
    .some(
      (it) => it === displayed || (beginning.length >= BEGINNING_MIN && it.startsWith(beginning)),
    );
}

/** Removes separators only between thousands: `8,3` is not 83. */
function ungrouped(text: string): string {
  return /^-?[1-9]\d{0,2}([,\s]\d{3})+(\.\d+)?$/.test(text) ? text.replace(/[,\s]/g, "") : text;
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
