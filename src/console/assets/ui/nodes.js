// The state and the disks of nodes.

import { size } from "../lib/format.js";
import { html } from "../lib/html.js";
import { link } from "../lib/route.js";
import { Card } from "./page.js";
import { Badge, State } from "./states.js";
import { Meter, Table, numbers } from "./table.js";

export const nodeLink = (id, tab) => link(["nodes", id, ...(tab ? [tab] : [])]);

export const TONES = { ok: "good", behind: "warn", down: "bad", unreachable: "bad" };

const MARKS = ["drained", "cordoned", "leaving"];

export const stateOf = (node) => html`<${State} tone=${TONES[node.state]}>${node.state}<//>
  ${MARKS.filter((mark) => node[mark]).map((mark) => html`<${Badge} tone="warn">${mark}<//>`)}`;

export function Disks({ disks }) {
  const used = (it) => 1 - it.usable_bytes / it.total_bytes;
  const remark = (it) => it.error?.message ?? (it.full ? "full" : it.cordoned && "cordoned");
  const columns = [
    { title: "Node", cell: (it) => html`<b>${it.broker}</b>` },
    {
      title: "Directory",
      main: true,
      cell: (it) => html`${it.log_dir} ${remark(it) && html`<${Badge} tone="bad">${remark(it)}<//>`}`,
    },
    {
      title: "Used",
      number: true,
      cell: (it) =>
        it.total_bytes > 0 &&
        html`<${Meter} share=${used(it)} tone=${used(it) > 0.9 && "bad"} />${Math.round(100 * used(it))}%`,
    },
    numbers("Free", (it) => it.usable_bytes, size),
    numbers("Volume", (it) => it.total_bytes, size, { extra: true }),
  ];
  return (
    disks.length > 0 && html`<${Card} title="Disks"><${Table} label="Disks" columns=${columns} rows=${disks} /><//>`
  );
}
