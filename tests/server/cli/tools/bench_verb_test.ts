import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { BenchConnection } from "../../../../server/cli/tools/bench_verb.ts";
import { cli, withNode } from "../harness.ts";

for (const mode of ["put", "get", "mixed", "scan"]) {
  Deno.test(`bench --mode ${mode} counts what it sent, and nothing fails`, async () => {
    await withNode(async (run) => {
      const sizes = ["--keys", "50", "--requests", "200", "--connections", "4"];
      const outcome = await run(["bench", "--mode", mode, ...sizes, "-o", "json"]);
      equal(outcome.exitCode, 0, outcome.stderr);
      const found = JSON.parse(outcome.stdout);
      equal(found.requests, 200);
      equal(found.failed, 0);
      ok(found.p50Ms > 0 && found.p50Ms <= found.maxMs);
      deepEqual((await run(["list", "--count"])).stdout, "0\n");
    });
  });
}

Deno.test("bench refuses two lengths, and a server that is not there", async () => {
  equal((await cli(["bench", "--seconds", "1", "--requests", "1"])).exitCode, 2);
  match((await cli(["bench", "--url", "http://127.0.0.1:1"])).stderr, /^ankylo: unreachable: /);
});

/** Answers a request with bytes, cut into pieces. */
async function answered(answer: string, pieceLength: number, requestCount = 1) {
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const serve = async () => {
    using connection = await listener.accept();
    const bytes = new TextEncoder().encode(answer);
    for (let count = 0; count < requestCount; count++) {
      await connection.read(new Uint8Array(10));
      for (let start = 0; start < bytes.length; start += pieceLength) {
        await connection.write(bytes.subarray(start, start + pieceLength));
      }
    }
  };
  const serving = serve();
  const connection = await BenchConnection.open(new URL(`http://127.0.0.1:${listener.addr.port}`));
  try {
    const answers = [];
    for (let count = 0; count < requestCount; count++) {
      answers.push(await connection.send(new TextEncoder().encode("GET")));
    }
    return answers;
  } finally {
    connection.close();
    await serving.catch(() => {});
  }
}

const answers = [
  { text: "HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nhello", want: { status: 200, size: 5 } },
  { text: "HTTP/1.1 404 Not\r\nContent-Length: 0\r\n\r\n", want: { status: 404, size: 0 } },
  { text: "HTTP/1.1 304 Not\r\netag: x\r\n\r\n", want: { status: 304, size: 0 } },
  {
    text:
      "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n3\r\nabc\r\nA\r\n0123456789\r\n0\r\n\r\n",
    want: { status: 200, size: 13 },
  },
];
for (const { text, want } of answers) {
  for (const pieceLength of [1, 7, 1_000]) {
    const name = `${want.status} of ${want.size} bytes in pieces of ${pieceLength}`;
    Deno.test(`BenchConnection.send() reads a ${name}, twice`, async () => {
      deepEqual(await answered(text, pieceLength, 2), [want.status, want.status]);
    });
  }
}

for (const text of ["SSH-2.0\r\n\r\n", "HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nhel"]) {
  Deno.test(`BenchConnection.send() refuses ${JSON.stringify(text)}`, async () => {
    await rejects(() => answered(text, 1_000), TypeError);
  });
}
