// The settings of a share group.

import { visible } from "../lib/format.js";
import { html } from "../lib/html.js";
import { klamm } from "../lib/shell.js";
import { Card, Content } from "../ui/page.js";
import { Badge, Empty } from "../ui/states.js";
import { Table } from "../ui/table.js";

const COLUMNS = [
  {
    title: "Config",
    main: true,
    wrap: true,
    cell: (it) => html`<code>${it.name}</code> ${it.is_set && html`<${Badge} tone="accent">changed<//>`}`,
  },
  { title: "Value", cell: (it) => html`<span class="mono clipped">${visible(it.value || "–")}</span>` },
];

export function GroupSettings({ group: { name, settings } }) {
  if (!settings) {
    return html`<${Content}><${Empty} icon="lock" title="You may not see this">The configs need the permission DESCRIBE_CONFIGS on group ${visible(name)}.<//><//>`;
  }
  const hint = html`<span class="muted">Change them with <code>klamm config alter --group</code></span>`;
  return html`<${Content} command=${klamm("config describe", [], { group: name, all: true })}>
    <${Card} title="Configs" actions=${hint}><${Table} label="Configs" columns=${COLUMNS} rows=${settings} /><//>
  <//>`;
}
