"""A queue's worker. Each of its slots takes a job, runs the handler and settles the delivery.

The first rule that applies decides what becomes of a job:

1. The handler has acknowledged it: nothing is left to do.
2. The worker has aborted it: it is released without counting the attempt.
3. The worker's cluster refused the handler's request or was unreachable: it is released as refused.
4. The handler raised anything, ran too long, or may have left its work undone: it is released.
5. It is acknowledged.
"""

import inspect
import math
import os
import weakref
from collections.abc import Callable
from contextvars import ContextVar
from dataclasses import dataclass, field, replace
from functools import partial

from .call import Limits
from .cleanup import is_cancellation
from .clock import Duration, jitter, now, seconds, seconds_or_forever
from .connection import Connection, logger
from .delivery import Delivery, Job, Take
from .errors import AnkyloError, GoneError, InvalidError
from .failures import FaultTolerance, kind_of, traits_of
from .processes import per_process
from .runtime import Event, Semaphore
from .signals import Shutdown
from .tracing import leave_trace
from .wire import Json, queue_name

# Bounds the long polls of an idle worker.
_TAKE_COUNT_MAX = 4
_PAUSE_SECONDS_MIN = 0.5
_PAUSE_SECONDS_MAX = 10
# The time that an aborted worker has to release its jobs, including those of takes in flight.
_ABORT_SECONDS = 3
# An interrupted handler gets a moment to end before another worker can start its job.
_HANDOVER_SECONDS = 0.25
_CAUSE_DEPTH_MAX = 8
# A signal does not end a wait on Windows, or if another thread receives it.
_SIGNAL_CHECK_SECONDS = 0.1

_current: ContextVar["Worker | None"] = ContextVar("ankylo_worker", default=None)
# A signal handler can copy this while another thread adds to it, which a WeakSet does not allow.
_references = per_process(set[weakref.ref["Worker"]])


