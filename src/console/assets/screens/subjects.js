// The list of subjects. The screens for schemas call the registry's own API.

import { path, registry, session } from "../lib/api.js";
import { matcher, plural, visible } from "../lib/format.js";
import { useLoad } from "../lib/hooks.js";
import { html, useEffect } from "../lib/html.js";
import { indented } from "../lib/json.js";
import { link } from "../lib/route.js";
import { readOnly } from "../lib/session.js";
import { escapedForRegex, klamm } from "../lib/shell.js";
import { CommandWithCaveat } from "../ui/caveat.js";
import { Button, FilterBox } from "../ui/controls.js";
import { Card, Content, Page } from "../ui/page.js";
import { Badge, Empty, Loaded, Notice } from "../ui/states.js";
import { Table, numbers } from "../ui/table.js";

export const TYPES = { AVRO: "Avro", PROTOBUF: "Protobuf", JSON: "JSON Schema" };

/** The registry stores JSON in one line. */
export const readable = ({ schema, schemaType }) => (schemaType === "PROTOBUF" ? schema : indented(schema));

export const referenceLines = ({ references = [] }) => references.map((it) => `${it.name}=${it.subject}@${it.version}`);

/** Two versions can differ only in their references. */
export const comparable = (schema) =>
  [readable(schema).trimEnd(), ...referenceLines(schema).map((it) => `// Reference: ${it}`)].join("\n");

/** The command takes names or one pattern. */
function listCommand({ id, q = "" }, rows = []) {
  const words = q.split(/\s+/).filter(Boolean);
  const names = rows.map((it) => `^${escapedForRegex(it.subject)}$`);
  const pattern = words.slice(0, 1).map((word) => `^(?i).*${escapedForRegex(word)}.*`);
  return {
    text: klamm("schema list", id ? [...new Set(names)] : pattern, { "all-versions": Boolean(id) }),
    differences: [
      id
        ? "cannot select by id, so it lists all versions of these subjects"
        : words.length > 1 && "filters only by the first word",
    ],
  };
}

/** The versions that have the schema with an id or a GUID. */
async function versionsWith(id, signal) {
  const number = /^\d+$/.test(id) ? id : (await registry(path`schemas/guids/${id}/ids`, { signal }))[0].id;
  return registry(path`schemas/ids/${number}/versions`, { signal });
}

/** The registry returns the details of at most 1000 subjects; the others are listed by name. */
async function allSubjects(signal) {
  const [names, latest] = await Promise.all([
    registry("subjects", { signal }),
    registry("schemas?latestOnly=true&subjectPrefix=:*:", { signal }).catch(() => []),
  ]);
  const details = new Map(latest.map((it) => [it.subject, { schemaType: "AVRO", ...it }]));
  return names.map((subject) => details.get(subject) ?? { subject });
}

function Registered({ query }) {
  const loaded = useLoad((signal) => (query.id ? versionsWith(query.id, signal) : allSubjects(signal)), [query.id]);
  const href = (it) => link(["schemas", it.subject], { version: query.id && it.version });
  useEffect(() => {
    if (query.id && loaded.data?.length === 1) location.replace(href(loaded.data[0]));
  }, [loaded.data]);
  const register = !readOnly() && html`<${Button} kind="primary" icon="plus" href="#/new-schema">Register schema<//>`;
  const columns = [
    {
      title: "Subject",
      main: true,
      by: (it) => it.subject,
      cell: (it) => html`<a href=${href(it)}>${visible(it.subject)}</a>`,
    },
    !query.id && {
      title: "Type",
      by: (it) => it.schemaType,
      cell: (it) => it.schemaType && html`<${Badge}>${TYPES[it.schemaType]}<//>`,
    },
    numbers(query.id ? "Version" : "Latest version", (it) => it.version),
    !query.id &&
      numbers(
        "Id",
        (it) => it.id,
        (id) => id ?? "–",
        { extra: true },
      ),
  ];
  function list(all) {
    const matches = matcher(query.q);
    const rows = all.filter((it) => matches(it.subject));
    if (rows.length)
      return html`<${Card}><${Table} label="Subjects" columns=${columns} rows=${rows} href=${href} /><//>`;
    if (all.length) return html`<${Empty} icon="search" title="No subject matches">No name contains “${query.q}”.<//>`;
    return html`<${Empty} icon="schemas" title="No schemas" action=${register}>
      Serializers for Avro, Protobuf and JSON Schema register theirs at <code>${location.href.replace(/\/?#.*/, "")}</code>.
    <//>`;
  }
  return html`<${Page} title="Schemas" facts=${loaded.data && plural(loaded.data.length, "subject")} actions=${register}>
    <${Content}>
      <div class="toolbar"><${FilterBox} label="Filter subjects" /></div>
      ${query.id && html`<${Notice} action=${html`<${Button} href="#/schemas">Show all<//>`}>These subjects have schema ${query.id}.<//>`}
      <${Loaded} from=${loaded}>${list}<//>
    <//>
    <${CommandWithCaveat} ...${listCommand(query, loaded.data)} />
  <//>`;
}

export function Subjects({ query }) {
  if (session.get().has_registry) return html`<${Registered} query=${query} />`;
  return html`<${Page} title="Schemas"><${Content}>
    <${Empty} icon="schemas" title="The schema registry is off">Set <code>schema.registry.enable=true</code> and restart the node to use schemas.<//>
  <//><//>`;
}
