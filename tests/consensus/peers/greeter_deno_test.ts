import { deepEqual, equal, rejects } from "node:assert/strict";
import { PeerConnection } from "../../../consensus/peers/connection_deno.ts";
import { PeerGreeter, type Standing } from "../../../consensus/peers/greeter_deno.ts";
import {
  decodeChallenge,
  encodeChallenge,
  encodeHello,
  encodeWelcome,
  type Hello,
} from "../../../consensus/peers/handshake.ts";
import type { PeerStream } from "../../../consensus/peers/stream_deno.ts";

/** Two ends of a stream in memory. */
function pipe(): [PeerConnection, PeerConnection] {
  const ends = [new PipeEnd(), new PipeEnd()];
  ends[0].other = ends[1];
  ends[1].other = ends[0];
  const options = { queueSizeBytesMax: 1_048_576 };
  return [new PeerConnection(ends[0], options), new PeerConnection(ends[1], options)];
}

class PipeEnd implements PeerStream {
  other: PipeEnd | undefined;
  #held: Uint8Array[] = [];
  #isEnded = false;
  #wake: () => void = () => {};

  async read(target: Uint8Array): Promise<number | null> {
    while (this.#held.length === 0) {
      if (this.#isEnded) return null;
      await new Promise<void>((resolve) => this.#wake = resolve);
    }
    const piece = this.#held.shift() ?? new Uint8Array(0);
    target.set(piece);
    return piece.length;
  }

  write(source: Uint8Array): Promise<void> {
    this.other?.give(source.slice());
    return Promise.resolve();
  }

  close(): void {
    this.end();
    this.other?.end();
  }

  give(piece: Uint8Array): void {
    this.#held.push(piece);
    this.#wake();
  }

  end(): void {
    this.#isEnded = true;
    this.#wake();
  }
}

const nonceOf = (byte: number) => new Uint8Array(32).fill(byte);
const one = { nodeId: 1, clusterId: "c" };
const two = { nodeId: 2, clusterId: "c" };

function meet(
  dialer: { secret?: string; versionMax?: number; identity?: typeof one; wantedId?: number },
  listener: { secret?: string; standing?: Standing; identity?: typeof one } = {},
) {
  const [a, b] = pipe();
  const dialing = new PeerGreeter({
    secret: dialer.secret ?? "s",
    versionMax: dialer.versionMax ?? 20,
  }).dial(a, dialer.identity ?? one, { purpose: "control", wantedId: dialer.wantedId }).finally(
    () => a.close(),
  );
  const welcoming = new PeerGreeter({ secret: listener.secret ?? "s", versionMax: 20 })
    .welcome(b, listener.identity ?? two, { standingOf: () => listener.standing ?? "member" });
  return { dialing, welcoming };
}

Deno.test("PeerGreeter has two members know each other", async () => {
  const { dialing, welcoming } = meet({ versionMax: 19 });
  const [challenge, { hello, version }] = await Promise.all([dialing, welcoming]);
  deepEqual([challenge.nodeId, challenge.version, hello.nodeId, version], [2, 19, 1, 19]);
});

const refusals = [
  { name: "another secret", dialer: { secret: "t" }, want: /does not know the cluster secret/ },
  {
    name: "another cluster",
    dialer: { identity: { nodeId: 1, clusterId: "d" } },
    want: /belongs to another cluster/,
  },
  {
    name: "no common version",
    dialer: { versionMax: 18 },
    want: /versions 19 to 18, but this node supports 19 to 20; upgrade one release at a time/,
  },
  {
    name: "a node that is no member",
    dialer: {},
    listener: { standing: "unknown" as const },
    want: /node 1 is not a member/,
    isPassing: true,
  },
  {
    name: "a member while it is none itself",
    dialer: {},
    listener: { identity: { nodeId: 0, clusterId: "" } },
    want: /this node has not joined a cluster yet/,
    isPassing: true,
  },
  {
    name: "a node that was removed",
    dialer: {},
    listener: { standing: "removed" as const },
    want: /node 1 was removed/,
    isPassing: false,
  },
  {
    name: "to prove itself to somebody else than it means",
    dialer: { wantedId: 3 },
    want: /it is node 2, and not node 3/,
  },
];
for (const { name, dialer, listener, want, isPassing } of refusals) {
  Deno.test(`PeerGreeter refuses ${name}, and says so`, async () => {
    const { dialing, welcoming } = meet(dialer, listener);
    const [dialed, welcomed] = await Promise.allSettled([dialing, welcoming]);
    equal(welcomed.status, "rejected");
    if (welcomed.status === "rejected" && isPassing !== undefined) {
      equal(welcomed.reason.isPassing, isPassing);
    }
    await rejects(
      Promise.reject(dialed.status === "rejected" ? dialed.reason : undefined),
      want,
    );
  });
}

Deno.test("PeerGreeter proves nothing to a stranger who dials, not even for a question", async () => {
  for (const purpose of ["control", "ask"] as const) {
    const [a, b] = pipe();
    const hello: Hello = { ...one, purpose, versionMin: 19, versionMax: 20, nonce: nonceOf(1) };
    const welcoming = new PeerGreeter({ secret: "s", versionMax: 20 })
      .welcome(b, two, { standingOf: () => "member" });
    a.send(encodeHello(hello));
    const challenge = await a.next() ?? new Uint8Array();
    // All that it says depends on no secret: another nonce is the only difference to this one.
    const { nonce } = decodeChallenge(challenge);
    deepEqual(challenge.slice(), encodeChallenge({ ...two, version: 20, nonce }));
    a.send(nonceOf(2));
    await rejects(welcoming, /does not know the cluster secret/);
    const refusal = await a.next() ?? new Uint8Array();
    equal(refusal[0], 0);
    a.close();
  }
});

Deno.test("PeerGreeter takes no proof of an earlier connection, and not its own", async () => {
  const greeter = new PeerGreeter({ secret: "s", versionMax: 20 });
  const options = { standingOf: (): Standing => "member" };
  const [a, b] = pipe();
  const [c, d] = pipe();
  // Between the two ends stands somebody who writes down what they say.
  const dialing = greeter.dial(a, one, { purpose: "control" });
  const welcoming = greeter.welcome(d, two, options);
  const heard: Uint8Array[] = [];
  for (const [from, to] of [[b, c], [c, b], [b, c], [c, b]]) {
    const message = (await from.next() ?? new Uint8Array()).slice();
    heard.push(message);
    to.send(message);
  }
  await Promise.all([dialing, welcoming]);
  const [hello, , dialerProof, welcome] = heard;
  for (const proof of [dialerProof, welcome.slice(1)]) {
    const [thief, listener] = pipe();
    const robbed = greeter.welcome(listener, two, options);
    thief.send(hello);
    await thief.next();
    thief.send(proof);
    await rejects(robbed, /does not know the cluster secret/);
    thief.close();
  }
  a.close();
  d.close();
});

Deno.test("PeerGreeter refuses a listener that sends the dialer's own proof back", async () => {
  const [a, b] = pipe();
  const dialing = new PeerGreeter({ secret: "s", versionMax: 20 })
    .dial(a, one, { purpose: "control", wantedId: 2 });
  await b.next();
  b.send(encodeChallenge({ ...two, version: 20, nonce: nonceOf(1) }));
  b.send(encodeWelcome((await b.next() ?? new Uint8Array()).slice()));
  await rejects(dialing, /it does not know the cluster secret/);
  a.close();
});

Deno.test("PeerGreeter says where the other side has gone", async () => {
  const [a, b] = pipe();
  const dialing = new PeerGreeter({ secret: "s", versionMax: 20 }).dial(a, one, {
    purpose: "control",
  });
  b.close();
  await rejects(dialing, { name: "ConnectionEndedError" });
});
