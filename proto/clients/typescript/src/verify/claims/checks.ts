/**
 * Checks each kind of claim under a trusted head.
 *
 * Bytes are interpreted only after their hash has been checked, so any fault in them is the ledger's
 * own. Each check throws PROOF_INCLUSION or the code of its kind, or returns what is proven.
 */

import { compare, equal, isAscending, natural, toHex, utf8 } from "../../core/bytes.js";
import { encode } from "../../core/canonical.js";
import { errorsAs, fail } from "../../core/errors.js";
import { domainHash, HASH_SIZE, transactionId, treeHash, ZERO_HASH } from "../../core/hashes.js";
import type { Claim, ClaimOf, DisclosedLeaf, TwinProof } from "../bundle.js";
import { checkIncluded, readConsortium } from "../chain/trust.js";
import { checkExcursion } from "../excursions/checking.js";
import type { Checkpoint, Transaction, TwinRecord, Update } from "../ledger-types.js";
import type { CheckedClaim } from "../result.js";
import { checkFalseSeal } from "../series/false-seal.js";
import { checkSeries } from "../series/series.js";
import { bytes } from "../shapes.js";
import { decodeStateProof, positionOf, propertyRoot, verifyLeaf, verifyValue } from "../trees.js";
import { checkCase } from "./case.js";
import { checkOpening } from "./openings.js";
import { checkLeafKey, decodeLeaf, keyText } from "./records.js";
import { checkOrder, checkPart, checkRecord, checkValue, twinKey } from "./state.js";
import { totalsIn } from "./totals.js";
import {
  checkEffects,
  checkOutcome,
  checkSignatures,
  decodeEffect,
  decodeReceipt,
  decodeTransaction,
  receiptsMatch,
} from "./transactions.js";

type Kind = Claim["kind"];
export type CheckedOf<K extends Kind> = Extract<CheckedClaim, { kind: K }>;

/** Checks a claim under a head that the caller trusts, and returns what it proves. */
export function checkClaim<C extends Claim>(claim: C, head: Checkpoint): CheckedOf<C["kind"]> {
  const check = CHECKS[claim.kind] as (claim: Claim, head: Checkpoint) => object;
  return { kind: claim.kind, ...check(claim, head) } as CheckedOf<C["kind"]>;
}

const CHECKS: { [K in Kind]: (claim: ClaimOf<K>, head: Checkpoint) => Omit<CheckedOf<K>, "kind"> } =
  {
    head(claim, head) {
      const header = checkIncluded(head, claim.block);
      if (header.height !== head.size - 1n)
        fail("PROOF_INCLUSION", "the block is not the newest that was signed");
      return { header, consortium: readConsortium(header, claim.consortium) };
    },

    twin: checkWholeTwin,

    property(claim, head) {
      const { header, twin } = checkTwin(claim.id, claim.twin, head);
      errorsAs("PROOF_PROPERTY", () => {
        checkLeafKey(claim.key);
        const proof = decodeStateProof(claim.proof);
        if (claim.leaf && !equal(claim.leaf.key, claim.key))
          fail("PROOF_PROPERTY", "it proves another entry");
        verifyLeaf(twin.propertyRoot, claim.key, claim.leaf, proof);
      });
      const leaf = claim.leaf && decodeLeaf(claim.leaf);
      const opening = claim.opening.length ? checkOpening(claim, leaf, head) : null;
      return { header, twin, key: keyText(claim.key), leaf, opening };
    },

    absent({ id, block, proof }, head) {
      const header = checkIncluded(head, block);
      errorsAs("PROOF_STATE", () =>
        verifyValue(header.stateRoot, twinKey(id), null, decodeStateProof(proof)),
      );
      return { header, id };
    },

    history(claim, head) {
      const whole = checkWholeTwin(claim, head);
      checkComplete(claim, whole.twin);
      return { ...whole, updates: errorsAs("PROOF_HISTORY", () => checkUpdates(claim)) };
    },

    silence(claim, head) {
      const [first, last] = [
        checkTwin(claim.id, claim.first, head),
        checkTwin(claim.id, claim.last, head),
      ];
      if (first.header.height >= last.header.height)
        fail("PROOF_SILENCE", "the first block is not before the last");
      if (
        first.twin.version !== last.twin.version ||
        !equal(first.twin.historyHead, last.twin.historyHead)
      ) {
        fail("PROOF_SILENCE", "its version or history changed");
      }
      return { ...last, firstHeader: first.header };
    },

    transaction(claim, head) {
      const header = checkIncluded(head, claim.block);
      return { header, ...checkOutcome(header, { ...claim, effects: [] }) };
    },

    block({ block, transactions, receipts }, head) {
      const header = checkIncluded(head, block);
      return errorsAs("PROOF_TRANSACTION", () => {
        if (!equal(treeHash(transactions), header.transactionsRoot)) {
          fail("PROOF_TRANSACTION", "the block has other transactions");
        }
        if (
          receipts.length !== transactions.length ||
          !receiptsMatch(receipts, header.receiptsRoot)
        )
          fail("PROOF_TRANSACTION", "the block has other receipts");
        const entries = receipts.map(decodeReceipt).map((receipt, i) => ({
          transaction:
            receipt.outcome === "NOT_CONSUMED" ? null : decodeTransaction(bytes(transactions[i])),
          receipt,
          effects: receipt.effects.map(decodeEffect),
        }));
        return { header, entries };
      });
    },

    state({ block, values }, head) {
      const header = checkIncluded(head, block);
      return errorsAs("PROOF_STATE", () => {
        checkOrder(
          values.map((each) => each.key),
          compare,
          "PROOF_STATE",
        );
        for (const value of values) checkValue(header, value);
        return { header, values, totals: totalsIn(values) };
      });
    },

    parts(claim, head) {
      const header = checkIncluded(head, claim.block);
      checkOrder(
        claim.twins.map((each) => utf8(each.id)),
        compare,
        "PROOF_STATE",
      );
      return { header, twins: claim.twins.map((part) => checkPart(header, part)) };
    },

    transactions(claim, head) {
      const included = claim.blocks.map((each) => ({
        header: checkIncluded(head, each.block),
        proofs: each.transactions,
      }));
      const last = included.at(-1) ?? fail("PROOF_TRANSACTION", "it shows no block");
      checkOrder(
        included.map((each) => each.header.height),
        natural,
        "PROOF_TRANSACTION",
      );
      const blocks = included.map(({ header, proofs }) => {
        const outcomes = proofs.map((each) => checkOutcome(header, each));
        const positions = proofs.map((each) =>
          positionOf(each.sides, each.receiptPath.length / HASH_SIZE),
        );
        checkOrder(positions, natural, "PROOF_TRANSACTION");
        return { header, outcomes };
      });
      return { header: last.header, blocks };
    },

    case: checkCase,
    excursion: checkExcursion,
    series: checkSeries,
    false_seal: checkFalseSeal,
  };

