// Whatever clients keep open, a real process stays within its memory limit and serves ordinary requests.
import { equal, ok } from "node:assert/strict";
import { residentMebibytes } from "../bench/process_meter.ts";
import { certificates, hasOpenssl } from "../support/certificates.ts";
import { freePorts } from "../support/free_ports.ts";
import { ServerProcess } from "../support/server_process.ts";
import { isSweep, numbersTo } from "../support/share.ts";

/** Something that a client keeps open, each on its own connection. */
interface Kind {
  /** Returns the request, which may be empty. */
  request(at: number): string;
  readonly count: number;
  /** At least so many must be admitted by a node with one shard and no workers. */
  readonly admittedCountMin?: number;
  /** Set if an admitted request gets no response. */
  readonly isSilent?: boolean;
  readonly port?: "etcd";
  readonly isTls?: boolean;
  /** Set if large values are stored under `large/` first. */
  readonly needsValues?: boolean;
}

const limitMebibytes = 512;
/** These resident pages do not count, because the kernel reclaims them before it kills. */
const executableMebibytes = 40;
const encoder = new TextEncoder();
const get = (path: string): string => `GET ${path} HTTP/1.1\r\nhost: 127.0.0.1\r\n\r\n`;
const post = (path: string, body = ""): string =>
  `POST ${path} HTTP/1.1\r\nhost: 127.0.0.1\r\ncontent-length: ${body.length}\r\n\r\n${body}`;
/** A protobuf `Watch` of a key that is one string. */
const kvWatch = (at: number): string => `\n\x09\n\x07\x02${10_000 + at}\0`;

const kinds: Readonly<Record<string, Kind>> = {
  "watches": {
    request: (at) => get(`/v1/watch?prefix=w/${at}/`),
    count: 10_000,
    admittedCountMin: 2_500,
  },
  "watches over TLS": {
    request: (at) => get(`/v1/watch?key=w/${at}`),
    count: 10_000,
    admittedCountMin: 2_000,
    isTls: true,
  },
  "unread initial states": {
    request: () => get("/v1/watch?prefix=large/&initial"),
    count: 300,
    needsValues: true,
  },
  "unread exports": {
    request: () =>
      get("/v1/kv?prefix=large/").replace("\r\n", "\r\naccept: application/x-ndjson\r\n"),
    count: 256,
    needsValues: true,
  },
  "Deno KV watches": { request: (at) => post("/v2/watch", kvWatch(at)), count: 10_000 },
  "long polls": { request: (at) => get(`/v1/kv/w/${at}?wait=5m`), count: 10_000, isSilent: true },
  "queue waiters": {
    request: (at) => post(`/v1/queue/q${at}/take?wait=5m`),
    count: 10_000,
    isSilent: true,
  },
  "etcd watches": {
    request: (at) => post("/v3/watch", `{"create_request":{"key":"${btoa(`w/${at}`)}"}}`),
    count: 4_096,
    port: "etcd",
  },
  "etcd connections over TLS": {
    request: () => get("/version"),
    count: 4_096,
    port: "etcd",
    isTls: true,
  },
  "etcd lock waiters": {
    request: (at) => post("/v3/lock/lock", `{"name":"${btoa(`l${at % 64}`)}","lease":${at}}`),
    count: 4_000,
    port: "etcd",
    isSilent: true,
  },
  "idle connections": { request: () => get("/livez"), count: 19_000 },
  "idle connections over TLS": { request: () => get("/livez"), count: 19_000, isTls: true },
};

const setups: Readonly<Record<string, readonly string[]>> = {
  "one shard": ["--http-workers", "0"],
  "2 workers": ["--http-workers-always", "--http-workers", "2"],
  "64 shards": ["--http-workers", "0", "--shards", "64"],
};

