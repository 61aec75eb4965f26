// Starts the console, and chooses the screen for an address.

import { logIn } from "./lib/api.js";
import { useLoad } from "./lib/hooks.js";
import { html, render, useErrorBoundary } from "./lib/html.js";
import { ignoreRepeats } from "./lib/repeats.js";
import { route } from "./lib/route.js";
import { received, session } from "./lib/session.js";
import { profile } from "./lib/shell.js";
import { redeem } from "./lib/sign-on.js";
import { Acls } from "./screens/acls.js";
import { Backup } from "./screens/backup.js";
import { Events } from "./screens/events.js";
import { Group } from "./screens/group.js";
import { Groups } from "./screens/groups.js";
import { Login } from "./screens/login.js";
import { NewSchema } from "./screens/new-schema.js";
import { NewTopic } from "./screens/new-topic.js";
import { Node } from "./screens/node.js";
import { Overview } from "./screens/overview.js";
import { Subject } from "./screens/subject.js";
import { Subjects } from "./screens/subjects.js";
import { Topic } from "./screens/topic.js";
import { Topics } from "./screens/topics.js";
import { Trash } from "./screens/trash.js";
import { Users } from "./screens/users.js";
import { Frame } from "./ui/frame.js";
import { Content, Page } from "./ui/page.js";
import { Empty, Failure } from "./ui/states.js";

/** By the first part of the address: the screen without a name after it, and the one with a name. */
const SCREENS = new Map([
  ["", [Overview]],
  ["nodes", [Overview, Node]],
  ["topics", [Topics, Topic]],
  ["new-topic", [NewTopic]],
  ["trash", [Trash]],
  ["groups", [Groups, Group]],
  ["queues", [Groups, Group]],
  ["schemas", [Subjects, Subject]],
  ["new-schema", [NewSchema]],
  ["users", [Users]],
  ["acls", [Acls]],
  ["backup", [Backup]],
  ["events", [Events]],
]);

function Unknown() {
  return html`<${Page} title="Not found"><${Content}>
    <${Empty} icon="search" title="This page does not exist">Check the link, or choose a section.<//>
  <//><//>`;
}

function Screen({ parts: [section, name, tab], query }) {
  const [error, retry] = useErrorBoundary(console.error);
  if (error)
    return html`<${Content}><${Failure} error=${new Error(`This page has a bug: ${error.message}`)} retry=${retry} /><//>`;
  const screen = SCREENS.get(section)?.[name ? 1 : 0] ?? Unknown;
  return html`<${screen} section=${section} name=${name} tab=${tab} query=${query} />`;
}

/** Has the error of a sign-on from which the browser has just returned. */
const signedOn = redeem()
  .then((login) => login && logIn(login))
  .catch((error) => error);

function App() {
  const caller = session.use();
  const { parts, query } = route.use();
  const start = useLoad(() => signedOn.then(() => logIn()), [received.use()]);
  // All commands change with the profile.
  profile.use();
  if (caller === null) return html`<${Login} signedOn=${signedOn} />`;
  if (!caller) return html`<div class="alone"><${Failure} error=${start.error} retry=${start.reload} /></div>`;
  return html`<${Frame}><${Screen} key=${parts.slice(0, 2).join("/")} parts=${parts} query=${query} /><//>`;
}

ignoreRepeats();
render(html`<${App} />`, document.getElementById("app"));
