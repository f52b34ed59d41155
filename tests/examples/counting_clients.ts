/**
 * The curl recipe and the Go example as programs that increment a counter and read it back, round after round.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import { canUse } from "../support/installed_programs.ts";
import { codeOf } from "../support/manual_code.ts";
import { sh } from "../support/programs.ts";
import { RunningProcess } from "../support/running_process.ts";
import { isLongRun, isSweep } from "../support/share.ts";
import { examplesFolder } from "./proxies.ts";

/** Starts a program. With `isBrief`, it gives up on a call sooner. */
export type StartCounting = (
  environment: Readonly<Record<string, string>>,
  options: { readonly roundCount: number; readonly isBrief?: boolean },
) => RunningProcess;

/** A client, which is built in a folder. */
export interface CountingClient {
  readonly name: string;
  readonly canRun: boolean;
  build(folder: string): Promise<StartCounting>;
}

/** The statements and functions of the HTTP recipes, without their example calls. */
export const recipeDefinitions: string =
  codeOf("http-recipes.md", "sh").match(/^(?:set -|api_state=).*|^\w+\(\) \{\n[\s\S]*?^\}/gm)
    ?.join("\n") ?? "";

/** Compiling Go's standard library is too slow for the gate. */
export const canUseGo: boolean = isSweep && canUse("go");
/** Builds without a C compiler or the network. */
export const goEnvironment = { CGO_ENABLED: "0", GOTOOLCHAIN: "local", GOPROXY: "off" } as const;

const loop = `for ((round = 0; round < ROUNDS; round++)); do
  added=$(post /v1/txn '{mutations: [{op: "add", key: "app/curl", value: 1}]}' | jq '.results[0]') &&
    found=$(api /v1/kv/app/curl) || exit 1
  echo "counted $added $found"
done`;

export const countingClients: readonly CountingClient[] = [{
  name: "the curl recipe",
  canRun: isLongRun && canUse("bash", "curl", "jq", "openssl"),
  build: (folder) =>
    Promise.resolve((environment, { roundCount, isBrief }) => {
      const script = `${isBrief ? "sleep() { :; }" : ""}\n${recipeDefinitions}\n${loop}`;
      return new RunningProcess(["-uc", script], {
        program: "bash",
        environment: { ...common(roundCount), TMPDIR: folder, CURL_HOME: folder, ...environment },
        lineCountMax: Infinity,
      });
    }),
}, {
  name: "the Go example",
  canRun: canUseGo,
  async build(folder) {
    Deno.copyFileSync(new URL("go/client.go", examplesFolder), `${folder}/client.go`);
    Deno.copyFileSync(fileURLToPath(import.meta.resolve("./go/main.go")), `${folder}/main.go`);
    await sh("go build -o counter main.go client.go", { cwd: folder, env: goEnvironment });
    return (environment, { roundCount, isBrief }) =>
      new RunningProcess([], {
        program: `${folder}/counter`,
        environment: { ...common(roundCount), TIMEOUT: isBrief ? "5s" : "60s", ...environment },
        lineCountMax: Infinity,
      });
  },
}];

/** Returns, for each finished round, the result of its increment and the value that it then read. */
export function roundsOf({ lines }: RunningProcess): number[][] {
  return lines.filter((line) => line.startsWith("counted "))
    .map((line) => line.split(" ").slice(1).map(Number));
}

function common(roundCount: number): Record<string, string> {
  return { ROUNDS: String(roundCount), no_proxy: "127.0.0.1" };
}
