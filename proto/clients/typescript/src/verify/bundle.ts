/**
 * The bundle file: an anchor, later changes of the witnesses, a certified head, and one claim.
 *
 * It has only one encoding, so nothing can be added unnoticed: docs/formats, "Proof bundle".
 * Everything here is decoded but not verified.
 */

import { startsWith } from "../core/bytes.js";
import { type CanonicalMap, type CanonicalValue, decodeFirst } from "../core/canonical.js";
import { errorsAs, fail } from "../core/errors.js";
import {
  bool,
  bytes,
  float,
  int,
  list,
  nullable,
  orElse,
  record,
  type Shape,
  str,
  time,
} from "./shapes.js";

/** The most bytes that any proof file has. */
export const MAX_BYTES = 16 << 20;
/** A valid bundle has fewer: at its densest, it has 2 values in the 60 bytes of an excerpt's step. */
export const VALUES_MAX = 800_000;
const FIRST_LINE = "twinledger-proof/v1\n";

const optional = <T>(item: Shape<T>) => orElse(list(item), () => []);
const optionalBytes = optional(bytes);
const block = record("BlockProof", { header: bytes, path: bytes });
const twin = record("TwinProof", { block, record: bytes, proof: bytes });
const leaf = record("DisclosedLeaf", { key: bytes, salt: bytes, record: bytes });
const update = record("HistoryItem", { transaction: bytes, operation: int, height: int, time });
const signed = record("DisclosedTransaction", { body: bytes, signatures: list(bytes) });
const value = record("ValueProof", { key: bytes, value: nullable(bytes), proof: bytes });
const part = record("PartProof", {
  id: str,
  record: bytes,
  proof: bytes,
  leaves: list(record("LeafProof", { leaf, proof: bytes })),
});
const inTrees = {
  transaction: bytes,
  transactionPath: bytes,
  receipt: bytes,
  receiptPath: bytes,
  sides: int,
};
const outcome = record("OutcomeProof", { ...inTrees, effects: optionalBytes }, "effects");
const receipt = record(
  "ReceiptProof",
  {
    receipt: bytes,
    path: bytes,
    sides: int,
    transaction: nullable(signed),
    effects: optionalBytes,
  },
  "effects",
);
const state = record("SeriesState", { block, twin: part, number: int, values: list(value) });
const refused = optional(record("Refusal", { key: int, code: str }));
const segment = record(
  "SegmentProof",
  { details: bytes, excerpt: list(bytes), refused },
  "refused",
);
const day = record(
  "DayProof",
  { lacks: str, seal: int, links: bytes, excerpt: optionalBytes, segments: optional(segment) },
  "excerpt",
  "segments",
);
const series = record(
  "SeriesClaim",
  { state, fromUs: int, toUs: int, detail: str, days: list(day), withheld: optional(int) },
  "withheld",
);

const states = list(record("BlockState", { block, twins: list(part), values: list(value) }));
const blocks = list(record("BlockReceipts", { block, receipts: list(receipt) }));
const stated = record("StatedEpisode", {
  startUs: int,
  untilUs: int,
  isOpen: bool,
  peak: nullable(float),
  asRecorded: bool,
});

const CLAIMS = {
  head: record("HeadClaim", { block, consortium: bytes }),
  twin: record("TwinClaim", { id: str, twin, leaves: list(leaf) }),
  property: record(
    "PropertyClaim",
    { id: str, twin, key: bytes, leaf: nullable(leaf), proof: bytes, opening: optionalBytes },
    "opening",
  ),
  absent: record("AbsentClaim", { id: str, block, proof: bytes }),
  history: record(
    "HistoryClaim",
    {
      id: str,
      twin,
      leaves: list(leaf),
      updates: list(update),
      transactions: list(signed),
      effects: optionalBytes,
    },
    "effects",
  ),
  silence: record("SilenceClaim", { id: str, first: twin, last: twin }),
  transaction: record("TransactionClaim", { block, ...inTrees }),
  block: record("BlockClaim", { block, transactions: list(bytes), receipts: list(bytes) }),
  state: record("StateClaim", { block, values: list(value) }),
  parts: record("PartsClaim", { block, twins: list(part) }),
  transactions: record("TransactionsClaim", {
    blocks: list(record("BlockOutcomes", { block, transactions: list(outcome) })),
  }),
  case: record("CaseClaim", { id: str, states, blocks, private: optional(series) }, "private"),
  excursion: record(
    "ExcursionClaim",
    {
      id: str,
      alarm: str,
      rule: str,
      series: str,
      fromUs: int,
      toUs: int,
      readings: bytes,
      public: bytes,
      states,
      blocks,
      private: optional(series),
      stated: optional(stated),
    },
    "private",
    "stated",
  ),
  series,
  false_seal: record("FalseSealClaim", { state, day: int, key: int, proof: day }),
};

