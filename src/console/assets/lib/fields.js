// The paths of fields in JSON: those that messages have, and those that hold the payload of an envelope.

const DEEPEST = 8;
const MOST_PATHS = 300;
const STEP = /\.?\[(?:\d*|\*|"(?<double>.*?)"|'(?<single>.*?)')\]|\.(?<plain>[^.[\]]+)/gy;

/** The names in a path, without its indexes. Undefined if it is malformed. */
export function namesIn(path) {
  const text = /^\$?(?:[.[]|$)/.test(path) ? path.replace(/^\$/, "") : `.${path}`;
  const steps = [...text.matchAll(STEP)];
  if (steps.map(([step]) => step).join("") !== text) return undefined;
  return steps.map(({ groups }) => groups.double ?? groups.single ?? groups.plain).filter((it) => it !== undefined);
}

const isObject = (value) => typeof value === "object" && value !== null;

function collect(value, path, depth, examples) {
  const isLeaf = !isObject(value) || depth === DEEPEST;
  if (Array.isArray(value) && !isLeaf && value.some(isObject)) {
    for (const element of value.slice(0, 3)) collect(element, path, depth + 1, examples);
  } else if (isLeaf || Array.isArray(value)) {
    const example = Array.isArray(value) ? "[…]" : isObject(value) ? "{…}" : String(value);
    const isNew = examples.has(path) ? examples.get(path) === "null" : examples.size < MOST_PATHS;
    if (path && isNew) examples.set(path, example);
  } else {
    for (const [name, member] of Object.entries(value)) {
      const step = /^[\p{L}\p{N}_@-]+$/u.test(name) ? `${path && "."}${name}` : `["${name}"]`;
      if (!name.includes("\n")) collect(member, path + step, depth + 1, examples);
    }
  }
}

/** Pairs of a path and an example of its value, for texts of JSON. The schema of Kafka Connect is left out. */
export function fieldsOf(texts) {
  const examples = new Map();
  for (const text of texts) {
    const value = JSON.parse(text, (_, parsed, context) => context?.source ?? parsed);
    const hasSchema = isObject(value) && Object.keys(value).sort().join() === "payload,schema";
    collect(hasSchema ? { payload: value.payload } : value, "", 0, examples);
  }
  const paths = [...examples.keys()];
  return [...examples].filter(([path]) => !paths.some((it) => it.startsWith(`${path}.`)));
}

/** Whether a text begins like an envelope of Kafka Connect or a change event of Debezium. It may be cut off. */
export const isEnvelope = (text) => /^\s*\{\s*("schema"\s*:\s*(null|\{\s*"type")|"before"\s*:\s*(null|\{))/.test(text);

/** Of a change event, the operation and the row. Otherwise everything in the envelope. */
export function payloadPaths(paths) {
  const below = (name) => paths.filter((it) => it.replace(/^payload\./, "").split(/[.[]/)[0] === name);
  const row = [below("after"), below("before")].find((all) => all.some((it) => !/(after|before)$/.test(it)));
  return below("op").length && below("after").length ? [...below("op"), ...(row ?? below("after"))] : paths;
}
