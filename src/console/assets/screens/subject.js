// A subject: its versions, their differences, and what uses them.

import { api, path, registry } from "../lib/api.js";
import { plural, visible, words, zonedTime } from "../lib/format.js";
import { useForm, useLoad } from "../lib/hooks.js";
import { html } from "../lib/html.js";
import { go, link, setQuery } from "../lib/route.js";
import { readOnly } from "../lib/session.js";
import { klamm } from "../lib/shell.js";
import { Button, Copy, Field, Select } from "../ui/controls.js";
import { Ask, Opener } from "../ui/dialog.js";
import { Card, Content, Page } from "../ui/page.js";
import { Differences, SchemaText } from "../ui/schema.js";
import { Loaded } from "../ui/states.js";
import { toast } from "../ui/toast.js";
import { TYPES, comparable, readable } from "./subjects.js";

const LEVELS = {
  BACKWARD: "Consumers with a new version can read what was written with the previous one.",
  BACKWARD_TRANSITIVE: "Consumers with a new version can read what was written with any earlier one.",
  FORWARD: "Consumers with the previous version can read what is written with a new one.",
  FORWARD_TRANSITIVE: "Consumers with any earlier version can read what is written with a new one.",
  FULL: "A new version and the previous one can read each other’s messages.",
  FULL_TRANSITIVE: "A new version and all earlier ones can read each other’s messages.",
  NONE: "Every valid schema is accepted, even if consumers cannot read its messages.",
};

function ChangeLevel({ name, level, reload, onClose }) {
  const { values, bind } = useForm({ level });
  const action = () =>
    registry(path`config/${name}`, { method: "PUT", body: { compatibility: values.level } }).then(reload);
  const command = klamm("schema compatibility", [name], { set: values.level.toLowerCase().replace("_", "-") });
  return html`<${Ask} title="Compatibility of ${visible(name)}" verb="Change" command=${command} action=${action} onClose=${onClose}>
    <${Field} label="Level" control=${Select} options=${Object.keys(LEVELS).map((it) => [it, words(it)])} hint=${LEVELS[values.level]} ...${bind("level")} />
  <//>`;
}

function Compatibility({ name }) {
  const { data, reload } = useLoad((signal) => registry(path`config/${name}?defaultToGlobal=true`, { signal }), [name]);
  const level = data?.compatibilityLevel;
  const dialog = (close) => html`<${ChangeLevel} name=${name} level=${level} reload=${reload} onClose=${close} />`;
  return (
    level &&
    html`<${Card} title="Compatibility" padded actions=${html`<${Opener} changes kind="quiet" dialog=${dialog}>Change<//>`}>
    <p><b>${words(level)}.</b> <span class="muted">${LEVELS[level]}</span></p>
  <//>`
  );
}

/** The registry does not know topics. Serializers name a subject after the topic: with `-key`, `-value`, or a record's full name. */
const usesSubject = (topic, subject) =>
  subject.startsWith(`${topic}-`) && /^(key|value|\w+(\.\w+)+)$/.test(subject.slice(topic.length + 1));

function Uses({ name, schema }) {
  const topics = useLoad((signal) => api("topics", { signal }), []).data?.filter((it) => usesSubject(it.name, name));
  const others = useLoad(
    (signal) => registry(path`schemas/ids/${schema.id}/versions?subject=${name}`, { signal }),
    [schema.id],
  ).data;
  const version = (it) =>
    html`<a href=${link(["schemas", it.subject], { version: it.version })}>${visible(it.subject)}, version ${it.version}</a>`;
  const list = (title, all = []) =>
    all.length > 0 && html`<dt>${title}</dt><dd>${all.map((it) => html`<div>${it}</div>`)}</dd>`;
  return html`<${Card} title="Version ${schema.version}" padded><dl class="pairs">
    <dt>Id</dt><dd>${schema.id}</dd>
    ${schema.ts > 0 && html`<dt>Registered</dt><dd>${zonedTime(schema.ts, 16)}</dd>`}
    ${list(
      "Topics",
      topics?.map((it) => html`<a href=${link(["topics", it.name])}>${it.name}</a>`),
    )}
    ${topics?.length === 0 && html`<dt>Topics</dt><dd class="muted">None has a matching name</dd>`}
    ${list("Refers to", schema.references?.map(version))}
    ${list("Also in", others?.filter((it) => it.subject !== name).map(version))}
  </dl><//>`;
}

