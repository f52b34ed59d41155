/**
 * Starts one node and one Redis server, which both sync every write, and runs `python_client.py` against them.
 *
 * Usage: `deno run -A tests/bench/python_client.ts [SECONDS]`, with the time for each of 12 measurements.
 *
 * @module
 */
import { programsIn, python, root } from "../client/python_environment.ts";
import { freePorts } from "../support/free_ports.ts";
import { startListening } from "../support/installed_programs.ts";
import { ServerProcess } from "../support/server_process.ts";
import { withFolder } from "../support/temporary_folder.ts";

if (import.meta.main) {
  await withFolder(async (folder) => {
    const [port] = freePorts(1);
    await using _redis = await startListening([
      ...["redis-server", "--bind", "127.0.0.1", "--port", `${port}`, "--dir", folder],
      ...["--save", "", "--appendonly", "yes", "--appendfsync", "always"],
    ], port);
    const node = await ServerProcess.start({ dataDirectory: `${folder}/data` });
    try {
      const table = await programsIn(root, { PYTHONPATH: "client/python" })
        .run([
          python,
          "-B",
          "tests/bench/python_client.py",
          node.url,
          `${port}`,
          Deno.args[0] ?? "2.5",
        ]);
      Deno.stdout.writeSync(new TextEncoder().encode(`${table}\n`));
    } finally {
      await node.kill();
    }
  });
}
