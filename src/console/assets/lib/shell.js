// `klamm` commands, quoted for a shell.

import { session } from "./api.js";

const CONTROL = /[\0-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]/g;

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

function connection() {
  const { address, has_tls, is_authenticated, principal } = session.get() ?? {};
  const hasPassword = is_authenticated && sessionStorage.getItem("klamm.authorization")?.startsWith("Basic");
  return {
    "bootstrap-server": !/^(127\.0\.0\.1|localhost):9092$/.test(address) && address,
    tls: has_tls,
    user: hasPassword && principal.replace(/^User:/, ""),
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
