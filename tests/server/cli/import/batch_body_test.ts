import { deepEqual, equal } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { batchBody, batchOperationOf } from "../../../../server/cli/import/batch_body.ts";
import { type Change, changeOf } from "../../../../server/cli/import/changes.ts";
import { withNode } from "../harness.ts";

const verbatim = [
  '{"a":1234.50,"b":[-0,1E5,9007199254740993],"c":"é\\n\\""}',
  '{"__proto__":{}}',
  "[]",
];
const others = [
  '{"b":1,"2":2}',
  '{"a":1,"a":2}',
  '{"a": 1}',
  '{"a":1e999}',
  '{"a":"\\u0041\\/"}',
  "[".repeat(70) + "]".repeat(70),
  "[] ",
  "1",
];

Deno.test("a batch has a document as JSON only if the server would store it unchanged", () => {
  const contentType = "application/json";
  const context = { keyPrefix: "", nowMs: 0, contentTypeOf: () => contentType, note() {} };
  for (const value of [...verbatim, ...others]) {
    const operation = batchOperationOf(
      changeOf({ key: "k", value, contentType }, context) as Change,
    );
    const fields = verbatim.includes(value)
      ? `"value":${value}`
      : `"valueBase64":"${Buffer.from(value).toBase64()}","contentType":"${contentType}"`;
    const text = `{"op":"set","key":"k",${fields}}`;
    equal(
      Buffer.from(batchBody([operation, operation])).toString(),
      `{"operations":[${text},${text}]}`,
    );
  }
});

Deno.test("import stores the bytes of each document, however it is sent", () =>
  withNode(async (run) => {
    const documents = [...verbatim, ...others];
    const rows = documents.map((text, at) =>
      `k${at},"${text.replaceAll('"', '""')}",application/json\n`
    );
    // The server parses a batch in full if it starts with many other operations.
    for (
      const start of [
        "",
        Array.from({ length: 200 }, (_, at) => `t${at},x,text/plain\n`).join(""),
      ]
    ) {
      const stdin = Buffer.from(`key,value,contentType\n${start}${rows.join("")}`);
      const { exitCode, stderr } = await run(["import", "-"], { stdin });
      equal(exitCode, 0, stderr);
      const stored: string[] = [];
      for (const at of documents.keys()) stored.push((await run(["get", `k${at}`])).stdout);
      deepEqual(stored, documents);
    }
  }));