function checkTwin(id: string, proof: TwinProof, head: Checkpoint) {
  const header = checkIncluded(head, proof.block);
  return { header, twin: checkRecord(header, id, proof) };
}

function checkWholeTwin(claim: Omit<ClaimOf<"twin">, "kind">, head: Checkpoint) {
  const { header, twin } = checkTwin(claim.id, claim.twin, head);
  // Equal leaves pass here, and are refused below as shown twice.
  const order = (one: DisclosedLeaf, other: DisclosedLeaf) =>
    compare(one.key, other.key) ||
    compare(one.salt, other.salt) ||
    compare(one.record, other.record) ||
    -1;
  if (!isAscending(claim.leaves, order))
    fail("PROOF_PROPERTY", "its entries are not in the order of keys");
  if (
    !equal(
      errorsAs("PROOF_PROPERTY", () => propertyRoot(claim.leaves)),
      twin.propertyRoot,
    )
  ) {
    fail("PROOF_PROPERTY", "the twin's leaves lead to another property root");
  }
  return { header, twin, leaves: claim.leaves.map(decodeLeaf) };
}

/** The twin's record commits to the chain of its updates, so none can be left out, added or moved. */
function checkComplete({ id, updates }: ClaimOf<"history">, twin: TwinRecord): void {
  if (BigInt(updates.length) !== twin.version || !updates.length) {
    fail("PROOF_HISTORY", `it shows ${updates.length} updates of ${twin.version}`);
  }
  const historyHead = updates.reduce(
    (previous, it, i) =>
      domainHash(
        "history",
        previous,
        encode([id, BigInt(i + 1), it.transaction, it.operation, it.height, it.time]),
      ),
    ZERO_HASH,
  );
  if (!equal(historyHead, twin.historyHead))
    fail("PROOF_HISTORY", "its updates do not add up to the twin's history");
}

function checkUpdates(claim: ClaimOf<"history">): Update[] {
  const ids = claim.updates.map((each) => each.transaction);
  const disclosed = claim.transactions.map((each) => toHex(transactionId(each.body)));
  const isDisclosed = new Set(disclosed);
  if (
    [...new Set(ids.map(toHex))].filter((id) => isDisclosed.has(id)).join() !== disclosed.join()
  ) {
    fail("PROOF_HISTORY", "its transactions are not those of its updates");
  }
  const byId = <T extends Pick<Transaction, "id">>(items: T[]) =>
    new Map(items.map((it) => [toHex(it.id), it]));
  const transactions = byId(claim.transactions.map(checkSignatures));
  const effects = byId(checkEffects(claim.effects, ids));
  return claim.updates.map(({ transaction: id, operation: operationIndex, height, time }, i) => {
    const [transaction = null, effect = null] = [
      transactions.get(toHex(id)),
      effects.get(toHex(id)),
    ];
    const operation =
      effect?.operation ?? transaction?.body.operations[Number(operationIndex)] ?? null;
    return {
      version: BigInt(i + 1),
      id,
      operationIndex,
      height,
      blockTimeUs: time.us,
      transaction,
      effect,
      operation,
    };
  });
}
