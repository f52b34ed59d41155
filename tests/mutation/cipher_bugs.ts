/**
 * Bugs that are easy to make in the encryption of tables, manifests and the log.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const ring = ["tests/storage/env/key_ring_test.ts"];
const tree = ["tests/storage/engine_keys_test.ts"];
const worker = ["tests/storage/compaction/executor_worker_test.ts"];
const log = ["tests/consensus/log/node_log_keys_test.ts"];

/** The table. */
export const cipherBugs: readonly PlantedBug[] = [
  {
    name: "cipher: a nonce is only the position",
    file: "storage/env/key_ring.ts",
    find: "  nonce.set(random, 4);\n",
    replace: "",
    tests: log,
  },
  {
    name: "cipher: a unit opens at any position",
    file: "storage/env/key_ring.ts",
    find: "  nonceView.setUint32(0, position, true);\n",
    replace: "",
    tests: ring,
  },
  {
    name: "cipher: a key with other bytes is taken for damage",
    file: "storage/env/key_ring.ts",
    find: "fingerprintOf(key).toHex() !== fingerprint",
    replace: "false",
    tests: log,
  },
  {
    name: "cipher: the manifest is written in plain text",
    file: "storage/lsm/manifest.ts",
    find: "position: writer.position, cipher }",
    replace: "position: writer.position }",
    tests: tree,
  },
  {
    name: "cipher: VACUUM leaves tables of an old key in which nothing is dead",
    file: "storage/compaction/vacuum.ts",
    find: "ofOtherKeys?.has(table.number) === true || ",
    replace: "",
    tests: tree,
  },
  {
    name: "cipher: the compaction thread gets no keys",
    file: "storage/compaction/merger.ts",
    find: "keys: disk.keys?.list()",
    replace: "keys: undefined",
    tests: worker,
  },
  {
    name: "cipher: a frame is measured without its tag",
    file: "consensus/log/node_log.ts",
    find: "frameHeaderSizeBytes + addedBytes",
    replace: "frameHeaderSizeBytes",
    tests: log,
  },
  {
    name: "cipher: the log goes on in a segment of an old key",
    file: "consensus/log/segment.ts",
    find: " && number > this.retiredThrough",
    replace: "",
    tests: log,
  },
  {
    name: "cipher: groups that pin a segment of an old key are asked only once",
    file: "consensus/log/node_log.ts",
    find: "this.#renewAfter(Math.min(2 * delayMs, renewMsMax));",
    replace: "",
    tests: log,
  },
];
