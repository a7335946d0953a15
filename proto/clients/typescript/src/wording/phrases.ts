/**
 * Writes names and values for a sentence, so that they cannot pass for its own words.
 *
 * A name has no spaces, and all other untrusted text stands between double quotes. Nothing else in
 * a sentence is a double quote, so a reader and a program both see where such a text ends.
 */

import { isBytes } from "../core/bytes.js";
import { type CanonicalMap, type CanonicalValue, Timestamp } from "../core/canonical.js";
import { MARKER, pathName, relationshipName, twinName } from "../core/escapes.js";
import { isRuleVersion } from "../core/names.js";
import { floatText, grouped, legibleQuote, moment, shortened } from "./formats.js";

const REASON_MAX = 1_000;
/** Of a longer text a sentence quotes only the beginning, so that it cannot bury the sentence. */
const TEXT_CHARACTERS_MAX = 80;
const ITEMS_MAX = 8;
const MODEL_TEXT_MAX = 60;
const MINUTE_US = 60_000_000n;
const TWO_YEARS_DAYS = 731n;

/**
 * Returns an id, a path or an address as it is; anything else is quoted.
 *
 * An escape follows the name that it stands for, because names can look alike and escapes cannot.
 */
export function name(text: string): string {
  if (!/^[\w.:/-]{1,1100}$/.test(text)) {
    return isRuleVersion(text) ? text : legibleQuote(text);
  }
  return both(withOwnNames(text, String), text);
}

/** Replaces each escaped id and segment by `show(name)`, except in commands, which are pasted. */
export function withOwnNames(text: string, show: (own: string) => string): string {
  if (!text.includes(MARKER)) return text;
  return text.replace(/`[^`]*`|twinledger .*|([\w.:-]+)/g, (match, word: string | undefined) => {
    // The sentence may end with the word. Without the lookbehind, many dots would take square time.
    for (const escaped of word ? [word.replace(/(?<![.:])[.:]+$/, ""), word] : []) {
      const own = [twinName(escaped), pathName(escaped)].find((each) => each !== escaped);
      if (own !== undefined) return show(own) + match.slice(escaped.length);
    }
    return match;
  });
}

function both(own: string, escaped: string): string {
  return own === escaped ? escaped : `${legibleQuote(own)} [${escaped}]`;
}

/** Returns names as `a, b and c`. */
export function names(texts: readonly string[]): string {
  return listing(texts.map(name));
}

/** Returns phrases as `a, b and c`. */
export function listing(phrases: readonly string[]): string {
  return [phrases.slice(0, -1).join(", "), phrases.at(-1)].filter(Boolean).join(" and ");
}

/** Returns the first phrases as `a, b and 7 more`. */
export function some(phrases: readonly string[], most = 5): string {
  const more = phrases.length > most ? [`${grouped(phrases.length - most)} more`] : [];
  return listing([...phrases.slice(0, most), ...more]);
}

/** Returns `1 twin` or `1,200 twins`. */
export function plural(count: bigint | number, one: string, many = `${one}s`): string {
  return `${grouped(count)} ${Number(count) === 1 ? one : many}`;
}

/** Returns a property's value, or says what it is if it is too large for a sentence. */
export function value(content: CanonicalValue): string {
  if (typeof content === "string") return text(content);
  if (typeof content === "number") return floatText(content);
  if (isBytes(content)) return `${plural(content.length, "byte")} of binary data`;
  if (content instanceof Timestamp) return moment(content.us);
  return isCollection(content) ? collection(content) : String(content);
}

function text(content: string): string {
  const characters = [...content];
  if (characters.length <= TEXT_CHARACTERS_MAX) return legibleQuote(content);
  const beginning = legibleQuote(characters.slice(0, TEXT_CHARACTERS_MAX).join(""));
  return `a text of ${characters.length} characters that begins ${beginning}`;
}

function isCollection(content: CanonicalValue): content is CanonicalValue[] | CanonicalMap {
  return Array.isArray(content) || content instanceof Map;
}

function collection(content: CanonicalValue[] | CanonicalMap): string {
  const items = [...content.values()];
  if (items.length > ITEMS_MAX || items.some(isCollection)) {
    const kind = content instanceof Map ? "table" : "list";
    return `a ${kind} of ${plural(items.length, "entry", "entries")}`;
  }
  if (Array.isArray(content)) return `[${items.map(value).join(", ")}]`;
  const entries = [...content].map(([key, each]) => `${legibleQuote(key)}: ${value(each)}`);
  return `{${entries.join(", ")}}`;
}

/** Returns a reason or a note in quotes. One that the ledger allows is quoted whole. */
export function wholeText(content: string): string {
  return [...content].length <= REASON_MAX ? legibleQuote(content) : value(content);
}

/** Like `name`, for the name of a relationship. */
export function relationship(text: string): string {
  const own = relationshipName(text);
  return own === text ? name(text) : both(own, text);
}

/** Returns a unit as it is if it is one plain word, and otherwise quoted. */
export function unitText(unit: string): string {
  return /^[\w.-]{1,64}$/.test(unit) ? unit : modelText(unit);
}

/** Returns the beginning of a model's text, quoted. */
export function modelText(text: string): string {
  return legibleQuote(shortened(text, MODEL_TEXT_MAX));
}

/** Returns `10 hours and 15 minutes`, rounded down to two units. */
export function duration(spanUs: bigint): string {
  const minutes = spanUs / MINUTE_US;
  const days = minutes / 1_440n;
  if (days >= TWO_YEARS_DAYS) return `over ${plural((days * 2n) / TWO_YEARS_DAYS, "year")}`;
  const parts = { day: days, hour: (minutes / 60n) % 24n, minute: days ? 0n : minutes % 60n };
  const phrases = Object.entries(parts).flatMap(([unit, n]) => (n ? [plural(n, unit)] : []));
  return listing(phrases) || "less than a minute";
}
