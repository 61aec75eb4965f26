// What all screens share: keyboard, themes, narrow windows, and a reverse proxy.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, request } from "node:http";
import { Broker } from "./broker.js";
import { eventually, node, scenario } from "./harness.js";

const LONG = `long-${"name".repeat(30)}`;

node.fill("keyboard", [{ value: "first" }, { value: "second" }]);

scenario("the keyboard reaches a message", async (user, page) => {
  const press = async (...keys) => {
    for (const key of keys) await page.keyboard.press(key);
  };
  await user.open("");
  await user.sees("Nodes up");
  await press("g", "t");
  await page.getByRole("table", { name: "Topics" }).waitFor();
  await press("/");
  await page.keyboard.type("keyb");
  await user.seesColumn("Topics", "Name", ["keyboard"]);
  await press("Control+k");
  await user.page.getByRole("combobox", { name: "Jump to" }).fill("keyboard");
  await page.getByRole("option", { name: "keyboard" }).waitFor();
  await press("Enter");
  await user.sees("second");
  await press("j", "Enter");
  await user.sees("Offset 1");
  await press("j");
  await user.sees("Offset 0");
  await press("Escape");
  await page.getByRole("complementary", { name: "Message" }).waitFor({ state: "detached" });
  await press("?");
  await page.getByRole("dialog", { name: "Keyboard shortcuts" }).waitFor();
  await press("Escape");
  await page.getByRole("dialog").waitFor({ state: "detached" });
});

scenario("the theme follows the system until it is switched", async (user, page) => {
  const isDark = () => page.evaluate(() => parseInt(getComputedStyle(document.body).backgroundColor.slice(4)) < 128);
  await page.emulateMedia({ colorScheme: "dark" });
  await user.open("unknown");
  await user.sees("This page does not exist");
  assert.ok(await isDark());
  await user.click("Switch between light and dark");
  await page.reload();
  await eventually(async () => assert.ok(!(await isDark())));
});

scenario("every screen fits a phone, and names its controls", async (user, page) => {
  node.fill(LONG, [{ key: LONG, value: LONG }]);
  node.shell(`klamm group reset-offsets ${LONG} --topic ${LONG} --to-earliest --execute`);
  await node.http("POST", `subjects/${LONG}-value/versions`, { schema: '"string"' });
  await page.setViewportSize({ width: 375, height: 700 });
  const tabs = (base, names) => names.map((it) => `${base}/${LONG}${it}`);
  const screens = [
    ...["", "topics", "new-topic", "groups", "queues", "schemas", "new-schema", "users", "acls"],
    ...tabs("topics", ["", "?message=0:0", "/partitions", "/consumers", "/settings", "/produce"]),
    ...tabs("groups", ["", "/members", "/reset", "/reset?topic=gone&partition=7"]),
    ...tabs("schemas", ["-value"]),
  ];
  const faults = () => {
    const wide = [...document.querySelectorAll("html, main, .content")].filter((it) => it.scrollWidth > it.clientWidth);
    const controls = [...document.querySelectorAll("input, select, textarea, button, a")];
    const nameless = controls.filter(
      (it) => !(it.ariaLabel || it.labels?.length || (it.matches("a, button") && it.textContent.trim())),
    );
    return [...wide, ...nameless].map((it) => it.outerHTML.slice(0, 200));
  };
  for (const screen of screens) {
    await user.open(screen);
    await page.locator("main > .command").waitFor();
    await page.locator(".loading").first().waitFor({ state: "detached" });
    assert.deepEqual(await page.evaluate(faults), [], screen);
  }
});

scenario("the console works under the prefix of a reverse proxy", async (user) => {
  const proxy = createServer((from, to) => {
    if (!from.url.startsWith("/kafka/")) return to.writeHead(404).end();
    const onward = request(node.url + from.url.slice("/kafka/".length), { method: from.method, headers: from.headers });
    from.pipe(onward).on("response", (answer) => answer.pipe(to.writeHead(answer.statusCode, answer.headers)));
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  try {
    const base = `http://127.0.0.1:${proxy.address().port}/kafka/`;
    await user.open("topics/keyboard", base);
    await user.seesColumn("Messages", "Value", ["second", "first"]);
    await user.click("Schemas", "link");
    await user.sees(/\d+ subjects?/);
    await user.page.goto("about:blank");
  } finally {
    proxy.close().closeAllConnections();
  }
});

scenario("a new node without a registry says what to do, and a stopped one is reported", async (user) => {
  const bare = new Broker();
  try {
    await bare.start(["schema.registry.enable=false"]);
    await user.open("", bare.url);
    await user.sees("Ready for the first topic");
    for (const [screen, text] of [
      ["Topics", "No topics yet"],
      ["Share groups", "No share groups"],
      ["Schemas", "The schema registry is off"],
      ["Users", "No users"],
      ["ACLs", "Access control is off"],
    ]) {
      await user.click(screen, "link");
      await user.sees(text);
    }
    user.expected.push("net::");
  } finally {
    await bare.stop();
  }
  await user.click("Topics", "link");
  await user.sees("The node does not answer");
});
