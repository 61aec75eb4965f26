// The list of topics. Names come at once; sizes follow for the rows that are drawn.

import { api, inPortions } from "../lib/api.js";
import { count, matcher, plural, rate, size } from "../lib/format.js";
import { useLoad } from "../lib/hooks.js";
import { html, useRef, useState } from "../lib/html.js";
import { link, setQuery } from "../lib/route.js";
import { readOnly } from "../lib/session.js";
import { filtered, klamm } from "../lib/shell.js";
import { Button, Check, FilterBox } from "../ui/controls.js";
import { Card, Content, Page } from "../ui/page.js";
import { Badge, Empty, Failure, Loaded } from "../ui/states.js";
import { Table, numbers } from "../ui/table.js";

const MEASURED = ["Messages", "Rate", "Size"];

/** The sizes by name. The rate is the difference between two answers. */
function useSizes(names) {
  const known = useRef(new Map()).current;
  async function load(signal) {
    for (const now of await inPortions("topic-sizes", names, 1000, signal)) {
      const before = known.get(now.name);
      if (now.at - before?.at < 1000) continue;
      const isKnown = before?.written != null && now.written != null;
      known.set(now.name, {
        ...now,
        rate: isKnown ? (1000 * Math.max(0, now.written - before.written)) / (now.at - before.at) : null,
      });
    }
    return true;
  }
  return { known, ...useLoad(load, names, 2000) };
}

function List({ topics }) {
  const [view, setView] = useState("");
  const { known, data, error } = useSizes(view === "*" ? topics.map((it) => it.name) : view.split(" ").filter(Boolean));
  const onView = (rows, sorted) =>
    setView(
      MEASURED.includes(sorted)
        ? "*"
        : rows
            .map((it) => it.name)
            .sort()
            .join(" "),
    );
  const href = (it) => link(["topics", it.name]);
  const name = (it) => html`<a href=${href(it)}>${it.name}</a>
    ${it.internal && html`<${Badge}>internal<//>`}
    ${it.link && html`<${Badge}>mirror of ${it.link}<//>`}
    ${it.leaderless > 0 && html`<${Badge} tone="bad">${count(it.leaderless)} of ${plural(it.partitions, "partition")} offline<//>`}
    ${it.under_replicated > 0 && html`<${Badge} tone="warn">${count(it.under_replicated)} under-replicated<//>`}`;
  const unknown = html`<span class="muted" title="Offline partitions cannot be measured. Their messages are not deleted.">unknown</span>`;
  function measured(title, key, format) {
    const by = (it) => known.get(it.name)?.[key];
    return numbers(title, by, format, { cell: (it) => (it.leaderless && by(it) == null ? unknown : format(by(it))) });
  }
  const columns = [
    // In a narrow window, a clipped badge would leave an unknown size unexplained.
    { title: "Name", main: true, wrap: topics.some((it) => it.leaderless), by: (it) => it.name, cell: name },
    numbers("Partitions", (it) => it.partitions, count, { extra: true }),
    numbers("Replicas", (it) => it.replicas, count, { extra: true }),
    measured("Messages", "records", count),
    numbers(
      "Rate",
      (it) => known.get(it.name)?.rate,
      (it) => (it ? rate(it) : html`<span class="muted">${rate(it)}</span>`),
      { extra: true },
    ),
    measured("Size", "bytes", size),
  ];
  return html`<${Failure} error=${!data && error} /><${Card}><${Table} label="Topics" columns=${columns} rows=${topics} href=${href} onView=${onView} /><//>`;
}

export function Topics({ query }) {
  const loaded = useLoad((signal) => api("topics", { signal }), [], 10_000);
  const offered = loaded.data?.filter((it) => query.internal || !it.internal);
  const create =
    !readOnly() &&
    html`<${Button} kind="primary" icon="plus" href=${link(["new-topic"], { name: offered?.length ? "" : query.q })}>Create topic<//>`;
  const matches = matcher(query.q);
  function list() {
    const topics = offered.filter((it) => matches(it.name));
    if (topics.length) return html`<${List} topics=${topics} />`;
    return offered.length
      ? html`<${Empty} icon="search" title="No topic matches">No name contains “${query.q}”.<//>`
      : html`<${Empty} icon="topics" title="No topics yet" action=${create}>Topics that you may describe appear here.<//>`;
  }
  const pattern = filtered(offered?.map((it) => it.name) ?? [], query.q);
  return html`<${Page} title="Topics" facts=${offered && plural(offered.length, "topic")}
    actions=${html`<${Button} icon="trash" href="#/trash">Trash<//>${create}`}>
    <${Content} command=${klamm("topic list", pattern, { internal: Boolean(query.internal) })}>
      <div class="toolbar">
        <${FilterBox} label="Filter topics" />
        <${Check} checked=${query.internal} onChange=${(is) => setQuery({ internal: is && "1" }, { replace: true })}>Show internal topics<//>
      </div>
      <${Loaded} from=${loaded}>${list}<//>
    <//>
  <//>`;
}
