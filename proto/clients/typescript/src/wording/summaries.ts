/**
 * The plain sentences for each kind of file and claim.
 *
 * The first sentence stands alone: whoever reads no further must not be misled.
 */

import { create } from "@bufbuild/protobuf";
import { toHex } from "../core/bytes.js";
import { errorsAs } from "../core/errors.js";
import { exactAscii } from "../core/untrusted.js";
import { OperationSchema } from "../v1/operation_pb.js";
import { approvalIn } from "../verify/approvals.js";
import { modelsIn } from "../verify/claims/models.js";
import type {
  CheckedClaim,
  CheckedHistory,
  CheckedProperty,
  CheckedState,
  CheckedTransactions,
  Opening,
  TwinLeaves,
  TwinRecord,
  Update,
  VerifiedBundle,
  VerifiedFile,
  VerifiedTrace,
} from "../verify/result.js";
import { approvalSentences } from "./approvals.js";
import { caseSummary } from "./case.js";
import { erasureSentences } from "./erasures.js";
import { excursionSummary } from "./excursion.js";
import { moment } from "./formats.js";
import { absent, byKind, countLeaves, originSentence, present } from "./leaves.js";
import { modelSentences } from "./models.js";
import { done } from "./operations.js";
import { grouping, name, names, ONLY_PUBLIC, plural, value, when } from "./phrases.js";
import { falseSealSentences, seriesSentences } from "./series.js";
import { totalsSentences } from "./totals.js";
import { outcomeSentences } from "./transactions.js";

type CheckedFile = VerifiedBundle["checkedFile"];

/** Returns at least one sentence about a file. */
export function summarize(file: VerifiedFile): Iterable<string> {
  switch (file.kind) {
    case "bundle":
      return claimSentences(file.proven.claim, file.checkedFile);
    case "trace":
      return trace(file);
    case "erasure":
      return erasureSentences(file);
    case "approval":
      return approvalSentences(file.record, file.proven.claim.header, file);
  }
}

function claimSentences(claim: CheckedClaim, checkedFile: CheckedFile): Iterable<string> {
  const time = when(claim.header);
  switch (claim.kind) {
    case "head": {
      const ledger = value(claim.consortium.name);
      const members = names(claim.consortium.members.map((member) => member.name));
      return [`On ${time} the ledger ${ledger} was shared by the companies ${members}.`];
    }
    case "twin":
      return [`On ${time} ${whole(claim)}.`, ...leafSentences(claim)];
    case "property":
      return property(claim, checkedFile);
    case "absent":
      return [`On ${time} the ledger had no twin named ${name(claim.id)}.`];
    case "history":
      return history(claim);
    case "silence": {
      const period = `After ${when(claim.firstHeader)}, up to and including ${time}`;
      return [
        `${period}, the ledger recorded no change to the twin ${name(claim.twin.id)}, ${ONLY_PUBLIC}.`,
      ];
    }
    case "transaction":
      return outcomeSentences(claim.header, claim);
    case "block":
      return [
        `On ${time} the ledger recorded a block of exactly ${plural(claim.entries.length, "entry", "entries")}.`,
        ...claim.entries.flatMap((entry) => [...outcomeSentences(claim.header, entry)]),
      ];
    case "state":
      return state(claim);
    case "parts":
      return [
        `This file shows parts of ${plural(claim.twins.length, "twin")} as the ledger held them on ${time}.`,
        ...claim.twins.flatMap((each) => [
          `At that time ${standing(each.twin)}.`,
          ...leafSentences(each),
        ]),
      ];
    case "transactions":
      return transactions(claim);
    case "case":
      return caseSummary(claim);
    case "excursion":
      return excursionSummary(claim);
    case "series":
      return seriesSentences(claim);
    case "false_seal":
      return falseSealSentences(claim);
  }
}

function standing({ id, retired, owner }: TwinRecord): string {
  return `the twin ${name(id)}${retired ? " was retired and" : ""} belonged to ${name(owner)}`;
}

function whole({ twin, leaves }: TwinLeaves): string {
  return `${standing(twin)}, and the ledger held exactly ${countLeaves(leaves)} for it`;
}

function leafSentences({ twin, leaves }: TwinLeaves): string[] {
  return byKind(leaves).map(
    (leaf) => `The ledger held ${present(twin.id, leaf)}. ${originSentence(leaf)}`,
  );
}

