// The lag of groups over time. It is recorded only while a screen shows them.

import { count, duration } from "./format.js";

const KEPT_MS = 30 * 60_000;

const histories = new Map();

export const lagHistory = (name) => histories.get(name) ?? [];

export function recordLag({ name, at, lag, offline }) {
  if (lag != null && !Object.keys(offline).length)
    histories.set(name, [...lagHistory(name).filter(([time]) => time > at - KEPT_MS && time < at), [at, Number(lag)]]);
}

/** The age of the oldest unread message. */
export function ageText(age) {
  if (!age) return "–";
  return age.ms == null ? "unknown" : `${age.is_exact ? "" : "at least "}${duration(age.ms)}`;
}

/** A lag that leaves out offline partitions is too small. */
export const lagText = (lag, offline) => (!offline ? count(lag) : lag ? `at least ${count(lag)}` : "unknown");
