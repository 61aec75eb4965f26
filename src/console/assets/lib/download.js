// Messages as files.

import { readMessages } from "./api.js";
import { leftOut } from "./feed.js";
import { utc } from "./format.js";
import { isJson } from "./json.js";

const PAGE = 1000;

export function save(name, type, parts) {
  const href = URL.createObjectURL(new Blob(parts, { type }));
  Object.assign(document.createElement("a"), { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}

/** JSON is embedded as it is, so that numbers keep their digits. */
function field(name, datum) {
  if (datum?.format === "hex") return `"${name}_hex":"${datum.text}"`;
  // Nothing could turn the text of a chosen decoder back into these bytes.
  if (datum?.hex !== undefined && !datum.schema) return `"${name}_hex":"${datum.hex}"`;
  return `"${name}":${datum && isJson(datum) ? datum.text : JSON.stringify(datum?.text ?? null)}`;
}

const headersJson = (headers) =>
  `[${headers.map(([name, datum]) => `{"key":${JSON.stringify(name)},${field("value", datum)}}`)}]`;

const jsonLine = (topic, { partition, offset, timestamp, key, value, headers }) =>
  `{"topic":"${topic}","partition":${partition},"offset":${offset},"timestamp":${timestamp},` +
  `${field("key", key)},${field("value", value)},"headers":${headersJson(headers)}}`;

/** An apostrophe keeps spreadsheets from running a formula, and from rounding a long number. */
function cell(text) {
  if (text == null) return "";
  const isRisky = /^(\s*[=+\-@＝＋－＠]|[\t\r\n']|\d{16,}$|0\d+$)/.test(text);
  return `"${isRisky ? "'" : ""}${text.replaceAll('"', '""')}"`;
}

function csvLine(topic, { partition, offset, timestamp, key, value, headers }) {
  const text = (datum) => cell(datum && (datum.format === "hex" ? `0x${datum.text}` : datum.text));
  return `${[cell(topic), partition, offset, utc(timestamp), text(key), text(value), cell(headersJson(headers))]}\r\n`;
}

const FORMATS = {
  json: { type: "application/json", start: "[\n", line: jsonLine, between: ",\n", end: "\n]\n" },
  csv: {
    type: "text/csv",
    // Without the byte order mark, Excel does not read UTF-8.
    start: "\ufefftopic,partition,offset,timestamp,key,value,headers\r\n",
    line: csvLine,
    between: "",
    end: "",
  },
};

/** Saves all messages of a query, uncut. After an error it saves nothing. Returns the partitions that were offline. */
export async function downloadMessages(topic, query, format, signal, onCount) {
  const { type, start, line, between, end } = FORMATS[format];
  const parts = [start];
  const offline = new Set();
  let cursor = query.cursor;
  let count = 0;
  while (cursor?.length !== 0) {
    const page = { ...query, cursor, columns: undefined, whole: true, limit: PAGE };
    await readMessages(topic, page, signal, (answer) => {
      if (answer.ends) return leftOut(answer, cursor).forEach((it) => offline.add(it));
      // The browser can move a blob to its disk, but not a string.
      parts.push(new Blob(answer.messages.map((it) => (count++ ? between : "") + line(topic, it))));
      cursor = answer.cursor;
      onCount(count);
    });
  }
  save(`${topic}${offline.size ? ".incomplete" : ""}.${format}`, type, [...parts, end]);
  return [...offline];
}
