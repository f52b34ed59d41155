import { deepEqual, equal, match, ok } from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { mock } from "node:test";
import { fileURLToPath } from "node:url";
import { runSupervised } from "../../../../server/cli/keys/supervised_command.ts";
import { Watchdog } from "../../../../server/cli/keys/watchdog.ts";
import { connect } from "../../../../client/mod.ts";
import { canUse, untilPasses } from "../../../support/installed_programs.ts";
import { RunningProcess } from "../../../support/running_process.ts";
import { isLongRun } from "../../../support/share.ts";
import { withNode } from "../harness.ts";
import { commandFlags, launcherFlags } from "../../../support/command_process.ts";

const isLinux = Deno.build.os === "linux";
const slow = { ignore: !isLongRun || !isLinux };
const main = fileURLToPath(new URL("../../../../server/main.ts", import.meta.url));

function isAlive(pid: number): boolean {
  try {
    return !/\) Z /.test(Deno.readTextFileSync(`/proc/${pid}/stat`));
  } catch {
    return false;
  }
}

/** A command with a grandchild, an orphan, and a child without environment that ignores SIGTERM. */
function family() {
  const folder = Deno.makeTempDirSync();
  const script = `cd "$0"
    sh -c 'trap "echo >terminated; exit" TERM; sleep 600 & echo $! >>pids; wait' &
    (sleep 600 & echo $! >>pids)
    env -i sh -c 'trap "" TERM; echo $$ >>pids; exec sleep 600' &
    echo $$ >>pids; wait`;
  const pids = () => Deno.readTextFileSync(`${folder}/pids`).trim().split("\n").map(Number);
  const living = () => pids().filter(isAlive);
  return {
    command: ["sh", "-c", script, folder],
    started: () => untilPasses(() => equal(living().length, 4)),
    living,
    wasTerminated: () => existsSync(`${folder}/terminated`),
    [Symbol.dispose]() {
      if (existsSync(`${folder}/pids`)) living().forEach((pid) => Deno.kill(pid, "SIGKILL"));
      Deno.removeSync(folder, { recursive: true });
    },
  };
}

// Guarantee: LCK-2
Deno.test("a command that loses its lock is stopped with all its descendants", {
  ignore: !isLinux,
}, async () => {
  using tree = family();
  const loss = new AbortController();
  const held = { signal: loss.signal, remainingMs: 600_000 };
  const running = runSupervised(tree.command, held, { ttl: "1h", env: {} });
  await tree.started();
  loss.abort();
  await untilPasses(() => ok(tree.wasTerminated()));
  held.remainingMs = 0;
  deepEqual(await running, { code: 143, wasStopped: true });
  deepEqual(tree.living(), []);
});

Deno.test(
  "a command that exits by itself may leave a daemon behind",
  { ignore: !isLinux },
  async () => {
    using tree = family();
    const command = tree.command.map((word) => word.replace(/wait$/, "exit 4"));
    const held = { signal: new AbortController().signal, remainingMs: 600_000 };
    deepEqual(await runSupervised(command, held, { ttl: "1h", env: {} }), {
      code: 4,
      wasStopped: false,
    });
    await untilPasses(() => equal(tree.living().length, 3));
  },
);

Deno.test("a command that the watchdog stops by its own timer counts as stopped", {
  ignore: !isLinux,
}, async () => {
  // As if a renewal had succeeded too late for the watchdog to hear of it.
  const held = { signal: new AbortController().signal, remainingMs: 1 };
  deepEqual(await runSupervised(["sleep", "600"], held, { ttl: "1h", env: {} }), {
    code: 143,
    wasStopped: true,
  });
});

// Guarantee: LCK-2
Deno.test("the watchdog alone ends a stop before the lock can expire", slow, async () => {
  using tree = family();
  const loss = new AbortController();
  const held = { signal: loss.signal, remainingMs: 600_000 };
  const stop = mock.method(Watchdog.prototype, "stop");
  using _restore = { [Symbol.dispose]: () => stop.mock.restore() };
  const running = runSupervised(tree.command, held, { ttl: "1h", env: {} });
  await tree.started();
  // This process may be killed or paused before it can hurry the watchdog.
  held.remainingMs = 200;
  loss.abort();
  await running;
  deepEqual(stop.mock.calls.map((call) => call.arguments), [[200]]);
  deepEqual(tree.living(), []);
});

/** Supervises a `family` that has been interrupted, and whose child still ignores SIGTERM. */
async function interrupted(tree: ReturnType<typeof family>, stopTimeout?: "1ms") {
  const [loss, request] = [new AbortController(), new AbortController()];
  const held = { signal: loss.signal, remainingMs: 600_000 };
  const interruption = { signal: request.signal, isRepeated: false };
  const slowness = Promise.withResolvers<void>();
  const options = { ttl: "1h", env: {}, interruption, stopTimeout } as const;
  const running = runSupervised(tree.command, held, {
    ...options,
    onSlowShutdown: slowness.resolve,
  });
  await tree.started();
  request.abort();
  await untilPasses(() => ok(tree.living().length <= 1));
  return { running, held, loss, interruption, isSlow: slowness.promise };
}

