/**
 * Undoes what mail programs and editors do to a file: byte order marks, UTF-16, other line ends,
 * and blanks at the end. Nothing is trusted for it: the result is verified like any other file.
 */

import { equal, fromLatin1, toLatin1, utf8 } from "../core/bytes.js";
import { attempt } from "../core/errors.js";

// Each character of these texts stands for one byte.
const UTF8_MARK = /^\xef\xbb\xbf/;
const SIGNATURES = "\n\n\xe2\x80\x94 ";
const BLANKS = " \t\n\r\v\f";
const ADDED_BYTES_MAX = 6;

type Parse = (raw: Uint8Array) => object;

/** Returns the binary file that `parse` accepts, or else the bytes as they are. */
export function asWritten(raw: Uint8Array, parse: Parse): Uint8Array {
  if (attempt(() => parse(raw))) return raw;
  const unmarked = toLatin1(raw).replace(UTF8_MARK, "");
  for (const text of new Set([unmarked, unmarked.replaceAll("\r\n", "\n")])) {
    const added = Math.min(text.length - lengthWithout(text, "\r\n"), ADDED_BYTES_MAX);
    const longer = fromLatin1(`${text}\n`);
    const shortened = Array.from({ length: added + 1 }, (_, count) =>
      longer.subarray(0, text.length - count),
    );
    const original = [...shortened, longer].find(
      (each) => !equal(each, raw) && attempt(() => parse(each)),
    );
    if (original) return original;
  }
  return raw;
}

/** Returns a text file with signatures as it was signed, or else as plain text. */
export function asSigned(raw: Uint8Array, parse: Parse): Uint8Array {
  const text = asUtf8(raw);
  const trim = (line: string) => line.slice(0, lengthWithout(line, BLANKS));
  const plain = `${trim(text)
    .split(/\r\r\n|\r\n?|\n/)
    .map(trim)
    .join("\n")}\n`;
  const split = plain.indexOf(SIGNATURES);
  if (split < 0) return fromLatin1(plain);
  const body = plain.slice(0, split);
  const withCrlf = `${body.replaceAll("\n", "\r\n")}\r`;
  const [untouched = ""] = text.split(SIGNATURES, 1);
  // `parse` checks no signature. CRLF in the body alone cannot be the work of a mail.
  const bodies = new Set([
    ...(untouched === withCrlf ? [withCrlf] : []),
    body,
    withCrlf,
    untouched,
  ]);
  const candidates = [...bodies].map((each) => fromLatin1(each + plain.slice(split)));
  return candidates.find((each) => attempt(() => parse(each))) ?? fromLatin1(plain);
}

function asUtf8(raw: Uint8Array): string {
  const text = toLatin1(raw);
  if (!/^(\xff\xfe|\xfe\xff)/.test(text)) return text.replace(UTF8_MARK, "");
  try {
    return toLatin1(
      utf8(new TextDecoder(raw[0] === 0xff ? "utf-16le" : "utf-16be", { fatal: true }).decode(raw)),
    );
  } catch {
    return text; // the caller refuses it, as it is not UTF-8 either
  }
}

/** Returns a text's length without these characters at its end. A pattern would take square time. */
function lengthWithout(text: string, characters: string): number {
  let end = text.length;
  while (end > 0 && characters.includes(text.charAt(end - 1))) end--;
  return end;
}
