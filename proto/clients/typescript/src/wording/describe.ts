/**
 * Says in plain sentences what a verified proof means, in the very words of `twinledger verify`.
 *
 * A sentence says only what the file proves. Names and values are chosen by whoever signs a
 * transaction, so they enter a sentence only through `phrases`. After this file read `summaries`,
 * `limits` and `statements`, which write its sections. Python's tests compare every sentence.
 */

import { toHex } from "../core/bytes.js";
import { type Code, LedgerError } from "../core/errors.js";
import { memberOf } from "../core/names.js";
import type { Proven, VerifiedFile } from "../verify/result.js";
import { legible, legibleQuote, moment, timeText } from "./formats.js";
import { limits } from "./limits.js";
import { overviewOf } from "./overviews.js";
import { name, plural, withOwnNames } from "./phrases.js";
import { statements, values } from "./statements.js";
import { summarize } from "./summaries.js";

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
  /** All of these as `twinledger verify` prints them, without the last newline. */
  readonly text: string;
}

/** The meaning of a failed check. */
export interface FailureDescription {
  /** For a reader who knows no error codes. */
  readonly summary: readonly string[];
  /** The summary and the error as `twinledger verify` prints them, without the last newline. */
  readonly text: string;
}

const FAILED = "The check failed: a file may be damaged, altered, or not a proof at all.";
const NO_VERDICT = "Do not rely on this file. That does not show that what it claims is false.";
/** Without NO_VERDICT, the proof is still evidence: against a recovery, a list or a file. */
const FAILURES: Partial<Record<Code, readonly string[]>> = {
  PROOF_NOT_ANCHORED: [
    "Nothing shows yet that this file comes from the real ledger: anybody can invent a ledger" +
      " and a file that fits it.",
    NO_VERDICT,
  ],
  PROOF_WRONG_CHAIN: [
    "This file does not come from the ledger whose chain id you gave.",
    NO_VERDICT,
  ],
  PROOF_TRUNCATED: [
    "The companies once signed this, but later restarted the ledger from an earlier point," +
      " without it.",
  ],
  TRACE_INCOMPLETE: ["The list is not complete: the file itself shows that one is missing."],
  ERASURE_UNCONFIRMED: [
    "This file does not show that every holder destroyed the data.",
    NO_VERDICT,
  ],
  SAMPLES_DIFFER: ["The proof is valid, but the file of samples does not agree with it."],
  NO_HOURLY_TOTALS: ["The proof is valid, but it cannot vouch for a file of samples."],
  FILE_DIFFERS: ["The proof is valid, but the file is not the one that it describes."],
  NO_FILE_PROVEN: ["The proof is valid, but it cannot vouch for a file."],
};

/**
 * Returns what a verified file proves, who signed, and what it does not prove.
 *
 * @throws LedgerError if the witnesses signed a record that no ledger can hold. Nothing is proven then.
 */
export function describe(file: VerifiedFile): Description {
  const summary = Array.from(summarySentences(file), legible);
  const overview = file.kind === "erasure" ? summary : overviewOf(summary, file.proven.claim);
  const signatures = signaturesOf(file.proven);
  const quorumSentence = quorumOf(file.proven);
  const notProven = [...limits(file)];
  const details = Array.from(detailLines(file), legible);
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
  const summary = FAILURES[error.code] ?? [FAILED, NO_VERDICT];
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

function* summarySentences(file: VerifiedFile): Generator<string> {
  const { certificate, witnessSet, recovery } = file.proven;
  const [main = "", ...others] = summarize(file);
  yield main;
  const companies = plural(witnessSet.seats.length, "company", "companies");
  const signed = `${certificate.cosignatures.length} of the ${companies} signed this ledger state.`;
  yield file.proven.claim.kind === "case"
    ? `${signed} They vouch for the recording, not for what an entry's author says.`
    : signed;
  if (recovery) {
    const lost = `entries that had followed block ${recovery.fork.height} until then may be lost`;
    yield `The companies once restarted this ledger after losing too many servers; ${lost}.`;
  }
  yield* others;
}

/** Returns each company that could sign, with words on whether it did. */
export function signaturesOf({ certificate, witnessSet }: Proven): Description["signatures"] {
  return witnessSet.seats.map(({ member }) => {
    const signed = certificate.cosignatures.find((each) => memberOf(each.name) === member);
    const words = signed
      ? `signed on ${moment(signed.timestampS * 1_000_000n)}`
      : "no signature in this file";
    return { company: name(member), words };
  });
}

function quorumOf({ certificate, witnessSet }: Proven): string {
  const sentence = `The ledger's rules require ${plural(witnessSet.quorum, "signature")}.`;
  if (certificate.cosignatures.length >= witnessSet.seats.length) return sentence;
  return `${sentence} A missing one does not show that a company objected.`;
}

function* detailLines(file: VerifiedFile): Generator<string> {
  const { checkpoint, cosignatures } = file.proven.certificate;
  yield* statements(file);
  yield `Chain ${toHex(file.proven.chainId)}.`;
  yield `Head of height ${checkpoint.size - 1n}, root ${toHex(checkpoint.root)}.`;
  for (const { name: witness, timestampS } of cosignatures) {
    yield `Cosigned by ${witness} at ${timeText(timestampS * 1_000_000n)}.`;
  }
  yield* values(file);
}
