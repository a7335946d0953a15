/** What a template can call besides other templates. Python's functions.py has the same. */

import { type DescField, isMessage } from "@bufbuild/protobuf";
import {
  isReflectList,
  isReflectMessage,
  type ReflectMessage,
  reflect,
} from "@bufbuild/protobuf/reflect";
import { natural, toHex } from "../core/bytes.js";
import { attempt, fail } from "../core/errors.js";
import { isRuleVersion, partition } from "../core/names.js";
import { exactAscii, quoted } from "../core/untrusted.js";
import { fromWire } from "../core/values.js";
import { OperationSchema } from "../v1/operation_pb.js";
import type { Value } from "../v1/value_pb.js";
import { parseJoinFile } from "../verify/chain/signed-files.js";
import type { Effect, ReceiptEvent } from "../verify/ledger-types.js";
import { condition, minutes, pathText } from "./clauses.js";
import { day, grouped, legibleQuote, moment, roughly, rounded, timeText } from "./formats.js";
import { enumName } from "./json.js";
import * as phrases from "./phrases.js";

type Whole = bigint | number;
type Pair = { readonly key: unknown; readonly content: unknown };

const camelCase = new Map<string, string>();

/** Returns a text, a number, or a template's lines as they stand in a sentence. */
export function text(content: unknown): string {
  if (content === null || content === undefined) throw new Error("a sentence lacks a value");
  return Array.isArray(content) ? content.join(" ") : String(content);
}

/** As in Python, an empty list or table is false. */
export function isTrue(content: unknown): boolean {
  if (content instanceof Map) return content.size > 0;
  return Array.isArray(content) ? content.length > 0 : Boolean(content);
}

/** Returns a field of an object or a message, by its name in snake case. */
export function field(owner: unknown, name: string): unknown {
  const message = asMessage(owner);
  if (!message) return (owner as Record<string, unknown>)[ownName(name)];
  const descriptor = message.desc.field[ownName(name)] as DescField;
  const content: unknown = message.get(descriptor);
  const { enum: names } = descriptor;
  const named = (each: unknown) => (names && enumName(names, Number(each))) ?? each;
  return isReflectList(content) ? Array.from(content, named) : named(content);
}

function ownName(name: string): string {
  const own = camelCase.get(name) ?? name.replace(/_(.)/g, (_, next) => next.toUpperCase());
  camelCase.set(name, own);
  return own;
}

// Lists and tables.

/** A template's whole numbers are numbers, and the ledger's are bigints. */
function equal(one: unknown, other: unknown): boolean {
  // biome-ignore lint/suspicious/noDoubleEquals: 1 and 1n are equal, as are null and undefined
  return one == other;
}

function isIn(item: unknown, items: unknown[] | Set<unknown> | Map<unknown, unknown>): boolean {
  return Array.isArray(items) ? items.includes(item) : items.has(item);
}

function pair(key: unknown, content: unknown): Pair {
  return { key, content };
}

function groups(pairs: Pair[]) {
  return Array.from(
    Map.groupBy(pairs, (each) => each.key),
    ([key, own]) => ({ key, items: own.map((each) => each.content), count: own.length }),
  );
}

function sorted(items: Iterable<unknown>, name = "", sign = 1): unknown[] {
  const keyOf = (each: unknown) => (name ? field(each, name) : each) as string;
  return [...items].sort((one, other) => sign * natural(keyOf(one), keyOf(other)));
}

function fitting(texts: string[], room: Whole): string[] {
  let total = 0;
  return texts.filter((each) => {
    total += each.length;
    return total <= room;
  });
}

/** Returns each event with its effect, and the kind of the event that began its rule's turn. */
function steps(events: ReceiptEvent[], effects: Effect[]) {
  const byId = new Map(effects.map((each) => [toHex(each.id), each]));
  let turn = "";
  return events.map((event) => {
    if (event.kind === "RULE_FIRED" || event.kind === "RULE_FAILED") turn = event.kind;
    return { event, effect: event.effect && byId.get(toHex(event.effect)), turn };
  });
}

// Messages. A template reaches each through an operation.

export function asMessage(owner: unknown): ReflectMessage | undefined {
  if (isMessage(owner, OperationSchema)) return reflect(OperationSchema, owner);
  return isReflectMessage(owner) ? owner : undefined;
}

function has(owner: object, name: string): boolean {
  const message = asMessage(owner);
  if (!message) return ownName(name) in owner;
  const descriptor = message.desc.field[ownName(name)];
  return descriptor !== undefined && message.isSet(descriptor);
}

function which(owner: unknown, oneof: string): string {
  const message = asMessage(owner);
  const descriptor = message?.desc.oneofs.find(({ name }) => name === oneof);
  return (descriptor && message?.oneofCase(descriptor)?.name) ?? "";
}

