// The throughput and the partitions of a topic.

import { api, path } from "../lib/api.js";
import { count, plural, sentence, size } from "../lib/format.js";
import { pause, useForm, useLoad } from "../lib/hooks.js";
import { html } from "../lib/html.js";
import { link } from "../lib/route.js";
import { klamm } from "../lib/shell.js";
import { Button, Field } from "../ui/controls.js";
import { Ask, Opener } from "../ui/dialog.js";
import { Card, Content } from "../ui/page.js";
import { Badge, Failure, Notice, State } from "../ui/states.js";
import { Meter, Table, numbers } from "../ui/table.js";
import { withCode } from "../ui/text.js";
import { Throughput } from "../ui/throughput.js";
import { toast } from "../ui/toast.js";

const TYPING_PAUSE = 300;

function Grow({ topic: { name, partitions }, reload, onClose }) {
  const { values, bind } = useForm({ total: partitions.length + 1 });
  async function load(signal) {
    // The preview reads a sample of the topic, so it waits until the user stops typing.
    await pause(TYPING_PAUSE);
    const isValid = /^\d{1,9}$/.test(values.total);
    return isValid ? api(path`topics/${name}/growth?total=${values.total}`, { signal }) : {};
  }
  const { data, error, reload: retry } = useLoad(load, [values.total]);
  async function action() {
    await api(path`topics/${name}/partitions`, { method: "PUT", body: Number(values.total) });
    toast(`${name} has ${plural(Number(values.total), "partition")}`);
    reload();
  }
  return html`<${Ask} title="Add partitions" verb="Add" disabled=${!data && !error} command=${klamm("topic alter", [name], { partitions: values.total })} action=${action} onClose=${onClose}>
    <${Field} label="New total" type="number" required min=${partitions.length + 1} max="2147483647" hint="Now: ${partitions.length}" ...${bind("total")} />
    <${Notice} tone="warn">Partitions cannot be removed again.<//>
    ${!data && !error && html`<p class="muted" role="status">Checking how many keys move…</p>`}
    ${data?.warning && html`<${Notice} tone="warn">${withCode(sentence(data.warning))}.<//>`}
    <${Failure} error=${error && new Error(`It is unknown how many keys move to other partitions: ${error.message}`)} retry=${retry} />
  <//>`;
}

export function Partitions({ topic, reload }) {
  const messages = (it) => (it.end == null ? null : it.end - it.start);
  const most = topic.partitions.reduce((largest, it) => Math.max(largest, messages(it)), 0);
  const href = (it) => link(["topics", topic.name], { partition: it.partition });
  const replica = (it) => (node) =>
    it.isr.includes(node) ? html`<${Badge}>${node}<//>` : html`<${Badge} tone="warn">${node} (not in sync)<//>`;
  const columns = [
    { title: "Partition", cell: (it) => html`<a href=${href(it)}>${it.partition}</a>` },
    { title: "Leader", cell: (it) => it.leader ?? html`<${State} tone="bad">offline<//>` },
    { title: "Replicas", main: true, cell: (it) => it.replicas.map(replica(it)) },
    numbers("First offset", (it) => it.start, count, { extra: true }),
    numbers("End offset", (it) => it.end, count, { extra: true }),
    numbers("Messages", messages, (number) =>
      number == null
        ? html`<span class="muted">unknown</span>`
        : html`<${Meter} share=${number / most} /><span class="figure">${count(number)}</span>`,
    ),
    numbers("Size", (it) => it.bytes, size, { extra: true }),
  ];
  const grow = (close) => html`<${Grow} topic=${topic} reload=${reload} onClose=${close} />`;
  const offline = topic.partitions.filter((it) => it.end == null).length;
  const mayGrow = topic.rights.includes("ALTER") && !topic.internal;
  return html`<${Content} command=${klamm("topic describe", [topic.name])}>
    ${
      offline > 0 &&
      html`<${Notice} tone="bad" action=${html`<${Button} href="#/">See why<//>`}>
      <b>${plural(offline, "partition")} ${offline === 1 ? "is" : "are"} offline.</b> That deletes no messages, but they cannot be counted or read until a replica becomes leader again.
    <//>`
    }
    <${Throughput} topic=${topic.name} />
    <${Card} title="Partitions" actions=${mayGrow && html`<${Opener} changes icon="plus" dialog=${grow}>Add partitions<//>`}>
      <${Table} label="Partitions" columns=${columns} rows=${topic.partitions} href=${href} />
    <//>
  <//>`;
}
