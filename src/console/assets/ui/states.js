// What stands in place of data: progress, errors, and empty lists.

import { sentence } from "../lib/format.js";
import { classes, html } from "../lib/html.js";
import { Button } from "./controls.js";
import { Icon } from "./icon.js";
import { withCode } from "./text.js";

const ICONS = { bad: "warning", warn: "warning", good: "check" };

export function Notice({ tone, children, action }) {
  return html`<div class=${classes("notice", tone)} role=${tone === "bad" ? "alert" : "status"}>
    <${Icon} name=${ICONS[tone] ?? "info"} />
    <div>${children}</div>
    ${action}
  </div>`;
}

/** Messages often begin with a key or a name, whose case must stay. */
export const errorText = ({ message }) => withCode(/^[a-z]+ /.test(message) ? sentence(message) : message);

export function Failure({ error, retry }) {
  const action = retry && html`<${Button} onClick=${retry}>Try again<//>`;
  return error && html`<${Notice} tone="bad" action=${action}>${errorText(error)}<//>`;
}

export function Empty({ icon, title, children, action }) {
  return html`<div class="empty">
    <span class="emblem"><${Icon} name=${icon} /></span>
    <h2>${title}</h2>
    <p>${children}</p>
    ${action}
  </div>`;
}

export const Loading = () => html`<div class="loading" role="status" aria-label="Loading"><i /><i /><i /><i /></div>`;

/** Shows the result of `useLoad`. The child is a function of the data. */
export function Loaded({ from: { data, error, reload }, children }) {
  if (error?.status === 403) return html`<${Empty} icon="lock" title="You may not see this">${errorText(error)}<//>`;
  if (error?.status === 404) return html`<${Empty} icon="search" title="Not found">${errorText(error)}<//>`;
  if (data !== undefined) return children(data);
  return error ? html`<${Failure} error=${error} retry=${reload} />` : html`<${Loading} />`;
}

export const Badge = ({ tone, children }) => html`<span class=${classes("badge", tone)}>${children}</span>`;

/** A state as a coloured dot and a word. */
export const State = ({ tone, children }) => html`<span class=${classes("state", tone)}>${children}</span>`;
