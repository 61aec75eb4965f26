// Browsing, finding, following, producing and downloading messages.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readdirSync } from "node:fs";
import { Broker } from "./broker.js";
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

const hex = (digits) => Buffer.from(digits, "hex").toString("base64");
const caveats = (page) => page.getByRole("note").allTextContents();

/** One field of each record that the command under the screen prints, sorted. */
async function printed(user, name = "key") {
  const lines = node.shell(`${await user.command()} --output json`).split("\n");
  return lines
    .filter(Boolean)
    .map((it) => JSON.parse(it)[name])
    .sort();
}

/** The list has these keys, and its command prints the same messages. */
async function listsAndPrints(user, expected) {
  await user.seesColumn("Messages", "Key", expected);
  await user.page.locator(".summary [aria-busy=false]").waitFor();
  assert.deepEqual(await printed(user), expected.toSorted());
}

/** As a new user does it, from the first page. */
async function goToTopic(user, name) {
  await user.open("");
  await user.page.getByRole("navigation", { name: "Main" }).getByText("Topics").click();
  await user.click(name, "link");
}

async function find(user, by, name, text) {
  await user.field("Find by").selectOption({ label: by });
  if (name) await user.field(`Name of the ${by.toLowerCase()}`).fill(name);
  await user.field("Find").fill(text);
  await user.click("Search");
}

scenario("job: newest messages", async (user, page) => {
  // Many timestamps are equal, so the screen and the command must agree on their order.
  const records = range(70).map((n) => ({ key: `k${n}`, partition: n % 3, timestamp: START, value: `v${n}` }));
  node.fill("newest", [...records, { key: "last", timestamp: START + 1, value: "the newest" }], 3);
  await goToTopic(user, "newest");
  await user.sees("50 messages");
  const listed = await user.column("Messages", "Key");
  assert.equal(listed[0], "last");
  await listsAndPrints(user, listed);
  await user.click("Show older");
  await eventually(async () => assert.equal((await user.column("Messages", "Key")).length, 71));
  assert.equal((await printed(user)).length, 71);
  assert.deepEqual(await caveats(page), []);
  await page.getByRole("cell", { name: "the newest" }).click();
  await page.getByRole("complementary", { name: "Message" }).getByText("the newest").waitFor();
});

scenario("job: find by key", async (user, page) => {
  // Whatever the partitioner is, it chooses one of these.
  const placed = range(6).map((n) => ({ key: "customer-42", partition: n, timestamp: START + n, value: `v${n}` }));
  node.fill("customers", [...placed, { key: "customer-420", value: "customer-42" }], 6);
  await goToTopic(user, "customers");
  await find(user, "Key", "", "customer-42");
  await user.seesColumn("Messages", "Value", ["v5", "v4", "v3", "v2", "v1", "v0"]);
  await listsAndPrints(user, Array(6).fill("customer-42"));
  assert.deepEqual(await caveats(page), []);
  await find(user, "Key", "", "customer");
  await user.sees("No message matches");
  assert.deepEqual(await printed(user), []);
});

scenario("job: find by field", async (user, page) => {
  const order = (status, ...skus) => JSON.stringify({ status, items: skus.map((sku) => ({ sku })) });
  const values = [order("paid", "A", "B"), order("open", "A"), order("paid", "B", "A"), order("unpaid", "C")];
  node.fill(
    "purchases",
    values.map((value, n) => ({ key: `k${n}`, value })),
  );
  await goToTopic(user, "purchases");
  await find(user, "Field", "$.status", "paid");
  await listsAndPrints(user, keys([2, 0]));
  await user.click("Add a condition");
  await user.field("Name of the field, condition 2").fill("items[0].sku");
  await user.field("Find, condition 2").fill("A");
  await page.keyboard.press("Enter");
  await listsAndPrints(user, keys([0]));
  assert.deepEqual(await caveats(page), []);
  await page.reload();
  await user.seesColumn("Messages", "Key", keys([0]));
  await user.click("Remove condition 2");
  await user.seesColumn("Messages", "Key", keys([2, 0]));
  await find(user, "Field", "$..sku", "A");
  await user.sees("A path looks like");
});

scenario("job: export matches", async (user, page) => {
  const long = "x".repeat(5000);
  const value = (n) => JSON.stringify({ kind: n % 2 ? "refund" : "sale", text: n === 1 ? long : "" });
  node.fill(
    "ledger",
    range(2400).map((n) => ({ key: `k${n}`, timestamp: START + n, value: value(n) })),
    3,
  );
  const refunds = keys(range(1200).map((n) => 2399 - 2 * n));
  await goToTopic(user, "ledger");
  await find(user, "Text", "", "refund");
  await user.sees("50 found");
  const json = await user.download("JSON");
  const saved = JSON.parse(json.text);
  assert.deepEqual([json.name, saved.map((it) => it.key), saved.at(-1).value.text], ["ledger.json", refunds, long]);
  const csv = (await user.download("CSV")).text.trimEnd().split("\r\n");
  assert.deepEqual(
    csv.slice(1).map((it) => JSON.parse(it.split(",")[4])),
    refunds,
  );
  assert.deepEqual(await printed(user), refunds.toSorted());
  assert.deepEqual(await caveats(page), ["The command also prints the messages that are not listed yet."]);
});

