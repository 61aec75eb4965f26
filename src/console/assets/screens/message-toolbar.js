// The controls that choose which messages are shown.

import { fromInput, toInput } from "../lib/format.js";
import { submitting, useForm } from "../lib/hooks.js";
import { html, useLayoutEffect, useState } from "../lib/html.js";
import { setQuery } from "../lib/route.js";
import { Button, Check, Input, Select } from "../ui/controls.js";
import { Icon } from "../ui/icon.js";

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
const PROMPTS = { "": "Find in keys, values and headers", key: "The whole key", field: "equals", header: "equals" };

export function toggleLive(view) {
  setQuery(view.live ? { live: "" } : { live: "1", from: "", offset: "", until: "" });
}

export function Toolbar({ topic, view, onSubmit }) {
  const { values, set, bind } = useForm(view);
  const [wantsOptions, setWantsOptions] = useState(false);
  const { by = "", find = "", name = "", offset = "", from = "" } = view;
  useLayoutEffect(() => set({ by, find, name, offset }), [by, find, name, offset]);
  const kind = Object.hasOwn(PROMPTS, values.by) ? values.by : "";
  const hasName = kind === "field" || kind === "header";
  const apply = (changes) =>
    setQuery({
      by: kind,
      find: values.find,
      name: hasName && values.name,
      offset: from === "offset" && values.offset,
      message: "",
      ...changes,
    });
  function submit() {
    apply();
    onSubmit();
  }
  const timeInput = (key, label) => html`<label class="inline">${label}
    <input type="datetime-local" step="1" value=${toInput(view[key])} onChange=${(event) => apply({ [key]: fromInput(event.target.value), live: "" })} />
  </label>`;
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
  const isOpen = wantsOptions || Boolean(view.since || view.until || view.everywhere || view.uncommitted);
  const closeOptions = () =>
    apply({ since: "", until: "", everywhere: "", uncommitted: "", from: from !== "time" && from });
  return html`<form class="filters" role="search" onSubmit=${submitting(submit)}>
    <div class="toolbar">
      <div class="finder">
        <${Select} aria-label="Find by" options=${KINDS} value=${kind} onChange=${(event) => set({ by: event.target.value })} />
        ${hasName && html`<${Input} aria-label="Name of the ${kind}" required placeholder=${kind === "field" ? "customer.id" : "trace-id"} ...${bind("name")} />`}
        <${Input} type="search" data-search aria-label="Find" placeholder=${PROMPTS[kind]} ...${bind("find")} />
        <button type="submit" aria-label="Search" title="Search"><${Icon} name="search" /></button>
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
      ${timeInput("since", "Since")}${timeInput("until", "Until")}
      <${Check} checked=${view.uncommitted} onChange=${(is) => apply({ uncommitted: is && "1" })}>Include open and aborted transactions<//>
      ${kind === "key" && html`<${Check} checked=${view.everywhere} onChange=${(is) => apply({ everywhere: is && "1" })}>Look in all partitions<//>`}
    </div>`
    }
  </form>`;
}
