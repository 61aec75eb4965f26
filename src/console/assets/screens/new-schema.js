// The form that checks and registers a schema.

import { path, registry } from "../lib/api.js";
import { submitting, useAction, useForm, useLoad } from "../lib/hooks.js";
import { html, useEffect, useRef, useState } from "../lib/html.js";
import { go, link } from "../lib/route.js";
import { readOnly } from "../lib/session.js";
import { klamm, quoted } from "../lib/shell.js";
import { Button, Field, Select } from "../ui/controls.js";
import { Card, Content, Page } from "../ui/page.js";
import { Differences } from "../ui/schema.js";
import { Failure, Loaded, Notice } from "../ui/states.js";
import { toast } from "../ui/toast.js";
import { TYPES, comparable, readable, referenceLines } from "./subjects.js";

const FILES = { AVRO: "schema.avsc", PROTOBUF: "schema.proto", JSON: "schema.json" };
const EXAMPLES = {
  AVRO: '{\n  "type": "record",\n  "name": "Order",\n  "fields": [{"name": "id", "type": "long"}]\n}',
  PROTOBUF: 'syntax = "proto3";\n\nmessage Order {\n  int64 id = 1;\n}',
  JSON: '{\n  "type": "object",\n  "properties": {"id": {"type": "integer"}},\n  "additionalProperties": false\n}',
};

/** Lines of the form `NAME=SUBJECT@VERSION`, as on the command line. */
function references(lines) {
  return lines.map((line) => {
    const [, name, subject, version] = line.match(/^([^=]+)=(.+)@(\d+)$/) ?? [];
    if (!name) throw new Error(`The reference “${line}” must look like shop.Address=address@2.`);
    return { name, subject, version: Number(version) };
  });
}

/** The registry's messages have the form of Confluent's. These are the parts for people. */
function reasons(messages = []) {
  const parts = messages.map((it) => it.match(/description:'(.*)', additionalInfo:'(.*)'}$/s)).filter(Boolean);
  const explained = parts.map(([, problem, advice]) => html`${problem}.<p class="muted">${advice}.</p>`);
  return explained.length ? explained : messages;
}

/** Errors that are not about compatibility have other messages. */
const isConflict = (message) => /^\{|incompatible/.test(message);

function Verdict({ is_compatible, messages, existingVersion, warnings }) {
  const list = (items) => html`<ul class="findings">${items.map((it) => html`<li>${it}</li>`)}</ul>`;
  if (!is_compatible) {
    const isInvalid = messages[0].startsWith("Invalid schema");
    const title = messages.some(isConflict) ? "Not compatible." : isInvalid ? "Not a valid schema." : "Not accepted.";
    return html`<${Notice} tone="bad"><b>${title}</b>${list(reasons(messages))}<//>`;
  }
  if (existingVersion)
    return html`<${Notice}><b>This is already version ${existingVersion}.</b> Registering it again changes nothing.<//>`;
  if (warnings.length)
    return html`<${Notice} tone="warn"><b>The subject accepts this schema, but it can break consumers.</b>${list(warnings)}<//>`;
  return html`<${Notice} tone="good"><b>Compatible.</b> The subject accepts this schema.<//>`;
}

/** The command gets the text of the form, so that it works without a file. */
function commandOf(verb, { subject, schema, schemaType }, reference) {
  const name = subject || "SUBJECT";
  if (!schema.trim()) return klamm(`schema ${verb}`, [name, FILES[schemaType]], { reference });
  const text = schemaType === "PROTOBUF" ? schema : schema.replace(/\n[ \t]*/g, "");
  const command = klamm(`schema ${verb}`, [name, "-"], { format: schemaType.toLowerCase(), reference });
  return `printf %s ${quoted(text)} | ${command}`;
}

function Form({ latest }) {
  const { values, bind } = useForm(
    {
      subject: latest?.subject ?? "",
      schemaType: latest?.schemaType ?? "AVRO",
      schema: latest ? readable(latest) : "",
      references: referenceLines(latest ?? {}).join("\n"),
    },
    "schema",
  );
  const [checked, setChecked] = useState({});
  const { busy, error, run } = useAction();
  const { schema, schemaType } = values;
  // With a space at its end, a subject would look like another one, and escape that one's compatibility check.
  const subject = latest?.subject ?? values.subject.trim();
  const verdict = checked.values === values && checked.verdict;
  const isWarned = verdict?.warnings?.length > 0;
  const lines = values.references
    .split("\n")
    .map((it) => it.trim())
    .filter(Boolean);
  const post = (address) => registry(address, { body: { schema, schemaType, references: references(lines) } });
  /** Returns whether to register the schema now. A warning must have been on the screen before. */
  async function check() {
    const answer = await post(path`compatibility/subjects/${subject}/versions?verbose=true&dryRun=true`);
    setChecked({ values, verdict: answer });
    return answer.is_compatible && !answer.existingVersion && (isWarned || !answer.warnings.length);
  }
  async function register() {
    // The check explains a refusal better. It needs another right, so the registration decides if it fails.
    if (!(await check().catch(() => true))) return;
    const { id } = await post(path`subjects/${subject}/versions`);
    toast(`Registered with id ${id}`);
    go(link(["schemas", subject]));
  }
  const buttons = useRef();
  useEffect(() => {
    if (verdict) buttons.current.scrollIntoView({ block: "nearest" });
  }, [verdict]);
  return html`<${Content} narrow command=${commandOf(verdict && !busy ? "check" : "register", { ...values, subject }, lines)}>
    <form class="stack" onSubmit=${submitting(() => run(register))}>
      <${Card} padded>
        <div class="columns">
          <${Field} label="Subject" required pattern=".*\\S.*" readonly=${Boolean(latest)} placeholder="orders-value" hint="Usually the topic’s name with -value or -key." ...${bind("subject")} />
          <${Field} label="Type" control=${Select} options=${Object.entries(TYPES)} ...${bind("schemaType")} />
        </div>
        <${Field} label="Schema" as="textarea" required rows="16" placeholder=${EXAMPLES[schemaType]} ...${bind("schema")} />
        <${Field} label="References" as="textarea" rows=${Math.max(1, lines.length)} placeholder="shop.Address=address@2"
          hint="Other schemas that this one uses, one in each line: NAME=SUBJECT@VERSION." ...${bind("references")} />
      <//>
      <${Failure} error=${error} />
      ${verdict && html`<${Verdict} ...${verdict} />`}
      <div class="actions" ref=${buttons}>
        <${Button} type="submit" kind="primary" busy=${busy} disabled=${readOnly()}>${isWarned ? "Register anyway" : "Register"}<//>
        <${Button} onClick=${(event) => event.target.form.reportValidity() && run(check)}>Check compatibility<//>
      </div>
    </form>
    ${verdict && latest && html`<${Card}><${Differences} before=${[`Version ${latest.version}`, comparable(latest)]} after=${["New", comparable({ schema, schemaType, references: references(lines) })]} /><//>`}
  <//>`;
}

export function NewSchema({ query: { subject } }) {
  const loaded = useLoad(
    (signal) => (subject ? registry(path`subjects/${subject}/versions/latest`, { signal }) : null),
    [subject],
  );
  return html`<${Page} title=${subject ? "New version" : "New schema"} parent=${subject ? [link(["schemas", subject]), subject] : ["#/schemas", "Schemas"]}>
    ${loaded.data === undefined ? html`<${Content} narrow><${Loaded} from=${loaded} /><//>` : html`<${Form} key=${subject} latest=${loaded.data} />`}
  <//>`;
}
