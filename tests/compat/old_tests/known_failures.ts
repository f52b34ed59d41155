/**
 * The tests of the previous release that fail because of a change in the changelog. Empty the list after a release.
 *
 * @module
 */

/** Tests that fail because of one change. */
export interface KnownFailure {
  /** A quotation of that change, which must occur exactly once in the first section of the changelog. */
  readonly change: string;
  /** The names of the tests, by the path of their file in the previous release. */
  readonly tests: Readonly<Record<string, readonly string[]>>;
}

export const knownFailures: readonly KnownFailure[] = [
  {
    // Some of these tests do not name a release, but their stubs omit fields that 0.6.0 always sends.
    change: "need servers of 0.6.0 or later",
    tests: {
      "tests/client/connection/retry_scope_test.ts": [
        "a node with a fast clock does not repeat a write that an older release left in doubt",
      ],
      "tests/client/connection/routing_test.ts": [
        "with servers whose IDs may be copies, writes go to: proxy proxy proxy",
        "with such servers and TLS, writes go to: proxy proxy proxy",
        "with such servers and their URLs, writes go to: c1 b1 c1",
      ],
      "tests/server/cli/import/etcd_server_test.ts": [
        "import etcd:// gives a TTL to the keys that it cannot attach",
      ],
      "tests/client/locks/lock_fence_test.ts": [
        "a lock is renewed on a server that rejects labels, and reports an overwrite",
      ],
      "tests/client/queues/queue_worker_test.ts": [
        "an aborted last attempt is requeued on a server that lacks interrupted releases",
      ],
      "tests/client/queues/refused_runs_test.ts": [
        "a refused job keeps its last attempt and waits longer each time, on 0.4.0",
        "a refusal ends only a job with one attempt, on 0.4.0",
        "a refusal ends only a job with one attempt, on 0.2.0",
      ],
      "tests/server/cli/backup/backup_policy_verb_test.ts": [
        "backup policy says that an older archiver must be upgraded",
      ],
      "tests/server/cli/backup/promote_standby_verb_test.ts": [
        "promote-standby sends no dry run and no target to the route of an older server",
      ],
      "tests/server/cli/backup/restore_prefix_test.ts": [
        "restore --prefix does without its label on a node that knows none",
      ],
      "tests/server/cli/cluster/hot_verb_test.ts": [
        "hot shows keys and prefixes, most first",
        "hot says that nothing is asked for often",
      ],
      "tests/server/cli/cluster/members_verb_test.ts": [
        "members and status show how many placed shards each member holds",
        "remove works on a server without previews, where --dry-run fails",
      ],
      "tests/server/cli/cluster/reshard_outcome_test.ts": [
        "split and merge detect an aborted job on an older server that sends no outcome",
      ],
      "tests/server/cli/cluster/split_verb_test.ts": [
        "split fails with the reason if the job is given up",
      ],
      "tests/server/cli/cluster/status_verb_test.ts": [
        "status says which layout the leaders have, and why",
        "status names what needs somebody, and a standby, or does without",
        "status --strict fails on a warning and on an unknown state, after its usual output",
      ],
      "tests/server/cli/cluster/top_verb_test.ts": ["top names the version that it needs"],
      "tests/server/cli/cluster/upgrade_verb_test.ts": [
        "upgrade shows the members and the first step on a release without the route",
      ],
      "tests/server/cli/support/progress_test.ts": [
        "split asks for all 1,024 shards, and for 1,000 if an older node refuses that",
      ],
      "tests/server/cli/support/range_reads_test.ts": [
        "list --count completes a long count with progress, also with older nodes",
      ],
      "tests/server/cli/undo/undo_verb_test.ts": [
        "undo names the alternative for a server of an earlier release",
      ],
    },
  },
  {
    change: "`token revoke --made`",
    tests: {
      "tests/server/cli/admin/token_verb_test.ts": [
        "token create, list, whoami, rotate and revoke manage the tokens of a node",
      ],
    },
  },
  {
    change: "A switchover with a cluster below protocol 19 fails",
    tests: {
      "tests/server/cli/backup/switchover_verb_test.ts": [
        "switchover names a server that is too old",
      ],
    },
  },
  {
    change: "The command `promote`",
    tests: {
      "tests/server/cli/cluster/members_verb_test.ts": ["ankylo promote n4 asks for promote"],
      "tests/server/cli/program_test.ts": ["ankylo has the verbs that api.md promises"],
      "tests/server/cli/support/silent_node_test.ts": [
        "a node that freezes after a request: a write keeps its key, an admin operation is not repeated",
      ],
    },
  },
  {
    change: "The command `failover`",
    tests: {
      "tests/server/cli/cluster/members_verb_test.ts": [
        "ankylo failover --to n2 asks for failover",
        "ankylo failover --to node2 says who leads then",
      ],
    },
  },
  {
    change: "`import --format ndjson` no longer reads a JSON array",
    tests: {
      "tests/server/cli/keys/export_verb_test.ts": [
        "export --columns round-trips through import, and writes the format that a file name says",
      ],
    },
  },
  {
    change: "`export --columns` reads paths only as queries do",
    tests: {
      "tests/server/cli/keys/export_verb_test.ts": ["export --columns reads paths as queries do"],
    },
  },
  {
    change: "An old data location is an error",
    tests: {
      "tests/server/cli/cluster/unit_data_directory_test.ts": [
        "dataDir replaces the unit's directory, but never abandons data there",
      ],
      "tests/server/cli/keys/typed_input_test.ts": [
        "serve and check resolve paths in the caller's directory, and still find files in the checkout",
        "serve keeps a data directory that earlier releases opened, and names any other",
      ],
    },
  },
  {
    change: "A `--peer-protocol` below 19 is refused",
    tests: {
      "tests/server/cli/cluster/upgrade_verb_test.ts": [
        "upgrade finalize waits for the standby, and then enables features",
        "upgrade finalize needs an admin token, and a readable archive unless told otherwise",
      ],
    },
  },
  {
    change: "reads all CSV with one parser",
    tests: {
      "tests/server/cli/import/csv_rows_test.ts": [
        "readRows agrees with csv-parse wherever chunks end",
      ],
    },
  },
  {
    change: "`import` no longer guesses an encoding",
    tests: {
      "tests/server/cli/import/file_source_test.ts": [
        "import reads the same records from UTF-16BE without a BOM",
        "import reads the same records from Windows-1252",
        "import reports mixed encodings",
      ],
    },
  },
];
