/**
 * Writes a plant's own names, such as `AHU 1/2`, in the ledger's grammars, and back.
 *
 * A name that the grammar allows is its own escape, so escaping twice does no harm. The rules are
 * in docs/formats, "Own names".
 */

import type { Code } from "./codes.js";
import { LedgerError } from "./errors.js";
import { excerpt } from "./untrusted.js";

/** Begins each escape in an id or a path. */
export const MARKER = "_.";

const TYPED_LENGTH_MAX = 4096;
const SHORT_DIGITS = "ghijklmnopqrstuv";
const PATH = /^[\w.-]{1,64}(?:\/[\w.-]{1,64})*$/;
const TYPED_SEGMENT = /(?:^|\/)((?:\([^()]*\)|\[[^[\]]*\]| \/ |\\\/|[^/])*)/g;
const UNPRINTABLE = /(?!\u200c|\u200d)[\p{C}\p{Zl}\p{Zp}]/u;
/** Fillers and variation selectors, which count as printable although they show nothing. */
const INVISIBLE =
  /\u034f|\u115f|\u1160|\u17b4|\u17b5|[\u180b-\u180f]|\u2800|\u3164|[\ufe00-\ufe0f]|\uffa0|[\u{e0100}-\u{e01ef}]/u;

/** The escape into one grammar. */
class Grammar {
  readonly #forbidden: RegExp;
  readonly #escape: RegExp;

  /** `first` is empty if any allowed character may stand first. */
  constructor(
    readonly code: Code,
    readonly legal: RegExp,
    readonly first: string,
    others: string,
    readonly marker: string,
    readonly lengthMax: number,
  ) {
    const atStart = `^[^${first || others}]|^x(?=[^${others}])`;
    const forbidden = `[^${others}]|(?<=_)[${marker[1]}]`;
    this.#forbidden = new RegExp(`([\\u0100-\\uffff]+)|${atStart}|${forbidden}`, "g");
    const run = "[0-9A-F]{4}(?:[0-9A-F]{4}|[g-v]{2})*";
    this.#escape = new RegExp(`_[${marker[1]}](?:([0-9A-F]{2})|u(${run})_)`, "g");
  }

  /** Returns the legal form of a name, or the beginning of those that begin with it. */
  escape(name: string, isPrefix = false): string {
    checkText(this.code, name);
    if (this.legal.test(name)) return name;
    checkName(this.code, name, isPrefix);
    const composed = name.normalize("NFC");
    if (this.legal.test(composed)) return composed;
    let text = composed.replace(this.#forbidden, (character, run?: string) =>
      run ? `${this.marker}u${encodeRun(run)}_` : this.marker + hex(character.charCodeAt(0), 2),
    );
    if (this.first && text.startsWith(this.marker)) text = `x${text}`;
    if (isPrefix && composed.slice(-1) > "\xff") text = text.slice(0, -1); // the run may go on
    if (text.length > this.lengthMax) {
      const size = `${text.length} characters${text === name ? "" : " once it is escaped"}`;
      throw new LedgerError(this.code, `${excerpt(name)} has ${size}, at most ${this.lengthMax}`);
    }
    return text;
  }

