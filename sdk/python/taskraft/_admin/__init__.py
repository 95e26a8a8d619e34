"""The methods of Client that inspect and manage a cluster, in one file for each subject."""

from .cluster import ClusterCalls
from .events import EventCalls
from .queues import QueueCalls
from .schedules import ScheduleCalls
from .tasks import TaskCalls
from .workers import WorkerCalls


class Management(TaskCalls, QueueCalls, ScheduleCalls, EventCalls, WorkerCalls, ClusterCalls):
    """All of them."""
