// The rules that say who may do what.

import { api, session } from "../lib/api.js";
import { matcher, plural, visible, words } from "../lib/format.js";
import { useForm, useLoad } from "../lib/hooks.js";
import { html } from "../lib/html.js";
import { klamm } from "../lib/shell.js";
import { Button, Check, Field, FilterBox, Select } from "../ui/controls.js";
import { Ask, Opener } from "../ui/dialog.js";
import { useObjection } from "../ui/objection.js";
import { Card, Content, Page } from "../ui/page.js";
import { Badge, Empty, Loaded, Notice } from "../ui/states.js";
import { Table } from "../ui/table.js";
import { toast } from "../ui/toast.js";

const CONFIGS = ["DESCRIBE_CONFIGS", "ALTER_CONFIGS"];

/** For each type of resource: its option on the command line, and its operations. */
const TYPES = {
  TOPIC: ["topic", ["READ", "WRITE", "CREATE", "DELETE", "ALTER", "DESCRIBE", ...CONFIGS]],
  GROUP: ["group", ["READ", "DELETE", "DESCRIBE", ...CONFIGS]],
  SUBJECT: ["subject", ["READ", "WRITE", "DELETE", "DESCRIBE", ...CONFIGS]],
  TRANSACTIONAL_ID: ["transactional-id", ["WRITE", "DESCRIBE", "TWO_PHASE_COMMIT"]],
  CLUSTER: ["cluster", ["CREATE", "ALTER", "DESCRIBE", "CLUSTER_ACTION", "IDEMPOTENT_WRITE", ...CONFIGS]],
  DELEGATION_TOKEN: ["delegation-token", ["DESCRIBE"]],
  USER: ["tokens-of", ["CREATE_TOKENS", "DESCRIBE_TOKENS"]],
};

const pattern = (rule) => rule.resource_name + (rule.pattern_type === "PREFIXED" ? "*" : "");
/** Other tools can store a name that ends in a star. It is no prefix, and commands cannot name it. */
const hasPlainStar = (rule) => rule.pattern_type === "LITERAL" && /.\*$/s.test(rule.resource_name);
const shownName = (rule) => pattern(rule) + (hasPlainStar(rule) ? " (a whole name, not a prefix)" : "");
const TYPED = /^(User|Group):/;
/** As on the command line. A user whose name looks like a principal keeps its type. */
const userOf = (rule) => rule.principal.replace(/^User:(?!User:|Group:)/, "");

const shownUser = (rule) => (userOf(rule) === "*" ? "Everybody" : visible(userOf(rule)));
const shownHost = (rule) => (rule.host === "*" ? "any address" : visible(rule.host));
const shownResource = (rule) =>
  rule.resource_type === "CLUSTER"
    ? "the cluster"
    : `${words(rule.resource_type).toLowerCase()} ${visible(shownName(rule))}`;
/** Says everything in which two rules can differ. */
const described = (rule) =>
  `${words(rule.permission)} ${shownUser(rule)} ${words(rule.operation)} on ${shownResource(rule)} from ${shownHost(rule)}`;

function addition(added, all) {
  if (!added) return all === 1 ? "This ACL already exists" : "These ACLs already exist";
  return `Added ${plural(added, "ACL")}${added < all ? `; ${all - added} already existed` : ""}`;
}

function commandOf(verb, rule, operations, yes) {
  const resource = { [TYPES[rule.resource_type][0]]: rule.resource_type === "CLUSTER" || pattern(rule) || "NAME" };
  const names = operations.join(",").toLowerCase().replaceAll("_", "-");
  return klamm(`acl ${verb}`, [userOf(rule) || "USER", names || "OPERATION"], {
    ...resource,
    // Without these two, the command would remove the similar rules, too.
    permission: verb === "remove" && rule.permission.toLowerCase(),
    from: (verb === "remove" || rule.host !== "*") && rule.host,
    yes,
  });
}

/** The rule of a form, without its operation. */
function ruleOf({ user, permission, type, name, host }) {
  const principal = (text) => (text.startsWith("User:") ? text : `User:${text}`);
  const full =
    type === "CLUSTER" ? "kafka-cluster" : type === "USER" && name !== "*" ? principal(name.trim()) : name.trim();
  const isPrefix = full.length > 1 && full.endsWith("*");
  return {
    principal: TYPED.test(user.trim()) ? user.trim() : principal(user.trim()),
    permission,
    resource_type: type,
    resource_name: isPrefix ? full.slice(0, -1) : full,
    pattern_type: isPrefix ? "PREFIXED" : "LITERAL",
    host: host.trim() || "*",
  };
}

