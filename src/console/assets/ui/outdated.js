// The banner above a screen whose data could not be loaded again.

import { zonedTime } from "../lib/format.js";
import { html } from "../lib/html.js";
import { isSilence, outdated } from "../lib/outdated.js";
import { session } from "../lib/session.js";
import { Button } from "./controls.js";
import { Notice, errorText } from "./states.js";

function OtherNodes() {
  const { other_nodes, has_tls } = session.get();
  const item = ({ id, address }) =>
    html`<li>Node ${id}: <a href="${has_tls ? "https" : "http"}://${address}/${location.hash}">${address}</a></li>`;
  return (
    other_nodes.length > 0 &&
    html`<p>The other nodes serve the same console:</p><ul class="other-nodes">${other_nodes.map(item)}</ul>`
  );
}

export function OutdatedBanner() {
  const all = outdated.use();
  if (!all.length) return null;
  const since = zonedTime(Math.min(...all.map((it) => it.since)));
  if (all.some((it) => isSilence(it.error))) {
    return html`<div class="outdated-banner"><${Notice} tone="bad">
      <b>Node ${session.get().node} does not answer.</b> This page shows old data, from ${since}.<${OtherNodes} />
    <//></div>`;
  }
  const retry = html`<${Button} onClick=${() => all.forEach((it) => it.reload?.())}>Try again<//>`;
  return html`<div class="outdated-banner"><${Notice} tone="bad" action=${all.some((it) => it.reload) && retry}>
    <b>Parts of this page show old data, from ${since}.</b> ${errorText(all[0].error)}
  <//></div>`;
}