/** Returns the name and the content of a oneof's field, or throws UNKNOWN_OPERATION. */
export function choice(owner: unknown, oneof: string): Pair {
  const name = which(owner, oneof) || fail("UNKNOWN_OPERATION");
  return pair(name, field(owner, name));
}

function wire(content: unknown) {
  return fromWire(asMessage(content)?.message as Value | undefined);
}

function fields(message: ReflectMessage) {
  const set = message.sortedFields.filter((each) => message.isSet(each));
  return set.map(({ name, message: type }) => {
    const content = field(message, name);
    const messages = type ? [content].flat() : [];
    return {
      name,
      type: type?.name ?? "",
      text: typeof content === "string" ? content : "",
      messages,
    };
  });
}

/** Returns an operation and those that it holds, each under whether it is held. */
function within(operation: unknown, isInner = false): Pair[] {
  const kind = which(operation, "kind");
  const own = kind ? fields(field(operation, kind) as ReflectMessage) : [];
  const inner = own.flatMap((each) => (each.type === "Operation" ? each.messages : []));
  return [pair(isInner, operation), ...inner.flatMap((each) => within(each, true))];
}

export const FUNCTIONS: Record<string, (...given: never[]) => unknown> = {
  "==": equal,
  "!=": (one, other) => !equal(one, other),
  "<": (one: Whole, other: Whole) => one < other,
  "<=": (one: Whole, other: Whole) => one <= other,
  ">": (one: Whole, other: Whole) => one > other,
  ">=": (one: Whole, other: Whole) => one >= other,
  "+": (one: Whole, other: Whole) => BigInt(one) + BigInt(other),
  "-": (one: Whole, other: Whole) => BigInt(one) - BigInt(other),
  "*": (one: Whole, other: Whole) => BigInt(one) * BigInt(other),
  "/": (one: Whole, other: Whole) => Number(one) / Number(other),
  "[]": (owner: unknown[] | Map<unknown, unknown>, key: unknown) =>
    owner instanceof Map ? owner.get(key) : owner.at(Number(key)),
  "()": (own: (given: unknown) => unknown, given: unknown) => own(given),
  in: isIn,
  "not in": (item, items) => !isIn(item, items),
  refuse: fail,
  // Texts.
  text,
  joined: (texts: string[], separator: string) => texts.join(separator),
  split: (whole: string, separator: string) => whole.split(separator),
  before: (whole: string, separator: string) => partition(whole, separator)[0],
  after: (whole: string, separator: string) => partition(whole, separator)[1],
  upper: (words: string) => words.toUpperCase(),
  capital: (words: string) => words.replace(/^./, (first) => first.toUpperCase()),
  integer: BigInt,
  is_rule_version: isRuleVersion,
  // Lists and tables.
  len: (items: unknown[] | string) => items.length,
  sum: (items: Whole[]) => items.reduce((sum: bigint, each) => sum + BigInt(each), 0n),
  take: (items: unknown[], count: Whole) => items.slice(0, Number(count)),
  fitting,
  where: (items: unknown[], name: string, content: unknown) =>
    items.filter((each) => equal(field(each, name), content)),
  sorted,
  largest_first: (items: unknown[], name: string) => sorted(items, name, -1),
  reversed: (items: unknown[]) => items.toReversed(),
  distinct: (items: unknown[]) => [...new Set(items)],
  ascending: (items: unknown[]) => sorted(new Set(items)),
  set_of: (items: unknown[]) => new Set(items),
  pair,
  pairs: (table: Map<unknown, unknown>) => Array.from(table, (each) => pair(...each)),
  numbered: (items: unknown[]) => items.map((each, index) => pair(index + 1, each)),
  groups,
  table: (items: Pair[], name = "content") => new Map(items.map((it) => [it.key, field(it, name)])),
  // Messages and records.
  has,
  has_unknown: (message: ReflectMessage) => Boolean(message.getUnknown()?.length),
  which,
  choice,
  fields,
  within,
  wire,
  given: (owner: object, name: string) => (has(owner, name) ? wire(field(owner, name)) : null),
  stored: (content: unknown) => content, // Python's facts have it as JSON
  is_status: (content: unknown) => ["string", "boolean"].includes(typeof content),
  steps,
  newcomer: (joinFile: Uint8Array) => attempt(() => parseJoinFile(joinFile))?.name,
  // Words for names, values and times.
  name: phrases.name,
  names: phrases.names,
  relationship: phrases.relationship,
  value: phrases.value,
  whole_text: phrases.wholeText,
  listing: phrases.listing,
  some: phrases.some,
  plural: phrases.plural,
  rounded,
  roughly,
  grouped,
  hex: toHex,
  ascii: exactAscii,
  quoted,
  legible_quote: legibleQuote,
  unit: phrases.unitText,
  day,
  moment,
  clock: (timeUs: bigint) => moment(timeUs).slice(-12, -7),
  time_text: timeText,
  duration: phrases.duration,
  minutes,
  path_text: pathText,
  condition,
};
