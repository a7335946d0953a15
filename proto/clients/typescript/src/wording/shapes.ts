/** Adds to a checked claim what its templates read, but cannot compute. */

import { natural } from "../core/bytes.js";
import type { Update } from "../verify/ledger-types.js";
import type { CheckedClaim, CheckedHistory } from "../verify/result.js";
import { caseShape } from "./case.js";
import { excursionShape } from "./excursion.js";

export function shapeOf(claim: CheckedClaim): object {
  switch (claim.kind) {
    case "history":
      return { ...claim, pruned: claim.updates.filter(isPruned).length, late: late(claim) };
    case "case":
      return caseShape(claim);
    case "excursion":
      return excursionShape(claim);
    default:
      return claim;
  }
}

/** Returns whether a file has neither an update's transaction nor its effect. */
export function isPruned(update: Update): boolean {
  return !update.transaction && !update.effect;
}

/** Returns the alarms that are dated before a change which was recorded first, if any. */
function late({ updates }: CheckedHistory) {
  let latest: { update: Update; dateUs: bigint } | undefined;
  const all = updates.flatMap((update) => {
    if (isPruned(update)) return [];
    const dateUs = dateOf(update);
    if (!latest || dateUs > latest.dateUs) latest = { update, dateUs };
    if (update.operation?.kind.case !== "raiseEvent" || dateUs === latest.dateUs) return [];
    return { alarm: update, other: latest.update, spanUs: latest.dateUs - dateUs };
  });
  const worst = all.findLast(({ alarm, other }) => other.height < alarm.height) ?? all.at(-1);
  return worst && { ...worst, count: all.length };
}

/** Returns the latest date that a change's author states, or else the time of recording. */
function dateOf({ operation, blockTimeUs }: Update): bigint {
  const kind = operation?.kind;
  const timesUs = kind?.case === "record" ? kind.value.batches.flatMap((it) => it.timesUs) : [];
  const statedUs = kind?.value && "observedAtUs" in kind.value ? kind.value.observedAtUs : null;
  return timesUs.sort(natural).at(-1) ?? statedUs ?? blockTimeUs;
}