const genesisAnchor = record("GenesisAnchor", { genesis: bytes });
const headAnchor = record("HeadAnchor", { size: int, root: bytes });
const certified = { certificate: bytes, consistency: bytes };
const headProof = record("HeadProof", certified);
const changeProof = record("ChangeProof", {
  header: bytes,
  path: bytes,
  consortium: bytes,
  ...certified,
});
const recoveryProof = record("RecoveryProof", { recovery: bytes, consistency: bytes });

type Kind = keyof typeof CLAIMS;
export type Claim = { [K in Kind]: { readonly kind: K } & ReturnType<(typeof CLAIMS)[K]> }[Kind];
export type ClaimOf<K extends Kind> = Extract<Claim, { kind: K }>;
export type BlockProof = ReturnType<typeof block>;
export type TwinProof = ReturnType<typeof twin>;
export type DisclosedLeaf = ReturnType<typeof leaf>;
export type DisclosedTransaction = ReturnType<typeof signed>;
/** The value at a state key, or null if the key is absent, with its proof. */
export type ValueProof = ReturnType<typeof value>;
export type OutcomeProof = ReturnType<typeof outcome>;
export type PartProof = ReturnType<typeof part>;
export type ReceiptProof = ReturnType<typeof receipt>;
export type DayProof = ReturnType<typeof day>;
export type HeadProof = ReturnType<typeof headProof>;
export type ChangeProof = ReturnType<typeof changeProof>;
export type RecoveryProof = ReturnType<typeof recoveryProof>;

export interface Bundle {
  readonly anchor: ReturnType<typeof genesisAnchor> | ReturnType<typeof headAnchor>;
  readonly changes: readonly (ChangeProof | RecoveryProof)[];
  readonly head: HeadProof;
  readonly claim: Claim;
}

/** Decodes a bundle file, or throws PROOF_MALFORMED or PROOF_SURPLUS. */
export function decodeBundle(raw: Uint8Array): Bundle {
  if (raw.length > MAX_BYTES) refuse(`a bundle has at most ${MAX_BYTES} bytes`);
  if (!startsWith(raw, FIRST_LINE)) refuse(`it does not begin with the line ${FIRST_LINE.trim()}`);
  return readWhole(raw.subarray(FIRST_LINE.length), (it) => readBundle(asMap(it)));
}

/** Decodes a claim that was sent without a bundle, or throws PROOF_MALFORMED or PROOF_SURPLUS. */
export function decodeClaim(raw: Uint8Array): Claim {
  if (raw.length > MAX_BYTES) refuse(`a claim has at most ${MAX_BYTES} bytes`);
  return readWhole(raw, readClaim);
}

const readBundle: Shape<Bundle> = record("bundle", {
  anchor: (it) => (asMap(it).has("genesis") ? genesisAnchor(it) : headAnchor(it)),
  changes: (it) =>
    Array.isArray(it)
      ? it.map((each) => (asMap(each).has("recovery") ? recoveryProof(each) : changeProof(each)))
      : refuse("its changes are not a list"),
  head: headProof,
  claim: readClaim,
});

function readWhole<T>(raw: Uint8Array, shape: Shape<T>): T {
  const [content, end] = errorsAs("PROOF_MALFORMED", () => decodeFirst(raw, VALUES_MAX));
  if (end !== raw.length) fail("PROOF_SURPLUS", `${raw.length - end} of them`);
  return errorsAs("PROOF_MALFORMED", () => shape(content));
}

function readClaim(it: CanonicalValue | undefined): Claim {
  const content = asMap(it);
  const kind = content.get("kind");
  content.delete("kind");
  if (typeof kind !== "string" || !Object.hasOwn(CLAIMS, kind)) {
    refuse("it claims something that this version does not know");
  }
  return { kind, ...CLAIMS[kind as Kind](content) } as Claim;
}

function asMap(it: CanonicalValue | undefined): CanonicalMap {
  return it instanceof Map ? it : refuse("a part of it is not a map");
}

function refuse(detail: string): never {
  return fail("PROOF_MALFORMED", detail);
}
