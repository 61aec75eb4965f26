// A group: its lag, its members, and its further tabs.

import { api, path } from "../lib/api.js";
import { count, duration, plural, sentence, sum, visible } from "../lib/format.js";
import { useLoad } from "../lib/hooks.js";
import { html, useState } from "../lib/html.js";
import { ageText, lagHistory, lagText, recordLag } from "../lib/lag.js";
import { go, link } from "../lib/route.js";
import { readOnly } from "../lib/session.js";
import { klamm, onlyGroup } from "../lib/shell.js";
import { Chart } from "../ui/chart.js";
import { Button } from "../ui/controls.js";
import { Ask, Opener } from "../ui/dialog.js";
import { Card, Content, Figures, Page } from "../ui/page.js";
import { Badge, Empty, Loaded, Notice } from "../ui/states.js";
import { Meter, Table, numbers } from "../ui/table.js";
import { toast } from "../ui/toast.js";
import { DeadLetters } from "./dead-letters.js";
import { GroupSettings } from "./group-settings.js";
import { GroupState } from "./groups.js";
import { Jobs } from "./jobs.js";
import { Problems } from "./problems.js";
import { Reset, Skip } from "./reset.js";

const idOf = (it) => `${it.topic}:${it.partition}`;

function Offsets({ group, reload }) {
  const { name, offsets, type } = group;
  const [skipped, setSkipped] = useState();
  if (!offsets.length)
    return html`<${Empty} icon="groups" title="No offsets">The group has committed no offsets in the topics that you may describe.<//>`;
  const most = offsets.reduce((largest, it) => Math.max(largest, it.lag), 0);
  const href = (it) =>
    link(["topics", it.topic], {
      partition: it.partition,
      from: "offset",
      offset: it.current_offset ?? it.log_start_offset ?? 0,
    });
  const waiting = new Map(group.waiting.map((it) => [idOf(it), it]));
  const stuck = (it) => waiting.get(idOf(it))?.stuck_ms;
  const age = (it) => waiting.get(idOf(it))?.oldest_unread;
  const resetLink = ({ topic, partition }) =>
    link([type === "share" ? "queues" : "groups", name, "reset"], { topic, partition });
  const isUnread = (it) => it.current_offset == null && it.log_end_offset > it.log_start_offset;
  // A share group skips a message among its pending jobs. A reset would repeat the later ones.
  const repairs = (it) => html`<div class="actions end">
    ${type !== "share" && (waiting.has(idOf(it)) || isUnread(it)) && html`<${Button} kind="quiet" aria-haspopup="dialog" aria-label="Skip one message of ${idOf(it)}" onClick=${() => setSkipped(idOf(it))}>Skip one<//>`}
    <${Button} kind="quiet extra" aria-label="Reset ${idOf(it)}" href=${resetLink(it)}>Reset<//>
  </div>`;
  const pending = (field) => (it) =>
    html`<a href=${link(["queues", name, "pending"])} title="Show the pending jobs">${count(it[field])}</a>`;
  const blocked = (it) => html`${pending("waiting_for_key")(it)}
    ${it.blocking_offset != null && html` <div><span class="muted">longest line:</span> <a href=${href({ ...it, current_offset: it.blocking_offset })} title="Show the message that blocks the most others">offset ${count(it.blocking_offset)}</a></div>`}`;
  const columns = [
    {
      title: "Topic",
      main: true,
      by: (it) => it.topic,
      cell: (it) => html`<a href=${href(it)} title="Show the unread messages">${it.topic}</a>
        ${stuck(it) && html`<${Badge} tone="warn">stuck for ${duration(stuck(it))}<//>`}`,
    },
    numbers("Partition", (it) => it.partition),
    type !== "share" && {
      title: "Member",
      extra: true,
      cell: (it) => html`<span class="clipped muted" title=${it.consumer_id}>${visible(it.client_id ?? "none")}</span>`,
    },
    numbers(type === "share" ? "Start offset" : "Committed", (it) => it.current_offset, count, { extra: true }),
    numbers("End offset", (it) => it.log_end_offset, count, { extra: true }),
    offsets.some((it) => it.scheduled > 0) &&
      numbers("Scheduled", (it) => it.scheduled, count, { extra: true, cell: pending("scheduled") }),
    offsets.some((it) => it.waiting_for_key > 0) &&
      numbers("Waiting for their key", (it) => it.waiting_for_key, count, { extra: true, cell: blocked }),
    numbers("Oldest unread", (it) => age(it)?.ms, duration, { extra: true, cell: (it) => ageText(age(it)) }),
    numbers("Lag", (it) => it.lag, count, {
      cell: (it) =>
        it.log_end_offset == null
          ? html`<${Badge} tone="bad">offline<//>`
          : isUnread(it)
            ? html`<span class="muted" title="The group has committed nothing here">no offset</span>`
            : html`<span class="extra"><${Meter} share=${it.lag / most} /></span><span class="figure">${count(it.lag)}</span>`,
    }),
    !readOnly() && { title: "Actions", untitled: true, cell: repairs },
  ];
  const row = offsets.find((it) => idOf(it) === skipped);
  return html`<${Card} title="Partitions"><${Table} label="Partitions" columns=${columns} rows=${offsets} href=${href} /><//>
    ${row && html`<${Skip} group=${group} row=${row} onDone=${reload} onClose=${() => setSkipped()} />`}`;
}

