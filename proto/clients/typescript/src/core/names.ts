/** The grammars of names, which are all ASCII. Each check returns its text, or throws. */

import { type Code, fail } from "./errors.js";
import { excerpt } from "./untrusted.js";

/** The most segments that a path has under any limits. */
export const PATH_DEPTH_MAX = 16;

export const IDENTITY = /^[\w.-]{1,64}\/[\w.-]{1,64}$/;
const NAME = /^[\w.-]{1,64}$/;
const LABEL = /^[A-Za-z0-9](?:[A-Za-z0-9-]{0,61}[A-Za-z0-9])?$/;

export function twinId(text: string): string {
  return checked(text, /^[A-Za-z0-9][\w.:-]{0,127}$/, "BAD_TWIN_ID");
}

export function model(text: string): string {
  return checked(text, /^[ -~]{0,128}$/, "BAD_MODEL");
}

export function member(text: string): string {
  return checked(text, NAME, "BAD_MEMBER");
}

/** Checks an identity's full name, member/name. */
export function identity(text: string): string {
  return checked(text, IDENTITY, "BAD_IDENTITY");
}

/** Checks a relationship's name. The part before a dot names a component of the twin's model. */
export function relationship(text: string): string {
  return checked(text, /^[A-Za-z]\w{0,63}(?:\.[A-Za-z]\w{0,63})?$/, "BAD_RELATIONSHIP");
}

/** Checks the path of a property or a series. */
export function path(text: string, maxDepth = PATH_DEPTH_MAX): string {
  const segments = text.split("/");
  if (!segments.every(isName)) fail("BAD_PATH", excerpt(text));
  if (segments.length > maxDepth)
    fail("PATH_TOO_DEEP", `${excerpt(text)}, at most ${maxDepth} segments`);
  return text;
}

/** Checks the path of a private property or a file, like `reported/price` or `file/manual.pdf`. */
export function contentPath(text: string): string {
  const [top, rest] = partition(text, "/");
  if (!["reported", "desired", "file"].includes(top))
    fail("BAD_CONTENT", `the path ${excerpt(text)}`);
  path(rest);
  if (top === "file" && /(^|\/)\.\.?(\/|$)/.test(rest)) {
    fail("BAD_CONTENT", `a file's name has no part . or ..: ${excerpt(rest)}`);
  }
  return text;
}

/** Returns whether a text may name a member, an identity within its member, or a node. */
export function isName(text: string): boolean {
  return NAME.test(text);
}

/** Returns whether a text names a version of a rule, like `acme/service@2`. */
export function isRuleVersion(text: string): boolean {
  return /^[\w.-]{1,64}\/[a-z][a-z0-9-]{0,47}@[1-9]\d{0,9}$/.test(text);
}

/** Returns whether a text is a host:port that could be dialled. */
export function isAddress(text: string): boolean {
  const [, host, port] = /^(.{1,253}):([1-9]\d{0,4})$/.exec(text) ?? [];
  if (host === undefined || Number(port) > 65_535) return false;
  return (
    /^\[[0-9A-Fa-f:.]{2,45}\]$/.test(host) || host.split(".").every((each) => LABEL.test(each))
  );
}

/** Returns the member that an identity or a witness belongs to. */
export function memberOf(name: string): string {
  return partition(name, "/")[0];
}

/** Returns the text before and after the first separator; the second is empty if there is none. */
export function partition(text: string, separator: string): [string, string] {
  const at = text.indexOf(separator);
  return at < 0 ? [text, ""] : [text.slice(0, at), text.slice(at + separator.length)];
}

function checked(text: string, grammar: RegExp, code: Code): string {
  return grammar.test(text) ? text : fail(code, excerpt(text));
}
