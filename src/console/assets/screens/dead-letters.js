// The records that a share group has given up.

import { useFeed } from "../lib/feed.js";
import { count, visible, zonedTime } from "../lib/format.js";
import { html, useState } from "../lib/html.js";
import { link, messageLink } from "../lib/route.js";
import { readOnly } from "../lib/session.js";
import { klamm } from "../lib/shell.js";
import { Preview } from "../ui/code.js";
import { Button } from "../ui/controls.js";
import { Card, Content, Figures } from "../ui/page.js";
import { Badge, Empty, Failure, Loading } from "../ui/states.js";
import { Table } from "../ui/table.js";
import { More } from "./message-list.js";
import { againLink, letterHeader } from "./message.js";
import { SendBack, Skipped, recordsOf, stateOf, useCount } from "./redrive.js";

const TOPIC_KEY = "errors.deadletterqueue.topic.name";

/** The states of the letters that a redrive leaves out, by their reasons. */
const LEFT_OUT = new Map([
  ["Offset cancelled by an operator.", "cancelled"],
  ["Offset skipped by an operator.", "skipped"],
]);

const TONES = new Map([
  ["waiting", "warn"],
  ["discarded", "bad"],
]);

function Letters({ group, topic }) {
  const [round, setRound] = useState(0);
  const feed = useFeed(topic, { order: "newest", search: { header: ["__dlq.errors.group", group] } }, false, round);
  const { totals, error } = useCount(group, round);
  // The dialog keeps the numbers with which it was opened.
  const [confirmed, setConfirmed] = useState();
  const [sent, setSent] = useState();
  const href = (it) => messageLink(topic, it.partition, it.offset);
  const header = (it, name) => visible(letterHeader(it, name) ?? "–");
  const columns = [
    { title: "Time", cell: (it) => html`<a href=${href(it)}>${zonedTime(it.timestamp)}</a>` },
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
    {
      title: "Value",
      main: true,
      cell: (it) =>
        it.key || it.value
          ? html`<span class="mono"><${Preview} datum=${it.value} /></span>`
          : html`<span class="muted">No copy</span>`,
    },
    {
      title: "State",
      cell: (it) => {
        const state = LEFT_OUT.get(letterHeader(it, "message")) ?? (totals && stateOf(totals, it));
        return state && html`<${Badge} tone=${TONES.get(state)}>${state}<//>`;
      },
    },
    !readOnly() && {
      title: "Actions",
      untitled: true,
      cell: (it) => html`<${Button} kind="quiet" icon="again" label="Produce again" href=${againLink(topic, it)} />`,
    },
  ];
  function onEnd(last) {
    setSent(last);
    setRound((old) => old + 1);
  }
  const waiting = totals && recordsOf(totals) + totals.skipped;
  const figures = [
    [
      "Waiting to be sent back",
      totals ? count(waiting) : "–",
      waiting > 0 && "warn",
      !error && !totals?.isDone && "counting…",
    ],
    [
      "Dead-letter topic",
      html`<a class="clipped" href=${link(["topics", topic], { by: "header", name: "__dlq.errors.group", find: group })}>${topic}</a>`,
    ],
  ];
  const actions = html`<${Button} onClick=${() => onEnd()}>Refresh<//>
    ${!readOnly() && html`<${Button} kind="primary" aria-haspopup="dialog" disabled=${!waiting} onClick=${() => setConfirmed(totals)}>Redrive all<//>`}`;
  if (feed.error?.status === 404)
    return html`<${Empty} icon="check" title="No dead letters">Their topic ${topic} does not exist yet.<//>`;
  return html`<${Failure} error=${feed.error} retry=${() => feed.read()} />
    <${Failure} error=${!feed.error && error} retry=${() => onEnd()} />
    <${Figures} items=${figures} />
    ${sent?.skipped > 0 ? html`<${Skipped} topic=${topic} totals=${sent} verb="could not" />` : totals && html`<${Skipped} topic=${topic} totals=${totals} verb="cannot" />`}
    <${Card} title="Dead letters" actions=${actions}>
      ${feed.rows.length > 0 && html`<${Table} label="Dead letters" columns=${columns} rows=${feed.rows} href=${href} />`}
      ${!feed.rows.length && feed.state === "reading" && html`<${Loading} />`}
      ${!feed.rows.length && feed.state === "done" && html`<${Empty} icon="check" title="No dead letters">No message of this group has been dead-lettered.<//>`}
      <${More} feed=${feed} />
    <//>
    ${confirmed && html`<${SendBack} group=${group} counted=${confirmed} mayForget=${confirmed.kept > 0 || sent?.kept > 0} onEnd=${onEnd} onClose=${() => setConfirmed()} />`}`;
}

export function DeadLetters({ group: { name, dead_letter_topic: topic, hides_settings } }) {
  if (topic)
    return html`<${Content} command=${klamm("share redrive", [name])}><${Letters} group=${name} topic=${topic} /><//>`;
  if (hides_settings) {
    return html`<${Content}><${Empty} icon="lock" title="You may not see this">The name of the dead-letter topic needs the permission DESCRIBE_CONFIGS on group ${visible(name)}.<//><//>`;
  }
  return html`<${Content} command=${klamm("config describe", [TOPIC_KEY], { group: name })}>
    <${Empty} icon="queues" title="No dead-letter topic">The group discards the messages that it archives, because its ${TOPIC_KEY} is empty. This command makes it keep them:<//>
    <${Card}><pre class="code">${klamm("config alter", [], { group: name, "delete-config": TOPIC_KEY })}</pre><//>
  <//>`;
}
