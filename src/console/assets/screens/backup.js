// The restore points and the deleted topics in the bucket, and the restore of a topic.

import { api } from "../lib/api.js";
import { duration, size, utc, visible, zonedTime } from "../lib/format.js";
import { pause, useLoad } from "../lib/hooks.js";
import { html, useState } from "../lib/html.js";
import { klamm } from "../lib/shell.js";
import { Check, Field } from "../ui/controls.js";
import { Ask, Opener } from "../ui/dialog.js";
import { Card, Content, Page } from "../ui/page.js";
import { Empty, Failure, Loaded, Loading, Notice, State } from "../ui/states.js";
import { numbers, Table } from "../ui/table.js";
import { toast } from "../ui/toast.js";
import { withCode } from "../ui/text.js";

const TYPING_PAUSE = 300;

/** A narrow table breaks it only between the date and the time. */
const moment = (time) =>
  zonedTime(time)
    .split(" ")
    .map((part) => html`<span class="unbroken">${part}</span>${" "}`);

/** `topic` is a deleted one. Without it, the user names a topic of the restore point at `at`. */
function Restore({ topic, at, onDone, onClose }) {
  const [source, setSource] = useState(topic ?? "");
  const [typed, setTyped] = useState("");
  const [replace, setReplace] = useState(false);
  const name = typed || source;
  const body = { source, name, at, replace };
  async function load(signal) {
    // A preview reads the bucket, so it waits until the user stops typing.
    await pause(TYPING_PAUSE);
    return source ? api("restore-preview", { body, signal }) : null;
  }
  const preview = useLoad(load, [source, name, replace]);
  async function action() {
    await api("restore", { body });
    toast(`Restoring topic ${name}. Its clients wait until that is complete.`);
    onDone();
  }
  const command = klamm("topic restore", [source], { at: utc(at), as: name !== source && name, replace });
  const findings = !preview.error && preview.data?.findings;
  return html`<${Ask} title=${topic ? `Restore topic ${topic}?` : `Restore a topic as of ${zonedTime(at)}?`} verb="Restore topic"
    danger=${replace} disabled=${!findings} command=${command} action=${action} onClose=${onClose}>
    ${!topic && html`<${Field} label="Topic" value=${source} onInput=${(event) => setSource(event.target.value.trim())} />`}
    <${Field} label="New name" placeholder=${source} value=${typed} onInput=${(event) => setTyped(event.target.value.trim())} />
    <${Check} checked=${replace} onChange=${setReplace}>Replace the topic that has this name now<//>
    <${Failure} error=${preview.error} retry=${preview.reload} />
    ${findings && html`<ul class="findings">${findings.map((line) => html`<li>${withCode(visible(line))}</li>`)}</ul>`}
    ${source && !findings && !preview.error && html`<${Loading} />`}
  <//>`;
}

const restoreColumn = (reload, properties) => ({
  title: "Restore",
  untitled: true,
  cell: (row) => {
    const dialog = (close) => html`<${Restore} ...${properties(row)} onDone=${reload} onClose=${close} />`;
    return html`<${Opener} changes dialog=${dialog}>Restore<//>`;
  },
});

function DeletedTopics({ topics, reload }) {
  const columns = [
    { title: "Topic", main: true, by: (it) => it.name, cell: (it) => visible(it.name) },
    numbers("Partitions", (it) => it.partitions, undefined, { extra: true }),
    numbers("Size", (it) => it.bytes, size, { extra: true }),
    { title: "Last seen", wrap: true, by: (it) => it.last_seen, cell: (it) => moment(it.last_seen) },
    {
      title: "State",
      extra: true,
      cell: (it) =>
        html`<${State} tone=${it.is_complete ? "good" : "warn"}>${it.is_complete ? "complete" : "may lack records"}<//>`,
    },
    restoreColumn(reload, (it) => ({ topic: it.name, at: it.last_seen })),
  ];
  const rows = topics.toSorted((a, b) => b.last_seen - a.last_seen);
  return html`<${Card} title="Deleted topics" padded=${!rows.length}>
    ${rows.length ? html`<${Table} label="Deleted topics" columns=${columns} rows=${rows} />` : html`<p class="muted">The bucket has none.</p>`}
  <//>`;
}

function RestorePoints({ points, reload }) {
  const stateOf = (it) =>
    it.is_of_former_owner ? ["", "of a former owner"] : it.is_complete ? ["good", "complete"] : ["warn", "partial"];
  const columns = [
    { title: "Time", main: true, wrap: true, cell: (it) => moment(it.time) },
    { title: "Age", number: true, extra: true, cell: (it) => duration(Date.now() - it.time) },
    { title: "State", cell: (it) => html`<${State} tone=${stateOf(it)[0]}>${stateOf(it)[1]}<//>` },
    restoreColumn(reload, (it) => ({ at: it.time })),
  ];
  return html`<${Card} title="Restore points"><${Table} label="Restore points" columns=${columns} rows=${points.toReversed()} /><//>`;
}

function Bucket({ backup, contents, failure, reload }) {
  if (!backup)
    return html`<${Empty} icon="backup" title="The cluster has no backup">Start its nodes with <code>remote.log.storage.url</code>.<//>`;
  const problems = backup.is_temporary ? [] : backup.nodes.filter((it) => it.problem);
  return html`<${Notice} tone=${backup.is_late || problems.length ? "bad" : backup.is_owner ? "good" : ""}>
      ${backup.summary} The bucket is <code>${visible(backup.url ?? "unknown")}</code>.
    <//>
    ${problems.map((it) => html`<${Notice} tone="bad">Node ${it.id} uploads nothing: ${it.problem}.<//>`)}
    ${failure && html`<${Failure} error=${new Error(failure)} retry=${reload} />`}
    ${contents && html`<${DeletedTopics} topics=${contents.deleted_topics} reload=${reload} /><${RestorePoints} points=${contents.restore_points} reload=${reload} />`}`;
}

export function Backup() {
  // It does not load again by itself: each load lists the bucket, and would move the rows under an open dialog.
  const loaded = useLoad((signal) => api("backup", { signal }), []);
  return html`<${Page} title="Backup">
    <${Content} command=${klamm("backup list")}>
      <${Loaded} from=${loaded}>${(data) => html`<${Bucket} ...${data} reload=${loaded.reload} />`}<//>
    <//>
  <//>`;
}
