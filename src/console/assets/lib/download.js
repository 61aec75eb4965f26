// Messages as files.

import { api, path } from "./api.js";
import { utc } from "./format.js";
import { isJson } from "./json.js";

export function save(name, type, parts) {
  const href = URL.createObjectURL(new Blob(parts, { type }));
  Object.assign(document.createElement("a"), { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}

/** JSON is embedded as it is, so that numbers keep their digits. */
function field(name, datum) {
  if (datum?.format === "hex") return `"${name}_hex":"${datum.text}"`;
  return `"${name}":${datum && isJson(datum) ? datum.text : JSON.stringify(datum?.text ?? null)}`;
}

const headersJson = (headers) =>
  `[${headers.map(([name, datum]) => `{"key":${JSON.stringify(name)},${field("value", datum)}}`)}]`;

function asJson(topic, messages) {
  const line = ({ partition, offset, timestamp, key, value, headers }) =>
    `{"topic":"${topic}","partition":${partition},"offset":${offset},"timestamp":${timestamp},` +
    `${field("key", key)},${field("value", value)},"headers":${headersJson(headers)}}`;
  return ["[\n", messages.map(line).join(",\n"), "\n]\n"];
}

/** An apostrophe keeps spreadsheets from running a formula, and from rounding a long number. */
function cell(text) {
  if (text == null) return "";
  const isRisky = /^(\s*[=+\-@＝＋－＠]|[\t\r\n']|\d{16,}$|0\d+$)/.test(text);
  return `"${isRisky ? "'" : ""}${text.replaceAll('"', '""')}"`;
}

function asCsv(topic, messages) {
  const text = (datum) => cell(datum && (datum.format === "hex" ? `0x${datum.text}` : datum.text));
  const line = ({ partition, offset, timestamp, key, value, headers }) =>
    `${[cell(topic), partition, offset, utc(timestamp), text(key), text(value), cell(headersJson(headers))]}\r\n`;
  // Without the byte order mark, Excel does not read UTF-8.
  return ["\ufefftopic,partition,offset,timestamp,key,value,headers\r\n", ...messages.map(line)];
}

/** Fetches the rest of the messages that were cut for the list. */
export async function downloadMessages(topic, listed, format) {
  const messages = [];
  for (const it of listed) {
    messages.push(it.cut ? await api(path`topics/${topic}/messages/${it.partition}/${it.offset}`) : it);
  }
  if (format === "csv") save(`${topic}.csv`, "text/csv", asCsv(topic, messages));
  else save(`${topic}.json`, "application/json", asJson(topic, messages));
}
