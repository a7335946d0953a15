/** Every value of a file in full, for the technical details. A sentence may have shortened it. */

import { toHex } from "../core/bytes.js";
import type {
  ContentLeaf,
  Leaf,
  Origin,
  SeriesBinding,
  Totals,
  TwinLeaves,
  Update,
} from "../verify/ledger-types.js";
import type { CheckedProperty, VerifiedFile } from "../verify/result.js";
import { countedTotals } from "../verify/series/result.js";
import { say, variants } from "./catalogue.js";
import { type Json, jsonText, object, operationJson, valueJson } from "./json.js";
import { isPruned } from "./shapes.js";

export function values(file: VerifiedFile): string[] {
  if (file.kind === "trace") return file.twins.flatMap(leafLines);
  const { claim } = file.proven;
  switch (claim.kind) {
    case "twin":
      return leafLines(claim);
    case "parts":
      return claim.twins.flatMap(leafLines);
    case "property":
      return [...propertyLines(claim)];
    case "history":
      return [...leafLines(claim), ...claim.updates.map(updateLine)];
    case "state":
      return claim.totals?.periods.map(periodLine) ?? [];
    case "series": {
      const { periods, samples } = countedTotals(claim);
      return [
        ...periods.map(periodLine),
        ...samples.map((it) => say("sample_detail", it, jsonText(valueJson(it.value)))),
      ];
    }
    case "transaction":
      return claim.transaction.body.operations.map((each, index) =>
        say("operation_detail", index, jsonText(operationJson(each))),
      );
    default:
      return [];
  }
}

function leafLines({ twin, leaves }: TwinLeaves): string[] {
  const byKind = variants("present").flatMap((kind) => leaves.filter((it) => it.kind === kind));
  return byKind.map((leaf) => leafLine(twin.id, leaf));
}

function* propertyLines({ twin, leaf, opening }: CheckedProperty): Generator<string> {
  if (leaf) yield leafLine(twin.id, leaf);
  if (!opening) return;
  const content =
    opening.kind === "value"
      ? object({ value: valueJson(opening.value) })
      : object({ size: opening.size, media_type: opening.mediaType, name: opening.name });
  yield say("opening_detail", jsonText(content));
}

function updateLine(update: Update): string {
  const { version, height, operation } = update;
  const content = isPruned(update) ? "" : jsonText(operation && operationJson(operation));
  return say("update_detail", version, height, content);
}

function periodLine(period: Totals): string {
  const { count, min, max, sum, digest } = period;
  const figures = jsonText(object({ count, min, max, sum, digest: toHex(digest) }));
  return say("period_detail", period, figures);
}

function leafLine(twinId: string, leaf: Leaf): string {
  if (leaf.kind === "property") return `${twinId} ${leaf.key} = ${jsonText(valueJson(leaf.value))}`;
  const fields = [...leaf.fields].map(([key, item]): [string, Json] => [key, valueJson(item)]);
  if (leaf.kind === "private series") fields.push(["bindings", leaf.bindings.map(bindingJson)]);
  const decoded = leaf.kind === "content" ? contentFields(leaf) : [];
  // The naming stands first, and no field of the record replaces it.
  return `${twinId} ${jsonText(new Map([...naming(leaf), ...fields, ...decoded, ...naming(leaf)]))}`;
}

function naming(leaf: Leaf): Map<string, Json> {
  if ("path" in leaf) return object({ path: leaf.path });
  if (leaf.kind === "relationship") return object({ name: leaf.name, target: leaf.target });
  return object(
    leaf.kind === "command" ? { name: leaf.name, number: leaf.number } : { name: leaf.name },
  );
}

function contentFields({ commitment, erasure, holders }: ContentLeaf): Map<string, Json> {
  return object({
    commitment: toHex(commitment),
    erasure: erasure && originJson(erasure),
    holders: holders.map(({ member, since, asked }) => object({ member, since, asked })),
  });
}

function bindingJson(binding: SeriesBinding): Json {
  const { owner, readers, keepDays, fromUs, toUs, named, custodian, handedUs, ...heights } =
    binding;
  const leg: Record<string, Json> = custodian
    ? { named: [...(named ?? [])], custodian, handed_us: handedUs ?? 0n }
    : {};
  const terms = { owner, readers: [...readers], keep_days: keepDays, from_us: fromUs, to_us: toUs };
  return object({ ...terms, ...heights, removed: [...heights.removed], ...leg });
}

function originJson(origin: Origin): Json {
  return object({
    transaction_id: toHex(origin.transactionId),
    authors: [...origin.authors],
    observed_at_us: origin.observedAtUs,
    block_time_us: origin.blockTimeUs,
    height: origin.height,
    index: origin.index,
  });
}
