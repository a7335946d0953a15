/**
 * The results of verifying: typed data, decoded from bytes whose hashes were checked.
 *
 * Nothing here is a sentence or JSON; `../wording` makes those. `ledger-types.ts` has the records
 * of the ledger that these results hold.
 */

import type { Claim, ValueProof } from "./bundle.js";
import type { CheckedCase } from "./case-result.js";
import type { CheckedExcursion } from "./excursions/result.js";
import type {
  ApprovalRecord,
  BlockHeader,
  Certificate,
  Consortium,
  Leaf,
  Opening,
  Outcome,
  ProvenTotals,
  Recovery,
  Transaction,
  TrustState,
  TwinLeaves,
  TwinRecord,
  Update,
  WitnessSet,
} from "./ledger-types.js";
import type { CheckedFalseSeal, CheckedSeries } from "./series/result.js";

/** The result for any proof file. `proven` is that of its first bundle. */
export type VerifiedFile = VerifiedBundle | VerifiedTrace | VerifiedApproval | VerifiedErasure;

export interface VerifiedBundle {
  readonly kind: "bundle";
  readonly proven: Proven;
  /** The attached file that was given, and that is exactly the one which the proof describes. */
  readonly checkedFile?: { readonly name: string; readonly sha256: Uint8Array };
}

/** A twin and everything downstream of it after one block, nearest first. */
export interface VerifiedTrace {
  readonly kind: "trace";
  readonly proven: Proven<CheckedTwin>;
  readonly twins: readonly (TwinLeaves & { readonly depth: number })[];
}

/** An approval's record, and the transactions of all who signed for it: the asking, then answers. */
export interface VerifiedApproval {
  readonly kind: "approval";
  readonly proven: Proven<CheckedState>;
  readonly record: ApprovalRecord;
  readonly transactions: readonly Proven<CheckedTransaction>[];
  /** The approvers who counted; null unless it was executed and the receipt shows by whom. */
  readonly executedBy: readonly string[] | null;
}

/** One twin's records of who must destroy what, and a confirmation of every duty that is due. */
export interface VerifiedErasure {
  readonly kind: "erasure";
  readonly proven: Proven<CheckedParts>;
  /** The twin. */
  readonly id: string;
  readonly duties: readonly Duty[];
  /** With the holder's clock, and the number of mirrors that its statement covers. */
  readonly confirmed: readonly (Duty & { readonly timeUs: bigint; readonly mirrors: bigint })[];
}

/** One member's duty to destroy data of one path, in one collection if it is a series. */
export interface Duty {
  readonly path: string;
  readonly member: string;
  /** Empty for content. */
  readonly collection: string;
  /** The height of its newest loss; for content, the twin's version. 0 if it lost nothing. */
  readonly asked: bigint;
  /** The first day that has not expired; 0 if nothing of its own can expire. */
  readonly firstDay: bigint;
  /** Whether it may still hold a part. */
  readonly holds: boolean;
  /** Whether every member was a reader, even one that has left and has no duty. */
  readonly isOfAll: boolean;
}

/** The result of verifying a bundle, valid for anyone who trusts its anchor. */
export interface Proven<C extends CheckedClaim = CheckedClaim> {
  readonly chainId: Uint8Array;
  /** The head that everything is proven under, with its signers and their times. */
  readonly certificate: Certificate;
  /** The witnesses that could sign that head. */
  readonly witnessSet: WitnessSet;
  /** The claim as it stands in the bundle. */
  readonly disclosed: Claim;
  readonly claim: C;
  /** For the claim of a head: the trust state at that head. */
  readonly trusted: TrustState | null;
  /** The recovery that opened the epoch, if it lies between the anchor and the head. */
  readonly recovery: Recovery | null;
}

// Claims. `header` is the block that the claim is about; the last one, if there are several.

export type CheckedClaim =
  | CheckedHead
  | CheckedTwin
  | CheckedProperty
  | CheckedAbsent
  | CheckedHistory
  | CheckedSilence
  | CheckedTransaction
  | CheckedBlock
  | CheckedState
  | CheckedParts
  | CheckedTransactions
  | CheckedCase
  | CheckedExcursion
  | CheckedSeries
  | CheckedFalseSeal;

interface Checked<Kind extends Claim["kind"]> {
  readonly kind: Kind;
  readonly header: BlockHeader;
}

export interface CheckedHead extends Checked<"head"> {
  readonly consortium: Consortium;
}

/** A twin with all its leaves. */
export interface CheckedTwin extends Checked<"twin">, TwinLeaves {}

export interface CheckedProperty extends Checked<"property"> {
  readonly twin: TwinRecord;
  readonly key: string;
  /** Null proves that the twin has nothing at the key. */
  readonly leaf: Leaf | null;
  readonly opening: Opening | null;
}

export interface CheckedAbsent extends Checked<"absent"> {
  readonly id: string;
}

/** A twin with all its leaves, and every update that it ever had. */
export interface CheckedHistory extends Checked<"history">, TwinLeaves {
  readonly updates: readonly Update[];
}

/** The twin had no update after `firstHeader`, up to and including `header`. */
export interface CheckedSilence extends Checked<"silence"> {
  readonly firstHeader: BlockHeader;
  readonly twin: TwinRecord;
}

export interface CheckedTransaction extends Checked<"transaction">, Outcome {}

/** A whole block. An entry that was NOT_CONSUMED may be any bytes, so it has no `transaction`. */
export interface CheckedBlock extends Checked<"block"> {
  readonly entries: readonly (Omit<Outcome, "transaction"> & {
    readonly transaction: Transaction | null;
  })[];
}

export interface CheckedState extends Checked<"state"> {
  readonly values: readonly ValueProof[];
  /** Set if the values are the totals of a series. */
  readonly totals: ProvenTotals | null;
}

/** Twins, each with some of its leaves. */
export interface CheckedParts extends Checked<"parts"> {
  readonly twins: readonly TwinLeaves[];
}

/** Blocks, each with some of its transactions. */
export interface CheckedTransactions extends Checked<"transactions"> {
  readonly blocks: readonly {
    readonly header: BlockHeader;
    readonly outcomes: readonly Outcome[];
  }[];
}
