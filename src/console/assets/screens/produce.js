// The form that writes a message, empty or filled from an existing one.

import { api, path, registry, session } from "../lib/api.js";
import { submitting, useAction, useLoad } from "../lib/hooks.js";
import { html, useState } from "../lib/html.js";
import { indented } from "../lib/json.js";
import { messageLink } from "../lib/route.js";
import { klamm, quoted } from "../lib/shell.js";
import { Button, Field, Input, Segments, Select } from "../ui/controls.js";
import { Card, Content } from "../ui/page.js";
import { Failure, Loaded, Notice } from "../ui/states.js";
import { letterHeader } from "./message.js";

// A draft of a key, a value or a header has a `format` and a `text`. With a schema it also has a `subject`, and the `hex` of
// the original until it is edited.

function draftOf(datum, subject) {
  if (!datum) return { format: "null", text: "", subject };
  if (datum.hex) return { format: "schema", text: indented(datum.text), subject, hex: datum.hex };
  return { format: datum.format === "hex" ? "hex" : "text", text: datum.text, subject };
}

function inputOf({ format, text, subject, message, hex }) {
  if (hex || format === "null") return hex ? { hex } : null;
  return format === "schema" ? { schema: { subject, message, json: text } } : { [format]: text };
}

/** Follows a dead letter without a copy to its record. */
async function original(like, signal) {
  const get = ([topic, partition, offset]) => api(path`topics/${topic}/messages/${partition}/${offset}`, { signal });
  const message = await get(like.split(":"));
  const origin = ["topic", "partition", "offset"].map((name) => letterHeader(message, name));
  return !message.key && !message.value && origin.every(Boolean) ? get(origin) : message;
}

