/**
 * The strict JSON of genesis, join and recovery files.
 *
 * `JSON.parse` will not do: it rounds integers beyond 2^53, takes 1.0 for 1, and lets the last of
 * two equal keys win. The parser's complaints are those of Python's, so both name the same spot.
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
    if (nestsTooDeeply(text)) fail(code, "the file nests too deeply");
    return new JsonField(code, new Parser(code, text).whole(), where);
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

function nestsTooDeeply(text: string): boolean {
  let [depth, isInString] = [0, false];
  for (let i = 0; i < text.length && depth <= DEPTH_MAX; i++) {
    const character = text[i];
    if (character === '"') isInString = !isInString;
    else if (isInString) i += character === "\\" ? 1 : 0;
    else if (character === "[" || character === "{") depth++;
    else if (character === "]" || character === "}") depth--;
  }
  return depth > DEPTH_MAX;
}

class Parser {
  private at = 0;
  private values = 0;
  private hasLoneSurrogate = false;
  private readonly code: Code;
  private readonly text: string;

  constructor(code: Code, text: string) {
    this.code = code;
    this.text = text;
  }

  whole(): Json {
    if (this.text.startsWith("\ufeff")) this.wrong("Unexpected UTF-8 BOM (decode using utf-8-sig)");
    const value = this.value();
    if (this.next() !== undefined) this.wrong("Extra data");
    return this.hasLoneSurrogate
      ? fail(this.code, "a text in the file holds a lone surrogate")
      : value;
  }

  private value(): Json {
    if (++this.values > VALUES_MAX) fail(this.code, `the file has more than ${VALUES_MAX} values`);
    if (this.skips('"')) return this.string();
    if (this.skips("[")) return this.sequence("]", () => this.value());
    if (this.skips("{")) return this.object();
    const word = this.take(/null|true|false|NaN|-?Infinity|-?(0|[1-9]\d*)(\.\d+)?([eE][-+]?\d+)?/y);
    if (!word) this.wrong("Expecting value");
    if (/[NI]/.test(word)) fail(this.code, `${word} is no JSON`);
    if (!/^-?\d+$/.test(word)) return JSON.parse(word);
    return word.length > DIGITS_MAX
      ? this.notJson(`a number has more than ${DIGITS_MAX} digits`)
      : BigInt(word);
  }

  private object(): Json {
    const pairs = this.sequence("}", (): [string, Json] => {
      if (!this.skips('"')) this.wrong("Expecting property name enclosed in double quotes");
      const key = this.string();
      if (!this.skips(":")) this.wrong("Expecting ':' delimiter");
      return [key, this.value()];
    });
    const content = new Map(pairs);
    if (content.size === pairs.length) return content;
    return fail(
      this.code,
      `a key appears twice among ${excerpt(pairs.map(([key]) => key).join(", "))}`,
    );
  }

  private sequence<T>(end: string, read: () => T): T[] {
    const items: T[] = [];
    if (this.skips(end)) return items;
    do items.push(read());
    while (this.skips(","));
    return this.skips(end) ? items : this.wrong("Expecting ',' delimiter");
  }

  private string(): string {
    const start = this.at - 1;
    // Piece by piece: one expression for a whole long string would overflow the engine's stack.
    while (this.take(/[ !#-[\]-\uffff]+|\\["\\/bfnrt]|\\u[0-9a-fA-F]{4}(?=.)/sy));
    const rest = this.text.slice(this.at, this.at + 2);
    if (rest === "" || rest === "\\") this.wrong("Unterminated string starting at", start);
    if (rest === "\\u") this.wrong("Invalid \\uXXXX escape", this.at + 1);
    if (rest[0] !== '"')
      this.wrong(rest[0] === "\\" ? "Invalid \\escape" : "Invalid control character at");
    const text: string = JSON.parse(this.text.slice(start, ++this.at));
    this.hasLoneSurrogate ||= hasLoneSurrogate(text);
    return text;
  }

  private take(pattern: RegExp): string {
    pattern.lastIndex = this.at;
    const match = pattern.exec(this.text)?.[0] ?? "";
    this.at += match.length;
    return match;
  }

  /** Passes over white space, and returns the character after it. */
  private next(): string | undefined {
    this.take(/[ \t\n\r]*/y);
    return this.text[this.at];
  }

  private skips(character: string): boolean {
    const isThere = this.next() === character;
    if (isThere) this.at++;
    return isThere;
  }

  private wrong(fault: string, at = this.at): never {
    const before = this.text.slice(0, at).replace(/[\u{10000}-\u{10ffff}]/gu, " ");
    const [line, column] = [before.split("\n").length, before.length - before.lastIndexOf("\n")];
    return this.notJson(`${fault}: line ${line} column ${column} (char ${before.length})`);
  }

  private notJson(fault: string): never {
    return fail(this.code, `the file is not JSON: ${excerpt(fault)}`);
  }
}
