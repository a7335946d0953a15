/**
 * The result of verifying a case: what a sender chose to show of one twin and those related to it.
 *
 * Nothing here is complete unless it says so. Labels and units are a model's own texts, so they are
 * as untrusted as values are.
 */

import type { CanonicalValue } from "../core/canonical.js";
import type { Clause } from "./excursions/clause.js";
import type { CustodyEntry } from "./excursions/result.js";
import type {
  Applied,
  BlockHeader,
  Correction,
  Origin,
  PropertyLeaf,
  ProvenTotals,
  Receipt,
  RelationshipLeaf,
  TwinLeaves,
} from "./ledger-types.js";
import type { CheckedSeries } from "./series/result.js";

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
  /** Those of the twin `id`, by name. */
  readonly privateSeries: readonly CheckedSeries[];
  /** Consecutive hand-overs and reports of the twin `id`. */
  readonly custody: readonly CustodyEntry[];
  /** The versions of rules that raised its alarms, if the file has their additions. */
  readonly clauses: ReadonlyMap<string, Clause>;
  /** The ids of the models whose definitions are in the file. */
  readonly models: readonly string[];
  /** Their display names by id; empty if a model has none. */
  readonly modelLabels: ReadonlyMap<string, string>;
  /** By date, then by height. */
  readonly timeline: readonly TimelineEntry[];
  /** The links from and to the twin `id`, by date. */
  readonly links: readonly Link[];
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
  /** Whether the file shows that its twin's last state still has the last of these values. */
  readonly atEnd: boolean;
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

/** A link as the file last shows it. At least one of `added` and `removed` is set. */
export interface Link {
  readonly sourceId: string;
  readonly name: string;
  readonly targetId: string;
  readonly added: LinkChange | null;
  readonly removed: LinkChange | null;
  /** The time of the last state that has it. */
  readonly shownUs: bigint | null;
  /** It is standing if the file has it in the last state of the case's twin, or later. */
  readonly end: "standing" | "removed" | "unknown";
  /** The number of its entries in the timeline that were recorded before these. */
  readonly earlierEntries: number;
}

export type LinkChange = Pick<Entry, "authors" | "timeUs" | "height">;

export type TimelineEntry = (OperationEntry | SampleEntry | LeafEntry | CorrectionEntry) & Ordering;

/** The parts of an entry that are compared with other entries. */
export interface Dated {
  readonly kind: string;
  readonly twinId: string;
  /** The name of an alarm, a series, a property or a link; otherwise empty. */
  readonly name: string;
  /** Its author's word, if there is one; otherwise its block's time. */
  readonly timeUs: bigint;
  readonly height: bigint;
  /** Whether it gives a property a text or a truth value, such as "failed". */
  readonly isStatus?: boolean;
}

/** How an entry's date fits the order of recording. */
export interface Ordering {
  /** The latest-dated entry that was recorded first; for an alarm, else one in the same block. */
  readonly laterThan: Dated | null;
  /** Whether it is an alarm, and later-dated entries exist which were all recorded after it. */
  readonly recordedFirst: boolean;
  /** The first and the last alarm of its twin since the previous entry of its series or property. */
  readonly afterAlarms: readonly Dated[];
}

interface Entry extends Dated {
  readonly blockTimeUs: bigint;
  readonly authors: readonly string[];
  /** Set if it adds or removes a link. */
  readonly link?: { readonly targetId: string; readonly isRemoval: boolean };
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
    | "value"
    | "change";
  readonly applied: Applied;
}

export interface SampleEntry extends Entry {
  readonly kind: "sample";
  readonly applied: Applied;
  readonly value: CanonicalValue;
  /** Whether its period has corrections; null if the file does not show that. */
  readonly corrected: boolean | null;
}

/** A value or a link that a state shows, and whose operation is not in the file. */
export interface LeafEntry extends Entry {
  readonly kind: "value" | "relationship";
  readonly leaf: PropertyLeaf | RelationshipLeaf;
}

/** A correction that comes with a series' totals. */
export interface CorrectionEntry extends Entry {
  readonly kind: "correction";
  readonly correction: Correction;
}