async function start(topic, like, signal) {
  const subjects = session.get().has_registry ? await registry("subjects", { signal }).catch(() => []) : [];
  const subject = (side) => (subjects.includes(`${topic}-${side}`) ? `${topic}-${side}` : undefined);
  if (like) {
    const { key, value, headers } = await original(like, signal);
    const own = headers
      .filter(([name]) => !name.startsWith("__dlq.errors."))
      .map(([name, datum]) => ({ name, ...draftOf(datum) }));
    return { subjects, key: draftOf(key, subject("key")), value: draftOf(value, subject("value")), headers: own };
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

function SchemaChoice({ title, draft, subjects, onChange }) {
  const { data, error } = useLoad(
    (signal) => (draft.subject ? api(path`example?subject=${draft.subject}`, { signal }) : null),
    [draft.subject],
  );
  const pairs = (names) => names.map((name) => [name, name]);
  return html`
    <div class="toolbar">
      <${Select} aria-label="Subject of the ${title}" required=${!draft.hex} options=${[["", "Choose a subject"], ...pairs(subjects)]} value=${draft.subject ?? ""}
        onChange=${(event) => onChange({ subject: event.target.value, message: undefined })} />
      ${
        data?.format === "PROTOBUF" &&
        data.names.length > 1 &&
        html`<${Select} aria-label="Message type of the ${title}" options=${pairs(data.names)}
        value=${draft.message} onChange=${(event) => onChange({ message: event.target.value })} />`
      }
      <span class="muted">${draft.hex ? "Unchanged, so the original bytes are sent." : data && `Encoded with version ${data.version}.`}</span>
      <span class="gap" />
      ${data && !draft.message && html`<button type="button" class="plain" onClick=${() => onChange({ text: indented(data.example) })}>Insert an example</button>`}
    </div>
    <${Failure} error=${error} />`;
}

function Editor({ title, rows, draft, subjects, onChange }) {
  const formats = [
    ["text", "Text"],
    ...(subjects.length || draft.hex ? [["schema", "Schema"]] : []),
    ["hex", "Hex"],
    ["null", "Null"],
  ];
  const change = (changes) => onChange({ ...draft, hex: undefined, ...changes });
  const placeholder = { hex: "00 ff 1a", text: draft.isOptional ? "Empty for no key" : "Text or JSON" }[draft.format];
  const choice = html`<${Segments} label="Format of the ${title.toLowerCase()}" options=${formats} value=${draft.format} onChange=${(format) => change({ format })} />`;
  return html`<${Card} title=${title} actions=${choice} padded=${draft.format !== "null"}>
    ${draft.format === "schema" && html`<${SchemaChoice} title=${title.toLowerCase()} draft=${draft} subjects=${subjects} onChange=${change} />`}
    ${
      draft.format !== "null" &&
      html`<${Input} as="textarea" aria-label=${title} rows=${Math.min(18, Math.max(rows, draft.text.split("\n").length))}
      placeholder=${placeholder} value=${draft.text} onInput=${(event) => change({ text: event.target.value })} />`
    }
  <//>`;
}

function Headers({ headers, onChange }) {
  const add = html`<${Button} icon="plus" onClick=${() => onChange([...headers, { name: "", format: "text", text: "" }])}>Add header<//>`;
  const row = (header, at) => {
    const change = (changes) => onChange(headers.with(at, { ...header, ...changes }));
    return html`<div class="toolbar grow">
      <${Input} aria-label="Name of header ${at + 1}" placeholder="Name" value=${header.name} onInput=${(event) => change({ name: event.target.value })} />
      <${Input} aria-label="Value of header ${at + 1}" placeholder=${header.format === "null" ? "null" : "Value"} value=${header.text}
        onInput=${(event) => change({ text: event.target.value, format: header.format === "hex" ? "hex" : "text" })} />
      ${header.format === "hex" && html`<span class="muted">hex</span>`}
      <${Button} kind="quiet" icon="close" label="Remove header ${at + 1}" onClick=${() => onChange(headers.toSpliced(at, 1))} />
    </div>`;
  };
  return html`<${Card} title="Headers" actions=${add} padded=${headers.length > 0}>${headers.map(row)}<//>`;
}

/** The record as it is sent. A newly encoded key or value has its schema id in front, so a header with the old id must go. */
function recordOf({ key, value, headers, partition }) {
  const isStale = ({ name }) =>
    Object.entries({ key, value }).some(
      ([side, it]) => name === `__${side}_schema_id` && it.format === "schema" && !it.hex,
    );
  return {
    partition: partition ? Number(partition) : undefined,
    key: key.isOptional && !key.text ? null : inputOf(key),
    value: inputOf(value),
    headers: headers.filter((it) => !isStale(it)).map((it) => [it.name, inputOf(it)]),
  };
}

function commandOf(topic, record) {
  const base64 = (hex) =>
    btoa((hex.match(/[0-9a-f]{2}/gi) ?? []).map((it) => String.fromCharCode(parseInt(it, 16))).join(""));
  const field = (name, it) =>
    it?.hex === undefined
      ? { [name]: it?.text ?? it?.schema?.json.replace(/\n\s*/g, "") ?? null }
      : { [`${name}_base64`]: base64(it.hex) };
  const headers = record.headers.length
    ? record.headers.map(([key, it]) => ({ key, ...field("value", it) }))
    : undefined;
  const line = JSON.stringify({
    ...(record.key && field("key", record.key)),
    ...field("value", record.value),
    headers,
  });
  const schemas = ["key", "value"].flatMap((side) =>
    ["subject", "message"].map((it) => [`${side}-${it}`, record[side]?.schema?.[it]]),
  );
  return `printf '%s\\n' ${quoted(line)} | ${klamm("produce", [topic], { input: "json", partition: record.partition, ...Object.fromEntries(schemas) })}`;
}

function Form({ topic, initial: { subjects, ...initial } }) {
  const [draft, setDraft] = useState(initial);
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
        <${Failure} error=${error} />
        ${
          written &&
          html`<${Notice} tone="good" action=${html`<${Button} href=${messageLink(topic.name, written.partition, written.offset)}>Show it<//>`}>
          Written to partition ${written.partition} at offset ${written.offset}.
        <//>`
        }
        <div class="toolbar">
          <${Button} type="submit" kind="primary" icon="send" busy=${busy}>Produce<//>
          <span class="gap" />
          <${Field} label="Partition" control=${Select} options=${partitions} value=${draft.partition ?? ""} onChange=${(event) => setter("partition")(event.target.value)} />
        </div>
      </div>
    </form>
  <//>`;
}

export function Produce({ topic, query }) {
  const loaded = useLoad((signal) => start(topic.name, query.like, signal), [query.like]);
  return loaded.data
    ? html`<${Form} key=${query.like} topic=${topic} initial=${loaded.data} />`
    : html`<${Content} narrow><${Loaded} from=${loaded} /><//>`;
}
