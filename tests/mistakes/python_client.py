"""Makes each mistake in each call of one Python client, and prints those that were not refused.

The calls come from the signatures. A new parameter fails here until `samples` has a value for it.
"""

import asyncio
import inspect
import sys
from collections.abc import AsyncIterable, Iterator
from datetime import datetime, timezone

import ankylo
import ankylo.asyncio

URL, RUNTIME = sys.argv[1:]
MODULE = {"blocking": ankylo, "asyncio": ankylo.asyncio}[RUNTIME]
READS = "list page count totals group watch"

# By the reason, the mistakes that are accepted: `[METHOD.]PARAMETER=VALUE`.
ACCEPTED = {
    "It is data": "value=None value='' default=None default='' changes={} operations=[] body=None "
    "body=''",
    "It names no key, and none is read or written": "keys=[] values={}",
    "It is how a commit requires that a key is absent": "check.version=None",
    "A read of all keys changes nothing": " ".join(f"{name}.prefix=''" for name in READS.split()),
    "A read without this restriction is complete": "start=None start='' end=None where=[] "
    "order=None limit=None",
    "An index of all keys is one index": "create_index.prefix='' drop_index.prefix=''",
    "The lock's name is then its key, as in TypeScript": "lock.prefix=''",
    "The read is then of the current state": "at=None max_staleness=None after=None",
    "It is the position of the first page": "cursor=None",
    "No such total is asked for": "sum=[] avg=[] min=[] max=[]",
    "None is no duration, and not a condition": "ttl=None window=None delay=None due=None "
    "time_limit=None lock.wait=None lease=None",
    "It makes no choice, and the server refuses if one is needed": "revert.keep_ttl=None "
    "revert.keep_lease=None",
    "It is the default, and not a condition": "field=None job_id=None attempts=None backoff=[] "
    "on_error=None query=None query={} headers=None headers={}",
}
# The calls that `ACCEPTED` does not cover, although it names their parameter.
STRICT = (
    "delete_all.start delete_all.end check_value.where touch.ttl lease.ttl lock.ttl work.lease "
    "cancel.job_id job.job_id"
)
# The methods that need one of their optional parameters, and the parameters that need another.
SELECTING = ("delete_all",)
COMPANIONS = {"replace": ["job_id"], "list.after": ["order"], "page.after": ["order"]}

admin = ankylo.Client(URL, timeout=60)
lease = admin.lease(600)


def reset():
    admin.delete_all(all=True)
    for index in admin.indexes():
        admin.drop_index(index.prefix, index.fields)
    admin.enqueue("q", 1, job_id="id", delay=600)
    return admin.set_many({"k/1": {"n": 1}, "k/2": {"n": 2}, "other": 1}), state()


def state():
    return [(one.key, one.version) for one in admin.list()], admin.indexes()


def samples(method, name, version):
    """Return a valid value for each parameter of a call that tests the parameter `name`."""
    return {
        "key": "new" if name == "if_absent" or method == "add" else "k/1",
        "keys": ["k/1"],
        "prefix": "k/",
        "start": "k/1",
        "end": "k/2",
        "where": [("n", "=", 1)],
        "by": 1 if method == "add" else "n",
        "cursor": name == "cursor" and admin.page("", limit=1).cursor,
        "queue": "idle" if method == "work" else "q",
        "lease": 30 if method == "work" else lease.id,
        "wait": True if method == "create_index" else 1,
        "values": {"k/1": 1},
        "changes": {"n": 5},
        "operations": [{"op": "remove", "path": "/n"}],
        "job_id": "id",
        "due": datetime(2000, 1, 1, tzinfo=timezone.utc),
        "backoff": [1],
        "name": "l",
        "held": lease,
        "job": ankylo.Job(),
        "method": "PUT",
        "path": "/v1/kv/k/1",
        "query": {"ttl": "1h"},
        "headers": {"if-match": version},
        **dict.fromkeys(["value", "default", "body"], "text"),
        **dict.fromkeys(["version", "if_version", "at", "to"], version),
        "after": [1, "k/1"] if method in ("list", "page") else version,
        **dict.fromkeys(["field", "fields", "order"], "n"),
        **{total: ["n"] for total in ("sum", "avg", "min", "max")},
        **dict.fromkeys(["ttl", "window", "delay", "max_staleness", "time_limit"], 600),
        **dict.fromkeys(["limit", "attempts", "concurrency"], 1),
        **dict.fromkeys(["function", "handler", "on_error"], lambda *_: None),
        **dict.fromkeys(["all", "if_absent", "if_waiting", "keep_ttl", "upsert"], True),
        **dict.fromkeys(["reverse", "unique", "initial", "replace", "keep_lease"], True),
    }