for (const [name, kind] of Object.entries(kinds)) {
  for (const [setup, flags] of Object.entries(setups)) {
    Deno.test(`${name} with ${setup} stay within the memory limit`, {
      ignore: Deno.build.os !== "linux" || (kind.isTls && !hasOpenssl) ||
        !(isSweep || (name === "watches" && setup === "one shard")),
    }, async () => {
      await using stack = new AsyncDisposableStack();
      const node = await startNode(stack, { flags, isTls: kind.isTls });
      const large = crypto.getRandomValues(new Uint8Array(50_000)).toHex().repeat(10);
      for (const at of numbersTo(kind.needsValues ? 30 : 0)) {
        await node.send(`/v1/kv/large/${at}`, { method: "PUT", body: large });
      }
      if (name === "etcd lock waiters") {
        await inParallel(kind.count, (ID) => {
          const init = { method: "POST", body: JSON.stringify({ ID, TTL: 600 }) };
          return node.send("/v3/lease/grant", init, node.ports.etcd);
        });
      }
      let [admittedCount, refusedCount] = [0, 0];
      await inParallel(kind.count, async (at) => {
        if (refusedCount >= 100) return;
        const connection = await node.connect(node.ports[kind.port ?? "api"]).catch(() => {});
        if (connection === undefined) return;
        const status = statusOf(connection, kind.request(at));
        // The response to another request paces the client.
        if (kind.isSilent) await node.send("/livez");
        admittedCount++;
        const checked = status.then((status) => {
          if (status === 200) return;
          [admittedCount, refusedCount] = [admittedCount - 1, refusedCount + Number(status > 0)];
          if (status > 0) connection.close();
        });
        if (!kind.isSilent) await checked;
      });
      const admittedCountMin = setup === "one shard" ? kind.admittedCountMin ?? 1 : 1;
      ok(admittedCount >= admittedCountMin, `${admittedCount} were admitted`);

      await inParallel(3_000, async (at) => {
        await node.send(`/v1/kv/k/${at}`, { method: "PUT", body: large.slice(at, at + 4_000) });
        await node.send(`/v1/kv/k/${at}`);
      });
      for (const at of numbersTo(40)) {
        await node.send(`/v1/kv/later/${at}`, { method: "PUT", body: large });
      }
      await node.send("/v1/kv?prefix=later/");
      const peakMebibytes = residentMebibytes(node.pid, "VmHWM") -
        executableMebibytes;
      ok(peakMebibytes < limitMebibytes, `${peakMebibytes} MiB`);
      ok(!node.output().includes("connections_dropped"), node.output());
    });
  }
}

async function startNode(
  stack: AsyncDisposableStack,
  { flags, isTls = false }: { readonly flags: readonly string[]; readonly isTls?: boolean },
) {
  const folder = Deno.makeTempDirSync();
  stack.defer(() => Deno.removeSync(folder, { recursive: true }));
  const tls = isTls ? await certificates("node", "IP:127.0.0.1") : undefined;
  if (tls) {
    for (const part of ["cert", "key"] as const) {
      Deno.writeTextFileSync(`${folder}/${part}`, tls[part]);
    }
  }
  const [api, peer, etcd] = freePorts(3);
  const server = await ServerProcess.start({
    dataDirectory: `${folder}/data`,
    listen: `127.0.0.1:${api}`,
    denoFlags: ["-A"],
    arguments: [
      ...["--memory-limit", `${limitMebibytes}MiB`, "--etcd-listen", `127.0.0.1:${etcd}`, ...flags],
      ...["--peer-listen", `127.0.0.1:${peer}`],
      ...tls ? ["--tls-cert", `${folder}/cert`, "--tls-key", `${folder}/key`] : [],
    ],
  });
  stack.defer(() => server.kill());
  const caCerts = tls ? [tls.ca] : [];
  const client = stack.use(Deno.createHttpClient({ caCerts }));
  return {
    pid: server.pid,
    ports: { api, etcd },
    output: (): string => server.output,
    async connect(port: number): Promise<Deno.Conn> {
      const address = { hostname: "127.0.0.1", port };
      return stack.use(
        await (tls ? Deno.connectTls({ ...address, caCerts }) : Deno.connect(address)),
      );
    },
    /** Repeats a request only if its connection is closed for being idle, which may happen while its body arrives. */
    async send(path: string, init: RequestInit = {}, port = api): Promise<string> {
      const url = `${tls ? "https" : "http"}://127.0.0.1:${port}${path}`;
      const headers = { "ankylo-timeout": "1m", "accept-encoding": "identity" };
      for (let attemptCount = 1;; attemptCount++) {
        const response = await fetch(url, { ...init, headers, client }).catch((error) => {
          if (attemptCount === 1_000) throw error;
        });
        if (response === undefined) continue;
        const text = await response.text();
        const isClosing = response.status === 503 && text.includes("closing the connection");
        if (isClosing && attemptCount < 1_000) continue;
        equal(response.status, 200, text);
        return text;
      }
    },
  };
}

/** Sends a request, and reads only its status. Returns 0 if the connection ends first. */
async function statusOf(connection: Deno.Conn, request: string): Promise<number> {
  const head = new Uint8Array(12);
  try {
    await connection.write(encoder.encode(request));
    await connection.read(head);
  } catch {
    return 0;
  }
  return Number(new TextDecoder().decode(head.subarray(9))) || 0;
}

async function inParallel(count: number, work: (at: number) => Promise<unknown>): Promise<void> {
  const numbers = numbersTo(count).values();
  await Promise.all(
    numbersTo(32).map(async () => {
      for (const at of numbers) await work(at);
    }),
  );
}