Deno.test(
  "an interrupted command's children may take their time under a healthy lock",
  slow,
  async () => {
    using tree = family();
    const { running, isSlow } = await interrupted(tree);
    // By now, the command of a lost lock would have been killed.
    await Promise.race([running, isSlow]);
    equal(tree.living().length, 1);
    Deno.kill(tree.living()[0], "SIGKILL");
    deepEqual(await running, { code: 143, wasStopped: false });
  },
);

// Guarantee: LCK-2
Deno.test("a command that loses its lock while it shuts down is killed", slow, async () => {
  using tree = family();
  const { running, held, loss } = await interrupted(tree);
  held.remainingMs = 0;
  loss.abort();
  deepEqual(await running, { code: 143, wasStopped: true });
  deepEqual(tree.living(), []);
});

Deno.test("a second signal bounds the shutdown of a command", slow, async () => {
  using tree = family();
  const { running, interruption } = await interrupted(tree);
  interruption.isRepeated = true;
  deepEqual(await running, { code: 143, wasStopped: false });
  deepEqual(tree.living(), []);
});

Deno.test("a stop timeout bounds the shutdown of a command", slow, async () => {
  using tree = family();
  const { running } = await interrupted(tree, "1ms");
  deepEqual(await running, { code: 143, wasStopped: false });
  deepEqual(tree.living(), []);
});

const verbs = [["lock", "a"], ["elect", "a"], ["lease", "run"], ["watch", "k", "--count", "1"]];

for (const verb of verbs) {
  Deno.test(
    `under nohup, ankylo ${verb[0]} and its command ignore SIGHUP`,
    slow,
    () =>
      withNode(async (run, { url }) => {
        const { versionstamp } = JSON.parse((await run(["put", "k", "1", "-o", "json"])).stdout);
        await run(["put", "k", "2"]);
        const start = verb[0] === "watch" ? ["--from", versionstamp, "--exec"] : [];
        const command = ["sh", "-c", "kill -HUP $PPID $$; sleep 0.3; echo finished"];
        const args = [...verb, "--url", url, ...start, "--", ...command];
        const { code, stdout } = await new Deno.Command("nohup", {
          args: [Deno.execPath(), "run", ...commandFlags, "-A", main, ...args],
        }).output();
        deepEqual([code, new TextDecoder().decode(stdout)], [0, "finished\n"]);
      }),
  );
}

const namespace = ["--pid", "--fork", "--kill-child"];
const canUnshare = isLinux && spawnSync("unshare", [...namespace, "true"]).status === 0;

Deno.test("only the command is stopped where /proc belongs to another PID namespace", {
  ignore: !canUnshare,
}, () => {
  const module = import.meta.resolve("../../../../server/cli/keys/supervised_command.ts");
  const program = `import { runSupervised } from ${JSON.stringify(module)};
    const bystander = new Deno.Command("sleep", { args: ["600"] }).spawn();
    const held = { signal: new AbortController().signal, remainingMs: 1 };
    const { code } = await runSupervised(["sleep", "600"], held, { ttl: "1h", env: {} });
    bystander.kill("SIGINT");
    console.log(String(code), (await bystander.status).signal);`;
  // The lowest numbers are in use in both namespaces, which would hide the difference.
  const skip = 'for n in $(seq 900); do (:); done; exec "$@"';
  const args = [...namespace, "sh", "-c", skip, "-", Deno.execPath(), "eval", program];
  const options = { encoding: "utf8", timeout: 60_000, killSignal: "SIGKILL" } as const;
  equal(spawnSync("unshare", args, options).stdout, "143 SIGINT\n");
});

Deno.test("a command that dies of a signal does not count as stopped", {
  ignore: !isLinux,
}, async () => {
  const held = { signal: new AbortController().signal, remainingMs: 600_000 };
  deepEqual(await runSupervised(["sh", "-c", "kill $$"], held, { ttl: "1h", env: {} }), {
    code: 143,
    wasStopped: false,
  });
});

Deno.test("a descendant whose name is cut within a character is stopped in a UTF-8 locale", {
  ignore: !isLinux,
}, async () => {
  const folder = Deno.makeTempDirSync();
  const locale = Deno.env.get("LC_ALL");
  Deno.env.set("LC_ALL", "C.UTF-8");
  try {
    // The kernel keeps 15 bytes of a name.
    const script = `cd "$0"; ln -s /bin/sh éééééééé
      env -i ./éééééééé -c 'echo $$ >pid; while [ -e pid ]; do sleep 0.1; done' & wait`;
    const loss = new AbortController();
    const held = { signal: loss.signal, remainingMs: 600_000 };
    const running = runSupervised(["sh", "-c", script, folder], held, { ttl: "1h", env: {} });
    const pid = () => parseInt(Deno.readTextFileSync(`${folder}/pid`));
    await untilPasses(() => ok(isAlive(pid())));
    loss.abort();
    await running;
    equal(isAlive(pid()), false);
  } finally {
    if (locale === undefined) Deno.env.delete("LC_ALL");
    else Deno.env.set("LC_ALL", locale);
    Deno.removeSync(folder, { recursive: true });
  }
});

