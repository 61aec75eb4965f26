// A command, with what it does differently from its screen.

import { html } from "../lib/html.js";
import { Command } from "./page.js";

const clauses = new Intl.ListFormat("en");

/** Each difference continues the sentence "The command …". Those that are false are left out. */
export function CommandWithCaveat({ text, differences }) {
  const all = [...new Set(differences.filter(Boolean))];
  return html`
    ${all.length > 0 && html`<p class="caveat" role="note">The command ${clauses.format(all)}.</p>`}
    <${Command} text=${text} />`;
}
