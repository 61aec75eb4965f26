// The `klamm consume` that prints the messages of a list, and what it does differently.
//
// Where the command lacks a condition, it prints more messages rather than fewer.

import { utc } from "../lib/format.js";
import { klamm } from "../lib/shell.js";
import { searchesOf } from "./message-query.js";

const FIRST_PAGE = 50;

const dataOf = (message) => [message.key, message.value].filter(Boolean);

/** The option and the value for a condition. Undefined if the command would split the value at another place. */
function optionOf({ text, key, field, header }, { messages, decoders }) {
  if (text) return ["text", text];
  if (header) return header[0].includes("=") ? undefined : ["header", header.join("=")];
  if (field) {
    const [path, value] = field;
    return /[=<>]|!$/.test(path) ? undefined : ["field", /^[<>]/.test(value) ? path + value : `${path}=${value}`];
  }
  // The command lacks the chosen decoder, but it finds the bytes of a key.
  const digits = decoders[0] && messages[0]?.key.hex;
  return ["key", digits ? `0x${digits}` : key];
}

/** The command has the same matcher as the console. It takes only one key. */
function selection(query, messages) {
  const chosen = { key: [], header: [], text: [], field: [], differences: [] };
  for (const [at, search] of searchesOf(query).entries()) {
    const [name, value] = optionOf(search, { messages, decoders: query.decoders }) ?? [];
    if (!name || (name === "key" && chosen.key.length)) chosen.differences.push(`ignores condition ${at + 1}`);
    else chosen[name].push(value);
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
    until: until !== undefined && time(until),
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
  const { differences: ofSelection, ...selected } = selection(query, messages);
  const { differences: ofPosition, ...placed } = position(query, list);
  const namesPartitions = partitions.length < topic.partitions.length;
  const text = klamm("consume", [topic.name], {
    partition: (namesPartitions && ranges(partitions.map((it) => it.partition))) || query.partition,
    ...selected,
    ...placed,
    decode: messages.flatMap(dataOf).some((it) => it.schema && !it.problem),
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
