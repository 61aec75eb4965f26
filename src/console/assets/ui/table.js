// A table that sorts, and that draws long lists in portions.

import { count } from "../lib/format.js";
import { classes, html, useEffect, useState } from "../lib/html.js";
import { go } from "../lib/route.js";
import { Button } from "./controls.js";

const PORTION = 100;
const collator = new Intl.Collator("en", { numeric: true });

function sorted(rows, { by, number }, sign) {
  const compare = number ? (a, b) => (a ?? -1) - (b ?? -1) : collator.compare;
  return rows.toSorted((a, b) => sign * compare(by(a), by(b)));
}

/** Whether a click was meant for the row, and not for a link in it or to select text. */
export const isRowClick = (event) => !event.target.closest("a, button") && getSelection().isCollapsed;

/**
 * A column has a `title` and `cell(row)`. `by(row)` makes it sortable, `number` aligns it to the right, `main` gives it the
 * free space, and `extra` hides it in narrow windows. `onView` gets the drawn rows and the title of the sorted column.
 * On a phone, a table that `stacks` has the cells of a row below each other, so that none is off the screen.
 */
export function Table({ label, columns, rows, href, stacks, onView }) {
  const [order, setOrder] = useState({});
  const [limit, setLimit] = useState(PORTION);
  const all = columns.filter(Boolean);
  const column = all.find((it) => it.title === order.title);
  const shown = (column ? sorted(rows, column, order.sign) : rows).slice(0, limit);
  useEffect(() => void onView?.(shown, order.title));
  const style = (it) => classes(it.number && "number", it.main && "main", it.extra && "extra", it.wrap && "wrap");
  const heading = (it) => {
    const sign = it === column ? -order.sign : it.number ? -1 : 1;
    const direction = it === column ? (order.sign > 0 ? "ascending" : "descending") : undefined;
    return html`<th scope="col" class=${style(it)} aria-sort=${direction}>
      ${it.by ? html`<button type="button" onClick=${() => setOrder({ title: it.title, sign })}>${it.title}</button>` : html`<span class=${classes(it.untitled && "hidden")}>${it.title}</span>`}
    </th>`;
  };
  const line = (
    row,
  ) => html`<tr class=${classes(href && "linked")} onClick=${href && ((event) => isRowClick(event) && go(href(row)))}>
    ${all.map((it) => html`<td class=${style(it)} data-title=${stacks && !it.untitled ? it.title : undefined}>${it.cell(row)}</td>`)}
  </tr>`;
  return html`
    <div class="scroller">
      <table class=${classes(stacks && "stacks")} aria-label=${label}>
        <thead><tr>${all.map(heading)}</tr></thead>
        <tbody>${shown.map(line)}</tbody>
      </table>
    </div>
    ${
      rows.length > limit &&
      html`<footer class="more">
      <span>${count(limit)} of ${count(rows.length)}</span>
      <${Button} onClick=${() => setLimit(limit + 2 * PORTION)}>Show more<//>
    </footer>`
    }`;
}

/** A column of numbers. */
export const numbers = (title, by, format = count, more = {}) => ({
  title,
  by,
  number: true,
  cell: (row) => format(by(row)),
  ...more,
});

/** A share of a whole, beside its number. */
export const Meter = ({ share, tone }) =>
  html`<span class=${classes("meter", tone)} aria-hidden="true"><i style=${{ width: `${Math.min(100, 100 * share || 0)}%` }} /></span>`;
