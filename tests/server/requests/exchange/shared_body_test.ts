import { deepEqual, equal, fail, notEqual, ok } from "node:assert/strict";
import { SharedBody } from "../../../../server/requests/exchange/shared_body.ts";
import { answerRequests, passRequests } from "../../../../server/threads/front_requests.ts";
import { Port, portEnds } from "../../../../server/transport/thread_channels/port.ts";
import { ways } from "../../../support/server/application.ts";
import { spawnServe } from "../../../support/server_process.ts";
import { withFolder } from "../../../support/temporary_folder.ts";
import { harness, idleNode } from "../../../support/server/harness.ts";

const streamCount = 200;
const FrameType = { headers: 1, settings: 4 } as const;
const bytesOf = (text: string) => [...new TextEncoder().encode(text)];

function frame(
  type: number,
  [flags, streamId]: readonly [number, number],
  body: number[],
): number[] {
  return [0, 0, body.length, type, flags, 0, 0, streamId >> 8, streamId & 255, ...body];
}

/** Asks for a path on all streams of a new HTTP/2 connection, with a window of 0. Resolves once all answers have begun. */
async function askAndReadNothing(url: string, path: string): Promise<Deno.Conn> {
  const { hostname, port } = new URL(url);
  const connection = await Deno.connect({ hostname, port: Number(port) });
  // RFC 7541: GET and http from the static table, then path and authority as literals.
  const head = [
    0x82,
    0x86,
    4,
    path.length,
    ...bytesOf(path),
    1,
    hostname.length,
    ...bytesOf(hostname),
  ];
  const sent = [
    ...bytesOf("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"),
    ...frame(FrameType.settings, [0, 0], [0, 4, 0, 0, 0, 0]),
  ];
  for (let count = 0; count < streamCount; count++) {
    sent.push(...frame(FrameType.headers, [5, 2 * count + 1], head));
  }
  await connection.writable.getWriter().write(Uint8Array.from(sent));
  const got: number[] = [];
  let begunCount = 0;
  for await (const piece of connection.readable.values({ preventCancel: true })) {
    for (const byte of piece) {
      got.push(byte);
      if (got.length < 9 || got.length < 9 + (got[1] << 8 | got[2])) continue;
      // 0x88 is status 200.
      if (got[3] === FrameType.headers) equal(got[9], 0x88, `answer ${begunCount++}`);
      got.length = 0;
    }
    if (begunCount === streamCount) break;
  }
  return connection;
}

Deno.test("SharedBody keeps the answers that strangers do not read out of the memory", {
  ignore: Deno.build.os !== "linux",
}, async () => {
  await withFolder(async (folder) => {
    await Deno.writeTextFile(`${folder}/tokens`, "secret\n");
    // Not three: the system chooses the front of a connection, and the first use of each takes memory.
    const fronts = [
      "--http-workers-always",
      "--http-workers",
      String(Math.min(1, ways.frontCount)),
    ];
    const serve = await spawnServe(folder, ["--access-token-file", `${folder}/tokens`, ...fronts]);
    const residentBytes = () =>
      1_024 *
      Number(/VmRSS:\s*(\d+)/.exec(Deno.readTextFileSync(`/proc/${serve.pid}/status`))?.[1]);
    await using ended = new AsyncDisposableStack();
    ended.defer(async () => {
      await serve.kill();
    });
    for (const [path, connectionCount] of [["/dashboard/app.js", 5], ["/metrics", 31]] as const) {
      const { length } = await (await fetch(serve.url + path)).bytes();
      ended.use(await askAndReadNothing(serve.url, path));
      const growths: number[] = [];
      for (let count = 0; count < connectionCount; count++) {
        const before = residentBytes();
        ended.use(await askAndReadNothing(serve.url, path));
        growths.push((residentBytes() - before) / streamCount);
      }
      // The median: copies grow with every connection, while the compiler and the heaps of a new node grow by
      // tens of MiB in a few steps.
      const eachBytes = growths.sort((left, right) => left - right)[connectionCount >> 1];
      ok(eachBytes < length / 2, `${path} has ${length} bytes, and an answer holds ${eachBytes}`);
    }
  });
});

Deno.test("SharedBody.answer() gives each answer the whole text, and headers of its own", async () => {
  const text = "ä".repeat(1_000);
  const body = new SharedBody("text", { contentType: "text/plain", text });
  const first = body.answer({ isHead: false, takesGzip: false });
  first.headers.append("etag", '"1"');
  equal(await first.text(), text);
  const second = body.answer({ isHead: false, takesGzip: false });
  deepEqual([...second.headers], [["content-type", "text/plain"]]);
  equal(await second.text(), text);
  const packed = body.answer({ isHead: false, takesGzip: true });
  equal(packed.headers.get("content-encoding"), "gzip");
  equal(await new Response(packed.body?.pipeThrough(new DecompressionStream("gzip"))).text(), text);
  equal(body.answer({ isHead: true, takesGzip: true }).body, null);
});

/** Connects a front to a main thread that answers with shared bodies, and notes those that the front receives. */
function frontOf(bodyAt: (path: string) => SharedBody) {
  const [front, main] = portEnds().map((end) => new Port(end, (error) => fail(String(error))));
  answerRequests(main, ({ url }) => {
    const body = bodyAt(new URL(url).pathname);
    return Promise.resolve(body.answer({ isHead: false, takesGzip: false }));
  });
  const received: string[] = [];
  const call = front.call.bind(front);
  front.call = async <Answer>(name: string, data?: unknown) => {
    const answer = await call<Answer & { body?: Uint8Array }>(name, data);
    if (answer.body !== undefined) received.push(new TextDecoder().decode(answer.body));
    return answer;
  };
  const pass = passRequests(front);
  const read = async (path: string) => await (await pass(new Request(`http://node${path}`))).text();
  return { read, received, [Symbol.dispose]: () => front.close() };
}

Deno.test("a front receives a new SharedBody once, however many requests ask for it at once", async () => {
  let body: SharedBody;
  using front = frontOf(() => body);
  for (const text of ["first", "second"]) {
    body = new SharedBody("metrics", { contentType: "text/plain", text });
    deepEqual(await Promise.all(["/", "/", "/"].map(front.read)), [text, text, text]);
  }
  deepEqual(front.received, ["first", "second"]);
});

Deno.test("a front receives each SharedBody once when requests alternate between two of one type", async () => {
  const [a, b] = ["/a", "/b"].map((text) =>
    new SharedBody(text, { contentType: "text/css", text })
  );
  using front = frontOf((path) => path === "/a" ? a : b);
  for (const path of ["/a", "/b", "/a", "/b"]) equal(await front.read(path), path);
  deepEqual(front.received, ["/a", "/b"]);
});

Deno.test("metrics that are open on a node with tokens are made once a second at most", async () => {
  let readCount = 0;
  const node = idleNode({ statistics: () => ({ disk: { readCount: ++readCount } }) });
  const h = harness({ tokens: [{ name: "a", token: "a" }], isMetricsOpen: true }, node);
  const read = async () =>
    /^ankylo_disk_reads_total \d+$/m.exec(await (await h.send("GET", "/metrics")).text())?.[0];
  const [first, second] = await Promise.all([read(), read()]);
  equal(second, first);
  h.clock.advance(999);
  equal(await read(), first);
  h.clock.advance(1);
  notEqual(await read(), first);
});
