// The parts that every screen has: its heading, its sections, and its command.

import { visible } from "../lib/format.js";
import { classes, html, useEffect } from "../lib/html.js";
import { Copy } from "./controls.js";

/** `parent` is a pair of a link and its name. Each tab has a link, a name, and whether it is shown. */
export function Page({ title, parent, facts, actions, tabs, children }) {
  useEffect(() => {
    document.title = `${visible(title)} · klamm`;
  }, [title]);
  return html`
    <header class=${classes("heading", tabs && "tabbed")}>
      <div class="title">
        ${parent && html`<a href=${parent[0]}>${parent[1]}</a><span aria-hidden="true">/</span>`}
        <h1>${visible(title)}</h1>
        <div class="facts">${facts}</div>
      </div>
      <div class="actions">${actions}</div>
      ${
        tabs &&
        html`<nav class="tabs" aria-label="Sections">
        ${tabs.map(([href, name, isShown]) => html`<a href=${href} aria-current=${isShown ? "page" : undefined}>${name}</a>`)}
      </nav>`
      }
    </header>
    ${children}`;
}

export function Command({ text }) {
  return html`<div class="command" role="group" aria-label="The same on the command line">
    <code tabindex="0">${text}</code>
    <${Copy} text=${text} label="Copy the command" />
  </div>`;
}

/** The scrolling part of a page, with the command that does the same below it. */
export function Content({ command, narrow, children }) {
  return html`
    <div class="content"><div class=${classes("stack", narrow && "narrow")}>${children}</div></div>
    ${command && html`<${Command} text=${command} />`}`;
}

export function Card({ title, actions, padded, children }) {
  return html`<section class="card">
    ${title && html`<header><h2>${title}</h2><div class="actions">${actions}</div></header>`}
    ${padded ? html`<div class="stack padded">${children}</div>` : children}
  </section>`;
}

/** Each item has a name, a value, and perhaps a tone and a note. */
export function Figures({ items }) {
  return html`<dl class="figures">
    ${items.map(([name, value, tone, note]) => html`<div><dt>${name}</dt><dd class=${tone}>${value}${note && html`<small>${note}</small>`}</dd></div>`)}
  </dl>`;
}
