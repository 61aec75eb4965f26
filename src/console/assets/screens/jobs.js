// The jobs of a share group that block others, have failed or are scheduled. Each can be skipped.

import { api, path } from "../lib/api.js";
import { count, plural, visible, zonedTime } from "../lib/format.js";
import { submitting, useForm, useLoad } from "../lib/hooks.js";
import { html, useLayoutEffect, useState } from "../lib/html.js";
import { messageLink, setQuery } from "../lib/route.js";
import { readOnly } from "../lib/session.js";
import { klamm } from "../lib/shell.js";
import { Preview } from "../ui/code.js";
import { Button, Input } from "../ui/controls.js";
import { Ask } from "../ui/dialog.js";
import { Icon } from "../ui/icon.js";
import { Card, Content } from "../ui/page.js";
import { Badge, Empty, Failure, Loaded, Notice } from "../ui/states.js";
import { Table, numbers } from "../ui/table.js";
import { toast } from "../ui/toast.js";
import { wholeMessage } from "./message.js";

/** As many jobs of each list as the node returns at once, and as it can page through. */
const PAGE = 100;
const MOST_LISTED = 10_000;

/** The states have the names that `klamm share pending` prints. */
const MEANINGS = {
  ready: "The job waits for a worker.",
  locked: "A worker has the job.",
  backoff: "A delivery has failed, and the job waits for its next one.",
  archiving: "The job waits for its dead letter to be written.",
};

const href = (job) => messageLink(job.topic, job.partition, job.offset);
const place = (job) => `${job.topic}, partition ${job.partition}, offset ${job.offset}`;
const verbOf = (job) => (job.state === "scheduled" ? "Cancel job" : "Skip job");

function SkipJob({ group, job, onDone, onClose }) {
  const { topic, partition, offset } = job;
  const { data: message, error } = useLoad((signal) => wholeMessage(topic, job, [], signal), [place(job)]);
  async function action() {
    await api(path`group/skip?name=${group.name}`, { body: { topic, partition, offset } }).finally(onDone);
    toast(`Skipped ${place(job)}`);
  }
  const letter = group.dead_letter_topic ? "It gets a dead letter." : "The group keeps no dead letter of it.";
  return html`<${Ask} title=${job.state === "scheduled" ? "Cancel this scheduled job?" : "Skip this job?"} verb=${verbOf(job)} danger
    command=${klamm("share skip", [group.name, `${topic}:${partition}`, String(offset)])} action=${action} onClose=${onClose}>
    <${Failure} error=${error} />
    <dl class="pairs">
      <dt>Job</dt><dd><a href=${href(job)}>${place(job)}</a></dd>
      ${
        message &&
        html`<dt>Key</dt><dd class="mono"><${Preview} datum=${message.key} /></dd>
        <dt>Value</dt><dd class="mono"><${Preview} datum=${message.value} /></dd>`
      }
    </dl>
    <p>The group will not get it again. ${!group.hides_settings && letter} ${job.blocked_jobs > 0 && `It blocks ${plural(job.blocked_jobs, "job")} of its key now.`}</p>
    ${job.state === "locked" && html`<${Notice} tone="warn">A worker has the job, and may still finish it.<//>`}
  <//>`;
}

function List({ title, rows, skipped, all, columns, onSkip }) {
  if (!rows.length) return null;
  const skip = (job) =>
    job.state !== "archiving" &&
    html`<div class="actions end"><${Button} kind="quiet" aria-haspopup="dialog" aria-label="${verbOf(job)} ${place(job)}" onClick=${() => onSkip(job)}>${verbOf(job)}<//></div>`;
  const allColumns = [
    { title: "Topic", cell: (it) => html`<a class="clipped" href=${href(it)}>${it.topic}</a>` },
    numbers("Partition", (it) => it.partition),
    numbers("Offset", (it) => it.offset, String),
    {
      title: "Key",
      main: true,
      wrap: true,
      cell: (it) =>
        it.key == null ? html`<span class="muted">–</span>` : html`<span class="mono">${visible(it.key)}</span>`,
    },
    ...columns,
    !readOnly() && { title: "Actions", untitled: true, cell: skip },
  ];
  const shown =
    all > rows.length &&
    html`<span class="muted">${count(skipped + 1)}–${count(skipped + rows.length)} of ${count(all)}</span>`;
  return html`<${Card} title=${title} actions=${shown}><${Table} label=${title} stacks columns=${allColumns} rows=${rows} href=${href} /><//>`;
}

