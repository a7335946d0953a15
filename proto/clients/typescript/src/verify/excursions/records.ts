/** The states and receipts of an excursion's claim, each checked by itself under the head. */

import { compare, natural } from "../../core/bytes.js";
import { errorsAs, fail } from "../../core/errors.js";
import type { ClaimOf, ValueProof } from "../bundle.js";
import { checkIncluded } from "../chain/trust.js";
import { checkDisclosed, checkReceipts, STATES_MAX } from "../claims/case.js";
import { keyText } from "../claims/records.js";
import { checkOrder, checkPart, checkValue } from "../claims/state.js";
import { decodeReceipt } from "../claims/transactions.js";
import type {
  Applied,
  BlockHeader,
  Checkpoint,
  ReceiptEvent,
  TwinLeaves,
} from "../ledger-types.js";
import { need } from "../series/records.js";

export type Claim = ClaimOf<"excursion">;

/** The twin after a block. */
export interface State extends TwinLeaves {
  readonly header: BlockHeader;
  /** The state values that no check has taken yet. */
  readonly values: Map<string, ValueProof>;
}

/** An event of the twin in a receipt, with its operation if that is disclosed. */
interface Happened {
  readonly header: BlockHeader;
  readonly transactionId: Uint8Array;
  readonly event: ReceiptEvent;
  readonly applied: Applied | undefined;
}

export interface Records {
  /** Heights ascending. */
  readonly states: readonly [State, ...State[]];
  readonly last: State;
  /** Those of the twin, in the ledger's order. */
  readonly events: readonly Happened[];
  readonly operations: readonly Applied[];
  readonly others: readonly string[];
}

/** Returns a value or its absence, which the file must prove; or throws PROOF_STATE. */
export function take(state: State, key: string): Uint8Array | null {
  need(state.values.has(key), `it lacks the record ${key}`);
  return takeAny(state, key);
}

/** Returns a value; null if it is absent, or not in the file. */
export function takeAny({ values }: State, key: string): Uint8Array | null {
  const value = values.get(key)?.value ?? null;
  values.delete(key);
  return value;
}

export function stateAt({ states }: Records, height: bigint): State | undefined {
  return states.find((each) => each.header.height === height);
}

export function checkRecords(claim: Claim, head: Checkpoint): Records {
  const limit = `it has 1 to ${STATES_MAX} states, each of its twin alone`;
  const isOwn = claim.states.every(({ twins }) => twins.length === 1 && twins[0]?.id === claim.id);
  need(claim.states.length <= STATES_MAX && isOwn, limit);
  const [first, ...later] = claim.states.map((each) => checkState(each, head));
  need(first, limit);
  const [states, last] = [[first, ...later] as const, later.at(-1) ?? first];
  checkOrder(
    states.map((it) => it.header.height),
    natural,
    "PROOF_STATE",
  );
  const blocks = claim.blocks.map((it) => ({ ...it, header: checkIncluded(head, it.block) }));
  const every = errorsAs("PROOF_TRANSACTION", () => {
    const heights = [...blocks.map((it) => it.header.height), last.header.height + 1n];
    checkOrder(heights, natural, "PROOF_TRANSACTION");
    return blocks.flatMap(eventsOf);
  });
  const subjects = new Set(every.flatMap(({ event }) => event.subject.split(" ")));
  return {
    states,
    last,
    events: every.filter(({ event }) => event.subject === claim.id && event.version),
    operations: every.flatMap((it) => it.applied ?? []),
    others: [...subjects].filter((it) => it && it !== claim.id && it !== claim.rule).sort(),
  };
}

function checkState({ block, twins, values }: Claim["states"][number], head: Checkpoint): State {
  const header = checkIncluded(head, block);
  const part = checkPart(header, twins[0] ?? fail("PROOF_STATE"));
  errorsAs("PROOF_STATE", () => {
    checkOrder(
      values.map((it) => it.key),
      compare,
      "PROOF_STATE",
    );
    for (const value of values) checkValue(header, value);
  });
  return { header, ...part, values: new Map(values.map((it) => [keyText(it.key), it])) };
}

function eventsOf({ header, receipts }: Claim["blocks"][number] & { header: BlockHeader }) {
  checkReceipts(header, receipts);
  return receipts.flatMap((proof): Happened[] => {
    const receipt = decodeReceipt(proof.receipt);
    if (receipt.outcome !== "COMMITTED" || receipt.effects.length) {
      fail("PROOF_TRANSACTION", "it is no leaf of a committed transaction");
    }
    const isBare = !proof.transaction && !proof.effects.length;
    const disclosed = isBare ? [] : [...checkDisclosed(header, receipt, proof)];
    const known = new Map(disclosed.map((it) => [it.event, it]));
    const { transactionId } = receipt;
    return receipt.events.map((event) => ({
      header,
      transactionId,
      event,
      applied: known.get(event),
    }));
  });
}
