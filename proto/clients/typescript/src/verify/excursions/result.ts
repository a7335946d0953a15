/**
 * The result of verifying the evidence for an alarm: docs/formats/excursions.md.
 *
 * Then read `checking.ts` (the claim as a whole), `records.ts` (its states and receipts),
 * `clause.ts`, `readings.ts`, `legs.ts` (who had the twin) and `episodes.ts` (the computation).
 */

import type { CanonicalValue } from "../../core/canonical.js";
import type {
  Applied,
  BlockHeader,
  Correction,
  Origin,
  Sample,
  Totals,
  TwinLeaves,
} from "../ledger-types.js";
import type { CheckedSeries, Gap } from "../series/result.js";
import type { Clause, Judge } from "./clause.js";

export interface CheckedExcursion {
  readonly kind: "excursion";
  /** The newest state. The answer is as of this block. */
  readonly header: BlockHeader;
  /** The twin. */
  readonly id: string;
  readonly alarm: string;
  /** The version of a rule, such as `maker/cold@1`. */
  readonly rule: string;
  /** Empty if the clause reads none. */
  readonly series: string;
  readonly fromUs: bigint;
  readonly toUs: bigint;
  /** Whether the figures are computed, and no private reading is missing. */
  readonly complete: boolean;
  readonly clause: Clause;
  readonly terms: Terms;
  /** Null if the figures are the sender's word. */
  readonly judge: Judge | null;
  readonly readings: Readings;
  /** At least one. */
  readonly legs: readonly Leg[];
  /** The hand-overs and reports of the period, with one on each side if there are any. */
  readonly entries: readonly CustodyEntry[];
  /** The figures after all corrections. */
  readonly current: Figures;
  /** Those before them; null unless the excursions differ. */
  readonly recorded: Figures | null;
  readonly states: readonly TwinLeaves[];
  /** The disclosed ones. */
  readonly operations: readonly Applied[];
  /** The number of the twin's updates that have a receipt. */
  readonly updates: number;
  /** The other subjects that the receipts name, ascending. */
  readonly others: readonly string[];
  /** How many blocks follow `header` in the signed head. */
  readonly laterBlocks: bigint;
}

/** The block from which a record is shown to have been on the ledger. */
export type Since = Pick<Origin, "height" | "blockTimeUs">;

/** The clause's place on the ledger. */
export interface Terms {
  readonly added: Origin;
  readonly latest: bigint;
  readonly withdrawn: bigint;
  /** Since when it bound the twin; null unless it is proven to at the first excursion. */
  readonly bound: Since | null;
  /** The proven values that it reads, by path. */
  readonly properties: ReadonlyMap<string, CanonicalValue>;
  /** The transactions that set them. */
  readonly written: ReadonlyMap<string, Origin>;
}

/** All samples of a series in a period, unless it has `gaps`. */
export interface Readings {
  /** The file's period, without the time at its ends that has other readers. */
  readonly fromUs: bigint;
  readonly toUs: bigint;
  readonly current: readonly Sample[];
  /** Before all corrections, in no particular order. */
  readonly asRecorded: readonly Sample[];
  readonly corrections: readonly Correction[];
  /** The totals of each hour with public samples. */
  readonly hours: readonly Totals[];
  /** By the twin's version. The authors are empty unless they are proven. */
  readonly recordings: ReadonlyMap<bigint, { height: bigint; authors: readonly string[] }>;
  /** The versions that a receipt shows to have recorded no sample. */
  readonly otherVersions: ReadonlySet<bigint>;
  readonly private: CheckedSeries | null;
  readonly gaps: readonly Gap[];
  /** Those of them that are periods of other readers. */
  readonly withheld: readonly Gap[];
  /** How many days of other readers have their record in the file. */
  readonly otherDays: number;
}

export interface CustodyEntry {
  readonly kind: "hand-over" | "sale" | "take-over" | "lost" | "unanswered";
  readonly giver: string;
  readonly receiver: string;
  readonly sinceUs: bigint;
  readonly origin: Origin;
  readonly note: string;
  readonly reservation: string;
  readonly photo: string;
  readonly photoVersion: bigint;
  readonly container: string;
}

/** A custodian from some time until the next leg. */
export interface Leg {
  readonly custodian: string;
  /** That of the first leg is the period's. */
  readonly fromUs: bigint;
  /** `owner` for an owner before any entry of custody. */
  readonly kind: CustodyEntry["kind"] | "owner";
  /** Empty for the first owner. */
  readonly giver: string;
  /** Whether it ends with a take-over, which its custodian did not sign. */
  readonly isTaken: boolean;
  /** False for an owner if the file could hide a sale and a sale back. */
  readonly isProven: boolean;
}

/** A stretch in which the condition held. */
export interface Episode {
  readonly startUs: bigint;
  /** The first reading that does not meet the condition; if it `isOpen`, its last. */
  untilUs: bigint;
  /** The last reading before it that did not meet the condition, if any is shown. */
  readonly previousUs: bigint | null;
  isOpen: boolean;
  peak: number | null;
  /** The times without readings within it. */
  readonly gaps: [fromUs: bigint, toUs: bigint][];
  /** Whether it may have begun before what the file shows. */
  isCutBefore: boolean;
}

/** The part of an episode in one leg. `gapUs` of it lie in the episode's gaps. */
export interface Share {
  readonly leg: Leg;
  readonly fromUs: bigint;
  readonly heldUs: bigint;
  readonly gapUs: bigint;
  readonly isStart: boolean;
}

/** The episodes of one set of readings. */
export interface Figures {
  /** Those that reach the clause's duration, or may beyond what the file shows. */
  readonly excursions: readonly Episode[];
  readonly shorter: readonly Episode[];
  /** The excursions' parts in the legs, in order. */
  readonly shares: readonly Share[];
  readonly peak: number | null;
  readonly heldUs: bigint;
  /** In the order of their first shares. */
  readonly byCustodian: ReadonlyMap<string, bigint>;
}

/** Returns whether every gap only says that some time has other readers. */
export function isOnlyWithheld({ gaps }: Readings): boolean {
  return gaps.every((it) => it.kind === "private");
}

/** Returns the gaps in which readings may be missing. The others only put readings in doubt. */
export function holesOf({ gaps }: Readings): Gap[] {
  return gaps.filter(({ kind }) => kind !== "refused" && kind !== "disputed");
}

/** Returns the figures with which the answer begins: a correction never hides an excursion. */
export function leading({ recorded, current }: CheckedExcursion): Figures {
  return recorded?.excursions.length ? recorded : current;
}
