// One message, complete, beside the list.

import { api, path } from "../lib/api.js";
import { count, size, utc, visible, zonedTime } from "../lib/format.js";
import { useKeys, useLoad } from "../lib/hooks.js";
import { html, useEffect, useState } from "../lib/html.js";
import { isJson, readable } from "../lib/json.js";
import { link, messageLink } from "../lib/route.js";
import { readOnly } from "../lib/session.js";
import { Datum, Preview } from "../ui/code.js";
import { Button, Copy } from "../ui/controls.js";
import { Badge, Loaded, Notice } from "../ui/states.js";
import { TransactionBadge, TransactionNotice } from "../ui/transaction.js";
import { DECODERS, decodersOf, lookOf } from "./message-query.js";

const FORMATS = {
  text: "Text",
  json: "JSON",
  hex: "Binary",
  AVRO: "Avro",
  JSON: "JSON Schema",
  PROTOBUF: "Protobuf",
  ...DECODERS,
  protobuf: "Protobuf",
};
/** More characters are shown on request, because the browser needs seconds for them. */
const LONG = 200_000;

/** A header that the broker adds to a dead letter. */
export const letterHeader = (message, name) =>
  message.headers.find(([key]) => key === `__dlq.errors.${name}`)?.[1]?.text;

/** A dead letter goes back to the topic that it came from. */
export function againLink(topic, message) {
  return link(["topics", letterHeader(message, "topic") ?? topic, "produce"], {
    like: `${topic}:${message.partition}:${message.offset}`,
  });
}

/** A message without cuts. `decoders` is a pair, for the key and for the value. */
export function wholeMessage(topic, { partition, offset }, [key, value], signal) {
  const address = path`topics/${topic}/messages/${partition}/${offset}?key=${key ?? ""}&value=${value ?? ""}`;
  return api(address, { signal });
}

function Part({ title, datum, found, action }) {
  const [raw, setRaw] = useState(false);
  const [isWhole, setWhole] = useState(false);
  const isCut = !isWhole && datum?.text.length > LONG;
  const hasSchema = datum?.schema && !datum.problem;
  return html`<section>
    <header>
      <h3>${title}</h3>
      ${
        datum &&
        html`
        ${
          hasSchema
            ? html`<a class="badge accent" href=${link(["schemas"], { id: datum.schema })}>${FORMATS[datum.format]} · schema ${datum.schema.slice(0, 10)}</a>`
            : html`<${Badge}>${FORMATS[datum.format]}<//>`
        }
        <span class="muted">${size(datum.size)}</span>
        <span class="gap" />
        ${(isJson(datum) || datum.hex) && html`<${Button} kind="quiet" aria-pressed=${raw} onClick=${() => setRaw(!raw)}>Raw<//>`}
        ${action}
        <${Copy} text=${datum.text} label="Copy the ${title.toLowerCase()}" />`
      }
    </header>
    ${datum?.misfit && html`<${Notice}>The chosen decoder does not fit: ${datum.misfit}.<//>`}
    ${datum?.problem && html`<${Notice}>It looks like a record with schema ${datum.schema}, but was not decoded: ${datum.problem}<//>`}
    <${Datum} datum=${isCut ? { ...datum, text: datum.text.slice(0, LONG), hex: datum.hex?.slice(0, LONG) } : datum} found=${found} raw=${raw} />
    ${isCut && html`<button type="button" class="plain" onClick=${() => setWhole(true)}>Show all ${size(datum.size)}</button>`}
  </section>`;
}

/** The time in the header that schedules a job. */
function deliveryTime(name, datum) {
  const isTime = name === "klamm.deliver.at" && /^[1-9]\d{11,14}$/.test(datum?.text ?? "");
  return isTime && html` <span class="muted">${zonedTime(Number(datum.text))}</span>`;
}

function Body({ topic, message, view, found }) {
  const { timestamp, key, value, headers, transaction, compression } = message;
  const origin = ["topic", "partition", "offset"].map((name) => letterHeader(message, name));
  const sameKey =
    key &&
    link(["topics", topic.name], {
      by: "key",
      find: key.format === "hex" ? `0x${key.text}` : key.text,
      ...lookOf(view),
    });
  return html`
    <${TransactionNotice} state=${transaction} />
    <dl class="pairs">
      <dt>Partition</dt><dd>${message.partition}</dd>
      <dt>Time</dt><dd title=${utc(timestamp)}>${zonedTime(timestamp, 23)} <span class="muted extra">${timestamp}</span></dd>
      ${transaction && html`<dt>Transaction</dt><dd><${TransactionBadge} state=${transaction} /></dd>`}
      ${compression && html`<dt>Compression</dt><dd>${compression}</dd>`}
      ${origin.every(Boolean) && html`<dt>Dead letter of</dt><dd><a href=${messageLink(...origin)}>${origin[0]}, partition ${origin[1]}, offset ${origin[2]}</a></dd>`}
    </dl>
    <${Part} title="Key" datum=${key} found=${found} action=${key?.text && html`<${Button} kind="quiet" icon="search" label="Find all with this key" href=${sameKey} />`} />
    <${Part} title="Value" datum=${value} found=${found} />
    ${
      headers.length > 0 &&
      html`<section>
      <header><h3>${message.cut ? `The first ${count(headers.length)} headers` : "Headers"}</h3></header>
      <dl class="pairs code">
        ${headers.map(([name, datum]) => html`<dt>${visible(name)}</dt><dd>${datum?.text ? visible(datum.format === "hex" ? `0x${datum.text}` : isJson(datum) ? readable(datum.text) : datum.text) : html`<${Preview} datum=${datum} />`}${deliveryTime(name, datum)}</dd>`)}
      </dl>
    </section>`
    }`;
}

/** `state` is that of the message's transaction in the list. When it changes, the message is loaded again. */
export function Message({ topic, view, state, found, onClose }) {
  const id = view.message;
  const [partition, offset] = id.split(":");
  const decoders = decodersOf(view);
  const loaded = useLoad((signal) => wholeMessage(topic.name, { partition, offset }, decoders, signal), [id, decoders]);
  useEffect(() => {
    if (state && loaded.data && state !== loaded.data.transaction) loaded.reload();
  }, [state]);
  const message = loaded.data;
  useKeys({ Escape: onClose });
  const mayRepeat = message && !topic.internal && (topic.rights.includes("WRITE") || letterHeader(message, "topic"));
  return html`<aside class="panel" aria-label="Message">
    <header>
      <h2>Offset ${offset}</h2>
      <span class="gap" />
      ${mayRepeat && !readOnly() && html`<${Button} kind="quiet" icon="again" href=${againLink(topic.name, message)}>Produce again<//>`}
      <${Copy} icon="link" label="Copy the link" text=${new URL(link(["topics", topic.name], { message: id, ...lookOf(view) }), location).href} />
      <${Button} kind="quiet" icon="close" label="Close" onClick=${onClose} />
    </header>
    <div class="stack padded" tabindex="0">
      <${Loaded} from=${loaded}>${() => html`<${Body} key=${id} topic=${topic} message=${message} view=${view} found=${found} />`}<//>
    </div>
  </aside>`;
}