function* trace(file: VerifiedTrace): Generator<string> {
  const { header, twin: start, leaves } = file.proven.claim;
  const twins = file.twins.map((each) => each.twin);
  const reached = twins.slice(1);
  const led = `led from ${name(start.id)} to exactly ${plural(reached.length, "other twin")}`;
  yield `On ${when(header)} the ledger's relationships ${led}, directly or through others. None is left out.`;
  const proven = new Set(twins.map((twin) => twin.id));
  for (const { id, successorId } of twins) {
    if (successorId && !proven.has(successorId)) {
      const replaced = `${name(id)} was retired and replaced by ${name(successorId)}`;
      yield `But ${replaced}, which is not in this file. Ask for a trace of that twin too.`;
    }
  }
  for (const [model, some] of grouping(reached, (twin) => twin.model)) {
    const kind = model ? `the model ${value(model)}` : "no model";
    yield `${plural(some.length, "has", "have")} ${kind}: ${names(some.map((twin) => twin.id).sort())}.`;
  }
  yield `At that time ${standing(start)}.`;
  yield* leafSentences({ twin: start, leaves: leaves.filter((it) => it.kind !== "relationship") });
}

function* property(claim: CheckedProperty, checkedFile: CheckedFile): Generator<string> {
  const { header, twin, key, leaf, opening } = claim;
  const held = `On ${when(header)} the ledger held ${leaf ? present(twin.id, leaf) : absent(twin.id, key)}`;
  yield opening ? `${held}; that record stands for ${opened(opening, checkedFile)}.` : `${held}.`;
  if (leaf) yield opening ? originSentence(leaf, "It was written by") : originSentence(leaf);
  yield `At that time ${standing(twin)}.`;
}

function opened(opening: Opening, checkedFile: CheckedFile): string {
  if (opening.kind === "value") return `the value ${value(opening.value)}`;
  const size = plural(opening.size, "byte");
  if (checkedFile) return `exactly the ${size} of the file ${name(checkedFile.name)}`;
  return `a file of ${size}, which is not part of this proof`;
}

/** Returns whether a file has neither an update's transaction nor its effect. */
export function isPruned(update: Update): boolean {
  return !update.transaction && !update.effect;
}

function* history(claim: CheckedHistory): Generator<string> {
  const changes = `${plural(claim.updates.length, "change")} to the twin ${name(claim.twin.id)}`;
  const hidden = claim.updates.filter(isPruned).length;
  const content = hidden
    ? `This file leaves out the content of ${hidden}.`
    : "All are in this file.";
  yield `Up to ${when(claim.header)} the ledger recorded exactly ${changes}. ${content}`;
  for (const update of claim.updates) {
    yield `Change ${update.version}, on ${moment(update.blockTimeUs)}: ${change(update)}.`;
  }
  yield `After these changes ${whole(claim)}.`;
  yield* leafSentences(claim);
}

function change({ transaction, effect, operation }: Update): string {
  if (transaction)
    return `${names(transaction.authors)} ${done(operation ?? create(OperationSchema))}`;
  if (!effect) return "its author and its content are not in this file";
  const authors = names(effect.authors);
  const who = effect.approval
    ? `${authors}, by approval ${effect.approval},`
    : `the rule ${authors}`;
  return `${who} ${done(effect.operation)}, caused by transaction ${toHex(effect.causeId)}`;
}

function* transactions({ header: last, blocks }: CheckedTransactions): Generator<string> {
  const count = blocks.reduce((sum, block) => sum + block.outcomes.length, 0);
  yield count === 0
    ? `On ${when(last)} the ledger recorded a block. This file does not show its content.`
    : `Up to ${when(last)} the ledger recorded ${plural(count, "transaction")} that this file shows, and perhaps others.`;
  for (const { header, outcomes } of blocks) {
    for (const outcome of outcomes) yield* outcomeSentences(header, outcome);
  }
}

function state(claim: CheckedState): Iterable<string> {
  const { header, values, totals } = claim;
  const modelLines = errorsAs("PROOF_STATE", () => {
    const models = modelsIn(values);
    return models && [...modelSentences(models, header)];
  });
  if (modelLines) return modelLines;
  const approval = approvalIn(claim);
  if (approval) return approvalSentences(approval, header);
  if (totals) return totalsSentences(totals, header);
  return [
    `This file shows the ledger's internal records under ${plural(values.length, "name")} as of ${when(header)}.`,
    ...values.map(
      (each) =>
        `The ledger held ${each.value ? "a" : "no"} record under ${name(exactAscii(each.key))}.`,
    ),
  ];
}
