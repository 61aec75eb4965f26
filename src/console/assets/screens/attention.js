// The groups that need attention, for the overview: stuck partitions, lag, and new dead letters.
//
// Each round checks a bounded number of groups: those with a finding, and the next ones in turn.

import { api, path } from "../lib/api.js";
import { count, duration, plural, visible } from "../lib/format.js";
import { pause } from "../lib/hooks.js";
import { html, useEffect, useState } from "../lib/html.js";
import { stillFor, stuckPartitions } from "../lib/lag.js";
import { link } from "../lib/route.js";
import { Card } from "../ui/page.js";
import { Failure, State } from "../ui/states.js";
import { Table } from "../ui/table.js";

/** Findings that are listed, and checked again in every round. */
const SHOWN = 10;
/** Further groups in one round. */
const GROUPS = 90;
/** Share groups among them. Their dead letters are read, which costs more. */
const SHARE_GROUPS = 5;
const NEW_MS = 86_400_000;
/** Commands keep their progress in such groups. They have no members, and their lag is no fault. */
const OF_COMMANDS = /^klamm-(redrive|copy-to)-/;

const place = ({ topic, partition }) => `partition ${partition} of ${topic}`;

function stuck(group) {
  const [first, ...others] = stuckPartitions(group);
  const time = duration(group.at - first.still_since);
  return `Stuck for ${time} at offset ${first.offset} in ${place(first)}${others.length ? ", and in other partitions" : ""}. Lag: ${count(group.lag)}.`;
}

/** What is wrong with a group. A lower `rank` is more urgent. */
function findingsOf(group) {
  const { name, type, at, lag, overdue, waiting, member_count, letters } = group;
  const page = (...tab) => link([type === "share" ? "queues" : "groups", name, ...tab]);
  const found = [];
  const add = (rank, kind, tone, size, text, href = page()) => found.push({ name, rank, kind, tone, size, text, href });
  // Consumers that assign their partitions themselves are no members, but their group moves.
  const isRunning = member_count > 0 || !stillFor(group);
  const atLeast = Object.keys(group.offline).length ? "At least " : "";
  const unread = atLeast + plural(lag, "unread message") + (waiting.length === 1 ? ` in ${place(waiting[0])}` : "");
  if (isRunning && stuckPartitions(group).length) add(0, "Stuck", "bad", lag, stuck(group));
  else if (member_count && overdue > 0)
    add(2, "Lagging", "warn", lag, `${unread}, ${count(overdue)} older than a minute.`);
  else if (!member_count && waiting.length) add(3, "Lagging", "warn", lag, `${unread}, and the group has no members.`);
  if (letters?.count && at - letters.timestamp < NEW_MS) {
    const text = `${letters.has_more ? "At least " : ""}${plural(letters.count, "dead letter")} not sent back, the newest ${duration(at - letters.timestamp)} old.`;
    add(1, "Dead letters", "warn", letters.count, text, page("dead-letters"));
  }
  return found;
}

class Watch {
  /** The findings of each group that has some. */
  #found = new Map();
  /** The groups whose turn has not come in this pass. */
  #consumers = [];
  #queues = [];
  total = 0;
  passes = 0;

  get left() {
    return this.#consumers.length + this.#queues.length;
  }

  get findings() {
    return [...this.#found.values()].flat().sort((a, b) => a.rank - b.rank || b.size - a.size);
  }

  async #list(signal) {
    const groups = (await api("groups", { signal })).filter((it) => !OF_COMMANDS.test(it.name));
    const names = new Set(groups.map((it) => it.name));
    for (const name of this.#found.keys()) if (!names.has(name)) this.#found.delete(name);
    // Groups with members come first, because many of the others are abandoned.
    groups.sort((a, b) => (a.state === "Empty") - (b.state === "Empty"));
    this.#consumers = groups.filter((it) => it.type !== "share").map((it) => it.name);
    this.#queues = groups.filter((it) => it.type === "share").map((it) => it.name);
    this.total = groups.length;
  }

  #note(group) {
    const findings = findingsOf(group);
    if (findings.length) this.#found.set(group.name, findings);
    else this.#found.delete(group.name);
  }

  /** `redraw` shows what is known before the dead letters are read, which can take long. */
  async round(signal, redraw) {
    if (!this.left) await this.#list(signal);
    const queues = this.#queues.splice(0, SHARE_GROUPS);
    const next = [...queues, ...this.#consumers.splice(0, GROUPS - queues.length)];
    const names = [...new Set([...this.findings.slice(0, SHOWN).map((it) => it.name), ...next])];
    const groups = names.length ? await api("group-lags?overdue=true", { body: names, signal }) : [];
    for (const name of names) if (!groups.some((it) => it.name === name)) this.#found.delete(name);
    for (const group of groups) if (group.type !== "share") this.#note(group);
    let failure;
    for (const group of groups.filter((it) => it.type === "share")) {
      redraw();
      group.letters = await api(path`group/dead-letters?name=${group.name}`, { signal }).catch((error) => {
        failure = new Error(`The dead letters of ${visible(group.name)} cannot be checked: ${error.message}`);
      });
      this.#note(group);
    }
    if (!this.left) this.passes++;
    if (failure) throw failure;
  }
}

function useWatch() {
  const [watch] = useState(() => new Watch());
  const [{ error }, setState] = useState({});
  useEffect(() => {
    const control = new AbortController();
    (async () => {
      while (!control.signal.aborted) {
        const began = Date.now();
        const error = await watch.round(control.signal, () => setState((old) => ({ ...old }))).catch((error) => error);
        if (control.signal.aborted) return;
        setState({ error });
        // The node works for this page at most a fifth of the time, unless it is very slow.
        await pause(Math.max(watch.left && !error ? 500 : 5000, 4 * Math.min(Date.now() - began, 5000)));
      }
    })();
    return () => control.abort();
  }, []);
  return { watch, error };
}

const COLUMNS = [
  { title: "Group", cell: (it) => html`<a class="clipped" href=${it.href}>${visible(it.name)}</a>` },
  { title: "Problem", extra: true, cell: (it) => html`<${State} tone=${it.tone}>${it.kind}<//>` },
  { title: "Details", main: true, wrap: true, cell: (it) => it.text },
];

export function Attention() {
  const { watch, error } = useWatch();
  const { findings, total, left, passes } = watch;
  const isChecking = !passes && left > 0;
  // The status reports a node that does not answer.
  const failure = error?.code !== 0 && html`<${Failure} error=${error} />`;
  if (!findings.length && !isChecking) return failure;
  const progress = isChecking && `Checked ${count(total - left)} of ${plural(total, "group")}`;
  return html`${failure}
    <${Card} title=${findings.length ? "Groups that need attention" : "Groups"} actions=${progress && html`<span class="muted">${progress}</span>`}>
      ${findings.length > 0 && html`<${Table} label="Groups that need attention" columns=${COLUMNS} rows=${findings.slice(0, SHOWN)} href=${(it) => it.href} />`}
      ${findings.length > SHOWN && html`<footer class="more">${count(findings.length - SHOWN)} more <a href="#/groups">Consumer groups</a><a href="#/queues">Share groups</a></footer>`}
    <//>`;
}
