// The settings of a topic, with their defaults and meanings.

import { api, path } from "../lib/api.js";
import { useDraft } from "../lib/draft.js";
import { count, matcher, plural, sentence, sum } from "../lib/format.js";
import { submitting, useLoad } from "../lib/hooks.js";
import { classes, html, useEffect, useState } from "../lib/html.js";
import { go } from "../lib/route.js";
import { klamm } from "../lib/shell.js";
import { Button, FilterBox, Input } from "../ui/controls.js";
import { Ask, Opener } from "../ui/dialog.js";
import { Card, Content } from "../ui/page.js";
import { Badge, Failure, Loaded, Notice } from "../ui/states.js";
import { withCode } from "../ui/text.js";
import { toast } from "../ui/toast.js";
import { Undo } from "../ui/undo.js";
import { EmptyTopic, ScheduledJobs } from "./empty-topic.js";

/** The keys that people change most often. */
export const COMMON = ["cleanup.policy", "retention.ms", "retention.bytes"];

/** The last unit is that of a plain number. */
const TIME = [
  ["d", "day"],
  ["h", "hour"],
  ["s", "second"],
  ["ms", "millisecond"],
];
const SIZE = [
  ["GiB", "gibibyte"],
  ["MiB", "mebibyte"],
  ["B", "byte"],
];

/** The pairs whose value is a plain number that is too small to be likely. */
export function withoutUnit(pairs, settings) {
  const least = (name) => settings.find((it) => it.name === name)?.least_without_unit;
  return pairs.filter(([name, value]) => /^\+?\d+$/.test(value) && value > 0 && value < least(name));
}

/** Asks for the unit of each such value. `onAnswer` gets the key, and the value with a unit. */
export function UnitQuestions({ pairs, onAnswer }) {
  return pairs.map(([name, value]) => {
    const number = Number(value);
    const units = name.endsWith(".bytes") ? SIZE : TIME;
    return html`<${Notice} key=${name} tone="warn">
      <b>Do you mean ${count(number)} ${units.at(-1)[0]}?</b> Without a unit, <code>${name}</code> is in ${units.at(-1)[1]}s.
      <div class="toolbar">
        ${units.map(([unit, word]) => html`<${Button} onClick=${() => onAnswer(name, number + unit)}>${plural(number, word)}<//>`)}
      </div>
    <//>`;
  });
}

/** `value` is empty for the default. */
export function Setting({ setting, value, isEdited, disabled, onChange }) {
  const { name, meaning, choices } = setting;
  return html`<div class=${classes("setting", isEdited && "edited")}>
    <div>
      <label for=${name}>${name}</label>
      ${setting.value != null && html`<${Badge} tone="accent">changed<//>`}
      <p class="hint" id="${name}-hint">${withCode(meaning)}</p>
    </div>
    <div>
      <${Input} id=${name} aria-describedby="${name}-hint" list=${choices.length ? `${name}-choices` : undefined} title=${setting.allowed}
        placeholder=${setting.default ?? "default"} value=${value} disabled=${disabled} onInput=${(event) => onChange(event.target.value)} />
      <datalist id="${name}-choices">${choices.map((choice) => html`<option value=${choice} />`)}</datalist>
      ${value && !disabled && html`<button type="button" class="plain" onClick=${() => onChange("")}>Use the default${setting.default && ` (${setting.default})`}</button>`}
    </div>
  </div>`;
}

function Save({ topic, settings, changes, onChange, onSaved, onClose }) {
  const pairs = Object.entries(changes);
  const command = klamm("topic alter", [topic], {
    config: pairs.filter(([, value]) => value).map((pair) => pair.join("=")),
    "delete-config": pairs.filter(([, value]) => !value).map(([name]) => name),
  });
  const body = Object.fromEntries(pairs.map(([name, value]) => [name, value || null]));
  const preview = useLoad((signal) => api(path`topics/${topic}/settings-preview`, { body, signal }), [body]);
  const warning = preview.data?.warning;
  const unclear = withoutUnit(pairs, settings);
  async function action() {
    await api(path`topics/${topic}/settings`, { method: "PUT", body });
    toast(`Changed ${plural(pairs.length, "config")}`);
    onSaved();
  }
  const line = (it) =>
    html`<li><code>${it.name}</code>: ${it.value ?? it.default} → <b>${changes[it.name] || `${it.default} (default)`}</b></li>`;
  return html`<${Ask} title="Change ${plural(pairs.length, "config")}?" verb="Change" danger=${Boolean(warning)} disabled=${unclear.length > 0 || !preview.data} command=${command} action=${action} onClose=${onClose}>
    <ul class="findings">${settings.filter((it) => it.name in changes).map(line)}</ul>
    <${UnitQuestions} pairs=${unclear} onAnswer=${onChange} />
    <${Failure} error=${preview.error} retry=${preview.reload} />
    ${warning && html`<${Notice} tone="warn"><b>${sentence(warning)}.</b><//><${Undo} topic=${topic} />`}
  <//>`;
}

