// Lists of consumer groups and share groups, with their lag.

import { api, inPortions, session } from "../lib/api.js";
import { count, duration, matcher, sum, visible, words } from "../lib/format.js";
import { useLoad } from "../lib/hooks.js";
import { html, useRef, useState } from "../lib/html.js";
import { ageText, lagText, recordLag } from "../lib/lag.js";
import { link } from "../lib/route.js";
import { filtered, klamm } from "../lib/shell.js";
import { FilterBox } from "../ui/controls.js";
import { Card, Content, Page } from "../ui/page.js";
import { Badge, Empty, Failure, Loaded, Loading, State } from "../ui/states.js";
import { Table, numbers } from "../ui/table.js";

const TONES = { Stable: "good", Empty: "", Dead: "bad" };

export const GroupState = ({ state }) => html`<${State} tone=${TONES[state] ?? "warn"}>${words(state)}<//>`;

/** The details by name, of the groups in `names`. */
function useLags(names) {
  const known = useRef(new Map()).current;
  async function load(signal) {
    for (const group of await inPortions("group-lags", names, 100, signal)) {
      known.set(group.name, group);
      recordLag(group);
    }
    return true;
  }
  return { known, ...useLoad(load, names, 3000) };
}

function List({ groups, topic }) {
  // Only the drawn groups are described, unless the choice or the order of the rows depends on their details.
  const [view, setView] = useState("[]");
  const { known, data, error } = useLags(topic || view === "all" ? groups.map((it) => it.name) : JSON.parse(view));
  const onView = (rows, sorted) =>
    setView(
      ["Members", "Lag", "Oldest unread"].includes(sorted) ? "all" : JSON.stringify(rows.map((it) => it.name).sort()),
    );
  const rows = groups
    .map((it) => ({ ...it, ...known.get(it.name) }))
    .filter((it) => !topic || Object.hasOwn(it.topics ?? {}, topic));
  if (!rows.length && !error) {
    if (!data) return html`<${Loading} />`;
    return mayMissGroups()
      ? html`<${None} />`
      : html`<${Empty} icon="groups" title="No group reads this topic">A group appears when it joins or commits an offset.<//>`;
  }
  const href = (it) => link([it.type === "share" ? "queues" : "groups", it.name]);
  const ofTopics = (values = {}) =>
    Object.keys(values).flatMap((name) => (!topic || name === topic ? values[name] : []));
  const stuck = (it) => Math.max(0, ...ofTopics(it.stuck_ms));
  const name = (it) => html`<a href=${href(it)}>${visible(it.name)}</a>
    ${topic && it.type === "share" && html`<${Badge}>share group<//>`}
    ${stuck(it) > 0 && html`<${Badge} tone="warn">stuck for ${duration(stuck(it))}<//>`}`;
  const lag = (it) => (topic ? it.topics[topic] : it.lag);
  const age = (it) => (topic ? it.ages[topic] : it.oldest_unread);
  const offline = (it) => sum(ofTopics(it.offline));
  const columns = [
    { title: "Group", main: true, by: (it) => it.name, cell: name },
    { title: "State", by: (it) => it.state, cell: GroupState },
    !topic && {
      title: "Topics",
      extra: true,
      cell: (it) => html`<span class="clipped muted">${Object.keys(it.topics ?? {}).join(", ")}</span>`,
    },
    numbers("Members", (it) => it.member_count, count, { extra: true }),
    numbers("Oldest unread", (it) => age(it)?.ms, duration, { extra: true, cell: (it) => ageText(age(it)) }),
    numbers("Lag", lag, count, { cell: (it) => lagText(lag(it), offline(it)) }),
  ];
  return html`<${Failure} error=${!data && error} /><${Card}><${Table} label="Groups" columns=${columns} rows=${rows} href=${href} onView=${onView} /><//>
    ${mayMissGroups() && html`<p class="muted">${LIMITED}</p>`}`;
}

/** With DESCRIBE on the cluster, all groups are listed. */
const mayMissGroups = () => !session.get().may_describe_cluster;
const LIMITED = "Only groups that you may describe are listed.";

function None({ isShare }) {
  if (mayMissGroups()) return html`<${Empty} icon="lock" title="No groups to show">${LIMITED}<//>`;
  return isShare
    ? html`<${Empty} icon="queues" title="No share groups">
        A share group uses a topic as a work queue, with retries and dead letters. Start a worker: <code>${klamm("consume", ["TOPIC"], { "share-group": "workers" })}</code>
      <//>`
    : html`<${Empty} icon="groups" title="No consumer groups">
        A group appears when a consumer joins it: <code>${klamm("consume", ["TOPIC"], { group: "billing" })}</code>
      <//>`;
}

const useGroups = () => useLoad((signal) => api("groups", { signal }), [], 5000);

/** The groups that read `topic`. */
export function GroupList({ topic }) {
  const list = (all) => (all.length ? html`<${List} groups=${all} topic=${topic} />` : html`<${None} />`);
  return html`<${Loaded} from=${useGroups()}>${list}<//>`;
}

export function Groups({ section, query }) {
  const isShare = section === "queues";
  const loaded = useGroups();
  const offered = loaded.data?.filter((it) => (it.type === "share") === isShare) ?? [];
  function list() {
    const matches = matcher(query.q);
    const groups = offered.filter((it) => matches(it.name));
    if (groups.length) return html`<${List} groups=${groups} />`;
    return offered.length
      ? html`<${Empty} icon="search" title="No group matches">No name contains “${query.q}”.<//>`
      : html`<${None} isShare=${isShare} />`;
  }
  const names = filtered(
    offered.map((it) => it.name),
    query.q,
  );
  return html`<${Page} title=${isShare ? "Share groups" : "Consumer groups"}>
    <${Content} command=${klamm("group list", names, { type: isShare ? "share" : "classic,consumer,streams" })}>
      <div class="toolbar"><${FilterBox} label="Filter groups" /></div>
      <${Loaded} from=${loaded}>${list}<//>
    <//>
  <//>`;
}