@dataclass(eq=False)
class _Run:
    job: Job
    delivery: Delivery
    slot: Event
    # Set once the handler has ended, or the worker no longer waits for it.
    ended: Event = field(default_factory=Event)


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
        time_limit: Duration | None = None,
        on_error: Callable[[BaseException, Job | None], object] | None = None,
    ) -> None:
        is_lazy = inspect.isgeneratorfunction(handler) or inspect.isasyncgenfunction(handler)
        if not callable(handler) or is_lazy:
            raise InvalidError("Invalid handler: expected a function that is not a generator")
        if on_error is not None and not callable(on_error):
            raise InvalidError("Invalid on_error: expected a function")
        if not isinstance(concurrency, int) or concurrency < 1:
            raise InvalidError("Invalid concurrency: expected a positive integer")
        self._connection = connection
        self._runtime = runtime = connection.runtime
        self._queue = queue_name(queue)
        self._handler = handler
        self._lease = seconds(lease, 0.1)
        self._time_limit = None if time_limit is None else seconds(time_limit, 0.001)
        self._on_error = on_error
        self._pid = os.getpid()
        self._schedule = runtime.scheduler()
        self._take_slots = Semaphore(runtime, _TAKE_COUNT_MAX)
        self._stopping, self._aborted = Event(), Event()
        self._abort_deadline = math.inf
        self._has_taken = self._has_stalled = False
        self._failure: BaseException | None = None
        # Set if a handler has raised something that is meant to pass `except Exception`.
        self._escaped = Event()
        # The running handlers. Whoever removes one settles its job and takes over its slot,
        # because a thread cannot be cancelled.
        self._running: set[_Run] = set()
        # The slots that hold a job.
        self._busy: set[Event] = set()
        # Jobs that cannot be settled yet. A take could redeliver them, at the cost of an attempt.
        self._unsettled: set[Delivery] = set()
        self._pause_seconds = 0.0
        self._paused_until = -math.inf
        # A slot is represented by the event of its end.
        self._slots = [Event() for _ in range(concurrency)]
        for slot in self._slots:
            runtime.spawn(self._run_slot(slot), on_cancel=self._abort)
        connection.activities().add(self)
        _references().add(weakref.ref(self, _references().discard))

    async def __aenter__(self) -> "Worker":
        return self

    async def __aexit__(self, _: object, error: BaseException | None, *__: object) -> None:
        await self.stop(grace=0 if is_cancellation(error) else None)
        if self._failure and not error:
            raise self._failure

    async def run(self, *, grace: Duration | None = 25) -> None:
        """Work until SIGTERM, Ctrl-C or `stop`. Call it in the main thread.

        A signal stops every worker of the process, and also reaches the previous handler. Running
        jobs get `grace` to finish, and a second signal releases them at once.
        """
        timeout = seconds_or_forever(grace)
        self._require_own_process()
        with Shutdown(timeout, on_signal=_stop_all) as shutdown:
            try:
                while shutdown.deadline is None:
                    if await self._wait_for(self._slots, _SIGNAL_CHECK_SECONDS):
                        break
                while shutdown.deadline is not None and now() < shutdown.deadline:
                    if await self._wait_for(_slots_of(_stop_all()), _SIGNAL_CHECK_SECONDS):
                        break
            finally:
                ending = [self] if shutdown.deadline is None else _stop_all()
                for worker in ending:
                    worker._schedule(worker._abort)
                await self._wait_for(_slots_of(ending), _ABORT_SECONDS)
                self._connection.activities().discard(self)
        if isinstance(self._failure, Exception | SystemExit):
            raise self._failure

    async def join(self, timeout: Duration | None = None) -> bool:
        """Wait for the worker's end, or return False after the timeout. Raise what has ended it."""
        self._require_own_process()
        deadline = now() + seconds_or_forever(timeout)
        await self._runtime.wait(deadline - now(), self._stopping, self._escaped)
        if self._escaped.is_set:
            self._stopping.set()
        has_ended = await self._wait_for(self._slots, deadline - now())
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
        if _current.get() is not self:
            await self._abort_after(timeout)
            await self._wait_closed()
        elif grace is not None:
            self._runtime.spawn(self._abort_after(timeout))

    async def _abort_after(self, timeout: float) -> None:
        try:
            await self._wait_for(self._slots, timeout)
        finally:
            self._abort()

    def _require_own_process(self) -> None:
        if self._pid != os.getpid():
            raise InvalidError("A worker does not survive a fork: start it in the child")

    def _begin_close(self) -> None:
        self._stopping.set()
        if _current.get() is not self:
            self._abort()

    async def _wait_closed(self) -> None:
        if _current.get() is not self:
            await self._wait_for(self._slots, _ABORT_SECONDS)
            self._connection.activities().discard(self)

    async def _release_at_exit(self) -> None:
        if self._pid == os.getpid():
            self._abort()
            await self._wait_for(list(self._busy), self._abort_deadline - now())

    def _abort(self) -> None:
        """Begin to release the running jobs."""
        if self._pid != os.getpid():
            return
        self._abort_deadline = min(self._abort_deadline, now() + _ABORT_SECONDS)
        self._stopping.set()
        self._aborted.set()
        runs = [one for one in self._running.copy() if self._end(one, "The worker is stopping")]
        release_at = now() + _HANDOVER_SECONDS
        for run in runs:
            self._connection.start_cleanup(partial(self._give_back, run, release_at))

    def _end(self, run: _Run, interruption: str | None = None) -> bool:
        """End a run. Return False if another thread or task has done so."""
        try:
            self._running.remove(run)
        except KeyError:
            return False
        run.delivery.is_interrupted = interruption is not None
        run.delivery.renewal.stop(GoneError(interruption) if interruption else None)
        run.ended.set()
        return True

    async def _wait_for(self, slots: list[Event], timeout: float) -> bool:
        deadline = now() + timeout
        for slot in slots:
            if not slot.is_set and not await self._runtime.wait(deadline - now(), slot):
                return False
        return True

    async def _run_slot(self, slot: Event, overdue: _Run | None = None) -> None:
        _current.set(self)
        leave_trace()
        is_own = True
        try:
            if overdue:
                await self._runtime.wait(_HANDOVER_SECONDS)
                late = TimeoutError(f"The job ran longer than its limit of {self._time_limit} s")
                await self._report(late, overdue.job)
                await self._settle(overdue, {"reason": _reason_of(late)})
            while is_own and not self._stopping.is_set:
                self._busy.discard(slot)
                async with self._take_slots.turn(math.inf):
                    job = await self._take(Take(self._must_not_take))
                if job and job._delivery:
                    self._busy.add(slot)
                    is_own = await self._process(_Run(job, job._delivery, slot))
            if not is_own and self._aborted.is_set:
                # An event loop that is ending waits only for the tasks that it has cancelled.
                await self._runtime.wait(_ABORT_SECONDS, slot)
        except Exception as error:
            if not isinstance(self._failure, Exception) and not self._aborted.is_set:
                self._failure = error
                await self._report(error, None)
        finally:
            if is_own:
                self._stopping.set()
                slot.set()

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

    async def _process(self, run: _Run) -> bool:
        """Run and settle a job. Return False if its slot has been taken over."""
        delivery, renewal = run.delivery, run.delivery.renewal
        self._running.add(run)
        has_run = False
        failure: BaseException | None = None
        try:
            await renewal.confirm()
            if not self._aborted.is_set:
                renewal.start()
                if self._time_limit:
                    self._runtime.spawn(self._limit(run, self._time_limit), on_cancel=self._abort)
                has_run = True
                handle = partial(self._handle, run)
                failure = await self._runtime.invoke(handle, run.ended, self._warn_of_stall)
        except Exception as error:
            failure = error
        if not self._end(run):
            return False
        if not isinstance(failure, Exception | SystemExit | None):
            self._failure = self._failure or failure
            self._escaped.set()
        if failure is None and not delivery.is_settled:
            failure = delivery.unfinished or delivery.seen_loss
        release: Json | None = None
        if failure is not None:
            await self._report(failure, run.job)
        if not has_run:
            release = {"reason": run.job.reason, "interrupted": True}
        elif failure is not None and not delivery.is_settled:
            causes = (failure, delivery.unfinished, renewal.loss())
            is_refused = await self._is_refused(delivery, *causes)
            release = {"reason": _reason_of(failure), "refused": is_refused}
        else:
            self._pause_seconds, self._paused_until = 0, -math.inf
        await self._settle(run, release)
        return True

    def _handle(self, run: _Run) -> object:
        """A value that cannot be decoded fails its job, as an exception in the handler does."""
        run.job = replace(run.job, value=self._connection.codec.decoded(self._queue, run.job.value))
        return self._handler(run.job)

    async def _limit(self, run: _Run, time_limit: float) -> None:
        await self._runtime.wait(time_limit, run.ended)
        if self._end(run, "The job has exceeded its time limit"):
            await self._run_slot(run.slot, overdue=run)

    def _warn_of_stall(self, duration: float) -> None:
        if not self._has_stalled:
            self._has_stalled = True
            logger.warning(
                "blocking_handler: A handler of queue %r blocked the event loop for %.1f s, which "
                "delays renewals and other tasks. Run blocking code with asyncio.to_thread()",
                self._queue,
                duration,
            )

    async def _is_refused(self, delivery: Delivery, *errors: BaseException | None) -> bool:
        """Return whether the cluster failed a run, and pause if it would fail other jobs too."""
        causes = filter(None, map(_client_error_behind, errors))
        faults = [one for one in causes if traits_of(one).remedy != "none"]
        if not faults:
            return False
        self._unsettled.add(delivery)
        urls = set(self._connection.urls)
        certain = [one for one in faults if not traits_of(one).is_ambiguous and urls & {*one._urls}]
        refusal = certain[0] if certain else await self._probe(delivery)
        if traits_of(refusal).scope == "cluster" and now() >= self._paused_until:
            doubled = max(_PAUSE_SECONDS_MIN, 2 * self._pause_seconds)
            self._pause_seconds = min(_PAUSE_SECONDS_MAX, doubled)
            self._paused_until = now() + self._pause_seconds * jitter(0.5, 1)
        return refusal is not None

    async def _probe(self, delivery: Delivery) -> AnkyloError | None:
        """Decide an ambiguous failure: it is the job's own unless the next request fails too."""
        try:
            await delivery.extend(Limits(now() + 1, lane="none"))
        except AnkyloError as error:
            if traits_of(error).remedy != "none":
                return error
        return None

    async def _settle(self, run: _Run, release: Json | None) -> None:
        """Outlast an outage, since an expired delivery stays valid until the job is taken again."""
        delivery, is_repeated = run.delivery, False
        tolerance = FaultTolerance(self._connection.timeout)
        while not delivery.is_settled:
            timeout = _ABORT_SECONDS if self._aborted.is_set else min(max(10, self._lease), 60)
            limits = Limits(now() + timeout, lane="none", is_cleanup=True)
            limits.gives_up = lambda _: now() > self._abort_deadline
            try:
                if release:
                    await delivery.release(limits, **release)
                elif not await delivery.ack(limits) and not is_repeated:
                    raise GoneError("Cannot acknowledge the job: it was redelivered or cancelled")
            except AnkyloError as error:
                is_tolerated = tolerance.tolerates(error)
                if not is_repeated or not is_tolerated:
                    await self._report(error, run.job)
                if not is_tolerated:
                    break
                is_repeated = True
                if kind_of(error) not in ("diskFull", "quota"):
                    self._unsettled.add(delivery)
                elif not release:
                    # Unlike a refused acknowledgment, a refused extension makes a node free space.
                    await self._probe(delivery)
                # A refusal of access has not had its timeout yet, so a stop waits for that.
                ending = self._aborted if traits_of(error).remedy == "access" else self._stopping
                if await self._runtime.wait(_PAUSE_SECONDS_MIN, ending):
                    break
        self._unsettled.discard(delivery)

    async def _give_back(self, run: _Run, release_at: float) -> None:
        try:
            await self._runtime.wait(release_at - now())
            await self._settle(run, {"reason": run.job.reason, "interrupted": True})
        finally:
            run.slot.set()

    async def _report(self, error: BaseException, job: Job | None) -> None:
        if not self._on_error:
            subject = f"Job {job.job_id!r}" if job else "A worker"
            logger.error("%s of queue %r failed", subject, self._queue, exc_info=error)
            return
        report = partial(self._on_error, error, job)
        failure = await self._runtime.invoke(report, Event(), self._warn_of_stall)
        if isinstance(failure, SystemExit):
            # Unlike an exit in a job's code, this is the program's decision to stop.
            self._failure = self._failure or failure
            self._stopping.set()
        elif failure is not None:
            logger.error("The on_error function of queue %r failed", self._queue, exc_info=failure)


def _stop_all() -> list[Worker]:
    """Let no worker of this process take another job, whatever its client. Return them all."""
    workers = [worker for reference in _references().copy() if (worker := reference())]
    for worker in workers:
        worker._stopping.set()
    return workers


def _slots_of(workers: list[Worker]) -> list[Event]:
    return [slot for worker in workers for slot in worker._slots]


def _reason_of(failure: BaseException) -> str:
    try:
        return f"{type(failure).__name__}: {failure}"
    except Exception:
        return type(failure).__name__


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
