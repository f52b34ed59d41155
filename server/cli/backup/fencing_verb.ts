/**
 * `ankylo fencing`: the commands for a primary whose standby was promoted.
 *
 * @module
 */
import type { Command } from "commander";
import type { CliIo } from "../cli_io.ts";
import { CliError } from "../support/cli_error.ts";
import { printJson, printPairs } from "../support/output.ts";
import {
  clientOf,
  moment,
  type ServerVerbOptions,
  withExamples,
  withServer,
} from "../support/verb_options.ts";
import { type ArchiveOptions, openArchive, withArchiveOrServer } from "./archive_options.ts";
import { requires } from "../support/argument_checks.ts";
import type { DivergedPage } from "../support/responses.ts";
import type { WithQuery } from "../support/api_paths.ts";

const path = "/v1/admin/fencing";

export function defineFencing(command: Command, io: CliIo): void {
  withExamples(command, ["fencing", "fencing export > lost.ndjson", "fencing override"]);

  const status = command
    .command("status", { isDefault: true })
    .description("show whether the cluster is fenced, its successor, and any other primaries");
  withServer(status, ["fencing status --url https://old-primary:4512"]);
  status.action(async (options: ServerVerbOptions) => {
    await printState(io, await clientOf(io, options).json(path), options);
  });

  const exporting = command
    .command("export")
    .description("print the writes that the successor never received, as NDJSON, oldest first")
    .option("--after <time>", "start after this time or versionstamp instead", moment);
  withServer(exporting, ["fencing export --url https://old-primary:4512 > lost.ndjson"]);
  exporting.action((options: ServerVerbOptions) => runExport(io, options));

  const override = command
    .command("override")
    .description("make a fenced cluster accept writes again. Stop its successor first");
  withServer(override, ["fencing override --url https://old-primary:4512"]);
  override.action(async (options: ServerVerbOptions) => {
    const state = await clientOf(io, options).json(`${path}/override`, { method: "POST" });
    io.writeError(`warning: the clusters diverge unless ${state.successor} stays stopped\n`);
    await printState(io, state, options);
  });

  const dismiss = command
    .command("dismiss")
    .description(
      "stop reporting split_brain and archive_has_other_cluster for the clusters that are known now, and a failover that cannot be recorded",
    )
    .option(
      "--cluster <id>",
      "instead, declare that a cluster without a timeline is gone or independent, so that takeovers do not name it",
    );
  requires(withArchiveOrServer(dismiss), ["--from", "--target"], ["--cluster"]);
  withExamples(dismiss, [
    "fencing dismiss --url https://old-primary:4512",
    "fencing dismiss --cluster 5f0c2a9e41d7b3688a1e0c94d2f6b7a3 --from s3://shop/backup",
  ]);
  dismiss.action((options: ArchiveOptions) => runDismiss(io, options));
}

async function runDismiss(
  io: CliIo,
  options: ArchiveOptions & { readonly cluster?: string },
): Promise<void> {
  const { cluster, from, output } = options;
  if (cluster === undefined) {
    const state = await clientOf(io, options).json(`${path}/dismiss`, { method: "POST" });
    return await printState(io, state, options);
  }
  if (from === undefined) {
    const query: WithQuery<""> = `?cluster=${encodeURIComponent(cluster)}`;
    await clientOf(io, options).json(`${path}/dismiss${query}`, { method: "POST" });
  } else {
    const { dismissUnlisted } = await import("../../node/lifecycle.ts");
    const { store, target } = await openArchive(io, options);
    if (!await dismissUnlisted(store, cluster)) {
      throw new CliError("not_found", `${target} has no trace of ${cluster}`);
    }
  }
  if (output === "json") return await printJson(io, { dismissed: cluster });
  await io.write(`takeovers no longer name the cluster ${cluster}\n`);
}

async function printState(
  io: CliIo,
  fencing: Record<string, unknown>,
  { output }: ServerVerbOptions,
): Promise<void> {
  const { state, successor, promotedAt, branchedAt, otherPrimaries } = fencing;
  if (output === "json") return await printJson(io, fencing);
  await printPairs(io, [
    ["state", state === "none" ? "not fenced" : state],
    ...successor === null ? [] : [
      ["successor", successor] as const,
      ["promoted at", promotedAt ?? "unknown"] as const,
      ["it has writes up to", branchedAt ?? "unknown"] as const,
    ],
    ...fencing.orderUnknown === true
      ? [["order", "unknown: the takeover may have preceded the restore of this cluster"] as const]
      : [],
    ["other primaries", (otherPrimaries as string[]).join(", ") || "none"],
  ]);
}

async function runExport(
  io: CliIo,
  options: ServerVerbOptions & { readonly after?: string },
): Promise<void> {
  const client = clientOf(io, options);
  const gaps: string[] = [];
  let [writeCount, declarationCount] = [0, 0];
  for (let after: string | null | undefined = options.after; after !== null;) {
    const query: WithQuery<""> = after === undefined ? "" : `?after=${encodeURIComponent(after)}`;
    const page: DivergedPage = await client.json<DivergedPage>(`${path}/writes${query}`);
    await io.write(page.lines.map((line) => `${line}\n`).join(""));
    writeCount += page.lines.length;
    declarationCount += page.declarationCount;
    if (page.gap !== null) gaps.push(`from ${page.gap.from} to ${page.gap.to}`);
    after = page.next;
  }
  io.writeError(`writes that the successor never received: ${writeCount}\n`);
  if (declarationCount > 0) {
    io.writeError("warning: indexes, partition rules or links have changed too: compare them\n");
  }
  if (gaps.length === 0) return;
  throw new CliError(
    "not_covered",
    `The export is incomplete: the log ${gaps.join(" and ")} was discarded. The current values ` +
      "remain readable with eventual consistency",
  );
}
