/**
 * The tests of earlier releases that fail today without a break of compatibility.
 *
 * @module
 */

/** Tests that fail for one reason. */
export interface KnownFailure {
  /** The old result was wrong, or the test depends on something that no program can rely on. */
  readonly kind: "wrong_result" | "internals";
  readonly reason: string;
  readonly releases: readonly string[];
  /** The names of the tests, by the path of their file in those releases. */
  readonly tests: Readonly<Record<string, readonly string[]>>;
}

export const knownFailures: readonly KnownFailure[] = [
  {
    kind: "wrong_result",
    reason:
      "It expects a queue to ignore a value that was set under a job's name, which lost the jobs that programs moved by key.",
    releases: ["0.5.0"],
    tests: {
      "tests/client/queue_test.ts": ["in memory", "on a node"].map((where) =>
        `results under the IDs of a job are no jobs, ${where}`
      ),
      "tests/server/cli/support/job_copier_test.ts": [
        "copies of old keys neither lose nor multiply a job, and spare a held lock",
      ],
    },
  },
  {
    kind: "internals",
    reason:
      "It reads the size of a body from an internal class, which now returns only the status.",
    releases: ["0.3.0", "0.4.0"],
    tests: {
      "tests/server/cli/tools/bench_verb_test.ts": ["200 of 5", "404 of 0", "304 of 0", "200 of 13"]
        .flatMap((response) =>
          [1, 7, 1000].map((size) =>
            `BenchConnection.send() reads a ${response} bytes in pieces of ${size}, twice`
          )
        ),
    },
  },
  {
    kind: "internals",
    reason: "It compares the table of commands with a fixed list, which lacks the later upgrade.",
    releases: ["0.4.0"],
    tests: {
      "tests/server/cli/help_test.ts": [
        "a bare command group prints its help, unless it has a default subcommand",
      ],
    },
  },
  {
    kind: "wrong_result",
    reason:
      "A successor without --archive ended all backups. It now archives, so the old primary follows it.",
    releases: ["0.4.0"],
    tests: {
      "tests/server/cli/backup/switchover_verb_test.ts": [
        "switchover moves writes and quotas to the standby",
      ],
    },
  },
  {
    kind: "wrong_result",
    reason:
      "A former primary answered a linearizable read with stale data. The read needs --max-staleness.",
    releases: ["0.3.0"],
    tests: {
      "tests/server/cli/backup/switchover_verb_test.ts": [
        "switchover moves writes and quotas to the standby",
      ],
    },
  },
  {
    kind: "internals",
    reason:
      "They compare the program's tables of commands and settings with a fixed shape or list, " +
      "which lacks the later fencing and --replace-cluster.",
    releases: ["0.3.0"],
    tests: {
      "tests/server/cli/help_test.ts": [
        "help lists every command under a heading, keys first",
        "a bare command group prints its help, unless it has a default subcommand",
      ],
      "tests/server/cli/cluster/permissions_test.ts": [
        "narrowestCommand() knows each field that may name a place",
      ],
    },
  },
  {
    kind: "internals",
    reason:
      "It expects an exact list of permissions. A newly printed command also lets a standby " +
      "write its registration and its promotion into the archive.",
    releases: ["0.3.0"],
    tests: {
      "tests/server/cli/cluster/permissions_test.ts": [
        "narrowestCommand() lets a standby only read what it follows",
      ],
    },
  },
  {
    kind: "internals",
    reason: "They run the help's examples without a shell, and that of the later command " +
      "fencing export has a redirection. Their versions of 0.4.0 pass.",
    releases: ["0.3.0"],
    tests: {
      "tests/server/cli/support/silent_node_test.ts": ["noResponse", "stalledBody"].flatMap((
        fault,
      ) => [
        `every command leaves a node with ${fault} for the next URL`,
        `every command fails if its only node has ${fault}`,
      ]),
    },
  },
  {
    kind: "internals",
    reason: "The private function now also yields an empty commit for a progress event.",
    releases: ["0.3.0"],
    tests: {
      "tests/server/cli/keys/watch_verb_test.ts": [
        "watchedCommits() comes again behind the last whole commit, and hands on none twice",
      ],
    },
  },
  {
    kind: "wrong_result",
    reason:
      "0.4.0 threw for options that only resemble a condition (if_match, ifWaiting), which broke " +
      "programs of 0.3.0. They cause a warning again.",
    releases: ["0.4.0"],
    tests: {
      "tests/client/conditions_test.ts": [
        "a condition that a call cannot honor is an error each time, and nothing changes",
      ],
      "tests/client/queue_test.ts": ["in memory", "on a node"].map((place) =>
        `a cancellation can be limited to waiting jobs, and be part of a commit, ${place}`
      ),
    },
  },
  {
    kind: "wrong_result",
    reason:
      "0.5.0 threw for calls and settings that may have been correct on an earlier release, " +
      "such as a text job with an unknown option. They cause a warning.",
    releases: ["0.5.0"],
    tests: {
      "tests/client/conditions_test.ts": [
        "a condition that a call cannot honor is an error each time, and nothing changes",
        "calls in the style of Redis and BullMQ are refused, and callbacks of iterations are not",
      ],
      "tests/client/connection_settings_test.ts": [
        "settings from which no request can be built fail at once, and are not quoted",
      ],
    },
  },
  {
    kind: "wrong_result",
    reason: "0.4.0 ran a job with attempts: 1 several times. As in 0.3.0, it runs at most once.",
    releases: ["0.4.0"],
    tests: {
      "tests/client/queue_backoff_test.ts": [
        ...["quota_exceeded", "disk_full", "overloaded", "no_leader", "outcome_unknown"].map((
          code,
        ) => `${code} costs a job no attempt, however its handler passes it on`),
        "a refused job does not stop others, and a handler's own failures still count",
        "an outage longer than the lease costs a job no attempt (aborted)",
      ],
    },
  },
  {
    kind: "wrong_result",
    reason: "0.4.0 paused a whole worker for a quota error that its handler had constructed. " +
      "Only a refusal by the worker's own cluster costs no attempt.",
    releases: ["0.4.0"],
    tests: {
      "tests/client/shared_takes_test.ts": ["a worker is unaffected by the others' refusal"],
    },
  },
  {
    kind: "wrong_result",
    reason:
      "A single 401 ended a watch for good, although the test's server accepts the next request.",
    releases: ["0.3.0", "0.4.0"],
    tests: {
      "tests/client/watch_test.ts": [
        "a watch and a mirror end when their token has, and ask no more",
      ],
    },
  },
  {
    kind: "wrong_result",
    reason:
      "A plain write under a key with the form of a job's became a job, so a purge could delete " +
      "a program's data. One step creates its job that way.",
    releases: ["0.3.0", "0.4.0"],
    tests: {
      "tests/server/cli/support/job_copier_test.ts": [
        "copies of old keys neither lose nor multiply a job, and spare a held lock",
      ],
    },
  },
  {
    kind: "wrong_result",
    reason: "A 412 without a problem code may be a proxy's. After an attempt without a response, " +
      "it reported a write as refused that may have been applied.",
    releases: ["0.3.0", "0.4.0"],
    tests: {
      "tests/server/cli/support/server_calls_test.ts": [
        "ServerCalls.send() never says that a write was not done behind an attempt that may have been",
      ],
    },
  },
  {
    kind: "internals",
    reason:
      "Its clock stands still, and its server responds only once. The client now retries a partly " +
      "applied batch until the timeout, and then reports the same results.",
    releases: ["0.3.0"],
    tests: {
      "tests/client/call_queue_test.ts": [
        "a write of a batch that may have been applied is never called unavailable",
      ],
    },
  },
  {
    kind: "internals",
    reason:
      "It counts the errors of one outage, which depend on the order of the worker's requests. " +
      "A worker now settles its jobs before it takes others.",
    releases: ["0.3.0"],
    tests: {
      "tests/client/queue_worker_test.ts": [
        "a partitioned worker's signal aborts before the redelivery, and it resumes after the outage",
      ],
    },
  },
  {
    kind: "internals",
    reason: "It compares all console output, and its TTL without a unit now gets a warning too.",
    releases: ["0.3.0"],
    tests: {
      "tests/client/warnings_test.ts": ["every method warns once of an unknown option"],
    },
  },
  {
    kind: "wrong_result",
    reason:
      "A resumed watch repeated changes that it had delivered. It now delivers only the others.",
    releases: ["0.3.0"],
    tests: {
      "tests/client/watch_cursor_test.ts": [
        "a commit whose events come in another order is repeated, so that none is lost",
      ],
    },
  },
];
