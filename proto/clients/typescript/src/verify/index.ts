/**
 * The verifier of proof files. It needs no network, and nothing of Node.js.
 *
 * Read `result.ts` first, for what is proven. Then `files.ts` (the entrance), `verify.ts`,
 * `chain/trust.ts` (from the anchor to a certified head) and `claims/checks.ts` (from there to data).
 */

export { type CanonicalMap, type CanonicalValue, Timestamp } from "../core/canonical.js";
export { type Code, LedgerError } from "../core/errors.js";
export { describeDisclosure, describeEntry, type EntryDescription } from "../wording/case.js";
export {
  type Description,
  describe,
  describeFailure,
  describeGap,
  type FailureDescription,
} from "../wording/describe.js";
export { type Claim, MAX_BYTES } from "./bundle.js";
export type * from "./case-result.js";
export { checkClaim } from "./claims/checks.js";
export { checkSamples } from "./claims/totals.js";
export type {
  CheckedExcursion,
  CustodyEntry,
  Episode,
  Figures,
  Leg,
  Share,
} from "./excursions/result.js";
export { type VerifyOptions, verifyFile } from "./files.js";
export type * from "./ledger-types.js";
export { checkBareClaim, type Followed, follow, truncation } from "./light-client.js";
export type * from "./result.js";
export type * from "./series/result.js";
export { trustedHead, verify, verifyRecovery } from "./verify.js";
