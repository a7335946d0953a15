/** Gives a registered model the shape that its templates read. */

import { fail } from "../core/errors.js";
import { excerpt } from "../core/untrusted.js";
import type { Content, EnumValue, Field, Model, Quantity, Schema } from "../v1/model_pb.js";
import { DAMAGED, type ModelRecord, needs } from "../verify/claims/models.js";
import { shortened } from "./formats.js";
import { modelText, unitText } from "./phrases.js";

const LISTED_MAX = 50;
/** How many arrays and maps may nest in a model that the ledger accepts. */
const NESTING_MAX = 8;

export function modelShape({ definition: model, origin }: ModelRecord): object {
  const parts = model.contents.map(({ name, kind }) => ({
    kind: kind.case,
    path: word(name),
    isWritable: kind.case === "property" && kind.value.writable,
    type: typeText(model, kind),
  }));
  const [parents, needed] = [model.extends.map(word), needs(model).map(word)];
  return { id: word(model.id), extends: parents, needs: needed, origin, parts };
}

function typeText(model: Model, kind: Content["kind"]): string {
  switch (kind.case) {
    case "property":
      return quantityText(model, kind.value.quantity, false);
    case "telemetry":
      return quantityText(model, kind.value, false);
    case "component":
      return word(kind.value);
    case "relationship": {
      const { target, maxMultiplicity: most, properties } = kind.value;
      const text = `to ${target ? shortened(word(target), 128) : "any twin"}${most ? `, at most ${most}` : ""}`;
      const list = listed(properties.map((each) => fieldText(model, each, false)));
      return list ? `${text}, with {${list}}` : text;
    }
    case "command":
      return Object.entries({ takes: kind.value.request, returns: kind.value.response })
        .flatMap(([verb, end]) => (end?.name ? [`${verb} ${fieldText(model, end, false)}`] : []))
        .join(", ");
    case undefined:
      return fail("DATA_DAMAGED", DAMAGED);
  }
}

function fieldText(model: Model, field: Field, isNested: boolean): string {
  return `${word(field.name)}: ${quantityText(model, field.quantity, isNested)}`;
}

function quantityText(model: Model, quantity: Quantity | undefined, isNested: boolean): string {
  const [type, unit] = [schemaText(model, quantity?.schema, isNested), quantity?.unit];
  return unit ? `${type} in ${unitText(unit)}` : type;
}

/** Lists the fields of one object only: schemas are shared, so all could be very many. */
function schemaText(
  model: Model,
  schema: Schema | undefined,
  isNested: boolean,
  depth = 0,
): string {
  if (schema?.kind.case !== "complex") return word(schema?.kind.value ?? "");
  const kind = model.schemas[schema.kind.value]?.kind;
  if (!kind?.case || depth > NESTING_MAX) fail("DATA_DAMAGED", DAMAGED);
  if (kind.case === "array" || kind.case === "map") {
    const item = kind.case === "array" ? kind.value : kind.value.schema;
    return `${kind.case} of ${schemaText(model, item, isNested, depth + 1)}`;
  }
  if (isNested) return kind.case;
  if (kind.case === "enum") return `one of ${listed(kind.value.values.map(enumText))}`;
  return `{${listed(kind.value.fields.map((each) => fieldText(model, each, true)))}}`;
}

function enumText({ name, value }: EnumValue): string {
  if (value?.kind.case === "intValue") return `${value.kind.value} (${word(name)})`;
  return modelText(value?.kind.case === "stringValue" ? value.kind.value : "");
}

/** Returns an id or a name, which stands unquoted because the ledger allows no spaces in one. */
function word(text: string): string {
  return /^[\w:;.-]+$/.test(text) ? text : fail("MODEL_INVALID", excerpt(text));
}

function listed(texts: string[]): string {
  const more = texts.length > LISTED_MAX ? ` and ${texts.length - LISTED_MAX} more` : "";
  return texts.slice(0, LISTED_MAX).join(", ") + more;
}
