/**
 * Runs the programs of a release, and reports its progress.
 *
 * @module
 */

/** A failure that the maintainer can correct. It is printed without a stack trace. */
export class ReleaseError extends Error {}

/** The result of a program. */
export interface Outcome {
  readonly isSuccess: boolean;
  readonly stdout: string;
  readonly stderr: string;
}

/** Generous, because one image runs under emulation. */
const startMsMax = 600_000;

/** The programs and the environment of one checkout. */
export class Programs {
  readonly cwd: string;
  readonly env: Readonly<Record<string, string>>;
  readonly report: (line: string) => void;

  constructor({ cwd, env, report }: Pick<Programs, "cwd" | "env" | "report">) {
    this.cwd = cwd;
    this.env = env;
    this.report = report;
  }

  /** Runs a program that may fail or be missing. */
  async attempt(words: readonly string[]): Promise<Outcome> {
    try {
      const output = await this.#command(words).output();
      const [stdout, stderr] = [output.stdout, output.stderr]
        .map((bytes) => new TextDecoder().decode(bytes).trim());
      return { isSuccess: output.success, stdout, stderr };
    } catch (error) {
      if (!(error instanceof Deno.errors.NotFound)) throw error;
      return { isSuccess: false, stdout: "", stderr: `${words[0]} is not installed` };
    }
  }

  /** Returns the output of a program that must succeed. */
  async run(words: readonly string[]): Promise<string> {
    return outputOf(words, await this.attempt(words));
  }

  /** Runs a query. Only an error that matches `absent` yields undefined, so an outage is not taken for absence. */
  async lookUp(words: readonly string[], absent: RegExp): Promise<string | undefined> {
    const outcome = await this.attempt(words);
    return !outcome.isSuccess && absent.test(outcome.stderr) ? undefined : outputOf(words, outcome);
  }

  /** Checks that a node becomes ready, and then stops cleanly. */
  async startAndStop(words: readonly string[]): Promise<void> {
    const child = this.#command(words).spawn();
    const timer = setTimeout(() => child.kill("SIGKILL"), startMsMax);
    const log = new Response(child.stderr).text();
    let stdout = "";
    let isReady = false;
    for await (const text of child.stdout.pipeThrough(new TextDecoderStream())) {
      stdout += text;
      if (isReady || !/^ready /m.test(stdout)) continue;
      isReady = true;
      child.kill("SIGTERM");
    }
    const { success } = await child.status;
    clearTimeout(timer);
    outputOf(words, { isSuccess: success && isReady, stdout, stderr: await log });
  }

  #command([program, ...args]: readonly string[]): Deno.Command {
    const { cwd, env } = this;
    const streams = { stdin: "null", stdout: "piped", stderr: "piped" } as const;
    return new Deno.Command(program, { args, cwd, env, clearEnv: true, ...streams });
  }
}

function outputOf(words: readonly string[], { isSuccess, stdout, stderr }: Outcome): string {
  if (isSuccess) return stdout;
  throw new ReleaseError([`${words.join(" ")} failed:`, stdout, stderr].filter(Boolean).join("\n"));
}
