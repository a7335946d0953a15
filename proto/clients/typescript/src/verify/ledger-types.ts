/**
 * What the ledger stores, as the verifier decodes it: the chain, twins, transactions and totals.
 *
 * The results of verifying are made of these. Every number that the ledger stores in 64 bits is a
 * bigint, and a time whose name ends in `Us` is microseconds since 1970.
 */

import type { CanonicalMap, CanonicalValue } from "../core/canonical.js";
import type { Operation } from "../v1/operation_pb.js";
import type { TransactionBody } from "../v1/transaction_pb.js";
import type { Limits } from "./chain/limits.js";

// The chain, and who may sign it.

export interface BlockHeader {
  readonly height: bigint;
  readonly term: bigint;
  readonly timeUs: bigint;
  readonly parentHash: Uint8Array;
  readonly transactionsRoot: Uint8Array;
  readonly receiptsRoot: Uint8Array;
  readonly stateRoot: Uint8Array;
  readonly consortiumHash: Uint8Array;
  /** The header's 185 bytes. */
  readonly raw: Uint8Array;
}

/** A head: the size of the history tree, which is the newest height + 1, and its root. */
export interface Checkpoint {
  readonly origin: string;
  readonly size: bigint;
  readonly root: Uint8Array;
}

export interface Certificate {
  readonly checkpoint: Checkpoint;
  /** The witnesses that signed, as member/node, each with its time in seconds since 1970. */
  readonly cosignatures: readonly { readonly name: string; readonly timestampS: bigint }[];
}

export interface WitnessSet {
  /** One for each member that cosigns. Those that are not disqualified are the witnesses. */
  readonly seats: readonly Witness[];
  readonly quorum: number;
}

export interface Witness {
  readonly member: string;
  readonly name: string;
  readonly publicKey: Uint8Array;
  readonly disqualified: boolean;
  readonly adminKeys: readonly Uint8Array[];
}

/** The parts of the consortium's record that a verifier or a client needs. */
export interface Consortium {
  readonly name: string;
  readonly members: readonly Member[];
  readonly epoch: bigint;
  readonly setNumber: bigint;
  /** By their names in the genesis file, like `max_transaction_bytes`. */
  readonly limits: Limits;
  /** The quorum that the members chose; 0 for the default. */
  readonly certificateQuorum: bigint;
}

export interface Member {
  readonly name: string;
  /** The admins' public keys, by their names within the member. */
  readonly admins: ReadonlyMap<string, Uint8Array>;
  readonly nodes: readonly MemberNode[];
}

export interface MemberNode {
  readonly id: string;
  readonly peerAddress: string;
  readonly clientAddress: string;
  readonly voter: boolean;
  readonly witnessKey: Uint8Array;
  /** The witness key before this one, unless it was convicted. */
  readonly previousKey?: Uint8Array;
  readonly logKey: Uint8Array;
  readonly certificates: readonly { readonly der: Uint8Array; readonly validUntilUs: bigint }[];
  readonly cosigns: boolean;
  readonly disqualified: boolean;
}

/** The point in the chain up to which a verifier trusts it. */
export interface TrustState {
  readonly chainId: Uint8Array;
  /** Null at genesis. */
  readonly head: Checkpoint | null;
  /** The consortium in force after that head. */
  readonly consortium: Consortium;
  /** The witnesses that certified that head, if they are known. */
  readonly certifiedBy: WitnessSet | null;
  /** The recovery that opened the epoch, if it lies between the anchor and that head. */
  readonly recovery: Recovery | null;
}

/** The restart of a ledger whose quorum was lost. */
export interface Recovery {
  readonly epoch: bigint;
  /** The head from which the epoch goes on, and the bundle that proves it from genesis. */
  readonly fork: { readonly height: bigint; readonly root: Uint8Array; readonly proof: Uint8Array };
  /** The heights of the former blocks that may be lost. */
  readonly mayBeLost: { readonly first: bigint; readonly last: bigint } | null;
  readonly signedBy: readonly string[];
}

// Twins.

export interface TwinRecord {
  readonly id: string;
  readonly model: string;
  readonly owner: string;
  readonly version: bigint;
  readonly historyHead: Uint8Array;
  readonly retired: boolean;
  readonly successorId: string | null;
  readonly propertyRoot: Uint8Array;
}

