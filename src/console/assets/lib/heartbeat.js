// Asks for the session again and again. So every screen notices a silent node, an ended login and changed ACLs.

import { api } from "./api.js";
import { pause } from "./hooks.js";
import { markOutdated } from "./outdated.js";
import { aclChanges, session } from "./session.js";

const INTERVAL_MS = 5000;
/** The node answers this call from its memory. */
const TIMEOUT_MS = 5000;

function update(caller) {
  const before = session.get();
  if (!before || JSON.stringify(before) === JSON.stringify(caller)) return;
  session.set(caller);
  if (before.acl_version !== caller.acl_version) aclChanges.set(aclChanges.get() + 1);
}

export async function watchSession(signal) {
  let since = Date.now();
  let unmark;
  signal.addEventListener("abort", () => unmark?.());
  for (await pause(INTERVAL_MS); !signal.aborted; await pause(INTERVAL_MS)) {
    const answer = await api("session", { signal, timeout: TIMEOUT_MS }).catch((error) => ({ error }));
    unmark?.();
    if (signal.aborted) return;
    if (!answer.error) {
      since = Date.now();
      update(answer);
    } else if (answer.error.status !== 401) {
      unmark = markOutdated({ since, error: answer.error });
    }
  }
}
