/** Readers that check the type of a decoded canonical value, and return it with that type. */

import { isBytes } from "../core/bytes.js";
import { type CanonicalMap, type CanonicalValue, decode, Timestamp } from "../core/canonical.js";
import { catching, fail } from "../core/errors.js";

/** Throws MALFORMED for a value of another shape. Undefined stands for a missing field. */
export type Shape<T> = (value: CanonicalValue | undefined) => T;
type Shapes = Record<string, Shape<unknown>>;
type Fields<S extends Shapes> = { readonly [Name in keyof S]: ReturnType<S[Name]> };

// The types have Python's names, so that both verifiers refuse a file in the same words.
function wrong(type: string): never {
  return fail("MALFORMED", `a value is not of type ${type}`);
}

export const bool: Shape<boolean> = (it) => (typeof it === "boolean" ? it : wrong("bool"));
export const int: Shape<bigint> = (it) => (typeof it === "bigint" ? it : wrong("int"));
export const float: Shape<number> = (it) => (typeof it === "number" ? it : wrong("float"));
export const str: Shape<string> = (it) => (typeof it === "string" ? it : wrong("str"));
export const bytes: Shape<Uint8Array> = (it) => (isBytes(it) ? it : wrong("bytes"));
export const time: Shape<Timestamp> = (it) => (it instanceof Timestamp ? it : wrong("Timestamp"));
export const map: Shape<CanonicalMap> = (it) => (it instanceof Map ? it : wrong("dict"));
export const anything: Shape<CanonicalValue> = (it) => (it === undefined ? wrong("object") : it);

export function list<T>(item: Shape<T>): Shape<T[]> {
  return (it) => (Array.isArray(it) ? it.map((each) => item(each)) : wrong("list"));
}

/** Reads a list of one of these lengths, whose items have different shapes. */
export function tuple(...lengths: number[]): Shape<CanonicalValue[]> {
  return (it) => (Array.isArray(it) && lengths.includes(it.length) ? it : wrong("tuple"));
}

export function nullable<T>(shape: Shape<T>): Shape<T | null> {
  return (it) => (it === null ? null : shape(it));
}

/** Reads these fields of a map, and ignores others. `erasedThrough` is the key `erased_through`. */
export function fields<S extends Shapes>(shapes: S): Shape<Fields<S>> {
  const entries = Object.entries(shapes).map(([name, shape]) => ({
    name,
    shape,
    key: keyOf(name),
  }));
  return (it) => {
    const content = map(it);
    return Object.fromEntries(
      entries.map(({ name, shape, key }) => [name, shape(content.get(key))]),
    ) as Fields<S>;
  };
}

/** Reads a map with exactly these fields. The `optional` ones are left out instead of being empty. */
export function record<S extends Shapes>(
  title: string,
  shapes: S,
  ...optional: (keyof S & string)[]
): Shape<Fields<S>> {
  const read = fields(shapes);
  const required = Object.keys(shapes)
    .filter((name) => !optional.includes(name))
    .map(keyOf);
  return (it) => {
    const content = map(it);
    const expected = [...required, ...optional.filter((key) => !isEmpty(content.get(key)))];
    if (content.size !== expected.length || !expected.every((key) => content.has(key))) {
      fail("MALFORMED", `a ${title} has other fields`);
    }
    return read(content);
  };
}

/** Reads a field that a map may lack. */
export function orElse<T>(shape: Shape<T>, absent: () => T): Shape<T> {
  return (it) => (it === undefined ? absent() : shape(it));
}

/** Reads a record that execution wrote. Its hash was checked, so any fault is DATA_DAMAGED. */
export function stored<T>(raw: Uint8Array, shape: Shape<T>, detail: string): T {
  const value = catching(
    () => decode(raw),
    (error) => fail("DATA_DAMAGED", `in the state, ${error.detail}`),
  );
  return catching(
    () => shape(value),
    (error) => fail("DATA_DAMAGED", error.code === "DATA_DAMAGED" ? error.detail : detail),
  );
}

function keyOf(name: string): string {
  return name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
}

function isEmpty(it: CanonicalValue | undefined): boolean {
  if (Array.isArray(it) || isBytes(it)) return it.length === 0;
  return it instanceof Map ? it.size === 0 : !it;
}
