// The list of `klamm doctor`, for the overview, a topic or a group.

import { api, path } from "../lib/api.js";
import { count, visible, words } from "../lib/format.js";
import { useLoad } from "../lib/hooks.js";
import { html, useState } from "../lib/html.js";
import { isSilence } from "../lib/outdated.js";
import { link } from "../lib/route.js";
import { klamm } from "../lib/shell.js";
import { Button } from "../ui/controls.js";
import { Card } from "../ui/page.js";
import { Failure, State } from "../ui/states.js";
import { Table } from "../ui/table.js";
import { withCode } from "../ui/text.js";

/** Nothing is refused or lost yet. */
const WARNINGS = ["expires_unread", "open_transaction", "dead_letters", "throttled", "lagging"];

function pageOf({ kind, group, topic }) {
  if (kind === "dead_letters") return link(["queues", group, "dead-letters"]);
  if (group) return link(["groups", group]);
  return topic && kind !== "unknown_topic" && link(["topics", topic]);
}

const subject = (it) =>
  pageOf(it)
    ? html`<a class="clipped" href=${pageOf(it)}>${visible(it.subject)}</a>`
    : html`<span class="clipped">${visible(it.subject)}</span>`;
const isNote = (it) => it.severity === "note";
const kind = (it) =>
  isNote(it)
    ? html`<span class="muted">Note: ${words(it.kind)}</span>`
    : html`<${State} tone=${WARNINGS.includes(it.kind) ? "warn" : "bad"}>${words(it.kind)}<//>`;
const details = (it) => html`<p>${visible(it.message)}</p><p class="muted">${withCode(visible(it.advice))}</p>`;

/** Shows the `first` problems, and the other findings on request. */
export function Problems({ topic, group, first = 10 }) {
  const load = (signal) => api(path`problems?topic=${topic ?? ""}&group=${group ?? ""}`, { signal });
  const { data, error } = useLoad(load, [topic, group], 3000);
  const [isWhole, setWhole] = useState(false);
  // The rest of the page reports a node that does not answer.
  if (!data) return error && !isSilence(error) && html`<div class="problems"><${Failure} error=${error} /></div>`;
  if (data.is_complete && !data.findings.length) return null;
  const { findings, notes, omitted, summary_of_notes } = data;
  const firstRows = findings.filter((it) => !isNote(it)).slice(0, first);
  const rows = isWhole ? findings : firstRows;
  const columns = [
    findings.some((it) => it.subject !== (group ?? topic)) && { title: "Subject", cell: subject },
    { title: "Problem", extra: true, cell: kind },
    { title: "Details", main: true, wrap: true, cell: details },
  ];
  const toggle =
    findings.length > firstRows.length &&
    html`<${Button} kind="quiet" onClick=${() => setWhole(!isWhole)}>${isWhole ? "Show fewer" : `Show all ${count(findings.length)}`}<//>`;
  const command = klamm("doctor", [], { topic, group, output: "json" });
  if (!rows.length && !notes.length)
    return html`<div class="problems"><div class="toolbar"><span class="muted">No problems of clients. ${summary_of_notes}.</span>
      <${Button} kind="quiet" onClick=${() => setWhole(true)}>Show notes<//></div></div>`;
  return html`<div class="problems">
    <${Card} title="Problems of clients" actions=${toggle}>
      ${rows.length > 0 && html`<${Table} label="Problems of clients" columns=${columns} rows=${rows} />`}
      ${summary_of_notes && !isWhole && html`<p class="padded muted">${summary_of_notes}.</p>`}
      ${omitted > 0 && html`<p class="padded muted">${count(omitted)} similar ones are left out. <code>${command}</code> shows more.</p>`}
      ${notes.length > 0 && html`<p class="padded muted">${notes.join(" ")}</p>`}
    <//>
  </div>`;
}
