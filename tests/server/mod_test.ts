import { deepEqual, equal, match, ok, rejects, throws } from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { type Logger, silentLogger, SystemClock } from "../../storage/env/mod.ts";
import { createServer, readConfig } from "../../server/mod.ts";
import { Fronts } from "../../server/threads/fronts.ts";
import { Port } from "../../server/transport/thread_channels/port.ts";
import { type Certificates, certificates, hasOpenssl } from "../support/certificates.ts";
import { until } from "../cluster/cluster_life.ts";
import { isLongRun } from "../support/share.ts";
import { smallNode, withNode } from "./cli/harness.ts";
import { withFolder } from "../support/temporary_folder.ts";

const local = "IP:127.0.0.1";

Deno.test("createServer() serves keys at its URL until it is stopped", async () => {
  await withNode(async (_run, server) => {
    match(server.url, /^http:\/\/127\.0\.0\.1:\d+$/);
    const put = await fetch(`${server.url}/v1/kv/a`, { method: "PUT", body: "1" });
    equal(put.status, 200);
    await put.body?.cancel();
    const get = await fetch(`${server.url}/v1/kv/a`);
    equal(await get.text(), "1");
    await server.stop();
    await rejects(() => fetch(`${server.url}/v1/kv/a`));
    await server.stop();
  });
});

Deno.test("createServer() asks for the tokens of its configuration", async () => {
  await withNode(async (_run, server) => {
    const refused = await fetch(`${server.url}/v1/kv/a`);
    equal(refused.status, 401);
    await refused.body?.cancel();
    const headers = { authorization: "Bearer s3cret" };
    const answered = await fetch(`${server.url}/v1/kv/a`, { headers });
    equal(answered.status, 404);
    await answered.body?.cancel();
  }, { accessToken: "s3cret" });
});

Deno.test("Server.reload() takes other tokens, and keeps the old ones if the file is broken", async () => {
  await withFolder(async (folder) => {
    const path = `${folder}/tokens`;
    await Deno.writeTextFile(path, "old\n");
    const lines: string[] = [];
    const logger: Logger = {
      log: (level, event, fields) => void lines.push(`${level} ${event} ${fields?.reason}`),
    };
    const flags = { dataDir: `${folder}/data`, listen: "127.0.0.1:0", accessTokenFile: path };
    const config = readConfig({ flags: { ...flags, ...smallNode } });
    const server = createServer({ config, parts: { logger } });
    await server.start();
    const status = async (token: string) => {
      const headers = { authorization: `Bearer ${token}` };
      const response = await fetch(`${server.url}/v1/kv/a`, { headers });
      await response.body?.cancel();
      return response.status;
    };
    try {
      deepEqual([await status("old"), await status("new")], [404, 401]);
      await Deno.writeTextFile(path, "two words\n");
      await server.reload();
      match(lines.at(-1) ?? "", /^error reload_failed Cannot use line 1 of /);
      deepEqual([await status("old"), await status("new")], [404, 401]);
      await Deno.writeTextFile(path, "new\n");
      await server.reload();
      match(lines.at(-1) ?? "", /^info reloaded /);
      deepEqual([await status("old"), await status("new")], [401, 404]);
    } finally {
      await server.stop();
    }
    const count = lines.length;
    await server.reload();
    equal(lines.length, count, "a stopped server reads nothing");
  });
});

