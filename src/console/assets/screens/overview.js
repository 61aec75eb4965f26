// The state of the cluster, in the words of `klamm cluster status`.

import { api, session } from "../lib/api.js";
import { count, duration, sentence, size, sum } from "../lib/format.js";
import { useLoad } from "../lib/hooks.js";
import { html } from "../lib/html.js";
import { useIsNodeSilent } from "../lib/outdated.js";
import { readOnly } from "../lib/session.js";
import { klamm } from "../lib/shell.js";
import { Button } from "../ui/controls.js";
import { Disks, TONES, nodeLink, stateOf } from "../ui/nodes.js";
import { Card, Content, Figures, Page } from "../ui/page.js";
import { Empty, Failure, Loading, Notice } from "../ui/states.js";
import { Table, numbers } from "../ui/table.js";
import { withCode } from "../ui/text.js";
import { Throughput } from "../ui/throughput.js";
import { Problems } from "./problems.js";

const findings = (all) => html`<ul class="findings">
  ${all.map((it) => html`<li>${withCode(sentence(it.message))}${it.advice && html`<p class="muted">${withCode(it.advice)}</p>`}</li>`)}
</ul>`;

/** The problems with which clients fail. With the others, the cluster only lacks redundancy. */
const OUTAGES = ["no_controller", "stalled", "no_leader", "below_min_isr"];

function Health({ status, counts, internal, isOld }) {
  if (isOld) return html`<${Notice}><b>The current state of the cluster is unknown.</b><//>`;
  const isOutage =
    counts.leaderless + internal.leaderless > 0 || status.problems.some((it) => OUTAGES.includes(it.kind));
  const tone = isOutage ? "bad" : status.problems.length ? "warn" : "good";
  return html`<${Notice} tone=${tone}>
    <b>${withCode(status.summary)}</b>
    ${status.problems.length > 0 && findings(status.problems)}
    ${status.next_step && html`<p class="muted">Next step: ${withCode(status.next_step)}.</p>`}
  <//>`;
}

function Nodes({ status: { nodes }, sizes }) {
  // With a single node, this is obvious.
  const needed = nodes.length > 1 ? nodes.filter((it) => !it.may_stop) : [];
  const reasons = needed.map((it) => ({ message: `Node ${it.id}: ${it.stops_with_it.join("; ")}` }));
  const columns = [
    { title: "Node", cell: (it) => html`<a href=${nodeLink(it.id)} aria-label="Node ${it.id}">${it.id}</a>` },
    { title: "State", cell: stateOf },
    { title: "Address", main: true, cell: (it) => `${it.host}:${it.port}` },
    nodes.some((it) => it.rack) && { title: "Rack", extra: true, cell: (it) => it.rack },
    { title: "Role", extra: true, cell: (it) => it.role },
    numbers("Leaders", (it) => it.leads, count, { extra: true }),
    numbers("Replicas", (it) => it.replicas, count, { extra: true }),
    numbers("Out of sync", (it) => it.out_of_sync, count, { extra: true }),
    nodes.some((it) => it.bytes_behind) && numbers("Behind", (it) => it.bytes_behind, size, { extra: true }),
    numbers("Size", (it) => sizes[it.id], size),
    nodes.length > 1 && { title: "May stop", cell: (it) => (it.may_stop ? "yes" : "no") },
  ];
  return html`<${Card} title="Nodes" actions=${html`<span class="muted extra">With internal topics</span>`}><${Table} label="Nodes" columns=${columns} rows=${nodes} href=${(it) => nodeLink(it.id)} /><//>
    ${needed.length > 0 && html`<${Card} title="Nodes that should not stop now" padded>${findings(reasons)}<//>`}`;
}

function backupFigure({ is_owner, is_late, age_seconds, restore_point }) {
  if (!is_owner) return ["Backup", "stopped", "bad"];
  if (age_seconds === 0) return ["Backup", "complete", false];
  if (!restore_point) return ["Backup", "unknown", is_late ? "bad" : "warn", "no complete restore point"];
  return ["Backup", duration(age_seconds * 1000), is_late && "bad", "since the newest restore point"];
}

/** The large numbers are all about the topics of users. Those of internal topics are below them. */
function figures({ status, sizes, counts, internal }) {
  const up = status.nodes.filter((it) => TONES[it.state] !== "bad").length;
  const isPartial = up < status.nodes.length;
  const counted = (name, key, tone) => [
    name,
    count(counts[key]),
    counts[key] + internal[key] > 0 && tone,
    internal[key] > 0 && `and ${count(internal[key])} internal`,
  ];
  return [
    ["Nodes up", `${up} of ${status.nodes.length}`, isPartial && "bad"],
    counted("Topics", "topics"),
    counted("Partitions", "partitions"),
    counted("Under-replicated", "under_replicated", "warn"),
    counted("Without a leader", "leaderless", "bad"),
    ["On disk", size(sum(Object.values(sizes))), false, isPartial && "on running nodes"],
    ...(status.backup ? [backupFigure(status.backup)] : []),
  ];
}

export function Overview() {
  const { data, error, reload } = useLoad((signal) => api("status", { signal }), [], 5000);
  const isOld = useIsNodeSilent() || Boolean(error);
  const isDenied = error?.status === 403;
  const start = html`<${Card}><${Empty} icon="topics" title="Ready for the first topic" action=${!readOnly() && html`<${Button} kind="primary" icon="plus" href="#/new-topic">Create topic<//>`}>
    Kafka clients connect to <code>${session.get().address}</code>. Their messages appear here.
  <//><//>`;
  return html`<${Page} title="Overview" facts=${html`<span class="extra">Cluster ${session.get().cluster_id}</span>`}>
    <${Content} command=${klamm("cluster status")}>
      ${
        isDenied
          ? html`<${Notice}>The status needs the permission DESCRIBE on the cluster. You see only the topics that you may describe.<//>`
          : !data && html`<${Failure} error=${error} retry=${reload} />`
      }
      ${!data && !error && html`<${Loading} />`}
      ${data && html`<${Health} ...${data} isOld=${isOld} /><${Figures} items=${figures(data)} />`}
      <${Problems} />
      ${data?.status.warnings.length > 0 && html`<${Card} title="Warnings" padded>${findings(data.status.warnings)}<//>`}
      ${(data || error) && (data?.counts.topics === 0 ? start : html`<${Throughput} />`)}
      ${data && html`<${Nodes} ...${data} /><${Disks} ...${data} />`}
      ${data?.status.events.length > 0 && html`<${Card} title="Events" padded>${findings(data.status.events)}<//>`}
    <//>
  <//>`;
}