export interface TwinLeaves {
  readonly twin: TwinRecord;
  /** In the order of their keys. */
  readonly leaves: readonly Leaf[];
}

/** The transaction that last wrote something. */
export interface Origin {
  readonly transactionId: Uint8Array;
  readonly authors: readonly string[];
  readonly observedAtUs: bigint | null;
  readonly blockTimeUs: bigint;
  readonly height: bigint;
  readonly index: bigint;
}

/** A leaf of a twin's tree. */
export type Leaf =
  PropertyLeaf | RelationshipLeaf | CommandLeaf | SeriesLeaf | ContentLeaf | PrivateSeriesLeaf;

interface LeafOf<Kind> {
  readonly kind: Kind;
  /** Like `reported/motor/starts`, `relationship/feeds/tank-1` or `telemetry/flow`. */
  readonly key: string;
  readonly origin: Origin;
  /** The whole record but its origin, with any fields that this version does not know. */
  readonly fields: CanonicalMap;
}

export interface PropertyLeaf extends LeafOf<"property"> {
  readonly section: "reported" | "desired";
  readonly path: string;
  readonly value: CanonicalValue;
}

export interface RelationshipLeaf extends LeafOf<"relationship"> {
  readonly name: string;
  readonly target: string;
  /** Empty if it has none. */
  readonly properties: CanonicalMap;
}

export interface CommandLeaf extends LeafOf<"command"> {
  readonly name: string;
  readonly number: bigint;
  readonly value: CanonicalValue;
  readonly sender: string;
  readonly deadlineUs: bigint;
  /** Empty if any device may answer. */
  readonly device: string;
  readonly answered: boolean;
  readonly result: CanonicalValue;
  /** Empty unless the answer is an error. */
  readonly error: string;
}

export interface SeriesLeaf extends LeafOf<"series"> {
  readonly name: string;
  readonly count: bigint;
  readonly earliestUs: bigint;
  readonly latestUs: bigint;
  /** The latest sample's value. */
  readonly value: CanonicalValue;
}

/** The ledger's record of a private property or a file. It is erased if `number < erasedThrough`. */
export interface ContentLeaf extends LeafOf<"content"> {
  readonly path: string;
  readonly number: bigint;
  readonly commitment: Uint8Array;
  readonly readers: readonly string[];
  readonly provider: string;
  readonly holders: readonly {
    readonly member: string;
    readonly since: bigint;
    readonly asked: bigint;
  }[];
  readonly erasedThrough: bigint;
  readonly erasure: Origin | null;
}

/** The ledger's record of a private series. A `SeriesLeaf` of its name has only earlier samples. */
export interface PrivateSeriesLeaf extends LeafOf<"private series"> {
  readonly name: string;
  readonly number: bigint;
  readonly bindings: readonly SeriesBinding[];
}

/** Who may read one period of a private series. A height of 0 means never. */
export interface SeriesBinding {
  readonly owner: string;
  readonly readers: readonly string[];
  readonly keepDays: bigint;
  readonly fromUs: bigint;
  readonly toUs: bigint;
  readonly begun: bigint;
  readonly ended: bigint;
  readonly closed: bigint;
  readonly removed: readonly [reader: string, height: bigint][];
  readonly erased: bigint;
  readonly sold: bigint;
  /** Only in a leg of custody: the readers as they were named, and who `custodian` stood for. */
  readonly named?: readonly string[];
  readonly custodian?: string;
  /** If a hand-over ended it: up to when it was taking samples by then. */
  readonly handedUs?: bigint;
}

/** A private value, or the description of a file, that matches the proven commitment. */
export type Opening =
  | { readonly kind: "value"; readonly value: CanonicalValue }
  | {
      readonly kind: "file";
      readonly size: bigint;
      readonly mediaType: string;
      readonly name: string;
      /** The SHA-256 of each MiB, concatenated. */
      readonly chunks: Uint8Array;
    };