Deno.test({
  name:
    "Server.reload() takes tokens whatever the peer certificate, and none that peers would refuse",
  ignore: !hasOpenssl,
  fn: () =>
    withFolder(async (folder) => {
      const [old, other, ended] = await Promise.all(
        [2, 2, -1].map((dayCount) => certificates("a", local, { dayCount })),
      );
      const replaceFiles = (texts: Certificates & { readonly tokens: string }) => {
        for (const [name, text] of Object.entries(texts)) {
          Deno.writeTextFileSync(`${folder}/${name}`, text);
        }
      };
      replaceFiles({ ...old, tokens: "first" });
      const lines: string[] = [];
      const logger: Logger = {
        log: (_level, event, fields) => {
          if (event.startsWith("reload")) {
            lines.push(`${event} ${fields?.reason ?? fields?.peerTls}`);
          }
        },
      };
      const flags = {
        ...smallNode,
        dataDir: `${folder}/data`,
        listen: "127.0.0.1:0",
        accessTokenFile: `${folder}/tokens`,
        peerTlsCert: `${folder}/cert`,
        peerTlsKey: `${folder}/key`,
        peerTlsCa: `${folder}/ca`,
      };
      const server = createServer({ config: readConfig({ flags }), parts: { logger } });
      await server.start();
      const ca = old.ca + other.ca;
      const rounds = [
        [ended, /^reloaded false,reload_failed .* expired at/],
        [{ ...other, ca: old.ca }, /^reloaded false,reload_failed .* would reject/],
        [other, /^reloaded false,reload_failed .* would reject/],
        [{ ...old, ca }, /^reloaded true$/],
        [{ ...old, ca: other.ca }, /^reloaded false,reload_failed .* would reject/],
        [{ ...other, ca }, /^reloaded true$/],
        [other, /^reloaded true$/],
      ] as const;
      try {
        for (const [round, [texts, logged]] of rounds.entries()) {
          replaceFiles({ ...texts, tokens: `token${round}` });
          await server.reload();
          match(lines.splice(0).join(), logged);
          const headers = { authorization: `Bearer token${round}` };
          equal(
            (await server.fetch(new Request(`${server.url}/v1/kv/a`, { headers }))).status,
            404,
          );
        }
      } finally {
        await server.stop();
      }
    }),
});

Deno.test({
  name: "Server.reload() shows a renewed certificate, and open watches go on",
  ignore: !hasOpenssl,
  fn: () =>
    withFolder(async (folder) => {
      const old = await certificates("a", local);
      const renewed = await certificates("a", local, { dayCount: 30 });
      const write = async ({ cert, key }: Certificates) => {
        await Deno.writeTextFile(`${folder}/cert`, cert);
        await Deno.writeTextFile(`${folder}/key`, key);
      };
      await write(old);
      const files = { tlsCert: `${folder}/cert`, tlsKey: `${folder}/key` };
      const flags = { dataDir: `${folder}/data`, listen: "127.0.0.1:0", ...files, ...smallNode };
      const server = createServer({
        config: readConfig({ flags }),
        parts: { logger: silentLogger },
      });
      await server.start();
      const { url } = server;
      const put = async ({ ca }: Certificates) => {
        using client = Deno.createHttpClient({ caCerts: [ca] });
        const response = await fetch(`${url}/v1/kv/a`, { method: "PUT", body: "1", client });
        await response.body?.cancel();
        return response.status;
      };
      const checkEnd = async ({ cert }: Certificates) => {
        const metrics = await (await server.fetch(new Request(`${url}/metrics`))).text();
        const end = Date.parse(new X509Certificate(cert).validTo) / 1_000;
        deepEqual(metrics.match(/^ankylo_certificate.*/gm), [
          `ankylo_certificate_end_time{use="api"} ${end}`,
        ]);
      };
      using client = Deno.createHttpClient({ caCerts: [old.ca] });
      try {
        await checkEnd(old);
        const watch = await fetch(`${url}/v1/watch?prefix=a`, { client });
        const events = watch.body?.pipeThrough(new TextDecoderStream()).getReader();
        equal(await put(old), 200);
        await write({ ...renewed, key: old.key });
        await server.reload();
        equal(await put(old), 200, "a broken pair of files changes nothing");
        const { hostname, port } = new URL(url);
        const slow = await Deno.connectTls({ hostname, port: Number(port), caCerts: [old.ca] });
        const head = `PUT /v1/kv/b HTTP/1.1\r\nhost: ${hostname}\r\ncontent-length: 9\r\n\r\n1`;
        await slow.write(new TextEncoder().encode(head));
        equal(await put(old), 200);
        await until("the slow request to be in work, beside this one", async () => {
          const metrics = await server.fetch(new Request(`${url}/metrics`));
          return /^ankylo_http_requests_in_work 2$/m.test(await metrics.text());
        });
        await write(renewed);
        await server.reload();
        const answer = new Uint8Array(10_000);
        const sizeBytes = await slow.read(answer) ?? 0;
        slow.close();
        match(
          new TextDecoder().decode(answer.subarray(0, sizeBytes)),
          /^HTTP\/1\.1 503 .*"code":"stopping"/s,
        );
        equal(server.url, url);
        await rejects(() => put(old));
        equal(await put(renewed), 200);
        await checkEnd(renewed);
        let text = "";
        while (text.split("event: set").length < 5) text += (await events?.read())?.value;
        await events?.cancel();
      } finally {
        await server.stop();
      }
    }),
});

