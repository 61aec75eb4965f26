// Browsing, finding, following, producing and downloading messages.

import assert from "node:assert/strict";
import { readFileSync, readdirSync } from "node:fs";
import { HOSTILE, eventually, node, range, scenario } from "./harness.js";

const START = Math.floor(Date.now() / 1000) * 1000 - 3_600_000;
const keys = (numbers) => numbers.map((it) => `k${it}`);
const numbered = (numbers) =>
  numbers.map((n) => ({
    key: `k${n}`,
    timestamp: START + n * 1000,
    value: `{"n":${n},"tag":"t${n % 40}"}`,
    headers: { trace: `h${n}` },
  }));

node.fill("numbers", numbered(range(120)), 3);

scenario("messages are paged from the newest, the oldest, a time or an offset", async (user, page) => {
  await user.open("topics/numbers");
  await user.seesColumn("Messages", "Key", keys(range(120).reverse().slice(0, 50)));
  assert.equal(
    node
      .shell(await user.command())
      .trim()
      .split("\n").length,
    50,
  );
  await user.click("Show older");
  await user.seesColumn("Messages", "Key", keys(range(120).reverse()));
  await user.field("Start").selectOption("oldest");
  await user.seesColumn("Messages", "Key", keys(range(50)));
  await user.field("Start").selectOption("time");
  const local = new Date(START + 117_000).toLocaleString("sv", { timeZone: "Europe/Vienna" });
  await page.getByLabel("Since").fill(local.replace(" ", "T").replace(/:00$/, ""));
  await user.seesColumn("Messages", "Key", keys([117, 118, 119]));
  assert.equal(
    node
      .shell(await user.command())
      .trim()
      .split("\n").length,
    3,
  );
  await user.open("topics/numbers?from=offset&offset=7&partition=1");
  await eventually(async () => assert.deepEqual((await user.column("Messages", "Offset")).slice(0, 2), ["7", "8"]));
});

scenario("messages are found by text, key, field and header", async (user, page) => {
  await user.open("topics/numbers");
  async function find(by, name, text, found) {
    await user.field("Find by").selectOption(by);
    if (name) await user.field(`Name of the ${by}`).fill(name);
    await user.field("Find").fill(text);
    await page.keyboard.press("Enter");
    if (found) await user.seesColumn("Messages", "Key", keys(found));
  }
  await find("", "", "T39", [119, 79, 39]);
  await user.sees("searched 120 of 120");
  assert.equal(await page.locator("mark").count(), 3);
  assert.equal(
    node
      .shell(await user.command())
      .trim()
      .split("\n").length,
    3,
  );
  await find("field", "tag", "t3", [83, 43, 3]);
  await find("header", "trace", "h11", [11]);
  await find("key", "", "k7", [7]);
  await user.sees(/in partition \d/);
  await find("key", "", "absent");
  await user.click("Look in all partitions");
  await user.sees("No message matches");
});

scenario("a stopped search continues", async (user, page) => {
  await user.open("topics/numbers");
  await user.sees("50 messages");
  // The first answer ends after its progress and stays open, as that of a long search does.
  await page.evaluate(() => {
    const real = globalThis.fetch;
    globalThis.fetch = async (address, options) => {
      if (!address.endsWith("/read")) return real(address, options);
      globalThis.fetch = real;
      const body = JSON.stringify({ ...JSON.parse(options.body), limit: 1 });
      const text = (await (await real(address, { ...options, body })).text()).replace(',"done":true', "");
      const start = (stream) => {
        stream.enqueue(new TextEncoder().encode(text));
        options.signal.onabort = () => stream.error(options.signal.reason);
      };
      return new Response(new ReadableStream({ start }));
    };
  });
  await user.field("Find").fill("t39");
  await page.keyboard.press("Enter");
  await user.seesColumn("Messages", "Key", keys([119]));
  await user.click("Stop");
  await user.sees("stopped after");
  await user.click("Continue");
  await user.seesColumn("Messages", "Key", keys([119, 79, 39]));
});

