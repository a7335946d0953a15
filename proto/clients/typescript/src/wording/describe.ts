/**
 * Says in plain sentences what a verified proof means, in the very words of `twinledger verify`.
 *
 * A sentence says only what the file proves. Names and values are chosen by whoever signs a
 * transaction, so they enter a sentence only through `phrases`. The sentences are those of the
 * Python package's catalogue: read `catalogue` and `functions` next, and then `shapes`.
 */

import { errorsAs, LedgerError } from "../core/errors.js";
import { approvalIn } from "../verify/approvals.js";
import { modelsIn } from "../verify/claims/models.js";
import type { CheckedState, Proven, VerifiedFile } from "../verify/result.js";
import type { Gap } from "../verify/series/result.js";
import { say, sentences } from "./catalogue.js";
import { values } from "./details.js";
import { legible, legibleQuote } from "./formats.js";
import { modelShape } from "./models.js";
import { overviewOf } from "./overviews.js";
import { name, withOwnNames } from "./phrases.js";
import { shapeOf } from "./shapes.js";

/**
 * The meaning of a proof. No line has a control character, but any may quote markup from the
 * ledger: in a web page, insert it as text and never as HTML.
 */
export interface Description {
  /** False for a private series with a gap or a disputed seal, and for stated figures. */
  readonly isComplete: boolean;
  /** The claim in half a page at most. It is the very array `summary`, if that is so short. */
  readonly overview: readonly string[];
  /** The claim in full: the main sentence, which stands alone; how many signed; then the others. */
  readonly summary: readonly string[];
  /** Each company that could sign, with words on whether it did. */
  readonly signatures: readonly { readonly company: string; readonly words: string }[];
  /** How many signatures are needed. */
  readonly quorumSentence: string;
  /** The limits of the proof. Show them with the summary. */
  readonly notProven: readonly string[];
  /** The technical statements, the head, and every value in full. */
  readonly details: readonly string[];
  /** All of these as `twinledger verify --explain` prints them, without the last newline. */
  readonly text: string;
}

/** The meaning of a failed check. */
export interface FailureDescription {
  /** For a reader who knows no error codes. */
  readonly summary: readonly string[];
  /** The summary and the error as `twinledger verify` prints them, without the last newline. */
  readonly text: string;
}

/**
 * Returns what a verified file proves, who signed, and what it does not prove.
 *
 * @throws LedgerError if the witnesses signed a record that no ledger can hold. Nothing is proven then.
 */
export function describe(file: VerifiedFile): Description {
  const { proven } = file;
  const kind = file.kind === "bundle" ? proven.claim.kind : file.kind;
  const shape = { ...shapeOf(proven.claim), ...file, kind };
  const [main = "", ...others] = summarize(file, shape);
  const summary = [main, ...sentences("state_signed", proven, kind), ...others].map(legible);
  const overview = overviewOf(summary, kind, shape);
  const signatures = signaturesOf(proven);
  const quorumSentence = say("quorum", proven);
  const notProven = limits(proven, kind, shape);
  const details = Array.from(detailLines(file, shape), legible);
  const width = Math.max(...signatures.map(({ company }) => company.length));
  const table = signatures.map(({ company, words }) => `${company.padEnd(width)}  ${words}`);
  const isComplete = hasNoGap(file.proven);
  const text = [
    section(isComplete ? "PROVEN" : "PROVEN IN PART", overview),
    section("WHO SIGNED", [...table, quorumSentence]),
    section("WHAT THIS DOES NOT PROVE", notProven),
    ...(overview === summary ? [] : [section("THE STATEMENT IN FULL", summary)]),
    section("TECHNICAL DETAILS", details),
  ].join("\n\n");
  return { isComplete, overview, summary, signatures, quorumSentence, notProven, details, text };
}

/** Returns what it means that verifying a file threw this error. */
export function describeFailure(failure: LedgerError): FailureDescription {
  const error = new LedgerError(failure.code, legible(failure.detail)); // it may quote the file
  const summary = sentences(`failure[${error.code}]`);
  const report = withOwnNames(`Error ${error.summary}\n  Next: ${error.nextStep}`, legibleQuote);
  return { summary, text: `${section("NOT PROVEN", summary)}\n\n${report}` };
}

function hasNoGap({ claim }: Proven): boolean {
  if (claim.kind === "case") return claim.privateSeries.every((each) => each.complete);
  return (claim.kind !== "series" && claim.kind !== "excursion") || claim.complete;
}

function section(title: string, lines: readonly string[]): string {
  return [title, ...lines].join("\n  ");
}

function summarize(file: VerifiedFile, shape: { kind: string }): string[] {
  const { claim } = file.proven;
  if (file.kind === "approval") {
    return sentences("approval", claim.header, file.record, file.record.operations, file);
  }
  return (claim.kind === "state" && records(claim)) || sentences(`summary[${shape.kind}]`, shape);
}

/** Returns the sentences for records that have their own. */
function records(claim: CheckedState): string[] | null {
  const { header, totals } = claim;
  const models = errorsAs("PROOF_STATE", () => modelsIn(claim.values)?.map(modelShape));
  if (models) return sentences("models", header, models);
  const approval = approvalIn(claim);
  if (approval) return sentences("approval", header, approval, approval.operations, null);
  return totals && sentences("totals", header, totals, []);
}

/** Returns the limits of one kind of file or claim, and then those of every proof. */
export function limits(proven: Proven, kind: string, shape: object): string[] {
  const general = sentences("general_limits", proven, kind === "approval");
  return [...sentences(`limits[${kind}]`, shape), ...general];
}

/** Returns each company that could sign, with words on whether it did. */
export function signaturesOf(proven: Proven): Description["signatures"] {
  const members = proven.witnessSet.seats.map((seat) => seat.member);
  return members.map((each) => ({ company: name(each), words: say("signature", proven, each) }));
}

/** Returns what is lacking, in a plain sentence. */
export function describeGap(gap: Gap): string {
  return say("gap", gap);
}

function* detailLines(file: VerifiedFile, shape: object): Generator<string> {
  const { claim, recovery, chainId, certificate } = file.proven;
  yield* sentences(`statements[${claim.kind}]`, shape);
  if (file.kind === "trace") yield say("trace_statement", file.twins.length);
  if (file.kind === "approval") {
    yield say("approval_statement", file.record.hash);
    yield* file.transactions.flatMap((each) => sentences("statements[transaction]", each.claim));
  }
  const lost = recovery?.mayBeLost;
  if (recovery) yield say("epoch", recovery, lost && [lost.first, lost.last]);
  yield* sentences("head_details", chainId, certificate);
  yield* values(file);
}
