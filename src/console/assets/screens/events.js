// What the cluster did and why, and who changed what, in the words of `klamm cluster events`.

import { api } from "../lib/api.js";
import { visible, zonedTime } from "../lib/format.js";
import { useLoad } from "../lib/hooks.js";
import { html } from "../lib/html.js";
import { setQuery } from "../lib/route.js";
import { klamm } from "../lib/shell.js";
import { Input, Select } from "../ui/controls.js";
import { Card, Content, Page } from "../ui/page.js";
import { Empty, Loaded, Notice, State } from "../ui/states.js";
import { Table } from "../ui/table.js";

const HOURS = [
  ["", "All kept events"],
  ["1", "Last hour"],
  ["24", "Last day"],
  ["168", "Last week"],
];
/** As many events as the node lists. */
const LIMIT = 500;
const BAD = ["directory_failed", "leader_lost", "repair_failed", "unclean_election"];
const WARN = ["isr_shrunk", "member_removed", "node_fenced"];

const toneOf = ({ kind }) => (BAD.includes(kind) ? "bad" : WARN.includes(kind) ? "warn" : "");

const COLUMNS = [
  {
    title: "Time",
    wrap: true,
    cell: (it) => html`<${State} tone=${toneOf(it)}>${zonedTime(it.time)}<//>`,
  },
  { title: "About", wrap: true, cell: (it) => visible(it.subjects) },
  { title: "Event", main: true, wrap: true, cell: (it) => visible(it.message) },
  { title: "By", wrap: true, cell: ({ by }) => by && `${visible(by.principal)} from ${by.address}` },
];

function List({ history, subjects, sees_all }) {
  const rows = history.events.map((it, at) => ({ ...it, subjects: subjects[at] })).reverse();
  return html`${!sees_all && html`<${Notice}>Events about topics, groups and subjects that you may not describe are left out, including their deletions. Changes of configs need DESCRIBE_CONFIGS.<//>`}
    ${history.notes.map((note) => html`<${Notice} tone="warn">${note}<//>`)}
    ${
      rows.length
        ? html`<${Card}><div class="events"><${Table} label="Events" stacks columns=${COLUMNS} rows=${rows} /></div><//>`
        : html`<${Empty} icon="events" title="No events">The nodes have no matching event that you may see.<//>`
    }
    ${history.has_more && html`<p class="muted">There are older events. A filter, or the command below with --until, shows them.</p>`}`;
}

export function Events({ query: { hours = "", topic = "", group = "", node = "" } }) {
  function load(signal) {
    const since = hours > 0 ? Math.floor(Date.now() - hours * 3_600_000) : "";
    const given = Object.entries({ since, topic, group, node }).filter(([, value]) => value !== "");
    return api(`events?${new URLSearchParams(given)}`, { signal });
  }
  const loaded = useLoad(load, [hours, topic, group, node], 10_000);
  // An event has topics or a group, never both.
  const filter = (label, name, value, cleared) =>
    html`<${Input} aria-label=${label} placeholder=${label} defaultValue=${value} key=${name + value}
      onChange=${(event) => setQuery({ [name]: event.target.value, ...cleared })} />`;
  return html`<${Page} title="Events">
    <${Content} command=${klamm("cluster events", [], { since: hours > 0 && `${hours}h`, topic, group, node, limit: LIMIT })}>
      <div class="toolbar">
        <${Select} aria-label="Time" options=${HOURS} value=${hours} onChange=${(event) => setQuery({ hours: event.target.value })} />
        ${filter("Topic", "topic", topic, { group: "" })}
        ${filter("Group", "group", group, { topic: "" })}
        ${filter("Node", "node", node)}
      </div>
      <${Loaded} from=${loaded}>${(data) => html`<${List} ...${data} />`}<//>
    <//>
  <//>`;
}
