// A transactional producer for a single node, because no command leaves a transaction open. It speaks Kafka's protocol.

import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import { eventually } from "./harness.js";

const [PRODUCE, FIND_COORDINATOR, INIT_PRODUCER_ID, ADD_PARTITIONS, END_TRANSACTION] = [0, 10, 22, 24, 26];
const TRANSACTIONAL = 0x10;

const int = (size) => (number) =>
  Buffer.from(
    BigInt.asUintN(8 * size, BigInt(number))
      .toString(16)
      .padStart(2 * size, "0"),
    "hex",
  );
const [int8, int16, int32, int64] = [1, 2, 4, 8].map(int);
const joined = (...parts) => Buffer.concat(parts);
const sized = (length, bytes) => joined(length(bytes.length), bytes);
const string = (text) => sized(int16, Buffer.from(text));
/** Only for numbers from -64 to 63. */
const varint = (number) => int8((number << 1) ^ (number >> 31));

function crc32c(bytes) {
  let crc = ~0;
  for (const byte of bytes) {
    crc ^= byte;
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0x82f63b78 : 0);
  }
  return ~crc;
}

/** `producer` has the id and the epoch. */
function batch(producer, sequence, value) {
  const record = joined(int8(0), varint(0), varint(0), varint(-1), sized(varint, Buffer.from(value)), varint(0));
  const now = int64(Date.now());
  const body = joined(
    int16(TRANSACTIONAL),
    int32(0),
    now,
    now,
    producer,
    int32(sequence),
    int32(1),
    sized(varint, record),
  );
  return joined(int64(0), sized(int32, joined(int32(-1), int8(2), int32(crc32c(body)), body)));
}

/** Returns the response without its header. */
async function call(address, api, version, ...fields) {
  const [host, port] = address.split(":");
  const socket = connect(port, host);
  socket.write(sized(int32, joined(int16(api), int16(version), int32(1), string("tests"), ...fields)));
  let response = joined();
  while (response.length < 4 || response.length < 4 + response.readInt32BE()) {
    response = joined(response, ...(await once(socket, "data")));
  }
  socket.destroy();
  return response.subarray(8);
}

/** Writes one short value to partition 0 in a new transaction. Returns the functions that end it. */
export async function beginTransaction({ address }, id, topic, value) {
  const partition = joined(int32(1), string(topic), int32(1), int32(0));
  const succeeding = (errorAt, api, version, ...fields) =>
    eventually(async () => {
      const response = await call(address, api, version, string(id), ...fields);
      assert.equal(response.readInt16BE(errorAt), 0);
      return response;
    });
  await succeeding(4, FIND_COORDINATOR, 1, int8(1));
  const producer = (await succeeding(4, INIT_PRODUCER_ID, 0, int32(600_000))).subarray(6, 16);
  await succeeding(4 + partition.length, ADD_PARTITIONS, 0, producer, partition);
  await succeeding(
    partition.length,
    PRODUCE,
    3,
    int16(-1),
    int32(10_000),
    partition,
    sized(int32, batch(producer, 0, value)),
  );
  const end = (commits) => () => succeeding(4, END_TRANSACTION, 0, producer, int8(commits));
  return { commit: end(1), abort: end(0) };
}
