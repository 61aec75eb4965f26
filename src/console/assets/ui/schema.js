// The text of a schema, and two texts side by side.

import { folded, sideBySide } from "../lib/diff.js";
import { plural, visible } from "../lib/format.js";
import { classes, html, useMemo, useState } from "../lib/html.js";
import { Json } from "./code.js";

export function SchemaText({ text, isJson }) {
  return html`<pre class="code bare">${isJson ? html`<${Json} indent text=${text} />` : visible(text)}</pre>`;
}

function Lines({ rows, isFolded }) {
  const [isOpen, setOpen] = useState(false);
  if (isFolded && !isOpen) {
    return html`<tr class="fold"><td colspan="2">
      <button type="button" class="plain" onClick=${() => setOpen(true)}>Show ${plural(rows.length, "equal line")}</button>
    </td></tr>`;
  }
  const cell = (line, changed, tag) =>
    html`<td class=${classes(changed && (line === undefined ? "void" : tag))}>${changed && line !== undefined ? html`<${tag}>${visible(line)}<//>` : visible(line ?? "")}</td>`;
  return rows.map((it) => html`<tr>${cell(it.left, it.changed, "del")}${cell(it.right, it.changed, "ins")}</tr>`);
}

/** Each side is a pair of a title and a text. */
export function Differences({ before, after }) {
  const rows = useMemo(() => sideBySide(before[1], after[1]), [before[1], after[1]]);
  return html`<table class="differences" aria-label="Differences">
    <thead><tr><th scope="col">${before[0]}</th><th scope="col">${after[0]}${!rows.some((it) => it.changed) && " (the same text)"}</th></tr></thead>
    <tbody key=${before[1] + after[1]}>${folded(rows).map((it) => html`<${Lines} ...${it} />`)}</tbody>
  </table>`;
}
