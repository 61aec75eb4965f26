// The form that creates a topic.

import { api } from "../lib/api.js";
import { submitting, useAction, useForm, useLoad } from "../lib/hooks.js";
import { html, useEffect, useRef, useState } from "../lib/html.js";
import { go, link } from "../lib/route.js";
import { readOnly } from "../lib/session.js";
import { klamm } from "../lib/shell.js";
import { Button, Field } from "../ui/controls.js";
import { Ask } from "../ui/dialog.js";
import { Card, Content, Page } from "../ui/page.js";
import { Empty, Failure } from "../ui/states.js";
import { toast } from "../ui/toast.js";
import { COMMON, Setting, UnitQuestions, withoutUnit } from "./settings.js";

function Form({ query }) {
  const { values, bind } = useForm({ name: query.name ?? "" }, "topic");
  // The default of min.insync.replicas depends on the number of replicas.
  const asked = /^[1-9]\d{0,3}$/.test(values.replicas) ? `?replicas=${values.replicas}` : "";
  const latest = useRef({ settings: [] });
  latest.current = useLoad((signal) => api(`topic-defaults${asked}`, { signal }), [asked]).data ?? latest.current;
  const defaults = latest.current;
  const chosen = useForm({}, "settings");
  const { busy, error, run } = useAction();
  const [isAsking, setAsking] = useState(false);
  useEffect(() => document.querySelector("main input").focus(), []);
  const name = values.name.trim();
  const settings = Object.entries(chosen.values)
    .map(([key, value]) => [key, value.trim()])
    .filter(([, value]) => value);
  async function create() {
    const [partitions, replicas] = [values.partitions, values.replicas].map((it) => (it ? Number(it) : null));
    await api("topics", { body: { name, partitions, replicas, settings: Object.fromEntries(settings) } });
    toast(`Created topic ${name}`);
    go(link(["topics", name]));
  }
  const rows = (isCommon) =>
    defaults.settings
      .filter((it) => COMMON.includes(it.name) === isCommon)
      .map(
        (it) =>
          html`<${Setting} key=${it.name} setting=${it} value=${chosen.values[it.name] ?? ""} onChange=${(value) => chosen.set({ [it.name]: value })} />`,
      );
  const options = {
    partitions: values.partitions,
    "replication-factor": values.replicas,
    config: settings.map((pair) => pair.join("=")),
  };
  const command = klamm("topic create", [name || "NAME"], options);
  const unclear = withoutUnit(settings, defaults.settings);
  const isUnclear = unclear.length > 0;
  return html`
    <${Content} narrow command=${command}>
      <form class="stack" onSubmit=${submitting(() => (isUnclear ? setAsking(true) : run(create)))}>
        <${Card} padded>
          <${Field} label="Name" required maxlength="249" hint="Letters, digits, dots, underscores and hyphens." ...${bind("name")} />
          <div class="columns">
            <${Field} label="Partitions" type="number" min="1" max="2147483647" placeholder=${defaults.partitions ?? "default"}
              hint="The maximum number of consumers in one group that can work at the same time." ...${bind("partitions")} />
            <${Field} label="Replicas" type="number" min="1" max="32767" placeholder=${defaults.replicas ?? "default"}
              hint="Copies of each partition, on different nodes." ...${bind("replicas")} />
          </div>
        <//>
        <${Card} title="Configs" actions=${html`<span class="muted extra">Sizes and times take units: 10GiB, 7d.</span>`}>
          ${rows(true)}
          <details><summary>All other configs</summary>${rows(false)}</details>
        <//>
        <${Failure} error=${error} />
        <div class="actions">
          <${Button} type="submit" kind="primary" busy=${busy}>Create topic<//>
          <${Button} href="#/topics">Cancel<//>
        </div>
      </form>
    <//>
    ${
      isAsking &&
      html`<${Ask} title="Create topic ${name}?" verb="Create topic" disabled=${isUnclear} command=${command} action=${create} onClose=${() => setAsking(false)}>
      <ul class="findings">${settings.map(([key, value]) => html`<li><code>${key}</code>: <b>${value}</b></li>`)}</ul>
      <${UnitQuestions} pairs=${unclear} onAnswer=${(key, value) => chosen.set({ [key]: value })} />
    <//>`
    }`;
}

export function NewTopic({ query }) {
  return html`<${Page} title="New topic" parent=${["#/topics", "Topics"]}>
    ${
      readOnly()
        ? html`<${Content}><${Empty} icon="lock" title="This console is read-only">It creates no topics.<//><//>`
        : html`<${Form} query=${query} />`
    }
  <//>`;
}
