// Resets the offsets of a group, after a preview.

import { api, path } from "../lib/api.js";
import { count, fromInput, plural, sum, toInput } from "../lib/format.js";
import { useForm, useLoad } from "../lib/hooks.js";
import { html, useState } from "../lib/html.js";
import { klamm, onlyGroup } from "../lib/shell.js";
import { Field, Select } from "../ui/controls.js";
import { Ask, Opener } from "../ui/dialog.js";
import { Card, Content } from "../ui/page.js";
import { Badge, Loaded, Notice } from "../ui/states.js";
import { Table, numbers } from "../ui/table.js";
import { toast } from "../ui/toast.js";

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

function change(row) {
  if (row.problem) return html`<${Badge} tone="warn">${row.problem}<//>`;
  const by = movement(row);
  return html`${by ? `${by > 0 ? "Skips" : "Repeats"} ${count(Math.abs(by))}` : html`<span class="muted">${row.current == null ? "First offset" : "None"}</span>`}
    ${row.instead_of != null && html`<${Badge} tone="warn">${row.instead_of} is outside the log<//>`}`;
}

const COLUMNS = [
  { title: "Topic", cell: (it) => html`<span class="clipped">${it.topic}</span>` },
  numbers("Partition", (it) => it.partition),
  numbers("First", (it) => it.start, count, { extra: true }),
  numbers("End", (it) => it.end, count, { extra: true }),
  numbers("Now", (it) => it.current),
  numbers(
    "New",
    (it) => it.new,
    (offset) => html`<b>${count(offset)}</b>`,
  ),
  { title: "Change", main: true, wrap: true, cell: change },
];

function Confirm({ group, rows, command, onDone, onClose }) {
  const moves = rows.map(movement);
  async function action() {
    await api(path`group/offsets?name=${group.name}`, { method: "PUT", body: rows });
    toast(`Reset ${plural(rows.length, "offset")}`);
    onDone();
  }
  return html`<${Ask} title="Reset ${plural(rows.length, "offset")}?" verb="Reset" danger command=${command} action=${action} onClose=${onClose}>
    <p>The group will read <b>${plural(Math.abs(sum(moves.filter((it) => it < 0))), "message")}</b> again, and skip <b>${count(sum(moves.filter((it) => it > 0)))}</b>.</p>
    ${group.type === "share" && html`<p>The group also forgets which later messages it has completed.</p>`}
  <//>`;
}

export function Reset({ group, reload }) {
  const [hourAgo] = useState(() => toInput(new Date(Date.now() - 3_600_000).toISOString()));
  const { values, bind } = useForm({ kind: "earliest", topic: "", time: hourAgo });
  const wish = target(values);
  const body = wish && { topic: values.topic || undefined, to: wish.to };
  const isActive = group.member_count > 0;
  const preview = useLoad(
    (signal) => (body ? api(path`group/preview?name=${group.name}`, { body, signal }) : null),
    [body, isActive],
  );
  const rows = preview.data?.filter((it) => it.new != null) ?? [];
  const command = (execute) =>
    klamm("group reset-offsets", [onlyGroup(group.name)], {
      topic: values.topic,
      "all-topics": !values.topic,
      ...wish?.option,
      execute,
    });
  function onDone() {
    preview.reload();
    reload();
  }
  const confirm = (close) =>
    html`<${Confirm} group=${group} rows=${rows} command=${command(true)} onDone=${onDone} onClose=${close} />`;
  const topics = [["", "All topics"], ...Object.keys(group.topics).map((it) => [it, it])];
  return html`<${Content} command=${command(false)}>
    ${
      isActive &&
      html`<${Notice} tone="warn">
      <b>Stop the ${plural(group.member_count, "member")} of this group first.</b> Running consumers keep their positions in memory, and would overwrite the new offsets.
    <//>`
    }
    <${Card} padded><div class="columns three">
      <${Field} label="Topic" control=${Select} options=${topics} ...${bind("topic")} />
      <${Field} label="Move to" control=${Select} options=${TARGETS} ...${bind("kind")} />
      ${values.kind === "time" && html`<${Field} label="Time" type="datetime-local" step="1" ...${bind("time")} />`}
      ${values.kind === "offset" && html`<${Field} label="Offset" type="number" min="0" ...${bind("number")} />`}
      ${values.kind === "shift" && html`<${Field} label="Messages" type="number" placeholder="-100 goes back" ...${bind("number")} />`}
    </div><//>
    <${Card} title="Preview" actions=${html`<${Opener} kind="primary" disabled=${isActive || !rows.length} dialog=${confirm}>Reset offsets<//>`}>
      <${Loaded} from=${preview}>${(all) =>
        all?.length
          ? html`<${Table} label="Preview" columns=${COLUMNS} rows=${all} />`
          : html`<p class="padded muted">${all ? "The group has no offsets." : "Complete the form to see the new offsets."}</p>`}<//>
    <//>
  <//>`;
}
