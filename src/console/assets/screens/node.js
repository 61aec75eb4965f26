// A node with its disks, partitions, connections and configs.

import { api, path } from "../lib/api.js";
import { count, duration, matcher, plural, rate, sentence, size, visible } from "../lib/format.js";
import { useLoad } from "../lib/hooks.js";
import { html, useRef } from "../lib/html.js";
import { link } from "../lib/route.js";
import { klamm } from "../lib/shell.js";
import { FilterBox } from "../ui/controls.js";
import { Disks, nodeLink, stateOf } from "../ui/nodes.js";
import { Card, Content, Figures, Page } from "../ui/page.js";
import { Badge, Empty, Loaded, Notice, State } from "../ui/states.js";
import { Table, numbers } from "../ui/table.js";

function Filtered({ label, columns, rows, text, query, href, note }) {
  const matches = matcher(query.q);
  const shown = rows.filter((it) => matches(text(it)));
  return html`<div class="toolbar"><${FilterBox} label="Filter ${label.toLowerCase()}" /><span class="muted">${note}</span></div>
    <${Card}>
      ${shown.length ? html`<${Table} label=${label} columns=${columns} rows=${shown} href=${href} />` : html`<p class="padded muted">${rows.length ? "Nothing matches." : "There are none."}</p>`}
    <//>`;
}

function Summary({ node, cluster: { status, disks, sizes } }) {
  const figures = [
    ["Leaders", count(node.leads)],
    ["Replicas", count(node.replicas)],
    ["Out of sync", count(node.out_of_sync), node.out_of_sync > 0 && "warn"],
    ["On disk", size(sizes[node.id])],
  ];
  const own = disks.filter((it) => it.broker === node.id);
  return html`<${Content} command=${klamm("cluster log-dirs", [], { broker: node.id })}>
    ${status.nodes.length > 1 && !node.may_stop && html`<${Notice} tone="warn"><b>This node should not stop now.</b> ${sentence(node.stops_with_it.join("; "))}<//>`}
    <${Figures} items=${figures} />
    ${own.length ? html`<${Disks} disks=${own} />` : html`<${Notice} tone="bad">The node does not answer, so its disks are unknown.<//>`}
  <//>`;
}

function Partitions({ node, query }) {
  const loaded = useLoad((signal) => api(path`nodes/${node.id}/replicas`, { signal }), [node.id], 5000);
  const href = (it) => link(["topics", it.topic, "partitions"]);
  const role = (it) =>
    it.leader == null ? "offline" : it.leader === node.id ? "leader" : it.is_in_sync ? "follower" : "not in sync";
  const tone = (it) => ({ offline: "bad", "not in sync": "warn" })[role(it)] ?? "good";
  const columns = [
    { title: "Topic", main: true, by: (it) => it.topic, cell: (it) => html`<a href=${href(it)}>${it.topic}</a>` },
    numbers("Partition", (it) => it.partition),
    { title: "Role", by: role, cell: (it) => html`<${State} tone=${tone(it)}>${role(it)}<//>` },
    {
      title: "Directory",
      extra: true,
      by: (it) => it.log_dir ?? "",
      cell: (it) => html`<span class="clipped" title=${it.log_dir}>${it.log_dir}</span>`,
    },
    numbers("Size", (it) => it.bytes, size),
  ];
  return html`<${Content} command=${klamm("cluster log-dirs", [], { broker: node.id, output: "json" })}>
    <${Loaded} from=${loaded}>${(
      rows,
    ) => html`<${Filtered} label="Partitions" columns=${columns} query=${query} href=${href}
      rows=${rows.toSorted((a, b) => a.is_internal - b.is_internal)} text=${(it) => `${it.topic} ${role(it)} ${it.log_dir}`} note=${plural(rows.length, "replica")} />`}<//>
  <//>`;
}

/** Adds the rates since the previous list. A connection that it lacked has none yet. */
function withRates(connections, previous) {
  const before = new Map(previous.map((it) => [it.id, it]));
  return connections.map((now) => {
    const then = before.get(now.id);
    const seconds = then?.address === now.address && (now.age_ms - then.age_ms) / 1000;
    const perSecond = (field) => (seconds > 0 ? (now[field] - then[field]) / seconds : null);
    return {
      ...now,
      rates: { requests: perSecond("requests"), received: perSecond("received_bytes"), sent: perSecond("sent_bytes") },
    };
  });
}

