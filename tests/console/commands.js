// The command under a screen does what the screen does, and works as shown on a node of `--secure`.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { Broker } from "./broker.js";
import { eventually, scenario } from "./harness.js";

/** `admin(line)` prepares and checks. `node.shell` has only the password, as a user who pastes a command. */
function secured(name, body) {
  scenario(name, async (user, page) => {
    const node = new Broker();
    try {
      await node.startSecure();
      user.expected.push("401");
      await user.open("", node.url);
      await user.field("User").fill("admin");
      await user.field("Password").fill(node.password);
      await user.click("Log in");
      await user.sees("Nodes up");
      const admin = (line) => node.shell(`export KLAMM_PROFILE=secure; ${line}`);
      const open = (screen) => user.open(screen, node.url);
      /** Runs the command of the dialog in place of its button. */
      async function runInstead() {
        const printed = node.shell(await user.dialogCommand());
        // A dialog closes by itself when the next refresh shows that its row is gone.
        await page.keyboard.press("Escape");
        await user.dialogCloses();
        return printed;
      }
      await body({ node, user, page, admin, open, runInstead });
      await page.goto("about:blank");
    } finally {
      await node.stop();
    }
  });
}

secured("the commands of lists show the same rows", async ({ node, user, admin, open }) => {
  admin(`klamm topic create orders-eu EU-orders orders-us && echo a | klamm produce orders-eu &&
    klamm group reset-offsets billing --topic orders-eu --to-earliest --execute &&
    klamm group reset-offsets Bills --topic orders-us --to-earliest --execute &&
    klamm consume orders-eu --share-group workers --from-beginning --max-messages 1`);
  for (const [screen, table, title, names] of [
    ["topics", "Topics", "Name", ["EU-orders", "orders-eu", "orders-us"]],
    ["topics?q=rs-", "Topics", "Name", ["orders-eu", "orders-us"]],
    ["topics?q=orders+eu", "Topics", "Name", ["EU-orders", "orders-eu"]],
    ["groups", "Groups", "Group", ["Bills", "billing"]],
    ["groups?q=ing", "Groups", "Group", ["billing"]],
    ["groups?q=bill", "Groups", "Group", ["Bills", "billing"]],
    ["queues", "Groups", "Group", ["workers"]],
    ["topics/orders-us/consumers", "Groups", "Group", ["Bills"]],
  ]) {
    await open(screen);
    await user.seesColumn(table, title, names);
    const printed = node.shell(`${await user.command()} --names`);
    assert.deepEqual(printed.trim().split("\n"), names, screen);
  }
  // The topic of the dead letters does not exist yet.
  user.expected.push("404");
  for (const [screen, shown, printed] of [
    ["", "Nodes up", /1 node: everything works/],
    ["topics/orders-eu/partitions", "End offset", /orders-eu/],
    ["topics/orders-eu/settings?q=retention.bytes", "retention.bytes", /retention\.bytes/],
    ["groups/billing", "Committed", /orders-eu +0 +0 +1 +1/],
    ["groups/billing/members", "No members", /no members/],
    ["queues/workers/dead-letters", "No dead letters", /has no dead letters/],
    ["users", "Mechanisms", /admin/],
    ["acls", "No ACLs", /^/],
    ["events?topic=orders-us", "was created", /The topic was created/],
  ]) {
    await open(screen);
    await user.sees(shown);
    assert.match(node.shell(await user.command()), printed, screen);
  }
  admin("klamm config alter --group workers --config errors.deadletterqueue.topic.name=");
  await open("queues/workers/dead-letters");
  node.shell(await user.page.locator("pre.code").textContent());
  await user.sees("No dead letters");
});

secured("the commands of a group move the same offsets, and no others", async ({ user, admin, open, runInstead }) => {
  const offsets = (group) =>
    admin(`klamm group reset-offsets ${group} --all-topics --to-current --export`).trim().split("\n");
  admin(`klamm topic create orders --partitions 4 &&
    for p in 0 1 2 3; do printf 'a\\nb\\nc\\n' | klamm produce orders --partition $p; done &&
    klamm group reset-offsets billing --topic orders:0,1,3 --to-offset 1 --execute`);
  await open("groups/billing");
  await user.click("Skip one message of orders:3");
  await user.sees("orders, partition 3, offset 1");
  await runInstead();
  assert.deepEqual(offsets("billing"), ["orders,0,1", "orders,1,1", "orders,3,2"]);

  await user.click("Reset orders:1", "link");
  await user.seesColumn("Preview", "Partition", ["1"]);
  await user.click("Reset offsets");
  await runInstead();
  assert.deepEqual(offsets("billing"), ["orders,0,1", "orders,1,0", "orders,3,2"]);

  await user.field("Partition").selectOption("");
  await user.field("Move to").selectOption("latest");
  await user.seesColumn("Preview", "New", ["3", "3", "3", "3"]);
  await user.click("Reset offsets");
  await runInstead();
  assert.deepEqual(offsets("billing"), ["orders,0,3", "orders,1,3", "orders,2,3", "orders,3,3"]);

  // To the commands, this name is a pattern that also matches the other group.
  admin("klamm consume orders --group 'bill*' --from-beginning --max-messages 1");
  await open("groups/bill*");
  await user.click("Delete");
  user.expected.push("404");
  await runInstead();
  assert.equal(admin("klamm group list --names"), "billing\n");
});

