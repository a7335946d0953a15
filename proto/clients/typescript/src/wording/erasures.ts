/** The plain sentences of an erasure file: who has destroyed what, and who may keep a part. */

import { natural } from "../core/bytes.js";
import { greatest } from "../verify/erasures.js";
import type { Duty, VerifiedErasure } from "../verify/result.js";
import { DAY_US } from "../verify/series/days.js";
import { moment } from "./formats.js";
import { grouping, name, plural, some, when } from "./phrases.js";

const NAMED_MAX = 6;

export function* erasureSentences({
  id,
  proven,
  duties,
  confirmed,
}: VerifiedErasure): Generator<string> {
  const asked = confirmed.filter((each) => each.asked); // a retention is no erasure
  const data = `private data of twin ${name(id)} at ${paths(asked.length ? asked : confirmed)}`;
  const former = confirmed.some((each) => each.isOfAll)
    ? " Some was for all companies: any that has left was not asked, and may still have it."
    : "";
  yield `Every company that had to destroy ${data} as of ${when(proven.claim.header)} has confirmed that it did.${former}`;
  const held = duties.filter((each) => each.holds);
  const heldPaths = new Set(held.map(({ member, path }) => `${member} ${path}`));
  const parts = confirmed.flatMap((each) => {
    const lost = heldPaths.has(`${each.member} ${each.path}`)
      ? "what was taken from it"
      : "all it had";
    const expired = `any expired samples, from before ${moment(each.firstDay * DAY_US)},`;
    return [each.asked && lost, each.firstDay && expired].flatMap((part) =>
      part ? { ...each, part } : [],
    );
  });
  for (const [member, own] of sortedGroups(parts, (it) => it.member)) {
    for (const [part, group] of sortedGroups(own, (it) => it.part)) {
      const time = moment(greatest(group.map((it) => it.timeUs)));
      const mirrors = greatest(group.map((it) => it.mirrors));
      const also = mirrors ? `, also in its ${plural(mirrors, "mirror")}` : "";
      yield `${name(member)} stated on ${time} that it destroyed ${part} of ${paths(group)}${also}.`;
    }
  }
  for (const [member, own] of sortedGroups(held, (it) => it.member)) {
    yield `STILL HELD: ${name(member)} may keep data of ${paths(own)}.`;
  }
}

function sortedGroups<T>(items: readonly T[], keyOf: (item: T) => string): [string, T[]][] {
  return [...grouping(items, keyOf)].sort(([one], [other]) => natural(one, other));
}

function paths(duties: readonly Duty[]): string {
  return some([...new Set(duties.map((each) => each.path))].sort().map(name), NAMED_MAX);
}
