// The dialog that restores a topic from the trash or the backup.

import { api, path } from "../lib/api.js";
import { count, plural, utc, visible, zonedTime } from "../lib/format.js";
import { pause, useLoad } from "../lib/hooks.js";
import { html, useEffect, useId, useState } from "../lib/html.js";
import { klamm } from "../lib/shell.js";
import { Check, Field } from "../ui/controls.js";
import { Ask, Opener } from "../ui/dialog.js";
import { Failure, Loading, Notice } from "../ui/states.js";
import { withCode } from "../ui/text.js";
import { toast } from "../ui/toast.js";

const TYPING_PAUSE = 300;
const PROGRESS_PAUSE = 300;

/** A narrow table breaks it only between the date and the time. */
export const moment = (time) =>
  zonedTime(time)
    .split(" ")
    .map((part) => html`<span class="unbroken">${part}</span>${" "}`);

/** The nodes name the options of the command. */
const withControls = (text) =>
  text
    .replaceAll("add --replace", "check “Replace”")
    .replaceAll("with --as NAME", "under “New name”")
    .replaceAll("without --as", "without a new name");

/** Suggests the topics that exist and the `deleted` ones. */
function Source({ deleted, ...rest }) {
  const id = useId();
  const { data = [] } = useLoad((signal) => api("topics", { signal }), []);
  const names = new Set([...data, ...deleted].filter((it) => !it.internal).map((it) => it.name));
  return html`<${Field} label="Topic" list=${id} ...${rest} />
    <datalist id=${id}>${[...names].sort().map((name) => html`<option value=${name} />`)}</datalist>`;
}

function Progress({ name, offsets, onEnd }) {
  const { data, error } = useLoad((signal) => api(path`topics/${name}/restore`, { signal }), [name], PROGRESS_PAUSE);
  useEffect(() => void (data?.is_complete && onEnd()), [data?.is_complete]);
  const copied = data?.copied > 0 ? `: ${count(data.copied)} of ${plural(offsets, "offset")}` : "";
  return html`<${Notice}>Restoring topic ${name}${copied}. The nodes continue if you close this dialog.<//>
    ${data?.problems.map((it) => html`<${Notice} tone="warn">${withCode(visible(it))} The nodes keep trying.<//>`)}
    <${Failure} error=${error} />`;
}

/** `topic` is a deleted one, or has deleted records. Without it, the user chooses a topic of the restore point at `at`. */
function Restore({ topic, at, deleted = [], onDone, onClose }) {
  const [source, setSource] = useState(topic ?? "");
  const [typed, setTyped] = useState("");
  const [replace, setReplace] = useState(false);
  const [begun, setBegun] = useState();
  const name = typed || source;
  const body = { source, name, at, replace };
  async function load(signal) {
    // A preview may read the bucket, so it waits until the user stops typing.
    await pause(TYPING_PAUSE);
    return source ? api("restore-preview", { body, signal }) : null;
  }
  const preview = useLoad(load, [source, name, replace]);
  const action = async () => setBegun(await api("restore", { body }));
  function close() {
    onClose();
    if (begun) onDone();
  }
  function end() {
    toast(`Restored topic ${name}`);
    close();
  }
  const command = klamm("topic restore", [source], { at: at && utc(at), as: name !== source && name, replace });
  const findings = !preview.error && preview.data?.findings;
  const form = html`${!topic && html`<${Source} deleted=${deleted} value=${source} onInput=${(event) => setSource(event.target.value.trim())} />`}
    <${Field} label="New name" placeholder=${source} value=${typed} onInput=${(event) => setTyped(event.target.value.trim())} />
    <${Check} checked=${replace} onChange=${setReplace}>Replace the topic that has this name now<//>
    <${Failure} error=${preview.error && new Error(withControls(preview.error.message))} retry=${preview.reload} />
    ${findings && html`<ul class="findings">${findings.map((line) => html`<li>${withCode(visible(line))}</li>`)}</ul>`}
    ${source && !findings && !preview.error && html`<${Loading} />`}`;
  return html`<${Ask} title=${topic ? `Restore topic ${topic}?` : `Restore a topic as of ${zonedTime(at)}?`} verb="Restore topic"
    danger=${replace} disabled=${!findings || Boolean(begun)} command=${command} action=${action} staysOpen onClose=${close}>
    ${begun ? html`<${Progress} name=${name} offsets=${begun.offsets} onEnd=${end} />` : form}
  <//>`;
}

/** `properties(row)` are those of the dialog. */
export const restoreColumn = (reload, properties) => ({
  title: "Restore",
  untitled: true,
  cell: (row) => {
    const dialog = (close) => html`<${Restore} ...${properties(row)} onDone=${reload} onClose=${close} />`;
    return html`<${Opener} changes dialog=${dialog}>Restore<//>`;
  },
});
