// The cluster, the list of topics, and changes to a topic.

import assert from "node:assert/strict";
import { eventually, node, range, scenario } from "./harness.js";

scenario("the overview has the words of the status command, and a chart", async (user, page) => {
  node.fill(
    "counted",
    range(7).map(() => ({ value: "v" })),
  );
  await user.open("");
  await user.seesColumn("Nodes", "State", ["ok"]);
  await user.sees(node.shell(await user.command()).split("\n")[0]);
  await page.getByRole("img", { name: /Messages written/ }).hover();
  await user.open("topics/counted/partitions");
  await user.click("5m");
  await page.locator(".card > header").getByText("7 messages").waitFor();
});

scenario("the list of topics is filtered and sorted", async (user) => {
  node.fill("list-a", [{ value: "1" }]);
  node.fill("list-b", [{ value: "1" }, { value: "2" }]);
  await user.open("topics");
  await user.field("Filter topics").fill("list-");
  await user.seesColumn("Topics", "Messages", ["1", "2"]);
  await user.click("Messages");
  await user.seesColumn("Topics", "Name", ["list-b", "list-a"]);
  assert.match(node.shell(await user.command()), /list-a[^]*list-b/);
  await user.field("Filter topics").fill("nothing");
  await user.sees("No topic matches");
});

scenario("a topic is created, changed, and deleted after a question", async (user, page) => {
  user.expected.push("400", "404");
  await user.open("new-topic");
  await user.field("Name").fill("no spaces");
  await user.click("Create topic");
  await page.getByRole("alert").waitFor();
  await user.field("Name").fill("-changed");
  await user.field("Partitions").fill("2");
  await user.field("retention.ms").fill("3d");
  const command = await user.command();
  await user.click("Create topic");
  await user.sees("No messages");
  assert.throws(() => node.shell(command), /exists/);

  await user.click("Partitions", "link");
  await user.click("Add partitions");
  await user.confirm("Add");
  await user.seesColumn("Partitions", "Partition", ["0", "1", "2"]);

  await user.click("Configs", "link");
  assert.equal(await user.field("retention.ms").inputValue(), "3d");
  await user.click("Use the default (7d)");
  await user.field("retention.bytes").fill("1GiB");
  await user.click("Save");
  await user.confirm("Change");
  await user.sees("Changed 2 configs");
  const set = node.shell("klamm config describe --topic=-changed");
  assert.ok(set.includes("1073741824") && !set.includes("retention.ms"), set);

  await user.click("Delete topic");
  assert.ok(await page.getByRole("dialog").getByRole("button", { name: "Delete topic" }).isDisabled());
  await user.field("Type -changed to confirm").fill("-changed");
  await page.keyboard.press("Enter");
  await eventually(() => assert.ok(page.url().endsWith("#/topics")));
  await user.open("topics/-changed");
  await user.sees("Not found");
});

scenario("on a phone, the Save bar leaves the edited setting visible, and Enter saves", async (user, page) => {
  node.fill("narrow", []);
  await page.setViewportSize({ width: 400, height: 700 });
  await user.open("topics/narrow/settings");
  const field = user.field("max.message.bytes");
  await field.focus();
  await field.evaluate((it) => {
    const content = it.closest(".content");
    content.scrollBy(0, it.getBoundingClientRect().bottom - content.getBoundingClientRect().bottom + 30);
  });
  await page.keyboard.type("2MiB");
  await user.sees("1 unsaved change");
  await eventually(async () => assert.ok(await user.canSee(field)));
  await page.keyboard.press("Enter");
  await user.confirm("Change");
  await user.sees("Changed 1 config");
});

scenario("a compacted topic says that it cannot be emptied before its name is asked for", async (user, page) => {
  node.shell("klamm topic create compacted --config cleanup.policy=compact");
  await user.open("topics/compacted/settings");
  await user.click("Empty topic");
  await user.sees("the topic is compacted");
  assert.equal(await page.getByRole("dialog").getByRole("textbox").count(), 0);
});
