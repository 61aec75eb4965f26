// The quick jump to any screen, topic, group or subject.

import { api, registry, session } from "../lib/api.js";
import { matcher, visible } from "../lib/format.js";
import { useLoad } from "../lib/hooks.js";
import { html, useEffect, useState } from "../lib/html.js";
import { go, link } from "../lib/route.js";
import { Input } from "./controls.js";
import { Dialog } from "./dialog.js";
import { Icon } from "./icon.js";

const SHOWN = 30;

function useTargets(sections) {
  const topics = useLoad((signal) => api("topics", { signal }), []).data ?? [];
  const groups = useLoad((signal) => api("groups", { signal }), []).data ?? [];
  const subjects =
    useLoad((signal) => (session.get().has_registry ? registry("subjects", { signal }) : []), []).data ?? [];
  const target = (kind, icon, name, section = icon) => ({ kind, icon, name, parts: [section, name] });
  return [
    ...sections.map(({ name, icon, part }) => ({ kind: "Screen", icon, name, parts: [part] })),
    ...topics.map((it) => target("Topic", "topics", it.name)),
    ...groups.map((it) =>
      it.type === "share" ? target("Share group", "queues", it.name) : target("Group", "groups", it.name),
    ),
    ...subjects.map((name) => target("Subject", "schemas", name)),
  ];
}

function best(targets, text) {
  const [matches, lower] = [matcher(text), text.trim().toLowerCase()];
  const rank = ({ name }) => (name.toLowerCase() === lower ? 0 : name.toLowerCase().startsWith(lower) ? 1 : 2);
  return targets
    .filter((it) => matches(it.name))
    .sort((a, b) => rank(a) - rank(b))
    .slice(0, SHOWN);
}

export function Jump({ sections, onClose }) {
  const [{ text, at }, setState] = useState({ text: "", at: 0 });
  const found = best(useTargets(sections), text);
  useEffect(() => void document.getElementById(`jump-${at}`)?.scrollIntoView({ block: "nearest" }), [at]);
  function open(target) {
    onClose();
    go(link(target.parts));
  }
  function onKeyDown(event) {
    const step = { ArrowDown: 1, ArrowUp: found.length - 1 }[event.key];
    if (!found.length || (step === undefined && event.key !== "Enter")) return;
    event.preventDefault();
    if (step === undefined) open(found[at] ?? found[0]);
    else setState({ text, at: (at + step) % found.length });
  }
  return html`<${Dialog} label="Jump to" kind="jump" onClose=${onClose}>
    <div class="ask">
      <${Icon} name="search" />
      <${Input} role="combobox" aria-label="Jump to" aria-expanded="true" aria-controls="jump-list" aria-activedescendant="jump-${at}"
        placeholder="Jump to a topic, group or subject" value=${text} onKeyDown=${onKeyDown}
        onInput=${(event) => setState({ text: event.target.value, at: 0 })} />
      <kbd aria-hidden="true">esc</kbd>
    </div>
    <ul id="jump-list" role="listbox" aria-label="Results" tabindex="-1">
      ${found.map(
        (
          it,
          index,
        ) => html`<li id="jump-${index}" role="option" aria-selected=${index === at} onClick=${() => open(it)}>
        <${Icon} name=${it.icon} /><span>${visible(it.name)}</span><small>${it.kind}</small>
      </li>`,
      )}
    </ul>
    ${!found.length && html`<p class="padded muted" role="status">Nothing has this name.</p>`}
  <//>`;
}