function Lag({ group, reload }) {
  const { name, lag, oldest_unread } = group;
  const offline = sum(Object.values(group.offline));
  const stuck = Object.keys(group.stuck_ms).length;
  const givenUp = Object.entries(group.unaccepted ?? {});
  const reasons = givenUp.map(([reason, jobs]) => `${count(jobs)} ${reason.replace("_", " ")}`).join(", ");
  const figures = [
    [
      "Lag",
      lagText(lag, offline),
      stuck > 0 && "warn",
      offline > 0 && `without ${plural(offline, "offline partition")}`,
    ],
    ["Oldest unread message", ageText(oldest_unread)],
    ["Members", count(group.member_count)],
    group.unaccepted
      ? ["Archived", count(sum(givenUp.map(([, jobs]) => jobs))), false, reasons]
      : ["Topics", count(Object.keys(group.topics).length)],
  ];
  return html`<${Content} command=${klamm("group describe", [onlyGroup(name)])}>
    <${Problems} group=${name} />
    <${Figures} items=${figures} />
    <${Offsets} group=${group} reload=${reload} />
    ${
      lagHistory(name).length > 0 &&
      html`<${Card} title="Lag" actions=${html`<span class="muted">Recorded while this page is open</span>`}>
      <div class="chart-space"><${Chart} label="Lag" points=${lagHistory(name)} format=${count} shortest=${60_000} /></div>
    <//>`
    }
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

function Delete({ group: { name, member_count, deletion_warning }, section }) {
  async function action() {
    await api(path`group?name=${name}`, { method: "DELETE" });
    toast(`Deleted group ${name}`);
    go(link([section]));
  }
  const dialog = (
    close,
  ) => html`<${Ask} title="Delete group ${visible(name)}?" verb="Delete group" danger disabled=${member_count > 0}
    command=${klamm("group delete", [onlyGroup(name)], { yes: onlyGroup(name) !== name })} action=${action} onClose=${close}>
    <p>Its offsets are deleted. Consumers that join later start as in a new group.</p>
    ${deletion_warning && html`<${Notice} tone="warn">${visible(sentence(deletion_warning))}.<//>`}
    ${member_count > 0 && html`<${Notice} tone="warn">The group has members. Stop them first.<//>`}
  <//>`;
  return html`<${Opener} changes kind="risky" icon="trash" dialog=${dialog}>Delete<//>`;
}

const OF_SHARE_GROUPS = [
  ["pending", "Pending jobs", Jobs],
  ["dead-letters", "Dead letters", DeadLetters],
  ["settings", "Configs", GroupSettings],
];

export function Group({ section, name, tab = "", query }) {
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
    ...(isShare ? OF_SHARE_GROUPS : []),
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
  return html`<${Page} title=${name} parent=${[link([isShare ? "queues" : "groups"]), isShare ? "Share groups" : "Consumer groups"]} facts=${facts} tabs=${tabs}
    actions=${group && html`<${Delete} group=${group} section=${section} />`}>
    ${group ? html`<${screen} group=${group} query=${query} reload=${loaded.reload} />` : html`<${Content}><${Loaded} from=${loaded} /><//>`}
  <//>`;
}
