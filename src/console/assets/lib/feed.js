// The rows of a list of messages: a first page, further pages, and what arrives live.
//
// A row is a message, or a gap with the cursor of messages that were left out. So a burst loses nothing.

import { readMessages } from "./api.js";
import { sum } from "./format.js";
import { pause } from "./hooks.js";
import { useEffect, useMemo, useState } from "./html.js";

const PAGE = 50;
const MORE = 200;
const LIVE_PAGE = 100;
const LIVE_PAUSE = 500;
/** While messages arrive, older rows go back to the cursor. */
const LIVE_ROWS = 500;

export const idOf = (row) => (row.gap ? `gap ${row.gap}` : `${row.partition}:${row.offset}`);
export const offsetsIn = (cursor) => sum(cursor.map(([, start, end]) => end - start));

/** The partitions that a read leaves out because they are offline. `head` is the first line of its answer. */
export const leftOut = (head, cursor) =>
  (cursor?.map(([it]) => it) ?? head.partitions).filter((it) => !(it in head.ends));

/** Extends the cursor of a list, so that it covers these last rows again. */
function including(cursor, rows) {
  const spans = new Map();
  for (const [partition, start, end] of [
    ...cursor,
    ...rows.flatMap((it) => it.gap ?? [[it.partition, it.offset, it.offset + 1]]),
  ]) {
    const [, low = start, high = end] = spans.get(partition) ?? [];
    spans.set(partition, [partition, Math.min(low, start), Math.max(high, end)]);
  }
  return [...spans.values()];
}

class Feed {
  rows = [];
  cursor = [];
  /** `reading`, `done`, `stopped` or `failed`. */
  state = "reading";
  /** Offsets and bytes that all pages have examined. */
  scanned = { offsets: 0, bytes: 0, ms: 0 };
  /** Partitions whose messages are not in the rows or the cursor, because they were offline. */
  missing = new Set();

  /** `restart` replaces this feed with a new one. */
  constructor(topic, query, redraw, restart) {
    Object.assign(this, { topic, query, redraw, restart });
  }

  /** Appends the next page. */
  async read() {
    const { signal } = (this.control = new AbortController());
    const [before, began] = [this.scanned, performance.now()];
    const query = this.hasCursor ? { ...this.query, cursor: this.cursor, limit: MORE } : { ...this.query, limit: PAGE };
    Object.assign(this, { state: "reading", error: undefined });
    this.redraw();
    try {
      await readMessages(this.topic, query, signal, (line) => {
        if (line.ends) {
          if (!this.hasCursor) this.missing.clear();
          for (const partition of leftOut(line, query.cursor)) this.missing.add(partition);
          if (!this.hasCursor) Object.assign(this, { head: line, ends: line.ends });
        } else {
          const scanned = {
            offsets: this.head.total - line.unread,
            bytes: before.bytes + line.bytes,
            ms: before.ms + performance.now() - began,
          };
          Object.assign(this, {
            rows: [...this.rows, ...line.messages],
            cursor: line.cursor,
            hasCursor: true,
            scanned,
            hasSchemas: this.hasSchemas || line.has_schemas,
            hidesAborted: this.hidesAborted || line.hides_aborted,
            undecoded: this.undecoded ?? line.undecoded,
          });
        }
        this.redraw();
      });
      this.state = "done";
    } catch (error) {
      Object.assign(this, signal.aborted ? { state: "stopped" } : { state: "failed", error });
    }
    this.redraw();
  }

  stop() {
    this.control.abort();
  }

  /** The query for the listed and the unread messages. It skips what a search has rejected at both ends. */
  queryForAll() {
    const isKnown = this.hasCursor && !this.missing.size;
    return { ...this.query, cursor: isKnown ? including(this.cursor, this.rows) : undefined };
  }

  /** A whole page, with a gap after it if there is more. */
  async #page(part, signal) {
    const page = { rows: [] };
    await readMessages(this.topic, { ...this.query, ...part }, signal, (line) => {
      if (line.ends) page.head = line;
      if (line.hides_aborted) this.hidesAborted = true;
      if (line.ends && part.cursor) leftOut(line, part.cursor).forEach((it) => this.missing.add(it));
      page.rows.push(...(line.messages ?? []));
      if (line.done && line.cursor.length) page.rows.push({ gap: line.cursor });
    });
    return page;
  }

  async fill(gap) {
    const { rows } = await this.#page({ cursor: gap.gap, limit: MORE }, new AbortController().signal);
    this.rows = this.rows.flatMap((row) => (row === gap ? rows : [row]));
    this.redraw();
  }

  /** Puts new messages before the rows until `signal` ends it. After an error, it asks for the same offsets again. */
  async follow(signal) {
    for (; !signal.aborted; await pause(LIVE_PAUSE)) {
      if (!this.hasCursor) continue;
      try {
        const { rows, head } = await this.#page({ after: this.ends, limit: LIVE_PAGE }, signal);
        if (this.#isSupersededBy(head)) return this.restart();
        const { held_back, open_transactions } = head;
        this.head = { ...this.head, held_back, open_transactions };
        Object.assign(this, { ends: { ...this.ends, ...head.ends }, liveError: undefined });
        if (rows.length) this.#prepend(rows);
      } catch (error) {
        if (!signal.aborted) this.liveError = error;
      }
      this.redraw();
    }
  }

  /** Whether the rows are wrong by now: the topic was created again, or a transaction of theirs may have ended. */
  #isSupersededBy({ topic_id, open_transactions }) {
    const stillOpen = new Set(open_transactions.map(String));
    const hasEnded = this.head.open_transactions.some((it) => !stillOpen.has(String(it)));
    const isUndecided = (row) => row.transaction === "open" || row.transaction === "unknown";
    return topic_id !== this.head.topic_id || (hasEnded && this.rows.some(isUndecided));
  }

  #prepend(rows) {
    this.rows = [...rows.map((row) => ({ ...row, isNew: true })), ...this.rows];
    if (this.state !== "reading") this.cursor = including(this.cursor, this.rows.splice(LIVE_ROWS));
  }
}

/** A new `round` reads everything again. */
export function useFeed(topic, query, isLive, round) {
  const [, redraw] = useState();
  const [restarts, setRestarts] = useState(0);
  const feed = useMemo(
    () =>
      new Feed(
        topic,
        query,
        () => redraw({}),
        () => setRestarts(restarts + 1),
      ),
    [topic, JSON.stringify(query), round, restarts],
  );
  useEffect(() => {
    feed.read();
    return () => feed.stop();
  }, [feed]);
  useEffect(() => {
    const control = new AbortController();
    if (isLive) feed.follow(control.signal);
    return () => control.abort();
  }, [feed, isLive]);
  return feed;
}