scenario("the live view loses nothing in a burst or an interruption", async (user, page) => {
  node.fill("burst", [], 2);
  await user.open("topics/burst");
  await user.sees("No messages");
  await page.keyboard.press("l");
  await user.sees("Waiting for messages");
  user.expected.push("net::");
  for (const first of [0, 260]) {
    await page.route("**/read", (route) => route.abort());
    await user.sees("interrupted");
    node.produce("burst", numbered(range(260).map((n) => first + n)));
    await page.unroute("**/read");
    await user.sees("Up to 160 more messages");
    await user.click("Show them");
    await user.seesColumn("Messages", "Key", keys(range(first + 260).reverse()));
  }
  // The list is full, so its oldest rows make room.
  node.produce("burst", numbered([520]));
  await user.click("Show older");
  await user.seesColumn("Messages", "Key", keys(range(521).reverse()));
});

scenario("hostile text stays text on the screen, in downloads and in commands", async (user, page) => {
  const large = '{"n":9007199254740993,"__proto__":1.10}';
  const long = `${"x".repeat(9000)}end`;
  node.fill("hostile", [
    { key: "=1+1", value: large, headers: { [HOSTILE]: HOSTILE } },
    { key: HOSTILE, value: "a\r\nb\u202e" },
    { key_base64: "/wA=", value: long },
  ]);
  await user.open("topics/hostile");
  await user.seesColumn("Messages", "Key", ["ff 00", HOSTILE, "=1+1"]);
  await user.sees("b\\u202e");
  await page.getByRole("cell", { name: "=1+1" }).click();
  await page.reload();
  const panel = page.getByRole("complementary", { name: "Message" });
  await eventually(async () => assert.match(await panel.innerText(), /"n": 9007199254740993,\s+"__proto__": 1.10/));
  assert.equal(await panel.getByText(HOSTILE).count(), 2);

  async function download(format) {
    const [file] = await Promise.all([page.waitForEvent("download"), user.click(`Download as ${format}`)]);
    return readFileSync(await file.path(), "utf8");
  }
  const [json, csv] = [await download("JSON"), await download("CSV")];
  assert.deepEqual(
    JSON.parse(json).map((it) => it.key ?? it.key_hex),
    ["ff00", HOSTILE, "=1+1"],
  );
  assert.ok(json.includes(large) && json.includes(long) && csv.includes(long));
  assert.ok(csv.includes(`,"'=1+1",`) && csv.includes(`,"'${HOSTILE.replaceAll('"', '""')}",`), csv);

  await page.keyboard.press("k");
  await user.click("Find all with this key", "link");
  await user.seesColumn("Messages", "Key", [HOSTILE]);
  assert.equal(node.shell(await user.command()), "a\r\nb\u202e\n");
  await page.getByRole("cell", { name: HOSTILE }).click();
  await user.click("Produce again", "link");
  await user.field("Value").waitFor();
  node.shell(await user.command());
  await user.click("Produce");
  await user.sees("at offset 4");
  const [, original, , ...copies] = node.records("hostile").map((it) => [it.key, it.value]);
  assert.deepEqual(copies, [original, original]);
  assert.ok(!readdirSync(node.directory).includes("owned"));
});

scenario("the form produces a message, and explains bad input", async (user) => {
  node.fill("form", [], 2);
  await user.open("topics/form/produce");
  await user.page.getByRole("group", { name: "Format of the value" }).getByText("Hex").click();
  await user.field("Value").fill("6g");
  user.expected.push("422");
  await user.click("Produce");
  await user.sees("pairs of hexadecimal digits");
  await user.field("Value").fill("68 69");
  await user.click("Add header");
  await user.field("Name of header 1").fill("a");
  await user.field("Value of header 1").fill("b");
  await user.field("Partition").selectOption("1");
  await user.click("Produce");
  await user.click("Show it", "link");
  await user.sees("Offset 0");
  const [{ partition, key, value, headers }] = node.records("form");
  assert.deepEqual([partition, key, value, headers], [1, null, "hi", [{ key: "a", value: "b" }]]);
});
