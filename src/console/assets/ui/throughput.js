// The chart of written messages, for the cluster or one topic.

import { api, path } from "../lib/api.js";
import { plural, rate, sum } from "../lib/format.js";
import { useLoad } from "../lib/hooks.js";
import { html } from "../lib/html.js";
import { route, setQuery } from "../lib/route.js";
import { Chart } from "./chart.js";
import { Segments } from "./controls.js";
import { Card } from "./page.js";
import { Loaded } from "./states.js";

const SPANS = new Map([
  ["5m", 300_000],
  ["1h", 3_600_000],
  ["24h", 86_400_000],
  ["7d", 604_800_000],
]);

export function Throughput({ topic }) {
  const asked = route.use().query.span;
  const span = SPANS.has(asked) ? asked : "1h";
  const address = `throughput?span=${SPANS.get(span)}${topic ? path`&topic=${topic}` : ""}`;
  const loaded = useLoad((signal) => api(address, { signal }), [address], Math.min(SPANS.get(span) / 120, 60_000));
  const actions = html`
    ${loaded.data && html`<span class="muted extra">${plural(sum(loaded.data.counts), "message")}</span>`}
    <${Segments} label="Time span" options=${[...SPANS.keys()].map((it) => [it, it])} value=${span} onChange=${(it) => setQuery({ span: it }, { replace: true })} />`;
  const chart = ({ start, step, counts }) => {
    const points = counts.map((number, at) => [start + (at + 1) * step, (1000 * number) / step]);
    return html`<${Chart} label="Messages written" points=${points} format=${rate} />`;
  };
  return html`<${Card} title="Messages per second" actions=${actions}>
    <div class="chart-space"><${Loaded} from=${loaded}>${chart}<//></div>
    ${loaded.data?.offline > 0 && html`<footer class="more">The chart leaves out ${plural(loaded.data.offline, "offline partition")}.</footer>`}
  <//>`;
}
