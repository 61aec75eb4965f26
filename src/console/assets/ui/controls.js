// Buttons and the parts of forms.

import { classes, html, useId, useState } from "../lib/html.js";
import { route, setQuery } from "../lib/route.js";
import { Icon } from "./icon.js";

/** A link if it has `href`. With `label`, it shows only its icon. */
export function Button({ kind, icon, label, busy, children, ...rest }) {
  const shared = { class: classes("button", kind, label && "square"), "aria-label": label, title: label };
  const content = [busy ? html`<span class="spinner" />` : icon && html`<${Icon} name=${icon} />`, children];
  if (rest.href) return html`<a ...${shared} ...${rest}>${content}</a>`;
  return html`<button type="button" aria-busy=${busy} ...${shared} ...${rest}>${content}</button>`;
}

async function copy(text, near) {
  if (navigator.clipboard) return navigator.clipboard.writeText(text);
  // Pages without TLS have no clipboard object.
  const area = Object.assign(document.createElement("textarea"), { value: text, className: "hidden" });
  near.after(area);
  area.select();
  document.execCommand("copy");
  area.remove();
  near.focus();
}

export function Copy({ text, label, icon = "copy" }) {
  const [isCopied, setCopied] = useState(false);
  async function onClick(event) {
    await copy(text, event.currentTarget);
    setCopied(true);
    setTimeout(() => setCopied(false), 1500);
  }
  return html`<${Button} kind="quiet" icon=${isCopied ? "check" : icon} label=${isCopied ? "Copied" : label} onClick=${onClick} />`;
}

/** A text input that no spell checker or password manager touches. */
export const Input = ({ as = "input", ...rest }) =>
  html`<${as} autocomplete="off" autocapitalize="off" spellcheck=${false} ...${rest} />`;

/** `options` are pairs of a value and its name. */
export function Select({ options, value, ...rest }) {
  return html`<select ...${rest}>
    ${options.map(([key, name]) => html`<option key=${key} value=${key} selected=${String(key) === String(value)}>${name}</option>`)}
  </select>`;
}

/** A control with its label. `control` is the component, and gets all other properties. */
export function Field({ label, hint, control = Input, id: given, ...rest }) {
  const own = useId();
  const id = given ?? own;
  return html`<div class="field">
    <label for=${id}>${label}</label>
    <${control} id=${id} aria-describedby=${hint && `${id}-hint`} ...${rest} />
    ${hint && html`<p class="hint" id="${id}-hint">${hint}</p>`}
  </div>`;
}

export function Check({ checked, onChange, children }) {
  return html`<label class="check">
    <input type="checkbox" checked=${Boolean(checked)} onChange=${(event) => onChange(event.target.checked)} />${children}
  </label>`;
}

export function Segments({ label, options, value, onChange }) {
  return html`<div class="segments" role="group" aria-label=${label}>
    ${options.map(([key, name]) => html`<button type="button" aria-pressed=${key === value} onClick=${() => onChange(key)}>${name}</button>`)}
  </div>`;
}

/** Filters a list while the user types. Its text is the parameter `q` of the view. */
export function FilterBox({ label }) {
  const onInput = (event) => setQuery({ q: event.target.value }, { replace: true });
  return html`<div class="search">
    <${Icon} name="search" />
    <${Input} type="search" data-search aria-label=${label} placeholder=${label} value=${route.use().query.q ?? ""} onInput=${onInput} />
    <kbd aria-hidden="true">/</kbd>
  </div>`;
}
