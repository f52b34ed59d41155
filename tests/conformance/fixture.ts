/**
 * One stored thing of each kind, under a common prefix.
 *
 * @module
 */
import { type Caller, escaped } from "./caller.ts";
import {
  failureReason,
  initialState,
  isJob,
  type Kind,
  kinds,
  lockValue,
  type ValueForm,
} from "./kinds.ts";

/** The TTL that events set. It is far from the original one, however slowly the test runs. */
export const newTtl = "5h";
const originalTtl = "1h";

/** A stored thing, as its owner knows it. */
export interface Item {
  readonly kind: Kind;
  /** Nothing else is stored under it. Without the last slash, it is the name of a job's queue. */
  readonly prefix: string;
  /** A job's key is its prefix and its ID, and changes with its state. */
  key: string;
  /** The ID that a job keeps in every state. */
  jobId?: string;
  /** The versionstamp of the owner's last write. */
  version: string;
  /** When its original TTL ends. */
  expiresAtMs?: number;
}

export interface Fixture {
  /** The name of a Deno KV database, and of a partition of `db/`. */
  readonly name: string;
  /** `db/NAME/`, so that KV Connect can reach the keys. */
  readonly prefix: string;
  /** A versionstamp at which nothing of it existed. */
  readonly versionBefore: string;
  readonly items: Readonly<Record<Kind, Item>>;
  /** The lease of the leased key, and one without keys. */
  readonly leases: { readonly original: string; readonly new: string };
}

export interface FixtureOptions {
  readonly name: string;
  readonly form: ValueForm;
  /** Encodes the keys, except those of jobs, as Deno KV does. */
  readonly hasTupleKeys: boolean;
}

/** Stores one thing of each kind. */
export async function createFixture(root: Caller, options: FixtureOptions): Promise<Fixture> {
  const { name, form, hasTupleKeys } = options;
  const prefix = `db/${name}/`;
  const versionBefore = await presentVersion(root);
  const grant = async () => (await root.http("POST /v1/leases", { body: { ttl: "1h" } })).id;
  const leases = { original: await grant(), new: await grant() };
  const items = await Promise.all(kinds.map(async (kind): Promise<[Kind, Item]> => {
    const [start, end] = hasTupleKeys && !isJob(kind) ? ["\x02", "\0"] : ["", ""];
    const own = `${prefix}${start}${kind}/`;
    const item: Item = { kind, prefix: own, key: `${own}k${end}`, version: "" };
    const value = valueFields(initialState(kind, form).value);
    await creators[kind]({ root, item, value, lease: leases.original });
    const [entry] = (await root.http(`GET /v1/kv?prefix=${escaped(own)}`)).entries;
    const expiresAtMs = entry.expiresAt === null ? undefined : Date.parse(entry.expiresAt);
    return [kind, { ...item, key: entry.key, version: entry.versionstamp, expiresAtMs }];
  }));
  return {
    name,
    prefix,
    versionBefore,
    leases,
    items: Object.fromEntries(items) as Record<Kind, Item>,
  };
}

/** Returns the versionstamp of the present state. */
export async function presentVersion(root: Caller): Promise<string> {
  return (await root.http("PUT /v1/kv/clock", { body: 0 })).versionstamp;
}

/** Returns the name of a job's queue. */
export function queueOf({ prefix }: Item): string {
  return prefix.slice(0, -1);
}

/** Returns the ID of a job's item, which changes with its state. */
export function itemIdOf({ prefix, key }: Item): string {
  return key.slice(prefix.length);
}

/** Returns the path of the index on an item. */
export function indexPath({ prefix }: Item): string {
  return `/v1/admin/indexes?prefix=${escaped(prefix)}&fields=n`;
}

/** Returns the bytes of a `Deno.KvU64`. */
export function u64Bytes(value: bigint): Uint8Array {
  const bytes = new Uint8Array(8);
  new DataView(bytes.buffer).setBigUint64(0, value, true);
  return bytes;
}

interface Creation {
  readonly root: Caller;
  readonly item: Item;
  readonly value: object;
  readonly lease: string;
}

const creators: Record<Kind, (creation: Creation) => Promise<unknown>> = {
  plain: (creation) => set(creation, {}),
  expiring: (creation) => set(creation, { ttl: originalTtl }),
  leased: (creation) => set(creation, { lease: creation.lease }),
  async indexed(creation) {
    await creation.root.job(`PUT ${indexPath(creation.item)}`);
    await set(creation, {});
  },
  delayed: (creation) => enqueue(creation, { delay: "1h" }),
  ready: (creation) => enqueue(creation, {}),
  named: (creation) => enqueue(creation, { jobId: "order/7 ü" }),
  async moved({ root, item, value }) {
    const queue = `${item.prefix}first`;
    const { id } = await root.batch({ op: "enqueue", queue, ...value });
    await root.batch({ op: "set", key: item.prefix + id, ...value });
    await root.batch({ op: "delete", key: `${queue}/${id}` });
    item.jobId = id;
  },
  running: (creation) => start(creation, {}),
  lastAttempt: (creation) => start(creation, { attempts: 1 }),
  retrying: (creation) => fail(creation, { delay: "1h" }),
  dead: (creation) => fail(creation, { dead: true }),
  // The request of the client's `lock()`, which would go on to renew and release it.
  lock: (creation) => set(creation, { value: lockValue, ttl: originalTtl, ifNoneMatch: "*" }),
};

function valueFields(value: unknown): object {
  if (typeof value !== "bigint") return { value };
  return { valueBase64: u64Bytes(value).toBase64(), contentType: "application/x-deno-u64" };
}

function set({ root, item: { key }, value }: Creation, fields: object): Promise<unknown> {
  return root.batch({ op: "set", key, ...value, ...fields });
}

async function enqueue({ root, item, value }: Creation, fields: object): Promise<void> {
  const operation = { op: "enqueue", queue: queueOf(item), ...value, ...fields };
  item.jobId = (await root.batch(operation)).jobId;
}

/** Enqueues a job and takes it. Returns its ID. */
async function start(creation: Creation, fields: object): Promise<string> {
  const { root, item } = creation;
  await enqueue(creation, fields);
  return (await root.http(`POST /v1/queue/${escaped(queueOf(item))}/take?for=1h&wait=1m`)).id;
}

async function fail(creation: Creation, fields: object): Promise<void> {
  const { root, item } = creation;
  const body = { id: await start(creation, {}), reason: failureReason, ...fields };
  await root.http(`POST /v1/queues/${escaped(queueOf(item))}/release`, { body });
}