function Add({ reload, onClose }) {
  const { values, set, bind } = useForm({
    user: "",
    permission: "ALLOW",
    type: "TOPIC",
    name: "",
    host: "",
    chosen: {},
  });
  const offered = [...TYPES[values.type][1], "ALL"];
  const operations = offered.filter((it) => values.chosen[it]);
  const rule = ruleOf(values);
  const rules = operations.map((operation) => ({ ...rule, operation }));
  const { yes, send, check } = useObjection(rules);
  async function action() {
    const { added, warnings } = await send((yes) => api(`acls?yes=${yes}`, { body: rules }));
    toast([addition(added, rules.length), ...warnings].join(". Warning: "));
    reload();
  }
  return html`<${Ask} title="New ACL" verb="Add ACL" disabled=${!operations.length} command=${commandOf(values.permission.toLowerCase(), rule, operations, yes)} insist=${check} action=${action} onClose=${onClose}>
    <div class="columns">
      <${Field} label="User" required hint="* is everybody, and Group:NAME a group in a token." ...${bind("user")} />
      <${Field} label="Permission" control=${Select} options=${[
        ["ALLOW", "Allow"],
        ["DENY", "Deny"],
      ]} ...${bind("permission")} />
      <${Field} label="Resource" control=${Select} options=${Object.keys(TYPES).map((it) => [it, words(it)])} ...${bind("type")} />
      ${values.type !== "CLUSTER" && html`<${Field} label="Name" required hint="orders-* is a prefix, and * is all." ...${bind("name")} />`}
    </div>
    <fieldset>
      <legend>Operations</legend>
      ${offered.map((it) => html`<${Check} key=${it} checked=${values.chosen[it]} onChange=${(is) => set({ chosen: { ...values.chosen, [it]: is } })}>${words(it)}<//>`)}
    </fieldset>
    <${Field} label="From" placeholder="Any address" hint="An IP address, or a network such as 10.0.0.0/8." ...${bind("host")} />
  <//>`;
}

function Remove({ rule, reload, onClose }) {
  const { yes, send, check } = useObjection(rule);
  async function action() {
    await send((yes) => api(`acls?yes=${yes}`, { method: "DELETE", body: [rule] }));
    toast("Removed the ACL");
    reload();
  }
  return html`<${Ask} title="Remove this ACL?" verb="Remove ACL" danger command=${!hasPlainStar(rule) && commandOf("remove", rule, [rule.operation], yes)} insist=${check} action=${action} onClose=${onClose}>
    <p>${words(rule.permission)} <b>${shownUser(rule)}</b> the operation <b>${words(rule.operation)}</b> on <b>${shownResource(rule)}</b> from <b>${shownHost(rule)}</b>.</p>
  <//>`;
}

function Rules({ rules, user, filter = "", reload }) {
  if (!rules.length)
    return html`<${Empty} icon="acls" title="No ACLs">Without ACLs, only super users have permissions, unless <code>allow.everyone.if.no.acl.found</code> is set.<//>`;
  const text = (it) => [it.principal, it.resource_type, shownName(it), it.operation, it.permission, it.host].join(" ");
  const matches = matcher(filter);
  const rows = rules
    .filter((rule) => !user || [`User:${user}`, "User:*"].includes(rule.principal))
    .map((rule) => ({ rule, ...rule, text: text(rule) }))
    .filter((it) => matches(it.text))
    .sort((a, b) => (a.text < b.text ? -1 : 1));
  const remove = ({
    rule,
    text,
  }) => html`<${Opener} changes key=${text} kind="quiet" icon="trash" label="Remove the ACL: ${described(rule)}"
    dialog=${(close) => html`<${Remove} rule=${rule} reload=${reload} onClose=${close} />`} />`;
  const columns = [
    {
      title: "User",
      by: userOf,
      cell: (it) => html`<b class="clipped">${shownUser(it)}</b>`,
    },
    {
      title: "Permission",
      by: (it) => it.permission,
      cell: (it) => html`<${Badge} tone=${it.permission === "DENY" ? "bad" : "good"}>${words(it.permission)}<//>`,
    },
    { title: "Operation", by: (it) => it.operation, cell: (it) => words(it.operation) },
    {
      title: "Resource",
      main: true,
      wrap: true,
      by: (it) => it.resource_type + pattern(it),
      cell: (it) =>
        html`<span class="muted">${words(it.resource_type)}</span> ${it.resource_type !== "CLUSTER" && visible(shownName(it))}`,
    },
    {
      title: "From",
      cell: (it) => (it.host === "*" ? html`<span class="muted">Any address</span>` : it.host),
    },
    session.get().may_administer && { title: "Actions", untitled: true, cell: remove },
  ];
  return html`<div class="toolbar"><${FilterBox} label="Filter ACLs" /></div>
    ${user && html`<${Notice} action=${html`<${Button} href="#/acls">Show all<//>`}>These are the ACLs for the user <b>${visible(user)}</b> and for everybody.<//>`}
    ${rows.length ? html`<${Card}><${Table} label="ACLs" stacks columns=${columns} rows=${rows} /><//>` : html`<${Empty} icon="search" title="No ACL matches">${filter ? `No ACL contains “${filter}”.` : "No ACL refers to this user."}<//>`}`;
}

export function Acls({ query }) {
  const { has_authorizer, may_administer } = session.get();
  const loaded = useLoad((signal) => api("acls", { signal }), []);
  const add = html`<${Opener} changes kind="primary" icon="plus" dialog=${(close) => html`<${Add} reload=${loaded.reload} onClose=${close} />`}>Add ACL<//>`;
  return html`<${Page} title="ACLs" facts=${has_authorizer && loaded.data && plural(loaded.data.length, "ACL")} actions=${has_authorizer && may_administer && add}>
    <${Content} command=${klamm("acl list", query.user ? [query.user] : [])}>
      ${
        has_authorizer
          ? html`<${Loaded} from=${loaded}>${(rules) => html`<${Rules} rules=${rules} user=${query.user} filter=${query.q} reload=${loaded.reload} />`}<//>`
          : html`<${Empty} icon="acls" title="Access control is off">
            Every client may do everything. <code>klamm serve --secure</code> starts a node with TLS, authentication and ACLs.
          <//>`
      }
    <//>
  <//>`;
}
