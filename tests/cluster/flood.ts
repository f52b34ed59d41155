/**
 * The load generator of the overload fault. It is a process of its own, because the relays between the nodes run on the
 * event loop of the chaos run. It prints one {@linkcode FloodResult} for each phase.
 *
 * @module
 */

/** The argument of the process, as JSON. */
export interface FloodPlan {
  readonly url: string;
  readonly token?: string;
  readonly prefix: string;
  readonly phases: readonly { readonly clientCount: number; readonly durationMs: number }[];
}

/** The outcome of a phase, including the time until its last response. */
export interface FloodResult {
  readonly commitsPerSecond: number;
  /** Responses by status; 0 for none. */
  readonly statuses: Readonly<Record<number, number>>;
}

const value = "x".repeat(4_000);

/** Sends transactions of 64 kB. Each client has its own keys, so there are no conflicts. */
async function flood(
  { url, token, prefix }: FloodPlan,
  { clientCount, durationMs }: FloodPlan["phases"][number],
): Promise<FloodResult> {
  const headers = {
    "content-type": "application/json",
    ...token && { authorization: `Bearer ${token}` },
  };
  const bodies = Array.from({ length: clientCount }, (_, client) => {
    const mutations = Array.from(
      { length: 16 },
      (_, index) => ({ op: "set", key: `${prefix}${client}.${index}`, value }),
    );
    return new TextEncoder().encode(JSON.stringify({ mutations }));
  });
  const statuses: Record<number, number> = {};
  const startMs = performance.now();
  const isOver = (): boolean => performance.now() - startMs >= durationMs;
  await Promise.all(bodies.map(async (body) => {
    while (!isOver()) {
      const signal = AbortSignal.timeout(20_000);
      const status = await fetch(`${url}/v1/txn`, { method: "POST", body, headers, signal })
        .then((response) => response.bytes().then(() => response.status)).catch(() => 0);
      statuses[status] = (statuses[status] ?? 0) + 1;
      // Without a pause, the generator would take the processor from the nodes.
      if (status !== 200 && !isOver()) await new Promise((resolve) => setTimeout(resolve, 500));
    }
  }));
  const seconds = (performance.now() - startMs) / 1_000;
  return { commitsPerSecond: (statuses[200] ?? 0) / seconds, statuses };
}

if (import.meta.main) {
  const plan: FloodPlan = JSON.parse(Deno.args[0]);
  for (const phase of plan.phases) {
    Deno.stdout.writeSync(
      new TextEncoder().encode(`${JSON.stringify(await flood(plan, phase))}\n`),
    );
  }
}
