// Keys, values and schemas as text with colours. `found` is a global regular expression for what a search has found.

import { visible } from "../lib/format.js";
import { html } from "../lib/html.js";
import { isJson, memberBefore, readable, tokens } from "../lib/json.js";

/** Longer texts get no colours, which would take an element for each word. */
const COLOURED = 60_000;
/** A cell of a list cannot show more. */
const PREVIEW = 260;
/** Characters that a preview shows before what was found. */
const CONTEXT = 24;
const MOST_MARKS = 100;
/** Bytes in a line of a hex dump. */
const DUMP_WIDTH = 8;

/** The start and the end of each match. */
function matches(text, found) {
  const spans = [];
  for (const match of found ? text.matchAll(found) : []) {
    if (spans.push([match.index, match.index + match[0].length]) === MOST_MARKS) break;
  }
  return spans;
}

/** Marks the spans of a text in the part of it that begins at `start`. */
function marked(part, spans, start = 0) {
  const out = [];
  let done = 0;
  for (const [from, to] of spans.map((span) => span.map((it) => Math.max(it - start, 0)))) {
    if (from >= part.length || to === 0) continue;
    out.push(visible(part.slice(done, from)), html`<mark>${visible(part.slice(from, to))}</mark>`);
    done = to;
  }
  return [...out, visible(part.slice(done))];
}

const plain = (text, found) => marked(text, matches(text, found));

export function Json({ text, indent, found }) {
  const all = tokens(readable(text), { indent });
  const shown = all.map(([, token]) => token).join("");
  if (text.length > COLOURED) return plain(shown, found);
  const spans = matches(shown, found);
  let end = 0;
  return all.map(([kind, token]) => {
    end += token.length;
    return html`<span class="json-${kind}">${marked(token, spans, end - token.length)}</span>`;
  });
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
  const shown = isJson(datum) ? { ...datum, text: readable(datum.text) } : datum;
  const start = startNear(found ? shown.text.search(found) : 0, shown);
  const text = shown.text.slice(start, start + PREVIEW);
  return [start > 0 && "… ", isJson(datum) ? html`<${Json} text=${text} found=${found} />` : plain(text, found)];
}

export function Datum({ datum, found, raw }) {
  if (!datum?.text) return html`<pre class="code"><${Preview} datum=${datum} /></pre>`;
  if (datum.format === "hex") return html`<pre class="code dump" tabindex="0">${hexDump(datum.text)}</pre>`;
  if (raw && datum.hex) return html`<pre class="code dump" tabindex="0">${hexDump(datum.hex)}</pre>`;
  return html`<pre class="code">${isJson(datum) && !raw ? html`<${Json} indent text=${datum.text} found=${found} />` : plain(datum.text, found)}</pre>`;
}