function Connections({ node, query }) {
  const previous = useRef([]);
  async function load(signal) {
    const { total, connections } = await api(path`nodes/${node.id}/connections`, { signal });
    previous.current = withRates(connections, previous.current);
    return { total, rows: previous.current };
  }
  const loaded = useLoad(load, [node.id], 2000);
  const software = (it) => [it.software_name, it.software_version].filter(Boolean).join(" ");
  const clipped = (text) => html`<span class="clipped" title=${text}>${visible(text)}</span>`;
  const bytes = (perSecond) => (perSecond == null ? size(null) : `${size(Math.round(perSecond))}/s`);
  const columns = [
    { title: "Client", main: true, by: (it) => it.client_id, cell: (it) => html`<b>${visible(it.client_id)}</b>` },
    { title: "Address", by: (it) => it.address, cell: (it) => it.address },
    { title: "User", extra: true, by: (it) => it.principal, cell: (it) => clipped(it.principal.replace(/^User:/, "")) },
    { title: "Software", extra: true, by: software, cell: (it) => clipped(software(it)) },
    numbers("Age", (it) => it.age_ms, duration, { extra: true }),
    numbers("Requests", (it) => it.rates.requests, rate),
    numbers("Received", (it) => it.rates.received, bytes, { extra: true }),
    numbers("Sent", (it) => it.rates.sent, bytes, { extra: true }),
  ];
  const note = ({ total, rows }) =>
    (total > rows.length ? `The oldest ${count(rows.length)} of ` : "") + plural(total, "connection");
  return html`<${Content} command=${klamm("cluster connections", [], { broker: node.id })}>
    <${Loaded} from=${loaded}>${(
      data,
    ) => html`<${Filtered} label="Connections" columns=${columns} rows=${data.rows} query=${query}
      text=${(it) => `${it.client_id} ${it.address} ${it.principal} ${software(it)}`} note=${note(data)} />`}<//>
  <//>`;
}

const SOURCES = { node: "set for this node", cluster: "set for all nodes", start: "set at the start" };

/** The console does not show these, so it names the commands. */
function Elsewhere() {
  const commands = [
    ["Show the quotas", klamm("quota list")],
    ["Set a quota", klamm("quota set", ["USER"], { produce: "10MB" })],
    ["Show the defaults of all brokers", klamm("config describe", [], { "broker-defaults": true })],
    ["Set a default", klamm("config alter", [], { "broker-defaults": true, config: "NAME=VALUE" })],
  ];
  return html`<${Card}><details>
    <summary>Quotas and broker defaults</summary>
    <dl class="commands">${commands.map(([purpose, command]) => html`<dt>${purpose}</dt><dd><code>${command}</code></dd>`)}</dl>
  </details><//>`;
}

function Configs({ node, query }) {
  const loaded = useLoad((signal) => api(path`nodes/${node.id}/configs`, { signal }), [node.id]);
  const isDefault = (it) => it.source === "default";
  const columns = [
    {
      title: "Config",
      wrap: true,
      by: (it) => it.name,
      cell: (it) => html`<code title=${it.meaning}>${it.name}</code>`,
    },
    {
      title: "Value",
      wrap: true,
      cell: (it) => (it.is_secret ? html`<span class="muted">hidden</span>` : visible(it.value ?? "")),
    },
    {
      title: "Source",
      extra: true,
      cell: (it) =>
        isDefault(it)
          ? html`<span class="muted">default</span>`
          : html`<${Badge} tone="accent">${SOURCES[it.source]}<//>`,
    },
  ];
  return html`<${Content} command=${klamm("config describe", [], { broker: node.id, all: true })}>
    <${Elsewhere} />
    <${Loaded} from=${loaded}>${(rows) => html`<${Filtered} label="Configs" columns=${columns} query=${query}
      rows=${rows.toSorted((a, b) => isDefault(a) - isDefault(b))} text=${(it) => `${it.name} ${it.meaning ?? ""}`} note="Changed ones come first." />`}<//>
  <//>`;
}

const TABS = new Map([
  ["", ["Disks", Summary]],
  ["partitions", ["Partitions", Partitions]],
  ["connections", ["Connections", Connections]],
  ["configs", ["Configs", Configs]],
]);

export function Node({ name, tab = "", query }) {
  const loaded = useLoad((signal) => api("status", { signal }), [], 5000);
  const node = loaded.data?.status.nodes.find((it) => String(it.id) === name);
  const tabs = [...TABS].map(([part, [title]]) => [nodeLink(name, part), title, part === tab]);
  const facts =
    node &&
    html`${stateOf(node)}<span>${[`${node.host}:${node.port}`, node.role, node.rack && `rack ${node.rack}`].filter(Boolean).join(" · ")}</span>`;
  const unknown = () => html`<${Empty} icon="search" title="Not found">The cluster has no node ${visible(name)}.<//>`;
  return html`<${Page} title="Node ${name}" parent=${["#/", "Overview"]} facts=${facts} tabs=${tabs}>
    ${node ? html`<${TABS.get(tab)?.[1] ?? Summary} node=${node} cluster=${loaded.data} query=${query} />` : html`<${Content}><${Loaded} from=${loaded}>${unknown}<//><//>`}
  <//>`;
}
