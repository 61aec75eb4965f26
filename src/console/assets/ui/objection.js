// Changes of users and rules that the node makes only if the user insists.

import { html, useState } from "../lib/html.js";
import { Check } from "./controls.js";

const OBJECTION = 40910;

/** `send(request)` passes `yes` to `request`. After an objection to `change`, `check` lets the user insist on it. */
export function useObjection(change) {
  const key = JSON.stringify(change);
  const [objected, setObjected] = useState({});
  const isObjected = objected.key === key;
  const yes = isObjected && objected.yes;
  const send = (request) =>
    request(yes).catch((error) => {
      if (error.code === OBJECTION) setObjected({ key, yes: false });
      throw error;
    });
  const check =
    isObjected && html`<${Check} checked=${yes} onChange=${(is) => setObjected({ key, yes: is })}>Continue anyway<//>`;
  return { yes, send, check };
}