const until = (job) => (job.until == null ? "–" : zonedTime(job.until));
const state = (job) =>
  html`<span title=${MEANINGS[job.state]}><${Badge} tone=${["backoff", "archiving"].includes(job.state) ? "warn" : undefined}>${job.state}<//></span>`;
const UNFINISHED = [
  { title: "State", cell: state },
  numbers("Deliveries", (it) => it.delivery_count, count, { extra: true }),
  numbers("Blocks", (it) => it.blocked_jobs, count),
  { title: "Until", extra: true, wrap: true, cell: until },
];
const SCHEDULED = [{ title: "Due", cell: until }];

/** A search reads the records of all pending jobs, so it starts only on request. */
function Search({ text }) {
  const { values, set, bind } = useForm({ text });
  useLayoutEffect(() => set({ text }), [text]);
  return html`<form class="toolbar" role="search" onSubmit=${submitting(() => setQuery({ q: values.text, page: "" }))}>
    <div class="finder">
      <${Input} type="search" data-search aria-label="Find jobs" placeholder="Find in keys, values and headers" ...${bind("text")} />
      <button type="submit" aria-label="Search" title="Search"><${Icon} name="search" /></button>
    </div>
  </form>`;
}

function Pages({ page, longest }) {
  const last = Math.max(1, Math.ceil(Math.min(longest, MOST_LISTED) / PAGE));
  if (page === 1 && last === 1) return null;
  const turn = (to) => () => setQuery({ page: to > 1 && to });
  return html`<nav class="toolbar" aria-label="Pages">
    <${Button} disabled=${page === 1} onClick=${turn(Math.min(page - 1, last))}>Previous<//>
    <${Button} disabled=${page >= last} onClick=${turn(page + 1)}>Next<//>
    <span class="muted">${page > last ? "This page has no jobs." : `Page ${page} of ${last}`}</span>
  </nav>`;
}

export function Jobs({ group, query: { q: text = "", page: asked }, reload }) {
  const page = /^[1-9]\d*$/.test(asked) ? Math.min(asked, MOST_LISTED / PAGE) : 1;
  const skipped = (page - 1) * PAGE;
  const address = path`group/jobs?name=${group.name}&skip=${skipped}&text=${text}`;
  const loaded = useLoad((signal) => api(address, { signal }), [address], 3000);
  const [chosen, setChosen] = useState();
  function onDone() {
    loaded.reload();
    reload();
  }
  const none = text
    ? html`<${Empty} icon="search" title="No job matches">No pending job contains “${text}”.<//>`
    : html`<${Empty} icon="check" title="No pending jobs">No job that the group has reached is blocking, failed, locked or scheduled.<//>`;
  const lists = ({ unfinished, unfinished_count, scheduled, scheduled_count, unreached_count, gaps }) => html`
    ${gaps.length > 0 && html`<${Notice} tone="warn">${gaps.join(" ")}<//>`}
    <${Pages} page=${page} longest=${Math.max(unfinished_count, scheduled_count)} />
    <${List} title="Blocking, failed and locked jobs" rows=${unfinished} skipped=${skipped} all=${unfinished_count} columns=${UNFINISHED} onSkip=${setChosen} />
    <${List} title="Scheduled jobs" rows=${scheduled} skipped=${skipped} all=${scheduled_count} columns=${SCHEDULED} onSkip=${setChosen} />
    ${!unfinished_count && !scheduled_count && !gaps.length && none}
    ${unreached_count > 0 && html`<p class="muted">The group has not reached ${plural(unreached_count, "later job")} yet, so scheduled ones among them are not listed.</p>`}`;
  return html`<${Content} command=${klamm("share pending", [group.name], { text, limit: skipped + PAGE })}>
    <${Search} text=${text} />
    <${Loaded} from=${loaded}>${lists}<//>
    ${chosen && html`<${SkipJob} group=${group} job=${chosen} onDone=${onDone} onClose=${() => setChosen()} />`}
  <//>`;
}
