// The events of the cluster.

import assert from "node:assert/strict";
import { HOSTILE, node, scenario } from "./harness.js";

scenario("events say who created a topic and why a group rebalanced", async (user, page) => {
  node.fill("eventful", [{ value: "v" }]);
  // Other scenarios use the plain name on the same node.
  const group = `${HOSTILE}-eventful`;
  const consumer = node.consumer("eventful", `--group=${group}`);
  await user.open("events?topic=eventful");
  await user.seesColumn("Events", "By", ["User:ANONYMOUS from 127.0.0.1"]);
  assert.equal(await page.getByText("are left out").count(), 0);
  for (const width of [800, 400]) {
    await page.setViewportSize({ width, height: 800 });
    assert.ok(await user.canSee(page.getByRole("cell", { name: "User:ANONYMOUS" })), `at ${width}`);
  }
  assert.match(node.shell(await user.command()), /eventful: The topic was created/);

  await user.field("Group").fill(group);
  await user.field("Group").press("Enter");
  await user.seesColumn("Events", "About", [`group ${group}`]);
  await user.sees(/A rebalance .* because member .* joined/);
  consumer.kill();
});
