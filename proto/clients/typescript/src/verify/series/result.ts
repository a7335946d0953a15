/**
 * The result of verifying a proof of a private series: docs/formats/segments.md, "Proofs".
 *
 * Then read `records.ts` (the ledger's), `leaves.ts` (leaves and excerpts), `days.ts` (a day's seal
 * and segments), `tally.ts` (corrections and sums), `series.ts` and `false-seal.ts` (the claims).
 */

import type { CanonicalValue } from "../../core/canonical.js";
import type { BlockHeader, ProvenTotals, Totals } from "../ledger-types.js";

/** Only a proof without gaps has `totals`, so that no program takes a part for the whole. */
export type CheckedSeries = SeriesFacts &
  (
    | { readonly complete: true; readonly totals: SeriesTotals }
    | { readonly complete: false; readonly partialTotals: SeriesTotals }
  );

interface SeriesFacts {
  readonly kind: "series";
  readonly header: BlockHeader;
  /** The twin. */
  readonly id: string;
  /** `totals`, `hours` or `samples`. */
  readonly detail: string;
  readonly gaps: readonly Gap[];
  readonly seals: readonly SealWord[];
  /** Who sent the data that is not sealed. Only the proof's maker says that it fits the model. */
  readonly authors: readonly string[];
  /** Those of them whose right to send it is the maker's word too. */
  readonly unprovenRights: readonly string[];
  /** How many of the counted samples are from before the series was private. */
  readonly publicCount: bigint;
  /** How many single samples and corrections the file holds, even refused ones. */
  readonly disclosed: number;
}

/** Its periods are the hours that have or had a sample; none if the detail is `totals`. */
export interface SeriesTotals extends ProvenTotals {
  /** If the detail is `samples`: the private ones as corrected, in the order of hours. */
  readonly samples: readonly PrivateSample[];
}

export interface PrivateSample {
  readonly timeUs: bigint;
  readonly value: CanonicalValue;
  /** The position of its binding in the series' record. */
  readonly binding: number;
  /** Who recorded it; empty once it is sealed. */
  readonly authors: readonly string[];
}

/** A period in which the figures may lack samples, or be wrong. */
export interface Gap {
  readonly kind: "private" | "erased" | "expired" | "missing" | "refused" | "disputed" | "public";
  readonly fromUs: bigint;
  readonly toUs: bigint;
  /** Who sent what is missing or refused, or who disputes; else empty. */
  readonly author: string;
  /** The error code of a refusal; else empty. */
  readonly code: string;
  /** Whether only the proof's maker says that this is the reason. */
  readonly isMakersWord: boolean;
}

/** Whose word the seal of a day is, for one binding. */
export interface SealWord {
  /** Counted from 1970. */
  readonly day: bigint;
  readonly binding: number;
  readonly number: bigint;
  /** The members that vouch for it and still hold the binding. */
  readonly vouchers: readonly string[];
  /** Those who dispute a seal of the day, unless their member vouches for this one. */
  readonly disputers: readonly string[];
}

/** A leaf's totals before any correction. `corrections` is the number of its notes. */
export type Figures = Omit<Totals, "fromUs" | "toUs">;

export interface CheckedFalseSeal extends SealWord {
  readonly kind: "false_seal";
  readonly header: BlockHeader;
  /** The twin. */
  readonly id: string;
  readonly series: string;
  readonly collection: string;
  readonly sealer: string;
  readonly root: Uint8Array;
  readonly fault:
    | { readonly kind: "digest" | "day" }
    /** With the figures of the seal and of its segments, before their corrections. */
    | {
        readonly kind: "hour";
        readonly fromUs: bigint;
        readonly sealed: Figures;
        readonly sent: Figures;
      };
}

/** Returns the totals of what a proof shows, whether or not that is all. */
export function countedTotals(claim: CheckedSeries): SeriesTotals {
  return claim.complete ? claim.totals : claim.partialTotals;
}
