import { deepEqual, equal, match } from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { until } from "../cluster/cluster_life.ts";
import { locked } from "../support/lockfile.ts";
import { launcherFlags, runProgram } from "../support/command_process.ts";
import { RunningProcess } from "../support/running_process.ts";
import { ServerProcess, spawnServe } from "../support/server_process.ts";
import { withFolder } from "../support/temporary_folder.ts";
import { isSweep } from "../support/share.ts";

Deno.test("main.ts prints version and help without permissions", async () => {
  await withFolder(async (folder) => {
    const version = await runProgram(["--version"], folder);
    deepEqual([version.code, version.stderr], [0, ""]);
    match(version.stdout, /^\d+\.\d+\.\d+\n$/);
    const help = await runProgram(["serve", "--help"], folder);
    equal(help.code, 0);
    match(help.stdout, /--retention <DURATION>/);
    match(help.stdout, /Examples:/);
  });
});

Deno.test("main.ts exits 2 at a wrong setting, in one line", async () => {
  await withFolder(async (folder) => {
    const refused = await runProgram(["serve", "--retention", "10"], folder);
    deepEqual([refused.code, refused.stdout], [2, ""]);
    match(
      refused.stderr,
      /^ankylo: invalid_config: [^\n]*retention[^\n]*flag --retention[^\n]*\n$/,
    );
  });
});

Deno.test("main.ts says how to run with files that it may not read", async () => {
  await withFolder(async (folder) => {
    const refused = await runProgram(["serve", "--access-token-file", "/etc/tokens"], folder);
    match(
      refused.stderr,
      /^ankylo: invalid_config: .* "\/etc\/tokens": use `deno task ankylo serve`, /,
    );
  });
});

Deno.test("serve keeps what it acknowledged over kill -9", { ignore: !isSweep }, async () => {
  await withFolder(async (folder) => {
    const first = await spawnServe(folder, ["--memtable-size", "64KiB"]);
    const acknowledged: string[] = [];
    for (let index = 0; index < 300; index++) {
      const body = `${index}`.padEnd(1_000, "x");
      const response = await fetch(`${first.url}/v1/kv/key/${index}`, { method: "PUT", body });
      await response.body?.cancel();
      if (response.status === 200) acknowledged.push(body);
    }
    equal(acknowledged.length, 300);
    first.signal("SIGKILL");
    equal(await first.ended, 128 + 9);
    const second = await spawnServe(folder);
    for (const [index, body] of acknowledged.entries()) {
      const response = await fetch(`${second.url}/v1/kv/key/${index}`);
      equal(await response.text(), body);
    }
    equal(await second.stop(), 0);
  });
});

Deno.test("SIGTERM ends an open NDJSON stream and exits 0", async () => {
  await withFolder(async (folder) => {
    const serve = await spawnServe(folder, ["--stop-timeout", "60s"]);
    const value = "x".repeat(100_000);
    for (let index = 0; index < 100; index++) {
      const response = await fetch(`${serve.url}/v1/kv/${index}`, { method: "PUT", body: value });
      await response.body?.cancel();
    }
    const stream = await fetch(`${serve.url}/v1/kv`, {
      headers: { accept: "application/x-ndjson" },
    });
    const reader = stream.body?.getReader();
    await reader?.read();
    const closed = drain(reader);
    const code = await serve.stop();
    equal(code, 0);
    match(serve.output, /"server_stopped"/);
    equal(serve.output.includes("requests_cut_off"), false);
    await closed;
  });
});

Deno.test(
  "SIGTERM is not held up by a client that does not read its stream",
  { ignore: !isSweep },
  async () => {
    await withFolder(async (folder) => {
      const serve = await spawnServe(folder, ["--stop-timeout", "1s"]);
      const value = "x".repeat(500_000);
      for (let index = 0; index < 60; index++) {
        const response = await fetch(`${serve.url}/v1/kv/${index}`, { method: "PUT", body: value });
        await response.body?.cancel();
      }
      const { hostname, port } = new URL(serve.url);
      using connection = await Deno.connect({ hostname, port: Number(port) });
      const request =
        "GET /v1/kv HTTP/1.1\r\nhost: localhost\r\naccept: application/x-ndjson\r\n\r\n";
      await connection.write(new TextEncoder().encode(request));
      await connection.read(new Uint8Array(100));
      const code = await serve.stop();
      equal(code, 0);
      match(serve.output, /"server_stopped"/);
    });
  },
);

Deno.test("a failed sync ends the process with 70, and acknowledges nothing", async () => {
  await withFolder(async (folder) => {
    const serve = await spawnFailing(folder, `${folder}/broken`);
    const before = await fetch(`${serve.url}/v1/kv/a`, { method: "PUT", body: "before" });
    equal(before.status, 200);
    await before.body?.cancel();
    await Deno.writeTextFile(`${folder}/broken`, "");
    const status = await fetch(`${serve.url}/v1/kv/b`, { method: "PUT", body: "after" })
      .then(async (response) => (await response.body?.cancel(), response.status), () => 0);
    equal(status === 200, false);
    const code = await serve.ended;
    equal(code, 70);
    match(serve.output, /^ankylo: fatal: [^\n]*it broke$/m);
    const again = await spawnServe(folder);
    equal(await (await fetch(`${again.url}/v1/kv/a`)).text(), "before");
    equal(await again.stop(), 0);
  });
});

