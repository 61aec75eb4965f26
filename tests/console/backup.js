// The pages of the trash and the backup, and what dialogs say about them.

import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after } from "node:test";
import { eventually, node, scenario, withNode } from "./harness.js";

const bucket = mkdtempSync(join(tmpdir(), "klamm-bucket-"));
after(() => rmSync(bucket, { recursive: true, force: true }));

const values = (own, topic) => own.records(topic).map((it) => it.value);

scenario("without a bucket, a deleted topic and deleted messages come out of the trash", async (user, page) => {
  user.expected.push("400", "409");
  const restore = async () => {
    await user.open("topics");
    await page.getByRole("link", { name: "Trash" }).click();
    await page
      .getByRole("row", { name: /unsaved/ })
      .getByRole("button", { name: "Restore" })
      .click();
  };
  node.fill("unsaved", [{ value: "v" }]);
  await user.open("backup");
  await user.sees("The cluster has no backup");
  await user.open("topics/unsaved/settings");
  await user.click("Delete topic");
  await user.sees("Its groups lose their offsets");
  await user.sees("You can undo this for");
  node.shell("klamm topic delete unsaved");
  node.fill("unsaved", [{ value: "newer" }]);

  await restore();
  await user.sees("check “Replace”");
  await page.getByLabel("Replace the topic").check();
  await user.sees("Its committed records are appended");
  await user.confirm("Restore topic");
  await user.sees("Restored topic unsaved");
  assert.deepEqual(values(node, "unsaved"), ["v", "newer"]);

  node.shell("klamm topic delete unsaved --deleted --permanent");
  node.shell("klamm topic delete-records unsaved --all");
  await restore();
  await user.sees("The trash has 2 offsets");
  await user.confirm("Restore topic");
  await user.dialogCloses();
  assert.deepEqual(values(node, "unsaved"), ["v", "newer"]);
});

scenario(
  "without a trash, a deleted topic and an earlier state are restored from the backup",
  withNode(
    async (own, user, page) => {
      user.expected.push("400", "404", "409");
      own.fill("orders", [{ value: "first" }]);
      await eventually(() => own.shell("klamm backup now"));
      own.produce("orders", [{ value: "second" }]);
      own.shell("klamm backup now");
      await user.open("topics/orders/settings", own.url);
      await user.click("Delete topic");
      await user.sees("The Backup page restores the messages up to");
      own.shell("klamm topic delete orders");
      own.fill("orders", [{ value: "of the new topic" }]);
      await eventually(() => assert.match(own.shell("klamm backup list"), /orders /));

      await user.open("backup", own.url);
      await user.seesColumn("Deleted topics", "Topic", ["orders"]);
      assert.match((await user.column("Deleted topics", "Last seen"))[0], /\+0[12]:00/);
      await page.getByRole("table", { name: "Deleted topics" }).getByRole("button", { name: "Restore" }).click();
      await page.getByRole("dialog").getByRole("alert").waitFor();
      await page.getByLabel("Replace the topic").check();
      await user.sees("this removes about 1 record");
      assert.match(own.shell(`${await user.dialogCommand()} --dry-run`), /2 offsets/);
      await user.confirm("Restore topic");
      await user.dialogCloses();
      await eventually(() => assert.deepEqual(values(own, "orders"), ["first", "second"]));

      const rows = page.getByRole("table", { name: "Restore points" });
      own.shell("klamm backup now");
      own.shell("klamm topic delete-records orders --offset 2");
      await page.reload();
      const points = JSON.parse(own.shell("klamm backup list --output json")).restore_points;
      await eventually(async () => assert.equal((await user.column("Restore points", "Time")).length, points.length));
      await rows.getByRole("button").first().click();
      await user.field("Topic").fill("orders");
      await user.field("New name").fill("before");
      await user.sees("Topic before gets 1 replica");
      await user.confirm("Restore topic");
      await user.dialogCloses();
      await eventually(() => assert.deepEqual(values(own, "before"), ["first", "second"]));
    },
    [`remote.log.storage.url=file://${bucket}/klamm`, "log.trash.retention.ms=0"],
  ),
);
