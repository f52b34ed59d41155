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
  readonly tests?: Readonly<Record<string, readonly string[]>>;
  /**
   * Edits that adapt a file to that change, by its path. They are for a line that would make many tests fail, or a test
   * never end. Those tests must then pass.
   */
  readonly edits?: Readonly<Record<string, readonly Edit[]>>;
}

/** Replaces every occurrence of a text, which must exist. */
export type Edit = readonly [before: string, after: string];

export const knownFailures: readonly KnownFailure[] = [
  {
    change: "`ankylo tenant remove` deletes",
    edits: {
      "tests/server/cli/help_test.ts": [[
        '"partition", "queue"]',
        '"partition", "queue", "tenant"]',
      ]],
    },
  },
  {
    change: "`memory()` supports `where`",
    tests: {
      "tests/client/queries/range_test.ts": [
        "memory() refuses a query, and does not answer without its conditions",
      ],
    },
  },
  {
    change: "list the pins of all nodes",
    tests: {
      "tests/server/cli/admin/vacuum_verb_test.ts": [
        "printHolders() puts what the watermark waits for first",
      ],
    },
  },
  {
    change: "`--jwt-issuers-file` maps issuers",
    edits: {
      "tests/server/cli/cluster/permissions_test.ts": [
        [' && name !== "partitionKey"', ' && name !== "partitionKey" && name !== "jwtIssuersFile"'],
      ],
    },
  },
  {
    change: "The Keyv store keeps namespaces apart",
    tests: {
      "tests/client/keyv_test.ts": [
        "keyvStore() passes the test suite of Keyv",
        "keyvStore() clears its own keys only, with and without a namespace",
      ],
    },
  },
  {
    change: "shows how far a cluster has received",
    tests: {
      "tests/server/cli/admin/link_verb_test.ts": [
        "link sends its orders, and says in which state the link is",
      ],
    },
  },
  {
    change: "site's increments and fields",
    tests: {
      "tests/server/cli/backup/restore_prefix_test.ts": [
        "restore --prefix lists and leaves what has changed since the difference was taken",
      ],
    },
  },
  {
    change: "start a node with `--reinstate-token`",
    tests: {
      "tests/server/cli/cluster/permissions_test.ts": [
        "narrowestCommand() knows each field that may name a place",
      ],
    },
  },
  {
    change: "printed commands copy and start a node in one line",
    tests: {
      "tests/server/cli/setup/steps_test.ts": [
        "the printed steps put a node's files where each kind of installation reads them",
      ],
    },
  },
  {
    change: "The folders of `server/` are regrouped",
    tests: {
      "tests/server/cli/loading_test.ts": [
        "an HTTP worker does not load the code that runs or restores a node",
      ],
    },
  },
  {
    change: "nor can one with a root token that no member has",
    edits: {
      "tests/server/cli/admin/audit_verb_test.ts": [
        ['{ name: "r", dataDir }', '{ name: "r", dataDir, audit: "writes" }'],
        ['handOver: "0s" })).stop()', 'handOver: "0s", audit: "writes" })).stop()'],
      ],
    },
  },
  {
    change: "gains the field `values`",
    tests: {
      "tests/server/cli/cluster/members_verb_test.ts": [
        "cluster-settings without a setting shows them",
      ],
    },
  },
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
    change: "the TypeScript client has its own connections",
    edits: {
      // These tests transpile the client themselves, so they must install its dependency.
      "tests/support/transpiled_client.ts": [
        ["{ readdirSync }", "{ cpSync, readdirSync }"],
        ['"const"));', `"const").replaceAll(/"npm:undici@[\\d.]+/g, '"undici'));`],
        [
          "  ok(success,",
          `cpSync(new URL(".", import.meta.resolve("npm:undici@8.14.1/package.json")),
            folder + "/node_modules/undici", { recursive: true }); ok(success,`,
        ],
      ],
      "tests/client/runtimes/default_fetch_test.ts": [
        ['"--no-config", ', ""],
        ["{ routing: false }", "{ routing: false, fetch }"],
      ],
      "tests/client/transport_cases.ts": [["import { type Dispatcher,", "// "]],
    },
    tests: {
      "tests/client/mod_runtimes_test.ts": [
        "on Node, the default transport sends, returns and fails as fetch does",
      ],
    },
  },
  {
    change: "Bundle the TypeScript client for browsers and Workers from its package",
    edits: {
      "tests/client/mod_runtimes_test.ts": [[
        "await transpile(scripts);",
        `await transpile(scripts);
        Deno.renameSync(scripts + "/client/http/default_web.js", scripts + "/client/http/default.js");`,
      ]],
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
  {
    change: "Tokens beyond loopback need TLS",
    edits: {
      "tests/client/core/failures_test.ts": [["token() {", "plaintextTokens: true, token() {"]],
      "tests/client/connection/routing_test.ts": [[
        "...setup, fetch",
        "token: setup.token, routing: setup.routing, plaintextTokens: true, fetch",
      ]],
      "tests/client/python/test_batches.py": [['"http://test"', '"https://test"']],
      "tests/client/python/test_failures.py": [[
        '"http://test", timeout=timeout',
        '"https://test", timeout=timeout',
      ]],
      "tests/server/cli/printed_command.ts": [[
        "/etc/ankylo/secret",
        "/etc/ankylo/secret --plaintext-tokens",
      ]],
    },
    tests: {
      "tests/client/connection/connection_settings_test.ts": [
        "a password in a URL goes only to that URL, and into no error",
        "a token may end with the newline of its file, and a call rejects with its function's own error",
      ],
      "tests/client/connection/connection_test.ts": [
        "each call asks for the token once, and keeps it over its tries",
        "the next URL is asked with the same key and bytes",
      ],
      "tests/client/keys/conditions_test.ts": ["settings that may be correct are accepted"],
      "tests/client/queues/queue_backoff_test.ts": [
        "a tenant's full quota delays only its own jobs, longer each time, also through its own client",
      ],
      "tests/server/cli/support/verb_options_test.ts": [
        "clientOf() takes flags before the environment before the default",
      ],
    },
  },
  {
    change: "A duration needs a unit",
    tests: {
      "tests/server/cli/keys/arguments_test.ts": [
        "a duration without a unit means seconds, and gets one warning",
      ],
      "tests/server/cli/keys/history_verb_test.ts": [
        "history and reads at a version show what a node keeps",
      ],
      "tests/server/cli/keys/lease_verb_test.ts": [
        "ankylo lease grants, renews, shows, lists and revokes a lease with its keys",
      ],
    },
  },
  {
    change: "The TypeScript client refuses what it would ignore",
    tests: {
      "tests/client/core/warnings_test.ts": [
        "every method warns once of an unknown option",
        "a warning names the likely option, and known or undefined options cause none",
        "an option inside a range gets one warning",
      ],
      "tests/client/keys/conditions_test.ts": [
        "a request context may stand for the options, and an undefined version causes a warning",
        "a call that may be correct runs, with a warning",
      ],
      "tests/client/queries/range_test.ts": [
        "a condition is refused where it would not count, and nothing is deleted",
      ],
      "tests/client/queues/refused_runs_test.ts": [
        "refusals are shown until a run ends otherwise, on memory()",
        "refusals are shown until a run ends otherwise, on a server",
      ],
    },
  },
  {
    change: "The clients refuse `undefined` or `None`",
    edits: {
      "tests/client/queues/queue_test.ts": [["{ where: [] }", '"*"']],
      "tests/client/queues/queue_delivery_test.ts": [["{ where: [] }", '"*"']],
      "tests/client/python/test_blocking.py": [
        ["check_value(key, [])", "check_exists(key)"],
        ["check_value(self.prefix, where=[])", "check_exists(self.prefix)"],
        ["if_version=None", "if_absent=True"],
      ],
    },
    tests: {
      "tests/client/documents/documents_test.ts": [
        "memory() applies checks and mutations as the server does",
      ],
    },
  },
  {
    change: "A standby refuses linearizable reads",
    edits: {
      "tests/server/cli/backup/fencing_verb_test.ts": [[
        '["get", "old"], /1/',
        '["get", "old", "--max-staleness", "any"], /1/',
      ]],
    },
    tests: {
      "tests/client/connection/primary_search_test.ts": [
        "an idle client of two standbys notices that one was promoted",
      ],
    },
  },
  {
    change: "Deleting all keys takes a word of its own",
    edits: {
      "tests/client/mod_test.ts": [['deleteAll({ start: "" })', "deleteAll({ all: true })"]],
      "tests/client/node_main.ts": [['deleteAll({ start: "" })', "deleteAll({ all: true })"]],
      "tests/client/python/test_cancellation.py": [[
        '    "drop_index":',
        '    "delete_all": lambda db, key: db.delete_all(key),\n    "drop_index":',
      ]],
    },
    tests: {
      "tests/server/cli/admin/index_verb_test.ts": [
        "index creates, lists and drops, and check --indexes finds it sound, live and closed",
      ],
      "tests/server/cli/admin/quota_verb_test.ts": [
        "quota: writes stop at it, and go on after deletes and VACUUM",
      ],
    },
  },
  {
    change: "Bulk deletions in scripts need `--yes`",
    edits: {
      "tests/server/cli/backup/restore_live_test.ts": [[
        '"--delete-new"',
        '"--delete-new", "--yes"',
      ]],
      "tests/server/cli/backup/restore_prefix_test.ts": [[
        '"--delete-new"',
        '"--delete-new", "--yes"',
      ]],
      "tests/server/cli/support/job_copier_test.ts": [[
        '"--delete-new"',
        '"--delete-new", "--yes"',
      ]],
    },
    tests: {
      "tests/server/cli/admin/conflicts_verb_test.ts": [
        "ankylo conflicts lists, takes, dismisses, and sets policies",
      ],
      "tests/server/cli/admin/retention_verb_test.ts": [
        "retention set sends a duration or a count under the prefix's bytes",
      ],
      "tests/server/cli/backup/backup_policy_verb_test.ts": [
        "backup policy shows, changes and resets fields, and asks before it deletes",
      ],
    },
  },
  {
    change: "A new permission or link prefix must end with",
    tests: {
      "tests/client/connection/retry_scope_test.ts": [
        "a retry scope does not hold for a token with another name",
      ],
      "tests/client/locks/lock_test.ts": ["a token that is limited to one lock waits in its queue"],
      "tests/server/cli/backup/switchover_verb_test.ts": [
        "switchover moves writes and quotas to the standby",
        "switching back carries the successor's tokens and quotas",
      ],
      "tests/server/cli/undo/undo_verb_test.ts": [
        "the previews of undo and restore show the keys whose unique value is taken",
      ],
    },
  },
  {
    change: "Invalid JSON with a JSON content type is refused",
    tests: {
      "tests/server/cli/import/import_verb_test.ts": [
        "import and export carry every key, value and media type exactly",
      ],
    },
  },
  {
    change: "An empty node waits while its archive",
    edits: {
      "tests/server/cli/cluster/permissions_test.ts": [[
        '"--archive", `file://${folder}/new',
        '"--first-start", "--archive", `file://${folder}/new',
      ]],
      "tests/server/cli/backup/restore_live_test.ts": [[
        "{ archive: `file://${folder}/archive`, archiveKeyFile",
        '{ replaceCluster: "any", archive: `file://${folder}/archive`, archiveKeyFile',
      ]],
    },
  },
  {
    change: "`import` checks its source before it stores anything",
    tests: {
      "tests/server/cli/import/import_verb_test.ts": [
        "import names the lines that it could not write, and writes the others",
      ],
      "tests/server/cli/import/run_test.ts": [
        "an interrupted import drops its partial line and can resume",
        "import reads several files as one source, and resumes among them",
      ],
    },
  },
  {
    change: "even for a first rule that keeps less than the default",
    tests: {
      "tests/server/cli/admin/retention_verb_test.ts": ["retention rules come and go on a node"],
      "tests/server/cli/admin/vacuum_verb_test.ts": [
        "vacuum that drops nothing says what may keep deleted keys",
      ],
      "tests/server/cli/undo/sources_test.ts": [
        "without an archive, undo reaches as far back as the retention of all its keys",
      ],
    },
  },
  {
    // The test reads private fields of the former single limit.
    change: "have limits of their own",
    edits: {
      "tests/client/python/test_cancellation.py": [
        ["not call._limits.is_background", 'call._limits.lane == "calls"'],
        ["call_slots()", 'lanes()["calls"]'],
      ],
    },
  },
  {
    change: "`import` fails for repeated keys",
    tests: {
      "tests/server/cli/backup/leased_keys_test.ts": [
        "undelete, revert and import never make a leased key permanent unnoticed",
      ],
      "tests/server/cli/import/dynamo_items_test.ts": [
        "import suggests flags that unwrap the DynamoDB items of batch-write-item",
        "import suggests flags that unwrap the DynamoDB items of transact-write-items",
      ],
      "tests/server/cli/import/file_source_test.ts": [
        "import types the values of etcd and Consul, and counts what they lose",
      ],
      "tests/server/cli/import/redis_server_test.ts": [
        "import redis:// previews, copies and verifies each type",
        "import redis:// takes a database, a password, a read-only user and TLS",
      ],
      "tests/server/cli/import/repeated_keys_test.ts": [
        "import, --dry-run and --verify report records replaced across batches and files",
        "import gives a lower bound, and says so, if it cannot keep the keys",
      ],
      "tests/server/cli/import/run_test.ts": [
        "import --verify compares the last record of each key, and writes nothing",
        "import moves a file written by Deno KV to Deno.openKv(url)",
        "import shortens a TTL that exceeds the limit, and says so",
      ],
    },
  },
  {
    change: "A merge replaces no document or array",
    tests: {
      "tests/client/in_memory/memory_warnings_test.ts": [
        "memory() warns of the same mistakes as a node",
      ],
      "tests/client/schemas/schema_upserts_test.ts": [
        "a dotted name that the schema strips gets a warning",
      ],
      "tests/server/cli/keys/conditional_write_test.ts": [
        "--or-absent and --upsert write missing keys, and misread JSON is reported",
      ],
    },
  },
  {
    change: "Text that could be syntax needs double quotes",
    tests: {
      "tests/client/core/warnings_test.ts": [
        "the client passes every warning of the server to onWarning",
      ],
      "tests/client/documents/documents_test.ts": [
        "a transaction lists and counts its own writes as the server does after the commit",
      ],
      "tests/server/cli/keys/patch_verb_test.ts": [
        "the CLI patches documents, and writes them under conditions",
      ],
    },
  },
  {
    change: "no longer rounds integers",
    tests: {
      "tests/client/core/numbers_test.ts": [
        "without the option bigint, a rounded integer is not written back",
        "without the option bigint, a program can store and add any double",
      ],
    },
  },
  {
    change: "Commands refuse an empty value",
    tests: {
      "tests/server/cli/backup/restore_source_test.ts": [
        "restore --with-tokens gives a folder its quotas and the tokens that were not revoked",
      ],
      "tests/server/cli/keys/typed_input_test.ts": [
        "flags, variables and the configuration file accept the same forms",
      ],
      "tests/server/cli/loading_test.ts": ["no command loads the server before it runs"],
      "tests/server/cli/setup/generate_test.ts": [
        "gen cluster writes nothing for invalid arguments",
      ],
      "tests/server/cli/support/progress_test.ts": [
        "Long commands log each of their phases on stderr",
      ],
    },
  },
  {
    change: "A revert must say what becomes of a TTL",
    tests: {
      "tests/server/cli/keys/data_commands_test.ts": ["data commands against one node"],
    },
  },
  {
    change: "Python's `enqueue` returns the generated job ID",
    edits: {
      "tests/client/python/typed_use.py": [['enqueue("q", 1), bool', 'enqueue("q", 1), str']],
    },
  },
  {
    change: "Python rejects encodings that lose a value",
    edits: {
      "tests/client/python/test_habits.py": [['"=", price.amount', '"=", "9.90"']],
      "tests/client/python/test_transport.py": [[
        'assertWarnsRegex(RuntimeWarning, "ssl_context")',
        'assertRaisesRegex(ankylo.InvalidError, "ssl_context")',
      ]],
    },
  },
  {
    change: "On a key with a schema",
    tests: {
      "tests/client/schemas/schemas_test.ts": [
        "a token that may only write can still patch, with a warning",
        "arithmetic, append and revert warn if they leave a value that fails the schema",
        "typed increments share their reads, and succeed if those are denied",
      ],
    },
  },
  {
    change: "`gen haproxy` needs",
    tests: {
      "tests/server/cli/tools/gen_files_test.ts": [
        "haproxyFile() takes nodes with data, checks certificates, and spreads the writes of shards",
      ],
    },
  },
  {
    change: "Some error messages and confirmation prompts are reworded",
    tests: {
      "tests/client/keys/conditions_test.ts": [
        "a condition that a call cannot honor is an error each time, and nothing changes",
        "calls that can only be those of Redis or BullMQ are refused, and callbacks of iterations are not",
      ],
      "tests/client/locks/lease_test.ts": [
        "a lease renews itself without touching its keys, and its disposal deletes them",
      ],
      "tests/client/mod_test.ts": [
        "a URL without a scheme, and a text in place of a range, are refused at once",
      ],
      "tests/server/cli/admin/partition_verb_test.ts": [
        "a partition is set, listed and dropped, and all who watch hear of it",
      ],
      "tests/server/cli/admin/token_verb_test.ts": ["token create without rights is wrong usage"],
      "tests/server/cli/backup/restore_verb_test.ts": [
        "restore brings back the partition before its drop, and names the rule that it has paused",
      ],
      "tests/server/cli/keys/queue_jobs_test.ts": [
        "queue purge deletes nothing without a confirmation, and follows pages",
      ],
      "tests/server/cli/keys/undelete_verb_test.ts": [
        "undelete writes the newest value before the deletion, unless somebody writes meanwhile",
      ],
      "tests/server/cli/support/range_reads_test.ts": [
        "list, export and del finish although reads outlast the default time limit",
      ],
    },
  },
  {
    // The fixture's timeline does not show that its primary reads promotion records.
    change: "A replaced cluster could return writable",
    edits: {
      "tests/server/backup/pair_archive.ts": [[
        "putTimelineRecord(pairs.archive.store, past)",
        "putTimelineRecord(pairs.archive.store, { ...past, answersPromotions: true })",
      ]],
    },
  },
  {
    // The tests package the client, and compare its former parser with the standard library's.
    change: "The Python client needs `httptools`",
    tests: {
      "tests/client/python_test.ts": [
        "Python: setuptools builds the same wheel from the source archive",
      ],
    },
    edits: {
      "tests/client/python_environment.ts": [["env: { PATH:", "env: { PYTHON: python, PATH:"]],
      "tests/client/python/environment.py": [
        ['"httpx httpcore', '(\n    "httptools httpx httpcore'],
        ['typing_extensions"', 'typing_extensions"\n)'],
      ],
      "tests/client/python/test_http1.py": [
        ["ResponseParser", "ResponseReader"],
        ["def test_damaged_responses", "def former_damaged_responses"],
        ["def test_a_proxy_may_fold", "def former_a_proxy_may_fold"],
      ],
    },
  },
];
