/**
 * The strict JSON of genesis, join and recovery files.
 *
 * `JSON.parse` will not do: it rounds integers beyond 2^53, takes 1.0 for 1, and lets the last of
 * two equal keys win. So it only checks the syntax.
 */

import { fromBase64, fromHex, fromUtf8, hasLoneSurrogate } from "../../core/bytes.js";
import { INT_MAX } from "../../core/canonical.js";
import { type Code, fail } from "../../core/errors.js";
import { isName } from "../../core/names.js";
import { excerpt } from "../../core/untrusted.js";

/** As in a canonical value, an integer is a bigint. */
export type Json = null | boolean | bigint | number | string | Json[] | Map<string, Json>;

const DEPTH_MAX = 8;
const DIGITS_MAX = 20;
/** It bounds the memory for a hostile file. The largest genesis file has about 7,000. */
const VALUES_MAX = 100_000;

/** A value in a file, with its path for messages. Each method returns it as one type, or throws. */
export class JsonField {
  readonly value: Json | undefined;
  readonly where: string;
  private readonly code: Code;

  constructor(code: Code, value: Json | undefined, where: string) {
    this.code = code;
    this.value = value;
    this.where = where;
  }

  static load(code: Code, raw: Uint8Array, where: string): JsonField {
    const text = fromUtf8(raw) ?? fail(code, "the file is not UTF-8");
    return new JsonField(code, parse(code, text), where);
  }

  /** Throws the file's error. */
  fail(detail: string): never {
    return fail(this.code, detail);
  }

  /** Throws the file's error, with this value's path before the fault. */
  refuse(fault: string): never {
    return this.fail(`${this.where} ${fault}`);
  }

  /** Checks an object's keys, and returns the function that gets a field. */
  fields<K extends string>(
    expected: readonly K[],
    optional: readonly K[] = [],
    prefix = `${this.where}.`,
  ) {
    const { value } = this;
    if (!(value instanceof Map)) this.refuse("is not an object");
    for (const key of expected) if (!value.has(key)) this.refuse(`lacks ${key}`);
    const known: string[] = [...expected, ...optional];
    for (const key of value.keys())
      if (!known.includes(key)) this.refuse(`holds the unknown key ${excerpt(key)}`);
    return (key: K) => new JsonField(this.code, value.get(key), prefix + key);
  }

  /** Reads the items of a list that is not empty. */
  items<T>(read: (item: JsonField) => T): T[] {
    if (!Array.isArray(this.value) || !this.value.length)
      this.refuse("is not a list of at least one");
    return this.value.map((item, i) => read(new JsonField(this.code, item, `${this.where}[${i}]`)));
  }

  whole(least = 0n, most = INT_MAX): bigint {
    const { value } = this;
    if (typeof value === "bigint" && least <= value && value <= most) return value;
    return this.refuse(`is not a whole number from ${least} to ${most}`);
  }

  text(isValid: (text: string) => boolean, described: string): string {
    return typeof this.value === "string" && isValid(this.value)
      ? this.value
      : this.refuse(`is not ${described}`);
  }

  name(): string {
    return this.text(isName, "1 to 64 of A-Z a-z 0-9 . _ -");
  }

  hexKey(): Uint8Array {
    return fromHex(this.text((it) => /^[0-9a-f]{64}$/.test(it), "64 hex digits in lower case"));
  }

  base64(): Uint8Array {
    return (
      (typeof this.value === "string" && fromBase64(this.value)) || this.refuse("is not base64")
    );
  }
}

/** Yields the texts, numbers, words and brackets. In valid JSON, the rest follows from them. */
function* tokensOf(text: string): Generator<string> {
  const next = /["[\]{}]|[\w.+-]+/g;
  for (let match = next.exec(text); match; match = next.exec(text)) {
    // One expression for a whole long text would overflow the engine's stack.
    if (match[0] === '"') {
      let end = next.lastIndex;
      while (end < text.length && text[end] !== '"') end += text[end] === "\\" ? 2 : 1;
      next.lastIndex = end + 1;
    }
    yield text.slice(match.index, next.lastIndex);
  }
}

function parse(code: Code, text: string): Json {
  const tokens: string[] = [];
  let depth = 0;
  for (const token of tokensOf(text)) {
    depth += Number("[{".includes(token)) - Number("]}".includes(token));
    if (depth > DEPTH_MAX) fail(code, "the file nests too deeply");
    if (tokens.push(token) > VALUES_MAX) fail(code, `the file has more than ${VALUES_MAX} values`);
  }
  try {
    JSON.parse(text);
  } catch {
    fail(code, "the file is not JSON");
  }
  return take(code, tokens.reverse());
}

/** Removes one value from the tokens of valid JSON, which are in reverse order. */
function take(code: Code, tokens: string[]): Json {
  const token = tokens.pop() ?? "";
  if (token === "[" || token === "{") {
    const items: Json[] = [];
    while (!"]}".includes(tokens.at(-1) ?? "")) items.push(take(code, tokens));
    return tokens.pop() === "]" ? items : objectOf(code, items);
  }
  if (/^-?\d+$/.test(token)) {
    return token.length > DIGITS_MAX
      ? fail(code, "the file is not JSON: a number is too long")
      : BigInt(token);
  }
  const value: Json = JSON.parse(token);
  const isBroken = typeof value === "string" && hasLoneSurrogate(value);
  return isBroken ? fail(code, "a text in the file holds a lone surrogate") : value;
}

function objectOf(code: Code, items: Json[]): Json {
  const keys = items.filter((_, index) => index % 2 === 0).map(String);
  const content = new Map(keys.map((key, index) => [key, items[2 * index + 1] ?? null]));
  if (content.size === keys.length) return content;
  return fail(code, `a key appears twice among ${excerpt(keys.join(", "))}`);
}
