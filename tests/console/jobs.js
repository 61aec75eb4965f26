// Everyday jobs, done by clicks and typing from the overview on. Each has a node of its own, as a new user has.

import assert from "node:assert/strict";
import { Broker } from "./broker.js";
import { eventually, range, scenario, withNode } from "./harness.js";

/** Three messages in each of three partitions. The group has read the first of each. */
function billing(node) {
  node.shell(`klamm topic create orders --partitions 3 &&
    for p in 0 1 2; do printf '%s\\n' first-$p bad-$p last-$p | klamm produce orders --partition $p; done &&
    klamm group reset-offsets billing --topic orders --to-offset 1 --execute`);
}

scenario(
  "job: see the lag of a group, and the messages that it has not read",
  withNode(async (node, user, page) => {
    billing(node);
    await user.open("", node.url);
    await user.goTo("Consumer groups");
    await user.seesColumn("Groups", "Lag", ["6"]);
    await user.click("billing", "link");
    await user.seesFigure("Lag", "6");
    await user.seesColumn("Partitions", "Lag", ["2", "2", "2"]);
    await page.getByRole("link", { name: "orders", exact: true }).last().click();
    await user.seesColumn("Messages", "Value", ["bad-2", "last-2"]);
  }),
);

scenario(
  "job: skip one message",
  withNode(async (node, user, page) => {
    billing(node);
    await user.open("", node.url);
    await user.goTo("Consumer groups");
    await user.click("billing", "link");
    await user.click("Skip one message of orders:1");
    await page.getByRole("dialog").getByText("bad-1").waitFor();
    await user.confirm("Skip");
    await user.seesColumn("Partitions", "Lag", ["2", "1", "2"]);
    const read = node.shell("klamm consume orders --group billing --exit-at-end");
    assert.deepEqual(read.split("\n").filter(Boolean).sort(), ["bad-0", "bad-2", "last-0", "last-1", "last-2"]);
  }),
);

scenario(
  "the first message of a partition without an offset can be skipped",
  withNode(async (node, user, page) => {
    billing(node);
    node.shell(
      "klamm topic alter orders --partitions 4 && printf 'bad\\ngood\\n' | klamm produce orders --partition 3",
    );
    await user.open("groups/billing", node.url);
    await user.seesColumn("Partitions", "Lag", ["2", "2", "2", "no offset"]);
    await user.click("Skip one message of orders:3");
    await page.getByRole("dialog").getByText("bad", { exact: true }).waitFor();
    await user.confirm("Skip");
    await user.seesColumn("Partitions", "Lag", ["2", "2", "2", "1"]);
  }),
);

scenario(
  "job: send dead letters back",
  withNode(async (node, user, page) => {
    // More than the list shows.
    const jobs = range(60).map((n) => `job-${n}`);
    node.fill(
      "jobs",
      jobs.map((value) => ({ value })),
    );
    node.shell(`klamm topic create dlq.jobs --config errors.deadletterqueue.group.enable=true &&
      klamm config alter --group workers --config errors.deadletterqueue.topic.name=dlq.jobs &&
      klamm consume jobs --share-group workers --from-beginning --reject --max-messages 60`);
    await eventually(() => assert.equal(node.records("dlq.jobs").length, 60));
    await user.open("", node.url);
    await user.sees("60 dead letters in dlq.jobs");
    await page.getByRole("link", { name: "workers" }).first().click();
    await user.seesFigure("Waiting to be sent back", "60");
    await user.click("Redrive all");
    await page.getByRole("dialog").getByText("60 messages to jobs").waitFor();
    const command = await user.dialogCommand();
    await user.confirm("Redrive");
    await user.seesFigure("Waiting to be sent back", "0");
    await user.seesColumn("Dead letters", "State", Array(50).fill("sent back"));
    assert.match(node.shell(command), /nothing to send back/);
    const again = node.records("jobs").map((it) => it.value);
    assert.deepEqual(again.slice(60).sort(), jobs.toSorted());
    await user.goTo("Overview");
    await user.sees("No problems of clients.");
  }),
);

scenario(
  "job: create, change and empty a topic",
  withNode(async (node, user, page) => {
    const retention = () => node.shell("klamm config describe --topic audit retention.ms");
    await user.open("", node.url);
    await user.click("Create topic", "link");
    await user.field("Name").fill("audit");
    await user.field("Partitions").fill("2");
    await user.field("retention.ms").fill("7");
    await user.click("Create topic");
    await user.sees("Do you mean 7 ms?");
    assert.ok(await page.getByRole("dialog").getByRole("button", { name: "Create topic" }).isDisabled());
    await user.confirm("7 days");
    await user.confirm("Create topic");
    await user.sees("No messages");
    assert.match(retention(), /604800000/);

    await user.click("Configs", "link");
    await user.field("retention.ms").fill("12");
    await user.click("Save");
    await user.sees("Do you mean 12 ms?");
    assert.ok(await page.getByRole("dialog").getByRole("button", { name: "Change" }).isDisabled());
    await user.confirm("12 hours");
    await user.confirm("Change");
    await user.sees("Changed 1 config");
    assert.match(retention(), /43200000/);

    node.shell("echo a | klamm produce audit --partition 0 && echo b | klamm produce audit --partition 1");
    await user.sees("2 messages");
    await user.field("retention.ms").fill("1s");
    await user.click("Save");
    await user.sees("This deletes up to 2 records of audit; a segment is deleted once");
    await user.confirm("Cancel");
    await user.click("Empty topic");
    await user.field("Type audit to confirm").fill("audit");
    await user.confirm("Empty topic");
    await user.sees("0 messages · 2 partitions");
    assert.deepEqual(node.records("audit"), []);
    assert.match(retention(), /43200000/);
  }),
);

scenario(
  "job: find out what is wrong with the cluster",
  withNode(async (node, user, page) => {
    const second = new Broker();
    try {
      await second.start([], ["--join", node.address]);
      await eventually(() => node.shell("klamm topic create orders --replica-assignment 1,2,1"));
      node.shell("for p in 0 1 2; do printf 'a\\nb\\n' | klamm produce orders --partition $p; done");
      await user.open("", node.url);
      await user.seesFigure("Nodes up", "2 of 2");
    } finally {
      await second.stop();
    }
    // Until the node is fenced, requests for its partitions fail.
    user.expected.push("500", "503");
    await eventually(() => assert.match(node.shell("klamm topic describe --unavailable-partitions"), /orders/));
    await page.reload();
    await user.sees("some partitions are offline");
    await user.sees("Node 2 is down");
    await user.sees("Next step: start node 2 again");
    await user.seesFigure("Nodes up", "1 of 2");
    await user.seesFigure("Without a leader", "1");

    await user.goTo("Topics");
    await user.sees("1 of 3 partitions offline");
    await user.seesColumn("Topics", "Messages", ["unknown"]);
    await user.click("orders", "link");
    await user.sees("4 messages in the others");
    await user.click("Partitions", "link");
    await user.sees("That deletes no messages");
    await user.seesColumn("Partitions", "Messages", ["2", "unknown", "2"]);
    await user.sees("The chart leaves out 1 offline partition");
  }),
);
