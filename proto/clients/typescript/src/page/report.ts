/**
 * The HTML verifier. This file has the data that its worker hands to its page.
 *
 * Then read `main.ts` (the form), `worker.ts` (the check), `course.ts` (from a claim to a timeline
 * and series), and `view.ts`, `timeline.ts` and `chart.ts`, which draw a report. `excursion.ts`
 * and `trip.ts` do the same for the evidence of an alarm. `public.ts` is a
 * second program: the button Verify of a public product page. scripts/gen_verifier builds both.
 *
 * Every sentence in a report was written by `../wording`, so it has no control character, and a
 * signer's own words stand between double quotes.
 */

import { natural } from "../core/bytes.js";
import { memberOf } from "../core/names.js";
import type { Proven } from "../verify/result.js";
import type { Description } from "../wording/describe.js";
import { listing, name, plural } from "../wording/phrases.js";

export interface Request {
  readonly proof: File;
  readonly chainId: string | undefined;
  readonly trustedHead: File | undefined;
  readonly recovery: File | undefined;
  readonly attached: File | undefined;
}

export type Verdict = Report | Refusal | Unchecked;

export interface Report extends Omit<Description, "text">, OverTime {
  readonly kind: "proven";
  readonly chainId: string;
  /** The sentence that names the companies which signed. */
  readonly signedBy: string;
  /** The twin that it is about, worded; empty if it is about none or several. */
  readonly subject: string;
  /** The chart below the answer, if it is the evidence for an alarm. */
  readonly trip: Trip | null;
  /** Whether it shows an alarm, an excursion, a rejected request or a false seal. */
  readonly hasAlarm: boolean;
  /** The overview's warnings about this very file; null if none of the overview may be folded. */
  readonly caveats: readonly string[] | null;
  /** Whether it shows a request that the ledger rejected. */
  readonly hasRejection: boolean;
  /** Whether it has confirmations of an erasure, which are signed outside the ledger. */
  readonly isErasure: boolean;
  /** The SHA-256 of each file that the verdict rests on, by its role. */
  readonly hashes: readonly (readonly [role: string, sha256: string])[];
}

export interface Refusal {
  readonly kind: "refused";
  readonly summary: readonly string[];
  readonly error: string;
  readonly advice: string;
  readonly hashes: Report["hashes"];
}

/** The check did not end, which says nothing about the file. */
export interface Unchecked {
  readonly kind: "unchecked";
  readonly reason: string;
}

/** What a proof shows over time. Both lists are empty for most kinds of proof. */
export interface OverTime {
  /** In the order of their dates. */
  readonly timeline: readonly Entry[];
  /** The most telling first. */
  readonly series: readonly Series[];
  /** Sentences on what the timeline and the series leave out. */
  readonly omissions: readonly string[];
}

export interface Entry {
  readonly kind:
    | "alarm"
    | "sample"
    | "value"
    | "link"
    | "removal"
    | "closing"
    | "transfer"
    | "custody"
    | "retirement"
    | "correction"
    | "other";
  /** When it happened, if its author says so. The ledger does not check that. */
  readonly statedUs: bigint | null;
  readonly recordedUs: bigint;
  readonly height: bigint;
  /** The ledger's name of an alarm, a series or a property, not yet worded; otherwise empty. */
  readonly name: string;
  /** The companies whose keys or rule made it. */
  readonly companies: readonly string[];
  readonly text: string;
  readonly remarks: readonly string[];
}

export interface Series {
  readonly title: string;
  /** Says what a mark stands for, and whose times they are. */
  readonly caption: string;
  /** In the order of their times; never empty. */
  readonly marks: readonly Mark[];
}

/** One value, or else the extremes and the mean of a period. */
export interface Mark {
  readonly fromMs: number;
  readonly toMs: number;
  readonly min: number;
  readonly max: number;
  readonly mean: number;
}

export type Point = readonly [timeMs: number, value: number];

/** The readings around an alarm's excursions, and who had the twin. */
export interface Trip {
  readonly fromMs: number;
  readonly toMs: number;
  /** In the order of their times. */
  readonly readings: readonly Point[];
  /** The same before all corrections; empty if there were none. */
  readonly asRecorded: readonly Point[];
  readonly limits: readonly (readonly [value: number, words: string])[];
  /** `held` is the leg's part of the excursions; empty if it has none. */
  readonly legs: readonly { fromMs: number; toMs: number; custodian: string; held: string }[];
  readonly excursions: readonly (readonly [fromMs: number, toMs: number])[];
  readonly caption: string;
}

/** Returns the time by which an entry is sorted and drawn. */
export function dateOf(entry: Entry): bigint {
  return entry.statedUs ?? entry.recordedUs;
}

/** Returns the companies of some keys or rules. */
export function companiesOf(authors: readonly string[]): string[] {
  return [...new Set(authors.map(memberOf))].map(name);
}

export function byDate(one: Entry, other: Entry): number {
  return natural(dateOf(one), dateOf(other)) || natural(one.height, other.height);
}

export function subjectOf({ claim }: Proven): string {
  if ("twin" in claim) return name(claim.twin.id);
  return "id" in claim ? name(claim.id) : "";
}

/** Returns the sentence that names the companies which signed. */
export function signedBy({ certificate, witnessSet }: Proven): string {
  const signers = companiesOf(certificate.cosignatures.map((each) => each.name));
  const companies = plural(witnessSet.seats.length, "company", "companies");
  return `Signed by ${signers.length} of its ${companies}: ${listing(signers.sort())}.`;
}