  /** Returns the name whose escape is exactly this text, or else the text. */
  name(text: string): string {
    if (!text.includes(this.marker) || !this.legal.test(text)) return text;
    const isLed = this.first && text[0] === "x" && text.search(this.#escape) === 1;
    const name = (isLed ? text.slice(1) : text).replace(this.#escape, (_, byte, run) =>
      byte ? String.fromCharCode(Number.parseInt(byte, 16)) : decodeRun(run),
    );
    return gives((each) => this.escape(each), name, text) ? name : text;
  }
}

function hex(number: number, digits: number): string {
  return number.toString(16).toUpperCase().padStart(digits, "0");
}

function encodeRun(run: string): string {
  let text = "";
  for (let index = 0; index < run.length; index++) {
    const unit = run.charCodeAt(index);
    text +=
      index > 0 && unit >> 8 === run.charCodeAt(index - 1) >> 8
        ? SHORT_DIGITS.charAt((unit >> 4) & 15) + SHORT_DIGITS.charAt(unit & 15)
        : hex(unit, 4);
  }
  return text;
}

function decodeRun(run: string): string {
  let unit = 0;
  return run.replace(/([g-v])([g-v])|.{4}/g, (long, high?: string, low?: string) => {
    unit =
      high && low
        ? (unit & 0xff00) | (SHORT_DIGITS.indexOf(high) << 4) | SHORT_DIGITS.indexOf(low)
        : Number.parseInt(long, 16);
    return String.fromCharCode(unit);
  });
}

/** A regular expression would take `undefined` for the name "undefined". */
function checkText(code: Code, name: unknown): void {
  if (typeof name !== "string") {
    throw new LedgerError(code, `a name is a string, not ${name === null ? "null" : typeof name}`);
  }
}

function checkName(code: Code, name: string, isPrefix: boolean): void {
  const refuse = (flaw: string) => new LedgerError(code, `${excerpt(name)} ${flaw}`);
  if (!name) throw refuse("is empty");
  if (name.length > TYPED_LENGTH_MAX) throw refuse(`is too long, with ${name.length} characters`);
  if (/^\p{White_Space}/u.test(name) || (!isPrefix && /\p{White_Space}$/u.test(name))) {
    throw refuse("begins or ends with white space");
  }
  const invisible = INVISIBLE.exec(name)?.[0].codePointAt(0);
  if (invisible !== undefined) throw refuse(`has the invisible character U+${hex(invisible, 4)}`);
  const control = UNPRINTABLE.exec(name)?.[0].codePointAt(0);
  if (control !== undefined) throw refuse(`has the unprintable character U+${hex(control, 4)}`);
}

function gives(escaped: (name: string) => string, name: string, text: string): boolean {
  try {
    return escaped(name) === text;
  } catch {
    return false;
  }
}

const TWIN = new Grammar(
  "BAD_TWIN_ID",
  /^[A-Za-z0-9][\w.:-]{0,127}$/,
  "A-Za-z0-9",
  "\\w.:-",
  MARKER,
  128,
);
const SEGMENT = new Grammar("BAD_PATH", /^[\w.-]{1,64}$/, "", "\\w.-", MARKER, 64);
const RELATIONSHIP = new Grammar(
  "BAD_RELATIONSHIP",
  /^[A-Za-z]\w{0,63}(?:\.[A-Za-z]\w{0,63})?$/,
  "A-Za-z",
  "\\w",
  "__",
  64,
);

/** Returns the id of the twin with this name, or throws BAD_TWIN_ID. */
export function escapeTwinId(name: string): string {
  return TWIN.escape(name);
}

/** Returns how the ids of twins begin whose names begin like this, or throws BAD_TWIN_ID. */
export function escapePrefix(prefix: string): string {
  checkText("BAD_TWIN_ID", prefix);
  if (prefix.includes("*")) {
    const detail = `no id begins with ${excerpt(prefix)}; a prefix has no wildcards`;
    throw new LedgerError("BAD_TWIN_ID", detail);
  }
  return prefix && TWIN.escape(prefix, true);
}

/**
 * Returns the path with this name, or throws BAD_PATH. A slash separates segments, except in
 * brackets (`Flow [l/s]`), between spaces, and after a backslash.
 */
export function escapePath(name: string): string {
  checkText("BAD_PATH", name);
  if (PATH.test(name)) return name;
  checkName("BAD_PATH", name, false);
  const segments = Array.from(name.matchAll(TYPED_SEGMENT), (match) => match[1] ?? "");
  if (name.startsWith("/") || segments.includes("")) {
    throw new LedgerError("BAD_PATH", `${excerpt(name)} has an empty part beside a slash`);
  }
  return segments.map((each) => SEGMENT.escape(each.replaceAll("\\/", "/"))).join("/");
}

/** Returns the ledger's form of a relationship's name, or throws BAD_RELATIONSHIP. */
export function escapeRelationship(name: string): string {
  return RELATIONSHIP.escape(name);
}

/**
 * Returns the key of a part of a twin, such as `reported/PATH`, with its names escaped. A key of
 * another form, or with a wildcard, stays as it is, for the ledger to refuse.
 */
export function escapeKey(key: string): string {
  checkText("BAD_PATH", key);
  const [, top = "", rest = ""] = /^([^/]*)\/([^*]+)$/.exec(key) ?? [];
  if (["reported", "desired", "telemetry", "event", "file"].includes(top)) {
    return `${top}/${escapePath(rest)}`;
  }
  if (top === "command") {
    const [name = "", number = ""] = rest.split(/(?=\/#[0-9]+$)/);
    return `${top}/${escapePath(name)}${number}`;
  }
  if (top === "relationship") {
    const [name = "", target] = rest.split(/\/(.*)/s);
    return `${top}/${escapeRelationship(name)}${target ? `/${escapeTwinId(target)}` : ""}`;
  }
  return top === "content" && !rest.startsWith(top) ? `${top}/${escapeKey(rest)}` : key;
}

/** Returns the name that an id stands for. Any other text is returned as it is. */
export function twinName(twinId: string): string {
  return TWIN.name(twinId);
}

/** Returns the name that `escapePath` turns into this path, or else the text as it is. */
export function pathName(path: string): string {
  if (!path.includes(MARKER)) return path;
  const segments = path.split("/").map((segment) => {
    const name = SEGMENT.name(segment);
    const forms = [name, name.replaceAll("/", "\\/")];
    return forms.find((form) => gives(escapePath, form, segment)) ?? segment;
  });
  const name = segments.join("/");
  return gives(escapePath, name, path) ? name : path;
}

/** Returns the name that the ledger's form of a relationship's name stands for. */
export function relationshipName(name: string): string {
  return RELATIONSHIP.name(name);
}
