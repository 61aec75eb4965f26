// Translates the parameters of the messages screen, for the node and for the command line.

import { escapedForRegex, klamm } from "../lib/shell.js";

const integer = (text) => (/^\d{1,15}$/.test(text) ? Number(text) : undefined);
const time = (text) => (Date.parse(text) >= 0 ? Date.parse(text) : undefined);

export const isNewestFirst = ({ from }) => !["oldest", "offset", "time"].includes(from);

/** The kind of a search and its text or texts, as the API has them. */
function search({ find, by, name }) {
  if (by === "field" || by === "header") return name ? { [by]: [name, find ?? ""] } : undefined;
  return find ? { [by === "key" ? "key" : "text"]: find } : undefined;
}

export function forNode(view) {
  return {
    order: isNewestFirst(view) ? "newest" : "oldest",
    partition: integer(view.partition),
    offset: view.from === "offset" ? integer(view.offset) : undefined,
    since: time(view.since),
    until: time(view.until),
    search: search(view),
    everywhere: Boolean(view.everywhere),
    uncommitted: Boolean(view.uncommitted),
  };
}

/** The command has no search for a field or a header, so those get the nearest one. */
function selection({ text, key, field, header } = {}, everywhere) {
  if (text) return { grep: `(?i)${escapedForRegex(text)}` };
  if (key) return everywhere ? { grep: `^${escapedForRegex(key)}$` } : { key };
  if (field) return { grep: `"${escapedForRegex(field[0].split(".").at(-1))}":\\s*"?${escapedForRegex(field[1])}` };
  return header ? { print: "headers" } : {};
}

/** `rows` tell whether the topic has schemas and transactions. */
export function forShell(topic, view, rows) {
  const { partition, offset, since, until, search, everywhere, uncommitted } = forNode(view);
  const isLast = isNewestFirst(view) && !search && since === undefined && until === undefined;
  const position = {
    last: isLast && 50,
    offset,
    "from-beginning": !isLast && offset === undefined && since === undefined,
    since: since !== undefined && offset === undefined && view.since,
    until: until !== undefined && view.until,
    "exit-at-end": !isLast && until === undefined,
  };
  return klamm("consume", [topic], {
    partition,
    ...selection(search, everywhere),
    ...(view.live ? {} : position),
    decode: rows.some((it) => [it.key, it.value].some((datum) => datum?.schema && !datum.problem)),
    "isolation-level": !uncommitted && rows.some((it) => it.transactional) && "read-committed",
  });
}
