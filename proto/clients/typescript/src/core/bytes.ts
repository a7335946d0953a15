/** Bytes and their forms as text, without Node's Buffer. */

import { bytesToHex, concatBytes, hexToBytes, isBytes } from "@noble/hashes/utils.js";
import { fail } from "./errors.js";

export { bytesToHex as toHex, concatBytes as concat, hexToBytes as fromHex, isBytes };

const encoder = new TextEncoder();
// Without `ignoreBOM`, a leading U+FEFF would silently be dropped.
const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** Compares by bytes, as `Array.sort` expects. */
export function compare(one: Uint8Array, other: Uint8Array): number {
  const shared = Math.min(one.length, other.length);
  for (let i = 0; i < shared; i++) {
    if (one[i] !== other[i]) return (one[i] ?? 0) - (other[i] ?? 0);
  }
  return one.length - other.length;
}

export function equal(one: Uint8Array, other: Uint8Array): boolean {
  return one.length === other.length && compare(one, other) === 0;
}

export function startsWith(raw: Uint8Array, prefix: Uint8Array | string): boolean {
  const bytes = typeof prefix === "string" ? utf8(prefix) : prefix;
  return equal(raw.subarray(0, bytes.length), bytes);
}

/** Returns whether each item is before the next. `order` is as for `Array.sort`. */
export function isAscending<T>(items: readonly T[], order: (one: T, other: T) => number): boolean {
  return items.every((item, i) => i === 0 || order(items[i - 1] as T, item) < 0);
}

/** The order of numbers, and of texts in ASCII. */
export function natural<T extends string | bigint | number>(one: T, other: T): number {
  return one < other ? -1 : Number(one > other);
}

/** Cuts bytes into views of `size` bytes; the last may be shorter. */
export function chunks(raw: Uint8Array, size: number): Uint8Array[] {
  const length = Math.ceil(raw.length / size);
  return Array.from({ length }, (_, i) => raw.subarray(i * size, (i + 1) * size));
}

export function dataView(raw: Uint8Array): DataView {
  return new DataView(raw.buffer, raw.byteOffset, raw.length);
}

/** Returns whether a text has half of a surrogate pair, which UTF-8 cannot express. */
export function hasLoneSurrogate(text: string): boolean {
  return /\p{Surrogate}/u.test(text);
}

/** Encodes a text, or throws BAD_VALUE for a lone surrogate, which TextEncoder would replace. */
export function utf8(text: string): Uint8Array {
  if (hasLoneSurrogate(text)) fail("BAD_VALUE", "text holds a lone surrogate");
  return encoder.encode(text);
}

/** Decodes a text, or returns undefined if the bytes are not UTF-8. */
export function fromUtf8(raw: Uint8Array): string | undefined {
  try {
    return decoder.decode(raw);
  } catch {
    return undefined;
  }
}

/** Returns one character for each byte, so that bytes can be searched and split as a text. */
export function toLatin1(raw: Uint8Array): string {
  // Not TextDecoder: its "latin1" is Windows-1252.
  return chunks(raw, 8192)
    .map((each): string => Reflect.apply(String.fromCharCode, null, each))
    .join("");
}

/** The inverse of `toLatin1`. */
export function fromLatin1(text: string): Uint8Array {
  const raw = new Uint8Array(text.length);
  for (let i = 0; i < text.length; i++) raw[i] = text.charCodeAt(i);
  return raw;
}

/** Encodes as in RFC 4648, section 4, with padding. */
export function toBase64(raw: Uint8Array): string {
  return btoa(toLatin1(raw));
}

/** Decodes base64, or returns undefined unless `toBase64` could have written the text. */
export function fromBase64(text: string): Uint8Array | undefined {
  try {
    const decoded = atob(text);
    return btoa(decoded) === text ? fromLatin1(decoded) : undefined;
  } catch {
    return undefined;
  }
}
