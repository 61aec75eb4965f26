// Line icons on a grid of 16 by 16. They are decoration, so screen readers skip them.

import { html } from "../lib/html.js";

const PATHS = {
  overview: "M1.5 8.5h3l2-5.5 3 10 2-4.5h3",
  topics: "M2 5l6-3 6 3-6 3zM2 8l6 3 6-3M2 11l6 3 6-3",
  groups: "M1.5 8H6m0 0c3 0 2-4.5 5-4.5M6 8c3 0 2 4.5 5 4.5M6 8h5M13 3.5h1.5M13 8h1.5M13 12.5h1.5",
  queues: "M2 9l1.7-6h8.6L14 9v4H2zM2 9h3.5l1 1.5h3l1-1.5H14",
  schemas: "M5.5 2.5C3 2.5 4.8 8 2 8c2.8 0 1 5.5 3.5 5.5M10.5 2.5c2.5 0 .7 5.5 3.5 5.5-2.8 0-1 5.5-3.5 5.5",
  users: "M8 8a2.75 2.75 0 100-5.5A2.75 2.75 0 008 8zM2.75 14c0-2.4 2.3-3.7 5.25-3.7s5.25 1.3 5.25 3.7",
  acls: "M8 1.75l5.25 2v4c0 3.2-2.2 5.4-5.25 6.5C4.95 13.15 2.75 10.95 2.75 7.75v-4zM6 8l1.5 1.5L10 6.5",
  backup: "M2 2.5h12v3H2zM3 5.5v8h10v-8M6.5 8.5h3",
  events: "M8 14.25a6.25 6.25 0 100-12.5 6.25 6.25 0 000 12.5zM8 4.5V8l2.5 1.5",
  search: "M7 12A5 5 0 107 2a5 5 0 000 10zM10.7 10.7L14 14",
  plus: "M8 3v10M3 8h10",
  close: "M4 4l8 8M12 4l-8 8",
  check: "M3 8.5l3.2 3.2L13 4.7",
  copy: "M5.5 5.5h8v8h-8zM10.5 3.5v-1h-8v8h1",
  link: "M6.5 9.5l3-3M7 4.5l1-1a3.18 3.18 0 014.5 4.5l-1 1M9 11.5l-1 1A3.18 3.18 0 013.5 8l1-1",
  download: "M8 2v8.5M4.5 7L8 10.5 11.5 7M2.5 13.5h11",
  send: "M14 2L9.7 14 7 9 2 6.3zM14 2L7 9",
  again: "M2.5 8a5.5 5.5 0 101.7-4M2.5 2v3.2h3.2",
  trash: "M2.5 4.5h11M6 4.5v-2h4v2M4 4.5l.6 9h6.8l.6-9",
  warning: "M8 2l6.5 11.5h-13zM8 6.5v3M8 11.5v.01",
  info: "M8 14.25a6.25 6.25 0 100-12.5 6.25 6.25 0 000 12.5zM8 7.5V11M8 5v.01",
  lock: "M3.5 7h9v6.5h-9zM5.5 7V5a2.5 2.5 0 015 0v2",
  options:
    "M2 5h6.5M11.5 5H14M2 11h2.5M7.5 11H14M10 6.5a1.5 1.5 0 100-3 1.5 1.5 0 000 3zM6 12.5a1.5 1.5 0 100-3 1.5 1.5 0 000 3z",
  theme: "M8 14A6 6 0 108 2a6 6 0 000 12zM8 2v12M8 5h4.8M8 8h6M8 11h4.8",
  keys: "M1.5 4h13v8h-13zM4.5 6.75h.01M8 6.75h.01M11.5 6.75h.01M5.5 9.5h5",
  terminal: "M1.5 3h13v10h-13zM4.5 6l2 2-2 2M8.5 10h3",
  out: "M6.5 2.5h-4v11h4M6.5 8H14M11 5l3 3-3 3",
};

export const Icon = ({ name }) =>
  html`<svg class="icon" viewBox="0 0 16 16" aria-hidden="true"><path d=${PATHS[name]} /></svg>`;