Deno.test("a second signal ends the process at once", { ignore: !isSweep }, async () => {
  await withFolder(async (folder) => {
    const server = await spawnFailing(folder, `${folder}/broken`);
    const { url } = server;
    // Only a disk that hangs makes a stop last. A body that never ends holds it up for 2 s.
    Deno.writeTextFileSync(`${folder}/next`, "hang");
    Deno.renameSync(`${folder}/next`, `${folder}/broken`);
    const headers = { "ankylo-timeout": "60s" };
    const put = fetch(`${url}/v1/kv/a`, { method: "PUT", body: "1", headers })
      .then((answer) => answer.text()).catch(() => {});
    await untilInWork(url, 1);
    server.signal("SIGTERM");
    let code: number | undefined;
    server.ended.then((exitCode) => code = exitCode);
    // A signal within a moment counts as the first one.
    await until("the end", () => {
      server.signal("SIGINT");
      return Promise.resolve(code !== undefined);
    }).finally(() => server.kill());
    equal(code, 130);
    await put;
  });
});

Deno.test(
  "SIGTERM answers 503 stopping to a body that is still arriving",
  { ignore: !isSweep },
  async () => {
    await withFolder(async (folder) => {
      const serve = await spawnServe(folder);
      const { hostname, port } = new URL(serve.url);
      const answers: Promise<string>[] = [];
      for (
        const rest of ["content-length: 9\r\n\r\n1", "transfer-encoding: chunked\r\n\r\n1\r\n1\r\n"]
      ) {
        const connection = await Deno.connect({ hostname, port: Number(port) });
        const head = `PUT /v1/kv/a HTTP/1.1\r\nhost: ${hostname}\r\n${rest}`;
        await connection.write(new TextEncoder().encode(head));
        answers.push(new Response(connection.readable).text());
      }
      await untilInWork(serve.url, answers.length);
      serve.signal("SIGTERM");
      for (const answer of await Promise.all(answers)) {
        match(answer, /^HTTP\/1\.1 503 .*"code":"stopping".*"retryable":true/s);
      }
      equal(await serve.ended, 0);
    });
  },
);

Deno.test("Ctrl-C on a task of deno is a clean stop", async () => {
  await withFolder(async (folder) => {
    // A process group of its own, as a terminal makes it.
    const child = new Deno.Command(Deno.execPath(), {
      args: ["task", "ankylo", "serve", "--data-dir", `${folder}/data`, "--listen", "127.0.0.1:0"],
      detached: true,
      stdin: "null",
      stdout: "piped",
      stderr: "piped",
    }).spawn();
    const stderr = new Response(child.stderr).text();
    const output = child.stdout.getReader();
    match(new TextDecoder().decode((await output.read()).value), /^ready /);
    await output.cancel();
    // A terminal signals the whole group, and the task passes its signal on as well.
    Deno.kill(-child.pid, "SIGINT");
    match(await stderr, /"server_stopped"/);
    await child.status;
  });
});

Deno.test("SIGHUP reads the tokens anew, and the node goes on", async () => {
  await withFolder(async (folder) => {
    const path = `${folder}/tokens`;
    await Deno.writeTextFile(path, "old\n");
    const serve = await spawnServe(folder, ["--access-token-file", path]);
    await Deno.writeTextFile(path, "new\n");
    serve.signal("SIGHUP");
    let status = 401;
    while (status === 401) {
      const headers = { authorization: "Bearer new" };
      const response = await fetch(`${serve.url}/v1/kv/a`, { headers });
      await response.body?.cancel();
      ({ status } = response);
    }
    equal(status, 404);
    const code = await serve.stop();
    equal(code, 0);
    match(serve.output, /"event":"reloaded","tokens":true/);
  });
});

Deno.test(
  "a second node on the same folder or port is refused in one line",
  { ignore: !isSweep },
  async () => {
    await withFolder(async (folder) => {
      const serve = await spawnServe(folder);
      const level = ["--log-level", "error"];
      const same = ["serve", "--data-dir", `${folder}/data`, "--listen", "127.0.0.1:0", ...level];
      const locked = await runProgram(same, folder);
      deepEqual([locked.code, locked.stdout], [1, ""]);
      match(locked.stderr, /^ankylo: cannot_start: [^\n]*\n$/);
      const listen = new URL(serve.url).host;
      const other = ["serve", "--data-dir", `${folder}/other`, "--listen", listen, ...level];
      const taken = await runProgram(other, folder);
      equal(taken.code, 1);
      match(taken.stderr, /^ankylo: cannot_start: [^\n]*the port is in use\n$/);
      serve.signal("SIGINT");
      equal(await serve.ended, 0);
    });
  },
);

/** Starts a node over a disk whose syncs fail once the file `brokenPath` exists. */
function spawnFailing(folder: string, brokenPath: string): Promise<ServerProcess> {
  const script = fileURLToPath(new URL("./cli/failing_serve.ts", import.meta.url));
  const args = [
    "run",
    launcherFlags,
    ...locked,
    "-A",
    "--no-prompt",
    script,
    `${folder}/data`,
    brokenPath,
  ];
  return ServerProcess.whenReady(new RunningProcess(args));
}

/** Waits until a node has begun with so many requests. The answer to a later one may come from another front. */
function untilInWork(url: string, count: number): Promise<void> {
  return until(`${count} requests in work`, async () => {
    const metrics = await (await fetch(`${url}/metrics`)).text();
    // The request for the metrics is one more.
    return Number(/^ankylo_http_requests_in_work (\d+)/m.exec(metrics)?.[1]) > count;
  });
}

async function drain(reader: ReadableStreamDefaultReader<Uint8Array> | undefined): Promise<void> {
  try {
    while (reader !== undefined && !(await reader.read()).done);
  } catch {
    // Cut off in the middle is an end as well.
  }
}
