/**
 * The result of verifying a case: what a sender chose to show of one twin and those related to it.
 *
 * Nothing here is complete unless it says so. Labels and units are a model's own texts, so they are
 * as untrusted as values are.
 */

import type { CanonicalValue } from "../core/canonical.js";
import type { Operation } from "../v1/operation_pb.js";
import type {
  BlockHeader,
  Correction,
  Effect,
  Origin,
  ProvenTotals,
  Receipt,
  ReceiptEvent,
  TwinLeaves,
} from "./result.js";

export interface CheckedCase {
  readonly kind: "case";
  /** The newest block in the file. Its states may all be much older. */
  readonly header: BlockHeader;
  /** The twin that it is about. At least one of the states has it. */
  readonly id: string;
  /** Heights ascending; at least one. */
  readonly states: readonly CaseState[];
  /** Each property that a state shows, by twin, section and path. */
  readonly values: readonly Course[];
  /** By twin and name, as of the last state. */
  readonly series: readonly CaseSeries[];
  /** The ids of the models whose definitions are in the file. */
  readonly models: readonly string[];
  /** By date, then by height. */
  readonly timeline: readonly TimelineEntry[];
  /** In the ledger's order. Unlike the timeline, these may concern any twin. */
  readonly operations: readonly Applied[];
  readonly receipts: readonly Receipt[];
}

export interface CaseState {
  readonly header: BlockHeader;
  /** The next block's time if the file has that block; otherwise the block's own. */
  readonly untilUs: bigint;
  readonly twins: readonly TwinLeaves[];
}

/** A display name and a unit; empty unless a model in the file gives them. */
export interface Meaning {
  readonly label: string;
  readonly unit: string;
}

/** The values of one property, oldest first. */
export interface Course {
  readonly twinId: string;
  readonly section: "reported" | "desired";
  readonly path: string;
  readonly label: string;
  /** At least one. */
  readonly points: readonly Point[];
  /** Whether no value between the first and the last is left out that a block ended with. */
  readonly complete: boolean;
}

/** A value that the ledger held from `origin.blockTimeUs` until at least `untilUs`. */
export interface Point {
  readonly value: CanonicalValue;
  readonly unit: string;
  /** When its author says that it was observed; otherwise when it was recorded. */
  readonly timeUs: bigint;
  readonly origin: Origin;
  /** The last state that shows it. */
  readonly height: bigint;
  readonly untilUs: bigint;
}

export interface CaseSeries extends ProvenTotals, Meaning {}

/** A disclosed operation that took effect. */
export interface Applied {
  readonly header: BlockHeader;
  readonly event: ReceiptEvent;
  readonly operation: Operation;
  readonly authors: readonly string[];
  /** Set if a rule or an approval generated it. */
  readonly effect: Effect | null;
}

export type TimelineEntry = OperationEntry | SampleEntry | CorrectionEntry;

interface Entry {
  readonly twinId: string;
  /** The name of an alarm or of a series; otherwise empty. */
  readonly name: string;
  /** Its author's word, if there is one; otherwise `blockTimeUs`. */
  readonly timeUs: bigint;
  readonly height: bigint;
  readonly blockTimeUs: bigint;
  readonly authors: readonly string[];
  /** Whether this alarm or sample reached the ledger after one of its twin with a later date. */
  readonly late: boolean;
}

export interface OperationEntry extends Entry {
  readonly kind:
    | "alarm"
    | "closing"
    | "creation"
    | "transfer"
    | "retirement"
    | "relationship"
    | "correction"
    | "change";
  readonly applied: Applied;
}

export interface SampleEntry extends Entry {
  readonly kind: "sample";
  readonly applied: Applied;
  readonly value: CanonicalValue;
  /** Whether its period has corrections; null if the file does not show that. */
  readonly corrected: boolean | null;
  /** The alarm of its twin after which it is the first sample in the timeline. */
  readonly afterAlarm: OperationEntry | null;
}

/** A correction that comes with a series' totals. */
export interface CorrectionEntry extends Entry {
  readonly kind: "correction";
  readonly correction: Correction;
}
