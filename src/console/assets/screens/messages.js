// The messages of a topic: browsing, finding and following them.

import { idOf, useFeed } from "../lib/feed.js";
import { namesIn } from "../lib/fields.js";
import { plural, visible } from "../lib/format.js";
import { useKeys } from "../lib/hooks.js";
import { classes, html, useEffect, useMemo, useRef, useState } from "../lib/html.js";
import { highlighter } from "../lib/pattern.js";
import { link, setQuery } from "../lib/route.js";
import { CommandWithCaveat } from "../ui/caveat.js";
import { Button } from "../ui/controls.js";
import { Empty, Failure, Loaded, Loading, Notice } from "../ui/states.js";
import { commandFor } from "./message-command.js";
import { MessageTable, More, Summary } from "./message-list.js";
import { EnvelopeOffer, Look } from "./message-look.js";
import { forNode, isNewestFirst, lookOf, searchesOf } from "./message-query.js";
import { Toolbar, toggleLive } from "./message-toolbar.js";
import { Message } from "./message.js";

const MOST_NAMED = 12;

/** The partitions of a list that cannot be read now. The topic is loaded again every few seconds. */
function offlineIn(topic, { query }) {
  const offline = topic.partitions.filter((it) => it.end === null).map((it) => it.partition);
  return offline.filter((it) => query.partition === undefined || it === query.partition);
}

/** "Partition 1 is" or "Partitions 1, 2 are". */
function partitionsAre(numbers, verbs = ["is", "are"]) {
  const more = numbers.length > MOST_NAMED ? ` and ${numbers.length - MOST_NAMED} more` : "";
  const names = numbers.slice(0, MOST_NAMED).join(", ") + more;
  return numbers.length === 1 ? `Partition ${names} ${verbs[0]}` : `Partitions ${names} ${verbs[1]}`;
}

function Nothing({ topic, view, feed: { query, head, missing, hidesAborted }, isLive }) {
  if (missing.size) {
    const title =
      missing.size === head.partitions.length ? "The messages cannot be read now" : "Nothing in the other partitions";
    return html`<${Empty} icon="warning" title=${title}>${partitionsAre([...missing], ["was", "were"])} offline, and may have messages.<//>`;
  }
  if (isLive)
    return html`<${Empty} icon="overview" title="Waiting for messages">New messages appear here as they are written.<//>`;
  const malformed = searchesOf(query).find(({ field }) => field && !namesIn(field[0]));
  if (malformed) {
    return html`<${Empty} icon="search" title="No message has this field">
      <code>${visible(malformed.field[0])}</code> was read as a name. A path looks like <code>customer.id</code> or <code>$.items[0].sku</code>, without filters, slices or <code>..</code>
    <//>`;
  }
  if ([query.search, query.partition, query.offset, query.since, query.until].some((it) => it !== undefined)) {
    const action = html`<${Button} href=${link(["topics", topic.name], lookOf(view))}>Show all messages<//>`;
    return html`<${Empty} icon="search" title="No message matches" action=${action}>Try another text, time range or partition.<//>`;
  }
  if (head.held_back > 0 || hidesAborted) {
    return html`<${Empty} icon="topics" title="No committed messages">Consumers with read_committed get nothing from this topic yet.<//>`;
  }
  if (head.total > 0) {
    return html`<${Empty} icon="topics" title="No messages">The topic’s count is that of its offsets. These belong to transaction markers, or to messages that compaction has removed.<//>`;
  }
  const produce =
    topic.rights.includes("WRITE") &&
    html`<${Button} icon="send" href=${link(["topics", topic.name, "produce"])}>Produce a message<//>`;
  return html`<${Empty} icon="topics" title="No messages" action=${produce}>Turn on Live to see the first one arrive.<//>`;
}

