// What surrounds every screen: the navigation, the theme and the keyboard.

/* global MutationObserver */

import { plural, visible } from "../lib/format.js";
import { watchSession } from "../lib/heartbeat.js";
import { isShortcut, useKeys } from "../lib/hooks.js";
import { classes, html, useEffect, useRef, useState } from "../lib/html.js";
import { useIsNodeSilent } from "../lib/outdated.js";
import { go, link, route } from "../lib/route.js";
import { authorization, isSignedOn, logOut, readOnly, session } from "../lib/session.js";
import { klamm, loginCommand, profile, setProfile } from "../lib/shell.js";
import { Button, Field } from "./controls.js";
import { Dialog } from "./dialog.js";
import { Icon } from "./icon.js";
import { Jump } from "./jump.js";
import { OutdatedBanner } from "./outdated.js";
import { Command } from "./page.js";
import { Toast } from "./toast.js";

const SECTIONS = [
  { part: "", icon: "overview", name: "Overview", key: "o", also: "nodes" },
  { part: "topics", icon: "topics", name: "Topics", key: "t", also: ["new-topic", "trash"] },
  { part: "groups", icon: "groups", name: "Consumer groups", key: "c" },
  { part: "queues", icon: "queues", name: "Share groups", key: "q" },
  { part: "schemas", icon: "schemas", name: "Schemas", key: "s", also: "new-schema" },
  { part: "users", icon: "users", name: "Users", key: "u" },
  { part: "acls", icon: "acls", name: "ACLs", key: "a" },
  { part: "backup", icon: "backup", name: "Backup", key: "b" },
  { part: "events", icon: "events", name: "Events", key: "e" },
];
const MODIFIER = /Mac|iPhone|iPad/.test(navigator.platform) ? "⌘" : "Ctrl";
const SHORTCUTS = [
  [`${MODIFIER} K`, "Jump to a topic, group or subject"],
  ["/", "Search or filter"],
  ["j k", "Next or previous row"],
  ["l", "Follow new messages live"],
  ["Esc", "Close a message or a dialog"],
  ...SECTIONS.map(({ key, name }) => [`g ${key}`, `Go to ${name}`]),
];

document.documentElement.dataset.theme = localStorage.getItem("klamm.theme") ?? "";

/** Only a choice against the system's theme is stored. */
function switchTheme() {
  const { dataset } = document.documentElement;
  const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  const next = (dataset.theme || system) === "dark" ? "light" : "dark";
  dataset.theme = next === system ? "" : next;
  localStorage.setItem("klamm.theme", dataset.theme);
}

/** Moves the focus to the link of another row. An open message follows it. */
function moveInList(step) {
  const links = [...document.querySelectorAll("main tr.linked")].map((row) => row.querySelector("a"));
  const focused = links.indexOf(document.activeElement);
  const open = links.findIndex((it) => it.closest(".selected"));
  const next = links[Math.max(0, (open < 0 ? focused : open) + step)];
  next?.focus();
  if (open >= 0) next?.click();
}

/** Ctrl-K, and `g` followed by the key of a section. */
function useNavigationKeys(onJump) {
  useEffect(() => {
    let last;
    const listener = (event) => {
      const section = last === "g" && isShortcut(event) && SECTIONS.find((it) => it.key === event.key);
      last = isShortcut(event) && event.key;
      if (section) go(link([section.part]));
      if (event.key === "k" && (event.ctrlKey || event.metaKey)) {
        event.preventDefault();
        onJump();
      }
    };
    addEventListener("keydown", listener);
    return () => removeEventListener("keydown", listener);
  }, []);
}

/** When the focused element is removed, for example with a deleted row, the keyboard continues in `main`. */
function useFocusKeeper(main) {
  useEffect(() => {
    let last;
    const remember = (event) => (last = event.target);
    const observer = new MutationObserver(() => {
      if (last?.isConnected === false && document.activeElement === document.body)
        main.current.focus({ preventScroll: true });
    });
    addEventListener("focusin", remember);
    observer.observe(main.current, { childList: true, subtree: true });
    return () => {
      removeEventListener("focusin", remember);
      observer.disconnect();
    };
  }, []);
}

function Shortcuts({ onClose }) {
  return html`<${Dialog} label="Keyboard shortcuts" onClose=${onClose}>
    <div class="stack padded">
      <h2>Keyboard shortcuts</h2>
      <dl class="shortcuts">
        ${SHORTCUTS.map(([keys, meaning]) => html`<dt>${meaning}</dt><dd>${keys.split(" ").map((key) => html`<kbd>${key}</kbd>`)}</dd>`)}
      </dl>
      <div class="actions end"><${Button} onClick=${onClose}>Close<//></div>
    </div>
  <//>`;
}

