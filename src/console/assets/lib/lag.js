// The lag of groups over time. It is recorded only while a screen shows them.

import { count } from "./format.js";

const KEPT_MS = 30 * 60_000;
/** Consumers commit every five seconds by default, so shorter pauses mean nothing. */
const STILL_MS = 30_000;

const histories = new Map();

export const lagHistory = (name) => histories.get(name) ?? [];

export function recordLag({ name, at, lag, offline }) {
  if (lag != null && !Object.keys(offline).length)
    histories.set(name, [...lagHistory(name).filter(([time]) => time > at - KEPT_MS && time < at), [at, Number(lag)]]);
}

/** For how long a group with lag has not moved; 0 if it has moved lately. */
export const stillFor = ({ lag, at, still_since }) => (lag > 0 && at - still_since >= STILL_MS ? at - still_since : 0);

/** The partitions with lag in which a group has not moved lately, the longest first. */
export const stuckPartitions = ({ at, waiting = [] }) => waiting.filter((it) => at - it.still_since >= STILL_MS);

/** A lag that leaves out offline partitions is too small. */
export const lagText = (lag, offline) => (!offline ? count(lag) : lag ? `at least ${count(lag)}` : "unknown");