/** What the list cannot show. */
function Omissions({ topic, feed, offline, isLive, onReadAgain }) {
  const { query, head, liveError, missing, undecoded, hidesAborted } = feed;
  const hidden = [
    hidesAborted && "Messages of aborted transactions are hidden.",
    head?.held_back > 0 && `An open transaction holds back up to ${plural(head.held_back, "message")}.`,
  ].filter(Boolean);
  const earlier = [...missing].filter((it) => !offline.includes(it));
  const details = html`<${Button} href=${link(["topics", topic.name, "partitions"])}>Show the partitions<//>`;
  const again = html`<${Button} onClick=${onReadAgain}>Read again<//>`;
  const include = html`<${Button} onClick=${() => setQuery({ uncommitted: "1" })}>Show them<//>`;
  return html`
    ${
      offline.length > 0 &&
      html`<${Notice} tone="warn" action=${details}>
      <b>${partitionsAre(offline)} offline.</b> ${offline.length === 1 ? "Its" : "Their"} messages cannot be read now. This does not mean that they are lost.
    <//>`
    }
    ${earlier.length > 0 && html`<${Notice} tone="warn" action=${again}>${partitionsAre(earlier, ["was", "were"])} offline when this list was read, so it may be incomplete.<//>`}
    ${query.search && undecoded && html`<${Notice} tone="warn"><b>Messages with a schema were searched without decoding.</b> ${undecoded}<//>`}
    ${hidden.length > 0 && html`<${Notice} action=${include}>${hidden.join(" ")}<//>`}
    ${isLive && liveError && html`<${Notice} tone="warn">The live view is interrupted, and will catch up. ${liveError.message}<//>`}`;
}

export function Messages({ topic, query: view }) {
  const [round, setRound] = useState(0);
  const isLive = Boolean(view.live) && isNewestFirst(view);
  const feed = useFeed(topic.name, forNode(view), isLive, [round, topic.id, topic.rights.includes("READ")].join());
  useKeys({ l: () => toggleLive(view) });
  const found = useMemo(() => highlighter(searchesOf(feed.query).map((it) => it.text ?? it.field?.[1])), [feed]);
  const offline = offlineIn(topic, feed);
  const readAgain = () => setRound(round + 1);
  const open = (message) => setQuery({ message }, { replace: Boolean(view.message) });
  function close() {
    document.querySelector("tr.selected a")?.focus();
    open("");
  }
  // In a topic that was created again, the same offset is another message.
  const topicId = useRef(topic.id);
  useEffect(() => {
    if (topicId.current !== topic.id && view.message) open("");
    topicId.current = topic.id;
  }, [topic.id]);
  if (feed.error?.status === 403) return html`<div class="content"><${Loaded} from=${feed} /></div>`;
  return html`
    <${Toolbar} topic=${topic} view=${view} onSubmit=${readAgain} />
    <div class=${classes("split", view.message && "open")}>
      <div class="list">
        <${Summary} feed=${feed}><${Look} feed=${feed} /><//>
        <${Omissions} topic=${topic} feed=${feed} offline=${offline} isLive=${isLive} onReadAgain=${readAgain} />
        <${EnvelopeOffer} feed=${feed} />
        <${Failure} error=${feed.error} retry=${() => feed.read()} />
        <div class="scroller" key=${JSON.stringify(feed.query)}>
          ${
            feed.rows.length > 0
              ? html`<${MessageTable} feed=${feed} found=${found} open=${view.message} onOpen=${open} />`
              : feed.state === "done"
                ? html`<${Nothing} topic=${topic} view=${view} feed=${feed} isLive=${isLive} />`
                : feed.state === "reading" && html`<${Loading} />`
          }
          <${More} feed=${feed} />
        </div>
      </div>
      ${view.message && html`<${Message} topic=${topic} view=${view} state=${feed.rows.find((it) => idOf(it) === view.message)?.transaction} found=${found} onClose=${close} />`}
    </div>
    <${CommandWithCaveat} ...${commandFor(topic, feed, offline, isLive)} />`;
}
