// Resets the offsets of a group after a preview, or skips one message.

import { api, path, readMessages } from "../lib/api.js";
import { count, fromInput, plural, sentence, sum, toInput, zone, zonedTime } from "../lib/format.js";
import { useForm, useLoad } from "../lib/hooks.js";
import { html, useState } from "../lib/html.js";
import { link, messageLink } from "../lib/route.js";
import { klamm, onlyGroup, partitionLists } from "../lib/shell.js";
import { Preview } from "../ui/code.js";
import { Field, Select } from "../ui/controls.js";
import { Ask, Opener } from "../ui/dialog.js";
import { Card, Content } from "../ui/page.js";
import { Badge, Failure, Loaded, Loading, Notice } from "../ui/states.js";
import { Table, numbers } from "../ui/table.js";
import { toast } from "../ui/toast.js";
import { TransactionBadge } from "../ui/transaction.js";

const TARGETS = [
  ["earliest", "The first message"],
  ["latest", "The end"],
  ["time", "A time"],
  ["offset", "An offset"],
  ["shift", "Forward or back"],
];

/** The target for the node and the option for the command. Undefined while the form is incomplete. */
function target({ kind, time, number }) {
  if (kind === "earliest" || kind === "latest") return { to: kind, option: { [`to-${kind}`]: true } };
  if (kind === "time")
    return fromInput(time) ? { to: { time: Date.parse(time) }, option: { "to-datetime": fromInput(time) } } : undefined;
  return /^-?\d{1,15}$/.test(number)
    ? { to: { [kind]: Number(number) }, option: { [kind === "shift" ? "shift-by" : "to-offset"]: number } }
    : undefined;
}

const movement = (row) => (row.new == null || row.current == null ? 0 : row.new - row.current);

/** A share group also repeats the messages after its new offset that it had completed. */
function effect(row) {
  const by = movement(row);
  const { repeated_jobs = Math.max(-by, 0), dropped_jobs = Math.max(by, 0) } = row.jobs ?? {};
  return { repeated: repeated_jobs, skipped: dropped_jobs };
}

const boundOf = (rows) => (rows.some((it) => it.jobs?.is_upper_bound) ? "up to " : "");

function change(row) {
  if (row.problem) return html`<${Badge} tone="warn">${row.problem}<//>`;
  const { repeated, skipped } = effect(row);
  const part = (verb, number) => number > 0 && `${verb} ${boundOf([row])}${count(number)}`;
  const text = [part("skips", skipped), part("repeats", repeated)].filter(Boolean).join(", ");
  return html`${text ? sentence(text) : html`<span class="muted">${row.current == null ? "First offset" : "None"}</span>`}
    ${row.instead_of != null && html`<${Badge} tone="warn">${row.instead_of} is outside the log<//>`}`;
}

const COLUMNS = [
  { title: "Topic", cell: (it) => html`<span class="clipped">${it.topic}</span>` },
  numbers("Partition", (it) => it.partition),
  numbers("First", (it) => it.start, count, { extra: true }),
  numbers("End", (it) => it.end, count, { extra: true }),
  numbers("Now", (it) => it.current, count, { extra: true }),
  numbers(
    "New",
    (it) => it.new,
    (offset) => html`<b>${count(offset)}</b>`,
  ),
  { title: "Change", main: true, wrap: true, cell: change },
];

function StopFirst({ group: { member_count } }) {
  return (
    member_count > 0 &&
    html`<${Notice} tone="warn">
      <b>Stop the ${plural(member_count, "member")} of this group first.</b> Running consumers keep their positions in memory, and would overwrite the new offsets.
    <//>`
  );
}

/** Includes aborted records, so that no consumer loses more than the shown message. Null if there is none. */
async function firstUnread({ topic, partition, current_offset, log_start_offset }, signal) {
  const messages = [];
  const query = { order: "oldest", partition, offset: current_offset ?? log_start_offset, limit: 1, uncommitted: true };
  await readMessages(topic, query, signal, (line) => messages.push(...(line.messages ?? [])));
  return messages[0] ?? null;
}

/** Moves one partition past its first unread message. Compaction can leave a gap before that message. */
export function Skip({ group, row, onDone, onClose }) {
  const { topic, partition, current_offset: current } = row;
  const { data: message, error, reload } = useLoad((signal) => firstUnread(row, signal), [topic, partition, current]);
  async function action() {
    const body = [{ topic, partition, current, new: message.offset + 1 }];
    await api(path`group/offsets?name=${group.name}`, { method: "PUT", body }).finally(onDone);
    toast(`Skipped offset ${message.offset} of ${topic}, partition ${partition}`);
  }
  const options = message && { topic: partitionLists([row]), "to-offset": message.offset + 1, execute: true };
  return html`<${Ask} title="Skip one message?" verb="Skip" danger disabled=${!message || group.member_count > 0}
    command=${message && klamm("group reset-offsets", [onlyGroup(group.name)], options)} action=${action} onClose=${onClose}>
    <${Failure} error=${error} retry=${reload} />
    ${message === undefined && !error && html`<${Loading} />`}
    ${message === null && html`<p>No unread message is left in this partition.</p>`}
    ${
      message &&
      html`<dl class="pairs">
        <dt>Message</dt><dd><a href=${messageLink(topic, partition, message.offset)}>${topic}, partition ${partition}, offset ${message.offset}</a></dd>
        <dt>Time</dt><dd>${zonedTime(message.timestamp, 23)}</dd>
        ${message.transaction && html`<dt>Transaction</dt><dd><${TransactionBadge} state=${message.transaction} /></dd>`}
        <dt>Key</dt><dd class="mono"><${Preview} datum=${message.key} /></dd>
        <dt>Value</dt><dd class="mono"><${Preview} datum=${message.value} /></dd>
      </dl>
      <p>The group will not read this message. It stays in the topic, and the other partitions do not move.</p>`
    }
    <${StopFirst} group=${group} />
  <//>`;
}