async def finished(result):
    """Do what a program does with the result of a call, so that the call takes effect."""
    if hasattr(result, "__aenter__"):
        async with result:
            return
    if inspect.isawaitable(result):
        await result
    elif hasattr(result, "__enter__"):
        with result:
            return
    elif isinstance(result, AsyncIterable):
        [_ async for _ in result]
    elif isinstance(result, Iterator):
        list(result)


async def call(db, kind, method, arguments):
    if kind == "Transaction":
        await finished(db.transaction(lambda tx: getattr(tx, method)(**arguments)))
    elif kind == "Atomic":
        await finished(getattr(db.atomic(), method)(**arguments))
    else:
        await finished(getattr(db, method)(**arguments))


def cases():
    """Yield each method once with each of its parameters, and once with None for an unknown one."""
    for kind in ("Client", "Atomic", "Transaction"):
        for method, function in inspect.getmembers(getattr(MODULE, kind), inspect.isfunction):
            if method[0] != "_" and method != "close":
                parameters = list(inspect.signature(function).parameters.values())[1:]
                required = [one.name for one in parameters if one.default is one.empty]
                for name in (None, *(one.name for one in parameters)):
                    given = [name] if name else ["prefix"] if method in SELECTING else []
                    others = COMPANIONS.get(f"{method}.{name}") or COMPANIONS.get(name, ())
                    yield kind, method, name, [*required, *given, *others]


async def main():
    db, unused = MODULE.Client(URL, timeout=60), set(" ".join(ACCEPTED.values()).split())
    accepted, (version, clean), count = unused.copy(), reset(), 0

    async def attempt(kind, method, name, names, mistake):
        """Return the call's error, and whether the data has changed."""
        nonlocal version, clean
        valid, error = samples(method, name, version), None
        try:
            await call(db, kind, method, {one: valid[one] for one in names} | mistake)
        except (ankylo.AnkyloError, TypeError) as raised:
            error = raised
        if has_changed := state() != clean:
            version, clean = reset()
        return error, has_changed

    for kind, method, name, names in cases():
        if error := (await attempt(kind, method, name, names, {}))[0]:
            print(f"{kind}.{method}({', '.join(names)}) fails without a mistake: {error}")
        sample = name and samples(method, name, version)[name]
        empty = [type(sample)()] if isinstance(sample, str | list | dict) else []
        for mistake in [{name: one} for one in (None, *empty)] if name else [{"unknown": 1}]:
            error, has_changed = await attempt(kind, method, name, names, mistake)
            count += 1
            # A conflict depends on the data, so it is not a refusal of the mistake.
            is_refused = isinstance(error, ankylo.InvalidError | TypeError)
            if is_refused and not has_changed:
                continue
            [label] = [f"{one}={value!r}" for one, value in mistake.items()]
            entries = accepted & {label, f"{method}.{label}"}
            if is_refused or not entries or f"{method}.{name}" in STRICT.split():
                print(f"{kind}.{method}({label}) is not refused")
            unused -= entries
    await finished(db.close())
    print(*(f"{one} is refused, but listed" for one in sorted(unused)), f"{count} calls", sep="\n")


asyncio.run(main())
