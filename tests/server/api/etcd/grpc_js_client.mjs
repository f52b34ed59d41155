/**
 * Calls the etcd port in its argument with grpc-js, and prints what it saw. It uses `tests/packages.lock`.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { once } from "node:events";
import process from "node:process";

// A literal would be resolved with the main lockfile.
const specifier = "npm:@grpc/grpc-js@1.14.7";
const { Client, credentials } = await import(specifier);

const client = new Client(process.argv[2], credentials.createInsecure(), {
  "grpc.enable_http_proxy": 0,
});
const same = (bytes) => bytes;
const start = (method, bytes, done) =>
  client.makeUnaryRequest(`/etcdserverpb.KV/${method}`, same, same, bytes, done);
const call = (method, bytes) =>
  new Promise((resolve) => start(method, bytes, (error, response) => resolve(error ?? response)));
const watch = () => client.makeBidiStreamRequest("/etcdserverpb.Watch/Watch", same, same);
const [a, b] = [Buffer.of(10, 1, 97), Buffer.of(10, 1, 98)];

const watches = Array.from({ length: 300 }, watch);
for (const one of watches) one.write(Buffer.of(10, 3, ...a));
await Promise.all(watches.map((one) => once(one, "data")));

const cancelled = Array.from({ length: 200 }, () => start("Range", a, () => {}));
await new Promise((resolve) => setImmediate(resolve));
for (const one of cancelled) one.cancel();

const value = Buffer.alloc(2 ** 20, "large");
await call("Put", Buffer.concat([b, Buffer.of(18, 0x80, 0x80, 0x40), value]));
const events = Promise.all(watches.map((one) => once(one, "data")));
await call("Put", a);
const eventCount = (await events).length;

watches[0].write(Buffer.alloc(100_000));
const [{ code: streamCode }] = await once(watches[0], "error");
const hasValue = (await call("Range", b)).includes(value);
const { details } = await call("Put", Buffer.of());
process.stdout.write(
  JSON.stringify({ eventCount, streamCode, hasValue, details }),
  () => process.exit(),
);
