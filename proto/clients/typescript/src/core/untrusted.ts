/** Escapes text that somebody else chose, exactly as the Python package does. */

import { toLatin1, utf8 } from "./bytes.js";

const EXCERPT_LENGTH = 40;
const ESCAPES: Record<string, string> = { "\t": "t", "\n": "n", "\r": "r", "\\": "\\", "'": "'" };

/** Returns the beginning of a text in ASCII and in quotes, for the detail of an error. */
export function excerpt(text: string): string {
  const characters = [...text.slice(0, 2 * EXCERPT_LENGTH + 1)];
  const start =
    characters.length > EXCERPT_LENGTH
      ? `${characters.slice(0, EXCERPT_LENGTH).join("")}...`
      : text;
  if (start.includes("'") && !start.includes('"'))
    return `"${start.replace(/[^ -~]|\\/gu, escaped)}"`;
  return `'${start.replace(/[^ -~]|['\\]/gu, escaped)}'`;
}

/** Returns a whole text or key in printable ASCII. Different ones never look alike. */
export function exactAscii(text: string | Uint8Array): string {
  return toLatin1(typeof text === "string" ? utf8(text) : text).replace(/[^ -~]|['\\]/g, byNumber);
}

/** Returns `exactAscii` between single quotes. */
export function quoted(text: string | Uint8Array): string {
  return `'${exactAscii(text)}'`;
}

function escaped(character: string): string {
  return character in ESCAPES ? `\\${ESCAPES[character]}` : byNumber(character);
}

function byNumber(character: string): string {
  const digits = (character.codePointAt(0) ?? 0).toString(16);
  if (digits.length <= 2) return `\\x${digits.padStart(2, "0")}`;
  return digits.length <= 4 ? `\\u${digits.padStart(4, "0")}` : `\\U${digits.padStart(8, "0")}`;
}

const TEXT_LENGTH_MAX = 2000;

/** Returns a node's words on one line, which cannot control a terminal. */
export function fromNode(text: string): string {
  return text
    .slice(0, TEXT_LENGTH_MAX)
    .replace(/[\s\p{C}]+/gu, " ")
    .replaceAll("`", "'")
    .trim();
}