scenario("what is shown, found and downloaded is what was written", async (user, page) => {
  const long = "x".repeat(5000);
  node.fill("written", [
    { key: "12E3", timestamp: START, value: `{"a.b":"\\u041c\\u0438\\u0440","price":19.90,"note":"${long}"}` },
    { key: "1.10", timestamp: START + 1, value: '{"a.b":"KÖLN","price":-5,"note":"a;=1+1"}' },
  ]);
  await user.open("topics/written");
  await user.sees('"Мир"');
  for (const [by, name, typed, key] of [
    ["Text", "", "мИР", "12E3"],
    ["Text", "", "köln", "1.10"],
    ["Field", "price", "19.9", "12E3"],
  ]) {
    await find(user, by, name, typed);
    await listsAndPrints(user, [key]);
  }
  await find(user, "Field", "price", "< 0");
  await listsAndPrints(user, ["1.10"]);

  await user.open("topics/written");
  await user.seesColumn("Messages", "Key", ["1.10", "12E3"]);
  await user.click("Columns");
  for (const name of ["a.b", "price", "note"]) await page.getByRole("dialog").getByRole("checkbox", { name }).check();
  await user.confirm("Apply");
  await user.seesColumn("Messages", '["a.b"]', ["KÖLN", "Мир"]);
  const lines = (await user.download("CSV")).text.trimEnd().split("\r\n");
  assert.deepEqual(
    lines.map((it) => it.split(",").slice(4, -1).join(" ")),
    ['key "[""a.b""]" "price" "note"', `"'1.10" "KÖLN" -5 "a;'=1+1"`, `"'12E3" "Мир" 19.90 "${long}"`],
  );
});

scenario("a download can be cancelled, and saves nothing after an error", async (user, page) => {
  await user.open("topics/numbers");
  await user.sees("50 messages");
  const files = [];
  const onDownload = (file) => files.push(file);
  page.on("download", onDownload);
  await page.route("**/read", () => {});
  await user.click("Download as JSON");
  await user.click("Cancel");
  await page.route("**/read", (route) => route.fulfill({ body: '{"partitions":[],"ends":{}}\n' }));
  await user.click("Download as JSON");
  await user.sees("no file was saved");
  await page.unroute("**/read");
  assert.equal(JSON.parse((await user.download("JSON")).text).length, 120);
  page.off("download", onDownload);
  assert.equal(files.length, 1);
});

scenario("text is found as it is shown, by the screen and by its command", async (user, page) => {
  const values = [
    '{"id":1,"status":"paid","tags":["a, b",2]}',
    '{\n "id" : 1,\n "status" : "paid" }',
    '{"id":12,"status":"open","tags":["a,b"],"name":"J\\u00f6rg (x)"}',
    "two\r\n  lines\u202e",
  ];
  node.fill(
    "shown",
    values.map((value, n) => ({ key: `k${n}`, value })),
  );
  await user.open("topics/shown?message=0:0");
  await user.seesColumn("Messages", "Key", keys([3, 2, 1, 0]));
  const inPanel = await page.getByRole("complementary").locator("pre").last().innerText();
  const inList = await page.locator("td.main").allInnerTexts();
  for (const [text, found] of [
    [inPanel.replaceAll("\n", " "), [0]],
    ...inList.map((it, at) => [it, [3 - at]]),
    ['"status": "paid"', [1, 0]],
    ['d": 1, "sta', [1, 0]],
    [' "open"', [2]],
    ['["a, b"', [0]],
    ['"name": "Jörg (', [2]],
  ]) {
    await find(user, "Text", "", text);
    await listsAndPrints(user, keys(found));
    assert.ok(await page.locator("td.main mark").count(), text);
    assert.deepEqual(await caveats(page), [], text);
  }
});

