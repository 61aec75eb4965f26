// The data that is still on the screen although it could not be loaded again.

import { NO_ANSWER } from "./http.js";
import { store } from "./store.js";

/** Each entry has the time `since` which the data is unchanged, the `error`, and perhaps a function to `reload`. */
export const outdated = store([]);

/** Returns the function that removes the mark. */
export function markOutdated(entry) {
  outdated.set([...outdated.get(), entry]);
  return () => outdated.set(outdated.get().filter((it) => it !== entry));
}

/** A reverse proxy answers 502 or 504 in place of a node that does not answer. */
export const isSilence = ({ code }) => [NO_ANSWER, 502, 504].includes(code);

/** A hook: whether nothing on the screen can be relied on. */
export const useIsNodeSilent = () => outdated.use().some((it) => isSilence(it.error));
