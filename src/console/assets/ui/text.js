// Texts of the node, which have commands and names between backticks.

import { html } from "../lib/html.js";

export const withCode = (text) =>
  text.split(/`([^`]+)`/).map((part, at) => (at % 2 ? html`<code>${part}</code>` : part));
