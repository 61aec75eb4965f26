// Deletes all messages of a topic, and keeps the topic.

import { api, path } from "../lib/api.js";
import { plural, sentence, sum } from "../lib/format.js";
import { useLoad } from "../lib/hooks.js";
import { html } from "../lib/html.js";
import { klamm } from "../lib/shell.js";
import { Ask, Opener } from "../ui/dialog.js";
import { Loading, Notice } from "../ui/states.js";
import { toast } from "../ui/toast.js";
import { Undo } from "../ui/undo.js";

const JobsWarning = ({ warning }) => warning && html`<${Notice} tone="warn">${sentence(warning)}.<//>`;

/** For the dialog that deletes a topic. */
export function ScheduledJobs({ topic }) {
  const { data } = useLoad((signal) => api(path`topics/${topic}/deletion-preview`, { signal }), [topic]);
  return html`<${JobsWarning} ...${data} />`;
}

function Confirm({ topic: { name, partitions }, reload, onClose }) {
  const { data, error } = useLoad(
    (signal) => api(path`topics/${name}/deletion-preview?empty=true`, { signal }),
    [name],
  );
  async function action() {
    await api(path`topics/${name}/messages`, { method: "DELETE" }).finally(reload);
    toast(`Emptied topic ${name}`);
  }
  const offline = partitions.filter((it) => it.end == null).length;
  const obstacle = offline > 0 ? `it has ${plural(offline, "offline partition")}` : data?.obstacle;
  const isPossible = !obstacle && Boolean(data || error);
  return html`<${Ask} title="Empty topic ${name}?" verb="Empty topic" danger typed=${isPossible && name} disabled=${!isPossible}
    command=${klamm("topic delete-records", [name], { all: true })} action=${action} onClose=${onClose}>
    ${obstacle && html`<${Notice} tone="warn"><b>The topic cannot be emptied now.</b> ${sentence(obstacle)}.<//>`}
    ${!obstacle && !isPossible && html`<${Loading} />`}
    ${
      isPossible &&
      html`<p>All its messages are deleted: <b>${plural(sum(partitions.map((it) => it.end - it.start)), "message")}</b> now.</p>
      <${JobsWarning} ...${data} /><${Undo} topic=${name} />
      <p>The topic keeps its partitions and configs, and offsets continue from the present end.</p>`
    }
  <//>`;
}

export function EmptyTopic({ topic, reload }) {
  const dialog = (close) => html`<${Confirm} topic=${topic} reload=${reload} onClose=${close} />`;
  return html`<${Opener} changes kind="risky" dialog=${dialog}>Empty topic<//>`;
}
