// The form that writes a message, empty or filled from an existing one.

import { api, path, registry, session } from "../lib/api.js";
import { useDraft } from "../lib/draft.js";
import { sentence } from "../lib/format.js";
import { submitting, useAction, useLoad } from "../lib/hooks.js";
import { html, useState } from "../lib/html.js";
import { indented, tokens } from "../lib/json.js";
import { asShown, withEdit } from "../lib/line-breaks.js";
import { messageLink } from "../lib/route.js";
import { klamm, quoted } from "../lib/shell.js";
import { Button, Field, Input, Segments, Select } from "../ui/controls.js";
import { Card, Content } from "../ui/page.js";
import { Failure, Loaded, Notice } from "../ui/states.js";
import { withCode } from "../ui/text.js";
import { letterHeader } from "./message.js";

// A draft of a key, a value or a header has a `format` and a `text`. With a schema it also has a `subject` and perhaps a
// `message`. `first` is the draft as it was filled from an existing message, and `hex` has the bytes of a decoded one.

const SIDES = ["key", "value"];

function draftOf(datum, subject, message) {
  const { hex, text = "" } = datum ?? {};
  const format = !datum ? "null" : hex !== undefined ? "schema" : datum.format === "hex" ? "hex" : "text";
  const first = { format, text: format === "schema" ? indented(text) : text, subject, message };
  return { ...first, first, hex };
}

function isUnchanged(draft) {
  const compared = { null: [], schema: ["text", "subject", "message"] }[draft.format] ?? ["text"];
  return ["format", ...compared].every((it) => draft[it] === draft.first?.[it]);
}

/** Encoding the same JSON again could give other bytes, for example with a newer version of the schema. */
const keepsBytes = (draft) => draft.hex !== undefined && isUnchanged(draft);

/** Producers differ in how they place keys, so an unchanged key stays in its partition unless the user chooses one. */
const partitionOf = ({ key, partition, firstPartition }) => partition ?? (isUnchanged(key) ? firstPartition : "") ?? "";

function inputOf(draft) {
  const { format, text, subject, message, hex } = draft;
  if (keepsBytes(draft)) return { hex };
  if (format === "null") return null;
  return format === "schema" ? { schema: { subject, message, json: text } } : { [format]: text };
}

/** Follows a dead letter without a copy to its record. */
async function original(like, signal) {
  const get = ([topic, partition, offset]) => api(path`topics/${topic}/messages/${partition}/${offset}`, { signal });
  const message = await get(like.split(":"));
  const origin = ["topic", "partition", "offset"].map((name) => letterHeader(message, name));
  if (!origin.every(Boolean)) return { ...message, topic: like.split(":")[0] };
  return { ...(message.key || message.value ? message : await get(origin)), topic: origin[0], partition: origin[1] };
}

/** An edited Protobuf record must stay the same message of its schema. */
async function copyOf(message, side, subject, signal) {
  const datum = message[side];
  if (datum?.format !== "PROTOBUF") return draftOf(datum, subject);
  const header = message.headers.findLast(([name]) => name === `__${side}_schema_id`)?.[1];
  const like = ((header?.format === "hex" ? header.text : "") + datum.hex).slice(0, 512);
  const answer = subject && (await api(path`example?subject=${subject}&like=${like}`, { signal }).catch(() => null));
  return draftOf(datum, subject, answer?.message ?? undefined);
}

async function start({ name: topic, partitions }, like, signal) {
  const subjects = session.get().has_registry ? await registry("subjects", { signal }).catch(() => []) : [];
  const subject = (side) => (subjects.includes(`${topic}-${side}`) ? `${topic}-${side}` : undefined);
  if (like) {
    const message = await original(like, signal);
    if (message.cut) throw new Error("This message has too many headers for the form. Copy it with klamm consume.");
    const headers = message.headers
      .filter(([name]) => !name.startsWith("__dlq.errors."))
      .map(([name, datum]) => ({ name, ...draftOf(datum) }));
    const [key, value] = await Promise.all(SIDES.map((side) => copyOf(message, side, subject(side), signal)));
    const isOwn = message.topic === topic && partitions.some((it) => `${it.partition}` === `${message.partition}`);
    return { subjects, key, value, headers, firstPartition: isOwn ? `${message.partition}` : "" };
  }
  async function fresh(side) {
    const answer = subject(side) && (await api(path`example?subject=${subject(side)}`, { signal }).catch(() => null));
    return {
      format: answer ? "schema" : "text",
      text: answer ? indented(answer.example) : "",
      subject: subject(side),
      isOptional: side === "key",
    };
  }
  return { subjects, key: await fresh("key"), value: await fresh("value"), headers: [] };
}

