// The page of a node.

import assert from "node:assert/strict";
import { eventually, node, scenario } from "./harness.js";

scenario("a node shows its disks, partitions, connections and configs", async (user, page) => {
  node.fill("hosted", [{ value: "v" }], 2);
  await user.open("");
  await page.getByRole("link", { name: "Node 1" }).click();
  await user.seesColumn("Disks", "Node", ["1"]);
  assert.match(node.shell(await user.command()), /BROKER/);

  await user.open("nodes/1/partitions?q=hosted");
  await user.seesColumn("Partitions", "Partition", ["0", "1"]);
  await user.seesColumn("Partitions", "Role", ["leader", "leader"]);

  const consumer = node.consumer("hosted");
  await user.open("nodes/1/connections?q=klamm-cli");
  await eventually(async () => assert.match((await user.column("Connections", "Requests")).join(), /\d\/(s|min)/));
  assert.match(node.shell(await user.command()), /klamm-cli/);
  consumer.kill();

  await user.open("nodes/1/configs?q=rest.proxy.enable");
  await eventually(async () => assert.equal((await user.column("Configs", "Value"))[0], "false"));
  await user.sees("set at the start");
  assert.match(node.shell(await user.command()), /rest.proxy.enable/);
  const commands = await page
    .locator(".card", { hasText: "Quotas and broker defaults" })
    .locator("code")
    .allTextContents();
  assert.equal(commands.length, 4);
  for (const command of commands.filter((it) => /list|describe/.test(it))) node.shell(command);

  await user.open("nodes/7");
  await user.sees("The cluster has no node 7.");
});
