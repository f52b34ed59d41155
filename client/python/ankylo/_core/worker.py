"""A queue's worker. Each of its slots takes a job, runs the handler and settles the delivery.

The first rule that applies decides what becomes of a job:

1. The handler has acknowledged it: nothing is left to do.
2. The worker has aborted it: it is released without counting the attempt.
3. The worker's cluster refused the handler's request or was unreachable: it is released as refused.
4. The handler raised an exception, or may have returned with its work undone: it is released.
5. It is acknowledged.
"""

import inspect
import math
import os
from collections.abc import Callable
from contextvars import ContextVar
from functools import partial

from .call import Limits
from .clock import Duration, jitter, now, seconds, seconds_or_forever
from .connection import Connection, logger
from .delivery import Delivery, Job, Take
from .errors import AnkyloError, GoneError, InvalidError
from .failures import FaultTolerance, kind_of, traits_of
from .runtime import Event, Semaphore
from .wire import Json, queue_name

# Bounds the long polls of an idle worker.
_TAKE_COUNT_MAX = 4
_PAUSE_SECONDS_MIN = 0.5
_PAUSE_SECONDS_MAX = 10
# The time that an aborted worker has to release its jobs, including those of takes in flight.
_ABORT_SECONDS = 3
_CAUSE_DEPTH_MAX = 8

_current: ContextVar["Worker | None"] = ContextVar("ankylo_worker", default=None)


