/** Gives the evidence for an alarm the shape that its templates read. */

import { natural } from "../core/bytes.js";
import {
  begun,
  custodiansOf,
  GAP_US,
  greatest,
  least,
  legAt,
  sharesOf,
  sum,
  worst,
} from "../verify/excursions/episodes.js";
import { insertions } from "../verify/excursions/insertions.js";
import {
  type CheckedExcursion,
  type Episode,
  holesOf,
  isOnlyWithheld,
  leading,
} from "../verify/excursions/result.js";
import { joined } from "../verify/excursions/withheld.js";

export function excursionShape(it: CheckedExcursion): object {
  const [{ readings, legs }, figures] = [it, leading(it)];
  const timesUs = readings.current
    .flatMap((at) => (at.value === null ? [] : at.timeUs))
    .sort(natural);
  const shares = (episode: Episode) => sharesOf(episode, legs);
  return {
    ...it,
    timesUs,
    leading: figures,
    leaves: it.states.flatMap(({ leaves }) => leaves),
    samples: readings.current,
    corrections: readings.corrections,
    private: readings.private,
    withheld: readings.withheld.map((at) => ({ ...begun(at.fromUs, null), untilUs: at.toUs })),
    isOnlyWithheld: isOnlyWithheld(readings),
    isAsRecorded: figures === it.recorded,
    worst: it.judge && worst(it.judge, [figures.peak, ...figures.shorter.map((each) => each.peak)]),
    unreadUs: unreadUs(it, timesUs),
    uncertainUs: uncertainUs(it, timesUs),
    unseenWith: unseenWith(it),
    doubt: doubt(it),
    shares,
    heldBy: (episodes: Episode[]) => custodiansOf(episodes.flatMap(shares)),
  };
}

/** Returns another custodian's leg with the last good reading, if a gap follows that. */
function unseenWith(it: CheckedExcursion) {
  const { excursions, shares } = leading(it);
  const [first] = excursions;
  if (!first || first.previousUs === null || first.startUs - first.previousUs <= GAP_US) return;
  const leg = it.legs[legAt(it.legs, first.previousUs)];
  return leg?.custodian === shares[0]?.leg.custodian ? undefined : leg;
}

/** Returns the first possible insertion, and prefers one whose author is proven. */
function doubt(it: CheckedExcursion) {
  const layers = [it.current, it.recorded].map((each) =>
    each && it.judge ? [...each.excursions, ...each.shorter] : [],
  );
  const all = layers.flatMap((each) => insertions(it.readings, each));
  const first = all.find((each) => each.others.length) ?? all[0];
  return first && { ...first, startUs: layers.flat()[0]?.startUs };
}

/** Returns for how long the excursions lie where a reading that is not shown may hold. */
function uncertainUs(it: CheckedExcursion, timesUs: readonly bigint[]): bigint {
  const holes = joined(
    holesOf(it.readings).map(({ fromUs, toUs }) => ({
      fromUs,
      toUs: timesUs.find((each) => each >= toUs) ?? it.toUs,
    })),
  );
  const within = ({ startUs, untilUs }: Episode) =>
    holes.map((at) => greatest(least(untilUs, at.toUs) - greatest(startUs, at.fromUs), 0n));
  return [leading(it), it.current]
    .map(({ excursions }) => sum(excursions.flatMap(within)))
    .reduce(greatest);
}

/**
 * Returns the length of the period's gaps, in which an excursion would have gone unseen.
 *
 * The periods of other readers do not count.
 */
function unreadUs(it: CheckedExcursion, timesUs: readonly bigint[]): bigint {
  const { toUs, withheld } = it.readings;
  const lengthsUs = timesUs.map((startUs, at) => {
    const endUs = timesUs[at + 1] ?? toUs;
    const overlapsUs = withheld.map(
      (gap) => least(endUs, gap.toUs) - greatest(startUs, gap.fromUs),
    );
    return endUs - startUs - sum(overlapsUs.filter((each) => each > 0n));
  });
  return sum(lengthsUs.filter((each) => each > GAP_US));
}
