import { deepStrictEqual, equal, ok, rejects } from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import { RequestError } from "../../../../server/formats/errors.ts";
import {
  closePort,
  plainError,
  Port,
  portEnds,
} from "../../../../server/transport/thread_channels/port.ts";
import { LinkError, ShardError } from "../../../../server/node/mod.ts";

function pair() {
  const fatal: unknown[] = [];
  const ends = portEnds();
  const [near, far] = ends.map((end) => new Port(end, (error) => fatal.push(error)));
  far.handle("echo", (data) => data);
  return { near, far, ends, fatal, [Symbol.dispose]: () => near.close() };
}

Deno.test("Port.call() carries plain data and bytes of any size", async () => {
  using ports = pair();
  const large = new Uint8Array(600_000).map((_, index) => index % 251);
  const all = [
    ...[undefined, null, true, "", "key", "\0\xff", "\u0100\ud800", new Map([[1n, 2]])],
    ...[0, -0, -1, 0.5, 2 ** 30 - 1, 2 ** 30, 2 ** 53, NaN, Infinity, Uint8Array.of(), large],
    { "": [large, [], large], key: undefined, ["__proto__"]: { op: false }, "\u4e00": {} },
  ];
  const found = await Promise.all(all.map((data) => ports.near.call("echo", data)));
  // A failed assertion on the data would take minutes to show the difference.
  equal(all.findIndex((data, at) => !isDeepStrictEqual(found[at], data)), -1);
});

Deno.test("Port keeps the order of notes and calls, and a turn is one message", async () => {
  using ports = pair();
  const heard: unknown[] = [];
  ports.far.handle("hear", (data) => {
    heard.push(data);
    queueMicrotask(() => heard.push("later"));
  });
  ports.near.note("hear", 1);
  await rejects(ports.near.call("hear", [new Uint8Array(20_000), () => {}]));
  await ports.near.call("hear", 2);
  deepStrictEqual(heard, [1, 2, "later", "later"]);
});

Deno.test("Port.call() rejects with the handler's error", async () => {
  using ports = pair();
  for (
    const error of [
      new ShardError("version_vacuumed", "Gone", { oldestVersion: 7 }),
      new RequestError("forbidden", "No", { key: "a" }),
      new LinkError("invalid", "No", "url"),
      new Error("Other"),
    ]
  ) {
    ports.far.handle("fail", () => Promise.reject(error));
    const found = await ports.near.call<Error>("fail").catch((error) => error);
    equal(found.constructor, error.constructor);
    deepStrictEqual({ ...found, name: found.name }, { ...error, name: error.name });
    equal(found.message, error.message);
  }
  deepStrictEqual(ports.fatal, []);
});

Deno.test("closePort() fails open calls as unknown and later ones as not sent", async () => {
  using ports = pair();
  const heard = Promise.withResolvers<void>();
  ports.far.onClose(heard.resolve);
  ports.far.handle("end", () => new Promise(() => closePort(ports.ends[1])));
  await Promise.all([
    rejects(ports.near.call("end"), { code: "outcome_unknown" }),
    rejects(ports.near.call("end", 0, { isRead: true }), { code: "stopped" }),
  ]);
  await rejects(ports.near.call("echo"), { code: "stopped" });
  await heard.promise;
});

Deno.test("Port refuses calls while the other side is far behind, and closes at too many notes", async () => {
  const port = new Port(portEnds()[0], () => {});
  const bytes = new Uint8Array(1_048_576);
  for (let count = 0; count < 65; count++) port.note("bytes", bytes);
  ok(port.isFull && !port.isClosed);
  await rejects(port.call("echo"), { code: "overloaded" });
  const drained = port.drained();
  for (let count = 0; count < 64; count++) port.note("bytes", bytes);
  ok(port.isClosed);
  await drained;
});

Deno.test("Port reaches a Worker, with messages that are larger than its ring", async () => {
  const [near, far] = portEnds();
  const module = new URL("../../../../server/transport/thread_channels/ring.ts", import.meta.url);
  // Only the ring, which loads quickly. It sends each message back: so this side answers its own calls.
  const source = `import { Ring } from "${module}";
    onmessage = ({ data }) => {
      const onMessage = (message) => ring.send([new Uint8Array(Uint32Array.of(message.length).buffer), message]);
      const ring = new Ring(data, { onMessage, onDrained() {}, onClosed() {} });
    };`;
  const worker = new Worker(URL.createObjectURL(new Blob([source])), { type: "module" });
  worker.postMessage(far);
  const port = new Port(near, () => {});
  port.handle("echo", (data) => data);
  await Promise.all([0, 1, 2].map(async (lane) => {
    for (let count = 0; count < 20; count++) {
      const bytes = new Uint8Array(count * 20_000 * lane).fill(count);
      ok(isDeepStrictEqual(await port.call("echo", bytes), bytes));
    }
  }));
  worker.terminate();
  port.close();
});

Deno.test("Port cuts a large turn into messages, so that no answer keeps all the others in memory", async () => {
  using ports = pair();
  const value = new Uint8Array(600_000);
  ports.far.handle("get", () => value);
  const found = await Promise.all(
    Array.from({ length: 10 }, () => ports.near.call<Uint8Array>("get")),
  );
  ok(found.every(({ length, buffer }) => length === 600_000 && buffer.byteLength < 2_000_000));
});

Deno.test("Port takes an urgent call while it is full", async () => {
  using ports = pair();
  Object.defineProperty(ports.near, "isFull", { value: true });
  await rejects(ports.near.call("echo", 1), { code: "overloaded" });
  equal(await ports.near.call("echo", 2, { isUrgent: true }), 2);
});

Deno.test("Port stays open while it is full for long, if its notes get through", () => {
  const due: (() => void)[] = [];
  const [near, far] = portEnds().map((end) => new Port(end, () => {}, (run) => due.push(run)));
  Object.defineProperty(near, "isFull", { value: true });
  let heardCount = 0;
  far.handle("bytes", () => heardCount++);
  const bytes = new Uint8Array(1_048_576);
  for (let count = 0; count < 70; count++) {
    near.note("bytes", bytes);
    for (const run of due.splice(0)) run();
    while (heardCount < count - 3 && due.length > 0) due.shift()?.();
  }
  ok(!near.isClosed);
  near.close();
});

Deno.test("plainError() formats the stack of an unexpected error only", () => {
  const expected = Object.defineProperty(new ShardError("overloaded", "Busy"), "stack", {
    get: () => ok(false, "the stack was read"),
  });
  deepStrictEqual([plainError(expected).message, plainError(expected).stack], ["Busy", undefined]);
  ok(plainError(new TypeError("Bug")).stack?.includes("port_test.ts"));
});
