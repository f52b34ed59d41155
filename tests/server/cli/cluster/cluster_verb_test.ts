/**
 * `ankylo cluster`: three real processes, from the first start to the signal that ends them.
 *
 * @module
 */
import { deepEqual, equal, match } from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { freePorts } from "../../../support/free_ports.ts";
import { cli } from "../harness.ts";
import { withFolder } from "../../../support/temporary_folder.ts";
import { launcherFlags } from "../../../support/command_process.ts";
import { isSweep } from "../../../support/share.ts";

const root = fileURLToPath(new URL("../../../../", import.meta.url));

function clusterCommand(args: readonly string[]): Deno.Command {
  return new Deno.Command(Deno.execPath(), {
    args: [
      ...[
        "run",
        launcherFlags,
        "--no-prompt",
        "--allow-net=127.0.0.1",
        "--allow-read",
        "--allow-run",
      ],
      ...["--allow-env", "server/main.ts", "cluster", ...args],
    ],
    cwd: root,
    env: { ANKYLO_BOOTSTRAP_WAIT: "0s" },
    stdin: "null",
    stdout: "piped",
    stderr: "piped",
  });
}

type TextReader = ReadableStreamDefaultReader<string>;

async function readUntil(reader: TextReader, wanted: RegExp): Promise<string> {
  let text = "";
  for (;;) {
    const { value, done } = await reader.read();
    if (done) throw new Error(`Cannot find ${wanted} in ${JSON.stringify(text)}`);
    text += value;
    if (wanted.test(text)) return text;
  }
}

async function readAll(reader: TextReader): Promise<string> {
  let text = "";
  for (;;) {
    const { value, done } = await reader.read();
    if (done) return text;
    text += value;
  }
}

Deno.test("cluster starts three nodes that act as one, and stops them all", async () => {
  await withFolder(async (folder) => {
    const [port] = freePorts(30);
    const child = clusterCommand(["--base-port", String(port), "--data-dir", folder]).spawn();
    let isStopped = false;
    const stop = () => {
      if (!isStopped) child.kill("SIGTERM");
      isStopped = true;
    };
    // A cluster that never prints the expected text is stopped, and the test fails.
    const late = setTimeout(stop, 120_000);
    try {
      const stderr = new Response(child.stderr).text();
      const reader = child.stdout.pipeThrough(new TextDecoderStream()).getReader();
      const text = await readUntil(reader, /Ctrl-C stops all nodes\.\n/);
      match(text, /^ready\n/);
      const urls = [0, 10, 20].map((offset) => `http://127.0.0.1:${port + offset}`);
      for (const url of urls) equal(text.includes(url), true, text);
      const put = await fetch(`${urls[0]}/v1/kv/greeting`, { method: "PUT", body: "hello" });
      equal(put.status, 200, await put.text());
      for (const url of urls) {
        equal(await (await fetch(`${url}/v1/kv/greeting`)).text(), "hello");
      }
      const shown = async () => (await (await fetch(`${urls[2]}/v1/cluster`)).json()).members;
      let members = await shown();
      // The table of members is written by whoever leads, beside the first requests.
      while (members.length === 0) members = await shown();
      deepEqual(members.map(({ name, state }: Record<string, string>) => `${name} ${state}`), [
        "node1 voter",
        "node2 voter",
        "node3 voter",
      ]);
      const killed = Number(/node2 .* process (\d+)/.exec(text)?.[1]);
      Deno.kill(killed, "SIGKILL");
      await readUntil(
        reader,
        /^node2 exited on SIGKILL\. Other nodes keep running\. .*Ctrl-C.*\n$/m,
      );
      stop();
      const { code } = await child.status;
      equal(await readAll(reader), "", "what is asked for is no news");
      deepEqual([code, /"level":"error"/.test(await stderr)], [0, false]);
      for (const url of urls) {
        equal(await fetch(url).then(() => true, () => false), false, `${url} still answers`);
      }
    } finally {
      clearTimeout(late);
      stop();
      await child.status;
    }
  });
});

Deno.test(
  "cluster says which node could not start, and stops the others",
  { ignore: !isSweep },
  async () => {
    await withFolder(async (folder) => {
      const [port] = freePorts(30);
      await Deno.writeTextFile(`${folder}/node2`, "no folder");
      const { code, stderr } = await clusterCommand([
        ...["--base-port", String(port), "--data-dir", folder],
      ]).output();
      equal(code, 1);
      match(new TextDecoder().decode(stderr), /node_failed: [^\n]*node2 exited/);
    });
  },
);

Deno.test("cluster starts no node while one of its ports is in use", async () => {
  for (const offset of [0, 1, 21]) {
    await withFolder(async (folder) => {
      const [port] = freePorts(30);
      using _taken = Deno.listen({ hostname: "127.0.0.1", port: port + offset });
      const args = ["cluster", "--base-port", String(port), "--data-dir", folder];
      const { exitCode, stderr } = await cli(args);
      equal(exitCode, 1);
      match(stderr, new RegExp(`^ankylo: cannot_start: .*:${port + offset}: .* --base-port\\n$`));
      deepEqual([...Deno.readDirSync(folder)], []);
    });
  }
});

Deno.test("cluster refuses numbers that make no sense", async () => {
  for (const args of [["--nodes", "0"], ["--nodes", "x"], ["--base-port", "70000"]]) {
    equal((await cli(["cluster", ...args])).exitCode, 2);
  }
});
