// The deleted topics and messages that can be restored without a backup.

import { api } from "../lib/api.js";
import { sentence, size, visible } from "../lib/format.js";
import { useLoad } from "../lib/hooks.js";
import { html } from "../lib/html.js";
import { klamm } from "../lib/shell.js";
import { Card, Content, Page } from "../ui/page.js";
import { Empty, Loaded, Notice } from "../ui/states.js";
import { numbers, Table } from "../ui/table.js";
import { moment, restoreColumn } from "./restore.js";

function Entries({ topics, period, limit, reload }) {
  const isTopic = (it) => it.kind === "topic";
  const columns = [
    { title: "Topic", main: true, by: (it) => it.name, cell: (it) => visible(it.name) },
    { title: "What", cell: (it) => (isTopic(it) ? "whole topic" : "messages") },
    numbers("Messages", (it) => it.records, undefined, { extra: true }),
    numbers("Size", (it) => it.bytes, size, { extra: true }),
    { title: "Deleted", wrap: true, by: (it) => it.deleted_at, cell: (it) => moment(it.deleted_at) },
    { title: "Kept until", wrap: true, extra: true, by: (it) => it.expires_at, cell: (it) => moment(it.expires_at) },
    restoreColumn(reload, (it) => ({ topic: it.name, at: isTopic(it) ? it.deleted_at : undefined })),
  ];
  const rows = topics.toSorted((a, b) => b.deleted_at - a.deleted_at);
  return html`${limit && html`<${Notice} tone="warn">${sentence(limit)}.<//>`}
    ${
      rows.length
        ? html`<${Card}><${Table} label="Trash" columns=${columns} rows=${rows} /><//>`
        : html`<${Empty} icon="trash" title="The trash is empty">${!limit && `Deleted topics and messages stay here for ${period}.`}<//>`
    }`;
}

export function Trash() {
  // It does not load again by itself, which would remove a row together with its open dialog.
  const loaded = useLoad((signal) => api("trash", { signal }), []);
  return html`<${Page} title="Trash" parent=${["#/topics", "Topics"]}>
    <${Content} command=${klamm("topic list", [], { deleted: true })}>
      <${Loaded} from=${loaded}>${(data) => html`<${Entries} ...${data} reload=${loaded.reload} />`}<//>
    <//>
  <//>`;
}
