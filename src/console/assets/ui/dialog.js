// Modal dialogs. The browser keeps the focus inside, and returns it afterwards.

import { submitting, useAction } from "../lib/hooks.js";
import { html, useLayoutEffect, useRef, useState } from "../lib/html.js";
import { readOnly } from "../lib/session.js";
import { Button, Field } from "./controls.js";
import { Command } from "./page.js";
import { Failure, Notice } from "./states.js";

export function Dialog({ label, kind, onClose, children }) {
  const element = useRef();
  useLayoutEffect(() => {
    const dialog = element.current;
    dialog.showModal();
    return () => dialog.close();
  }, []);
  const onMouseDown = (event) => event.target === element.current && onClose();
  return html`<dialog ref=${element} class=${kind} aria-label=${label} onCancel=${onClose} onMouseDown=${onMouseDown}>${children}</dialog>`;
}

/**
 * Asks before `action` runs, and stays open if it fails. With `typed`, the user must type that name first. A dialog with a
 * `command` changes the cluster. `insist` follows the reason of a failure.
 */
export function Ask({ title, verb, danger, typed, disabled, command, insist, action, onClose, children }) {
  const { busy, error, run } = useAction();
  const [text, setText] = useState("");
  const isRefused = Boolean(command) && readOnly();
  const isReady = !disabled && !isRefused && (!typed || text === typed);
  const submit = submitting(() => isReady && run(() => action().then(onClose)));
  return html`<${Dialog} label=${title} onClose=${onClose}>
    <form class="stack padded" onSubmit=${submit}>
      <h2>${title}</h2>
      ${children}
      ${typed && html`<${Field} label="Type ${typed} to confirm" value=${text} onInput=${(event) => setText(event.target.value)} />`}
      ${isRefused && html`<${Notice}>This console is read-only, so it changes nothing.<//>`}
      <${Failure} error=${error} />
      ${insist}
      <div class="actions end">
        <${Button} onClick=${onClose}>Cancel<//>
        <${Button} type="submit" kind=${danger ? "danger" : "primary"} busy=${busy} disabled=${!isReady}>${verb}<//>
      </div>
    </form>
    ${command && html`<${Command} text=${command} />`}
  <//>`;
}

/** A button that opens a dialog. `dialog(close)` draws it. With `changes`, a read-only console hides it. */
export function Opener({ dialog, changes, children, ...rest }) {
  const [isOpen, setOpen] = useState(false);
  if (changes && readOnly()) return null;
  return html`<${Button} aria-haspopup="dialog" onClick=${() => setOpen(true)} ...${rest}>${children}<//>${isOpen && dialog(() => setOpen(false))}`;
}