/** An input whose `onEdit` gets the text with its original line breaks. */
function ExactInput({ value, onEdit, ...rest }) {
  const hasLines = rest.as === "textarea";
  const onInput = (event) => onEdit(withEdit(value, event.target.value, hasLines));
  return html`<${Input} value=${asShown(value, hasLines)} onInput=${onInput} ...${rest} />`;
}

function SchemaChoice({ title, draft, subjects, onChange }) {
  const { data, error } = useLoad(
    (signal) => (draft.subject ? api(path`example?subject=${draft.subject}`, { signal }) : null),
    [draft.subject],
  );
  const pairs = (names) => names.map((name) => [name, name]);
  return html`
    <div class="toolbar">
      <${Select} aria-label="Subject of the ${title}" required=${!keepsBytes(draft)} options=${[["", "Choose a subject"], ...pairs(subjects)]} value=${draft.subject ?? ""}
        onChange=${(event) => onChange({ subject: event.target.value, message: undefined })} />
      ${
        data?.format === "PROTOBUF" &&
        data.names.length > 1 &&
        html`<${Select} aria-label="Message type of the ${title}" options=${pairs(data.names)}
        value=${draft.message} onChange=${(event) => onChange({ message: event.target.value })} />`
      }
      <span class="muted">${keepsBytes(draft) ? "Unchanged, so the original bytes are sent." : data && `Encoded with version ${data.version}.`}</span>
      <span class="gap" />
      ${data && (!draft.message || draft.message === data.names[0]) && html`<button type="button" class="plain" onClick=${() => onChange({ text: indented(data.example) })}>Insert an example</button>`}
    </div>
    <${Failure} error=${error} />`;
}

function Editor({ title, rows, draft, subjects, onChange }) {
  const formats = [
    ["text", "Text"],
    ...(subjects.length || draft.hex !== undefined ? [["schema", "Schema"]] : []),
    ["hex", "Hex"],
    ["null", "Null"],
  ];
  const change = (changes) => onChange({ ...draft, ...changes });
  const placeholder = { hex: "00 ff 1a", text: draft.isOptional ? "Empty for no key" : "Text or JSON" }[draft.format];
  const choice = html`<${Segments} label="Format of the ${title.toLowerCase()}" options=${formats} value=${draft.format} onChange=${(format) => change({ format })} />`;
  return html`<${Card} title=${title} actions=${choice} padded=${draft.format !== "null"}>
    ${draft.format === "schema" && html`<${SchemaChoice} title=${title.toLowerCase()} draft=${draft} subjects=${subjects} onChange=${change} />`}
    ${
      draft.format !== "null" &&
      html`<${ExactInput} as="textarea" aria-label=${title} rows=${Math.min(18, Math.max(rows, draft.text.split("\n").length))}
      placeholder=${placeholder} value=${draft.text} onEdit=${(text) => change({ text })} />`
    }
  <//>`;
}

function Headers({ headers, onChange }) {
  const add = html`<${Button} icon="plus" onClick=${() => onChange([...headers, { name: "", format: "text", text: "" }])}>Add header<//>`;
  const row = (header, at) => {
    const change = (changes) => onChange(headers.with(at, { ...header, ...changes }));
    return html`<div class="toolbar grow">
      <${ExactInput} aria-label="Name of header ${at + 1}" placeholder="Name" value=${header.name} onEdit=${(name) => change({ name })} />
      <${ExactInput} aria-label="Value of header ${at + 1}" placeholder=${header.format === "null" ? "null" : "Value"} value=${header.text}
        onEdit=${(text) => change({ text, format: header.format === "hex" ? "hex" : "text" })} />
      ${header.format === "hex" && html`<span class="muted">hex</span>`}
      <${Button} kind="quiet" icon="close" label="Remove header ${at + 1}" onClick=${() => onChange(headers.toSpliced(at, 1))} />
    </div>`;
  };
  return html`<${Card} title="Headers" actions=${add} padded=${headers.length > 0}>${headers.map(row)}<//>`;
}

/** The record as it is sent. A newly encoded key or value has its schema id in front, so a header with the old id must go. */
function recordOf(draft) {
  const { key, value, headers } = draft;
  const partition = partitionOf(draft);
  const isStale = ({ name }) =>
    SIDES.some((side) => name === `__${side}_schema_id` && draft[side].format === "schema" && !keepsBytes(draft[side]));
  // A copied message may really have a header without a name.
  const isUnused = ({ first, name, text }) => !first && !name && !text;
  return {
    partition: partition ? Number(partition) : undefined,
    key: key.isOptional && !key.text ? null : inputOf(key),
    value: inputOf(value),
    headers: headers.filter((it) => !isStale(it) && !isUnused(it)).map((it) => [it.name, inputOf(it)]),
  };
}

