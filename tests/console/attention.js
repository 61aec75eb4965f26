// The groups on the overview, and the numbers beside them.

import assert from "node:assert/strict";
import { range, scenario, withNode } from "./harness.js";

const TABLE = "Groups that need attention";

scenario(
  "the overview counts internal partitions apart from those of users",
  withNode(async (node, user) => {
    node.shell(`klamm topic create orders --partitions 3 &&
      klamm group reset-offsets billing --topic orders --to-latest --execute`);
    await user.open("", node.url);
    await user.seesFigure("Partitions", "3 and 1 internal");
    await user.seesFigure("Topics", "1 and 1 internal");
  }),
);

scenario(
  "a stuck partition of a running group is reported, and is skipped only after its members have stopped",
  withNode(async (node, user, page) => {
    node.shell(`klamm topic create orders --partitions 2 &&
      for p in 0 1; do printf 'a\\nb\\nc\\n' | klamm produce orders --partition $p; done &&
      klamm group reset-offsets billing --topic orders --to-offset 1 --execute`);
    // A member that reads another topic keeps the group running, and leaves these offsets alone.
    node.shell("klamm topic create other && klamm group reset-offsets billing --topic orders:0 --to-latest --execute");
    const member = node.consumer("other", "--group", "billing");
    await user.skipTime(60_000);
    await user.open("", node.url);
    await user.seesColumn(TABLE, "Problem", ["Stuck"]);
    await user.sees(/Stuck for \d+ min at offset 1 in partition 1 of orders\./);
    await user.click("billing", "link");
    await user.click("Skip one message of orders:1");
    await user.sees("Stop the 1 member");
    assert.ok(await page.getByRole("dialog").getByRole("button", { name: "Skip" }).isDisabled());
    member.kill();
    await user.confirm("Skip");
    await user.sees("Skipped offset 1 of orders, partition 1");
  }),
);

scenario(
  "thousands of groups are checked in portions, and the last one is found",
  withNode(async (node, user, page) => {
    node.fill("orders", [{ value: "a" }, { value: "b" }]);
    node.shell("klamm group reset-offsets last --topic orders --to-earliest --execute");
    const others = range(2000).map((n) => ({ name: `g${n}`, type: "classic", state: "Empty" }));
    await page.route(/api\/groups$/, async (route) => {
      const listed = await (await route.fetch()).json();
      await route.fulfill({ json: [...others, ...listed] });
    });
    const asked = [];
    await page.route(/api\/group-lags/, (route) => {
      const names = route.request().postDataJSON();
      asked.push(names.length);
      return names.includes("last") ? route.continue() : route.fulfill({ json: [] });
    });
    await user.open("", node.url);
    // Each wait is for a few rounds, so that the test does not depend on speed.
    for (const checked of [/Checked \d{3} of 2,001/, /Checked [6-9]\d\d of/, /Checked 1,[0-4]/, /Checked 1,[5-9]/])
      await user.sees(checked);
    await user.seesColumn(TABLE, "Group", ["last"]);
    assert.ok(Math.max(...asked) <= 100, `${asked}`);
  }),
);
