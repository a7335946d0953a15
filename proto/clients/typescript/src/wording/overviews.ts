/**
 * The overview: a proof's meaning in half a page, however much the file holds.
 *
 * A short summary is its own overview. A long history is counted instead of listed, and parts of
 * twins take a sentence a twin. Of any other long summary the overview has the beginning and the
 * warnings, and counts the warnings that do not fit. The sentences keep their order, because many
 * refer to the one before.
 */

import { say, sentences, variants } from "./catalogue.js";

const SENTENCES_MAX = 12;
const CHARACTERS_MAX = 1_500;
const MAIN_MAX = 500;
const OTHER_MAX = 300;
const CUT = "[...]";
const LISTED_MAX = 4;
const [RESTART, REJECTION] = ["a restart of the ledger", "a REJECTED request"];
/** The patterns of the sentences that must not go unnoticed, by their labels. */
const WARNINGS = new Map(variants("warning").map((it) => [it, new RegExp(say(`warning[${it}]`))]));

/** Returns half a page on a claim, given its shape and its summary, whose characters are legible. */
export function overviewOf(
  summary: readonly string[],
  kind: string,
  shape: object,
): readonly string[] {
  // The summary of a case or an erasure is written to be short, and none of it may be left out.
  if (["case", "excursion", "erasure"].includes(kind) || fits(summary)) return summary;
  const [main = "", signed = "", third = ""] = summary;
  const opening = [shortened(main, MAIN_MAX), signed];
  if (!variants("overview").includes(kind)) return excerpt(opening, summary);
  if (warningsIn(third).includes(RESTART)) opening.push(third);
  const end = closing(summary.length, [], []);
  const ranked = sentences(`overview[${kind}]`, shape).map((line, index) => ({
    rank: Number(line[0]),
    index,
    sentence: shortened(line.slice(2), OTHER_MAX),
  }));
  const kept = new Map<number, string>();
  for (const { index, sentence } of ranked.sort((one, other) => one.rank - other.rank)) {
    if (fits([...opening, ...kept.values(), sentence, end])) kept.set(index, sentence);
  }
  return [...opening, ...inOrder(kept).map(([, sentence]) => sentence), end];
}

function fits(lines: readonly string[]): boolean {
  return lines.length <= SENTENCES_MAX && lines.join("").length <= CHARACTERS_MAX;
}

function inOrder(kept: ReadonlyMap<number, string>): [number, string][] {
  return [...kept].sort(([one], [other]) => one - other);
}

/** Cuts a long sentence between words: half a number or an open quote would mislead. */
function shortened(sentence: string, lengthMax: number): string {
  if (sentence.length <= lengthMax) return sentence;
  let end = 0;
  for (const { 0: match, index } of sentence.matchAll(/"[^"]*"| /g)) {
    if (index >= lengthMax - CUT.length) break;
    if (match === " ") end = index;
  }
  return `${sentence.slice(0, end)} ${CUT}`;
}

function warningsIn(sentence: string): string[] {
  const ownWords = sentence.replace(/"[^"]*"/g, '""');
  return [...WARNINGS].flatMap(([label, pattern]) => (pattern.test(ownWords) ? label : []));
}

/** Returns whether a sentence warns. A word in capitals marks that, unless it is part of a name. */
export function isCaveat(sentence: string): boolean {
  const ownWords = sentence.replace(/"[^"]*"|UTC/g, "");
  const patterns = ["(?<![\\w/.-])[A-Z]{3,}(?![\\w/-]|\\.\\w)", ...sentences("quiet_warnings")];
  return new RegExp(patterns.join("|")).test(ownWords) || warningsIn(sentence).length > 0;
}

/** Returns whether a sentence says that the ledger rejected a request. */
export function isRejection(sentence: string): boolean {
  return warningsIn(sentence).includes(REJECTION);
}

function closing(count: number, all: readonly string[], visible: readonly string[]): string {
  const tallies = [...WARNINGS.keys()].map((key) => {
    const among = (list: readonly string[]) => list.filter((each) => each === key).length;
    return { key, count: among(all) - among(visible) };
  });
  const unseen = tallies.filter((each) => each.count > 0);
  return say("overview_end", count, unseen);
}

function excerpt(opening: readonly string[], summary: readonly string[]): string[] {
  const all = summary.map((sentence, index) => ({ sentence, index, kinds: warningsIn(sentence) }));
  const warnings = all.flatMap(({ kinds }) => kinds);
  const longestClosing = closing(summary.length, warnings, []);
  const others = all.slice(opening.length);
  const alone = [...WARNINGS.keys()]
    .filter((kind) => !sentences("warnings_in_context").includes(kind))
    .flatMap((kind) => others.filter(({ kinds }) => kinds.includes(kind)).slice(0, LISTED_MAX))
    .sort((one, other) => one.index - other.index);
  let kept = new Map<number, string>();
  for (const candidates of [alone, others]) {
    for (const { sentence, index } of candidates) {
      const more = new Map(kept).set(index, shortened(sentence, OTHER_MAX));
      if (!fits([...opening, ...withGaps(more), longestClosing])) break;
      kept = more;
    }
  }
  const visible = [...opening, ...kept.values()].flatMap(warningsIn);
  return [...opening, ...withGaps(kept), closing(summary.length, warnings, visible)];
}

/** Returns the sentences after the first two in order, and marks where some are skipped. */
function withGaps(kept: ReadonlyMap<number, string>): string[] {
  return inOrder(kept).map(([index, sentence]) =>
    index === 2 || kept.has(index - 1) ? sentence : `${CUT} ${sentence}`,
  );
}
