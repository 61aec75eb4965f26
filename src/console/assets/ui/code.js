// Keys, values and schemas as text with colours.

import { visible } from "../lib/format.js";
import { html } from "../lib/html.js";
import { isJson, memberBefore, tokens } from "../lib/json.js";

/** Longer texts get no colours, which would take an element for each word. */
const COLOURED = 60_000;
/** A cell of a list cannot show more. */
const PREVIEW = 260;
/** Characters that a preview shows before what was found. */
const CONTEXT = 24;
/** Bytes in a line of a hex dump. */
const DUMP_WIDTH = 8;

/** Like the node, it ignores only the case of ASCII letters. */
function positionOf(found, text) {
  const lower = (all) => all.replace(/[A-Z]+/g, (it) => it.toLowerCase());
  return found ? lower(text).indexOf(lower(found)) : -1;
}

/** Marks the first place at which `found` occurs. */
function marked(text, found) {
  const at = positionOf(found, text);
  if (at < 0) return visible(text);
  const end = at + found.length;
  return [visible(text.slice(0, at)), html`<mark>${visible(text.slice(at, end))}</mark>`, visible(text.slice(end))];
}

export function Json({ text, indent, found }) {
  const all = tokens(text, { indent });
  if (text.length > COLOURED) return visible(all.map(([, token]) => token).join(""));
  return all.map(([kind, token]) => html`<span class="json-${kind}">${marked(token, found)}</span>`);
}

function hexDump(digits) {
  const lines = [];
  for (let at = 0; at < digits.length; at += 2 * DUMP_WIDTH) {
    const bytes = digits.slice(at, at + 2 * DUMP_WIDTH).match(/../g);
    const letters = bytes
      .map((it) => parseInt(it, 16))
      .map((it) => (it >= 32 && it < 127 ? String.fromCharCode(it) : "·"));
    lines.push(`${bytes.join(" ").padEnd(3 * DUMP_WIDTH)} ${letters.join("")}`);
  }
  return lines.join("\n");
}

/** Where a preview begins so that it shows the text at `at`. JSON is cut only between its words. */
function startNear(at, datum) {
  if (at < 2 * CONTEXT) return 0;
  return isJson(datum) ? memberBefore(datum.text, at - CONTEXT / 2) : at - CONTEXT;
}

/** A part of a key or value, for one line. */
export function Preview({ datum, found }) {
  if (!datum) return html`<span class="absent">null</span>`;
  if (!datum.text) return html`<span class="absent">empty</span>`;
  if (datum.format === "hex")
    return html`<span class="muted">${datum.text.slice(0, PREVIEW).replace(/..(?!$)/g, "$& ")}</span>`;
  const start = startNear(positionOf(found, datum.text), datum);
  const text = datum.text.slice(start, start + PREVIEW);
  return [start > 0 && "… ", isJson(datum) ? html`<${Json} text=${text} found=${found} />` : marked(text, found)];
}

export function Datum({ datum, found, raw }) {
  if (!datum?.text) return html`<pre class="code"><${Preview} datum=${datum} /></pre>`;
  if (datum.format === "hex") return html`<pre class="code dump" tabindex="0">${hexDump(datum.text)}</pre>`;
  if (raw && datum.hex) return html`<pre class="code dump" tabindex="0">${hexDump(datum.hex)}</pre>`;
  return html`<pre class="code">${isJson(datum) && !raw ? html`<${Json} indent text=${datum.text} found=${found} />` : marked(datum.text, found)}</pre>`;
}