Deno.test("a server that cannot listen leaves its folder free", async () => {
  await withNode(async (_run, running) => {
    await withFolder(async (folder) => {
      const flags = { dataDir: `${folder}/data`, listen: new URL(running.url).host, ...smallNode };
      const parts = { logger: silentLogger };
      const blocked = createServer({ config: readConfig({ flags }), parts });
      await rejects(() => blocked.start(), {
        message: /^Cannot listen on .*: the port is in use$/,
      });
      const config = readConfig({ flags: { ...flags, listen: "127.0.0.1:0" } });
      const second = createServer({ config, parts });
      await second.start();
      await second.stop();
    });
  });
});

Deno.test("a server holds file descriptors back as soon as it has started", {
  ignore: Deno.build.os !== "linux",
}, async () => {
  await withNode((_run, _server, folder) => {
    const data = Deno.realPathSync(`${folder}/data`);
    const held = [...Deno.readDirSync("/proc/self/fd")].filter(({ name }) => {
      try {
        return Deno.readLinkSync(`/proc/self/fd/${name}`) === data;
      } catch {
        // Another thread has closed it.
        return false;
      }
    });
    ok(held.length >= 64, `${held.length} are held`);
    return Promise.resolve();
  });
});

Deno.test("a server that is not started has no URL and nothing to stop", async () => {
  const server = createServer({ config: readConfig({}) });
  throws(() => server.url, TypeError);
  deepEqual(await server.stop(), undefined);
});

