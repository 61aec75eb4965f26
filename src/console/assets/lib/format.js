// Numbers, sizes and times as people read them.

const NONE = "–";
const whole = new Intl.NumberFormat("en-US");
const brief = new Intl.NumberFormat("en-US", { notation: "compact", maximumSignificantDigits: 3 });

export const count = (number) => (number == null ? NONE : whole.format(number));
export const compact = (number) => (number == null ? NONE : brief.format(number));
export const plural = (number, noun) => `${count(number)} ${noun}${number === 1 ? "" : "s"}`;
export const sum = (numbers) => numbers.reduce((total, number) => total + (number ?? 0), 0);

export function rate(perSecond) {
  if (perSecond == null) return NONE;
  if (perSecond > 0 && perSecond < 1 / 60) return `${compact(perSecond * 3600)}/h`;
  return perSecond > 0 && perSecond < 1 ? `${compact(perSecond * 60)}/min` : `${compact(perSecond)}/s`;
}

export function size(bytes) {
  if (bytes == null) return NONE;
  const power = Math.min(5, Math.floor(Math.log2(Math.max(bytes, 1)) / 10));
  return power ? `${(bytes / 1024 ** power).toFixed(1)} ${"KMGTP"[power - 1]}iB` : `${bytes} B`;
}

export function duration(ms) {
  const seconds = Math.max(0, Math.floor(ms / 1000));
  if (seconds < 60) return `${seconds} s`;
  if (seconds < 7200) return `${Math.floor(seconds / 60)} min`;
  return seconds < 172_800 ? `${Math.floor(seconds / 3600)} h` : `${count(Math.floor(seconds / 86_400))} days`;
}

/** In UTC. Producers can send timestamps that are no date; those stay numbers. */
export function utc(ms) {
  const date = new Date(Number(ms));
  return ms < 0 || Number.isNaN(date.getTime()) ? String(ms) : date.toISOString();
}

/** In the browser's time zone: `2024-05-01 10:30:00.000`. */
export function localTime(ms) {
  if (ms < 0) return NONE;
  const shifted = ms - new Date(Number(ms)).getTimezoneOffset() * 60_000;
  return Number.isNaN(shifted) ? String(ms) : utc(Math.max(shifted, 0)).replace("T", " ").replace("Z", "");
}

/** The browser's offset from UTC at that time: `+02:00`. */
export function zone(ms) {
  const minutes = -new Date(Number(ms)).getTimezoneOffset();
  if (Number.isNaN(minutes) || ms < 0) return "";
  const [hours, rest] = [Math.floor(Math.abs(minutes) / 60), Math.abs(minutes) % 60];
  return `${minutes < 0 ? "-" : "+"}${String(hours).padStart(2, "0")}:${String(rest).padStart(2, "0")}`;
}

/** The first `length` characters of the local time, and its zone. Commands read that as the same time. */
export const zonedTime = (ms, length = 19) => (zone(ms) ? localTime(ms).slice(0, length) + zone(ms) : localTime(ms));

/** Converts between a time in a link and the value of an input of the type `datetime-local`. */
export const toInput = (time) =>
  Date.parse(time) >= 0 ? localTime(Date.parse(time)).slice(0, 19).replace(" ", "T") : "";
export const fromInput = (value) => (Date.parse(value) >= 0 ? utc(Date.parse(value)).replace(".000", "") : "");

/** `PreparingRebalance` and `DESCRIBE_CONFIGS` in plain words. */
export const words = (name) =>
  sentence(
    name
      .replace(/([a-z])([A-Z])/g, "$1 $2")
      .replaceAll("_", " ")
      .toLowerCase(),
  );
export const sentence = (text) => text.charAt(0).toUpperCase() + text.slice(1);

/** Escapes the characters that are invisible, or that reorder the text around them. */
export const visible = (text) =>
  text.replace(
    /[\0-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\u200b\u202a-\u202e\u2066-\u2069\ufeff]/g,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );

/** Whether a name contains all words of a filter. */
export function matcher(filter = "") {
  const wanted = filter.toLowerCase().split(/\s+/);
  return (name) => wanted.every((word) => name.toLowerCase().includes(word));
}
