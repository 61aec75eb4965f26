// Messages as files.

import { readMessages } from "./api.js";
import { leftOut } from "./feed.js";
import { utc } from "./format.js";
import { isJson, readable } from "./json.js";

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

const jsonLine = (topic, { partition, offset, timestamp, key, value, headers, transaction }, withState) =>
  `{"topic":"${topic}","partition":${partition},"offset":${offset},"timestamp":${timestamp},` +
  (withState ? `"transaction":${JSON.stringify(transaction)},` : "") +
  `${field("key", key)},${field("value", value)},"headers":${headersJson(headers)}}`;

/** What a spreadsheet reads as a number or a short date, and the numbers that it leaves as they are. */
const NUMERIC = /^\s*(?:(?:\d[\d,]*(?:\.\d*)?|\.\d+)(?:e[-+]?\d+)?|\d\d?[-/]\d\d?)\s*$/i;
const isKept = (text) => /^-?(0|[1-9]\d*)(\.\d*[1-9])?$/.test(text) && text.replace(/\D/g, "").length <= 15;

/** A number of JSON must stay a number, or a sum leaves it out. But an integer of more than 15 digits is an id, which a spreadsheet would round. */
const isAmount = (json) => /^-?\d[\d.e+-]*$/i.test(json) && !/^-?\d{16,}$/.test(json);

/** An apostrophe keeps spreadsheets from running a formula, and from changing the digits of a number. */
function cell(text) {
  if (text == null) return "";
  const isRisky = /^(\s*[=+\-@＝＋－＠]|[\t\r\n'])/.test(text) || (NUMERIC.test(text) && !isKept(text));
  // Where the semicolon separates cells, the quotes do not hold, and a cell can begin in the middle of this one.
  const guarded = text.replace(/[;\t\r\n](?=[ "]*[=+\-@＝＋－＠])(?! *-[\d.]+,?[\r\n])/g, "$&'");
  return `"${isRisky ? "'" : ""}${guarded.replaceAll('"', '""')}"`;
}

/** A whole value that is only a plain number. In a key, such digits are an id. */
const isNumberText = ({ format, text }) => format === "text" && /^-?(0|[1-9]\d*)(\.\d+)?$/.test(text) && isAmount(text);

function datumCell(datum) {
  if (!datum || (isJson(datum) && datum.text === "null")) return "";
  if (datum.cut) throw new Error("a field is too large for a column; download without columns");
  if (datum.format === "hex") return cell(`0x${datum.text}`);
  if (!isJson(datum)) return cell(datum.text);
  return isAmount(datum.text) ? datum.text : cell(readable(datum.text));
}

/** As in the list, a key or value without any of the chosen fields is given whole. */
const cells = (datum, fields = []) => (fields.some(Boolean) ? fields : [datum, ...fields.slice(1)]).map(datumCell);

function csvLine(topic, { partition, offset, timestamp, key, value, headers, fields, transaction }, withState) {
  const number = value && isNumberText(value) && { ...value, format: "json" };
  const data = [key, number || value].flatMap((datum, at) => cells(datum, fields?.[at]));
  const state = withState ? [transaction ?? ""] : [];
  return `${[cell(topic), partition, offset, utc(timestamp), ...state, ...data, cell(headersJson(headers))]}\r\n`;
}

function csvStart([key, value], withState) {
  const names = [key.length ? key.map((it) => cell(`key: ${it}`)) : "key", value.length ? value.map(cell) : "value"];
  // Without the byte order mark, Excel does not read UTF-8.
  return `\ufefftopic,partition,offset,timestamp,${withState ? "transaction," : ""}${names},headers\r\n`;
}

const FORMATS = {
  json: { type: "application/json", start: () => "[\n", line: jsonLine, between: ",\n", end: "\n]\n" },
  csv: { type: "text/csv", start: csvStart, line: csvLine, between: "", end: "" },
};

/** Saves all messages of a query, uncut. After an error it saves nothing. Returns the partitions that were offline. */
export async function downloadMessages(topic, query, format, signal, onCount) {
  const { type, start, line, between, end } = FORMATS[format];
  const columns = format === "csv" ? query.columns : undefined;
  // Other queries return only committed messages.
  const withState = query.uncommitted;
  const parts = [start(columns, withState)];
  const offline = new Set();
  let cursor = query.cursor;
  let count = 0;
  while (cursor?.length !== 0) {
    const page = { ...query, cursor, columns, whole: true, limit: PAGE };
    await readMessages(topic, page, signal, (answer) => {
      if (answer.ends) return leftOut(answer, cursor).forEach((it) => offline.add(it));
      // The browser can move a blob to its disk, but not a string.
      parts.push(new Blob(answer.messages.map((it) => (count++ ? between : "") + line(topic, it, withState))));
      cursor = answer.cursor;
      onCount(count);
    });
  }
  save(`${topic}${offline.size ? ".incomplete" : ""}.${format}`, type, [...parts, end]);
  return [...offline];
}
