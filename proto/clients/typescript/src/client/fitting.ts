/** Gives a value the form that a model asks for, and refuses positions outside the globe. */

import { type CanonicalValue, Timestamp } from "../core/canonical.js";
import { fail } from "../core/errors.js";
import { fromWire } from "../core/values.js";
import type { ComplexSchema, Schema } from "../v1/model_pb.js";

/** A larger double may be whole only because it was rounded. */
const EXACT_MAX = 2 ** 53;
const CLOCK = /([01]\d|2[0-3]):[0-5]\d:([0-5]\d|60)(\.\d{1,18})?/.source;
const OFFSET = /([Zz]|[+-]([01]\d|2[0-3]):[0-5]\d)/.source;
const GRAMMARS: Record<string, RegExp> = {
  string: /^/,
  date: /^.{10}$/,
  dateTime: new RegExp(`^.{10}[Tt]${CLOCK}${OFFSET}$`),
  time: new RegExp(`^${CLOCK}${OFFSET}?$`),
  duration: /^-?P\B(\d+Y)?(\d+M)?(\d+W)?(\d+D)?(T\B(\d+H)?(\d+M)?(\d+(\.\d+)?S)?)?$/,
};
const ISO_TIME =
  /^(\d{4})-?(\d\d)-?(\d\d)[Tt ](\d\d)(?::?(\d\d)(?::?(\d\d)(?:[.,](\d+))?)?)?(?:Z|([+-]\d\d)(?::?(\d\d))?)$/;
/** The least length of GeoJSON's coordinates at each depth. Only a ring needs 4. */
const GEOMETRIES = new Map<unknown, number[]>([
  ["Point", [2]],
  ["MultiPoint", [0, 2]],
  ["LineString", [2, 2]],
  ["MultiLineString", [0, 2, 2]],
  ["Polygon", [0, 4, 2]],
  ["MultiPolygon", [0, 0, 4, 2]],
]);

/** A schema, with those of its model that it may refer to. */
export class ValueType {
  readonly #standard: string = "";
  readonly #complex: ComplexSchema["kind"] | undefined;

  constructor(
    schema: Schema | undefined,
    readonly schemas: readonly ComplexSchema[],
  ) {
    if (schema?.kind.case === "standard") this.#standard = schema.kind.value;
    if (schema?.kind.case === "complex") this.#complex = schemas[schema.kind.value]?.kind;
  }

  member(key: string): ValueType {
    const inner = this.#complex;
    const fields = inner?.case === "object" ? inner.value.fields : [];
    const field = fields.find(({ name }) => name === key)?.quantity;
    return new ValueType((inner?.case === "map" ? inner.value : field)?.schema, this.schemas);
  }

  /** Returns null unless a form of the value plainly fits. The verdict on the rest is a node's. */
  fit(value: CanonicalValue): CanonicalValue {
    const inner = this.#complex;
    if (!inner) return fitStandard(this.#standard, value);
    if (inner.case === "array") {
      return Array.isArray(value) ? new ValueType(inner.value, this.schemas).fitAll(value) : null;
    }
    if (inner.case === "enum") {
      // A text that is one value of an enum and the name of another is the value.
      const [{ values }, own] = [inner.value, fitStandard("long", value) ?? value];
      if (values.some((each) => fromWire(each.value) === own)) return own;
      const named = values.find(({ name }) => name === value);
      return named ? fromWire(named.value) : null;
    }
    if (!(value instanceof Map)) return null;
    const items = new Map([...value].map(([key, item]) => [key, this.member(key).fit(item)]));
    return [...items.values()].includes(null) ? null : items;
  }

  fitAll(values: CanonicalValue[]): CanonicalValue[] | null {
    const items = values.map((each) => this.fit(each));
    return items.includes(null) ? null : items;
  }
}

function fitStandard(schema: string, value: CanonicalValue): CanonicalValue {
  const onlyIf = (fits: unknown) => (fits ? value : null);
  if (typeof value === "boolean") return onlyIf(schema === "boolean");
  if (typeof value === "bigint") {
    if (schema === "double" || schema === "float") return onlyIf(BigInt(Number(value)) === value);
    return onlyIf(
      schema === "long" || (schema === "integer" && BigInt.asIntN(32, value) === value),
    );
  }
  if (typeof value === "number") {
    if (schema === "double" || (schema === "float" && Math.abs(value) <= 3.4e38)) return value;
    const isWhole = Number.isInteger(value) && Math.abs(value) <= EXACT_MAX;
    return isWhole ? fitStandard(schema, BigInt(value)) : null;
  }
  if (typeof value === "string") {
    if (!GRAMMARS[schema]?.test(value)) return schema === "dateTime" ? rfc3339(value) : null;
    return onlyIf(!schema.startsWith("date") || rfc3339(`${value.slice(0, 10)}T00Z`));
  }
  if (!(value instanceof Map)) return onlyIf(schema === "dateTime" && value instanceof Timestamp);
  const name = schema.charAt(0).toUpperCase() + schema.slice(1);
  const positions = positionsOf(value.get("coordinates"), GEOMETRIES.get(name));
  return onlyIf(positions && value.size === 2 && value.get("type") === name);
}

/** Returns a time of ISO 8601 as a text in UTC; null unless it has a zone. */
function rfc3339(text: string): string | null {
  const match = ISO_TIME.exec(text) ?? [];
  const [, year, month, day, hour, minute = "00", second = "00", fraction = ""] = match;
  const local = `${year}-${month}-${day}T${hour}:${minute}:${second}`;
  const utc = new Date(`${local}${match[8] ?? "+00"}:${match[9] ?? "00"}`).toJSON();
  // A Date takes the 30th of February for a day in March.
  if (!utc || !new Date(`${local}Z`).toJSON()?.startsWith(local)) return null;
  return `${utc.slice(0, -4)}${fraction.padEnd(6, "0").slice(0, 6)}Z`.replace(".000000", "");
}

/** Returns the positions in coordinates, if these have a geometry's form. */
function positionsOf(items: unknown, [least, ...inner]: number[] = []): number[][] | undefined {
  if (!Array.isArray(items) || least === undefined || items.length < least) return undefined;
  const isNumber = (item: unknown) => typeof item === "number" || typeof item === "bigint";
  if (inner.length === 0) return items.every(isNumber) ? [items.map(Number)] : undefined;
  const parts = items.map((item) => positionsOf(item, inner));
  const isOpen = least === 4 && String(parts[0]) !== String(parts.at(-1));
  return !isOpen && parts.every((part) => part !== undefined) ? parts.flat() : undefined;
}

/** Refuses a geometry outside the globe, which the ledger would accept and keep. */
export function checkPositions(value: CanonicalValue): void {
  if (Array.isArray(value)) value.forEach(checkPositions);
  if (!(value instanceof Map) || value.has("crs")) return;
  const positions = positionsOf(value.get("coordinates"), GEOMETRIES.get(value.get("type")));
  if (!positions) value.forEach(checkPositions);
  const outside = positions?.find(([x = 0, y = 0]) => Math.abs(x) > 180 || Math.abs(y) > 90);
  if (outside && (!value.has("unit") || /^(deg|°)/i.test(String(value.get("unit"))))) {
    const order = "The longitude comes first (-180 to 180), then the latitude (-90 to 90)";
    const advice = `${order}. For other coordinates, add the member crs or unit`;
    fail("BAD_VALUE", `the position [${outside.slice(0, 2)}] is outside the globe. ${advice}`);
  }
}
