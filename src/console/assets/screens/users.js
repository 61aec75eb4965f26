// The users whose passwords the cluster stores.

import { api, logIn, path, session } from "../lib/api.js";
import { matcher, plural, visible } from "../lib/format.js";
import { useForm, useLoad } from "../lib/hooks.js";
import { html, useEffect, useState } from "../lib/html.js";
import { link } from "../lib/route.js";
import { basic, hasPassword, holdLogin, readOnly } from "../lib/session.js";
import { klamm } from "../lib/shell.js";
import { Button, Check, Copy, Field, FilterBox } from "../ui/controls.js";
import { Ask, Dialog, Opener } from "../ui/dialog.js";
import { useObjection } from "../ui/objection.js";
import { Card, Content, Page } from "../ui/page.js";
import { Badge, Empty, Loaded, Notice } from "../ui/states.js";
import { Table } from "../ui/table.js";
import { toast } from "../ui/toast.js";

const isOwn = (name) => session.get().principal === `User:${name}`;

/** 120 random bits, without letters that look alike. */
const randomPassword = () =>
  [...crypto.getRandomValues(new Uint8Array(24))].map((byte) => "abcdefghijkmnpqrstuvwxyz23456789"[byte % 32]).join("");

/** Shows the user's own new password until the user closes it. */
function OwnPassword({ password, isLoggedIn, connections, onClose }) {
  return html`<${Dialog} label="Your password was changed" isLocked>
    <div class="stack padded">
      <h2>Your password was changed</h2>
      <div class="with-button">
        <${Field} label="Password" readonly class="mono" hint="Copy it now. The cluster cannot show it again." value=${password} />
        <${Copy} text=${password} label="Copy the password" />
      </div>
      <p>${isLoggedIn ? "You stay logged in here." : "You need it to log in again."} ${connections}</p>
      <div class="actions end"><${Button} onClick=${onClose}>Close<//></div>
    </div>
  <//>`;
}

/** Without `user`, it creates one. */
function Password({ user, reload, onClose }) {
  const [random] = useState(randomPassword);
  const { values, set, bind } = useForm({ name: user ?? "", password: random, close: false });
  const name = user ?? values.name.trim().replace(/^User:/, "");
  const changesOwn = Boolean(user) && isOwn(user);
  const [changed, setChanged] = useState();
  useEffect(() => (changesOwn ? holdLogin() : undefined), []);
  async function action() {
    const { password } = values;
    const address = path`user?name=${name}&new=${!user}&close=${values.close}`;
    const connections = (await api(address, { method: "PUT", body: password })) ?? "";
    if (changesOwn) {
      const login = hasPassword() ? logIn({ authorization: basic(name, password) }) : Promise.resolve();
      setChanged({
        password,
        connections,
        isLoggedIn: await login.then(
          () => true,
          () => false,
        ),
      });
    } else {
      toast(user ? `Changed the password of ${name}. ${connections}` : `Created user ${name}`);
      onClose();
      reload();
    }
  }
  if (changed) return html`<${OwnPassword} ...${changed} onClose=${onClose} />`;
  return html`<${Ask} title=${user ? `New password for ${visible(user)}` : "New user"} verb=${user ? "Change password" : "Create user"}
    command=${klamm(user ? "user set-password" : "user create", [name || "NAME"], { ask: values.password !== random, "close-connections": values.close })} action=${action} staysOpen onClose=${onClose}>
    ${changesOwn && html`<${Notice} tone="warn">This is your own user. Your clients and profiles need the new password, so copy it first.<//>`}
    ${!user && html`<${Field} label="Name" required ...${bind("name")} />`}
    <div class="with-button">
      <${Field} label="Password" required class="mono" hint="Copy it now. The cluster cannot show it again." ...${bind("password")} />
      <${Copy} text=${values.password} label="Copy the password" />
    </div>
    ${user && html`<${Check} checked=${values.close} onChange=${(close) => set({ close })}>Close the connections that use an earlier password<//>`}
  <//>`;
}

function Delete({ user, reload, onClose }) {
  const { yes, send, check } = useObjection(user);
  async function action() {
    await send((yes) => api(path`user?name=${user}&yes=${yes}`, { method: "DELETE" }));
    toast(`Deleted user ${user}`);
    reload();
  }
  return html`<${Ask} title="Delete user ${visible(user)}?" verb="Delete user" danger typed=${isOwn(user) && user}
    command=${klamm("user delete", [user], { yes })} insist=${check} action=${action} onClose=${onClose}>
    <p>The user can no longer log in, and its connections are closed. Its ACLs remain, and would apply to a new user of the same name.</p>
    ${isOwn(user) && html`<${Notice} tone="warn">This is your own user.<//>`}
  <//>`;
}

export function Users({ query }) {
  const loaded = useLoad((signal) => api("users", { signal }), []);
  const may_administer = session.get().may_administer && !readOnly();
  const dialog = (screen, user) => (close) => html`<${screen} user=${user} reload=${loaded.reload} onClose=${close} />`;
  const create =
    may_administer && html`<${Opener} changes kind="primary" icon="plus" dialog=${dialog(Password)}>Create user<//>`;
  const actions = ({ name }) => html`<div class="actions" key=${name}>
    <${Opener} changes kind="quiet" icon="lock" label="Change the password of ${name}" dialog=${dialog(Password, name)} />
    <${Opener} changes kind="quiet" icon="trash" label="Delete ${name}" dialog=${dialog(Delete, name)} />
  </div>`;
  const columns = [
    {
      title: "User",
      main: true,
      by: (it) => it.name,
      cell: (it) => html`<b>${visible(it.name)}</b>${isOwn(it.name) && html`<${Badge} tone="accent">you<//>`}`,
    },
    { title: "Mechanisms", extra: true, cell: (it) => html`<span class="muted">${it.mechanisms.join(", ")}</span>` },
    { title: "Permissions", cell: (it) => html`<a href=${link(["acls"], { user: it.name })}>ACLs</a>` },
    may_administer && { title: "Actions", untitled: true, cell: actions },
  ];
  const others = "Users with certificates, with tokens, or in sasl.jaas.config are not listed.";
  function list(all) {
    const matches = matcher(query.q);
    if (!all.length)
      return html`<${Empty} icon="users" title="No users">These are the users whose passwords the cluster stores. ${others}<//>`;
    return html`<div class="toolbar"><${FilterBox} label="Filter users" /></div>
      <${Card}><${Table} label="Users" columns=${columns} rows=${all.filter((it) => matches(it.name))} /><//>
      <p class="muted">${others}</p>`;
  }
  return html`<${Page} title="Users" facts=${loaded.data && plural(loaded.data.length, "user")} actions=${create}>
    <${Content} command=${klamm("user list")}><${Loaded} from=${loaded}>${list}<//><//>
  <//>`;
}
