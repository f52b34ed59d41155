/**
 * What an event is, and what it acts on.
 *
 * @module
 */
import { Caller, errorOf } from "./caller.ts";
import type { NotApplicable } from "./cells.ts";
import type { Fixture, Item } from "./fixture.ts";
import type { Kind, ValueForm } from "./kinds.ts";
import type { Nodes, TestNode } from "./nodes.ts";

/** Something that can happen to stored things: a row of the table. */
export interface Event {
  /** Its name in the manual. */
  readonly title: string;
  /** `document` by default. */
  readonly form?: ValueForm;
  /** Each way of causing it runs on a fixture of its own, and must have the same results. */
  readonly ways: Readonly<Record<string, Way | NotApplicable>>;
}

/** One way of causing an event. */
export interface Way {
  (scene: Scene): Promise<unknown>;
  /** The node that gets the fixture. By default it is a shared one, with several shards. */
  readonly source?: Source;
  /** It uses KV Connect, which needs Deno KV keys and cannot name the key of a job. */
  readonly isKvConnect?: true;
}

/** A `private` node is used for nothing else. An `archived` one has an archive, and an `etcd` one that port. */
export type Source = "shared" | "archived" | "etcd" | "private" | "private archived";

/** An operation on one stored thing. */
export type Step = (item: Item, caller: Caller, fixture: Fixture) => Promise<unknown>;

/** What the caller of an operation was told. */
export interface Outcome {
  /** The distinct error codes of its attempts, where undefined stands for a success. */
  readonly errors: Set<string | undefined>;
  readonly notices: string[];
}

/** Returns the way that applies an operation to each stored thing. */
export function onEach(step: Step): Way {
  return (scene) => scene.each(step);
}

/** Returns a way that needs another node than the shared one. */
export function on(source: Source, run: (scene: Scene) => Promise<unknown>): Way {
  return Object.assign((scene: Scene) => run(scene), { source });
}

/** A fixture on a node, and the outcomes of an event so far. */
export class Scene {
  readonly fixture: Fixture;
  readonly node: TestNode;
  /** Starts further nodes, which end with the scene. */
  readonly nodes: Nodes;
  /** Where the results are observed. An event that copies data points it at the copy. */
  observed: TestNode;
  /** The token for `each` and `all`; the root token if undefined. */
  token: string | undefined;
  /** Has the kinds to which the event applies. */
  readonly outcomes: ReadonlyMap<Kind, Outcome>;

  constructor(
    fixture: Fixture,
    { node, nodes, kinds }: {
      readonly node: TestNode;
      readonly nodes: Nodes;
      readonly kinds: readonly Kind[];
    },
  ) {
    this.fixture = fixture;
    this.node = this.observed = node;
    this.nodes = nodes;
    this.outcomes = new Map(kinds.map((kind) => [kind, { errors: new Set(), notices: [] }]));
  }

  /** Prepares each stored thing for the event. A failure fails the test. */
  async prepare(step: Step): Promise<void> {
    const { fixture, node: { root }, outcomes } = this;
    await Promise.all(outcomes.keys().map((kind) => step(fixture.items[kind], root, fixture)));
  }

  /** Applies an operation to each stored thing, and records its outcomes. */
  async each(step: Step): Promise<void> {
    await Promise.all([...this.outcomes].map(async ([kind, { errors, notices }]) => {
      const caller = new Caller(this.node.root.url, this.token);
      errors.add(await errorOf(step(this.fixture.items[kind], caller, this.fixture)));
      notices.push(...caller.notices);
    }));
  }

  /** Runs an operation that covers all stored things, and records its notices. It must succeed. */
  async all<Result>(operation: (caller: Caller) => Promise<Result>): Promise<Result> {
    const caller = new Caller(this.node.root.url, this.token);
    const result = await operation(caller);
    for (const { notices } of this.outcomes.values()) notices.push(...caller.notices);
    return result;
  }
}
