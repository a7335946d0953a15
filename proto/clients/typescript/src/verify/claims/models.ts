/** Reads the records of models, and finds the display names and units that they give. */

import { fromJson, type JsonValue } from "@bufbuild/protobuf";
import { startsWith } from "../../core/bytes.js";
import type { CanonicalValue } from "../../core/canonical.js";
import { fail } from "../../core/errors.js";
import { type Content, type Model, ModelSchema, type Quantity } from "../../v1/model_pb.js";
import type { ValueProof } from "../bundle.js";
import type { Meaning } from "../case-result.js";
import type { Origin } from "../ledger-types.js";
import { fields, map, stored } from "../shapes.js";
import { origin } from "./records.js";

export interface ModelRecord {
  readonly definition: Model;
  readonly origin: Origin;
}

/** A content, and the model that defines it. */
interface Part {
  readonly content: Content;
  readonly model: Model;
}

export const DAMAGED = "the record of a model";

/** Returns the models if these values are models' records and nothing else. */
export function modelsIn(values: readonly ValueProof[]): ModelRecord[] | undefined {
  const records = values.flatMap(({ key, value }) =>
    startsWith(key, "model/") && value?.length ? [value] : [],
  );
  if (records.length === 0 || records.length < values.length) return undefined;
  return records.map((raw) => stored(raw, fields({ definition: readModel, origin }), DAMAGED));
}

/** Reads a model from the map of its fields, which is nearly protobuf's own JSON. */
function readModel(definition: CanonicalValue | undefined): Model {
  try {
    return fromJson(ModelSchema, plain(map(definition)));
  } catch {
    return fail("DATA_DAMAGED", DAMAGED);
  }
}

function plain(value: CanonicalValue): JsonValue {
  if (value instanceof Map)
    return Object.fromEntries([...value].map(([key, it]) => [key, plain(it)]));
  if (Array.isArray(value)) return value.map(plain);
  return typeof value === "boolean" ? value : String(value);
}

/** Returns the ids of the models that one extends or has as components. */
export function needs(model: Model): string[] {
  const components = model.contents.flatMap(({ kind }) =>
    kind.case === "component" ? [kind.value] : [],
  );
  return [...model.extends, ...components];
}

/** The display names and units of some models. One that lacks a model which it needs gives none. */
export class Meanings {
  readonly #models: ReadonlyMap<string, Model>;
  readonly #parts = new Map<string, ReadonlyMap<string, Part>>();

  constructor(models: readonly Model[]) {
    this.#models = new Map(models.map((model) => [model.id, model]));
  }

  get ids(): string[] {
    return [...this.#models.keys()];
  }

  get labels(): Map<string, string> {
    return new Map([...this.#models].map(([id, { labels }]) => [id, displayName(labels)]));
  }

  of(modelId: string, path: string): Meaning {
    const parts = this.#parts.get(modelId) ?? new Map(this.#allParts(modelId));
    this.#parts.set(modelId, parts);
    const segments = path.split("/");
    // In a component, or not.
    for (const length of [2, 1]) {
      const part = parts.get(segments.slice(0, length).join("/"));
      if (part) return meaningOf(part, segments.slice(length));
    }
    return { label: "", unit: "" };
  }

  *#allParts(modelId: string): Generator<[string, Part]> {
    if (!this.#isWhole(modelId)) return;
    for (const part of this.#inherited(modelId)) {
      const { name, kind } = part.content;
      yield [name, part];
      for (const inner of kind.case === "component" ? this.#inherited(kind.value) : []) {
        const separator = inner.content.kind.case === "relationship" ? "." : "/";
        yield [name + separator + inner.content.name, inner];
      }
    }
  }

  *#inherited(modelId: string, seen = new Set<string>()): Generator<Part> {
    const model = this.#models.get(modelId);
    if (!model || seen.has(modelId)) return;
    seen.add(modelId);
    for (const parent of model.extends) yield* this.#inherited(parent, seen);
    for (const content of model.contents) yield { content, model };
  }

  #isWhole(modelId: string): boolean {
    const needed = new Set([modelId]);
    for (const id of needed) {
      const model = this.#models.get(id);
      if (!model) return false;
      for (const other of needs(model)) needed.add(other);
    }
    return true;
  }
}

/** `keys` lead to a field or an entry inside the part's values. */
function meaningOf({ content: { kind, labels }, model }: Part, keys: string[]): Meaning {
  let quantity: Quantity | undefined;
  if (kind.case === "property") quantity = kind.value.quantity;
  if (kind.case === "telemetry") quantity = kind.value;
  for (const key of keys) {
    const schema = quantity?.schema?.kind;
    const inner = schema?.case === "complex" ? model.schemas[schema.value]?.kind : undefined;
    if (inner?.case === "object") {
      quantity = inner.value.fields.find(({ name }) => name === key)?.quantity;
    } else quantity = inner?.case === "map" ? inner.value : undefined;
  }
  return { label: keys.length ? "" : displayName(labels), unit: quantity?.unit ?? "" };
}

function displayName(labels: Model["labels"]): string {
  const texts = labels?.displayName ?? [];
  return (texts.find(({ language }) => language.split("-")[0] === "en") ?? texts[0])?.text ?? "";
}
