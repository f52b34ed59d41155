"""The blocking client for Ankylo. `ankylo.asyncio` has the same interface for asyncio."""

from ._blocking import *  # noqa: F403
from ._core.commit import CommitResult as CommitResult
from ._core.delivery import Job as Job
from ._core.errors import *  # noqa: F403
from ._core.watch import Change as Change
from ._core.wire import Entry as Entry

__version__ = "0.6.0"
