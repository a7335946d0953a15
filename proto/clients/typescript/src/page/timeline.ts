/** Draws the timeline: what happened when, who says so, and when the ledger recorded it. */

import { grouped, moment } from "../wording/formats.js";
import { listing, name } from "../wording/phrases.js";
import { html, sentence } from "./dom.js";
import type { Entry } from "./report.js";

/** The numbers of the entries that the charts mark too. */
export type Flags = ReadonlyMap<Entry, number>;

const LABELS: Record<Entry["kind"], string> = {
  alarm: "Alarm",
  sample: "Reading",
  value: "New value",
  link: "Linked",
  removal: "Link removed",
  closing: "Alarms closed",
  transfer: "New owner",
  custody: "Custody",
  retirement: "Retired",
  correction: "Correction",
  other: "Change",
};
const FLAGGED: readonly Entry["kind"][] = [
  "alarm",
  "sample",
  "value",
  "transfer",
  "custody",
  "retirement",
];
/** With more entries than these, ordinary changes are listed only on request. */
const ALL_LISTED_MAX = 3;

export function numbered(entries: readonly Entry[]): Flags {
  const flagged = entries.filter(({ kind }) => FLAGGED.includes(kind));
  return new Map(flagged.map((entry, index) => [entry, index + 1]));
}

export function timeline(entries: readonly Entry[], flags: Flags): HTMLElement[] {
  const titles = ["No.", "Date, as stated", "What, and who says so", "Recorded by the ledger"];
  const head = html("tr", {}, ...titles.map((title) => html("th", { scope: "col" }, title)));
  const rows = entries.map((entry) => row(entry, flags.get(entry)));
  const table = html("table", {}, html("thead", {}, head), html("tbody", {}, ...rows));
  const ordinary = rows.filter((_, index) => entries[index]?.kind === "other");
  if (rows.length <= ALL_LISTED_MAX || [0, rows.length].includes(ordinary.length)) return [table];
  const box = html("input", { type: "checkbox" });
  const note = html(
    "p",
    { class: "note" },
    `Other changes, not listed: ${grouped(ordinary.length)}.`,
  );
  const update = () => {
    for (const each of ordinary) each.hidden = !box.checked;
    note.hidden = box.checked;
  };
  box.addEventListener("change", update);
  update();
  return [table, note, html("label", {}, box, " List the other changes too")];
}

function row(entry: Entry, number: number | undefined): HTMLElement {
  const { kind, companies, statedUs, recordedUs, height } = entry;
  const title = `${LABELS[kind]}${entry.name && `: ${name(entry.name)}`}`;
  const label = `${title} · ${companies.length > 1 ? "companies" : "company"}: ${listing(companies)}`;
  const stated =
    statedUs === null ? [html("span", { class: "note" }, "not stated")] : time(statedUs);
  return html(
    "tr",
    { class: kind },
    html("td", {}, number !== undefined && html("span", { class: "badge" }, String(number))),
    html("td", { class: "date" }, narrowOnly("Date, as stated: "), ...stated),
    html(
      "td",
      {},
      html("span", { class: "label" }, ...sentence(label)),
      ...sentence(`${entry.text}.`),
      ...entry.remarks.map((each) => html("span", { class: "remark" }, " ", ...sentence(each))),
    ),
    html(
      "td",
      { class: "recorded" },
      narrowOnly("Recorded: "),
      ...time(recordedUs),
      `, block ${height}`,
    ),
  );
}

function time(timeUs: bigint): (string | HTMLElement)[] {
  const [, day, second] = /^(.*) at( .*)$/.exec(moment(timeUs)) ?? [];
  return day && second ? [day, html("br"), second] : ["outside the calendar"];
}

/** On a phone the table has no heads. */
function narrowOnly(text: string): HTMLElement {
  return html("span", { class: "narrow-only" }, text);
}
