// Producing a message again, the command under the form, and downloads as input of `klamm produce`.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { HOSTILE, eventually, node, range, scenario } from "./harness.js";

const content = (record) => ({ ...record, offset: 0, timestamp: 0 });
const base64 = (...bytes) => Buffer.from(bytes).toString("base64");
const register = async (subject, schemaType, schema) =>
  (await node.http("POST", `subjects/${subject}/versions`, { schemaType, schema })).id;

const chooseFormat = (user, side, name) =>
  user.page
    .getByRole("group", { name: `Format of the ${side}` })
    .getByRole("button", { name })
    .click();

async function produceAgain(user, topic, position) {
  await user.open(`topics/${topic}?message=${position}`);
  await user.click("Produce again", "link");
  await user.field("Partition").waitFor();
}

/** Sends the form, runs its command, and returns the record that both have written. */
async function sendBothWays(user, topic) {
  const position = (it) => `${it.partition}:${it.offset}`;
  const before = new Set(node.records(topic).map(position));
  const added = () => node.records(topic).filter((it) => !before.has(position(it)));
  await user.click("Produce");
  await eventually(() => assert.equal(added().length, 1));
  await user.sees("Written to partition");
  node.shell(await user.command());
  const [ofForm, ofCommand] = added().map(content);
  assert.deepEqual(ofCommand, ofForm);
  return ofForm;
}

scenario("produce again keeps the partition, the bytes of the key, headers and tombstones", async (user) => {
  const headers = [
    { key: "a", value: "1\r\n2" },
    { key: "a", value: null },
    { key: HOSTILE, value_base64: "/wA=" },
    { key: "", value: "" },
  ];
  const keys = [{ key: "customer-42" }, { key_base64: "AP8=" }, { key: ' {"id": 1}\r\n' }, { key: "" }];
  // Every key is in each partition, so no partitioner can find them all.
  node.fill(
    "again",
    [0, 1].flatMap((partition) => keys.map((key, at) => ({ ...key, partition, headers, value: at ? null : "gold" }))),
    2,
  );
  for (const original of node.records("again")) {
    await produceAgain(user, "again", `${original.partition}:${original.offset}`);
    await chooseFormat(user, "value", "Null");
    assert.deepEqual(await sendBothWays(user, "again"), { ...content(original), value: null });
  }
});

scenario("an edited key chooses its own partition, unless the user has chosen one", async (user) => {
  node.fill("moved", [{ key: "k", value: null, partition: 2 }], 3);
  const partition = (expected) =>
    eventually(async () => assert.equal(await user.field("Partition").inputValue(), expected));
  await produceAgain(user, "moved", "2:0");
  await partition("2");
  assert.equal((await sendBothWays(user, "moved")).value, null);
  await user.field("Key").fill("other");
  await partition("");
  await user.field("Key").fill("k");
  await partition("2");
  await user.field("Partition").selectOption("0");
  await user.field("Key").fill("other");
  assert.equal((await sendBothWays(user, "moved")).partition, 0);
});

scenario("produce again keeps the version of a key and the message of an edited value", async (user) => {
  const messages = 'syntax = "proto3"; message A { int32 n = 1; } message B { int32 n = 2; }';
  const keyId = await register("events-key", "AVRO", '"int"');
  await register("events-key", "AVRO", '"long"');
  const valueId = await register("events-value", "PROTOBUF", messages);
  const value = (n) => [0, 0, 0, 0, valueId, 2, 2, 0x10, n];
  node.fill("events", [{ key_base64: base64(0, 0, 0, 0, keyId, 2), value_base64: base64(...value(5)) }]);
  const [original] = node.records("events");
  await produceAgain(user, "events", "0:0");
  await chooseFormat(user, "key", "Null");
  await chooseFormat(user, "key", "Schema");
  await user.field("Value").fill('{"n": 6}');
  const edited = String.fromCharCode(...value(6));
  assert.deepEqual(await sendBothWays(user, "events"), { ...content(original), value: edited });
});