scenario("the command has the limits of the screen, or says that it lacks them", async (user, page) => {
  const time = (n) => new Date(START + n * 1000).toISOString();
  await user.open(`topics/numbers?since=${time(10)}&until=${time(12)}`);
  await listsAndPrints(user, keys([11, 10]));
  await user.open("topics/numbers?by=key&find=k39&find2=t39");
  await listsAndPrints(user, keys([39]));
  await user.open("topics/numbers?by=header&name=trace&find=h11");
  await listsAndPrints(user, keys([11]));
  assert.deepEqual(await caveats(page), []);
  await user.open("topics/numbers?by=key&find=k39&by2=key&find2=k40");
  await user.sees("The command ignores condition 2.");
  await user.open("topics/numbers?from=offset&offset=9999&partition=1");
  await user.sees("No message matches");
  assert.deepEqual(await printed(user), []);
});

scenario("columns show the payload of an envelope", async (user, page) => {
  const schema = { type: "struct", fields: range(200).map((n) => ({ type: "string", field: `f${n}` })) };
  const change = (id, payload) => ({
    key: JSON.stringify({ schema, payload: { id } }),
    value: payload && JSON.stringify({ schema, payload: { before: null, ...payload, source: { db: "shop" } } }),
  });
  node.fill("changes", [
    change(1, { after: { name: HOSTILE, "a.b": [{ n: 1 }, { n: 2 }] }, op: "c" }),
    change(2, { after: null, op: "d" }),
    change(2, null),
  ]);
  await user.open("topics/changes");
  await user.click("Show the payload");
  await user.seesColumn("Messages", "Key: id", ["2", "2", "1"]);
  await user.seesColumn("Messages", "op", ["null", "d", "c"]);
  await user.seesColumn("Messages", "after.name", ["–", HOSTILE]);
  await user.seesColumn("Messages", 'after["a.b"].n', ["–", "[1, 2]"]);
  await user.click("Columns");
  await user.click("Deselect all");
  await user.field("payload.source.db").check();
  await user.field("Another field of the value").fill("$.payload.after['a.b'][1].n");
  await user.confirm("Apply");
  await page.reload();
  await user.seesColumn("Messages", "source.db", ["null", "shop", "shop"]);
  await user.seesColumn("Messages", "$.payload.after['a.b'][1].n", ["–", "2"]);
  assert.deepEqual(await caveats(page), ["The command prints whole values instead of columns."]);
});

scenario("chosen decoders change what is shown and found, but not what is saved", async (user, page) => {
  node.fill("binary", [
    { key_base64: hex("0020000000000001"), value_base64: hex("08960112026869") },
    { key: "text", value_base64: hex("ff") },
  ]);
  await user.open("topics/binary");
  await user.click("Decoders");
  await user.field("Show keys as").selectOption({ label: "Long" });
  await user.field("Show values as").selectOption({ label: "Protobuf without a schema" });
  await user.confirm("Apply");
  await user.seesColumn("Messages", "Value", ["ff", '{"1": 150, "2": "hi"}']);
  await page.getByRole("cell", { name: "text" }).click();
  await user.sees("a long has 8 bytes");
  await page.getByRole("cell", { name: "9007199254740993" }).click();
  await user.sees("Offset 0");
  await user.click("Find all with this key", "link");
  await user.seesColumn("Messages", "Key", ["9007199254740993"]);
  assert.deepEqual(await printed(user, "offset"), [0]);
  assert.match((await caveats(page))[0], /lacks the chosen decoder/);
  const [saved] = JSON.parse((await user.download("JSON")).text);
  assert.deepEqual([saved.key_hex, saved.value_hex], ["0020000000000001", "08960112026869"]);
});

/** Starts a second node. Returns a function that stops it. */
function join(first) {
  const words = ["serve", "--join", first.address, "--listen", "127.0.0.1:0", "--data", "second"];
  const child = spawn(process.env.KLAMM, words, { cwd: first.directory, stdio: "ignore" });
  const exited = once(child, "exit");
  return (signal) => (child.kill(signal), exited);
}

scenario("an offline partition does not look like lost messages", async (user, page) => {
  const first = await new Broker().start();
  let stopSecond = join(first);
  try {
    // It succeeds when the second node has joined.
    await eventually(() => first.shell("klamm topic create probe --replication-factor 2"));
    first.shell("klamm topic create halves --partitions 2 --replication-factor 1");
    first.produce(
      "halves",
      numbered(range(60)).map((it, n) => ({ ...it, partition: n % 2 })),
    );
    await user.open("topics/halves", first.url);
    await user.sees("50 messages");
    await stopSecond("SIGTERM");
    await user.sees(/Partition \d is offline/);
    const offline = Number((await page.locator(".notice b").innerText()).match(/\d/)[0]);
    await user.click("Show older");
    await user.sees("55 messages · 1 partition not read");

    await page.reload();
    const others = keys(range(60).filter((n) => n % 2 !== offline)).reverse();
    await user.seesColumn("Messages", "Key", others);
    await user.sees("This does not mean that they are lost");
    const lines = first.shell(`${await user.command()} --format '%k\\n'`);
    assert.deepEqual(lines.trim().split("\n").reverse(), others);
    assert.equal((await user.download("JSON")).name, "halves.incomplete.json");
    await user.sees("The saved file lacks");
    await find(user, "Key", "", `k${offline}`);
    await user.sees("Nothing in the other partitions");
    await user.field("Partition").selectOption(String(offline));
    await user.sees("The messages cannot be read now");

    stopSecond = join(first);
    await user.click("Read again");
    await user.seesColumn("Messages", "Key", keys([offline]));
    await page.goto("about:blank");
  } finally {
    await stopSecond("SIGKILL");
    await first.stop();
  }
});

