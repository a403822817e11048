// Replaces keys and values that have a registered schema by their JSON.
//
// Records are read as bytes, because `encoding=schema` rewrites JSON and omits what is stored. Only the offsets of records that name a
// schema are read again with that encoding.

import { Problem, lines, path } from "../api.js";
import { encode } from "../record.js";
import { fieldsOf, jsonText } from "./json.js";

/** @typedef {import("./bytes.js").StoredRecord} StoredRecord */

/** In base64, a zero byte and an id, or a one and a GUID. */
const PREFIX = /^A[A-Za-f][^=]{5}/;
const HEADER = /^__(key|value)_schema_id$/;

/**
 * A value that cannot be decoded stays as it is.
 * @param {string} topic
 * @param {StoredRecord[]} records
 * @param {AbortSignal} signal
 * @returns {Promise<void>}
 */
export async function decodeValues(topic, records, signal) {
  const framed = records.filter(({ key, value, headers }) => PREFIX.test(key ?? "") || PREFIX.test(value ?? "") || headers.some(([name]) => HEADER.test(name)));
  for (const partition of new Set(framed.map((record) => record.partition))) {
    try {
      await decodePartition(topic, partition, framed.filter((record) => record.partition === partition), signal);
    } catch (error) {
      // The records may have been deleted meanwhile.
      if (!(error instanceof Problem) || error.retryable) throw error;
    }
  }
}

/**
 * @param {string} topic
 * @param {number} partition
 * @param {StoredRecord[]} records in the order of their offsets
 * @param {AbortSignal} signal
 * @returns {Promise<void>}
 */
async function decodePartition(topic, partition, records, signal) {
  const byOffset = new Map(records.map((record) => [record.offset, record]));
  const end = records[records.length - 1].offset + 1;
  for (let offset = records[0].offset; offset < end; ) {
    const query = { offset, max_records: Math.min(end - offset, 10_000), encoding: "schema", decode_keys: true };
    const read = await lines(path(["topics", topic, "partitions", partition, "records"], query), signal);
    if (read.length === 0) return;
    for (const line of read) {
      const decoded = JSON.parse(line);
      offset = decoded.offset + 1;
      const record = byOffset.get(decoded.offset);
      if (!record) continue;
      const key = typeof decoded.key === "string" ? encode(decoded.key) : record.key;
      if (key !== record.key) Object.assign(record, { storedKey: record.key, key });
      if (decoded.schema_id === undefined) continue;
      const exact = fieldsOf(encode(line)).get("value");
      if (exact) Object.assign(record, { schemaId: decoded.schema_id, stored: record.value, value: encode(jsonText(exact)) });
    }
  }
}
