// Counts the dead letters of a share group, and sends them back.

import { api, path } from "../lib/api.js";
import { count, plural, sum, visible } from "../lib/format.js";
import { pause } from "../lib/hooks.js";
import { html, useEffect, useState } from "../lib/html.js";
import { messageLink } from "../lib/route.js";
import { klamm } from "../lib/shell.js";
import { Check } from "../ui/controls.js";
import { Ask } from "../ui/dialog.js";
import { Notice } from "../ui/states.js";
import { toast } from "../ui/toast.js";

const REASONS = 5;

export const recordsOf = ({ records }) => sum([...records.values()]);

/** Repeats a call until the run is complete, and passes the totals so far to `onTotals`. */
async function redrive(call, group, wish, signal, onTotals) {
  let totals = { records: new Map(), skipped: 0, kept: 0, reasons: [], unwritable: [] };
  for (let cursor; !totals.isDone;) {
    const answer = await api(`group/${call}${path`?name=${group}`}`, { body: { ...wish, cursor }, signal });
    const records = new Map(totals.records);
    for (const [topic, more] of Object.entries(answer.summary.records))
      records.set(topic, (records.get(topic) ?? 0) + more);
    cursor = answer.cursor;
    totals = {
      records,
      skipped: totals.skipped + answer.summary.skipped,
      kept: totals.kept + answer.summary.kept,
      reasons: [...totals.reasons, ...answer.reasons].slice(0, REASONS),
      unwritable: [...new Set([...totals.unwritable, ...answer.unwritable])],
      open: answer.open,
      dropped: answer.dropped,
      isDone: !answer.error && !Object.keys(cursor).length,
    };
    onTotals(totals);
    if (answer.error) throw new Error(answer.error.message);
    if (!totals.isDone && call === "redrive-preview") await pause(0);
  }
  return totals;
}

/** The totals of a run that sends nothing. A new `round` counts again. */
export function useCount(group, round) {
  const [state, setState] = useState({});
  useEffect(() => {
    const control = new AbortController();
    setState({});
    redrive("redrive-preview", group, {}, control.signal, (totals) => setState({ totals })).catch(
      (error) => control.signal.aborted || setState({ error }),
    );
    return () => control.abort();
  }, [group, round]);
  return state;
}

/** What redrives have done with a letter. A range without an end is the last one. */
export function stateOf({ open, dropped }, { partition, offset }) {
  const hasIt = ([start, end]) => offset >= start && (end === null || offset < end);
  if (open[partition]?.some(hasIt)) return "waiting";
  if (dropped[partition]?.ranges.some(hasIt)) return "discarded";
  return offset >= dropped[partition]?.from ? "sent back" : "sent back or discarded";
}

export function Skipped({ topic, totals: { skipped, reasons }, verb }) {
  const reason = ({ partition, offset, why }) =>
    html`<li><a href=${messageLink(topic, partition, offset)}>${partition}:${offset}</a>: ${visible(why)}</li>`;
  return (
    skipped > 0 &&
    html`<${Notice} tone="warn">
      <b>${plural(skipped, "dead letter")} ${verb} be sent back.</b>
      <ul class="findings">${reasons.map(reason)}${skipped > reasons.length && html`<li>and ${count(skipped - reasons.length)} more</li>`}</ul>
    <//>`
  );
}

/** `onEnd` gets the totals of what was sent, also after an error or when the dialog is closed early. */
export function SendBack({ group, counted, mayForget, onEnd, onClose }) {
  const [control] = useState(() => new AbortController());
  const [forgets, setForgets] = useState(false);
  const [sent, setSent] = useState();
  useEffect(() => () => control.abort(), []);
  async function action() {
    let last;
    try {
      await redrive("redrive", group, { forget_skipped: forgets }, control.signal, (it) => setSent((last = it)));
      toast(`Sent ${plural(recordsOf(last), "message")} back`);
    } finally {
      onEnd(last);
    }
  }
  const command = klamm("share redrive", [group], { execute: true, "forget-skipped": forgets });
  return html`<${Ask} title="Redrive all dead letters?" verb="Redrive" stops command=${command} action=${action} onClose=${onClose}>
    <ul class="findings">
      ${[...counted.records].map(([topic, number]) => html`<li>${counted.isDone ? "" : "At least "}<b>${plural(number, "message")}</b> to ${topic}</li>`)}
    </ul>
    <p>Each is appended to its partition again, so every group that reads the topic gets it again. Messages that you have produced again by hand are sent, too.</p>
    ${counted.unwritable.map((topic) => html`<${Notice} tone="warn">You lack the permission WRITE on topic ${topic}, so its messages are skipped.<//>`)}
    ${mayForget && html`<${Check} checked=${forgets} onChange=${setForgets}>Discard the dead letters that cannot be sent<//>`}
    ${sent && !sent.isDone && html`<p role="status">Sent ${count(recordsOf(sent))} so far. If you cancel, the next run continues from there.</p>`}
  <//>`;
}