function Delete({ topic }) {
  async function action() {
    await api(path`topics/${topic.name}`, { method: "DELETE" });
    toast(`Deleted topic ${topic.name}`);
    go("#/topics");
  }
  const online = topic.partitions.filter((it) => it.end != null);
  const messages = plural(sum(online.map((it) => it.end - it.start)), "message");
  const offline = online.length < topic.partitions.length ? ", and those of its offline partitions" : "";
  const dialog = (
    close,
  ) => html`<${Ask} title="Delete topic ${topic.name}?" verb="Delete topic" danger typed=${topic.name}
    command=${klamm("topic delete", [topic.name])} action=${action} onClose=${close}>
    <p>All its messages are deleted: <b>${messages}</b> now${offline}. Its groups lose their offsets in it.</p>
    <${ScheduledJobs} topic=${topic.name} />
    <${Undo} topic=${topic.name}  />
  <//>`;
  return html`<${Opener} changes kind="risky" icon="trash" dialog=${dialog}>Delete topic<//>`;
}

export function Settings({ topic, query, reload }) {
  const loaded = useLoad((signal) => api(path`topics/${topic.name}/settings`, { signal }), [topic.name]);
  const [typed, setTyped] = useDraft({}, "settings");
  const [isSaving, setSaving] = useState(false);
  const settings = loaded.data ?? [];
  const edited = settings.filter((it) => it.name in typed && typed[it.name].trim() !== (it.value ?? ""));
  const changes = Object.fromEntries(edited.map((it) => [it.name, typed[it.name].trim()]));
  // The bar with the Save button must not cover the field that is being edited.
  useEffect(() => void document.activeElement.closest(".setting")?.scrollIntoView({ block: "nearest" }), [typed]);
  function onSaved() {
    setTyped({});
    loaded.reload();
  }
  const onChange = (name, value) => setTyped((old) => ({ ...old, [name]: value }));
  const matches = matcher(query.q);
  const rank = (it) => (it.value != null ? 0 : COMMON.includes(it.name) ? 1 : 2);
  const shown = settings.filter((it) => matches(`${it.name} ${it.meaning}`)).sort((a, b) => rank(a) - rank(b));
  const keys = shown.length < settings.length ? shown.map((it) => it.name) : [];
  function list() {
    return html`<${Card}>
      ${shown.map(
        (
          it,
        ) => html`<${Setting} key=${it.name} setting=${it} value=${typed[it.name] ?? it.value ?? ""} isEdited=${it.name in changes}
        disabled=${!topic.rights.includes("ALTER_CONFIGS")} onChange=${(value) => onChange(it.name, value)} />`,
      )}
      ${!shown.length && html`<p class="padded muted">No config matches.</p>`}
    <//>`;
  }
  return html`<${Content} narrow command=${klamm("config describe", keys, { topic: topic.name, all: !keys.length, documentation: true })}>
    <div class="toolbar">
      <${FilterBox} label="Filter configs" />
      <span class="muted extra">Sizes and times take units: 10GiB, 7d.</span>
      <span class="gap" />
      ${topic.rights.includes("DELETE") && !topic.internal && html`${!topic.mirror && html`<${EmptyTopic} topic=${topic} reload=${reload} />`}<${Delete} topic=${topic} />`}
    </div>
    <form class="stack" onSubmit=${submitting(() => setSaving(edited.length > 0))}>
      <${Loaded} from=${loaded}>${list}<//>
      ${
        edited.length > 0 &&
        html`<div class="pending">
        <span>${plural(edited.length, "unsaved change")}</span>
        <${Button} onClick=${() => setTyped({})}>Discard<//>
        <${Button} type="submit" kind="primary" aria-haspopup="dialog">Save<//>
      </div>`
      }
    </form>
    ${isSaving && html`<${Save} topic=${topic.name} settings=${settings} changes=${changes} onChange=${onChange} onSaved=${onSaved} onClose=${() => setSaving(false)} />`}
  <//>`;
}
