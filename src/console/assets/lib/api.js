// Calls to the node, and the login that they carry. All addresses are relative, so that a reverse proxy can add a prefix.

import { NO_ANSWER, failure, send } from "./http.js";
import { askedOtherTabs, authorization, dropLogin, keepLogin, ownLogin, session } from "./session.js";
import { renewExpired, renewIfDue } from "./sign-on.js";

export { session };

/** Without `login`, it uses that of this tab or of another one. A new login is kept only if the node accepts it. */
export async function logIn(login) {
  await askedOtherTabs;
  const caller = await api("session", { login: login?.authorization });
  if (login) keepLogin(login);
  session.set(caller);
}

/** A tag for paths, which escapes the values. */
export const path = (parts, ...values) => String.raw(parts, ...values.map(encodeURIComponent));

/** Integers that a number cannot hold stay text. */
const exactly = (_, value, context) =>
  (Number.isInteger(value) && !Number.isSafeInteger(value) && context?.source) || value;

/** A token from a provider is renewed when it is due, and once more if the node rejects it. */
async function request(address, options = {}) {
  if (options.login) return send(address, options);
  let login = authorization();
  try {
    await renewIfDue();
    login = authorization();
    return await send(address, { ...options, login }).catch(async (error) => {
      if (error.status !== 401 || !ownLogin()?.refreshToken) throw error;
      if (login === authorization()) await renewExpired();
      login = authorization();
      return send(address, { ...options, login });
    });
  } catch (error) {
    // Another tab may have passed on a login in the meantime.
    if (error.status === 401 && (login === authorization() || !authorization())) dropLogin(error.message);
    throw error;
  }
}

/** Calls the schema registry. */
export async function registry(address, options) {
  const text = await (await request(address, options)).text();
  return text ? JSON.parse(text, /\d{16}/.test(text) ? exactly : undefined) : null;
}

/** Calls the console's own API. */
export const api = (address, options) => registry(`console/api/${address}`, options);

/** Sends a long list of names in portions, and joins the answers. */
export async function inPortions(address, names, size, signal) {
  const rows = [];
  for (let at = 0; at < names.length; at += size) {
    rows.push(...(await api(address, { body: names.slice(at, at + size), signal })));
  }
  return rows;
}

/** Reads a page of messages, and passes each line of the answer to `onLine` as it arrives. */
export async function readMessages(topic, query, signal, onLine) {
  const response = await request(path`console/api/topics/${topic}/read`, { body: query, signal });
  let [rest, isDone] = ["", false];
  for await (const part of response.parts()) {
    signal.throwIfAborted();
    const lines = (rest + part).split("\n");
    rest = lines.pop();
    for (const line of lines.map((text) => JSON.parse(text, exactly))) {
      if (line.ends || line.messages) onLine(line);
      if (line.error) throw failure(line.error.error_code, line.error.message);
      isDone = line.done;
    }
  }
  if (!isDone) throw failure(NO_ANSWER, "The connection to the node was lost.");
}
