// Chooses how messages are shown: their decoders, and fields as columns.

import { fieldsOf, isEnvelope, payloadPaths } from "../lib/fields.js";
import { visible } from "../lib/format.js";
import { useAction, useForm, useLoad } from "../lib/hooks.js";
import { html, useState } from "../lib/html.js";
import { isJson } from "../lib/json.js";
import { setQuery } from "../lib/route.js";
import { Button, Check, Field, Select } from "../ui/controls.js";
import { Ask, Opener } from "../ui/dialog.js";
import { Failure, Loaded, Notice } from "../ui/states.js";
import { DECODERS, MOST_COLUMNS, withColumns } from "./message-query.js";
import { wholeMessage } from "./message.js";

/** Fields are suggested from this many messages. Each one that is cut for the list needs a request. */
const SAMPLES = 50;
const CUT_SAMPLES = 5;
const PAYLOAD_COLUMNS = [3, 12];
const HINTS = {
  "": "By its schema, or as JSON, text or hexadecimal digits.",
  long: "8 bytes, as Kafka’s LongSerializer writes them.",
  int: "4 bytes, as Kafka’s IntegerSerializer writes them.",
  uuid: "16 bytes.",
  protobuf: "Fields have their numbers as names, and their types are guessed.",
};

/** The fields of the listed keys, and those of the values. */
async function listedFields({ topic, rows, query }, signal) {
  const listed = rows.filter((it) => !it.gap && (it.key || it.value)).slice(0, SAMPLES);
  const cut = listed.filter((it) => it.cut).slice(0, CUT_SAMPLES);
  const whole = await Promise.all(cut.map((it) => wholeMessage(topic, it, query.decoders, signal)));
  return ["key", "value"].map((side) => {
    const data = [...whole, ...listed].map((it) => it[side]);
    return fieldsOf(data.filter((it) => it && isJson(it) && !it.cut).map((it) => it.text));
  });
}

function Decoders({ decoders: [keyas, valueas], onClose }) {
  const { values, bind } = useForm({ keyas, valueas });
  const options = [["", "Automatic"], ...Object.entries(DECODERS)];
  const choice = (label, name) =>
    html`<${Field} label=${label} control=${Select} options=${options} hint=${HINTS[values[name] ?? ""]} ...${bind(name)} />`;
  return html`<${Ask} title="Decoders" verb="Apply" action=${async () => setQuery(values)} onClose=${onClose}>
    ${choice("Show keys as", "keyas")}${choice("Show values as", "valueas")}
  <//>`;
}

function Choices({ title, fields, chosen, initial, onChange }) {
  const rows = [...initial.filter((it) => !fields.some(([path]) => path === it)).map((it) => [it, ""]), ...fields];
  const toggle = (path, isOn) => onChange(isOn ? [...chosen, path] : chosen.filter((it) => it !== path));
  const row = ([path, example]) => html`<div key=${path}>
    <${Check} checked=${chosen.includes(path)} onChange=${(isOn) => toggle(path, isOn)}><code>${visible(path)}</code><//>
    <code class="muted">${visible(example.slice(0, 80))}</code>
  </div>`;
  return (
    rows.length > 0 && html`<fieldset class="choices"><legend>${title}</legend><div>${rows.map(row)}</div></fieldset>`
  );
}

function Columns({ feed, onClose }) {
  const initial = feed.query.columns;
  const [chosen, setChosen] = useState(initial);
  const [typed, setTyped] = useState("");
  const loaded = useLoad((signal) => listedFields(feed, signal), []);
  const columns = [chosen[0], [...new Set([...chosen[1], typed.trim()])].filter(Boolean)];
  const isTooMany = columns.flat().length > MOST_COLUMNS;
  const choices = (title, at, fields) =>
    html`<${Choices} title=${title} fields=${fields[at]} chosen=${chosen[at]} initial=${initial[at]} onChange=${(paths) => setChosen(chosen.with(at, paths))} />`;
  function lists(fields) {
    if (![...fields, ...initial].some((it) => it.length))
      return html`<p class="muted">The listed messages have no fields. Binary ones may need a decoder first.</p>`;
    return html`${choices("Fields of the key", 0, fields)}${choices("Fields of the value", 1, fields)}`;
  }
  return html`<${Ask} title="Columns" verb="Apply" disabled=${isTooMany} action=${async () => setQuery(withColumns(columns))} onClose=${onClose}>
    <${Loaded} from=${loaded}>${lists}<//>
    <${Field} label="Another field of the value" placeholder="items[0].sku" value=${typed} onInput=${(event) => setTyped(event.target.value)} />
    ${isTooMany && html`<${Notice} tone="warn">Choose at most ${MOST_COLUMNS} columns.<//>`}
    ${chosen.flat().length > 0 && html`<button type="button" class="plain" onClick=${() => setChosen([[], []])}>Deselect all</button>`}
  <//>`;
}

export function Look({ feed }) {
  const { decoders, columns } = feed.query;
  return html`
    <${Opener} kind=${decoders.some(Boolean) ? "quiet chosen" : "quiet"} dialog=${(close) => html`<${Decoders} decoders=${decoders} onClose=${close} />`}>Decoders<//>
    <${Opener} kind=${columns.flat().length ? "quiet chosen" : "quiet"} dialog=${(close) => html`<${Columns} feed=${feed} onClose=${close} />`}>Columns<//>`;
}

/** Offers the payload as columns, if an envelope fills the list. */
export function EnvelopeOffer({ feed }) {
  const { busy, error, run } = useAction();
  const first = feed.rows.find((it) => it.value)?.value;
  if (feed.query.columns.flat().length || !first || !isJson(first) || !isEnvelope(first.text)) return null;
  async function show() {
    const paths = (await listedFields(feed)).map((fields) => payloadPaths(fields.map(([path]) => path)));
    setQuery(withColumns(paths.map((all, at) => all.slice(0, PAYLOAD_COLUMNS[at]))));
  }
  const action = html`<${Button} busy=${busy} onClick=${() => run(show)}>Show the payload<//>`;
  return html`<${Notice} action=${action}>These messages have an envelope.<//><${Failure} error=${error} />`;
}
