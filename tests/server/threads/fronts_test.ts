/**
 * The life of fronts, in real processes.
 *
 * @module
 */
import { equal, match, ok, rejects } from "node:assert/strict";
import { certificates, hasOpenssl } from "../../support/certificates.ts";
import { until } from "../../cluster/cluster_life.ts";
import { RunningProcess } from "../../support/running_process.ts";
import { isLongRun, isSweep } from "../../support/share.ts";
import { withFolder } from "../../support/temporary_folder.ts";
import { launcherFlags } from "../../support/command_process.ts";

const ignore = !isLongRun || Deno.build.os !== "linux";

type Start = (flags: readonly string[], denoFlags?: readonly string[]) => RunningProcess;

function test(
  name: string,
  run: (start: Start, folder: string) => Promise<void>,
  isLeftOut = false,
) {
  Deno.test({ name, ignore: ignore || isLeftOut }, () =>
    withFolder(async (folder) => {
      const started: RunningProcess[] = [];
      const start: Start = (flags, denoFlags = ["-A"]) => {
        const process = new RunningProcess([
          ...["run", launcherFlags, "--no-prompt", "--no-check", ...denoFlags],
          ...["--preload", "./tests/server/threads/failing_front.ts", "server/main.ts", "serve"],
          ...["--data-dir", `${folder}/${started.length}`],
          ...flags.includes("--listen") ? [] : ["--listen", "127.0.0.1:0"],
          ...["--peer-listen", "127.0.0.1:0", ...flags],
        ]);
        started.push(process);
        return process;
      };
      try {
        await run(start, folder);
      } finally {
        for (const process of started) process.signal("SIGKILL");
        await Promise.all(started.map(({ ended }) => ended));
      }
    }));
}

async function urlOf(node: RunningProcess): Promise<string> {
  const line = await node.ready;
  ok(line !== undefined, node.lines.join("\n"));
  return line.slice("ready ".length);
}

/** Asks over a new connection. Returns the body; an empty text if there is no answer. */
async function ask(url: string, init: RequestInit = {}, caCerts: string[] = []): Promise<string> {
  using client = Deno.createHttpClient({ caCerts });
  return await fetch(url, { ...init, client }).then((answer) => answer.text()).catch(() => "");
}

function untilLogged({ lines }: RunningProcess, event: string, count = 1): Promise<void> {
  const isThere = () => lines.filter((line) => line.includes(`"${event}"`)).length >= count;
  return until(event, () => Promise.resolve(isThere()));
}

test("Fronts keep their port from a second node, and a stop finishes their requests", async (start) => {
  const node = start(["--http-workers-always", "--http-workers", "2"]);
  const url = await urlOf(node);
  const second = start([
    "--http-workers-always",
    "--http-workers",
    "1",
    "--listen",
    new URL(url).host,
  ]);
  equal(await second.ready, undefined);
  match(second.lines.join(), /the port is in use/);
  const watch = await fetch(`${url}/v1/watch`);
  const waiting = ask(`${url}/v1/queue/q/take?wait=1m`, { method: "POST" });
  await until("the wait", async () => /_in_work [2-9]/.test(await ask(`${url}/metrics`)));
  node.signal("SIGTERM");
  match(await watch.text(), /: stopping\n/);
  match(await waiting, /"stopping"/);
  equal(await node.ended, 0);
  ok(!node.lines.join().includes("requests_cut_off"));
});

test("Fronts start anew after a failure, and the main thread stands in meanwhile", async (start) => {
  const node = start(["--http-workers-always", "--http-workers", "1"]);
  const url = await urlOf(node);
  await ask(`${url}/v1/kv/a`, { method: "PUT", body: "kept" });
  for (const count of [1, 2]) {
    const watch = await fetch(`${url}/v1/watch`, { headers: { connection: "close" } });
    await ask(`${url}/v1/kv/throw`);
    await untilLogged(node, "front_ended", count);
    await watch.text().catch(() => {});
    await until("an answer", async () => await ask(`${url}/v1/kv/a`) === "kept");
    await untilLogged(node, "front_started", count);
    // The stand-in takes no more connections then.
    await until("the release", async () => /http_watches_open 0/.test(await ask(`${url}/metrics`)));
  }
  match(node.lines.join(), /"front_ended","front":1,"reason":"Error: planted/);
  match(await ask(`${url}/metrics`), /"putKey",class="2xx"} 1\n/);
});

test("Fronts start on a node with an archive", async (start, folder) => {
  const url = await urlOf(
    start([
      "--http-workers-always",
      "--http-workers",
      "1",
      "--archive",
      `file://${folder}/archive`,
    ]),
  );
  match(await ask(`${url}/v1/kv/a`, { method: "PUT", body: "1" }), /versionstamp/);
});

test("Fronts end the process if one hangs", async (start) => {
  const node = start(["--http-workers-always", "--http-workers", "1"]);
  await ask(`${await urlOf(node)}/v1/kv/spin`);
  equal(await node.ended, 70);
  match(node.lines.join(), /An HTTP worker has been unresponsive/);
}, !isSweep);

test("Fronts all take a new certificate and new tokens", async (start, folder) => {
  const write = async (name: string) => {
    const { cert, key, ca } = await certificates(name, "IP:127.0.0.1");
    for (const [file, text] of Object.entries({ cert, key, tokens: name })) {
      Deno.writeTextFileSync(`${folder}/${file}`, text);
    }
    return ca;
  };
  await write("old");
  const node = start([
    ...["--http-workers-always", "--http-workers", "2", "--access-token-file", `${folder}/tokens`],
    ...["--tls-cert", `${folder}/cert`, "--tls-key", `${folder}/key`],
  ]);
  const url = await urlOf(node);
  const ca = await write("new");
  node.signal("SIGHUP");
  await until("the reload", () => Promise.resolve(/"tls":true/.test(node.lines.join())));
  // A socket with the old certificate closes a moment after the new one listens.
  await until("30 answers in a row", async () => {
    for (let count = 0; count < 30; count++) {
      const answer = await ask(`${url}/v1/kv/a`, { headers: { authorization: "Bearer new" } }, [
        ca,
      ]);
      if (answer === "") return false;
      match(answer, /404/);
    }
    return true;
  });
}, !hasOpenssl);

test(
  "a number of fronts is refused without the permission, and auto takes none",
  async (start, folder) => {
    const narrow = [
      "--allow-net",
      "--allow-env",
      "--allow-sys",
      `--allow-read=${folder}`,
      "--allow-write",
    ];
    const [refused, auto] = ["1", "auto"].map((count) => start(["--http-workers", count], narrow));
    await rejects(urlOf(refused), /Cannot use httpWorkers=1 .*--allow-read=/);
    await urlOf(auto);
    ok(!auto.lines.join().includes('"fronts"'));
  },
);
