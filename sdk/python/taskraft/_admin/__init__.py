"""Defines the methods of `Client` that inspect and manage a cluster, in one module for each subject."""

from .cluster import ClusterCalls
from .events import EventCalls
from .queues import QueueCalls
from .schedules import ScheduleCalls
from .tasks import TaskCalls
from .workers import WorkerCalls


class Management(TaskCalls, QueueCalls, ScheduleCalls, EventCalls, WorkerCalls, ClusterCalls):
    """Combines all groups of management methods into one base class for `Client`."""
