/** The sentences on what a reader might wrongly take to be proven. */

import type {
  CheckedClaim,
  CheckedProperty,
  CheckedState,
  CheckedTransaction,
  VerifiedFile,
} from "../verify/result.js";
import type { CheckedSeries } from "../verify/series/result.js";
import { caseLimits } from "./case.js";
import { excursionLimits } from "./excursion.js";
import { names, plural } from "./phrases.js";
import { isPruned } from "./summaries.js";
import { beginsFiring } from "./transactions.js";

const TRUTH =
  "That what was reported is true, or which person held a key: only whose key signed it.";
const PRUNED =
  "What the changes that are left out were, or who made them: only their number and times.";
const OF_TRACES = [
  "Anything about relationships that were never recorded, or were removed before this block.",
  "That nothing was added after this block. The sender chose the block: check its date.",
  "Anything about twins that only point to these.",
  TRUTH,
];
const OF_APPROVALS = [
  "That the reasons are true, or that the approvers understood what they signed.",
  "Answers that were later replaced by another answer for the same party.",
];
const OF_ERASURES = [
  "That no copy exists: each confirmation is only a company's word.",
  "Anything about what was recorded, erased or unshared after that block.",
  "Anything about backups, exports, or what people and programs have read.",
  "Anything about the twin's other data. Public values and samples cannot be erased.",
  "If a series was for all companies: that those who have since left destroyed theirs.",
];
const AUTHORS =
  "Who recorded the samples: anybody who may write the series can add some, with earlier dates.";
const OF_TOTALS = [
  "That every reading was recorded, or that its date is right: its author chooses it.",
  "The unit, or that all samples have the same one: the twin's model may have changed.",
  "That no readings of the thing are recorded under another name.",
  "That the range is closed: samples with these dates can still be recorded later.",
];

/** Yields the limits of the file's claim, and then those of every proof. */
export function* limits(file: VerifiedFile): Generator<string> {
  if (file.kind === "bundle") yield* ofClaim(file.proven.claim, file.checkedFile !== undefined);
  else yield* { trace: OF_TRACES, approval: OF_APPROVALS, erasure: OF_ERASURES }[file.kind];
  const who = file.kind === "approval" ? "other companies" : "the companies";
  yield `That ${who} approve of it: their servers sign automatically what is recorded.`;
  yield "That this is still the newest: values, and the list of companies, may have changed.";
  yield "That the times are exact: they are in UTC, by the clocks of the companies' servers.";
  // Seats, not witnesses: a member whose key is disqualified can sign with a new one.
  const { quorum, seats } = file.proven.witnessSet;
  const liars = Math.max(1, 2 * quorum - seats.length);
  yield `Anything at all, if ${liars} or more of the companies signed falsely.`;
}

function ofClaim(claim: CheckedClaim, isFileChecked: boolean): Iterable<string> {
  switch (claim.kind) {
    case "head":
      return [];
    case "twin":
    case "block":
      return [TRUTH];
    case "property":
      return ofProperty(claim, isFileChecked);
    case "absent":
      return [
        "That no such twin was created later, or that the thing has no twin of another name.",
      ];
    case "history":
      return claim.updates.some(isPruned) ? [TRUTH, PRUNED] : [TRUTH];
    case "silence":
      return ["That nothing happened to the thing itself, or that nobody tried to report."];
    case "transaction":
      return ofTransaction(claim);
    case "state":
      return ofState(claim);
    case "parts":
      return [TRUTH, "That there are no other twins, or that these hold nothing else."];
    case "transactions":
      return [TRUTH, "That there are no other transactions."];
    case "case":
      return new Set([
        ...caseLimits(claim),
        ...claim.privateSeries.flatMap((each) => [...ofSeries(each)]),
        TRUTH,
      ]);
    case "excursion": {
      const { private: series, gaps } = claim.readings;
      const own = series ? ofSeries(series, !gaps.length) : [];
      return new Set([...excursionLimits(claim), ...own, TRUTH]);
    }
    case "series":
      return ofSeries(claim);
    case "false_seal":
      return [
        "That it was done on purpose, or that no later seal has put it right.",
        "Anything about the seal's other series and hours.",
      ];
  }
}

function* ofProperty({ opening }: CheckedProperty, isFileChecked: boolean): Generator<string> {
  yield TRUTH;
  yield "Anything about the twin's other properties and relationships: they stay hidden.";
  if (!opening) return;
  if (opening.kind === "value") {
    yield "That a private value fits the twin's model: the ledger never saw it.";
  } else if (!isFileChecked) {
    yield "That any file you were given is this one: check it with --file.";
  }
  yield "That any company still has it, or that whoever passed this on was allowed to.";
}

function* ofTransaction({ transaction, receipt }: CheckedTransaction): Generator<string> {
  yield TRUTH;
  const adds = transaction.body.operations.some(
    ({ kind }) =>
      kind.case === "updateTwin" && kind.value.changes.some((it) => it.change.case === "increment"),
  );
  if (receipt.outcome !== "COMMITTED") {
    yield "Why it was rejected: the companies sign the outcome, not the reason.";
  } else if (adds) {
    yield "The total after an addition: this file shows only the amount that was added.";
  }
  if (receipt.events.some((event) => event.kind === "APPROVAL_EXECUTED")) {
    yield "What was approved, and by whom else: that is in the proof of the approval.";
  }
  const firstFiring = receipt.events.findIndex(beginsFiring);
  if (firstFiring >= 0 && !receipt.events.slice(firstFiring).every(beginsFiring)) {
    yield "What the rules wrote: that is in the histories of the twins.";
  }
}

function* ofState({ totals }: CheckedState): Generator<string> {
  if (totals) yield* [TRUTH, AUTHORS, ...OF_TOTALS];
  if (totals?.notDetailed) {
    const samples = plural(totals.notDetailed, "corrected sample");
    yield `The old values of ${samples}, who corrected them, when and why.`;
  }
}

function* ofSeries(claim: CheckedSeries, isComplete = claim.complete): Generator<string> {
  if (!isComplete) yield "The figures of the whole period: this file has gaps.";
  if (claim.unprovenRights.length) {
    yield `That ${names(claim.unprovenRights)} had the right to send unsealed data: that is the word of the proof's maker.`;
  }
  if (claim.seals.length)
    yield "That a seal holds what was sent: that is the word of those who vouch.";
  if (claim.authors.length)
    yield "That unsealed values fit the twin's model: the ledger never saw them.";
  if (claim.seals.length || claim.publicCount) yield AUTHORS;
  yield* [TRUTH, ...OF_TOTALS];
}
