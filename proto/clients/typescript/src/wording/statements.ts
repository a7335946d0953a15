/** The technical statements of what a file proves, and the values in it in full. */

import { toHex } from "../core/bytes.js";
import { quoted } from "../core/untrusted.js";
import type {
  BlockHeader,
  CheckedClaim,
  CheckedHistory,
  CheckedProperty,
  CheckedState,
  CheckedTransaction,
  CheckedTwin,
  ReceiptEvent,
  Recovery,
  Totals,
  TwinLeaves,
  Update,
  VerifiedFile,
} from "../verify/result.js";
import { countedTotals } from "../verify/series/result.js";
import { caseStatements } from "./case.js";
import { excursionStatements } from "./excursion.js";
import { timeText } from "./formats.js";
import { jsonText, object, operationJson, valueJson } from "./json.js";
import { byKind, countLeaves, leafLine } from "./leaves.js";
import { plural } from "./phrases.js";
import { isPruned } from "./summaries.js";
import { beginsFiring } from "./transactions.js";

/** Yields the proven statements. */
export function* statements(file: VerifiedFile): Generator<string> {
  yield* claimStatements(file.proven.claim);
  if (file.kind === "trace") {
    const whole = `This file proves ${plural(file.twins.length, "twin")} whole after that block`;
    yield `${whole}, and each of their relationships leads to one of them.`;
  } else if (file.kind === "approval") {
    yield `What was asked for has the hash ${toHex(file.record.hash)}, and each answer signs that hash.`;
    yield* file.transactions.flatMap((each) => transaction(each.claim));
  }
  if (file.proven.recovery) yield epoch(file.proven.recovery);
}

function claimStatements(claim: CheckedClaim): string[] {
  const { header } = claim;
  switch (claim.kind) {
    case "head":
      return [
        `The ledger of ${quoted(claim.consortium.name)} reached height ${header.height}.`,
        `The block of that height is of ${timeText(header.timeUs)}.`,
        `Its members after that block: ${claim.consortium.members.map((it) => it.name).join(", ")}.`,
      ];
    case "twin":
      return [
        introduction(claim),
        `It had exactly ${countLeaves(claim.leaves)}: they are all in this file.`,
      ];
    case "property":
      return [
        introduction(claim),
        `At exactly ${quoted(claim.key)} it had ${claim.leaf ? "this" : "nothing"}.`,
        ...(claim.opening ? ["The opening in this file matches its commitment."] : []),
      ];
    case "absent":
      return [`After the ${block(header)} there was no twin ${claim.id}.`];
    case "history":
      return history(claim);
    case "silence":
      return [
        `After the ${block(claim.firstHeader)} twin ${claim.twin.id} was at version ${claim.twin.version}.`,
        `After the ${block(header)} it still was: in between it had no update at all.`,
      ];
    case "transaction":
      return transaction(claim);
    case "block": {
      const count = plural(claim.entries.length, "transaction");
      return [`The ${block(header)} holds exactly ${count}: they are all in this file.`];
    }
    case "state":
      return state(claim);
    case "parts":
      return claim.twins.map(({ twin }) => {
        const was = `After the block of height ${header.height} twin ${twin.id} was at version ${twin.version}`;
        return `${was} and had, among others perhaps, what this file shows.`;
      });
    case "transactions":
      return claim.blocks.map((each) => {
        const count = plural(each.outcomes.length, "transaction");
        return `The ${block(each.header)} holds ${count} that this file shows.`;
      });
    case "case":
      return [...caseStatements(claim)];
    case "excursion":
      return [...excursionStatements(claim)];
    case "series": {
      const gaps = claim.gaps.length ? plural(claim.gaps.length, "gap") : "no gap";
      return [
        `After the block of height ${header.height} the series had these seals and segments, whose excerpts leave ${gaps}.`,
      ];
    }
    case "false_seal":
      return [
        `Seal ${claim.number} of ${claim.collection}/${claim.day} has the root ${toHex(claim.root)}.`,
      ];
  }
}

function block(header: BlockHeader): string {
  return `block of height ${header.height} (${timeText(header.timeUs)})`;
}

