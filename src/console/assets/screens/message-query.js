// Translates the parameters of the messages screen into a query for the node.

export const MOST_CONDITIONS = 8;
export const MOST_COLUMNS = 24;
export const DECODERS = { long: "Long", int: "Int", uuid: "UUID", protobuf: "Protobuf without a schema" };

const KINDS = ["key", "field", "header"];
const integer = (text) => (/^\d{1,15}$/.test(text) ? Number(text) : undefined);
const time = (text) => (Date.parse(text) >= 0 ? Date.parse(text) : undefined);

/** The first condition has the parameters `by`, `name` and `find`, the second one `by2` and so on. */
const SUFFIXES = Array.from({ length: MOST_CONDITIONS }, (_, at) => (at ? at + 1 : ""));

export const isNewestFirst = ({ from }) => !["oldest", "offset", "time"].includes(from);
export const hasName = ({ by }) => by === "field" || by === "header";

/** There is at least one. `by` is empty for a text. */
export function conditionsOf(view) {
  const all = SUFFIXES.map((suffix) => ({
    by: KINDS.includes(view[`by${suffix}`]) ? view[`by${suffix}`] : "",
    name: view[`name${suffix}`] ?? "",
    find: view[`find${suffix}`] ?? "",
  }));
  return all.filter((it, at) => at === 0 || it.by || it.find);
}

/** The parameters for these conditions, and empty ones for all others. */
export function withConditions(conditions) {
  const parameters = SUFFIXES.flatMap((suffix, at) => {
    const condition = conditions[at] ?? {};
    return [
      [`by${suffix}`, condition.by],
      [`name${suffix}`, hasName(condition) && condition.name],
      [`find${suffix}`, condition.find],
    ];
  });
  return Object.fromEntries(parameters);
}

/** These two return a pair, for the key and for the value. */
export const decodersOf = (view) => [view.keyas, view.valueas].map((it) => (Object.hasOwn(DECODERS, it) ? it : null));
export const columnsOf = (view) => [view.keycolumns, view.columns].map((it) => (it ? it.split("\n") : []));

export const withColumns = ([key, value]) => ({ keycolumns: key.join("\n"), columns: value.join("\n") });

/** The parameters that change how messages look, and select none. */
export const lookOf = ({ keyas, valueas, keycolumns, columns }) => ({ keyas, valueas, keycolumns, columns });

/** The kind of a search and its text or texts, as the API has them. */
function search({ by, name, find }) {
  if (hasName({ by })) return name && { [by]: [name, find] };
  // A copied value of JSON often begins with the space that only the list has.
  return find && (by ? { key: find } : { text: find.replace(/^\s+(?=["{[\d-]|true|false|null)/, "") });
}

export const searchesOf = ({ search, also }) => (search ? [search, ...also] : []);

export function forNode(view) {
  const [first, ...also] = conditionsOf(view).map(search).filter(Boolean);
  return {
    order: isNewestFirst(view) ? "newest" : "oldest",
    partition: integer(view.partition),
    offset: view.from === "offset" ? integer(view.offset) : undefined,
    since: time(view.since),
    until: time(view.until),
    search: first,
    also,
    uncommitted: Boolean(view.uncommitted),
    decoders: decodersOf(view),
    columns: columnsOf(view),
  };
}
