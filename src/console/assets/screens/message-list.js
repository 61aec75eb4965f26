// The table of messages, and what is said above and below it.

import { downloadMessages } from "../lib/download.js";
import { idOf, offsetsIn } from "../lib/feed.js";
import { count, localTime, plural, size, utc, visible, zone } from "../lib/format.js";
import { useAction } from "../lib/hooks.js";
import { Component, classes, html, useEffect, useState } from "../lib/html.js";
import { messageLink } from "../lib/route.js";
import { Preview } from "../ui/code.js";
import { Button } from "../ui/controls.js";
import { Failure, Notice } from "../ui/states.js";
import { Meter, isRowClick } from "../ui/table.js";
import { TransactionBadge } from "../ui/transaction.js";

/** The key or the value: whole, or its chosen fields. A message without any of these fields is shown whole. */
function Cells({ datum, fields = [], kind, found }) {
  if (!fields.some(Boolean)) {
    return html`<td class="mono ${kind}" colspan=${fields.length || 1}><${Preview} datum=${datum} found=${found} /></td>`;
  }
  return fields.map(
    (field) =>
      html`<td class="mono picked">${field ? html`<${Preview} datum=${field} found=${found} />` : html`<span class="muted">–</span>`}</td>`,
  );
}

function Headings({ title, paths, kind }) {
  if (!paths.length) return html`<th scope="col" class=${kind}>${title}</th>`;
  const name = (path) => `${kind === "key" ? "Key: " : ""}${visible(path.replace(/^payload\./, ""))}`;
  return paths.map((path) => html`<th scope="col" class="picked" title=${path}>${name(path)}</th>`);
}

/** A live list is drawn twice a second, so rows that stay the same are skipped. */
class Row extends Component {
  shouldComponentUpdate(next) {
    return ["message", "isOpen", "showsZone"].some((name) => next[name] !== this.props[name]);
  }

  render({ topic, message, found, isOpen, showsZone, showsState }) {
    const { partition, offset, timestamp, key, value, fields, transaction } = message;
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
        ${showsZone && html` <span class="muted">${zone(timestamp)}</span>`}
      </td>
      ${showsState && html`<td><${TransactionBadge} state=${transaction} /></td>`}
      <td class="number place">${partition}</td>
      <td class="number place">${offset}</td>
      <${Cells} datum=${key} fields=${fields?.[0]} kind="key" found=${found} />
      <${Cells} datum=${value} fields=${fields?.[1]} kind="main" found=${found} />
    </tr>`;
  }
}

function Gap({ row, feed }) {
  const { busy, error, run } = useAction();
  const [key, value] = feed.query.columns.map((paths) => paths.length || 1);
  return html`<tr class="left-out"><td colspan=${(feed.query.uncommitted ? 4 : 3) + key + value}>
    ${error?.message ?? `Up to ${plural(offsetsIn(row.gap), "more message")} arrived here.`}${" "}
    <button type="button" class="plain" disabled=${busy} onClick=${() => run(() => feed.fill(row))}>Show them</button>
  </td></tr>`;
}

export function MessageTable({ feed, found, open, onOpen }) {
  // Summer and winter time can be in one list. Then each row has its own offset from UTC.
  const zones = new Set(feed.rows.map((row) => zone(row.timestamp)).filter(Boolean));
  const showsState = feed.query.uncommitted;
  const line = (row) =>
    row.gap
      ? html`<${Gap} key=${idOf(row)} row=${row} feed=${feed} />`
      : html`<${Row} key=${idOf(row)} topic=${feed.topic} message=${row} found=${found} isOpen=${idOf(row) === open} showsZone=${zones.size > 1} showsState=${showsState} onOpen=${onOpen} />`;
  return html`<table class="messages" aria-label="Messages">
    <thead><tr>
      <th scope="col">Time <span class="muted">${zones.size === 1 && [...zones][0]}</span></th>
      ${showsState && html`<th scope="col">Transaction</th>`}
      <th scope="col" class="number place">Partition</th>
      <th scope="col" class="number place">Offset</th>
      <${Headings} title="Key" paths=${feed.query.columns[0]} kind="key" />
      <${Headings} title="Value" paths=${feed.query.columns[1]} kind="main" />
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

/** `start(format)` downloads all messages of a feed. `saved` counts them meanwhile. */
function useDownload(feed) {
  const { busy, error, run } = useAction();
  const [{ control, saved, offline }, setState] = useState({});
  useEffect(() => () => control?.abort(), [control]);
  async function download(format) {
    const control = new AbortController();
    const onCount = (saved) => setState({ control, saved });
    onCount(0);
    try {
      setState({ offline: await downloadMessages(feed.topic, feed.queryForAll(), format, control.signal, onCount) });
    } catch (error) {
      if (!control.signal.aborted) throw new Error(`The download failed, so no file was saved: ${error.message}`);
    }
  }
  return { busy, error, saved, offline, start: (format) => run(() => download(format)), cancel: () => control.abort() };
}

/** How many messages are shown and how far a search is, with the buttons to stop it and to download. */
export function Summary({ feed, children }) {
  const download = useDownload(feed);
  const listed = feed.rows.filter((row) => !row.gap).length;
  const isReading = feed.state === "reading";
  const amount = feed.query.search ? `${count(listed)} found` : plural(listed, "message");
  const missing = feed.missing.size ? ` · ${plural(feed.missing.size, "partition")} not read` : "";
  const title = `Download all ${feed.query.search ? "matches" : "messages"}, also those that are not listed yet`;
  const button = (
    format,
  ) => html`<${Button} kind="quiet" icon="download" aria-label="Download as ${format.toUpperCase()}"
    title=${title} disabled=${!listed} onClick=${() => download.start(format)}>${format.toUpperCase()}<//>`;
  return html`
    <div class="summary">
      <span role="status" aria-busy=${isReading}>${feed.hasCursor ? amount + missing + progress(feed) : isReading && "Reading…"}</span>
      ${isReading && feed.hasCursor && html`<${Meter} share=${feed.scanned.offsets / feed.head.total} />`}
      ${isReading && feed.head && html`<${Button} onClick=${() => feed.stop()}>Stop<//>`}
      <div class="tools">
        ${children}
        <span class="divider" />
        ${
          download.busy
            ? html`<span class="spinner" /><span class="saving">Downloading ${count(download.saved)}</span><${Button} onClick=${download.cancel}>Cancel<//>`
            : html`<span class="saving extra">Download all:</span>${button("json")}${button("csv")}`
        }
      </div>
    </div>
    <${Failure} error=${download.error} />
    ${download.offline?.length > 0 && html`<${Notice} tone="warn">The saved file lacks the messages of offline partitions: ${download.offline.join(", ")}.<//>`}`;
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
