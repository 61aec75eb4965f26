// Says in a dialog whether the backup can undo a deletion.

import { api, path } from "../lib/api.js";
import { duration, zonedTime } from "../lib/format.js";
import { useLoad } from "../lib/hooks.js";
import { html } from "../lib/html.js";

function sentenceOf({ seconds, restore_point, is_working }, deletesTopic) {
  if (seconds > 0 && is_working && deletesTopic)
    return `The backup keeps the topic with all its messages for ${duration(seconds * 1000)}. The Backup page restores it.`;
  if (seconds > 0 && restore_point)
    return `The backup has the messages up to ${zonedTime(restore_point)}, and the Backup page restores them. Later ones ${deletesTopic ? "may be lost" : "are lost"}.`;
  return "The topic has no working backup, so they cannot be restored.";
}

/** `deletesTopic` is false if only messages are deleted. */
export function Undo({ topic, deletesTopic }) {
  const { data, error } = useLoad((signal) => api(path`topics/${topic}/undo`, { signal }), [topic]);
  if (error) return html`<p>It is unknown whether a backup can restore them.</p>`;
  return html`<p>${data ? sentenceOf(data, deletesTopic) : "Asking whether a backup can restore them…"}</p>`;
}