for (const signal of ["SIGKILL", "SIGSTOP", "SIGINT"] as const) {
  Deno.test(
    `a command and its descendants are stopped if ankylo lock gets ${signal}`,
    slow,
    () =>
      withNode(async (_run, { url }) => {
        using tree = family();
        const flags = [
          "--allow-net",
          "--allow-read",
          "--allow-env",
          "--allow-run=sh",
          "--no-prompt",
        ];
        const times = ["--lease", "6s", "--stop-timeout", "2s"];
        const args = ["lock", "a", "--url", url, ...times, "--", ...tree.command];
        await using ankylo = new RunningProcess(["run", launcherFlags, ...flags, main, ...args]);
        try {
          await tree.started();
          ankylo.signal(signal);
          await untilPasses(() => deepEqual(tree.living(), []));
        } finally {
          ankylo.signal("SIGCONT");
        }
        ok(tree.wasTerminated());
        equal(await ankylo.ended, { SIGKILL: 137, SIGSTOP: 1, SIGINT: 143 }[signal]);
      }),
  );
}

// Guarantee: LCK-2
for (const moment of ["before", "after"]) {
  Deno.test(
    `a command is stopped if its supervisor is paused just ${moment} it starts it`,
    slow,
    async () => {
      using tree = family();
      const keys = import.meta.resolve("../../../../server/cli/keys/");
      // The pause before the start ends once the first deadline has passed. The other lasts until the command is gone.
      const program = `import { runSupervised } from "${keys}supervised_command.ts";
      const { spawn } = Deno.Command.prototype;
      let count = 0;
      Deno.Command.prototype.spawn = function () {
        if (++count === 1) return spawn.call(this);
        if (${
          moment === "before"
        }) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 4000);
        const child = spawn.call(this);
        if (${moment === "after"}) Deno.kill(Deno.pid, "SIGSTOP");
        return child;
      };
      const held = { signal: new AbortController().signal, remainingMs: 3000 };
      const running = runSupervised(${JSON.stringify(tree.command)}, held, { ttl: "5s", env: {} });
      // Only the first deadline can stop the command.
      held.remainingMs = Infinity;
      Deno.exit((await running).wasStopped ? 0 : 1);`;
      await using supervisor = new RunningProcess(["eval", program]);
      if (moment === "after") {
        try {
          await tree.started();
          await untilPasses(() => deepEqual(tree.living(), []));
        } finally {
          supervisor.signal("SIGCONT");
        }
      }
      equal(await supervisor.ended, 0);
    },
  );
}

Deno.test("a command does not start if its lock is lost before its watchdog is ready", async () => {
  const loss = new AbortController();
  const held = { signal: loss.signal, remainingMs: 600_000 };
  const running = runSupervised(["/no/such/program"], held, { ttl: "1h", env: {} });
  loss.abort();
  equal((await running).wasStopped, true);
});

Deno.test(
  "without the permission to run a shell, ankylo lock still stops its command",
  slow,
  () =>
    withNode(async (_run, { url }) => {
      const flags = [
        "--allow-net",
        "--allow-read",
        "--allow-env",
        "--allow-run=sleep",
        "--no-prompt",
      ];
      const args = ["lock", "a", "--url", url, "--lease", "3s", "--", "sleep", "600"];
      await using ankylo = new RunningProcess(["run", launcherFlags, ...flags, main, ...args]);
      await using db = connect(url);
      await untilPasses(async () => {
        await db.delete("lock/a");
        match(ankylo.lines.join(), /lock_lost/);
      });
      equal(await ankylo.ended, 1);
    }),
);

Deno.test("a command under ankylo lock reads the terminal and receives Ctrl-C", {
  ignore: slow.ignore || !canUse("script"),
}, () =>
  withNode(async (_run, { url }) => {
    const command =
      `trap "" TERM; trap "exit 7" INT; read a; read b </dev/tty; echo got $a $b; read c`;
    const line = `exec "${Deno.execPath()}" run ${
      commandFlags.map((flag) => `"${flag}"`).join(" ")
    } -A "${main}" lock a --url ${url} -- sh -c '${command}'`;
    await using terminal = new Deno.Command("script", {
      args: ["-qec", line, "/dev/null"],
      env: { SHELL: "/bin/sh" },
      stdin: "piped",
      stdout: "piped",
    }).spawn();
    const keyboard = terminal.stdin.getWriter();
    const type = (text: string) => keyboard.write(new TextEncoder().encode(text));
    await type("one\ntwo\n");
    let screen = "";
    for await (const text of terminal.stdout.pipeThrough(new TextDecoderStream())) {
      const wasReady = screen.includes("got one two");
      screen += text;
      if (!wasReady && screen.includes("got one two")) await type("\x03");
    }
    await keyboard.close();
    equal((await terminal.status).code, 7, screen);
  }));
