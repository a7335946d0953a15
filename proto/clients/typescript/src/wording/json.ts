/**
 * The JSON text of values and operations in the technical details: docs/json.md.
 *
 * `JSON.stringify` would lose large integers and the point of `13.0`, and an object would reorder
 * keys such as "10". So the JSON here is a tree of maps, bigints and floats, with its own writer.
 */

import { type DescEnum, type DescField, isMessage, ScalarType } from "@bufbuild/protobuf";
import {
  isReflectList,
  isReflectMessage,
  type ReflectMessage,
  reflect,
} from "@bufbuild/protobuf/reflect";
import { isBytes, toBase64, toHex } from "../core/bytes.js";
import { type CanonicalValue, Timestamp } from "../core/canonical.js";
import { attempt } from "../core/errors.js";
import { fromWire } from "../core/values.js";
import { type Operation, OperationSchema } from "../v1/operation_pb.js";
import { ValueSchema } from "../v1/value_pb.js";
import { floatText } from "./formats.js";

export type Json = null | boolean | bigint | number | string | Json[] | Map<string, Json>;

/** Fields that name a twin are written without `_id`. */
const TWIN_REFERENCE = /^(twin|source|target|successor)_id$/;

/** Returns an object whose keys are the program's own. */
export function object(entries: Record<string, Json>): Map<string, Json> {
  return new Map(Object.entries(entries));
}

/** Returns JSON in which no run of spaces can wrap into what looks like a line of its own. */
export function jsonText(content: Json): string {
  return write(content).replaceAll("  ", " \\u0020");
}

function write(content: Json): string {
  if (typeof content === "string") return JSON.stringify(content);
  if (typeof content === "number" && Number.isFinite(content)) return floatText(content);
  if (Array.isArray(content)) return `[${content.map(write).join(", ")}]`;
  if (!(content instanceof Map)) return String(content);
  return `{${[...content].map(([key, item]) => `${write(key)}: ${write(item)}`).join(", ")}}`;
}

/** Returns the JSON form of a typed value, in which every type stays recognisable. */
export function valueJson(value: CanonicalValue): Json {
  if (isBytes(value)) return object({ $bytes: toBase64(value) });
  if (value instanceof Timestamp) return object({ $time_us: value.us });
  if (Array.isArray(value)) return value.map(valueJson);
  if (!(value instanceof Map)) return value;
  const entries = new Map([...value].map(([key, item]) => [key, valueJson(item)]));
  return [...value.keys()].some((key) => key.startsWith("$")) ? object({ $map: entries }) : entries;
}

/** Returns an operation as JSON; null if it holds a malformed value, as a rejected one may. */
export function operationJson(operation: Operation): Json {
  return attempt(() => messageJson(reflect(OperationSchema, operation))) ?? null;
}

/** Returns `device` for ROLE_DEVICE, and undefined for zero and for unknown numbers. */
export function enumName(schema: DescEnum, number: number): string | undefined {
  return number ? schema.value[number]?.localName.toLowerCase() : undefined;
}

function messageJson(message: ReflectMessage): Json {
  if (isMessage(message.message, ValueSchema)) return valueJson(fromWire(message.message));
  const fields = message.sortedFields
    .filter((field) => message.isSet(field))
    .map((field): [string, Json] => [fieldName(field), fieldJson(field, message.get(field))]);
  if (message.desc !== OperationSchema) return new Map(fields);
  const [kind, content] = fields[0] ?? [null, null];
  return new Map([["operation", kind], ...(content instanceof Map ? content : [])]);
}

function fieldName(field: DescField): string {
  // protoc fills in a camelCase name by itself; one in lower case was set in the .proto.
  return (/[A-Z]/.test(field.jsonName) ? field.name : field.jsonName).replace(TWIN_REFERENCE, "$1");
}

function fieldJson(field: DescField, content: unknown): Json {
  if (isReflectList(content)) return [...content].map((item) => fieldJson(field, item));
  if (isReflectMessage(content)) return messageJson(content);
  if (isBytes(content)) return toHex(content);
  if (typeof content !== "number") return content as boolean | bigint | string;
  if (field.enum) return enumName(field.enum, content) ?? BigInt(content);
  return field.scalar === ScalarType.DOUBLE ? content : BigInt(content);
}
