// The records that a share group has given up.

import { useFeed } from "../lib/feed.js";
import { localTime, visible } from "../lib/format.js";
import { html, useState } from "../lib/html.js";
import { link, messageLink } from "../lib/route.js";
import { klamm } from "../lib/shell.js";
import { Preview } from "../ui/code.js";
import { Button } from "../ui/controls.js";
import { Card, Content } from "../ui/page.js";
import { Empty, Failure, Loading } from "../ui/states.js";
import { Table } from "../ui/table.js";
import { More } from "./message-list.js";
import { againLink, letterHeader } from "./message.js";

function Letters({ group, topic }) {
  const [round, setRound] = useState(0);
  const feed = useFeed(topic, { order: "newest", search: { header: ["__dlq.errors.group", group] } }, false, round);
  const href = (it) => messageLink(topic, it.partition, it.offset);
  const header = (it, name) => visible(letterHeader(it, name) ?? "–");
  const columns = [
    { title: "Time", cell: (it) => html`<a href=${href(it)}>${localTime(it.timestamp).slice(0, 19)}</a>` },
    {
      title: "From",
      extra: true,
      cell: (it) =>
        html`<span class="clipped">${header(it, "topic")} <span class="muted">${header(it, "partition")}:${header(it, "offset")}</span></span>`,
    },
    { title: "Attempts", number: true, extra: true, cell: (it) => header(it, "delivery.count") },
    {
      title: "Reason",
      extra: true,
      cell: (it) => html`<span class="clipped" title=${header(it, "message")}>${header(it, "message")}</span>`,
    },
    { title: "Value", main: true, cell: (it) => html`<span class="mono"><${Preview} datum=${it.value} /></span>` },
    {
      title: "Actions",
      untitled: true,
      cell: (it) => html`<${Button} kind="quiet" icon="again" label="Produce again" href=${againLink(topic, it)} />`,
    },
  ];
  const actions = html`<a href=${link(["topics", topic], { by: "header", name: "__dlq.errors.group", find: group })}>Open ${topic}</a>
    <${Button} onClick=${() => setRound(round + 1)}>Refresh<//>`;
  if (feed.error?.status === 404)
    return html`<${Empty} icon="check" title="No dead letters">Their topic ${topic} does not exist yet.<//>`;
  return html`<${Failure} error=${feed.error} retry=${() => feed.read()} />
    <${Card} title="Dead letters" actions=${actions}>
      ${feed.rows.length > 0 && html`<${Table} label="Dead letters" columns=${columns} rows=${feed.rows} href=${href} />`}
      ${!feed.rows.length && feed.state === "reading" && html`<${Loading} />`}
      ${!feed.rows.length && feed.state === "done" && html`<${Empty} icon="check" title="No dead letters">The group has not given up any message.<//>`}
      <${More} feed=${feed} />
    <//>
    ${feed.rows.length > 0 && html`<p class="muted">The command below sends each dead letter back once. It does not know which ones you have produced again here.</p>`}`;
}

export function DeadLetters({ group: { name, dead_letter_topic: topic, hides_settings } }) {
  if (topic)
    return html`<${Content} command=${klamm("share redrive", [name], { execute: true })}><${Letters} group=${name} topic=${topic} /><//>`;
  if (hides_settings) {
    return html`<${Content}><${Empty} icon="lock" title="You may not see this">The name of the dead-letter topic needs the right to describe the group’s configuration.<//><//>`;
  }
  return html`<${Content} command=${klamm("config alter", [], { group: name, "add-config": "errors.deadletterqueue.topic.name=dlq.NAME" })}>
    <${Empty} icon="queues" title="No dead-letter topic">
      The group skips the messages that it gives up. To keep them, create a topic whose name begins with <code>dlq.</code> and that has <code>errors.deadletterqueue.group.enable=true</code>. Then run the command below.
    <//>
  <//>`;
}
