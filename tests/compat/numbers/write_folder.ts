/**
 * Writes a data directory with indexes and counters beyond 2^53 to the file named in the first argument. Run it in a
 * checkout of the release to record. The second half of the commands is only in the log.
 *
 * @module
 */
import { transaction } from "../../support/sharding/entry_building.ts";
import { dataDirectory, TestNode } from "../../support/sharding/test_node.ts";
import { diskWith, filesOf } from "../write_folder.ts";

const options = { log: { segmentSizeBytes: 65_536, logSizeBytesMax: 1_048_576 } };
const test = await TestNode.openOn(diskWith(undefined), { options, layout: { shardCount: 2 } });
const put = (key: string, text: string, contentType = "application/json") =>
  test.run({ kind: "put", key, value: { bytes: new TextEncoder().encode(text), contentType } });

await put("u/1", '{"id":1234567890123456789}');
await test.commit({
  kind: "declare",
  declaration: { action: "create_index", prefix: "u/", fields: "id", isUnique: true },
});
while ((await test.database.catalog(test.soon)).indexes[0].wholeVersion === 0) {
  await test.clock.sleep(20);
}
await test.node.flush();
await put("u/neighbor", '{"id":1234567890123456788}');
await put("u/bom", '\ufeff{"id":7}');
await put("u/suffix", '{"id":8}', "application/ld+json");
await put("counter", "9007199254740993");
for (const [key, operand] of [["counter", 1], ["sum", 0.1], ["sum", 0.2]] as const) {
  await test.commit(transaction({ mutations: [{ op: "add", key, operand }] }));
}
const folder = {
  files: filesOf(test.disk, dataDirectory),
  writtenAtMicros: test.clock.wallMicros(),
};
await test[Symbol.asyncDispose]();
await Deno.writeFile(
  Deno.args[0],
  new Blob([JSON.stringify(folder)]).stream().pipeThrough(new CompressionStream("gzip")),
);