/** Whether `klamm produce` encodes this JSON as it is. It takes null for a tombstone, and may look into a string. */
function isEmbeddable(json) {
  try {
    const value = JSON.parse(json);
    return value !== null && !(typeof value === "string" && /[{[]/.test(value));
  } catch {
    return false;
  }
}

/** A member of the line for `klamm produce --input json`. JSON is embedded as text, so that numbers keep their digits. */
function member(name, input) {
  if (input?.hex !== undefined) return `"${name}_hex":${JSON.stringify(input.hex)}`;
  if (!input?.schema) return `"${name}":${JSON.stringify(input?.text ?? null)}`;
  const { json } = input.schema;
  const inOneLine = tokens(json, { indent: false }).map(([, token]) => token);
  if (isEmbeddable(json)) return `"${name}":${inOneLine.join("")}`;
  const bytes = Array.from(new TextEncoder().encode(json), (byte) => String.fromCharCode(byte));
  return `"${name}_base64":"${btoa(bytes.join(""))}"`;
}

/** There is none while a subject is missing, because the form cannot be sent then. */
function commandOf(topic, record) {
  if (SIDES.some((side) => record[side]?.schema && !record[side].schema.subject)) return undefined;
  const headers = record.headers.map(([name, it]) => `{"key":${JSON.stringify(name)},${member("value", it)}}`);
  const members = [
    record.key && member("key", record.key),
    member("value", record.value),
    headers.length && `"headers":[${headers}]`,
  ];
  const line = `{${members.filter(Boolean)}}`;
  const schemas = SIDES.flatMap((side) =>
    ["subject", "message"].map((it) => [`${side}-${it}`, record[side]?.schema?.[it]]),
  );
  return `printf '%s\\n' ${quoted(line)} | ${klamm("produce", [topic], { input: "json", partition: record.partition, ...Object.fromEntries(schemas) })}`;
}

function Form({ topic, initial: { subjects, ...initial } }) {
  const [draft, setDraft] = useDraft(initial, "message");
  const [written, setWritten] = useState(null);
  const { busy, error, run } = useAction();
  const setter = (name) => (value) => setDraft((old) => ({ ...old, [name]: value }));
  async function send() {
    setWritten(null);
    setWritten(await api(path`topics/${topic.name}/messages`, { body: recordOf(draft) }));
  }
  const onKeyDown = (event) =>
    event.key === "Enter" && (event.ctrlKey || event.metaKey) && event.currentTarget.requestSubmit();
  const partitions = [["", "Chosen by the key"], ...topic.partitions.map((it) => [it.partition, it.partition])];
  return html`<${Content} narrow command=${commandOf(topic.name, recordOf(draft))}>
    <form class="stack" aria-label="New message" onSubmit=${submitting(() => run(send))} onKeyDown=${onKeyDown}>
      <${Editor} title="Key" rows=${1} draft=${draft.key} subjects=${subjects} onChange=${setter("key")} />
      <${Editor} title="Value" rows=${8} draft=${draft.value} subjects=${subjects} onChange=${setter("value")} />
      <${Headers} headers=${draft.headers} onChange=${setter("headers")} />
      <div class="stack sticky">
        ${draft.headers.some((it) => it.name.includes("\ufffd")) && html`<${Notice}>The name of a header may not be UTF-8. It is sent as it is shown.<//>`}
        <${Failure} error=${error} />
        ${
          written &&
          html`<${Notice} tone="good" action=${html`<${Button} href=${messageLink(topic.name, written.partition, written.offset)}>Show it<//>`}>
          Written to partition ${written.partition} at offset ${written.offset}.
        <//>`
        }
        ${written?.warning && html`<${Notice} tone="warn">${withCode(sentence(written.warning))}.<//>`}
        <div class="toolbar">
          <${Button} type="submit" kind="primary" icon="send" busy=${busy}>Produce<//>
          <span class="gap" />
          <${Field} label="Partition" control=${Select} options=${partitions} value=${partitionOf(draft)} onChange=${(event) => setter("partition")(event.target.value)} />
        </div>
      </div>
    </form>
  <//>`;
}

export function Produce({ topic, query }) {
  const loaded = useLoad((signal) => start(topic, query.like, signal), [query.like]);
  return loaded.data
    ? html`<${Form} key=${query.like} topic=${topic} initial=${loaded.data} />`
    : html`<${Content} narrow><${Loaded} from=${loaded} /><//>`;
}
