/**
 * Imports the COPY output of a real PostgreSQL, and compares it with PostgreSQL's own JSON.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { existsSync, readdirSync } from "node:fs";
import { dirname } from "node:path";
import { freePorts } from "../../../support/free_ports.ts";
import {
  areProgramsRequired,
  startListening,
  untilPasses,
} from "../../../support/installed_programs.ts";
import { findProgram, sh } from "../../../support/programs.ts";
import { isLongRun } from "../../../support/share.ts";
import { withNode } from "../harness.ts";

/** Debian keeps the server's programs outside the `PATH`. */
function findPrograms(): string | undefined {
  const root = "/usr/lib/postgresql";
  const paths = existsSync(root)
    ? readdirSync(root).map((version) => `${root}/${version}/bin/initdb`)
    : [];
  const path = paths.find(existsSync) ?? findProgram("initdb");
  return path && dirname(path);
}

const programs = findPrograms();
const texts = [
  ...[
    "",
    " padded ",
    "\\N",
    "\\.",
    "NULL",
    "NA",
    "t",
    "12",
    "C:\\temp\\new",
    '"Classic"',
    '12"',
    "a,b",
  ],
  ...["one\ntwo\r\n", "\t\b\f\v", "Grüße 🦕", "Total", "x,1,t\n2,y,3"],
];
const rows = texts.map((text, index) =>
  `(${index + 10}, $text$${text}$text$, 1.234, true, '{"a": "\\"\\n"}')`
);
const table = `CREATE TABLE t (id int, note text, price numeric, active boolean, meta jsonb);
  INSERT INTO t VALUES (1, NULL, NULL, NULL, NULL), (2, 'x', -9.50, false, '[]'), (3, 'y', 'NaN', false, '1'), ${rows}`;

Deno.test(
  "import reads the text and CSV output of COPY exactly",
  { ignore: !isLongRun || (programs === undefined && !areProgramsRequired) },
  () =>
    withNode(async (run) => {
      await using stack = new AsyncDisposableStack();
      const folder = await Deno.makeTempDir({ prefix: "ankylo_postgres_" });
      stack.defer(() => Deno.remove(folder, { recursive: true }));
      // PostgreSQL refuses to run as root.
      const asUser = Deno.uid() === 0
        ? ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"]
        : [];
      if (Deno.uid() === 0) await Deno.chown(folder, 65534, 65534);
      await sh(
        `${
          asUser.join(" ")
        } "${programs}/initdb" -D . -U test -A trust -E UTF8 --no-locale --no-sync`,
        { cwd: folder },
      );
      const [port] = freePorts(1);
      const server = stack.use(
        await startListening([
          ...["env", "-C", folder, ...asUser, `${programs}/postgres`, "-D", folder],
          ...["-h", "127.0.0.1", "-p", `${port}`, "-k", "", "-F"],
        ], port),
      );
      // A fast shutdown also ends the server's other processes.
      stack.defer(async () => {
        server.signal("SIGINT");
        await server.ended;
      });
      const query = (sql: string) =>
        sh(`"${programs}/psql" -XAtq -h 127.0.0.1 -p ${port} -U test -d postgres -c "$SQL"`, {
          env: { SQL: sql, PGCLIENTENCODING: "UTF8" },
        });
      await untilPasses(() => query("SELECT 1"));
      await query(table);
      const expected: { id: number }[] = JSON.parse(
        await query("SELECT json_agg(t ORDER BY id::text) FROM t"),
      );
      const columns = ["--columns", "id,note,price,active,meta"];
      const exports: readonly (readonly [string, ...string[]])[] = [
        ["FORMAT text", ...columns],
        ["FORMAT text", "--format", "pg-text", ...columns],
        [
          "DELIMITER ',', NULL 'nil'",
          "--format",
          "pg-text",
          "--delimiter",
          ",",
          "--null",
          "nil",
          ...columns,
        ],
        ["FORMAT csv, HEADER", "--format", "pg-csv"],
        ["FORMAT csv, HEADER, FORCE_QUOTE *", "--format", "pg-csv"],
      ];
      for (const [index, [options, ...flags]] of exports.entries()) {
        const stdin = await query(`COPY t TO STDOUT (${options})`);
        const args = ["import", "-", "--key", `${index}/{id}`, "--types", "meta=json", ...flags];
        const { exitCode, stderr } = await run(args, { stdin });
        equal(exitCode, 0, stderr);
        const lines = (await run(["export", `${index}/`])).stdout.trim().split("\n");
        deepEqual(lines.map((line) => JSON.parse(line).value), expected, options);
      }
    }),
);
