// Modal dialogs. The browser keeps the focus inside, and returns it afterwards.

import { submitting, useAction } from "../lib/hooks.js";
import { html, useEffect, useId, useLayoutEffect, useRef, useState } from "../lib/html.js";
import { readOnly } from "../lib/session.js";
import { Button, Field } from "./controls.js";
import { Command } from "./page.js";
import { Failure, Notice } from "./states.js";

/** While it `isLocked`, neither Escape nor a click beside it closes it. */
export function Dialog({ label, kind, isLocked, onClose, children }) {
  const element = useRef();
  useLayoutEffect(() => {
    const dialog = element.current;
    dialog.showModal();
    return () => dialog.close();
  }, []);
  // The second click of a double click on the opening button can land beside the dialog.
  const onMouseDown = (event) => event.target === element.current && event.detail < 2 && !isLocked && onClose();
  const onCancel = (event) => (isLocked ? event.preventDefault() : onClose());
  return html`<dialog ref=${element} class=${kind} aria-label=${label} closedby=${isLocked ? "none" : "closerequest"}
    onCancel=${onCancel} onMouseDown=${onMouseDown}>${children}</dialog>`;
}

/**
 * Asks before `action` runs, and stays open if it fails. With `typed`, the user must type that name first. A dialog with a
 * `command` changes the cluster. `insist` follows the reason of a failure. A request that was sent cannot be taken back, so
 * the dialog cannot be cancelled during the action, unless closing it `stops` that. It closes after a success, unless it `staysOpen`.
 */
export function Ask({
  title,
  verb,
  danger,
  typed,
  disabled,
  command,
  insist,
  stops,
  staysOpen,
  action,
  onClose,
  children,
}) {
  const { busy, error, run } = useAction();
  const [text, setText] = useState("");
  const typedId = useId();
  // The field can appear after the dialog has opened.
  useEffect(() => document.getElementById(typedId)?.focus(), [typed]);
  const isRefused = Boolean(command) && readOnly();
  const isReady = !disabled && !isRefused && (!typed || text === typed);
  const submit = submitting(() => isReady && run(() => action().then(() => staysOpen || onClose())));
  const isLocked = busy && !stops;
  return html`<${Dialog} label=${title} isLocked=${isLocked} onClose=${onClose}>
    <form class="stack padded" onSubmit=${submit}>
      <h2>${title}</h2>
      ${children}
      ${typed && html`<${Field} id=${typedId} label="Type ${typed} to confirm" value=${text} onInput=${(event) => setText(event.target.value)} />`}
      ${isRefused && html`<${Notice}>This console is read-only, so it changes nothing.<//>`}
      <${Failure} error=${error} />
      ${insist}
      <div class="actions end">
        <${Button} disabled=${isLocked} onClick=${onClose}>Cancel<//>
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
