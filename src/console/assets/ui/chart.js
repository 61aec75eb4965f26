// A chart of one number over time.

import { compact, localTime, zonedTime } from "../lib/format.js";
import { html, useState } from "../lib/html.js";

/** A round number above all values, whose half is round, too. */
function ceiling(largest) {
  if (largest <= 0) return 2;
  const unit = 10 ** Math.floor(Math.log10(largest));
  return unit * [1.2, 1.6, 2, 3, 4, 6, 8, 10, 12].find((factor) => factor * unit >= largest * 1.05);
}

function timeLabel(time, span) {
  return localTime(time).slice(...(span > 2 * 86_400_000 ? [5, 16] : span > 600_000 ? [11, 16] : [11, 19]));
}

/** `points` are pairs of a time and a value, oldest first. The axis covers at least `shortest` milliseconds. */
export function Chart({ label, points, format, shortest = 1 }) {
  const [pointer, setPointer] = useState(null);
  const start = points[0][0];
  const span = Math.max(points.at(-1)[0] - start, shortest);
  const largest = Math.max(...points.map(([, value]) => value));
  const top = ceiling(largest);
  const place = ([time, value]) => [(100 * (time - start)) / span, 100 - (100 * value) / top];
  const line = `M${points.map(place).join("L")}`;
  const distance = (point) => Math.abs(place(point)[0] - pointer);
  const shown =
    pointer === null ? points.at(-1) : points.reduce((best, it) => (distance(it) < distance(best) ? it : best));
  const [x, y] = place(shown);
  function onPointerMove(event) {
    const box = event.currentTarget.getBoundingClientRect();
    setPointer((100 * (event.clientX - box.left)) / box.width);
  }
  return html`<div class="chart" role="img" aria-label="${label}: now ${format(points.at(-1)[1])}, at most ${format(largest)}">
    <div class="values">${[top, top / 2, 0].map((value) => html`<span>${compact(value)}</span>`)}</div>
    <div class="plot" onPointerMove=${onPointerMove} onPointerLeave=${() => setPointer(null)}>
      <svg viewBox="0 0 100 100" preserveAspectRatio="none">
        <path class="grid" d="M0 0H100M0 50H100M0 100H100" />
        <path class="area" d="${line}V100H0Z" />
        <path class="line" d=${line} />
      </svg>
      <i class="point" style=${{ left: `${x}%`, top: `${y}%` }} />
      ${
        pointer !== null &&
        html`<div class="tip" style=${{ left: `${x}%`, translate: `${-x}% 0` }}>
        <b>${format(shown[1])}</b> ${zonedTime(shown[0]).slice(5)}
      </div>`
      }
    </div>
    <div class="times">${[0, 1, 2, 3, 4].map((step) => html`<span>${timeLabel(start + (span * step) / 4, span)}</span>`)}</div>
  </div>`;
}
