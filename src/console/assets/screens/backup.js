// The restore points and the deleted topics in the bucket.

import { api } from "../lib/api.js";
import { duration, size, visible } from "../lib/format.js";
import { useLoad } from "../lib/hooks.js";
import { html } from "../lib/html.js";
import { klamm } from "../lib/shell.js";
import { Card, Content, Page } from "../ui/page.js";
import { Empty, Failure, Loaded, Notice, State } from "../ui/states.js";
import { numbers, Table } from "../ui/table.js";
import { moment, restoreColumn } from "./restore.js";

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

function RestorePoints({ points, deleted, reload }) {
  const stateOf = (it) =>
    it.is_of_former_owner ? ["", "of a former owner"] : it.is_complete ? ["good", "complete"] : ["warn", "partial"];
  const columns = [
    { title: "Time", main: true, wrap: true, cell: (it) => moment(it.time) },
    { title: "Age", number: true, extra: true, cell: (it) => duration(Date.now() - it.time) },
    { title: "State", cell: (it) => html`<${State} tone=${stateOf(it)[0]}>${stateOf(it)[1]}<//>` },
    restoreColumn(reload, (it) => ({ at: it.time, deleted })),
  ];
  return html`<${Card} title="Restore points"><${Table} label="Restore points" columns=${columns} rows=${points.toReversed()} /><//>`;
}

function Bucket({ backup, contents, failure, reload }) {
  if (!backup)
    return html`<${Empty} icon="backup" title="The cluster has no backup">Start its nodes with <code>remote.log.storage.url</code>. Deleted topics are in the <a href="#/trash">trash</a>.<//>`;
  const problems = backup.is_temporary ? [] : backup.nodes.filter((it) => it.problem);
  return html`<${Notice} tone=${backup.is_late || problems.length ? "bad" : backup.is_owner ? "good" : ""}>
      ${backup.summary} The bucket is <code>${visible(backup.url ?? "unknown")}</code>.
    <//>
    ${problems.map((it) => html`<${Notice} tone="bad">Node ${it.id} uploads nothing: ${it.problem}.<//>`)}
    ${failure && html`<${Failure} error=${new Error(failure)} retry=${reload} />`}
    ${contents && html`<${DeletedTopics} topics=${contents.deleted_topics} reload=${reload} /><${RestorePoints} points=${contents.restore_points} deleted=${contents.deleted_topics} reload=${reload} />`}`;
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
