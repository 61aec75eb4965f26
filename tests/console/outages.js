// A node that hangs or dies, and requests that fail or take long.

import assert from "node:assert/strict";
import { Broker } from "./broker.js";
import { eventually, node, scenario, withNode } from "./harness.js";

const banner = (page) => page.locator(".outdated-banner");

scenario(
  "a node that hangs or dies leaves its data marked as old, with the addresses of the others",
  withNode(async (own, user, page) => {
    const second = new Broker();
    try {
      await second.start([], ["--join", own.address]);
      await user.open("", own.url);
      await user.sees("2 nodes: everything works");
      // The page may have been opened before the second node had joined.
      await page.reload();
      await user.sees("2 nodes: everything works");
      own.signal("SIGSTOP");
      await user.sees("Node 1 does not answer");
      await user.sees("The current state of the cluster is unknown");
      assert.equal(await page.getByText("everything works").count(), 0);
      assert.equal(
        await banner(page).getByRole("link", { name: second.address }).getAttribute("href"),
        `${second.url}#/`,
      );
      own.signal("SIGCONT");
      await banner(page).waitFor({ state: "detached" });

      // This screen loads nothing again by itself.
      await user.goTo("Users");
      await user.sees("No users");
      user.expected.push("net::");
      await own.kill();
      await user.sees("This page shows old data");
    } finally {
      await second.stop();
    }
  }),
);

scenario("data that cannot be loaded again is marked as old", async (user, page) => {
  await user.open("nodes/1");
  await user.seesColumn("Disks", "Node", ["1"]);
  user.expected.push("503");
  await page.route("**/api/status", (route) => route.fulfill({ status: 503, json: { message: "run `klamm doctor`" } }));
  await user.sees("Parts of this page show old data");
  assert.equal(await banner(page).locator("code").textContent(), "klamm doctor");
  await page.unroute("**/api/status");
  await banner(page).waitFor({ state: "detached" });
});

scenario("a lost quorum is red, although all partitions have leaders", async (user, page) => {
  await page.route("**/api/status", async (route) => {
    const json = await (await route.fetch()).json();
    json.status.problems = [{ kind: "no_controller", message: "the cluster has no active controller" }];
    await route.fulfill({ json });
  });
  await user.open("");
  await page.getByRole("alert").getByText("no active controller").waitFor();
});

scenario("a change without an answer cannot be cancelled, and ends with a timeout", async (user, page) => {
  node.fill("unanswered", []);
  // The tab has a clock of its own, in which minutes pass at once.
  const context = await page.context().browser().newContext();
  try {
    const tab = await context.newPage();
    await tab.clock.install();
    await tab.route("**/topics/unanswered/partitions", () => {});
    await tab.goto(`${node.url}#/topics/unanswered/partitions`);
    await tab.getByRole("button", { name: "Add partitions" }).click();
    await tab.getByRole("button", { name: "Add", exact: true }).click();
    await eventually(async () => assert.ok(await tab.getByRole("button", { name: "Cancel" }).isDisabled()));
    await tab.keyboard.press("Escape");
    await tab.keyboard.press("Escape");
    await tab.clock.fastForward("01:01");
    await tab.getByRole("dialog").getByText("It is unknown whether the request was carried out").waitFor();
  } finally {
    await context.close();
  }
});
