"""Releases what a cancelled caller holds, in tasks or threads that the client owns.

Some frameworks cancel a task again at every await, so it cannot send anything itself. For the
blocking client, Ctrl-C and gevent's timeouts are cancellations.
"""

from collections.abc import Awaitable, Callable

from .call import Limits
from .clock import now
from .connection import Connection
from .errors import ignoring_failure

# A cancelled caller waits this long, so that it normally finds everything released.
_CALLER_SECONDS = 0.5


def is_cancellation(error: BaseException | None) -> bool:
    return not isinstance(error, Exception | None)


async def clean_up(
    connection: Connection, seconds: float, *steps: Callable[[Limits], Awaitable[object]]
) -> None:
    """Start steps that no cancellation ends. What they cannot release in time expires."""

    async def run() -> None:
        limits = Limits(now() + seconds, lane="leases", is_cleanup=True)
        for step in steps:
            with ignoring_failure():
                await step(limits)

    await connection.runtime.wait(_CALLER_SECONDS, connection.start_cleanup(run))