scenario("the command under the form writes and rejects what the form does", async (user) => {
  await register("typing-key", "AVRO", '"string"');
  const id = await register("typing-value", "JSON", "{}");
  node.fill("typing", []);
  await user.open("topics/typing/produce");
  await user.field("Key").fill("ann");
  for (const json of ['{"z":123456789012345678901,"a":"\\n \'$x"}', '"text"', '"[1]"', "null", "1.50"]) {
    await user.field("Value").fill(` ${json}\n`);
    assert.equal((await sendBothWays(user, "typing")).value, String.fromCharCode(0, 0, 0, 0, id) + json);
  }
  user.expected.push("422");
  for (const [format, text, reason] of [
    ["Schema", "text", "not valid JSON"],
    ["Hex", "68 6", "pairs of hexadecimal digits"],
  ]) {
    await chooseFormat(user, "value", format);
    await user.field("Value").fill(text);
    await user.click("Produce");
    await user.sees(reason);
    const command = await user.command();
    assert.throws(() => node.shell(command), new RegExp(reason));
  }
});

scenario("a download restores its messages", async (user, page) => {
  const headers = [
    { key: "a", value: '{"b": 1.50}' },
    { key: "a", value_base64: "/w==" },
    { key: "b", value: null },
  ];
  const values = [' {"z": 123456789012345678901,\r\n"a": 1}\n', "null", "", null, HOSTILE];
  const records = values.map((value, at) => ({ key_base64: base64(0xff, at), value, headers, timestamp: at }));
  node.fill("saved", records);
  node.fill("restored", []);
  await user.open("topics/saved?from=oldest");
  await user.sees("5 messages");
  const [file] = await Promise.all([page.waitForEvent("download"), user.click("Download as JSON")]);
  node.shell("klamm produce restored --input json", readFileSync(await file.path()));
  const all = (topic) => node.records(topic).map((it) => ({ ...it, topic: "" }));
  assert.deepEqual(all("restored"), all("saved"));
});

scenario("an edit keeps the other line breaks, and an unused header row is not sent", async (user, page) => {
  node.fill("edited", [{ key: "a\r\nb", value: "one\r\ntwo\nthree\rfour", headers: [{ key: "h", value: "1\r\n2" }] }]);
  await produceAgain(user, "edited", "0:0");
  await user.field("Key").fill("a\nb\nc");
  await user.field("Value").press("Control+Home");
  await user.field("Value").press("ArrowDown");
  await page.keyboard.type("2:");
  await user.field("Value of header 1").press("End");
  await page.keyboard.type("3");
  await user.click("Add header");
  const { key, value, headers } = await sendBothWays(user, "edited");
  assert.deepEqual(
    [key, value, headers],
    ["a\r\nb\r\nc", "one\r\n2:two\nthree\rfour", [{ key: "h", value: "1\r\n23" }]],
  );
});

scenario("a double click or a held key produces one message", async (user, page) => {
  node.fill("once", []);
  await user.open("topics/once/produce");
  await user.field("Value").fill("v");
  const button = page.getByRole("button", { name: "Produce" });
  await button.evaluate((it) => [1, 2].forEach(() => it.form.requestSubmit()));
  await user.sees("at offset 0");

  // The first request is over before the second click or key press.
  await button.hover();
  for (const clickCount of [1, 2]) {
    await page.mouse.down({ clickCount });
    await page.mouse.up({ clickCount });
    await user.sees("at offset 1");
  }
  await user.field("Value").focus();
  await page.keyboard.down("Control");
  for (let presses = 0; presses < 2; presses++) {
    await page.keyboard.down("Enter");
    await user.sees("at offset 2");
  }
  await page.keyboard.up("Enter");
  await page.keyboard.up("Control");
  assert.equal(node.records("once").length, 3);
});

scenario("the form warns of a topic whose keys are spread, and growth says how many keys move", async (user) => {
  node.fill(
    "spread",
    range(60).map((n) => ({ key: `k${n}`, value: "v", partition: n % 3 })),
    3,
  );
  await user.open("topics/spread/produce");
  await user.field("Key").fill("k1");
  await user.click("Produce");
  await user.sees("different partitioners");
  await user.click("Partitions", "link");
  await user.click("Add partitions");
  await user.sees(/About \d+ % of the keys of spread move/);
});
