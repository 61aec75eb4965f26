// The table of messages, and what is said above and below it.

import { downloadMessages } from "../lib/download.js";
import { idOf, offsetsIn } from "../lib/feed.js";
import { count, localTime, plural, size, utc } from "../lib/format.js";
import { useAction } from "../lib/hooks.js";
import { Component, classes, html } from "../lib/html.js";
import { messageLink } from "../lib/route.js";
import { Preview } from "../ui/code.js";
import { Button } from "../ui/controls.js";
import { Failure } from "../ui/states.js";
import { Meter, isRowClick } from "../ui/table.js";

/** A live list is drawn twice a second, so rows that stay the same are skipped. */
class Row extends Component {
  shouldComponentUpdate({ message, isOpen }) {
    return message !== this.props.message || isOpen !== this.props.isOpen;
  }

  render({ topic, message, found, isOpen }) {
    const { partition, offset, timestamp, key, value } = message;
    const [date, time] = localTime(timestamp).split(" ");
    const open = () => this.props.onOpen(idOf(message));
    function onLink(event) {
      if (event.ctrlKey || event.metaKey || event.shiftKey) return;
      event.preventDefault();
      open();
    }
    return html`<tr class=${classes("linked", isOpen && "selected", message.isNew && "new")} onClick=${(event) => isRowClick(event) && open()}>
      <td class="time" title=${utc(timestamp)}>
        <a href=${messageLink(topic, partition, offset)} onClick=${onLink}><span class="date">${date} </span>${time}</a>
      </td>
      <td class="number place">${partition}</td>
      <td class="number place">${offset}</td>
      <td class="mono key"><${Preview} datum=${key} found=${found} /></td>
      <td class="mono main"><${Preview} datum=${value} found=${found} /></td>
    </tr>`;
  }
}

function Gap({ row, feed }) {
  const { busy, error, run } = useAction();
  return html`<tr class="left-out"><td colspan="5">
    ${error?.message ?? `Up to ${plural(offsetsIn(row.gap), "more message")} arrived here.`}${" "}
    <button type="button" class="plain" disabled=${busy} onClick=${() => run(() => feed.fill(row))}>Show them</button>
  </td></tr>`;
}

export function MessageTable({ feed, found, open, onOpen }) {
  const line = (row) =>
    row.gap
      ? html`<${Gap} key=${idOf(row)} row=${row} feed=${feed} />`
      : html`<${Row} key=${idOf(row)} topic=${feed.topic} message=${row} found=${found} isOpen=${idOf(row) === open} onOpen=${onOpen} />`;
  return html`<table class="messages" aria-label="Messages">
    <thead><tr>
      <th scope="col">Time</th>
      <th scope="col" class="number place">Partition</th>
      <th scope="col" class="number place">Offset</th>
      <th scope="col" class="key">Key</th>
      <th scope="col" class="main">Value</th>
    </tr></thead>
    <tbody>${feed.rows.map(line)}</tbody>
  </table>`;
}

function progress({ query, head, scanned, state }) {
  if (!head || !(query.search || query.until)) return "";
  const where = head.partitions.length === 1 ? ` in partition ${head.partitions[0]}` : "";
  const read = `${count(scanned.offsets)} of ${count(head.total)}${where}`;
  return ` · ${state === "stopped" ? "stopped after" : "searched"} ${read} · ${size(scanned.bytes)} in ${(scanned.ms / 1000).toFixed(1)} s`;
}

/** How many messages are shown and how far a search is, with the buttons to stop it and to download. */
export function Summary({ feed }) {
  const { busy, error, run } = useAction();
  const messages = feed.rows.filter((row) => !row.gap);
  const isReading = feed.state === "reading";
  const amount = feed.query.search ? `${count(messages.length)} found` : plural(messages.length, "message");
  const download = (
    format,
  ) => html`<${Button} kind="quiet" icon="download" aria-label="Download as ${format.toUpperCase()}"
    disabled=${busy || !messages.length} onClick=${() => run(() => downloadMessages(feed.topic, messages, format))}>${format.toUpperCase()}<//>`;
  return html`
    <div class="summary">
      <span role="status" aria-busy=${isReading}>${feed.hasCursor ? amount + progress(feed) : isReading && "Reading…"}</span>
      ${isReading && feed.hasCursor && html`<${Meter} share=${feed.scanned.offsets / feed.head.total} />`}
      ${isReading && feed.head && html`<${Button} onClick=${() => feed.stop()}>Stop<//>`}
      <span class="gap" />
      ${download("json")}${download("csv")}
    </div>
    <${Failure} error=${error} />`;
}

export function More({ feed }) {
  if (feed.state === "reading" || feed.state === "failed" || (feed.hasCursor && !feed.cursor.length)) return null;
  const name =
    feed.state === "stopped"
      ? "Continue"
      : feed.query.search
        ? "Find more"
        : feed.query.order === "newest"
          ? "Show older"
          : "Show newer";
  return html`<footer class="more"><${Button} onClick=${() => feed.read()}>${name}<//></footer>`;
}