Deno.test("a first member that waits for others is live and not ready, and names them", async () => {
  await withFolder(async (folder) => {
    // Nobody listens there.
    const cluster = "a=127.0.0.1:9,b=127.0.0.1:10";
    const flags = { dataDir: `${folder}/data`, listen: "127.0.0.1:0", name: "a", cluster };
    const config = readConfig({ flags: { ...flags, ...smallNode } });
    const server = createServer({ config, parts: { logger: silentLogger } });
    const starting = server.start();
    try {
      equal((await fetch(`${server.url}/livez`, { method: "HEAD" })).status, 200);
      let detail = "";
      while (!/initial members: b \(Cannot reach 127.0.0.1:10: .*refused/.test(detail)) {
        const ready = await fetch(`${server.url}/readyz`);
        equal(ready.status, 503);
        ({ detail } = await ready.json());
      }
      const put = await fetch(`${server.url}/v1/kv/livez`, { method: "PUT", body: "1" });
      deepEqual([put.status, (await put.json()).code], [503, "no_leader"]);
    } finally {
      await Promise.all([server.stop(), rejects(starting)]);
    }
  });
});

Deno.test("a server follows its token file by itself, and warns once of a broken one", async () => {
  await withFolder(async (folder) => {
    const path = `${folder}/tokens`;
    Deno.writeTextFileSync(path, "one\ntwo\n");
    const lines: string[] = [];
    const logger: Logger = {
      log(level, event) {
        if (/^(reload|token)/.test(event)) lines.push(`${level} ${event}`);
      },
    };
    // Timers of 5 s fire when the test says so.
    const due = new Set<() => void>();
    const clock = new class extends SystemClock {
      override setTimer(delayMs: number, fire: () => void) {
        if (delayMs !== 5_000) return super.setTimer(delayMs, fire);
        due.add(fire);
        return { cancel: () => void due.delete(fire) };
      }
    }();
    const flags = { dataDir: `${folder}/data`, accessTokenFile: path, ...smallNode };
    const config = readConfig({ flags });
    const server = createServer({ config, parts: { logger, clock }, isAlone: true });
    const idsWith = (text: string) => {
      Deno.writeTextFileSync(path, text);
      for (const fire of [...due]) if (due.delete(fire)) fire();
      return Promise.all(["one", "two"].map(async (token) => {
        const headers = { authorization: `Bearer ${token}` };
        const answer = await server.fetch(new Request("http://localhost/v1/token", { headers }));
        return (await answer.json()).id;
      }));
    };
    await server.start();
    try {
      const [one, two] = await idsWith("one\ntwo\n");
      match(`${one} ${two}`, /^file-\w{12} file-\w{12}$/);
      for (const text of ["two words", "two words"]) deepEqual(await idsWith(text), [one, two]);
      deepEqual(await idsWith("two\n"), [undefined, two]);
      deepEqual(await idsWith("two words"), [undefined, two]);
      deepEqual(lines, ["warn token_file_broken", "info reloaded", "warn token_file_broken"]);
    } finally {
      await server.stop();
    }
  });
});

const withWorkers = { ignore: !isLongRun || Deno.build.os !== "linux" };

/** Returns a node with fronts, in this process. */
async function unstarted(fronts = "1") {
  const dataDir = await Deno.makeTempDir();
  const addresses = { listen: "127.0.0.1:0", peerListen: "127.0.0.1:0" };
  const flags = {
    dataDir,
    ...addresses,
    logLevel: "error",
    httpWorkersAlways: true,
    httpWorkers: fronts,
  };
  const server = createServer({ config: readConfig({ flags }) });
  const end = () => server.stop().finally(() => Deno.remove(dataDir, { recursive: true }));
  return { server, [Symbol.asyncDispose]: end };
}

Deno.test("createServer() answers 503 until its fronts listen", withWorkers, async () => {
  await using node = await unstarted();
  const statuses = new Set<number>();
  let isStarted = false;
  const starting = node.server.start().finally(() => isStarted = true);
  while (!isStarted) {
    statuses.add((await node.server.fetch(new Request("http://localhost/v1/kv/a"))).status);
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
  await starting;
  deepEqual([...statuses], [503]);
});

Deno.test("createServer() hears and stops fronts whose ports are full", withWorkers, async () => {
  await using node = await unstarted();
  await node.server.start();
  const before = Object.getOwnPropertyDescriptors(Port.prototype);
  const beat = Promise.withResolvers<unknown>();
  Object.defineProperties(Port.prototype, {
    isFull: { get: () => true },
    call: {
      value(this: Port, ...args: Parameters<Port["call"]>) {
        const answer = before.call.value?.apply(this, args);
        if (args[0] === "beat") beat.resolve(answer);
        return answer;
      },
    },
  });
  try {
    await beat.promise.finally(() => node.server.stop());
  } finally {
    Object.defineProperties(Port.prototype, before);
  }
});

Deno.test(
  "createServer() fails if workers that must always serve cannot start",
  withWorkers,
  async () => {
    const { Worker } = globalThis;
    using undo = new DisposableStack();
    undo.defer(() => Object.assign(globalThis, { Worker }));
    // As in a compiled program that has left their module out.
    globalThis.Worker = class extends Worker {
      constructor(module: string | URL, options?: WorkerOptions) {
        super(String(module).replace("front_worker", "missing"), options);
      }
    };
    await using refused = await unstarted("1");
    await rejects(refused.server.start(), /Cannot start HTTP worker 1/);
  },
);

Deno.test(
  "an HTTP worker does not report ready before all listeners serve",
  withWorkers,
  async () => {
    await using node = await unstarted();
    const readiness = async () =>
      (await fetch(`${node.server.url}/readyz`, { method: "HEAD" })).status;
    const statuses: number[] = [];
    const { start } = Fronts.prototype;
    Fronts.prototype.start = async function (config) {
      await start.call(this, config);
      statuses.push(await readiness());
    };
    await node.server.start().finally(() => Fronts.prototype.start = start);
    deepEqual([...statuses, await readiness()], [503, 200]);
  },
);

Deno.test("an unnamed token keeps its ID when a node gets a cluster secret, and then another", async () => {
  await withFolder(async (folder) => {
    const base = { dataDir: `${folder}/data`, accessTokenFile: `${folder}/tokens`, ...smallNode };
    const clusterSecretFile = `${folder}/secret`;
    Deno.writeTextFileSync(base.accessTokenFile, "one");
    const ids = new Set<string>();
    for (const secret of ["", "the first cluster secret", "the second cluster secret"]) {
      Deno.writeTextFileSync(clusterSecretFile, secret);
      const flags = { ...base, logLevel: "error", ...secret !== "" && { clusterSecretFile } };
      const server = createServer({ config: readConfig({ flags }), isAlone: true });
      await server.start();
      try {
        const headers = { authorization: "Bearer one" };
        const response = await server.fetch(new Request("http://localhost/v1/token", { headers }));
        ids.add((await response.json()).id);
      } finally {
        await server.stop();
      }
    }
    match([...ids].join(), /^file-\w{12}$/);
  });
});
