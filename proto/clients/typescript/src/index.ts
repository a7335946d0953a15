/** A client of twinledger for Node.js. `connect` opens one; README.md shows how to use it. */

export type {
  AnsweredApproval,
  Approval,
  ApprovalDetails,
  ApprovalStatus,
  Approvals,
  ApproveOptions,
  AskOptions,
  TwinCondition,
} from "./client/approvals.js";
export { type CommandOutcome, CommandPending } from "./client/commands.js";
export {
  type Identity,
  identityOf,
  loadIdentity,
  loadProfile,
  type Profile,
  type TrustedNode,
} from "./client/credentials.js";
export type { HandOverOptions } from "./client/custody.js";
export { Expired, NoEffect, Rejected } from "./client/failures.js";
export { type ConnectOptions, connect, type Ledger } from "./client/ledger.js";
export type { CallOptions } from "./client/limit.js";
export * as operations from "./client/operations.js";
export type { TransactionResult } from "./client/pipeline.js";
export type { Proof, ProofSubject, TransactionStatus, TwinFilter } from "./client/reads.js";
export type {
  Change,
  Command,
  Correction,
  Origin,
  Property,
  Receipt,
  Relationship,
  Series,
  Twin,
  TwinUpdate,
} from "./client/records.js";
export type { Operations, SendOptions, WriteOptions } from "./client/sender.js";
export { type OperationInput, OutcomeUnknown, SignedTransaction } from "./client/signing.js";
export type { CommandOptions, Twins, WatchOptions } from "./client/twins.js";
export {
  Double,
  type Time,
  toMessage as valueMessage,
  type Value,
  type ValueInput,
  type Values,
} from "./client/values.js";
export { Timestamp } from "./core/canonical.js";
export { type Code, LedgerError } from "./core/errors.js";
export {
  escapeKey,
  escapePath,
  escapeRelationship,
  escapeTwinId,
  pathName,
  relationshipName,
  twinName,
} from "./core/escapes.js";
