// A group: its lag, its members, and its further tabs.

import { api, path } from "../lib/api.js";
import { count, duration, localTime, visible } from "../lib/format.js";
import { useLoad } from "../lib/hooks.js";
import { html } from "../lib/html.js";
import { lagHistory, recordLag, stillFor } from "../lib/lag.js";
import { go, link } from "../lib/route.js";
import { klamm, onlyGroup } from "../lib/shell.js";
import { Chart } from "../ui/chart.js";
import { Ask, Opener } from "../ui/dialog.js";
import { Card, Content, Figures, Page } from "../ui/page.js";
import { Empty, Failure, Loaded, Notice } from "../ui/states.js";
import { Meter, Table, numbers } from "../ui/table.js";
import { toast } from "../ui/toast.js";
import { DeadLetters } from "./dead-letters.js";
import { GroupState } from "./groups.js";
import { Reset } from "./reset.js";

function Offsets({ group: { offsets, type } }) {
  if (!offsets.length)
    return html`<${Empty} icon="groups" title="No offsets">The group has committed none in the topics that you may describe.<//>`;
  const most = offsets.reduce((largest, it) => Math.max(largest, it.lag), 0);
  const href = (it) =>
    link(["topics", it.topic], { partition: it.partition, from: "offset", offset: it.current_offset ?? 0 });
  const columns = [
    {
      title: "Topic",
      main: true,
      by: (it) => it.topic,
      cell: (it) => html`<a href=${href(it)} title="Show the unread messages">${it.topic}</a>`,
    },
    numbers("Partition", (it) => it.partition),
    type !== "share" && {
      title: "Member",
      extra: true,
      cell: (it) => html`<span class="clipped muted" title=${it.consumer_id}>${visible(it.client_id ?? "none")}</span>`,
    },
    numbers(type === "share" ? "Start offset" : "Committed", (it) => it.current_offset, count, { extra: true }),
    numbers("End offset", (it) => it.log_end_offset, count, { extra: true }),
    numbers(
      "Lag",
      (it) => it.lag,
      (lag) => html`<${Meter} share=${lag / most} /><span class="figure">${count(lag)}</span>`,
    ),
  ];
  return html`<${Card} title="Partitions"><${Table} label="Partitions" columns=${columns} rows=${offsets} href=${href} /><//>`;
}

function Lag({ group, error }) {
  const { name, at, lag, oldest_unread, still_since } = group;
  const figures = [
    ["Lag", count(lag), stillFor(group) > 0 && "warn"],
    ["Oldest unread message", oldest_unread ? `${duration(at - oldest_unread)} old` : "–"],
    ["Members", count(group.member_count)],
    ["Topics", count(Object.keys(group.topics).length)],
  ];
  return html`<${Content} command=${klamm("group describe", [onlyGroup(name)])}>
    <${Failure} error=${error} />
    ${
      stillFor(group) > 0 &&
      html`<${Notice} tone="warn">
      <b>This group stands still.</b> Its offsets have not moved since ${localTime(still_since).slice(0, 19)} or earlier.
      ${group.member_count ? " Its members may be stuck at the first unread messages." : " It has no members."}
    <//>`
    }
    <${Figures} items=${figures} />
    ${
      lagHistory(name).length > 0 &&
      html`<${Card} title="Lag" actions=${html`<span class="muted">Recorded while you look</span>`}>
      <div class="chart-space"><${Chart} label="Lag" points=${lagHistory(name)} format=${count} shortest=${60_000} /></div>
    <//>`
    }
    <${Offsets} group=${group} />
  <//>`;
}

function Members({ group: { name, members } }) {
  const assigned = ({ assignment }) =>
    Object.entries(assignment).map(
      ([topic, all]) => html`<div><a href=${link(["topics", topic])}>${topic}</a> ${all.join(", ")}</div>`,
    );
  const columns = [
    { title: "Client", by: (it) => it.client, cell: (it) => html`<b class="clipped">${visible(it.client)}</b>` },
    { title: "Host", by: (it) => it.host, cell: (it) => it.host.replace(/^\//, "") },
    {
      title: "Member id",
      extra: true,
      cell: (it) => html`<span class="clipped muted" title=${it.id}>${visible(it.instance ?? it.id)}</span>`,
    },
    { title: "Partitions", main: true, wrap: true, cell: assigned },
  ];
  return html`<${Content} command=${klamm("group describe", [onlyGroup(name)], { members: true })}>
    ${
      members.length
        ? html`<${Card}><${Table} label="Members" columns=${columns} rows=${members} /><//>`
        : html`<${Empty} icon="users" title="No members">No consumer of this group is running.<//>`
    }
  <//>`;
}

function Delete({ group: { name, member_count }, section }) {
  async function action() {
    await api(path`group?name=${name}`, { method: "DELETE" });
    toast(`Deleted group ${name}`);
    go(link([section]));
  }
  const dialog = (
    close,
  ) => html`<${Ask} title="Delete group ${visible(name)}?" verb="Delete group" danger disabled=${member_count > 0}
    command=${klamm("group delete", [onlyGroup(name)])} action=${action} onClose=${close}>
    <p>Its offsets are deleted. Consumers that join later start as in a new group.</p>
    ${member_count > 0 && html`<${Notice} tone="warn">The group has members. Stop them first.<//>`}
  <//>`;
  return html`<${Opener} kind="risky" icon="trash" dialog=${dialog}>Delete<//>`;
}

export function Group({ section, name, tab = "" }) {
  async function load(signal) {
    const group = await api(path`group?name=${name}`, { signal });
    recordLag(group);
    return group;
  }
  const loaded = useLoad(load, [name], 2000);
  const group = loaded.data;
  const isShare = group ? group.type === "share" : section === "queues";
  const all = [
    ["", "Lag", Lag],
    ["members", "Members", Members],
    ...(isShare ? [["dead-letters", "Dead letters", DeadLetters]] : []),
    ["reset", "Reset offsets", Reset],
  ];
  const [, , screen] = all.find(([part]) => part === tab) ?? all[0];
  const tabs = all.map(([part, title, own]) => [
    link(part ? [section, name, part] : [section, name]),
    title,
    own === screen,
  ]);
  const facts =
    group &&
    html`<${GroupState} state=${group.state} /><span>${isShare ? "" : [`${group.type} protocol`, group.assignor].filter(Boolean).join(" · ")}</span>`;
  return html`<${Page} title=${name} parent=${[link([section]), isShare ? "Share groups" : "Consumer groups"]} facts=${facts} tabs=${tabs}
    actions=${group && html`<${Delete} group=${group} section=${section} />`}>
    ${group ? html`<${screen} group=${group} error=${loaded.error} reload=${loaded.reload} />` : html`<${Content}><${Loaded} from=${loaded} /><//>`}
  <//>`;
}
