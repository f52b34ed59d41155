/**
 * Measures `ankylo import`: the rate of each file format, and peak memory at two input sizes.
 *
 * Rates include process startup and use a real node. The baseline is NDJSON, imported by the CLI of
 * `--before` if given. Memory runs send to a server that discards its input, and use one format per
 * reader, so that they finish in minutes.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { appendFileSync } from "node:fs";
import { resolve } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { fileURLToPath } from "node:url";
import { gzipSync } from "node:zlib";
import { AnkyloNode } from "./ankylo_node.ts";
import { chosenCases } from "./cases.ts";
import { cpuSeconds, residentMebibytes } from "./process_meter.ts";
import type { RunSettings, Samples } from "./samples.ts";
import { figure } from "./statistics.ts";

interface User {
  readonly id: number;
  readonly [field: string]: string | number;
}

interface Format {
  readonly head?: string;
  readonly tail?: string;
  readonly needsKey?: boolean;
  line(user: User): string;
}

interface Input {
  readonly path: string;
  readonly format: string;
  readonly count: number;
}

const json = JSON.stringify;
const keyOf = ({ id }: User) => `user/${id}`;
const table = (delimiter: string): Format => ({
  head: `${Object.keys(userOf(0, "")).join(delimiter)}\n`,
  needsKey: true,
  line: (user) => Object.values(user).join(delimiter),
});
const array: Format = { head: "[", tail: "]", needsKey: true, line: json };
const textFormats: Readonly<Record<string, Format | undefined>> = {
  "ndjson": { line: (user) => json({ key: keyOf(user), value: user }) },
  "records": { needsKey: true, line: json },
  "json": array,
  "json.gz": array,
  "csv": table(","),
  "multiline.csv": {
    ...table(","),
    line: ({ id, name, city, score, note }) =>
      `${id},"${name}" Jr,${city},${score},"""a""\n${note}"`,
  },
  "tsv": table("\t"),
  "etcd": {
    head: '{"header":{"revision":2},"kvs":[',
    tail: "]}",
    line: (user) =>
      json({
        key: btoa(keyOf(user)),
        create_revision: 2,
        mod_revision: 2,
        version: 1,
        value: btoa(json(user)),
      }),
  },
  "consul": {
    head: "[",
    tail: "]",
    line: (user) => json({ key: keyOf(user), flags: 0, value: btoa(json(user)) }, null, "\t"),
  },
};
const root = fileURLToPath(new URL("../../", import.meta.url));
const batchSize = 1_000;

export async function runImportPart(settings: RunSettings, samples: Samples): Promise<void> {
  const chosen = chosenCases(settings, ["rates", "memory"]);
  if (chosen.includes("rates")) await measureRates(settings, samples);
  if (chosen.includes("memory")) await measureMemory(settings, samples);
}

async function measureRates(settings: RunSettings, samples: Samples): Promise<void> {
  const { directory, loadedKeyCount: count, sourceDirectory } = settings;
  const inputs = [...Object.keys(textFormats), "deno-kv"].map((format) =>
    writeInput({ path: `${directory}/users.${format}`, format, count }, 40)
  );
  const node = await AnkyloNode.start(`${directory}/import`, []);
  const { port } = node.peer;
  try {
    // Warms up the node and the module caches.
    for (const source of [sourceDirectory, root]) await runImport(inputs[0], { port, source });
    for (let repetition = 1; repetition <= settings.repetitionCount; repetition++) {
      let before = NaN;
      for (const [index, input] of inputs.entries()) {
        const run = async (input: Input, source?: string) => {
          await node.settle();
          const { rate, cpuMicros } = await runImport(input, { port, source });
          const name = source === root ? input.format : "baseline";
          settings.onStep(
            `${repetition}: ${name}: ${figure(rate)}/s, ${figure(cpuMicros)} µs of CPU each`,
          );
          return rate;
        };
        if (index % 3 === 0) before = await run(inputs[0], sourceDirectory);
        const metric = `import ${input.format}: rate`;
        samples.add({ metric, system: "before", value: before, unit: "/s" });
        samples.add({ metric, system: "ankylo", value: await run(input, root), unit: "/s" });
      }
    }
  } finally {
    await node.remove();
  }
}

async function measureMemory(settings: RunSettings, samples: Samples): Promise<void> {
  const response = json({ results: Array(batchSize).fill({ status: 200 }) });
  await using sink = Deno.serve(
    { hostname: "127.0.0.1", port: 0, onListen() {} },
    async (request) => {
      await request.body?.pipeTo(new WritableStream());
      return new Response(response);
    },
  );
  for (const format of ["ndjson", "json.gz", "csv", "deno-kv"]) {
    for (const sizeBytes of [settings.importSizeBytes / 10, settings.importSizeBytes]) {
      const path = `${settings.directory}/large.${format}`;
      const input = writeInput({ path, format, count: sizeBytes / 1_000 }, 900);
      const { peakMebibytes: value, rate } = await runImport(input, { port: sink.addr.port });
      Deno.removeSync(path);
      const metric = `import ${format}: peak memory at ${sizeBytes / 1e6} MB`;
      samples.add({ metric, system: "ankylo", value, unit: "MiB" });
      settings.onStep(`${metric}: ${figure(value)} MiB, ${figure(rate)}/s`);
    }
  }
}

async function runImport(
  { path, format, count }: Input,
  { port, source = root }: { readonly port: number; readonly source?: string },
): Promise<{ rate: number; cpuMicros: number; peakMebibytes: number }> {
  const [startMs, startSeconds] = [performance.now(), cpuSeconds(Deno.pid)];
  const child = new Deno.Command(Deno.execPath(), {
    args: [
      ...[
        "run",
        "-A",
        "--v8-flags=--max-semi-space-size=8,--expose-gc,--no-allocation-site-pretenuring",
        resolve(source, "server/main.ts"),
      ],
      ...["import", path, "--url", `http://127.0.0.1:${port}`, "-o", "json"],
      ...textFormats[format]?.needsKey ? ["--key", "user/{id}"] : [],
    ],
    stdout: "piped",
  }).spawn();
  let peakMebibytes = 0;
  const timer = setInterval(() => {
    try {
      peakMebibytes = residentMebibytes(child.pid, "VmHWM") || peakMebibytes;
    } catch {
      // The process has just exited.
    }
  }, 50);
  const { stdout } = await child.output().finally(() => clearInterval(timer));
  equal(JSON.parse(new TextDecoder().decode(stdout)).imported, count);
  return {
    rate: 1_000 * count / (performance.now() - startMs),
    cpuMicros: 1e6 * (cpuSeconds(Deno.pid) - startSeconds) / count,
    peakMebibytes,
  };
}

function userOf(number: number, note: string): User {
  return {
    id: 10_000_000 + number,
    name: `User ${number}`,
    city: "Vienna",
    score: number / 4,
    note,
  };
}

function writeInput(input: Input, noteLength: number): Input {
  const { path, format, count } = input;
  const note = "".padEnd(noteLength, "lorem ipsum ");
  const text = textFormats[format];
  if (text === undefined) {
    // The table of Deno KV. Writing a gigabyte through `Deno.openKv` would take minutes.
    const database = new DatabaseSync(path);
    database.exec(`PRAGMA synchronous = OFF; PRAGMA page_size = 8192; BEGIN;
      CREATE TABLE kv (k BLOB PRIMARY KEY, v, v_encoding, version, seq, expiration_ms) WITHOUT ROWID`);
    const insert = database.prepare("INSERT INTO kv VALUES (?, ?, 3, 1, 0, -1)");
    for (let number = 0; number < count; number++) {
      const user = userOf(number, note);
      insert.run(Buffer.from(`\x02${keyOf(user)}\0`), Buffer.from(json(user)));
    }
    database.exec("COMMIT");
    database.close();
    return input;
  }
  const { head = "", tail = "", line } = text;
  const separator = tail === "" ? "\n" : ",\n";
  for (let first = 0; first < count; first += batchSize) {
    const lines = Array.from(
      { length: batchSize },
      (_, index) => line(userOf(first + index, note)),
    );
    const piece = (first === 0 ? head : separator) + lines.join(separator) +
      (first + batchSize < count ? "" : tail);
    appendFileSync(path, format.endsWith(".gz") ? gzipSync(piece, { level: 1 }) : piece);
  }
  return input;
}
