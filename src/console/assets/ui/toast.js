// Short confirmations of what was done.

import { html } from "../lib/html.js";
import { store } from "../lib/store.js";
import { withCode } from "./text.js";

const current = store(null);

export function toast(text) {
  const shown = { text };
  current.set(shown);
  setTimeout(() => current.get() === shown && current.set(null), 4000);
}

export function Toast() {
  const shown = current.use();
  return html`<div class="toasts" role="status">${shown && html`<div class="toast">${withCode(shown.text)}</div>`}</div>`;
}
