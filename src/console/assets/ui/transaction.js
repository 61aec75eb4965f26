// The state of a message's transaction.

import { html } from "../lib/html.js";
import { Badge, Notice } from "./states.js";

/** The tone, the name and the meaning of each state in which consumers do not get a message. */
const STATES = {
  aborted: ["bad", "aborted", "Its transaction was aborted. Consumers with read_committed never get this message."],
  open: [
    "warn",
    "open",
    "Its transaction is still open. Consumers with read_committed get this message only after a commit.",
  ],
  unknown: [
    "warn",
    "outcome unknown",
    "Its transaction has ended. Whether it was committed is shown when an earlier open transaction has ended, too.",
  ],
};

export function TransactionBadge({ state }) {
  const [tone, name] = STATES[state] ?? ["", state];
  return state && html`<${Badge} tone=${tone}>${name}<//>`;
}

export function TransactionNotice({ state }) {
  const [tone, , meaning] = STATES[state] ?? [];
  return meaning && html`<${Notice} tone=${tone}>${meaning}<//>`;
}
