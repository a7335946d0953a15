/**
 * Writes names and values for a sentence, so that they cannot pass for its own words.
 *
 * A name has no spaces, and all other untrusted text stands between double quotes. Nothing else in
 * a sentence is a double quote, so a reader and a program both see where such a text ends.
 */

import { isBytes } from "../core/bytes.js";
import { type CanonicalMap, type CanonicalValue, Timestamp } from "../core/canonical.js";
import { fail } from "../core/errors.js";
import { MARKER, pathName, relationshipName, twinName } from "../core/escapes.js";
import { isRuleVersion, partition } from "../core/names.js";
import type { BlockHeader } from "../verify/result.js";
import { floatText, grouped, legibleQuote, moment } from "./formats.js";

const REASON_MAX = 1_000;
/** Of a longer text a sentence quotes only the beginning, so that it cannot bury the sentence. */
const TEXT_CHARACTERS_MAX = 80;
const ITEMS_MAX = 8;
const SENTENCES_MAX = 6;
const SENTENCE_MAX = 600;
const CONTENT_KINDS = new Map([
  ["reported", "private"],
  ["desired", "private desired"],
  ["file", "file"],
]);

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

/** Returns a block's time and height. Many blocks can share a second. */
export function when(header: BlockHeader): string {
  return `${moment(header.timeUs)} (block ${header.height})`;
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

/** Returns ` with the value 3`, or nothing for null. */
export function withThe(noun: string, content: CanonicalValue): string {
  return content === null ? "" : ` with the ${noun} ${value(content)}`;
}

/** Returns `giving the reason "..."`. */
export function forReason(reason: string): string {
  return `giving the reason ${wholeText(reason)}`;
}

/** Returns a reason or a note in quotes. One that the ledger allows is quoted whole. */
export function wholeText(content: string): string {
  return [...content].length <= REASON_MAX ? legibleQuote(content) : value(content);
}

/** Returns the first sentences that are not too long, and one that counts the rest. */
export function firstOf(sentences: readonly string[], one: string, many = `${one}s`): string[] {
  const listed = sentences.filter((each) => each.length <= SENTENCE_MAX).slice(0, SENTENCES_MAX);
  const rest = sentences.length - listed.length;
  return rest
    ? [...listed, `The details have ${plural(rest, `more ${one}`, `more ${many}`)}.`]
    : listed;
}

/** Returns `pump-7's flow`. */
export function partPhrase(twinId: string, path: string): string {
  return `${name(twinId)}'s ${name(path)}`;
}

/** Returns `pump-7's flow`, or `the desired value of pump-7's flow`. */
export function propertyPhrase(twinId: string, path: string, isDesired: boolean): string {
  return (isDesired ? "the desired value of " : "") + partPhrase(twinId, path);
}

/** Returns `pump-7's private price`, or `pump-7's file manual.pdf`; or throws BAD_PATH. */
export function contentPhrase(twinId: string, path: string): string {
  const [top, rest] = partition(path, "/");
  return `${name(twinId)}'s ${CONTENT_KINDS.get(top) ?? fail("BAD_PATH")} ${name(rest)}`;
}

/** Returns `link (feeds) from pump-7 to tank-1`. */
export function linkPhrase(sourceId: string, relationship: string, targetId: string): string {
  const own = relationshipName(relationship);
  const label = own === relationship ? name(relationship) : both(own, relationship);
  return `link (${label}) from ${name(sourceId)} to ${name(targetId)}`;
}

/** Returns `request 12 (reboot) to pump-7`. */
export function requestPhrase(twinId: string, command: string, number: bigint): string {
  return `request ${number} (${name(command)}) to ${name(twinId)}`;
}

/** Returns the words that follow `answered`: `as done`, or `as failed, saying "jammed"`. */
export function answerPhrase(result: CanonicalValue, error: string): string {
  if (error) return `as failed, saying ${value(error)}`;
  return result === null ? "as done" : `as done,${withThe("result", result)}`;
}

/** Returns whom a rule is about, such as `every device of utility`. */
export function subjectPhrase(subject: string): string {
  const [kind, first, second, ...rest] = subject.split(":", 4).map(name);
  if (subject === "custodian") return "the custodian";
  if (first === undefined || rest.length > 0) return name(subject);
  if (kind === "member") return second ? `every ${second} of ${first}` : `the company ${first}`;
  if (kind === "custodian" && !second) return `every ${first} of the custodian`;
  if (kind === "everyone" && !second) return `every ${first}`;
  return kind === "identity" && !second ? first : name(subject);
}

/** Returns `the company maker and every device of utility`. */
export function readersPhrase(readers: readonly string[]): string {
  return listing(readers.map(subjectPhrase)) || "nobody";
}

/** Returns items by their keys, in order of first use. Node.js 20 has no `Map.groupBy`. */
export function grouping<T>(items: readonly T[], keyOf: (item: T) => string): Map<string, T[]> {
  const groups = new Map<string, T[]>();
  for (const item of items) {
    const group = groups.get(keyOf(item)) ?? [];
    group.push(item);
    groups.set(keyOf(item), group);
  }
  return groups;
}

/** Returns the words for the readers of a private series, among whom may be `all`. */
export function seriesReaders(readers: readonly string[]): string {
  return (
    listing(readers.map((it) => (it === "all" ? "every company" : subjectPhrase(it)))) || "nobody"
  );
}

/** Goes with all public figures: no proof of them shows whether their series has turned private. */
export const ONLY_PUBLIC = "apart from any private samples";
