// Says in a dialog whether the trash or the backup can undo a deletion.

import { api, path } from "../lib/api.js";
import { sentence, zonedTime } from "../lib/format.js";
import { useLoad } from "../lib/hooks.js";
import { html } from "../lib/html.js";

function sentenceOf({ period, limit, restore_point }) {
  if (!limit) return `You can undo this for ${period}, in the trash of the Topics page.`;
  const backup = restore_point
    ? `The Backup page restores the messages up to ${zonedTime(restore_point)}. Later ones are lost.`
    : "No backup of the topic is known, so they cannot be restored.";
  return `${sentence(limit)}. ${backup}`;
}

export function Undo({ topic }) {
  const { data, error } = useLoad((signal) => api(path`topics/${topic}/undo`, { signal }), [topic]);
  if (error) return html`<p>It is unknown whether this can be undone.</p>`;
  return html`<p>${data ? sentenceOf(data) : "Asking whether this can be undone…"}</p>`;
}