class Worker:
    """Runs a handler for each job in the background. The end of a `with` block stops it."""

    def __init__(
        self,
        connection: Connection,
        queue: str,
        handler: Callable[[Job], object],
        *,
        concurrency: int = 1,
        lease: Duration = 30,
        on_error: Callable[[BaseException, Job | None], object] | None = None,
    ) -> None:
        is_lazy = inspect.isgeneratorfunction(handler) or inspect.isasyncgenfunction(handler)
        if not callable(handler) or is_lazy:
            raise InvalidError("Invalid handler: expected a function that is not a generator")
        if not isinstance(concurrency, int) or concurrency < 1:
            raise InvalidError("Invalid concurrency: expected a positive integer")
        self._connection = connection
        self._runtime = runtime = connection.runtime
        self._queue = queue_name(queue)
        self._handler = handler
        self._lease = seconds(lease, 0.1)
        self._on_error = on_error
        self._pid = os.getpid()
        self._take_slots = Semaphore(runtime, _TAKE_COUNT_MAX)
        self._stopping, self._aborted = Event(), Event()
        self._has_taken = False
        self._failure: BaseException | None = None
        # The jobs whose handlers are running, by slot. Whoever removes one must settle it.
        self._running: dict[int, Job] = {}
        # Jobs that cannot be settled yet. A take could redeliver them, at the cost of an attempt.
        self._unsettled: set[Job] = set()
        self._pause_seconds = 0.0
        self._paused_until = -math.inf
        self._slots = [runtime.spawn(self._run_slot(slot)) for slot in range(concurrency)]
        connection.closers()[self] = partial(self.stop, grace=0)

    async def __aenter__(self) -> "Worker":
        return self

    async def __aexit__(self, _: object, error: BaseException | None, *__: object) -> None:
        # Ctrl-C and cancellation do not wait for the handlers.
        await self.stop(grace=None if isinstance(error, Exception | None) else 0)
        if self._failure and not error:
            raise self._failure

    async def join(self, timeout: Duration | None = None) -> bool:
        """Wait for the worker's end, or return False after the timeout. Raise what has ended it."""
        if self._pid != os.getpid():
            raise InvalidError("A worker does not survive a fork: start it in the child")
        has_ended = await self._wait_for_slots(seconds_or_forever(timeout))
        if self._failure:
            raise self._failure
        return has_ended

    async def stop(self, *, grace: Duration | None = None) -> None:
        """Take no more jobs, and wait for the running ones, unless a handler calls this.

        After `grace`, they become `lost` and are released without using an attempt.
        """
        timeout = seconds_or_forever(grace)
        if self._pid != os.getpid():
            return
        self._stopping.set()
        if _current.get() is self:
            return
        if not await self._wait_for_slots(timeout):
            self._aborted.set()
            for slot, task in enumerate(self._slots):
                if job := self._running.pop(slot, None):
                    # A thread cannot be cancelled, so the release replaces the slot.
                    self._slots[slot] = self._runtime.spawn(self._give_back(job))
                    task.cancel()
                    task.done.set()
            await self._wait_for_slots(_ABORT_SECONDS)
        self._connection.closers().pop(self, None)

    async def _wait_for_slots(self, timeout: float) -> bool:
        deadline = now() + timeout
        while task := next((one for one in self._slots if not one.done.is_set), None):
            if not await self._runtime.wait(deadline - now(), task.done):
                return False
        return True

    async def _run_slot(self, slot: int) -> None:
        _current.set(self)
        try:
            while not self._stopping.is_set:
                async with self._take_slots.turn(math.inf):
                    job = await self._take(Take(self._must_not_take))
                if job:
                    await self._process(slot, job)
        except BaseException as error:
            if not self._failure and not self._aborted.is_set:
                self._failure = error
                # The end of an event loop cancels the slots, which needs no report.
                if isinstance(error, Exception | SystemExit):
                    await self._report(error, None)
        finally:
            self._stopping.set()

    def _must_not_take(self) -> bool:
        return self._stopping.is_set or bool(self._unsettled) or now() < self._paused_until

    async def _take(self, take: Take) -> Job | None:
        tolerance, is_reported = FaultTolerance(self._connection.timeout), False
        while not self._stopping.is_set:
            if self._must_not_take():
                await self._runtime.wait(0.05, self._stopping)
                continue
            try:
                job = await take.run(self._connection, self._queue, self._lease)
                self._has_taken = True
                return job
            except AnkyloError as error:
                # A token that never had the permission is a mistake. A rejection, as after a
                # restore, concerns only one take.
                is_mistake = kind_of(error) == "forbidden" and not self._has_taken
                if is_mistake or not (tolerance.tolerates(error) or kind_of(error) == "rejected"):
                    raise
                if not is_reported and not self._stopping.is_set:
                    is_reported = True
                    await self._report(error, None)
            await self._runtime.wait(jitter(0.5, 1), self._stopping)
        return None

    async def _process(self, slot: int, job: Job) -> None:
        delivery, renewal = job._delivery, job._delivery.renewal
        self._running[slot] = job
        has_run = False
        failure: BaseException | None = None
        try:
            await renewal.confirm()
            if not self._aborted.is_set:
                renewal.start()
                has_run = True
                await self._runtime.resolve(self._handler(job), math.inf)
            if not delivery.is_settled:
                failure = delivery.unfinished or delivery.seen_loss
        except Exception as error:
            failure = error
        finally:
            is_own = self._running.pop(slot, None) is not None
            if is_own:
                renewal.stop()
        if self._pid != os.getpid():
            raise SystemExit("A forked handler has returned")
        if not is_own:
            return
        release: Json | None = None
        if failure is not None:
            await self._report(failure, job)
        if not has_run:
            release = {"reason": job.reason, "interrupted": True}
        elif failure is not None and not delivery.is_settled:
            is_refused = await self._is_refused(job, failure, delivery.unfinished, renewal.loss())
            release = {"reason": f"{type(failure).__name__}: {failure}", "refused": is_refused}
        else:
            self._pause_seconds, self._paused_until = 0, -math.inf
        await self._settle(job, release)
        self._unsettled.discard(job)

    async def _is_refused(self, job: Job, *errors: BaseException | None) -> bool:
        """Return whether the cluster failed a run, and pause if it would fail other jobs too."""
        causes = filter(None, map(_client_error_behind, errors))
        faults = [one for one in causes if traits_of(one).remedy != "none"]
        if not faults:
            return False
        self._unsettled.add(job)
        urls = set(self._connection.urls)
        certain = [one for one in faults if not traits_of(one).is_ambiguous and urls & {*one._urls}]
        refusal = certain[0] if certain else await self._probe(job._delivery)
        if traits_of(refusal).scope == "cluster" and now() >= self._paused_until:
            doubled = max(_PAUSE_SECONDS_MIN, 2 * self._pause_seconds)
            self._pause_seconds = min(_PAUSE_SECONDS_MAX, doubled)
            self._paused_until = now() + self._pause_seconds * jitter(0.5, 1)
        return refusal is not None

    async def _probe(self, delivery: Delivery) -> AnkyloError | None:
        """Decide an ambiguous failure: it is the job's own unless the next request fails too."""
        try:
            await delivery.extend(Limits(now() + 1, is_background=True))
        except AnkyloError as error:
            if traits_of(error).remedy != "none":
                return error
        return None

    async def _settle(self, job: Job, release: Json | None) -> None:
        """Outlast an outage, since an expired delivery stays valid until the job is taken again."""
        delivery, is_repeated = job._delivery, False
        tolerance = FaultTolerance(self._connection.timeout)
        while not delivery.is_settled:
            limits = Limits(now() + min(max(10, self._lease), 60), is_background=True)
            try:
                if release:
                    await delivery.release(limits, **release)
                elif not await delivery.ack(limits) and not is_repeated:
                    raise GoneError("Cannot acknowledge the job: it was redelivered or cancelled")
            except AnkyloError as error:
                is_tolerated = tolerance.tolerates(error)
                if not is_repeated or not is_tolerated:
                    await self._report(error, job)
                if not is_tolerated:
                    return
                is_repeated = True
                if kind_of(error) not in ("diskFull", "quota"):
                    self._unsettled.add(job)
                elif not release:
                    # Unlike a refused acknowledgment, a refused extension makes a node free space.
                    await self._probe(delivery)
                # A refusal of access has not had its timeout yet, so a stop waits for that.
                ending = self._aborted if traits_of(error).remedy == "access" else self._stopping
                if await self._runtime.wait(_PAUSE_SECONDS_MIN, ending):
                    return

    async def _give_back(self, job: Job) -> None:
        delivery = job._delivery
        delivery.is_interrupted = True
        delivery.renewal.stop(GoneError("The worker is stopping"))
        # The handler gets a moment to end before another worker can start the job.
        await self._runtime.wait(0.25)
        await self._settle(job, {"reason": job.reason, "interrupted": True})

    async def _report(self, error: BaseException, job: Job | None) -> None:
        if not self._on_error:
            subject = f"Job {job.job_id!r}" if job else "A worker"
            logger.error("%s of queue %r failed", subject, self._queue, exc_info=error)
            return
        try:
            await self._runtime.resolve(self._on_error(error, job))
        except Exception:
            logger.exception("The on_error function of queue %r failed", self._queue)


def _client_error_behind(error: BaseException | None) -> AnkyloError | None:
    """Return the client's error that a handler has raised, or has wrapped in its own."""
    for _ in range(_CAUSE_DEPTH_MAX):
        if error is None or isinstance(error, AnkyloError):
            return error
        # A task group wraps its first failure in an exception group.
        members = getattr(error, "exceptions", None)
        is_group = type(error).__name__ == "ExceptionGroup"
        error = members[0] if is_group and members else error.__cause__ or error.__context__
    return None
