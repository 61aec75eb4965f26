// The controls that choose which messages are shown.

import { fromInput, toInput, zone } from "../lib/format.js";
import { submitting, useForm } from "../lib/hooks.js";
import { html, useLayoutEffect, useState } from "../lib/html.js";
import { setQuery } from "../lib/route.js";
import { Button, Check, Input, Select } from "../ui/controls.js";
import { Icon } from "../ui/icon.js";
import { MOST_CONDITIONS, conditionsOf, hasName, withConditions } from "./message-query.js";

const KINDS = [
  ["", "Text"],
  ["key", "Key"],
  ["field", "Field"],
  ["header", "Header"],
];
const STARTS = [
  ["", "Newest first"],
  ["oldest", "Oldest first"],
  ["offset", "From an offset"],
  ["time", "From a time"],
];
const PROMPTS = {
  "": "Find in keys, values and headers",
  key: "The whole key",
  field: "equals, or > 100",
  header: "equals",
};

export function toggleLive(view) {
  setQuery(view.live ? { live: "" } : { live: "1", from: "", offset: "", until: "" });
}

/** The first condition has the button that searches, and the others one that removes them. */
function Finder({ condition, at, onChange, onRemove }) {
  const label = (name) => (at ? `${name}, condition ${at + 1}` : name);
  const bind = (name) => ({
    value: condition[name],
    onInput: (event) => onChange({ ...condition, [name]: event.target.value }),
  });
  return html`<div class="finder">
    <${Select} aria-label=${label("Find by")} options=${KINDS} ...${bind("by")} />
    ${hasName(condition) && html`<${Input} aria-label=${label(`Name of the ${condition.by}`)} required placeholder=${condition.by === "field" ? "items[0].sku" : "trace-id"} ...${bind("name")} />`}
    <${Input} type="search" data-search aria-label=${label("Find")} placeholder=${PROMPTS[condition.by]} ...${bind("find")} />
    ${
      at
        ? html`<button type="button" aria-label="Remove condition ${at + 1}" title="Remove this condition" onClick=${onRemove}><${Icon} name="close" /></button>`
        : html`<button type="submit" aria-label="Search" title="Search"><${Icon} name="search" /></button>`
    }
  </div>`;
}

/** The browser reports every typed digit as a change, so the time is applied only on Enter or on leaving the field. */
function TimeInput({ label, time, onApply }) {
  const [typed, setTyped] = useState(toInput(time));
  useLayoutEffect(() => setTyped(toInput(time)), [time]);
  function apply({ target }) {
    if (target.validity.valid && fromInput(target.value) !== fromInput(toInput(time))) onApply(fromInput(target.value));
  }
  function onKeyDown(event) {
    if (event.key !== "Enter") return;
    event.preventDefault();
    if (event.target.reportValidity()) apply(event);
  }
  return html`<label class="inline">${label}
    <input type="datetime-local" step="1" min="1970-01-01T00:00" max="9999-12-31T00:00" value=${typed}
      onInput=${(event) => setTyped(event.target.value)} onBlur=${apply} onKeyDown=${onKeyDown} />
    <span class="muted">${zone(Date.parse(typed))}</span>
  </label>`;
}

export function Toolbar({ topic, view, onSubmit }) {
  const { offset = "", from = "" } = view;
  const applied = { conditions: conditionsOf(view), offset };
  const { values, set, bind } = useForm(applied);
  const { conditions } = values;
  const [wantsOptions, setWantsOptions] = useState(false);
  useLayoutEffect(() => set(applied), [JSON.stringify(applied)]);
  const apply = (changes) =>
    setQuery({ ...withConditions(conditions), offset: from === "offset" && values.offset, message: "", ...changes });
  function remove(at) {
    const rest = conditions.toSpliced(at, 1);
    set({ conditions: rest });
    apply(withConditions(rest));
  }
  const finder = (at) => html`<${Finder} condition=${conditions[at]} at=${at} onRemove=${() => remove(at)}
    onChange=${(condition) => set({ conditions: conditions.with(at, condition) })} />`;
  const add = () => set({ conditions: [...conditions, { ...conditions.at(-1), name: "", find: "" }] });
  function submit() {
    apply();
    onSubmit();
  }
  const timeInput = (key, label) =>
    html`<${TimeInput} label=${label} time=${view[key]} onApply=${(time) => apply({ [key]: time, live: "" })} />`;
  function onStart({ target: { value } }) {
    const since =
      value === "time"
        ? (view.since ?? fromInput(toInput(new Date(Date.now() - 3_600_000).toISOString())))
        : from !== "time" && view.since;
    apply({ from: value, since, live: "" });
  }
  const partitions = [
    ["", "All partitions"],
    ...topic.partitions.map((it) => [it.partition, `Partition ${it.partition}`]),
  ];
  const isOpen = wantsOptions || Boolean(view.since || view.until || view.uncommitted);
  const closeOptions = () => apply({ since: "", until: "", uncommitted: "", from: from !== "time" && from });
  return html`<form class="filters" role="search" onSubmit=${submitting(submit)}>
    <div class="toolbar">
      <div class="conditions">
        ${finder(0)}
        <${Button} icon="plus" label="Add a condition" disabled=${conditions.length === MOST_CONDITIONS} onClick=${add} />
        ${conditions.slice(1).map((_, at) => html`<div class="further"><span class="muted">and</span>${finder(at + 1)}</div>`)}
      </div>
      <${Select} aria-label="Start" options=${STARTS} value=${from} onChange=${onStart} />
      ${from === "offset" && html`<${Input} class="short" type="number" min="0" aria-label="Offset" placeholder="Offset" ...${bind("offset")} onChange=${() => apply()} />`}
      ${partitions.length > 2 && html`<${Select} aria-label="Partition" options=${partitions} value=${view.partition ?? ""} onChange=${(event) => apply({ partition: event.target.value })} />`}
      <${Button} icon="options" label=${isOpen ? "Remove the options" : "Time range and options"} aria-expanded=${isOpen}
        onClick=${() => (setWantsOptions(!isOpen), isOpen && closeOptions())} />
      <${Button} kind="live" aria-pressed=${Boolean(view.live)} onClick=${() => toggleLive(view)}>Live<//>
    </div>
    ${
      isOpen &&
      html`<div class="toolbar">
      ${timeInput("since", "Since")}${timeInput("until", "Until (excluded)")}
      <${Check} checked=${view.uncommitted} onChange=${(is) => apply({ uncommitted: is && "1" })}>Include open and aborted transactions<//>
    </div>`
    }
  </form>`;
}
