// Consumer groups and share groups.

import assert from "node:assert/strict";
import { HOSTILE, eventually, node, range, scenario, withNode } from "./harness.js";

scenario("a group shows its lag, is reset after a preview, and is deleted", async (user, page) => {
  node.fill(
    "lagging",
    range(10).map((n) => ({ value: `v${n}` })),
  );
  const consumer = node.consumer("lagging", `--group=${HOSTILE}`, "--from-beginning");
  await user.open("topics/lagging/consumers");
  await user.click(HOSTILE, "link");
  await user.click("Members", "link");
  await user.seesColumn("Members", "Partitions", ["lagging 0"]);
  await user.click("Reset offsets", "link");
  await user.sees("Stop the 1 member");
  assert.ok(await page.getByRole("button", { name: "Reset offsets" }).isDisabled());
  consumer.kill();

  await user.field("Move to").selectOption("shift");
  await user.field("Messages").fill("-4");
  await user.seesColumn("Preview", "Change", ["Repeats 4"]);
  await user.click("Reset offsets");
  await user.sees("4 messages");
  await user.confirm("Reset");
  await user.seesColumn("Preview", "Now", ["6"]);
  assert.match(node.shell(await user.command()), /lagging +0 +6 +2/);

  await user.click("Lag", "link");
  await user.seesColumn("Partitions", "Lag", ["4"]);
  await page.getByRole("img", { name: /^Lag: now 4/ }).waitFor();
  await user.click("lagging", "link");
  await user.seesColumn("Messages", "Value", ["v6", "v7", "v8", "v9"]);

  await user.open("groups");
  await user.seesColumn("Groups", "Lag", ["4"]);
  await user.click(HOSTILE, "link");
  user.expected.push("404");
  await user.click("Delete");
  await user.confirm("Delete group");
  await user.sees("No consumer groups");
});

scenario("the dead letters of a share group are listed and produced again", async (user, page) => {
  node.fill("jobs", [{ key: "job", value: HOSTILE }]);
  node.shell(`klamm topic create dlq.jobs --config errors.deadletterqueue.group.enable=true &&
    klamm config alter --group workers --config share.auto.offset.reset=earliest --config errors.deadletterqueue.topic.name=dlq.jobs &&
    klamm consume jobs --share-group workers --reject --max-messages 1`);
  await eventually(() => assert.equal(node.records("dlq.jobs").length, 1));
  await user.open("queues");
  await user.click("workers", "link");
  await user.click("Dead letters", "link");
  await user.seesColumn("Dead letters", "From", ["jobs 0:0"]);
  assert.match(node.shell(await user.command()), /Would send 1 record/);
  await user.click("Produce again", "link");
  assert.equal(await user.field("Value").inputValue(), HOSTILE);
  await page.getByRole("button", { name: "Produce" }).click();
  await user.sees("at offset 1");
  assert.deepEqual(
    node.records("jobs").map((it) => it.value),
    [HOSTILE, HOSTILE],
  );
});

scenario(
  "a share group shows its scheduled messages, and the one that blocks a key, and skips them",
  withNode(async (own, user) => {
    own.shell(`klamm topic create jobs --config delivery.delay.max.ms=2d &&
      klamm config alter --group workers --config share.delivery.order=key &&
      echo later | klamm produce jobs --deliver-in 1d &&
      printf 'a:stuck\\na:next\\na:last\\n' | klamm produce jobs -K : &&
      klamm consume jobs --share-group workers --from-beginning --release --max-messages 1`);
    await user.open("queues", own.url);
    await user.click("workers", "link");
    await user.seesColumn("Partitions", "Scheduled", ["1"]);
    await user.seesColumn("Partitions", "Waiting for their key", ["2 longest line: offset 1"]);
    await user.click("offset 1", "link");
    await user.sees("stuck");

    await user.open("queues/workers/settings", own.url);
    await user.sees("share.delivery.order");
    await user.click("Reset offsets", "link");
    await user.field("Move to").selectOption("latest");
    await user.seesColumn("Preview", "Change", ["Skips 4"]);
    await user.click("Pending jobs", "link");
    await user.seesColumn("Blocking, failed and locked jobs", "Blocks", ["2"]);
    assert.match(own.shell(await user.command()), /jobs +0 +0 +scheduled/);
    await user.click("Cancel job jobs, partition 0, offset 0");
    await user.sees("later");
    await user.confirm("Cancel job");
    await user.dialogCloses();
    await user.click("Skip job jobs, partition 0, offset 1");
    await user.confirm("Skip job");
    await user.seesColumn("Blocking, failed and locked jobs", "Offset", ["2"]);
    await user.click("Lag", "link");
    await user.seesFigure("Archived", "2 2 skipped");
  }),
);

