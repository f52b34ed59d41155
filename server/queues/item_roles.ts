/**
 * Decides the role of each value that a program writes under the name of an item, without a job's content type.
 *
 * A key that exists keeps its role. A new key may be a moved job or a result under a job's ID, which look alike. So it
 * is a `copy`: a take delivers it, but nothing lists or purges it. Only under an ID of a job that the same queue has
 * delivered is it a `receipt`, because a worker would otherwise get its own result as the next job.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { type Clock, ignore } from "../../storage/env/mod.ts";
import {
  type Command,
  type Database,
  type ItemRole,
  type ItemRoles,
  itemRoles,
  type NewValue,
  newValueOf,
  ShardError,
  traitsOf,
} from "../node/mod.ts";
import { RequestError } from "../formats/errors.ts";
import { recordedPrefixLengthMax, recordKey } from "./formats/job_keys.ts";
import { rolePreference } from "../formats/preferences.ts";
import {
  isItemKey,
  isMarked,
  itemRoleOf,
  openItem,
  parseDeliveryId,
  parseItemName,
} from "./formats/queue_item.ts";
import { readWithOwner } from "./ownership.ts";

/** A mutation, or an operation of a batch. */
interface Write {
  readonly op: string;
  readonly key: string;
  readonly value?: NewValue;
}

/** The keys that need a role, each with its new value unless that is computed. */
type UnmarkedWrites = ReadonlyMap<string, NewValue | undefined>;

type Reads = Pick<Database, "get" | "getNow" | "scan" | "history">;

/** The result of {@linkcode findRoles}. */
export interface FoundRoles {
  readonly roles: ItemRoles;
  /** By key that could not be read. Its write must not run. */
  readonly failures: ReadonlyMap<string, ShardError>;
}

/** Options of {@linkcode findRoles}. */
export interface RoleOptions {
  readonly deadlineMs: number;
  /** Returns the role of a key if the server itself writes it. */
  readonly roleOf?: (key: string) => ItemRole | undefined;
}

const readCountAtOnce = 256;
const preferencePattern = new RegExp(`(?:^|,)\\s*${rolePreference}"?([^\\s",;]*)`, "i");

/** Returns the writes that may leave an unmarked value under the name of an item; undefined if none. */
export function unmarkedWritesOf(writes: readonly Write[]): UnmarkedWrites | undefined {
  let found: Map<string, NewValue | undefined> | undefined;
  for (const write of writes) {
    const kind = isItemKey(write.key) ? traitsOf(write)?.writes : undefined;
    if (kind === undefined || kind === "tombstone") continue;
    const value = kind === "value" ? newValueOf(write) : undefined;
    if (value !== undefined && isMarked(value)) found?.delete(write.key);
    else (found ??= new Map()).set(write.key, value);
  }
  return found?.size ? found : undefined;
}

/** As {@linkcode unmarkedWritesOf}, for a command. */
export function unmarkedWritesIn(command: Command): UnmarkedWrites | undefined {
  if (command.kind === "transaction") return unmarkedWritesOf(command.mutations);
  const isKeyed = command.kind === "put" || command.kind === "revert" || command.kind === "resolve";
  if (!isKeyed || !isItemKey(command.key)) return undefined;
  return new Map([[command.key, command.kind === "put" ? command.value : undefined]]);
}

/** Returns the roles of a request's writes. @throws {RequestError} if it declares an unknown role. */
export async function findRoles(
  request: {
    readonly context: { readonly database: Reads; readonly clock: Clock };
    header(name: string): string | null;
  },
  writes: UnmarkedWrites,
  { deadlineMs, roleOf }: RoleOptions,
): Promise<FoundRoles> {
  const { database, clock } = request.context;
  const declared = declaredRole(request.header("prefer") ?? "");
  const roles: Record<string, ItemRole | undefined> = {};
  const failures = new Map<string, ShardError>();
  const decide = async (key: string): Promise<void> => {
    try {
      roles[key] = roleOf?.(key) ?? declared ??
        await readRole(database, key, { value: writes.get(key), deadlineMs });
    } catch (error) {
      if (!(error instanceof ShardError)) throw error;
      failures.set(key, error);
    }
  };
  const keys = [...writes.keys()];
  for (let start = 0; start < keys.length; start += readCountAtOnce) {
    if (start > 0) await clock.yield();
    await Promise.all(keys.slice(start, start + readCountAtOnce).map(decide));
  }
  return { roles, failures };
}

function declaredRole(prefer: string): ItemRole | undefined {
  const name = preferencePattern.exec(prefer)?.[1];
  const role = itemRoles.find((one) => one === name);
  if (role === name) return role;
  throw new RequestError(
    "invalid_request",
    "Cannot read Prefer: item-role is job, copy or receipt",
  );
}

async function readRole(
  database: Reads,
  key: string,
  { value, deadlineMs }: { readonly value: NewValue | undefined; readonly deadlineMs: number },
): Promise<ItemRole | undefined> {
  const entry = await readWithOwner(database, key, { deadlineMs });
  if (entry !== undefined) return itemRoleOf(entry);
  const prefix = key.slice(0, key.lastIndexOf("/") + 1);
  if (prefix.length > recordedPrefixLengthMax) return "copy";
  const id = key.slice(prefix.length);
  // A job gets its record when it is first delivered, and loses it when it ends.
  const { versions: [record] } = await database.history(
    recordKey(prefix, id, parseItemName(id)?.serial),
    { deadlineMs, limit: 1, withoutValues: true },
  );
  if (record?.kind === "set") return "receipt";
  if (record === undefined && parseDeliveryId(id) === undefined) return "copy";
  const former = await readFormer(database, key, deadlineMs);
  if (former?.role === "receipt") return "receipt";
  // The ID of a delivery has no record, but the running job was stored under it.
  if (record === undefined && former?.role !== "job") return "copy";
  // Writing the payload of a finished job back restores that job.
  const isRestored = former && value && Buffer.compare(former.payload, value.bytes) === 0;
  return isRestored ? "copy" : "receipt";
}

/** Returns the last retained value of a key that was deleted or has expired, and its role if that can still be read. */
async function readFormer(
  database: Reads,
  key: string,
  deadlineMs: number,
): Promise<{ readonly payload: Uint8Array; readonly role: ItemRole | undefined } | undefined> {
  const { versions } = await database.history(key, { deadlineMs, limit: 2 });
  const value = versions.find(({ kind }) => kind === "set")?.value;
  if (value === undefined) return undefined;
  const payload = openItem(value).value.bytes;
  if (isMarked(value)) return { payload, role: "job" };
  // The last version at which the key had that value.
  const at = Math.max(
    value.version,
    Math.min(versions[0].version, value.expiresAt ?? Infinity) - 1,
  );
  const options = { deadlineMs, at, limit: 1, keysOnly: true, withOwners: true };
  const page = await database.scan({ start: key, end: `${key}\0` }, options)
    .catch(ignore(ShardError, "version_vacuumed", "version_abandoned"));
  return { payload, role: page?.entries.map(itemRoleOf).at(0) };
}