function introduction({ header, twin }: CheckedTwin | CheckedProperty | CheckedHistory): string {
  const model = twin.model && `, model ${quoted(twin.model)}`;
  const kind = `owned by ${twin.owner}${model}${twin.retired ? ", retired" : ""}`;
  return `After the ${block(header)} twin ${twin.id} was at version ${twin.version}, ${kind}.`;
}

function history(claim: CheckedHistory): string[] {
  const times = claim.updates.map((update) => timeText(update.blockTimeUs));
  const pruned = claim.updates.filter(isPruned).length;
  return [
    introduction(claim),
    `Its history is complete: ${plural(claim.twin.version, "update")}, no more, no fewer.`,
    `The first was at ${times[0]}.`,
    `The last was at ${times.at(-1)}.`,
    ...(pruned ? [`The content of ${plural(pruned, "update")} is PRUNED.`] : []),
  ];
}

function transaction({ header, transaction: { authors }, receipt }: CheckedTransaction): string[] {
  return [
    `The ${block(header)} holds transaction ${toHex(receipt.transactionId)}.`,
    `Its authors are ${authors.join(", ")}.`,
    receipt.outcome === "COMMITTED" ? "It took effect." : "It was rejected and never takes effect.",
    ...receipt.events.map(eventStatement),
  ];
}

function eventStatement(event: ReceiptEvent): string {
  if (!beginsFiring(event) && event.kind !== "RULE_TRIGGERED") {
    return `${event.kind} ${event.subject}, version ${event.version}.`;
  }
  const [rule, twin, ...related] = event.subject.split(" ");
  const on = twin === undefined ? "" : ` on ${twin}`;
  return `${event.kind} ${rule}${on}${related.length > 0 ? ` for ${related.join(" ")}` : ""}.`;
}

function state({ header, values, totals }: CheckedState): string[] {
  const had = `After the block of height ${header.height} the state had`;
  if (totals) {
    return [
      `${had} these totals for ${plural(totals.periods.length, "period")}, which leave no gap.`,
    ];
  }
  return values.map(
    ({ key, value }) => `${had} ${value ? "this" : "nothing"} at exactly ${quoted(key)}.`,
  );
}

function epoch({ epoch, fork, signedBy, mayBeLost: lost }: Recovery): string {
  const start = `epoch ${epoch} goes on from height ${fork.height}, signed by ${signedBy.join(", ")}`;
  const loss = lost
    ? `; the former blocks at heights ${lost.first} to ${lost.last} may be lost`
    : "";
  return `${start}, after a quorum was lost for good${loss}`;
}

/** Returns every value of a file in full, where the sentences may have shortened it. */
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
        ...samples.map(
          (it) => `Sample at ${timeText(it.timeUs)}: ${jsonText(valueJson(it.value))}`,
        ),
      ];
    }
    case "transaction":
      return claim.transaction.body.operations.map(
        (each, index) => `Requested as operation ${index}: ${jsonText(operationJson(each))}`,
      );
    default:
      return [];
  }
}

function leafLines({ twin, leaves }: TwinLeaves): string[] {
  return byKind(leaves).map((leaf) => leafLine(twin.id, leaf));
}

function* propertyLines({ twin, leaf, opening }: CheckedProperty): Generator<string> {
  if (leaf) yield leafLine(twin.id, leaf);
  if (!opening) return;
  const content =
    opening.kind === "value"
      ? object({ value: valueJson(opening.value) })
      : object({ size: opening.size, media_type: opening.mediaType, name: opening.name });
  yield `Opened: ${jsonText(content)}`;
}

function updateLine(update: Update): string {
  const { version, height, operation } = update;
  const content = isPruned(update) ? "PRUNED" : jsonText(operation && operationJson(operation));
  return `Version ${version} at height ${height}: ${content}`;
}

function periodLine({ fromUs, toUs, count, min, max, sum, digest }: Totals): string {
  const figures = jsonText(object({ count, min, max, sum, digest: toHex(digest) }));
  return `From ${timeText(fromUs)} to ${timeText(toUs)}: ${count ? figures : "no samples"}`;
}