function Delete({ name, versions, version, reload, onClose }) {
  const { values, bind } = useForm({ what: versions.length > 1 ? "version" : "subject" });
  const isAll = values.what === "subject";
  async function action() {
    await registry(isAll ? path`subjects/${name}` : path`subjects/${name}/versions/${version}`, { method: "DELETE" });
    toast(isAll ? `Deleted subject ${name}` : `Deleted version ${version}`);
    go(link(isAll ? ["schemas"] : ["schemas", name]));
    reload();
  }
  const options = [
    ["version", `Only version ${version}`],
    ["subject", "The subject with all versions"],
  ];
  return html`<${Ask} title="Delete from ${visible(name)}?" verb="Delete" danger command=${klamm("schema delete", [name], { version: !isAll && version })} action=${action} onClose=${onClose}>
    ${versions.length > 1 && html`<${Field} label="What to delete" control=${Select} options=${options} ...${bind("what")} />`}
    <p>Existing messages stay readable. Producers that look the schema up in this subject will fail.</p>
    <p>This is a soft delete. To undo it, register the same schema again: it keeps its id, and gets a new version number.</p>
  <//>`;
}

function Version({ name, versions, version, against }) {
  const get = (number, signal) => number && registry(path`subjects/${name}/versions/${number}`, { signal });
  const loaded = useLoad((signal) => Promise.all([get(version, signal), get(against, signal)]), [version, against]);
  const choices = versions.toReversed().map((it) => [it, `Version ${it}${it === versions.at(-1) ? " (latest)" : ""}`]);
  const others = [
    ["", "No comparison"],
    ...versions
      .toReversed()
      .filter((it) => it !== version)
      .map((it) => [it, `Compare with ${it}`]),
  ];
  function text([schema, other]) {
    const [before, after] = [schema, other]
      .filter(Boolean)
      .sort((a, b) => a.version - b.version)
      .map((it) => [`Version ${it.version}`, comparable(it)]);
    return html`<div class="beside">
      <${Card} title=${TYPES[schema.schemaType ?? "AVRO"]} actions=${html`<${Copy} text=${readable(schema)} label="Copy the schema" />`}>
        ${other ? html`<${Differences} before=${before} after=${after} />` : html`<${SchemaText} text=${schema.schema} isJson=${schema.schemaType !== "PROTOBUF"} />`}
      <//>
      <div class="stack"><${Uses} name=${name} schema=${schema} /><${Compatibility} name=${name} /></div>
    </div>`;
  }
  const command = against
    ? klamm("schema diff", [name, ...[version, against].sort((a, b) => a - b)])
    : klamm("schema show", [name], { version });
  return html`<${Content} command=${command}>
    <div class="toolbar">
      <${Select} aria-label="Version" options=${choices} value=${version} onChange=${(event) => setQuery({ version: event.target.value })} />
      ${versions.length > 1 && html`<${Select} aria-label="Compare with" options=${others} value=${against ?? ""} onChange=${(event) => setQuery({ against: event.target.value })} />`}
    </div>
    <${Loaded} from=${loaded}>${text}<//>
  <//>`;
}

export function Subject({ name, query }) {
  const loaded = useLoad((signal) => registry(path`subjects/${name}/versions`, { signal }), [name]);
  const versions = loaded.data;
  const version = versions?.find((it) => it === Number(query.version)) ?? versions?.at(-1);
  const against = versions?.find((it) => it === Number(query.against) && it !== version);
  const remove = (close) =>
    html`<${Delete} name=${name} versions=${versions} version=${version} reload=${loaded.reload} onClose=${close} />`;
  const actions = html`<${Opener} changes kind="risky" icon="trash" dialog=${remove}>Delete<//>
    ${!readOnly() && html`<${Button} kind="primary" icon="plus" href=${link(["new-schema"], { subject: name })}>New version<//>`}`;
  return html`<${Page} title=${name} parent=${["#/schemas", "Schemas"]} facts=${versions && plural(versions.length, "version")} actions=${versions && actions}>
    ${versions ? html`<${Version} name=${name} versions=${versions} version=${version} against=${against} />` : html`<${Content}><${Loaded} from=${loaded} /><//>`}
  <//>`;
}
