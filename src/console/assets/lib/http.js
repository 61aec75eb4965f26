// Sends a request to the node. Every request of the console goes through here, so each one has a timeout.

/** Longer than the node's own timeouts, whose errors say more. */
const TIMEOUT_MS = 60_000;

/** The code of an error without an answer. */
export const NO_ANSWER = 0;

export const failure = (code, message) =>
  Object.assign(new Error(message), { code, status: code > 999 ? Math.floor(code / 100) : code });

/**
 * Resolves with the `text()` of a successful answer, and with its `parts()` for one that arrives slowly. `timeout` limits
 * each wait for the node, not their sum.
 */
export async function send(address, { method, body, signal, login, keepalive, timeout = TIMEOUT_MS }) {
  const timer = new AbortController();
  async function inTime(answer) {
    const id = setTimeout(() => timer.abort(), timeout);
    try {
      return await answer;
    } catch {
      signal?.throwIfAborted();
      throw failure(NO_ANSWER, "The node does not answer. Check that it runs and that you can reach it.");
    } finally {
      clearTimeout(id);
    }
  }
  const headers = { accept: "application/json", "content-type": "application/json", "x-klamm-console": "1" };
  if (login) headers.authorization = login;
  const response = await inTime(
    fetch(address, {
      method: method ?? (body === undefined ? "GET" : "POST"),
      headers,
      body: JSON.stringify(body),
      keepalive,
      signal: AbortSignal.any([timer.signal, signal].filter(Boolean)),
    }),
  );
  if (!response.ok) {
    const error = await inTime(response.json()).catch(() => ({}));
    throw failure(error.error_code ?? response.status, error.message ?? `The answer was HTTP ${response.status}.`);
  }
  async function* parts() {
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    for (let part; !(part = await inTime(reader.read())).done;) yield part.value;
  }
  return { text: () => inTime(response.text()), parts };
}
