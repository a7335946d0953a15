/** Numbers, times and untrusted text, each written exactly as the Python package writes it. */

// Signs of units, then Latin, Greek, Cyrillic, Japanese, Chinese and Korean letters. All are
// visible and run from left to right.
const LETTERS =
  "\u00a3\u00a7\u00b0-\u00b3\u00b5\u20ac\u00c0-\u017f\u0391-\u03a1\u03a3-\u03ce\u0400-\u045f" +
  "\u3041-\u3096\u30a1-\u30fc\u4e00-\u9fff\uac00-\ud7a3";
const ILLEGIBLE = new RegExp(`[^ -~${LETTERS}]`, "gu");
// Two apostrophes look like a double quote, and a run of spaces can wrap into a line of its own.
const MISLEADING = new RegExp(`[^ -~${LETTERS}]|["\\\\\`]|(?<=')'|(?<= ) `, "gu");

/** The first microsecond of the year 1, and that of the year 10000. */
const CALENDAR_START_US = -62_135_596_800_000_000n;
const CALENDAR_END_US = 253_402_300_800_000_000n;
/** A mean from one size to another is rounded to such fractions. */
const MEAN_SCALES = [
  { least: 1, limit: 1e12, scale: 100 },
  { least: 0.01, limit: 1, scale: 10_000 },
];
const MONTHS =
  "January February March April May June July August September October November December".split(
    " ",
  );

/** Returns a line in which no character can control a terminal, hide, or reorder others. */
export function legible(line: string): string {
  return line.replace(ILLEGIBLE, byNumber);
}

/** Returns a whole text between double quotes. Different ones stay different. */
export function legibleQuote(text: string): string {
  return `"${text.replace(MISLEADING, byNumber)}"`;
}

function byNumber(character: string): string {
  const digits = (character.codePointAt(0) ?? 0).toString(16);
  return digits.length <= 4 ? `\\u${digits.padStart(4, "0")}` : `\\U${digits.padStart(8, "0")}`;
}

/** Returns a text of at most `lengthMax` code points; one that was cut ends in three dots. */
export function shortened(text: string, lengthMax: number): string {
  const characters = [...text];
  return characters.length <= lengthMax
    ? text
    : `${characters.slice(0, lengthMax - 3).join("")}...`;
}

/** Returns `1,200`, whatever the locale. */
export function grouped(count: bigint | number): string {
  return String(count).replace(/\B(?=(\d{3})+$)/g, ",");
}

/** Returns the shortest digits of a float, which never look like an integer: `13.0`, `1e+16`. */
export function floatText(number: number): string {
  if (Number.isNaN(number)) return "nan";
  if (number < 0 || Object.is(number, -0)) return `-${floatText(-number)}`;
  if (number === Infinity) return "inf";
  if (number !== 0 && (number < 1e-4 || number >= 1e16)) {
    return number.toExponential().replace(/(?<=e.)\d$/, "0$&");
  }
  return Number.isInteger(number) ? `${number}.0` : String(number);
}

/** Returns a sum or a mean in 15 digits: the others are only its rounding errors. */
export function rounded(number: number): string {
  if (Number.isInteger(number)) return floatText(number);
  // `toPrecision` rounds an exact half away from zero, but Python rounds it to the even digit.
  const half = /^(-?\d\.\d{13}[02468])50+(e.*)$/.exec(number.toExponential(100));
  return floatText(Number(half ? `${half[1]}${half[2]}` : number.toPrecision(15)));
}

/** Returns a mean in few digits. */
export function roughly(number: number): string {
  const size = Math.abs(number);
  const scale = MEAN_SCALES.find(({ least, limit }) => least <= size && size < limit)?.scale;
  return rounded(scale ? Math.floor(number * scale + 0.5) / scale : number);
}

/** Returns the day in UTC, such as `17 December 2026`. */
export function day(timeUs: bigint): string {
  const time = inCalendar(timeUs);
  if (!time) return `a day outside the calendar (${timeUs} microseconds from 1970)`;
  return `${time.getUTCDate()} ${MONTHS[time.getUTCMonth()]} ${time.getUTCFullYear()}`;
}

/** Returns the day and the second, such as `17 December 2026 at 08:00:07 UTC`. */
export function moment(timeUs: bigint): string {
  const time = inCalendar(timeUs);
  return day(timeUs) + (time ? ` at ${time.toISOString().slice(11, 19)} UTC` : "");
}

/** Returns a time for the technical details, such as `2026-12-17T08:00:07.000+00:00`. */
export function timeText(timeUs: bigint): string {
  return inCalendar(timeUs)?.toISOString().replace("Z", "+00:00") ?? `${timeUs} us`;
}

function inCalendar(timeUs: bigint): Date | undefined {
  if (timeUs < CALENDAR_START_US || timeUs >= CALENDAR_END_US) return undefined;
  // Counted from the start, so that the division rounds down before 1970 too.
  return new Date(Number((timeUs - CALENDAR_START_US) / 1000n + CALENDAR_START_US / 1000n));
}