/** One update of a twin. It is pruned if the file has neither its transaction nor its effect. */
export interface Update {
  readonly version: bigint;
  /** The id of the transaction, or of the effect if a rule or an approval made the update. */
  readonly id: Uint8Array;
  readonly operationIndex: bigint;
  readonly height: bigint;
  readonly blockTimeUs: bigint;
  readonly transaction: Transaction | null;
  readonly effect: Effect | null;
  readonly operation: Operation | null;
}

// Transactions.

export interface Transaction {
  readonly id: Uint8Array;
  readonly body: TransactionBody;
  readonly authors: readonly string[];
}

/** A transaction that used up its id, with its receipt and those effects that are disclosed. */
export interface Outcome {
  readonly transaction: Transaction;
  readonly receipt: Receipt;
  readonly effects: readonly Effect[];
}

/** A disclosed operation that took effect. */
export interface Applied {
  readonly header: BlockHeader;
  readonly transactionId: Uint8Array;
  readonly event: ReceiptEvent;
  readonly operation: Operation;
  readonly authors: readonly string[];
  /** Set if a rule or an approval generated it. */
  readonly effect: Effect | null;
}

export interface Receipt {
  /** Empty when it is NOT_CONSUMED. */
  readonly transactionId: Uint8Array;
  readonly outcome: "COMMITTED" | "REJECTED" | "NOT_CONSUMED";
  readonly events: readonly ReceiptEvent[];
  /** The canonical effects, in the order of their events; none in a leaf of the receipts tree. */
  readonly effects: readonly Uint8Array[];
}

export interface ReceiptEvent {
  /** Like TWIN_UPDATED or RULE_FIRED. */
  readonly kind: string;
  readonly subject: string;
  /** The twin's new version; 0 for any other subject. */
  readonly version: bigint;
  /** The id of the effect, if a rule or an approval generated the operation. */
  readonly effect: Uint8Array | null;
}

/** An operation that a rule or an approval generated. */
export interface Effect {
  readonly id: Uint8Array;
  readonly causeId: Uint8Array;
  readonly index: bigint;
  /** The rule's version, or the asker and the approvers. */
  readonly authors: readonly string[];
  /** The approval's number; 0 for a rule. */
  readonly approval: bigint;
  readonly operation: Operation;
}

// Totals and approvals.

/** The periods of one series, which leave no gap, and some of their corrections. */
export interface ProvenTotals {
  readonly twinId: string;
  readonly series: string;
  readonly periods: readonly Totals[];
  /** The periods combined. */
  readonly whole: Totals;
  readonly corrections: readonly Correction[];
  /** How many of the corrected samples are in none of `corrections`. */
  readonly notDetailed: bigint;
}

export interface Sample {
  readonly timeUs: bigint;
  readonly value: CanonicalValue;
}

export interface Totals {
  readonly fromUs: bigint;
  readonly toUs: bigint;
  readonly count: bigint;
  /** How many of the samples are numbers. */
  readonly numbers: bigint;
  readonly min: bigint | number | null;
  readonly max: bigint | number | null;
  readonly sum: number;
  readonly firstVersion: bigint;
  readonly lastVersion: bigint;
  readonly digest: Uint8Array;
  readonly corrections: bigint;
  readonly revisions: bigint;
}

export interface Correction {
  readonly changes: readonly {
    readonly timeUs: bigint;
    readonly old: CanonicalValue;
    readonly new: CanonicalValue;
    readonly withdrawn: boolean;
  }[];
  readonly reason: string;
  readonly version: bigint;
  readonly origin: Origin;
}

export interface ApprovalRecord {
  readonly number: bigint;
  /** As it is stored: an open approval has expired at block times after `expiresAtUs`. */
  readonly status: "open" | "executed" | "declined" | "withdrawn" | "expired";
  /** The hash that each answer signs. */
  readonly hash: Uint8Array;
  readonly reason: string;
  readonly expiresAtUs: bigint;
  readonly operations: readonly Operation[];
  readonly required: bigint;
  readonly asked: ApprovalAnswer;
  readonly seats: readonly { readonly party: string; readonly answer: ApprovalAnswer | null }[];
  readonly closed: ApprovalAnswer | null;
  readonly salt: Uint8Array;
}

export interface ApprovalAnswer {
  readonly identity: string;
  readonly approves: boolean;
  readonly publicKey: Uint8Array;
  readonly reason: string;
  readonly origin: Origin;
}