scenario(
  "skipping passes the first message that exists, not the committed offset",
  withNode(async (own, user) => {
    own.fill(
      "orders",
      range(6).map((n) => ({ value: `v${n}` })),
    );
    own.shell(`klamm group reset-offsets billing --topic orders --to-offset 1 --execute &&
      klamm topic delete-records orders --offset 3`);
    await user.open("groups/billing", own.url);
    await user.click("Skip one message of orders:0");
    await user.sees("v3");
    await user.confirm("Skip");
    await user.dialogCloses();
    assert.deepEqual(own.offsets("billing"), [4]);
  }),
);

scenario(
  "a reset of all partitions includes those without an offset, and shows the zone of its time",
  withNode(async (own, user) => {
    own.fill(
      "orders",
      range(30).map((n) => ({ value: `v${n}`, partition: n % 3 })),
      3,
    );
    own.shell("klamm group reset-offsets billing --topic orders:0,1 --to-latest --execute");
    await user.open("groups/billing/reset", own.url);
    await user.field("Move to").selectOption("time");
    for (const [time, zone] of [
      ["2024-01-01T12:00", "UTC+01:00"],
      ["2024-07-01T12:00", "UTC+02:00"],
    ]) {
      await user.field("Time").fill(time);
      await user.sees(zone);
    }
    await user.seesColumn("Preview", "New", ["0", "0", "0"]);
    await user.click("Reset offsets");
    await user.sees("its first offset in 1 partition, and will read 10 messages");
    await user.confirm("Reset");
    await user.dialogCloses();
    assert.deepEqual(own.offsets("billing"), [0, 0, 0]);
  }),
);

scenario(
  "pending jobs have keys, pages, a filter and the states of the command, also on a phone",
  withNode(async (own, user, page) => {
    own.shell(`klamm topic create jobs --config delivery.delay.max.ms=2d &&
      klamm config alter --group workers --config share.retry.backoff.ms=600000 --config share.retry.backoff.max.ms=600000 &&
      seq 250 | sed 's/.*/order-&:job/' | klamm produce jobs -K : --deliver-in 1d &&
      echo broken:job | klamm produce jobs -K : &&
      klamm consume jobs --share-group workers --from-beginning --release --max-messages 1`);
    await page.setViewportSize({ width: 400, height: 800 });
    await user.open("queues/workers/pending", own.url);
    await user.seesColumn("Blocking, failed and locked jobs", "State", ["backoff"]);
    assert.match(own.shell(await user.command()), /backoff/);
    await user.click("Next");
    await user.sees("101–200 of 250");
    await user.click("Next");
    await user.seesColumn(
      "Scheduled jobs",
      "Key",
      range(50).map((n) => `order-${201 + n}`),
    );
    await user.field("Find jobs").fill("order-237");
    await user.click("Search");
    await user.seesColumn("Scheduled jobs", "Key", ["order-237"]);
    assert.deepEqual(own.shell(await user.command()).match(/\d+(?= +scheduled)/g), ["236"]);
    assert.ok(await user.canSee(page.getByRole("button", { name: /^Cancel job/ })));
  }),
);
