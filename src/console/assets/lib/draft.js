// Keeps what a user has typed while the login form replaces the screen. Drafts are only in the memory of this tab.

import { useEffect, useRef, useState } from "./html.js";
import { session } from "./session.js";

const drafts = new Map();

/** Like `useState`. With a `name`, the value returns if the same user logs in again on the same screen. */
export function useDraft(initial, name) {
  const [principal] = useState(session.get()?.principal);
  const key = () => JSON.stringify([principal, location.hash, name]);
  const [value, setValue] = useState(() => drafts.get(key()) ?? initial);
  const latest = useRef();
  latest.current = value;
  useEffect(() => {
    drafts.delete(key());
    return () => name && session.get() === null && drafts.set(key(), latest.current);
  }, []);
  return [value, setValue];
}
