/**
 * The application that `clients_part.ts` measures, on any runtime: `client_program SYSTEM PORT MODULE USER SECRET`.
 * It connects with TLS, and needs the server's CA in `NODE_EXTRA_CA_CERTS` or `DENO_CERT`.
 *
 * It prints the port of its web server, which makes one get per request. Then it runs a load for each input line
 * `OPERATION CALLERS SECONDS`, and prints the rate. It ends with its input.
 *
 * @module
 */
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import process from "node:process";
import { createInterface } from "node:readline";

interface Store {
  get(key: string): Promise<typeof value>;
  put(key: string): Promise<unknown>;
}

const [system, port, specifier, username, password] = process.argv.slice(2);
const host = "127.0.0.1";
const keyCount = 1_000;
/** 256 bytes as JSON. */
const value = { name: "n", text: "x".repeat(234) };
const randomKey = (): string => `bench/${Math.floor(Math.random() * keyCount)}`;

async function open(): Promise<Store> {
  const library = await import(specifier);
  if (system === "redis") {
    const db = new library.Redis(Number(port), host, { username, password, tls: {} });
    return {
      get: async (key) => JSON.parse(await db.get(key)),
      put: (key) => db.set(key, JSON.stringify(value)),
    };
  }
  if (system === "etcd") {
    const db = new library.Etcd3({
      // Node.js does not accept an IP address as the server name of a TLS connection.
      hosts: `https://localhost:${port}`,
      credentials: { rootCertificate: readFileSync(process.env.NODE_EXTRA_CA_CERTS ?? "") },
      auth: { username, password },
    });
    return {
      get: (key) => db.get(key).json(),
      put: (key) => db.put(key).value(JSON.stringify(value)).exec(),
    };
  }
  if (system === "postgres") {
    const db = new library.Pool({
      host,
      port,
      user: username,
      password,
      ssl: true,
      idleTimeoutMillis: 0,
    });
    await db.query("create table kv (key text primary key, value jsonb)");
    const select = "select value from kv where key = $1";
    const upsert = "insert into kv values ($1, $2) on conflict (key) do update set value = $2";
    return {
      get: async (key) =>
        (await db.query({ name: "get", text: select, values: [key] })).rows[0].value,
      put: (key) => db.query({ name: "put", text: upsert, values: [key, value] }),
    };
  }
  const db = library.connect(`https://${host}:${port}`, { token: password });
  return { get: (key) => db.get(key), put: (key) => db.set(key, value) };
}

async function get(): Promise<typeof value> {
  const found = await store.get(randomKey());
  if (found.text !== value.text) throw new Error("Cannot measure: a get returned another value");
  return found;
}

const store = await open();
for (let first = 0; first < keyCount; first += 50) {
  await Promise.all(Array.from({ length: 50 }, (_, at) => store.put(`bench/${first + at}`)));
}
const web = createServer(async (_, response) => response.end(JSON.stringify(await get())));
await once(web.listen(0, host), "listening");
process.stdout.write(`${(web.address() as AddressInfo).port}\n`);

for await (const line of createInterface({ input: process.stdin })) {
  const [operation, callerCount, seconds] = line.split(" ");
  const call = operation === "get" ? get : () => store.put(randomKey());
  const startMs = performance.now();
  const endMs = startMs + 1_000 * Number(seconds);
  let count = 0;
  await Promise.all(Array.from({ length: Number(callerCount) }, async () => {
    for (; performance.now() < endMs; count++) await call();
  }));
  process.stdout.write(`${1_000 * count / (performance.now() - startMs)}\n`);
}
process.exit(0);