secured("the commands of a topic make the same changes", async ({ node, user, page, admin, open, runInstead }) => {
  const described = () => admin("klamm topic describe audit");
  await open("new-topic");
  await user.field("Name").fill("audit");
  await user.field("Partitions").fill("2");
  await user.field("retention.ms").fill("3d");
  node.shell(await user.command());
  assert.match(described(), /259200000/);

  await open("topics/audit/partitions");
  await user.click("Add partitions");
  await runInstead();
  await user.seesColumn("Partitions", "Partition", ["0", "1", "2"]);

  await user.click("Configs", "link");
  await user.field("retention.ms").fill("");
  await user.field("cleanup.policy").fill("compact,delete");
  await user.click("Save");
  await runInstead();
  assert.ok(described().includes("compact,delete") && !described().includes("259200000"), described());

  admin("echo k:a | klamm produce audit -K :");
  await user.click("Empty topic");
  await runInstead();
  assert.equal(admin("klamm consume audit --from-beginning --exit-at-end"), "");

  await user.click("Delete topic");
  user.expected.push("404");
  node.shell(await user.dialogCommand());
  await page.goto("about:blank");
  assert.equal(admin("klamm topic list --names"), "");
});

secured("the commands of users and rules make the same changes", async ({ user, page, admin, open, runInstead }) => {
  await open("users");
  await user.click("Create user");
  await user.field("Name").fill("alice");
  await runInstead();
  await page.reload();
  await user.click("Change the password of alice");
  await user.field("Password").fill("chosen");
  assert.match(await user.dialogCommand(), /^klamm user set-password alice --ask /);
  await user.confirm("Cancel");

  const rules = () =>
    JSON.parse(admin("klamm acl list --output json"))
      .map((it) => `${it.permission} ${it.host}`)
      .sort();
  await open("acls");
  for (const [permission, host] of [
    ["ALLOW", ""],
    ["ALLOW", "10.0.0.0/8"],
    ["DENY", ""],
  ]) {
    await user.click("Add ACL");
    await user.field("User").fill("alice");
    await user.field("Permission").selectOption(permission);
    await user.field("Name").fill("orders");
    await user.field("Read").check();
    await user.field("From").fill(host);
    await runInstead();
  }
  assert.deepEqual(rules(), ["ALLOW *", "ALLOW 10.0.0.0/8", "DENY *"]);

  await open("users");
  await user.click("Delete alice");
  await runInstead();
  assert.doesNotMatch(admin("klamm user list"), /alice/);
});

secured("the command that removes a rule keeps similar ones", async ({ user, page, admin, open, runInstead }) => {
  admin(`klamm acl allow alice read orders && klamm acl allow alice read orders --from 10.0.0.0/8 &&
    klamm acl deny alice read orders`);
  await open("acls");
  await page
    .getByRole("row", { name: /Allow.*Any address/ })
    .getByRole("button")
    .click();
  await user.sees("Remove this ACL?");
  await runInstead();
  const left = JSON.parse(admin("klamm acl list --output json")).map((it) => `${it.permission} ${it.host}`);
  assert.deepEqual(left.sort(), ["ALLOW 10.0.0.0/8", "DENY *"]);
});

secured("commands use a profile, and the authority can be downloaded", async ({ node, user, page }) => {
  await user.click("How commands authenticate");
  const [download] = await Promise.all([page.waitForEvent("download"), user.click("download ca.pem", "link")]);
  const pem = (path) => readFileSync(path, "utf8");
  assert.equal(pem(await download.path()), pem(`${node.directory}/data/security/ca.pem`));
  await user.field("Profile").fill("secure");
  await user.confirm("Close");
  await eventually(async () => assert.equal(await user.command(), "klamm cluster status --profile secure"));
  node.password = "not needed";
  assert.match(node.shell(await user.command()), /everything works/);
});
