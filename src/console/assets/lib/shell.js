// `klamm` commands, quoted for a shell.

import { matcher } from "./format.js";
import { authorization, isSignedOn, session } from "./session.js";
import { store } from "./store.js";

const CONTROL = /[\0-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]/g;
const PROFILE = `klamm.profile:${location.pathname}`;

export function quoted(value) {
  const text = String(value);
  if (/^[\w@%+:,./-][\w@%+=:,./-]*$/.test(text)) return text;
  if (!text.match(CONTROL)) return `'${text.replaceAll("'", "'\\''")}'`;
  // Pasted control characters would act on the terminal.
  const escaped = (character) =>
    [...new TextEncoder().encode(character)].map((byte) => `\\x${byte.toString(16).padStart(2, "0")}`).join("");
  return `$'${text.replace(/['\\]/g, "\\$&").replace(CONTROL, escaped)}'`;
}

export const escapedForRegex = (text) => text.replace(/[\\.+*?()|[\]{}^$]/g, "\\$&");

/** The commands take a group's name with wildcards for a pattern. */
export const onlyGroup = (name) => (/^\^|[*?]/.test(name) ? `^${escapedForRegex(name)}$` : name);

/** The operands that select the same of `names` as a filter. A pattern heeds case and the order of words; a filter does not. */
export function filtered(names, filter = "") {
  const words = filter.split(/\s+/).filter(Boolean);
  if (!words.length) return [];
  const shown = names.filter(matcher(filter));
  const pattern = new RegExp(words.map(escapedForRegex).join(".*"), "s");
  if (!/[*?]/.test(filter) && shown.every((name) => pattern.test(name))) return [`*${words.join("*")}*`];
  return shown.length ? shown.map(onlyGroup) : ["^$"];
}

/** `orders:0-2,5` for each topic of these rows, which are sorted by partition. */
export function partitionLists(rows) {
  return [...Map.groupBy(rows, (it) => it.topic)].map(([topic, own]) => {
    const ranges = [];
    for (const { partition } of own) {
      if (ranges.at(-1)?.[1] === partition - 1) ranges.at(-1)[1] = partition;
      else ranges.push([partition, partition]);
    }
    return `${topic}:${ranges.map(([first, last]) => (first === last ? first : `${first}-${last}`))}`;
  });
}

/** The user's profile for this cluster. It replaces the options that connect and log in. */
export const profile = store(localStorage.getItem(PROFILE) ?? "");

export function setProfile(name) {
  localStorage.setItem(PROFILE, name);
  profile.set(name);
}

/** A proxy on the node's machine looks like a local user to the node, so the page's own address must be local, too. */
function authorityFile({ path }) {
  const isLocal = /^(localhost|127\.[\d.]+|\[::1\])$/.test(location.hostname);
  return (isLocal && path) || "ca.pem";
}

function server() {
  const { address, has_tls, command_login: login = {} } = session.get() ?? {};
  return {
    "bootstrap-server": !/^(127\.0\.0\.1|localhost):9092$/.test(address) && address,
    ...(login.authority ? { ca: authorityFile(login.authority) } : { tls: has_tls }),
  };
}

/** Creates the profile that the other commands of a user with a single sign-on need. */
export const loginCommand = () => klamm("login", [], server());

function connection() {
  if (profile.get() || isSignedOn()) return { profile: profile.get() || "work" };
  const { is_authenticated, principal, command_login: login = {} } = session.get() ?? {};
  const scheme = is_authenticated && authorization()?.split(" ")[0];
  return {
    ...server(),
    cert: login.needs_certificate && "client.pem",
    user: scheme === "Basic" && principal.replace(/^User:/, ""),
    mechanism: scheme === "Bearer" ? "OAUTHBEARER" : scheme === "Basic" && login.needs_plain && "PLAIN",
  };
}

function option(name, value) {
  if (value === true) return [`--${name}`];
  if (value == null || value === false || value === "") return [];
  return String(value).startsWith("-") ? [`--${name}=${quoted(value)}`] : [`--${name}`, quoted(value)];
}

/** An option is a value, a list of values, true for a flag, or empty to leave it out. */
export function klamm(subcommand, operands = [], options = {}) {
  const named = Object.entries({ ...options, ...connection() });
  const flags = named.flatMap(([name, values]) => [values].flat().flatMap((value) => option(name, value)));
  const plain = operands.map(quoted);
  const hasDash = operands.some((operand) => String(operand).startsWith("-"));
  return ["klamm", subcommand, ...(hasDash ? [...flags, "--", ...plain] : [...plain, ...flags])].join(" ");
}
