// A topic with its tabs.

import { api, path } from "../lib/api.js";
import { count, duration, plural, size, sum } from "../lib/format.js";
import { useLoad } from "../lib/hooks.js";
import { html } from "../lib/html.js";
import { link } from "../lib/route.js";
import { readOnly } from "../lib/session.js";
import { klamm } from "../lib/shell.js";
import { Button } from "../ui/controls.js";
import { Content, Page } from "../ui/page.js";
import { Loaded, State } from "../ui/states.js";
import { GroupList } from "./groups.js";
import { Messages } from "./messages.js";
import { Partitions } from "./partitions.js";
import { Problems } from "./problems.js";
import { Produce } from "./produce.js";
import { Settings } from "./settings.js";

function Consumers({ topic }) {
  return html`<${Content} command=${klamm("group list", [], { topic: topic.name })}><${GroupList} topic=${topic.name} /><//>`;
}

const TABS = new Map([
  ["", ["Messages", Messages]],
  ["partitions", ["Partitions", Partitions]],
  ["consumers", ["Consumers", Consumers]],
  ["settings", ["Configs", Settings]],
]);

const READING = ["READ", "DESCRIBE", "DESCRIBE_CONFIGS"];

/** The screens offer only what the rights allow, so this takes away those that the console would not use. */
function usable(topic) {
  const takesWrites = !topic.internal && (!topic.mirror || topic.mirror.forwards_writes);
  const isUsable = (right) => (readOnly() ? READING.includes(right) : takesWrites || right !== "WRITE");
  return { ...topic, rights: topic.rights.filter(isUsable) };
}

function mirrorFacts({ link, lag, lag_seconds, stopped_partitions }) {
  const behind = lag == null ? "" : `, ${plural(lag, "message")} behind (${duration(lag_seconds * 1000)})`;
  return html`<span>mirror of ${link}${behind}</span>
    ${stopped_partitions > 0 && html`<${State} tone="bad">${plural(stopped_partitions, "partition")} stopped<//>`}`;
}

/** A topic has no leaders during its restore. Only a user who may restore topics can ask for that. */
function Offline({ name, children }) {
  const { data } = useLoad((signal) => api(path`topics/${name}/restore`, { signal }), [name], 3000);
  if (data && !data.is_complete) return html`<${State} tone="warn">being restored<//>`;
  return html`<${State} tone="bad">${children}<//>`;
}

/** The messages of an offline partition exist, but cannot be counted. */
function facts({ name, partitions, uploaded_bytes }) {
  const online = partitions.filter((it) => it.end != null);
  const offline = partitions.length - online.length;
  const messages = plural(sum(online.map((it) => it.end - it.start)), "message");
  const all = plural(partitions.length, "partition");
  if (offline) {
    return html`<${Offline} name=${name}>${count(offline)} of ${all} offline<//>
      ${online.length > 0 && html`<span>${messages} in the ${online.length > 1 ? "others" : "other"}</span>`}`;
  }
  const hasSizes = partitions.every((it) => it.bytes != null);
  const local = size(sum(partitions.map((it) => it.bytes)));
  const sizes = uploaded_bytes == null ? [local] : [`${local} on disk`, `${size(uploaded_bytes)} uploaded`];
  return [messages, all, ...(hasSizes ? sizes : [])].join(" · ");
}

export function Topic({ name, tab = "", query }) {
  const loaded = useLoad((signal) => api(path`topics/${name}`, { signal }), [name], 3000);
  const topic = loaded.data && usable(loaded.data);
  const address = (part) => link(["topics", name, part].filter(Boolean));
  const tabs = [...TABS].map(([part, [title]]) => [address(part), title, part === tab]);
  if (tab === "produce") tabs.push([address(tab), "Produce", true]);
  const mayProduce = topic?.rights.includes("WRITE") && !topic.internal && tab !== "produce";
  const shown = topic?.mirror ? html`<span>${facts(topic)}</span>${mirrorFacts(topic.mirror)}` : topic && facts(topic);
  const screen = tab === "produce" ? Produce : (TABS.get(tab)?.[1] ?? Messages);
  return html`<${Page} title=${name} parent=${["#/topics", "Topics"]} facts=${shown} tabs=${tabs}
    actions=${mayProduce && html`<${Button} kind="primary" icon="send" href=${address("produce")}>Produce<//>`}>
    ${topic && html`<${Problems} topic=${name} first=${2} />`}
    ${topic ? html`<${screen} topic=${topic} query=${query} reload=${loaded.reload} />` : html`<${Content}><${Loaded} from=${loaded} /><//>`}
  <//>`;
}
