// The address after `#` holds the whole view, so every view has a link.

import { store } from "./store.js";

function decoded(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

function parse() {
  const [, where, search] = location.hash.match(/^#?\/?([^?]*)\??(.*)$/s);
  return { parts: where.split("/").map(decoded), query: Object.fromEntries(new URLSearchParams(search)) };
}

export const route = store(parse());
addEventListener("hashchange", () => route.set(parse()));

/** Parameters that are empty are left out. */
export function link(parts, query = {}) {
  const search = new URLSearchParams(Object.entries(query).filter(([, value]) => value || value === 0)).toString();
  return `#/${parts.map(encodeURIComponent).join("/")}${search && `?${search}`}`;
}

export const messageLink = (topic, partition, offset) => link(["topics", topic], { message: `${partition}:${offset}` });

export function go(hash) {
  location.hash = hash;
}

/** Changes parameters of this view. With `replace`, the Back button skips the change. */
export function setQuery(changes, { replace = false } = {}) {
  const { parts, query } = route.get();
  history[replace ? "replaceState" : "pushState"](null, "", link(parts, { ...query, ...changes }));
  route.set(parse());
}