function Confirm({ group, rows, command, onDone, onClose }) {
  const total = (field) => sum(rows.map((it) => effect(it)[field]));
  const scheduled = sum(rows.map((it) => it.jobs?.dropped_scheduled_jobs));
  const bound = boundOf(rows);
  const fresh = rows.filter((it) => it.current == null);
  async function action() {
    await api(path`group/offsets?name=${group.name}`, { method: "PUT", body: rows }).finally(onDone);
    toast(`Reset ${plural(rows.length, "offset")}`);
  }
  return html`<${Ask} title="Reset ${plural(rows.length, "offset")}?" verb="Reset" danger command=${command} action=${action} onClose=${onClose}>
    <p>The group will read <b>${bound}${plural(total("repeated"), "message")}</b> again, and skip <b>${bound}${count(total("skipped"))}</b>.</p>
    ${fresh.length > 0 && html`<p>It gets its first offset in ${plural(fresh.length, "partition")}, and will read <b>${plural(sum(fresh.map((it) => it.end - it.new)), "message")}</b> there.</p>`}
    ${scheduled > 0 && html`<${Notice} tone="warn">That drops ${bound}${plural(scheduled, "scheduled job")}.<//>`}
    ${group.type === "share" && html`<p>To skip one job without repeating others, skip it among the <a href=${link(["queues", group.name, "pending"])}>pending jobs</a>.</p>`}
  <//>`;
}

export function Reset({ group, query, reload }) {
  const [hourAgo] = useState(() => toInput(new Date(Date.now() - 3_600_000).toISOString()));
  const names = Object.keys(group.topics);
  const { values, set, bind } = useForm({
    kind: "earliest",
    topic: query.topic ?? (names.length === 1 ? names[0] : ""),
    partition: query.partition ?? "",
    time: hourAgo,
  });
  const wish = target(values);
  const partition = values.topic && values.partition ? Number(values.partition) : undefined;
  const body = wish && { topic: values.topic || undefined, partition, to: wish.to };
  const isActive = group.member_count > 0;
  const preview = useLoad(
    (signal) => (body ? api(path`group/preview?name=${group.name}`, { body, signal }) : null),
    [body, isActive],
  );
  const rows = preview.data?.filter((it) => it.new != null) ?? [];
  const isAll = !values.topic && preview.data?.every((it) => it.new != null);
  const command = (execute) =>
    rows.length
      ? klamm("group reset-offsets", [onlyGroup(group.name)], {
          topic: !isAll && partitionLists(rows),
          "all-topics": isAll,
          ...wish.option,
          execute,
        })
      : klamm("group describe", [onlyGroup(group.name)]);
  function onDone() {
    preview.reload();
    reload();
  }
  const confirm = (close) =>
    html`<${Confirm} group=${group} rows=${rows} command=${command(true)} onDone=${onDone} onClose=${close} />`;
  // A link may name a topic or partition that the group does not read. The form must show it nevertheless.
  const choices = (all, found, chosen) => [
    ["", all],
    ...[...new Set([...found, chosen])].filter(Boolean).map((it) => [it, it]),
  ];
  const partitions = group.offsets.filter((it) => it.topic === values.topic).map((it) => String(it.partition));
  return html`<${Content} command=${command(false)}>
    <${StopFirst} group=${group} />
    <${Card} padded><div class="columns four">
      <${Field} label="Topic" control=${Select} options=${choices("All topics", names, values.topic)} value=${values.topic}
        onInput=${(event) => set({ topic: event.target.value, partition: "" })} />
      <${Field} label="Partition" control=${Select} options=${choices("All partitions", partitions, values.topic && values.partition)} disabled=${!values.topic} ...${bind("partition")} />
      <${Field} label="Move to" control=${Select} options=${TARGETS} ...${bind("kind")} />
      ${values.kind === "time" && html`<${Field} label="Time" hint="In your time zone, UTC${zone(Date.parse(values.time)) || zone(Date.now())}" type="datetime-local" step="1" ...${bind("time")} />`}
      ${values.kind === "offset" && html`<${Field} label="Offset" type="number" min="0" ...${bind("number")} />`}
      ${values.kind === "shift" && html`<${Field} label="Messages" type="number" placeholder="-100 goes back" ...${bind("number")} />`}
    </div><//>
    <${Card} title="Preview" actions=${html`<${Opener} changes kind="primary" disabled=${isActive || !rows.length} dialog=${confirm}>Reset offsets<//>`}>
      <${Loaded} from=${preview}>${(all) =>
        all?.length
          ? html`<${Table} label="Preview" columns=${COLUMNS} rows=${all} />`
          : html`<p class="padded muted">${all ? "The group has no offsets there." : "Complete the form to see the new offsets."}</p>`}<//>
    <//>
  <//>`;
}
