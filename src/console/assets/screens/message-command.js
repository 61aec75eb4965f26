// The `klamm consume` that prints the messages of a list, and what it does differently.
//
// Where the command lacks a condition, it prints more messages rather than fewer.

import { session } from "../lib/api.js";
import { namesIn } from "../lib/fields.js";
import { utc } from "../lib/format.js";
import { inAnyCase, numberPattern, textPattern, unescaped } from "../lib/pattern.js";
import { klamm } from "../lib/shell.js";
import { searchesOf } from "./message-query.js";

const FIRST_PAGE = 50;

const dataOf = (message) => [message.key, message.value].filter(Boolean);

/** Each of these returns options of the command, and its differences. */
function byText(text, { messages }) {
  const pattern = textPattern(text);
  const isDigits = /^(0x)?(\s*[\da-f]{2})+\s*$/i.test(text);
  return {
    grep: `(?i-u)${inAnyCase(pattern)}`,
    differences: [
      messages.some((it) => it.headers.length) && "does not search headers",
      isDigits && messages.flatMap(dataOf).some((it) => it.format === "hex") && "does not search hexadecimal digits",
      !text.includes('"') && pattern.includes("\\s*") && "also ignores spaces after commas outside of JSON",
    ],
  };
}

function byKey(typed, { messages }) {
  const key = messages[0]?.key;
  const differences = [messages.some((it) => it.key.text !== key.text) && "finds only one spelling of this key"];
  if (!key || key.cut || (key.schema && !key.problem)) return { key: unescaped(typed), differences };
  const digits = key.format === "hex" ? key.text : key.hex;
  if (digits === undefined) return { key: key.text, differences };
  return {
    grep: `(?-u)^${digits.replace(/../g, "\\x$&")}$`,
    differences: [...differences, "also finds values with the bytes of this key"],
  };
}

function byField([path, value]) {
  const name = namesIn(path)?.at(-1);
  const group = (text) => textPattern(text).replace(/.*\|.*/s, "($&)");
  const wanted = numberPattern(value) ?? group(value);
  return {
    grep: name ? `(?s-u)"${group(name)}"\\s*:\\s*(\\[.*)?"?${wanted}"?\\s*[,}\\]]` : `(?-u)${wanted}`,
    differences: [
      "cannot follow a path, so it also finds this value in other places",
      numberPattern(value) && /[<>e]/i.test(value) && "finds any number",
    ],
  };
}

function selection(searches, list) {
  const chosen = { differences: [] };
  for (const [at, { text, key, field, header }] of searches.entries()) {
    if (header) {
      chosen.print = "headers";
      chosen.differences.push("cannot select by header");
      continue;
    }
    const { differences, ...option } = text ? byText(text, list) : key ? byKey(key, list) : byField(field);
    const isTaken = Object.keys(option).some((name) => name in chosen);
    if (!isTaken) Object.assign(chosen, option);
    chosen.differences.push(...(isTaken ? [`ignores condition ${at + 1}`] : differences));
  }
  return chosen;
}

/** `0-2,5` for 0, 1, 2 and 5. */
function ranges(numbers) {
  const firsts = numbers.filter((it, at) => numbers[at - 1] !== it - 1);
  const lasts = numbers.filter((it, at) => numbers[at + 1] !== it + 1);
  return firsts.map((first, at) => (first === lasts[at] ? first : `${first}-${lasts[at]}`)).join(",");
}

function position(query, { messages, partitions, isLive, isComplete }) {
  const { order, search, since, until } = query;
  // With one partition, the command refuses an offset that does not exist.
  const [{ start, end } = {}] = partitions.length === 1 ? partitions : [];
  const offset = query.offset === undefined ? undefined : Math.min(Math.max(query.offset, start ?? 0), end ?? Infinity);
  if (isLive && since === undefined) return { differences: ["prints only new messages"] };
  if (order === "newest" && !search && since === undefined && until === undefined) {
    return { last: Math.max(FIRST_PAGE, messages.length), differences: [] };
  }
  const time = (ms) => utc(ms).replace(".000", "");
  return {
    offset,
    "from-beginning": offset === undefined && since === undefined,
    since: since !== undefined && offset === undefined && time(since),
    // The screen includes this time, and the command does not.
    until: until !== undefined && time(until + 1),
    "exit-at-end": until === undefined && !isLive,
    differences: [
      offset !== undefined && since !== undefined && "ignores Since",
      !isComplete && "also prints the messages that are not listed yet",
    ],
  };
}

/** `offline` are the partitions that the list leaves out. */
export function commandFor(topic, feed, offline, isLive) {
  const { query } = feed;
  const messages = feed.rows.filter((row) => !row.gap);
  const chosen = topic.partitions.filter((it) => query.partition === undefined || it.partition === query.partition);
  const partitions = chosen.filter((it) => !offline.includes(it.partition));
  const list = { messages, partitions, isLive, isComplete: !feed.cursor.length };
  const { differences: ofSelection, ...selected } = selection(searchesOf(query), list);
  const { differences: ofPosition, ...placed } = position(query, list);
  const namesPartitions = partitions.length < topic.partitions.length;
  // A search compares decoded text, also in the messages that it has not reached yet.
  const mayHaveSchemas =
    Boolean(selected.grep || selected.key) &&
    (feed.hasSchemas || (!list.isComplete && session.get().has_registry && !feed.undecoded));
  const text = klamm("consume", [topic.name], {
    partition: (namesPartitions && ranges(partitions.map((it) => it.partition))) || query.partition,
    ...selected,
    ...placed,
    decode: mayHaveSchemas || messages.flatMap(dataOf).some((it) => it.schema && !it.problem),
    "isolation-level": query.uncommitted && "read-uncommitted",
  });
  const differences = [
    ...ofSelection,
    ...ofPosition,
    query.decoders.some(Boolean) && "lacks the chosen decoder",
    query.columns.flat().length > 0 && "prints whole values instead of columns",
  ];
  return { text, differences };
}