scenario("messages are paged from the newest, the oldest, a time or an offset", async (user, page) => {
  await user.open("topics/numbers");
  await user.seesColumn("Messages", "Key", keys(range(120).reverse().slice(0, 50)));
  await user.click("Show older");
  await user.seesColumn("Messages", "Key", keys(range(120).reverse()));
  await user.field("Start").selectOption("oldest");
  await user.seesColumn("Messages", "Key", keys(range(50)));
  await user.field("Start").selectOption("time");
  const local = new Date(START + 117_000).toLocaleString("sv", { timeZone: "Europe/Vienna" });
  await page.getByLabel("Since").fill(local.replace(" ", "T").replace(/:00$/, ""));
  await page.keyboard.press("Enter");
  await user.seesColumn("Messages", "Key", keys([117, 118, 119]));
  assert.deepEqual(await printed(user), keys([117, 118, 119]));
  await user.open("topics/numbers?from=offset&offset=7&partition=1");
  await eventually(async () => assert.deepEqual((await user.column("Messages", "Offset")).slice(0, 2), ["7", "8"]));
});

scenario("messages are found by text, key, field and header", async (user, page) => {
  await user.open("topics/numbers");
  await find(user, "Text", "", "T39");
  await listsAndPrints(user, keys([119, 79, 39]));
  await user.sees("searched 120 of 120");
  assert.equal(await page.locator("mark").count(), 3);
  assert.deepEqual(await caveats(page), []);
  await find(user, "Field", "tag", "t3");
  await listsAndPrints(user, keys([83, 43, 3]));
  await find(user, "Header", "trace", "h11");
  await user.seesColumn("Messages", "Key", keys([11]));
  await find(user, "Key", "", "k7");
  await listsAndPrints(user, keys([7]));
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

  const json = (await user.download("JSON")).text;
  const csv = (await user.download("CSV")).text;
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

scenario("one entry selects exactly one hour, which shows its own offset from UTC", async (user, page) => {
  const times = ["07-01T08:59:59.999", "07-01T09:00:00", "07-01T09:59:59.500", "07-01T10:00:00", "12-01T10:00:00"];
  node.shell("klamm topic create hours --config retention.ms=-1");
  node.produce(
    "hours",
    times.map((it, n) => ({ key: `k${n}`, value: "", timestamp: Date.parse(`2024-${it}Z`) })),
  );
  await user.open("topics/hours");
  await user.seesColumn("Messages", "Key", keys([4, 3, 2, 1, 0]));
  assert.deepEqual((await user.column("Messages", "Time ")).slice(0, 2), [
    "2024-12-01 11:00:00.000 +01:00",
    "2024-07-01 12:00:00.000 +02:00",
  ]);
  await user.click("Time range and options");
  await page.getByLabel("Since").fill("2024-07-01T11:00");
  await page.getByLabel("Until").fill("2024-07-01T12:00");
  await page.keyboard.press("Enter");
  await listsAndPrints(user, keys([2, 1]));
  await page.getByRole("columnheader", { name: "Time +02:00" }).waitFor();

  // Typing passes through dates that are invalid or far away.
  const before = page.url();
  await page.getByLabel("Since").focus();
  await page.keyboard.type("06302024");
  assert.equal(page.url(), before);
  await page.keyboard.press("Enter");
  await listsAndPrints(user, keys([2, 1, 0]));
  assert.match(await user.command(), /--since 2024-06-30T09:00:00Z/);
});

scenario("in CSV, a whole value stays a number, and a null field is an empty cell", async (user) => {
  node.fill(
    "amounts",
    ["19.90", "-5.10", "007", '{"a":null,"b":"null"}'].map((value) => ({ value })),
  );
  await user.open("topics/amounts?from=oldest&columns=a%0Ab");
  await user.sees("19.90");
  const lines = (await user.download("CSV")).text.trimEnd().split("\r\n").slice(1);
  assert.deepEqual(
    lines.map((it) => it.split(",").slice(5, 7).join()),
    ["19.90,", "-5.10,", `"'007",`, ',"null"'],
  );
});