/** The groups of a token explain most refusals. */
function Account({ onClose }) {
  const { principal, groups, has_unknown_groups } = session.get();
  return html`<${Dialog} label="Your account" onClose=${onClose}>
    <div class="stack padded">
      <h2>Your account</h2>
      <p>You are <b>${visible(principal)}</b>, with ${groups.length ? plural(groups.length, "group") : "no groups"}.</p>
      ${has_unknown_groups && html`<p>Your token has no groups claim, so the deny ACLs of all groups apply to you.</p>`}
      ${
        groups.length > 0 &&
        html`<p>The ACLs of each group apply to you. A deny ACL for one of your groups overrides all allow ACLs.</p>
          <ul aria-label="Your groups">${groups.map((it) => html`<li><code>Group:${visible(it)}</code></li>`)}</ul>`
      }
      <div class="actions end"><${Button} onClick=${onClose}>Close<//></div>
    </div>
    <${Command} text=${klamm("whoami")} />
  <//>`;
}

/** What the commands below the screens need on the user's machine. */
function CommandLogin({ onClose }) {
  const { authority, needs_certificate } = session.get().command_login;
  const download = authority && `data:application/x-pem-file,${encodeURIComponent(authority.pem)}`;
  return html`<${Dialog} label="How commands authenticate" onClose=${onClose}>
    <div class="stack padded">
      <h2>How commands authenticate</h2>
      <p>The commands below the screens connect as you do here.${isSignedOn() ? " Log in with this command first." : authorization() && html` The commands ask for your password or token, or take it from <code>KLAMM_PASSWORD</code>.`}</p>
      ${authority && html`<p>On a machine other than the node’s, the commands need the cluster’s CA certificate in the current directory: <a href=${download} download="ca.pem">download ca.pem</a>.</p>`}
      ${needs_certificate && html`<p>The commands expect your certificate and its key in <code>client.pem</code>.</p>`}
      <${Field} label="Profile" placeholder="None" hint="If you have a profile for this cluster in ~/.config/klamm, the commands use it instead."
        value=${profile.get()} onInput=${(event) => setProfile(event.target.value)} />
      <div class="actions end"><${Button} onClick=${onClose}>Close<//></div>
    </div>
    <${Command} text=${isSignedOn() ? loginCommand() : klamm("topic list")} />
  <//>`;
}

export function Frame({ children }) {
  const { principal, is_authenticated, has_tls, node, version } = session.get();
  const [part, name] = route.use().parts;
  const [open, setOpen] = useState(null);
  const main = useRef();
  const close = () => setOpen(null);
  const isSilent = useIsNodeSilent();
  useEffect(() => {
    const control = new AbortController();
    watchSession(control.signal);
    return () => control.abort();
  }, []);
  useFocusKeeper(main);
  useNavigationKeys(() => setOpen("jump"));
  useKeys({
    "/": () => document.querySelector("[data-search]")?.select(),
    "?": () => setOpen("keys"),
    j: () => moveInList(1),
    k: () => moveInList(-1),
  });
  // Screen readers and the Tab key continue in the new screen.
  useEffect(() => {
    if (!main.current.contains(document.activeElement) && !open) main.current.focus();
  }, [part, name]);
  return html`<div class="frame">
    <button type="button" class="skip button" onClick=${() => main.current.focus()}>Skip to the content</button>
    <aside class="side">
      <a class="brand" href="#/"><img src="console/assets/icon.svg" alt="" />klamm</a>
      ${readOnly() && html`<p class="read-only" title="console.read.only is set on this node"><${Icon} name="lock" />Read-only</p>`}
      <button type="button" class="jump-button" onClick=${() => setOpen("jump")}>
        <${Icon} name="search" /><span>Jump to…</span><kbd aria-hidden="true">${MODIFIER} K</kbd>
      </button>
      <nav aria-label="Main">
        ${SECTIONS.map(
          (
            it,
          ) => html`<a href=${link([it.part])} aria-current=${[it.part, it.also].flat().includes(part) ? "page" : undefined}>
          <${Icon} name=${it.icon} /><span>${it.name}</span>
        </a>`,
        )}
      </nav>
      <footer>
        <p>${is_authenticated && html`<b>${principal.replace(/^User:/, "")}</b>`}<span>Node ${node} · ${version}</span></p>
        ${is_authenticated && html`<${Button} kind="quiet" icon="users" label="Your account" onClick=${() => setOpen("account")} />`}
        <${Button} kind="quiet extra" icon="keys" label="Keyboard shortcuts" onClick=${() => setOpen("keys")} />
        ${(has_tls || is_authenticated) && html`<${Button} kind="quiet extra" icon="terminal" label="How commands authenticate" onClick=${() => setOpen("commands")} />`}
        <${Button} kind="quiet" icon="theme" label="Switch between light and dark" onClick=${switchTheme} />
        ${authorization() && html`<${Button} kind="quiet" icon="out" label="Log out" onClick=${logOut} />`}
      </footer>
    </aside>
    <main ref=${main} tabindex="-1" class=${classes(isSilent && "outdated")}><${OutdatedBanner} />${children}</main>
    ${open === "jump" && html`<${Jump} sections=${SECTIONS} onClose=${close} />`}
    ${open === "keys" && html`<${Shortcuts} onClose=${close} />`}
    ${open === "account" && html`<${Account} onClose=${close} />`}
    ${open === "commands" && html`<${CommandLogin} onClose=${close} />`}
    <${Toast} />
  </div>`;
}
