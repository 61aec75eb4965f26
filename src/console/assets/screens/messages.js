// The messages of a topic: browsing, finding and following them.

import { useFeed } from "../lib/feed.js";
import { plural } from "../lib/format.js";
import { useKeys } from "../lib/hooks.js";
import { classes, html, useState } from "../lib/html.js";
import { link, setQuery } from "../lib/route.js";
import { Button } from "../ui/controls.js";
import { Command } from "../ui/page.js";
import { Empty, Failure, Loaded, Loading, Notice } from "../ui/states.js";
import { MessageTable, More, Summary } from "./message-list.js";
import { forNode, forShell, isNewestFirst } from "./message-query.js";
import { Toolbar, toggleLive } from "./message-toolbar.js";
import { Message } from "./message.js";

function Nothing({ topic, feed: { query, head }, isLive }) {
  if (isLive)
    return html`<${Empty} icon="overview" title="Waiting for messages">New messages appear here as they are written.<//>`;
  if (query.search?.key && query.partition === undefined && head.partitions.length < topic.partitions.length) {
    const action = html`<${Button} onClick=${() => setQuery({ everywhere: "1" })}>Look in all partitions<//>`;
    return html`<${Empty} icon="search" title="No message has this key" action=${action}>
      Java’s producer writes it to partition ${head.partitions.join(" or ")}, so only that was searched. Other producers may choose differently.
    <//>`;
  }
  if ([query.search, query.partition, query.offset, query.since, query.until].some((it) => it !== undefined)) {
    const action = html`<${Button} href=${link(["topics", topic.name])}>Show all messages<//>`;
    return html`<${Empty} icon="search" title="No message matches" action=${action}>Try another text, time range or partition.<//>`;
  }
  const produce =
    topic.rights.includes("WRITE") &&
    html`<${Button} icon="send" href=${link(["topics", topic.name, "produce"])}>Produce a message<//>`;
  return html`<${Empty} icon="topics" title="No messages" action=${produce}>Turn on Live to see the first one arrive.<//>`;
}

/** What the list cannot show. */
function Omissions({ feed: { head, liveError }, isLive }) {
  const missing = head?.partitions.filter((it) => !(it in head.ends)) ?? [];
  const include = html`<${Button} onClick=${() => setQuery({ uncommitted: "1" })}>Show them<//>`;
  return html`
    ${missing.length > 0 && html`<${Notice} tone="warn">Partitions without a leader are left out: ${missing.join(", ")}.<//>`}
    ${head?.held_back > 0 && html`<${Notice} action=${include}>An open transaction holds back up to ${plural(head.held_back, "message")}.<//>`}
    ${isLive && liveError && html`<${Notice} tone="warn">The live view is interrupted, and will catch up. ${liveError.message}<//>`}`;
}

export function Messages({ topic, query: view }) {
  const [round, setRound] = useState(0);
  const isLive = Boolean(view.live) && isNewestFirst(view);
  const feed = useFeed(topic.name, forNode(view), isLive, round);
  useKeys({ l: () => toggleLive(view) });
  const found = feed.query.search?.text ?? feed.query.search?.field?.[1];
  const open = (message) => setQuery({ message }, { replace: Boolean(view.message) });
  function close() {
    document.querySelector("tr.selected a")?.focus();
    open("");
  }
  if (feed.error?.status === 403) return html`<div class="content"><${Loaded} from=${feed} /></div>`;
  return html`
    <${Toolbar} topic=${topic} view=${view} onSubmit=${() => setRound(round + 1)} />
    <div class=${classes("split", view.message && "open")}>
      <div class="list">
        <${Summary} feed=${feed} />
        <${Omissions} feed=${feed} isLive=${isLive} />
        <${Failure} error=${feed.error} retry=${() => feed.read()} />
        <div class="scroller" key=${JSON.stringify(feed.query)}>
          ${
            feed.rows.length > 0
              ? html`<${MessageTable} feed=${feed} found=${found} open=${view.message} onOpen=${open} />`
              : feed.state === "done"
                ? html`<${Nothing} topic=${topic} feed=${feed} isLive=${isLive} />`
                : feed.state === "reading" && html`<${Loading} />`
          }
          <${More} feed=${feed} />
        </div>
      </div>
      ${view.message && html`<${Message} topic=${topic} id=${view.message} found=${found} onClose=${close} />`}
    </div>
    <${Command} text=${forShell(topic.name, view, feed.rows)} />`;
}
