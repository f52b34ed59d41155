"""The blocking client for Ankylo. `ankylo.asyncio` has the same interface for asyncio."""

from ._blocking import *  # noqa: F403
from ._blocking_client import Client as Client
from ._core.commit import CommitResult as CommitResult
from ._core.delivery import Job as Job
from ._core.errors import *  # noqa: F403
from ._core.history import Revision as Revision
from ._core.indexes import Index as Index
from ._core.queues import JobStatus as JobStatus
from ._core.queues import QueueStats as QueueStats
from ._core.ranges import Page as Page
from ._core.totals import Totals as Totals
from ._core.values import Entry as Entry
from ._core.values import to_json as to_json
from ._core.watch import Change as Change
from ._version import __version__ as __version__
